//! One small machine backs up a secured Kafka 4.4 to MinIO, and both are destroyed. Kafka Streams and Connect go on at
//! three brokers that were rebuilt from the bucket, and then at a new, empty Kafka.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::process::clock::{Clock as _, SystemClock};
use common::security::acl::{Acl, Operation, Resource};
use protocol::record_batch::{BatchBuilder, batches};
use tempfile::TempDir;

use super::{CONNECT, Framework, LIMIT, STREAMS, await_offsets, connect_step, streams_step};
use crate::acls::{self, kagami};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::idle_groups::await_leader;
use crate::interop::mirroring::caught_up;
use crate::interop::note;
use crate::process::{Conversation, last_lines};
use crate::real_store::{Product, RealStore};
use crate::secured::mirror::{SCRAM_512, admin, rights};
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec};
use crate::sites::{BERLIN, PARIS, Sites};
use crate::small_disk::SmallDisk;
use crate::transactional::batch_of;

/// Only SCRAM knows the applications' user, so it comes back from the bucket or not at all.
const APPLICATION: &str = "shop";
const MIRROR_USER: &str = "alice";
const HISTORY: &str = "history";
const RETENTION_MS: &str = "2592000123";
const TABLE: &str = "customers";
const TABLE_WRITES: [(&str, Option<&str>); 5] =
    [("ada", Some("1")), ("bob", Some("2")), ("ada", Some("3")), ("bob", None), ("eve", Some("4"))];
const AUDIT: GroupOffset<'static> = GroupOffset { group: "audit", topic: HISTORY };
const AUDIT_OFFSET: i64 = 1_234;
const DISK_BYTES: usize = 24 << 20;
const BATCH_RECORDS: usize = 10;
const RECORD_BYTES: usize = 5_000;
/// The history is twice as large as the disk.
const BATCHES: usize = 2 * DISK_BYTES / (BATCH_RECORDS * RECORD_BYTES);
/// Less than `Sites` waits for a command.
const PATIENCE: &str = "--timeout 80";

pub async fn run() -> Result<()> {
    let applications = Applications {
        streams: Framework::install(STREAMS).await?,
        connect: Framework::install(CONNECT).await?,
    };
    let (store, sites) = (RealStore::start(Product::Minio).await?, Sites::without_clusters()?);
    let kept = Box::pin(back_up_and_destroy(&sites, &store, &applications)).await.context("the backup")?;
    note("Kafka and the backup machine are destroyed");

    let rebuilt = Box::pin(rebuild(&sites, &store, &kept.master_keys)).await.context("the rebuild")?;
    let outcome = Box::pin(take_over(&sites, &rebuilt, &kept.quotas, &applications)).await;
    outcome.with_context(|| format!("at the rebuilt cluster{}", logs(&rebuilt)))?;
    note("Streams and Connect have gone on at the rebuilt cluster");

    let outcome = Box::pin(move_to_new_kafka(&sites, &applications)).await;
    outcome.with_context(|| format!("the move to a new Kafka{}", logs(&rebuilt)))
}

struct Applications {
    streams: Framework,
    connect: Framework,
}

impl Applications {
    /// Both must continue with the numbers of this step, and repeat none. They die when the result is dropped.
    async fn run_step(&self, cluster: &Access, step: i64) -> Result<[Conversation; 2]> {
        let Applications { streams, connect } = self;
        let settings = cluster.scram_settings(Protocol::SaslSsl, SCRAM_512, APPLICATION)?;
        let file = cluster.write_settings("application.properties", &settings)?;
        for framework in [streams, connect] {
            fs::copy(&file, framework.directory.path().join("client.properties"))?;
        }
        if step > 1 {
            // So the count can come only from the changelog.
            fs::remove_dir_all(streams.directory.path().join("state"))?;
        }
        let bootstrap = cluster.bootstrap(Protocol::SaslSsl);
        let (counter, mut worker) = (streams.start(&bootstrap)?, connect.start(&bootstrap)?);
        streams.with_log(Box::pin(streams_step(&admin(cluster)?, step)).await)?;
        if step == 1 {
            connect.with_log(worker.ask("create", LIMIT).await)?;
        }
        connect.with_log(connect_step(connect, step).await)?;
        Ok([counter, worker])
    }
}

