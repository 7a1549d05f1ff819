//! Two clusters of six nodes mirror each other. They go from the previous version to this version, one node at a time,
//! while a Java producer writes to each cluster. `scripts/upgrade.sh` builds the old programs and runs this scenario.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::sleep;

use super::mirroring::{self, active_controller, caught_up, ensure_replicas_hold, equal_replicas};
use super::{note, note_time};
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec, binary};
use crate::eventually::eventually;
use crate::foreign::script;
use crate::http;
use crate::process::{Conversation, last_lines, run};

const OLD_PROGRAMS: &str = "KAGAMI_OLD_BIN";
const PARTITIONS: i32 = 3;
const LIMIT: Duration = Duration::from_secs(90);
const LAG_GOAL: Duration = Duration::from_secs(2);
/// Idle topics of paris, for failovers between versions.
const SPARES: [&str; 2] = ["spare-1", "spare-2"];

struct Site {
    /// Also the name of the topic that this site takes writes for.
    name: &'static str,
    cluster: Cluster,
    client: Client,
    producer: Conversation,
    /// The longest lag of both mirrors since the last look.
    lag_ms: Arc<AtomicU64>,
    longest_lag_ms: u64,
}

pub fn old_programs() -> Result<PathBuf> {
    let folder = std::env::var_os(OLD_PROGRAMS).map(PathBuf::from);
    folder.with_context(|| format!("{OLD_PROGRAMS} is not set: run scripts/upgrade.sh"))
}

pub async fn case_39_two_clusters_are_upgraded_under_load() -> Result<()> {
    let folder = old_programs()?;
    let (old, new, lag_ms) = (Some(folder.as_path()), None, Arc::default());
    let mut paris = Box::pin(Site::start("paris", &folder, &lag_ms)).await?;
    let mut berlin = Box::pin(Site::start("berlin", &folder, &lag_ms)).await?;
    for spare in SPARES {
        paris.client.create_topic(spare, PARTITIONS, 3, &[]).await?;
    }
    let mut watchers = JoinSet::new();
    for (source, copy) in [(&paris, &berlin), (&berlin, &paris)] {
        copy.kagami(old, &format!("mirror create --mirror dr --source {}", source.cluster.bootstrap()))
            .await?;
        copy.kagami(old, &format!("mirror add --mirror dr --topic {} --wait", source.name)).await?;
        watchers.spawn(watch_lag(
            source.client.another(),
            copy.client.another(),
            source.name,
            lag_ms.clone(),
        ));
    }
    berlin.kagami(old, "mirror add --mirror dr --topic spare-.* --wait").await?;

    berlin.restart_controllers(new).await?;
    berlin.restart(1, new).await?;
    ensure!(berlin.kagami(new, "quorum upgrade").await.is_err(), "the level rose while old brokers run");
    berlin.kagami(new, "mirror failover --mirror dr --topic spare-1").await?;
    berlin.restart(2, new).await?;
    berlin.restart(3, new).await?;
    berlin.kagami(old, "mirror failover --mirror dr --topic spare-2 --yes").await?;

    note("all nodes of berlin go back: the old programs must read what the new programs wrote");
    berlin.restart_all(old).await?;
    berlin.kagami(new, "mirror add --mirror dr --topic spare-.* --wait").await?;
    berlin.kagami(new, "mirror failover --mirror dr --topic spare-1").await?;
    for site in [&mut berlin, &mut paris] {
        site.restart_all(new).await?;
        site.kagami(new, "quorum upgrade").await?;
        site.kagami(new, "mirror history").await?;
    }
    berlin.kagami(new, "mirror drill --topic spare-2 --for 1s --yes").await?;

    let records = [Box::pin(paris.verify(&mut berlin)).await?, Box::pin(berlin.verify(&mut paris)).await?];
    let longest = paris.longest_lag_ms.max(berlin.longest_lag_ms).max(lag_ms.load(Ordering::Relaxed));
    note(&format!("{} acknowledged records are there once, and copied", records.join(" + ")));
    note_time("the longest lag of a copy", Duration::from_millis(longest), LAG_GOAL);
    Ok(())
}

