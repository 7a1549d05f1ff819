//! Each verb of the last release, while the metadata level is still the release's, and between two clusters of which
//! only one is upgraded. `scripts/upgrade.sh` runs this scenario.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::metadata::features::{FLOOR_LEVEL, METADATA_FEATURE};
use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::record_batch::BatchBuilder;
use tokio::process::Command;

use super::mirroring::{self, caught_up};
use super::note;
use super::upgrade::old_programs;
use crate::client::{Client, text};
use crate::cluster::{Cluster, ClusterSpec, binary};
use crate::eventually::eventually;
use crate::foreign::script;
use crate::group_offset::GroupOffset;
use crate::process::{Conversation, run};
use crate::status::roles;
use crate::transactional::batch_of;

const UNSAFE_DOWNGRADE: i8 = 3;
const TOPIC: &str = "orders";
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Daemons {
    Released,
    NewAtReleasedLevel,
    New,
}

struct Site {
    cluster: Cluster,
}

pub async fn each_verb_of_the_last_release_works() -> Result<()> {
    for (name, [paris, berlin]) in [
        ("the released level", [Daemons::NewAtReleasedLevel; 2]),
        ("a released source", [Daemons::Released, Daemons::New]),
        ("a released copy", [Daemons::New, Daemons::Released]),
    ] {
        let sites = || async { anyhow::Ok((Site::start(paris).await?, Site::start(berlin).await?)) };
        Box::pin(there_and_back(sites().await?)).await.context(name)?;
        Box::pin(strictly_there(sites().await?)).await.context(name)?;
        note(&format!("{name}: each verb works"));
    }
    let sites = (Site::start(Daemons::New).await?, Site::start(Daemons::New).await?);
    Box::pin(rehearse(sites)).await.context("a rehearsal")?;
    note("a rehearsal stops no producer at the source");
    Ok(())
}

/// A released script rehearses with a failover and its undo. The source has no bootstrap listener. It learns of the
/// failover, and must still serve its producers.
async fn rehearse((ref paris, ref berlin): (Site, Site)) -> Result<()> {
    let at_paris = paris.cluster.bootstrap();
    paris.kagami(&[&format!("topic create --topic {TOPIC} --partitions 1")]).await?;
    let create = format!("mirror create --mirror dr --source {at_paris} --topic {TOPIC}");
    berlin.kagami(&[&create, "status --wait"]).await?;
    let mut java = Command::new(script("interop/java.sh"));
    java.args(["SteadyProducers", TOPIC, "1"]);
    let mut java = Conversation::start("SteadyProducers.java", java)?;
    // Each answer says that all producers have written more records, and that none has seen an error.
    java.ask(&format!("start before {at_paris} /dev/null"), LIMIT).await?;

    berlin.kagami(&["mirror failover --all"]).await?;
    paris.await_role("superseded").await?;
    berlin.write().await?;
    java.ask(&format!("start during {at_paris} /dev/null"), LIMIT).await?;
    berlin.kagami(&["mirror failover --all --undo --yes"]).await?;
    paris.await_role("production").await?;
    for line in ["progress", "stop before", "stop during"] {
        java.ask(line, LIMIT).await?;
    }
    let acknowledged = java.ask("verify before", LIMIT).await?.parse()?;
    berlin.holds_copy_of(paris, acknowledged).await?;
    paris.kagami(&["status --wait"]).await
}

async fn there_and_back((ref paris, ref berlin): (Site, Site)) -> Result<()> {
    let (at_paris, at_berlin) = (paris.cluster.bootstrap(), berlin.cluster.bootstrap());
    paris.kagami(&[&format!("topic create --topic {TOPIC} --partitions 1")]).await?;
    paris.write().await?;
    let create = format!("mirror create --mirror dr --source {at_paris} --topic {TOPIC}");
    berlin.kagami(&[&create, "status --wait", "mirror list", "mirror describe", "quorum describe"]).await?;
    berlin.kagami(&["mirror alter --mirror dr --config mirror.groups.exclude=test-.*"]).await?;
    berlin.kagami(&["mirror pause --for 1h", "mirror resume", "mirror drill --for 1s --yes"]).await?;

    berlin.kagami(&["mirror failover --all --dry-run", "mirror failover --all"]).await?;
    berlin.write().await?;
    berlin.kagami(&["mirror failover --all --undo --yes"]).await?;
    berlin.holds_copy_of(paris, 1).await?;

    berlin.kagami(&["mirror failover --all"]).await?;
    berlin.write().await?;
    paris.kagami(&[&format!("mirror failback --from {at_berlin} --yes")]).await?;
    paris.holds_copy_of(berlin, 2).await?;

    paris.kagami(&[&format!("mirror switchover --from {at_berlin} --max-pause 30s")]).await?;
    paris.write().await?;
    berlin.holds_copy_of(paris, 3).await?;
    berlin.kagami(&["mirror history", "mirror failover --all", "mirror delete --mirror dr"]).await
}

