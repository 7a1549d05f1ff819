//! Kafka and its backup machine are destroyed. Everything comes back into three new brokers of Kafka 3.6 with TLS,
//! SCRAM and ACLs, of which one dies meanwhile.

use std::fs;

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use protocol::record_batch::BatchBuilder;

use super::{LIMIT, backing_up, committed, report, write_store_file};
use crate::acls::{self, kagami};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::idle_groups::await_leader;
use crate::interop::mirroring::caught_up;
use crate::interop::note;
use crate::process::last_lines;
use crate::s3::S3;
use crate::secured::mirror::{SCRAM_512, admin, rights};
use crate::secured::{Access, ClientSettings, Protocol, Secured, SecuredKafka, SecuredSpec};
use crate::sites::{BERLIN, PARIS, Sites};
use crate::transactional::batch_of;

const ORDERS: &str = "orders";
const PARTITIONS: i32 = 3;
const RECORDS: i64 = 10;
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: ORDERS };
const QUOTA: &str = "123000000";
const RESTORE: &str = "restore --from store.properties --directory state --same-offsets --yes";

fn of_application() -> Acl {
    Acl::allow("User:shop", Operation::Read, Resource::Topic(ORDERS))
}

fn of_backup_machine() -> Acl {
    Acl::allow("User:operator", Operation::Describe, Resource::Topic(ORDERS))
}

fn values_of(partition: i32) -> Vec<(i64, String)> {
    (0..RECORDS).map(|offset| (offset, format!("{partition}-{offset}"))).collect()
}

/// Returns the path of the cluster's file.
fn name_cluster(sites: &Sites, name: &str, cluster: &Access, mut settings: ClientSettings) -> Result<String> {
    settings.insert("bootstrap.servers".to_owned(), cluster.bootstrap(Protocol::SaslSsl));
    let file = cluster.write_settings(&format!("cluster-{name}.properties"), &settings)?;
    fs::create_dir_all(sites.cluster_files(BERLIN))?;
    fs::copy(&file, sites.cluster_files(BERLIN).join(format!("{name}.properties")))?;
    Ok(file.display().to_string())
}

/// It is called paris. Also returns the path of its file.
async fn start_kafka(sites: &Sites) -> Result<(SecuredKafka, String)> {
    let spec = SecuredSpec::new(0, 3).with_authorizer().with("broker.session.timeout.ms", "9000");
    let spec = spec.with_scram_user(SCRAM_512, "admin").with_scram_user(SCRAM_512, "alice");
    let kafka = SecuredKafka::start_version("3.6.2", spec).await?;
    let settings = kafka.scram_settings(Protocol::SaslSsl, SCRAM_512, "admin")?;
    let file = name_cluster(sites, PARIS, &kafka, settings)?;
    Ok((kafka, file))
}

pub async fn run() -> Result<()> {
    let (s3, sites) = (S3::start()?, Sites::without_clusters()?);
    let (kafka, _) = Box::pin(start_kafka(&sites)).await?;
    Box::pin(fill(&kafka)).await.context("the records")?;

    let mut spec = SecuredSpec::new(1, 1).with_authorizer();
    spec.cluster = backing_up(spec.cluster, &s3);
    write_store_file(&sites, "store.properties", &s3)?;
    let backup = Secured::start(spec).await?;
    let copied = Box::pin(back_up(&sites, &kafka, &backup)).await;
    copied.with_context(|| format!("the backup: {}", last_lines(&backup.cluster.log(1))))?;
    drop((backup, kafka));

    let (kafka, to) = Box::pin(start_kafka(&sites)).await.context("the new Kafka")?;
    // This also creates the topic of the group offsets, which needs all three brokers.
    BILLING.becomes(admin(&kafka)?, -1).await?;
    let line = format!("{RESTORE} --to paris --dry-run");
    sites.run_until(&line, |told| told.code == 0 && told.output.contains("added last")).await?;

    let stranger = name_cluster(&sites, "stranger", &kafka, kafka.settings(Protocol::SaslSsl, "bob")?)?;
    let refusal = report(&sites, &format!("{RESTORE} --to {stranger}"), 1).await?["error"].to_string();
    for words in ["lacks WRITE on the topics orders", "lacks READ on the groups billing", "CLUSTER_ACTION"] {
        ensure!(refusal.contains(words), "no {words:?} in {refusal}");
    }

    let faults = sites.faults();
    faults.hold("restore.sent")?;
    let running = sites.spawn(&format!("{RESTORE} --to {to}"))?;
    faults.reached("restore.sent").await.with_context(|| running.output() + &running.errors())?;
    kafka.kafka.kill_broker(3)?;
    faults.release("restore.sent")?;
    let outcome = running.finish().await?;
    note(&format!("{}{}", outcome.output, outcome.errors));
    ensure!(outcome.code == 0 && outcome.output.contains("SCRAM users"), "{outcome:?}");
    Box::pin(ensure_restored(&kafka)).await
}