/// The lag is the age of the oldest end of the source that the copy has not shown yet. So the lag also grows while the
/// copy does not answer.
async fn watch_lag(mut source: Client, mut copy: Client, topic: &str, longest_ms: Arc<AtomicU64>) {
    let mut open: VecDeque<(Instant, Vec<i64>)> = VecDeque::new();
    loop {
        match source.end_offsets(topic, PARTITIONS, false).await {
            Ok(ends) => open.push_back((Instant::now(), ends)),
            Err(_) => source.forget_leaders(),
        }
        sleep(Duration::from_millis(50)).await;
        let copied = copy.end_offsets(topic, PARTITIONS, false).await;
        if let Some((seen, _)) = open.front() {
            longest_ms.fetch_max(seen.elapsed().as_millis() as u64, Ordering::Relaxed);
        }
        match copied {
            Ok(copied) => open.retain(|(_, ends)| ends.iter().zip(&copied).any(|(there, here)| here < there)),
            Err(_) => copy.forget_leaders(),
        }
    }
}

impl Site {
    async fn start(name: &'static str, programs: &Path, lag_ms: &Arc<AtomicU64>) -> Result<Site> {
        let spec = ClusterSpec { programs: Some(programs.to_owned()), ..ClusterSpec::new(3, 3) };
        let (cluster, mut client) = mirroring::start(spec.with("broker.session.timeout.ms", "9000")).await?;
        client.create_topic(name, PARTITIONS, 3, &[]).await?;
        let mut command = Command::new(script("interop/java.sh"));
        command.args(["SteadyProducers", name, &PARTITIONS.to_string()]);
        let mut producer = Conversation::start("SteadyProducers.java", command)?;
        producer.ask(&format!("start load {} /dev/null", cluster.bootstrap()), LIMIT).await?;
        Ok(Site { name, cluster, client, producer, lag_ms: lag_ms.clone(), longest_lag_ms: 0 })
    }

    /// `programs`: the folder of the old version, or `None` for this version.
    async fn kagami(&self, programs: Option<&Path>, line: &str) -> Result<String> {
        let mut command =
            Command::new(programs.map_or_else(|| binary("kagami"), |old| Ok(old.join("kagami")))?);
        command.args(line.split(' ')).args(["--bootstrap-server", &self.cluster.bootstrap()]);
        Box::pin(run(line, command, LIMIT)).await?.success(&format!("{line} at {}", self.name))
    }

    async fn restart_all(&mut self, programs: Option<&Path>) -> Result<()> {
        self.restart_controllers(programs).await?;
        for id in self.cluster.brokers() {
            self.restart(id, programs).await?;
        }
        Ok(())
    }

    async fn restart_controllers(&mut self, programs: Option<&Path>) -> Result<()> {
        let (active, mut controllers) = (active_controller(&self.cluster).await?, self.cluster.controllers());
        controllers.sort_by_key(|id| *id == active);
        for id in controllers {
            self.restart(id, programs).await?;
        }
        Ok(())
    }

    /// As an operator does it: `systemctl restart`, then `kagami status --wait`.
    async fn restart(&mut self, id: i32, programs: Option<&Path>) -> Result<()> {
        let step =
            format!("{} {id} runs the {} program", self.name, if programs.is_some() { "old" } else { "new" });
        block_in_place(|| self.cluster.stop(id))?;
        self.cluster.set_programs(programs);
        self.cluster.start_node(id)?;
        let address = &self.cluster.metrics_address(id);
        let is_ready = || async { Ok(http::get(address, "/readyz").await?.is_ok().then_some(())) };
        eventually(&step, LIMIT, is_ready).await.with_context(|| last_lines(&self.cluster.log(id)))?;
        self.kagami(None, "status --wait").await.context(step.clone())?;
        self.producer.ask("progress", LIMIT).await?;
        let lag_ms = self.lag_ms.swap(0, Ordering::Relaxed);
        self.longest_lag_ms = self.longest_lag_ms.max(lag_ms);
        note(&format!("{step}; longest lag {lag_ms} ms"));
        Ok(())
    }

    /// Gives the number of acknowledged records.
    async fn verify(&mut self, copy: &mut Site) -> Result<String> {
        self.producer.ask("stop load", LIMIT).await?;
        let records = self.producer.ask("verify load", LIMIT).await?;
        caught_up(&mut self.client.another(), &mut copy.client, self.name, PARTITIONS, LIMIT).await?;
        let logs = equal_replicas(&self.cluster, self.name, PARTITIONS).await?;
        ensure_replicas_hold(&copy.cluster, self.name, &logs, true).await?;
        Ok(records)
    }
}