/// What outlasts the disaster, beside the bucket.
struct Kept {
    master_keys: String,
    /// As Kafka has listed them.
    quotas: String,
}

async fn back_up_and_destroy(sites: &Sites, store: &RealStore, applications: &Applications) -> Result<Kept> {
    let kafka = start_kafka(sites, 1).await?;
    Box::pin(fill(&kafka)).await?;
    let _running = Box::pin(applications.run_step(&kafka, 1)).await?;

    let mount_point = TempDir::with_prefix("kagami-disk-")?;
    let disk = SmallDisk::mount(mount_point.path().to_owned(), DISK_BYTES)?;
    let mut spec = spec_with(store, 1).with("log.local.retention.bytes", "0");
    if let Some(disk) = &disk {
        spec.cluster.data.insert(1, disk.path.join("data"));
        spec.cluster.disk_fill = None;
    }
    let backup = Secured::start(spec).await?;
    name_cluster(sites, BERLIN, &backup)?;
    let quotas = Box::pin(copy(sites, &kafka, &backup)).await.with_context(|| logs(&backup))?;
    kafka.kafka.kill()?;
    Ok(Kept { master_keys: fs::read_to_string(backup.path("master.keys"))?, quotas })
}

fn spec_with(store: &RealStore, brokers: i32) -> SecuredSpec {
    let mut spec = SecuredSpec::new(1, brokers).with_authorizer();
    spec.cluster = store
        .tiering(spec.cluster)
        .with("log.remote.storage.enable", "true")
        .with("remote.log.backup.compacted.enable", "true")
        .with("remote.log.object.bytes", "262144")
        .with("remote.log.store.timeout.ms", "10000")
        .with("remote.log.restore.interval.ms", "2000")
        .with("remote.log.sweep.interval.ms", "30000");
    spec
}

fn application_acls() -> [Acl; 3] {
    let resources = [Resource::Topic("*"), Resource::Group("*"), Resource::TransactionalId("*")];
    resources.map(|resource| Acl::allow(&format!("User:{APPLICATION}"), Operation::All, resource))
}

/// It has users and ACLs, and no topic.
async fn start_kafka(sites: &Sites, brokers: i32) -> Result<SecuredKafka> {
    let spec = SecuredSpec::new(0, brokers).with_authorizer().with("broker.session.timeout.ms", "20000");
    let spec = spec.with_scram_user(SCRAM_512, MIRROR_USER).with_scram_user(SCRAM_512, APPLICATION);
    let kafka = SecuredKafka::start(spec).await?;
    let principal = format!("User:{MIRROR_USER}");
    let of_mirror = rights("*").map(|(operation, resource)| Acl::allow(&principal, operation, resource));
    let all = Vec::from_iter(of_mirror.into_iter().chain(application_acls()));
    acls::set(&kafka, &all).await?;
    name_cluster(sites, PARIS, &kafka)?;
    Ok(kafka)
}

fn name_cluster(sites: &Sites, name: &str, cluster: &Access) -> Result<()> {
    let mut settings = cluster.settings(Protocol::SaslSsl, "admin")?;
    settings.insert("bootstrap.servers".to_owned(), cluster.bootstrap(Protocol::SaslSsl));
    let file = cluster.write_settings("cluster.properties", &settings)?;
    for folder in [PARIS, BERLIN].map(|site| sites.cluster_files(site)) {
        fs::create_dir_all(&folder)?;
        fs::copy(&file, folder.join(format!("{name}.properties")))?;
    }
    Ok(())
}

fn history_value(offset: usize) -> String {
    format!("{offset:0RECORD_BYTES$}")
}

