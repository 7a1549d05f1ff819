//! Kafka and its backup machine are destroyed. Everything comes back into three new brokers of Kafka 3.6 with TLS,
//! SCRAM and ACLs, of which one dies meanwhile. Further restores then meet a Kafka that has topics.

use std::fs;
use std::path::Path;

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
use crate::s3::{S3, SECRET};
use crate::secured::mirror::{SCRAM_512, admin, rights};
use crate::secured::{Access, ClientSettings, Protocol, Secured, SecuredKafka, SecuredSpec, password};
use crate::sites::{BERLIN, PARIS, Sites};
use crate::transactional::batch_of;

const ORDERS: &str = "orders";
const PARTITIONS: i32 = 3;
const RECORDS: i64 = 10;
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: ORDERS };
const QUOTA: &str = "123000000";
const RESTORE: &str = "restore --from store.properties --directory state --yes";

/// The new name under which bob restores the orders.
const COPY: &str = "copy";

fn of_application() -> Acl {
    Acl::allow("User:shop", Operation::Read, Resource::Topic(ORDERS))
}

fn of_backup_machine() -> Acl {
    Acl::allow("User:operator", Operation::Describe, Resource::Topic(ORDERS))
}

/// None of them is on the cluster.
fn of_bob() -> [Acl; 2] {
    [
        Acl::allow("User:bob", Operation::All, Resource::Topic(COPY)),
        Acl::allow("User:bob", Operation::Read, Resource::Group(BILLING.group)),
    ]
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
    for words in ["lacks WRITE on the topics orders", "lacks READ on the groups billing", "--no-acls"] {
        ensure!(refusal.contains(words), "no {words:?} in {refusal}");
    }

    let faults = sites.faults();
    faults.hold("restore.sent")?;
    faults.crash("restore.access")?;
    let line = format!("{RESTORE} --to {to}");
    let running = sites.spawn(&line)?;
    faults.reached("restore.sent").await.with_context(|| running.output() + &running.errors())?;
    kafka.kafka.kill_broker(3)?;
    faults.release("restore.sent")?;
    let outcome = running.finish().await?;
    ensure!(outcome.code == -1, "the command was not killed before the ACLs: {outcome:?}");
    let found = acls::list(&kafka).await?;
    let is_for_orders = |acl: &Acl| &*acl.name == ORDERS;
    ensure!(
        found.contains(&of_application()) && found.iter().all(is_for_orders),
        "before the last step: {found:?}"
    );
    let state = text_below(&sites.directory().join("state"))?;
    ensure!(state.contains("producer_id"), "the state is missing: {state}");
    for secret in [password("admin").as_str(), SECRET] {
        ensure!(!state.contains(secret), "the state has the secret {secret}: {state}");
    }

    // Kafka has a topic now. The repetition still adds the ACLs, because the restore began without one.
    let outcome = sites.run(&line).await?;
    note(&format!("{}{}", outcome.output, outcome.errors));
    ensure!(outcome.code == 0 && outcome.output.contains("SCRAM users"), "{outcome:?}");
    Box::pin(ensure_restored(&kafka)).await?;

    Box::pin(printed_commands_give_the_acls_and_quotas(&sites, &kafka, &to)).await.context("the commands")?;
    Box::pin(no_permission_on_the_cluster_is_needed(&sites, &kafka, &stranger)).await.context("as bob")
}

/// The contents of all files in a folder and its subfolders.
fn text_below(path: &Path) -> Result<String> {
    if !path.is_dir() {
        return Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned());
    }
    fs::read_dir(path)?.map(|entry| text_below(&entry?.path())).collect()
}

/// It also gives bob his permissions.
async fn printed_commands_give_the_acls_and_quotas(sites: &Sites, kafka: &Access, to: &str) -> Result<()> {
    admin(kafka)?.create_topic("other", 1, 1, &[]).await?;
    let mut wanted = acls::list(kafka).await?;
    wanted.extend(of_bob());
    acls::set(kafka, &of_bob()).await?;
    kagami(kafka, "quota delete --user shop").await?;
    // A broker that has seen this deletion has also seen the changes above.
    kagami(kafka, &format!("topic delete --topic {ORDERS} --yes")).await?;
    let line = format!("{RESTORE} --to {to}");
    sites.run_until(&format!("{line} --dry-run"), |told| told.code == 0).await?;

    let told = sites.kagami(&line).await?;
    let (found, quotas) = (acls::list(kafka).await?, kagami(kafka, "quota list").await?);
    let (closing, others): (Vec<Acl>, Vec<Acl>) = found.into_iter().partition(|acl| &*acl.name == ORDERS);
    ensure!(
        closing.contains(&of_application()) && others.len() == of_bob().len() && !quotas.contains(QUOTA),
        "the restore itself has added {closing:?}, and some of {others:?} and {quotas}:\n{told}"
    );
    wanted.extend(closing.into_iter().filter(|acl| &*acl.principal == "User:alice"));
    for command in told.lines().filter_map(|line| line.strip_prefix("  kagami ")) {
        if command.starts_with("acl ") || command.starts_with("quota ") {
            sites.kagami(command).await?;
        }
    }
    acls::await_exactly(kafka, &wanted).await.with_context(|| told.clone())?;
    await_access(kafka).await.context(told)
}

async fn no_permission_on_the_cluster_is_needed(sites: &Sites, kafka: &Access, to: &str) -> Result<()> {
    let told =
        report(sites, &format!("{RESTORE} --to {to} --topic {ORDERS} --as {COPY} --no-acls"), 0).await?;
    ensure!(told["compared"] == true, "{told:#}");
    ensure_records(kafka, COPY).await?;
    GroupOffset { topic: COPY, ..BILLING }.becomes(admin(kafka)?, 4).await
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

async fn ensure_records(kafka: &Access, topic: &str) -> Result<()> {
    for partition in 0..PARTITIONS {
        let found = committed(admin(kafka)?, topic, partition, 0).await?;
        ensure!(found == values_of(partition), "{topic}-{partition} has {found:?}");
    }
    Ok(())
}

async fn ensure_restored(kafka: &Access) -> Result<()> {
    ensure_records(kafka, ORDERS).await?;
    let topic = admin(kafka)?.topic(ORDERS).await?;
    ensure!(topic.partitions.iter().all(|partition| partition.replica_nodes.len() == 3), "{topic:?}");
    BILLING.becomes(admin(kafka)?, 4).await?;
    await_access(kafka).await?;
    let found = acls::list(kafka).await?;
    ensure!(!found.contains(&of_backup_machine()), "Kafka has the backup machine's own ACL: {found:?}");
    Ok(())
}