/// A strict mirror, and the verbs of groups.
async fn strictly_there((ref paris, ref berlin): (Site, Site)) -> Result<()> {
    let at_paris = paris.cluster.bootstrap();
    paris.kagami(&[&format!("topic create --topic {TOPIC} --partitions 1")]).await?;
    let create = format!("mirror create --mirror dr --source {at_paris} --topic {TOPIC}");
    let create = format!("{create} --config mirror.sync.mode=strict");
    berlin.kagami(&[&create, "status --wait"]).await?;
    paris.write().await?;
    let end = Client::new(&berlin.cluster.bootstrap()).end_offset(TOPIC, 0, false).await?;
    ensure!(end == 1, "paris has acknowledged a record, and berlin ends at {end}");

    let billing = GroupOffset { group: "billing", topic: TOPIC };
    billing.commit(&at_paris, 1, -1).await?;
    billing.becomes(&berlin.cluster.bootstrap(), 1).await?;
    for verb in ["group list", "group describe billing", "mirror switchover"] {
        berlin.kagami(&[&format!("{verb} --from {at_paris}")]).await?;
    }
    berlin.write().await?;
    paris.holds_copy_of(berlin, 2).await?;
    berlin.kagami(&["mirror unsync --force"]).await
}

impl Site {
    async fn start(daemons: Daemons) -> Result<Site> {
        let programs = (daemons == Daemons::Released).then(old_programs).transpose()?;
        let spec = ClusterSpec { programs, ..ClusterSpec::new(1, 1) };
        let (cluster, mut client) = mirroring::start(spec.with("broker.session.timeout.ms", "9000")).await?;
        if daemons == Daemons::NewAtReleasedLevel {
            let update = FeatureUpdateKey::default().with_feature(text(METADATA_FEATURE));
            let update = update.with_max_version_level(FLOOR_LEVEL).with_upgrade_type(UNSAFE_DOWNGRADE);
            let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
            let leader = client.bootstrap();
            let answer = client.connection(&leader).await?.ask(request).await?;
            ensure!(
                answer.error_code == 0 && answer.results.iter().all(|it| it.error_code == 0),
                "{answer:?}"
            );
        }
        Ok(Site { cluster })
    }

    async fn kagami(&self, lines: &[&str]) -> Result<()> {
        for line in lines {
            let mut command = Command::new(binary("kagami")?);
            command.args(line.split(' ')).args(["--bootstrap-server", &self.cluster.bootstrap()]);
            Box::pin(run(line, command, LIMIT)).await?.success(line)?;
        }
        Ok(())
    }

    async fn await_role(&self, role: &str) -> Result<()> {
        eventually(&format!("the role {role}"), LIMIT, || async {
            let mut command = Command::new(binary("kagami")?);
            command.args(["status", "-o", "json", "--bootstrap-server", &self.cluster.bootstrap()]);
            let status: serde_json::Value =
                serde_json::from_str(&Box::pin(run("status", command, LIMIT)).await?.output)?;
            ensure!(roles(&status) == [role], "{status}");
            Ok(Some(()))
        })
        .await
    }

    async fn write(&self) -> Result<()> {
        let mut client = Client::new(&self.cluster.bootstrap());
        client.await_leaders(TOPIC, 1).await?;
        let produced = client.produce(TOPIC, 0, batch_of(BatchBuilder::new(), &["order".to_owned()])).await?;
        ensure!(produced.error_code == 0, "{produced:?}");
        Ok(())
    }

    async fn holds_copy_of(&self, source: &Site, records: i64) -> Result<()> {
        let [mut there, mut here] = [source, self].map(|site| Client::new(&site.cluster.bootstrap()));
        let ends = caught_up(&mut there, &mut here, TOPIC, 1, LIMIT).await?;
        ensure!(ends == [records], "the log ends at {ends:?}, and not at {records}");
        self.kagami(&["status --wait", "mirror verify"]).await
    }
}
