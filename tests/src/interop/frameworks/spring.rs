//! A running transactional listener of Spring Kafka moves to a standby that no client has ever used.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{Framework, LIMIT, STEP, await_output, committed, feed};
use crate::bootstrap_listeners;
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::interop::note;
use crate::process::Conversation;
use crate::sites::{BERLIN, PARIS, Sites};

const INPUT: &str = "spring-in";
const OUTPUT: &str = "spring-out";
/// The default of `max.block.ms`. A producer whose request is stuck gives up after this time, and Spring replaces it.
const MAX_BLOCK: Duration = Duration::from_secs(60);

struct Stage {
    _listener: Conversation,
    spring: Framework,
    sites: Sites,
    paris: Cluster,
    berlin: Cluster,
}

impl Stage {
    /// The listener has worked at paris, and berlin has its output and its offset.
    async fn start() -> Result<Stage> {
        let spring = Framework::install("SpringCopy").await?;
        let spec = || ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "30000");
        let mut sites = Sites::without_clusters()?;
        let mut paris = sites.format(PARIS, BERLIN, spec()).await?;
        let mut berlin = sites.format(BERLIN, PARIS, spec()).await?;
        bootstrap_listeners::add(&paris, Some(&paris))?;
        bootstrap_listeners::add(&berlin, Some(&paris))?;
        Sites::launch(&mut [&mut paris, &mut berlin]).await?;
        let (source, copy) = (paris.bootstrap(), berlin.bootstrap());
        for topic in [INPUT, OUTPUT] {
            Client::new(&source).create_topic(topic, 1, 1, &[]).await?;
        }
        sites.kagami("mirror create dr --cluster berlin --source paris --topic '.*'").await?;
        bootstrap_listeners::await_open_at(&paris, Some(&berlin)).await?;

        let both = [&paris, &berlin].map(bootstrap_listeners::addresses).concat().join(",");
        let _listener = spring.start(&both)?;
        feed(&Client::new(&source), INPUT, 1).await?;
        spring.with_log(await_output(&Client::new(&copy), OUTPUT, 1).await)?;
        eventually("the copied offset", LIMIT, || async {
            Ok((committed(&Client::new(&copy), "spring", INPUT).await? == STEP).then_some(()))
        })
        .await?;
        Ok(Stage { _listener, spring, sites, paris, berlin })
    }

    async fn goes_on_after(&self, command: &str) -> Result<()> {
        self.sites.kagami(command).await?;
        let (moved, copy) = (Instant::now(), self.berlin.bootstrap());
        feed(&Client::new(&copy), INPUT, 2).await?;
        self.spring.with_log(await_output(&Client::new(&copy), OUTPUT, 2).await)?;
        let took = moved.elapsed();
        let told = format!("Spring has committed {STEP} transactions at berlin after {took:.1?}");
        ensure!(took < MAX_BLOCK, "{told}");
        note(&told);
        Ok(())
    }
}

pub async fn failover() -> Result<()> {
    let mut stage = Box::pin(Stage::start()).await?;
    for id in [stage.paris.brokers(), stage.paris.controllers()].concat() {
        stage.paris.kill(id)?;
    }
    stage.goes_on_after("mirror failover dr --cluster berlin --all --yes").await
}

pub async fn switchover() -> Result<()> {
    let stage = Box::pin(Stage::start()).await?;
    let switch = "mirror switchover --cluster berlin --from paris";
    stage.sites.run_until(&format!("{switch} --dry-run"), |told| told.code == 0).await?;
    stage.goes_on_after(switch).await
}