async fn fill(kafka: &Access) -> Result<()> {
    let of_mirror = rights("*").map(|(operation, resource)| Acl::allow("User:alice", operation, resource));
    let all = Vec::from_iter(of_mirror.into_iter().chain([of_application()]));
    acls::set(kafka, &all).await?;
    kagami(kafka, &format!("quota set --user shop --config producer_byte_rate={QUOTA}")).await?;
    let mut client = admin(kafka)?;
    client.create_topic(ORDERS, PARTITIONS, 3, &[("min.insync.replicas", "2")]).await?;
    for partition in 0..PARTITIONS {
        await_leader(&client, ORDERS, partition).await?;
        for (_, value) in values_of(partition) {
            let produced = client.produce(ORDERS, partition, batch_of(BatchBuilder::new(), &[value])).await?;
            ensure!(produced.error_code == 0, "{produced:?}");
        }
    }
    BILLING.commit(client, 4, -1).await
}

async fn back_up(sites: &Sites, kafka: &Access, backup: &Access) -> Result<()> {
    name_cluster(sites, BERLIN, backup, backup.settings(Protocol::SaslSsl, "admin")?)?;
    acls::set(backup, &[of_backup_machine()]).await?;
    let settings = kafka.scram_settings(Protocol::SaslSsl, SCRAM_512, "alice")?;
    let file = backup.write_settings("mirror.properties", &settings)?;
    let create =
        "mirror create dr --cluster berlin --source paris --topic '.*' --config 'mirror.quotas.include=*'";
    sites.kagami(&format!("{create} --mirror-config {} --timeout 80", file.display())).await?;
    caught_up(&mut admin(kafka)?, &mut admin(backup)?, ORDERS, PARTITIONS, LIMIT).await?;
    BILLING.becomes(admin(backup)?, 4).await?;
    await_access(backup).await?;
    sites.await_next_point().await.map(drop)
}

async fn await_access(cluster: &Access) -> Result<()> {
    eventually("the ACL and the quota", LIMIT, || async {
        let (acls, quotas) = (acls::list(cluster).await?, kagami(cluster, "quota list").await?);
        ensure!(acls.contains(&of_application()) && quotas.contains(QUOTA), "{acls:?}\n{quotas}");
        Ok(Some(()))
    })
    .await
}

async fn ensure_restored(kafka: &Access) -> Result<()> {
    for partition in 0..PARTITIONS {
        let found = committed(admin(kafka)?, ORDERS, partition, 0).await?;
        ensure!(found == values_of(partition), "partition {partition} has {found:?}");
    }
    let topic = admin(kafka)?.topic(ORDERS).await?;
    ensure!(topic.partitions.iter().all(|partition| partition.replica_nodes.len() == 3), "{topic:?}");
    BILLING.becomes(admin(kafka)?, 4).await?;
    await_access(kafka).await?;
    let found = acls::list(kafka).await?;
    ensure!(!found.contains(&of_backup_machine()), "Kafka has the backup machine's own ACL: {found:?}");
    Ok(())
}