async fn fill(kafka: &Access) -> Result<()> {
    let mut client = admin(kafka)?;
    client
        .create_topic(HISTORY, 1, 1, &[("retention.ms", RETENTION_MS), ("segment.bytes", "4194304")])
        .await?;
    client.create_topic(TABLE, 1, 1, &[("cleanup.policy", "compact")]).await?;
    for topic in ["streams-in", "streams-out", "connect-lines"] {
        client.create_topic(topic, 1, 1, &[]).await?;
    }
    let mut writes: Vec<(&str, Bytes)> = Vec::new();
    for first in (0..BATCHES).map(|number| number * BATCH_RECORDS) {
        let values = Vec::from_iter((first..first + BATCH_RECORDS).map(history_value));
        writes.push((HISTORY, batch_of(BatchBuilder::new(), &values)));
    }
    for (key, value) in TABLE_WRITES {
        let (key, value) = (Some(key.as_bytes()), value.map(str::as_bytes));
        writes.push((TABLE, BatchBuilder::new().record(SystemClock::new().now_ms(), key, value).build()));
    }
    await_leader(&client, HISTORY, 0).await?;
    await_leader(&client, TABLE, 0).await?;
    for (topic, batch) in writes {
        let produced = client.produce(topic, 0, batch).await?;
        ensure!(produced.error_code == 0, "{topic}: {produced:?}");
    }
    AUDIT.commit(client, AUDIT_OFFSET, -1).await?;
    kagami(kafka, &format!("quota set --user {APPLICATION} --config producer_byte_rate=123000000"))
        .await
        .map(drop)
}

/// Ends when a restore point has all of Kafka. Gives Kafka's quotas.
async fn copy(sites: &Sites, kafka: &SecuredKafka, backup: &Access) -> Result<String> {
    let metadata = kafka.kafka.data_directory(1);
    kagami(backup, &format!("user import --kafka-metadata {} --yes", metadata.display())).await?;
    let settings = kafka.scram_settings(Protocol::SaslSsl, SCRAM_512, MIRROR_USER)?;
    let file = backup.write_settings("mirror.properties", &settings)?;
    // What arrives after the disk is 85 % full has to fit into the rest.
    let configs = "--config 'mirror.quotas.include=*' --config mirror.fetch.max.bytes=110000";
    let create = "mirror create dr --cluster berlin --source paris --topic '.*'";
    sites.kagami(&format!("{create} --mirror-config {} {configs} {PATIENCE}", file.display())).await?;

    caught_up(&mut admin(kafka)?, &mut admin(backup)?, HISTORY, 1, LIMIT).await?;
    Box::pin(await_offsets(&admin(kafka)?, &admin(backup)?)).await?;
    AUDIT.becomes(admin(backup)?, AUDIT_OFFSET).await?;
    let quotas = kagami(kafka, "quota list -o json").await?;
    ensure!(quotas.contains(APPLICATION), "Kafka has no quota: {quotas}");
    eventually("the ACLs and quotas", LIMIT, || async { ensure_access(backup, &quotas).await.map(Some) })
        .await?;
    sites.await_next_point().await?;
    Ok(quotas)
}

async fn rebuild(sites: &Sites, store: &RealStore, master_keys: &str) -> Result<Secured> {
    let mut new = Secured::format(spec_with(store, 3))?;
    new.write("master.keys", master_keys)?;
    for node in [new.cluster.controllers(), new.cluster.brokers()].concat() {
        fs::remove_dir_all(new.cluster.data_directory(node))?;
    }
    let file = |node: i32| new.cluster.properties(node).display().to_string();
    let placement = "--brokers 1,2,3 --replication-factor 3";
    let line = format!("storage format --config {} --rebuild-from {} {placement}", file(101), file(1));
    note(&sites.kagami(&format!("{line} --dry-run")).await?);
    let (code, told) = sites.json(&line).await?;
    let cluster_id = told["cluster_id"].as_str().filter(|_| code == 0).with_context(|| told.to_string())?;
    for broker in new.cluster.brokers() {
        sites.kagami(&format!("storage format --config {} --cluster-id {cluster_id}", file(broker))).await?;
    }
    new.launch().await?;
    name_cluster(sites, BERLIN, &new)?;
    Ok(new)
}

