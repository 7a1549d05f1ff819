//! What happens between the commands of a runbook.

use std::fs;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use common::metadata::features::{FLOOR_LEVEL, METADATA_FEATURE};
use common::security::authority::{Authority, Holder};
use common::security::node_name::NodeName;
use kagami_tests::client::text;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::status::STATUS;
use kagami_tests::transactional::read_to_end;
use protocol::ErrorCode;
use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::outcome::first_error;
use serde_json::Value;

use super::{Operator, TOPIC, lost_backup};
use crate::recovery::restore::{copy_snapshot, lose_controller};
use crate::recovery::status::await_advice;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Wanted, batch, values};

const LOST_RECORD: &str = "at one site only";
const UNSAFE_DOWNGRADE: i8 = 3;

impl Operator {
    pub(super) async fn step(&mut self, step: &str) -> Result<()> {
        let Stage { sites, paris, berlin } = &mut self.stage;
        match step.split_whitespace().collect::<Vec<_>>()[..] {
            ["on", "node", node, "of", site] => {
                (self.site, self.node) = (if site == PARIS { PARIS } else { BERLIN }, node.parse()?);
            }
            ["the", "next", "command", "ends", "with", code] => self.expected_code = code.parse()?,
            [site, "takes", "writes"] => {
                self.side(site).write(TOPIC, 0, batch(&values(site, 3))).await?;
            }
            ["berlin", "copies"] => {
                berlin.await_partitions(DR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
                berlin.await_end(TOPIC, 0, paris.end(TOPIC, 0).await?).await?;
                ensure!(berlin.consume(TOPIC, 0).await? == paris.consume(TOPIC, 0).await?, "the logs differ");
            }
            ["the", "mirror", "names", "a", "topic", "that", "does", "not", "exist"] => {
                sites
                    .kagami("mirror alter --cluster berlin --mirror dr --config mirror.topics.include=oders")
                    .await?;
            }
            ["paris", "has", "a", "backup", ..] | ["the", "backup", "of", "paris", ..] => {
                if !sites.directory().join(PARIS).exists() {
                    fs::create_dir(sites.directory().join(PARIS))?;
                    paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
                }
                paris.write(TOPIC, 0, batch(&values(PARIS, 3))).await?;
                let line =
                    format!("backup run --from {} --to {PARIS} --directory data --once", paris.bootstrap());
                sites.kagami(&line).await?;
            }
            ["somebody", "empties", "the", "store", ..] => {
                fs::rename(sites.directory().join(PARIS), sites.directory().join("rescued"))?;
                fs::create_dir(sites.directory().join(PARIS))?;
            }
            ["paris", "gets", "a", "new", "backup"] => {
                fs::create_dir(sites.directory().join("paris-2"))?;
                let from = paris.bootstrap();
                sites
                    .kagami(&format!("backup run --from {from} --to paris-2 --directory data-2 --once"))
                    .await?;
            }
            ["berlin", "creates", "a", "topic"] => {
                berlin.client.create_topic("new", 1, 1, &[]).await?;
            }
            ["paris", "is", "lost"] => {
                sites.set_link(Link::Refused);
                paris.write(TOPIC, 0, batch(&[LOST_RECORD])).await?;
                paris.stop(1)?;
            }
            ["the", "mirror", "is", "strict"] => {
                let configs = "--config mirror.sync.mode=strict --config mirror.sync.timeout.ms=1000";
                sites.kagami(&format!("mirror alter --cluster berlin --mirror dr {configs}")).await?;
                sites.kagami("status --cluster berlin --wait").await?;
            }
            ["berlin", "is", "cut", "off", "while", "a", "producer", "writes"] => {
                sites.set_link(Link::Refused);
                let produced = paris.client.produce_with(TOPIC, 0, batch(&["waits"]), -1, 100).await?;
                ensure!(produced.error_code == ErrorCode::RequestTimedOut.code(), "{produced:?}");
            }
            ["the", "witness", "is", "emptied"] => {
                let store = &self.witness.as_ref().context("the pair has no witness")?.store;
                for key in store.keys("") {
                    store.delete(&key)?;
                }
            }
            ["the", "line", "is", "back"] => sites.set_link(Link::Open),
            ["paris", "loses", "all", "disks"] => {
                for node in [1, 101] {
                    paris.cluster.kill(node)?;
                    fs::remove_dir_all(paris.cluster.data_directory(node))?;
                }
                sites.kagami("mirror failover --cluster berlin --all").await?;
                berlin.write(TOPIC, 0, batch(&values(BERLIN, 3))).await?;
            }
            ["berlin", "loses", "all", "disks"] => {
                sites.await_next_point().await?;
                for node in [1, 101] {
                    berlin.cluster.kill(node)?;
                    fs::remove_dir_all(berlin.cluster.data_directory(node))?;
                }
            }
            ["berlin", "is", "set", "up", "again", ..] => {
                self.owner = Box::pin(lost_backup::set_up_again(&mut self.stage)).await?;
            }
            ["berlin", "has", "caught", "up", "and", "adopts", ..] => {
                let bucket = self.bucket.as_ref().context("berlin has no bucket")?;
                Box::pin(lost_backup::adopt_as_advised(&mut self.stage, bucket)).await?;
            }
            ["berlin", "is", "rebuilt"] => {
                let [controller, broker] =
                    [101, 1].map(|node| berlin.cluster.properties(node).display().to_string());
                sites
                    .kagami(&format!("storage format --config {controller} --rebuild-from {broker}"))
                    .await?;
                let cluster_id = berlin.cluster.cluster_id();
                sites.kagami(&format!("storage format --config {broker} --cluster-id {cluster_id}")).await?;
                berlin.restart(101)?;
                berlin.restart(1)?;
                berlin.await_start().await?;
            }
            ["berlin", "has", count, "records"] => {
                assert_eq!(read_to_end(&mut berlin.client, TOPIC, 0).await?.len(), count.parse::<usize>()?);
            }
            ["paris", "is", "there", "again"] => {
                paris.restart(1)?;
                paris.await_start().await?;
                sites.set_link(Link::Open);
            }
            ["paris", "loses", "its", "newest", "records"] => {
                let segment = paris.cluster.data_directory(1).join(format!("{TOPIC}-0/{:020}.log", 0));
                let before = fs::read(&segment)?;
                let offset = paris.write(TOPIC, 0, batch(&[LOST_RECORD])).await?;
                berlin.await_end(TOPIC, 0, offset + 1).await?;
                paris.kill(1)?;
                fs::write(segment, before)?;
                paris.restart(1)?;
                await_advice(sites, STATUS, "runbook partition-failed").await?;
            }
            [file, "holds", "the", "lost", "record"] => {
                let records = fs::read_to_string(sites.directory().join(file))?;
                ensure!(records.contains(LOST_RECORD), "{file} holds: {records}");
            }
            ["a", "drill", "dies"] => {
                let drill = sites.spawn("mirror drill --cluster berlin --for 10m --yes")?;
                berlin.await_partitions(DR, TOPIC, 1, Wanted::Writable).await?;
                drill.signal("KILL")?;
            }
            ["broker", node, "crashes"] => berlin.kill(node.parse()?)?,
            // A follower may lack the newest entries, and then the broker would know more than the survivor.
            ["controller", node, "leads"] => {
                let transfer = format!("quorum transfer-leader --cluster berlin --node-id {node}");
                sites.run_until(&transfer, |outcome| outcome.code == 0).await?;
            }
            ["controller", node, "is", "lost"] => lose_controller(berlin, node.parse()?)?,
            ["the", "broker's", "snapshot", "is", "copied"] => copy_snapshot(&self.stage, 1).await?,
            ["berlin", "is", "at", "the", "level", "of", "the", "last", "release"] => {
                let update = FeatureUpdateKey::default().with_feature(text(METADATA_FEATURE));
                let update = update.with_max_version_level(FLOOR_LEVEL).with_upgrade_type(UNSAFE_DOWNGRADE);
                let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
                berlin
                    .call(request.into(), |response| first_error(response).map_or(0, |error| error.0))
                    .await?;
                await_advice(sites, STATUS, "quorum upgrade").await?;
            }
            ["the", "disk", "fills", "up"] => {
                berlin.write(TOPIC, 0, batch(&["before"])).await?;
                let stray = berlin.cluster.data_directory(1).join("old-0.1-stray");
                fs::create_dir(&stray)?;
                ensure!(fs::write(stray.join("0.log"), vec![1; 8 << 20]).is_err(), "the disk is too large");
                let refusal = berlin.refusal(TOPIC, 0, batch(&["x".repeat(200_000)])).await?;
                assert_eq!(refusal, ErrorCode::KafkaStorageError);
                await_advice(sites, STATUS, "runbook disk-full").await?;
            }
            ["the", "broker's", "certificate", "has", "expired"] => expire(&mut self.stage).await?,
            ["paris", "deletes", "its", "records"] => {
                await_point(sites, |topic| topic["offsets"] == 10).await?;
                paris.delete_records(TOPIC, 0, 10).await?;
                self.point = await_point(sites, |topic| topic["suggested"] == true).await?;
            }
            ["the", "records", "are", "back"] => {
                let records = read_to_end(&mut berlin.client, "orders-restored", 0).await?;
                assert_eq!(records, Vec::from_iter((0_i64..).zip(values("first", 10))));
            }
            _ => bail!("no such step"),
        }
        Ok(())
    }
}

/// The id of a restore point of berlin whose topic is as wanted.
async fn await_point(sites: &Sites, is_wanted: impl Fn(&Value) -> bool) -> Result<i64> {
    eventually("the restore point", LIMIT, || async {
        let (_, told) = sites.json("remote points --cluster berlin --topic orders").await?;
        let found = told["points"].as_array().into_iter().flatten().find(|point| is_wanted(&point["topic"]));
        Ok(found.and_then(|point| point["point"].as_i64()))
    })
    .await
}

/// Berlin starts again with TLS on the quorum's channel, and the controller refuses the broker's certificate.
async fn expire(Stage { sites, berlin, .. }: &mut Stage) -> Result<()> {
    sites.kagami("certificate ca --dir ca").await?;
    let ca = sites.directory().join("ca");
    let authority =
        Authority::open(&fs::read_to_string(ca.join("ca.pem"))?, &fs::read_to_string(ca.join("ca.key"))?)?;
    let days_ago = |days: u64| SystemTime::now() - Duration::from_secs(days * 86_400);
    for (node, name) in [(1, NodeName::Broker(1)), (101, NodeName::Controller(101))] {
        berlin.stop(node)?;
        let mut holder = Holder::node(berlin.cluster.cluster_id(), name, &[berlin.cluster.host()]);
        if node == 1 {
            (holder.not_before, holder.not_after) = (days_ago(366), days_ago(1));
        }
        let keystore = sites.directory().join(format!("{name}.pem"));
        fs::write(&keystore, authority.issue(&holder)?.keystore())?;
        fs::copy(&keystore, ca.join(format!("{name}.pem")))?;
        berlin.cluster.set_properties(
            node,
            &[
                ("quorum.ssl.keystore.location", &keystore.to_string_lossy()),
                ("quorum.ssl.truststore.location", &ca.join("ca.pem").to_string_lossy()),
                ("quorum.ssl.reload.interval.ms", "200"),
            ],
        )?;
    }
    berlin.restart(101)?;
    berlin.restart(1)?;
    let cluster = &berlin.cluster;
    let is_refused = || async { Ok(cluster.log(101).contains("expired").then_some(())) };
    eventually("the controller refuses the certificate", LIMIT, is_refused).await
}