async fn take_over(sites: &Sites, rebuilt: &Access, quotas: &str, applications: &Applications) -> Result<()> {
    for topic in [HISTORY, TABLE, "__consumer_offsets"] {
        admin(rebuilt)?.await_isr(topic, 3, LIMIT).await?;
    }
    ensure_access(rebuilt, quotas).await?;
    Box::pin(ensure_contents(rebuilt)).await?;
    note(&sites.kagami(&format!("mirror failover dr --cluster berlin --all --yes {PATIENCE}")).await?);
    let _running = Box::pin(applications.run_step(rebuilt, 2)).await?;
    let client = admin(rebuilt)?;
    Box::pin(await_offsets(&client, &client)).await
}

async fn move_to_new_kafka(sites: &Sites, applications: &Applications) -> Result<()> {
    // The failback creates the topics with three replicas.
    let kafka = start_kafka(sites, 3).await?;
    let sides = format!("--cluster paris --from berlin --yes {PATIENCE}");
    note(&sites.kagami(&format!("mirror failback {sides} --topic '.*'")).await?);
    // The switchover refuses until the push has caught up, and the sessions of the killed consumers have ended.
    let line = format!("mirror switchover {sides}");
    note(&eventually("the switchover", LIMIT, || async { sites.kagami(&line).await.map(Some) }).await?);
    Box::pin(ensure_contents(&kafka)).await?;
    Box::pin(applications.run_step(&kafka, 3)).await.map(drop)
}

async fn ensure_access(cluster: &Access, quotas: &str) -> Result<()> {
    let found = acls::list(cluster).await?;
    ensure!(application_acls().iter().all(|acl| found.contains(acl)), "the ACLs are {found:?}");
    let found = kagami(cluster, "quota list -o json").await?;
    ensure!(found == quotas, "{found} instead of {quotas}");
    Ok(())
}

/// The records with their offsets, the keys, the configs and the group of `fill`.
async fn ensure_contents(cluster: &Access) -> Result<()> {
    let history = read(cluster, HISTORY).await?;
    ensure!(history.len() == BATCHES * BATCH_RECORDS, "{HISTORY} has {} records", history.len());
    for (index, (offset, _, value)) in history.into_iter().enumerate() {
        ensure!(offset == index as i64 && value == Some(history_value(index)), "record {index} differs");
    }
    let records = read(cluster, TABLE).await?;
    let newest =
        BTreeMap::from_iter(records.iter().map(|(_, key, value)| (key.as_deref(), value.as_deref())));
    let table = Vec::from_iter(newest.into_iter().filter_map(|(key, value)| key.zip(value)));
    ensure!(table == [("ada", "3"), ("eve", "4")], "{TABLE} has {records:?}");
    for (topic, config) in [(HISTORY, RETENTION_MS), (TABLE, "compact")] {
        let described = kagami(cluster, &format!("topic describe --topic {topic}")).await?;
        ensure!(described.contains(config), "{topic} lacks {config}: {described}");
    }
    let (offset, _) = AUDIT.read(admin(cluster)?).await?;
    ensure!(offset == AUDIT_OFFSET, "{AUDIT:?} is at {offset}");
    Ok(())
}

/// Offset, key and value.
type Record = (i64, Option<String>, Option<String>);

async fn read(cluster: &Access, topic: &str) -> Result<Vec<Record>> {
    let answers = eventually(&format!("{topic} is read"), LIMIT, || async {
        let mut client = admin(cluster)?;
        let end = client.end_offset(topic, 0, true).await?;
        client.fetch_all(topic, 0, 0, Some(end), true).await.map(Some)
    })
    .await?;
    let word = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let mut records = Vec::new();
    for fetched in answers {
        for batch in batches(&fetched.records).map_while(Result::ok).filter(|it| !it.header.is_control()) {
            for record in batch.records() {
                let record = record?;
                let offset = batch.header.base_offset + i64::from(record.offset_delta);
                records.push((offset, word(record.key), word(record.value)));
            }
        }
    }
    Ok(records)
}

fn logs(Secured { cluster, .. }: &Secured) -> String {
    let nodes = [cluster.controllers(), cluster.brokers()].concat();
    Vec::from_iter(nodes.into_iter().map(|id| format!("\nnode {id}: {}", last_lines(&cluster.log(id)))))
        .concat()
}
