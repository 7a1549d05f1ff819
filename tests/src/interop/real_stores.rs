//! Tiered logs in stores that are not the tests' own.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::record_batch::batches;
use serde_json::Value;

use super::mirroring::{caught_up, kagami, start};
use super::round_trip::Side;
use crate::client::EARLIEST_LOCAL;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::real_store::{KMS_KEY, Product, RealStore};
use crate::sites::{BERLIN, Sites};
use crate::status::await_status;
use crate::store_check::StoreCheck;
use crate::{restore_point, segments};

const LIMIT: Duration = Duration::from_secs(60);
const TOPIC: &str = "orders";
const RESTORED: &str = "orders-old";

/// An object has several blocks, and takes more than one read.
fn spec(store: &RealStore) -> ClusterSpec {
    store
        .tiering(ClusterSpec::new(1, 1))
        .with("broker.session.timeout.ms", "9000")
        .with("remote.log.object.bytes", "6000000")
        .with("log.local.retention.bytes", "0")
        .with("log.retention.check.interval.ms", "200")
        .with("remote.log.restore.window.ms", "4000")
}

/// Writes batches of 500 kB. Returns the end of the log.
async fn fill(side: &Side, count: usize) -> Result<i64> {
    for number in 0..count {
        side.write(TOPIC, 0, &format!("{number:010000}"), 50).await?;
    }
    side.end(TOPIC, 0).await
}

async fn await_eviction(side: &Side, end: i64) -> Result<()> {
    side.client().await_offset(TOPIC, 0, EARLIEST_LOCAL, end, LIMIT).await
}

async fn read(side: &Side, topic: &str, end: i64) -> Result<Vec<u8>> {
    let fetch = || async { side.client().fetch_all(topic, 0, 0, Some(end), false).await.map(Some) };
    let mut log = Vec::new();
    for fetched in eventually(&format!("{topic} is read"), LIMIT, fetch).await? {
        // The last batch of an answer may be cut off.
        batches(&fetched.records).map_while(Result::ok).for_each(|batch| log.extend_from_slice(batch.bytes));
    }
    Ok(log)
}

/// Runs `kagami LINE` for `TOPIC`.
async fn run_for_topic(cluster: &Cluster, line: &str) -> Result<String> {
    let line = format!("{line} --topic {TOPIC} --bootstrap-server {}", cluster.bootstrap());
    kagami(&Vec::from_iter(line.split(' '))).await
}

async fn points(cluster: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str(&run_for_topic(cluster, "remote points -o json").await?)?)
}

pub async fn minio() -> Result<()> {
    a_topic_is_evicted_restored_and_swept(&RealStore::start(Product::Minio).await?).await
}

pub async fn garage() -> Result<()> {
    a_topic_is_evicted_restored_and_swept(&RealStore::start(Product::Garage).await?).await
}

pub async fn seaweedfs() -> Result<()> {
    a_topic_is_evicted_restored_and_swept(&RealStore::start(Product::SeaweedFs).await?).await
}

pub async fn locked_minio() -> Result<()> {
    let store = RealStore::start(Product::LockedMinio).await?;
    StoreCheck::new(&store.properties())
        .await?
        .ends(&["kms.key.id=other"], 2, &["cannot use the KMS key"])
        .await?;
    a_topic_is_evicted_restored_and_swept(&store).await?;
    ensure!(!store.versions("/logs/").await?.is_empty(), "the bucket has kept no version");
    let headers = store.headers_of(store.keys("/owner").await?.first().context("the owner")?).await?;
    for part in ["object-lock-mode: compliance", "encryption: aws:kms", KMS_KEY, "x-amz-checksum-sha256"] {
        ensure!(headers.contains(part), "no {part} in {headers}");
    }
    Ok(())
}

pub async fn minio_standby() -> Result<()> {
    a_standby_outlives_a_restart_and_a_wrong_secret(Product::Minio).await
}

pub async fn garage_standby() -> Result<()> {
    a_standby_outlives_a_restart_and_a_wrong_secret(Product::Garage).await
}

pub async fn seaweedfs_standby() -> Result<()> {
    a_standby_outlives_a_restart_and_a_wrong_secret(Product::SeaweedFs).await
}

async fn a_topic_is_evicted_restored_and_swept(store: &RealStore) -> Result<()> {
    let check = StoreCheck::new(&store.properties()).await?;
    // SeaweedFS holds writes for about 15 s after its start, while it creates volumes.
    check.ends(&["timeout.ms=60000"], 0, &[]).await?;
    check.ends(&["access.key.id=other"], 2, &["refuses the credentials"]).await?;
    ensure!(store.keys("check/").await?.is_empty(), "the check has left objects behind");

    let (cluster, mut client) = start(spec(store)).await?;
    let side = Side::new(&cluster.bootstrap());
    client.create_topic(TOPIC, 1, 1, &[]).await?;
    let end = fill(&side, 30).await?;
    let on_disk = segments::read(&segments::partition_directory(&cluster.data_directory(1), TOPIC, 0))?;
    side.set_configs(TOPIC, &[("remote.storage.enable", Some("true"))]).await?;
    await_eviction(&side, end).await?;
    let objects = store.keys("/logs/").await?;
    ensure!(objects.len() >= 3, "15 MB are in {objects:?}");
    segments::ensure_equal("the evicted log", &on_disk, &read(&side, TOPIC, end).await?)?;

    // A point can leave the window before its restore begins.
    eventually("the newest point is restored", LIMIT, || async {
        let point = restore_point::newest_up_to(&points(&cluster).await?, end)?;
        run_for_topic(&cluster, &format!("topic restore --as {RESTORED} --point {point} --yes"))
            .await
            .map(Some)
    })
    .await?;
    side.delete_topic(TOPIC).await?;
    let older_points = store.keys("/points/").await?;
    eventually("the sweep deletes the points from before the deletion", LIMIT, || async {
        let left = store.keys("/points/").await?;
        ensure!(!left.iter().any(|key| older_points.contains(key)), "{left:?}");
        Ok(Some(()))
    })
    .await?;
    segments::ensure_equal("the restored log", &on_disk, &read(&side, RESTORED, end).await?)?;

    side.delete_topic(RESTORED).await?;
    eventually("the sweep deletes the objects", LIMIT, || async {
        let left = store.keys("/logs/").await?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(Some(()))
    })
    .await
}

async fn a_standby_outlives_a_restart_and_a_wrong_secret(product: Product) -> Result<()> {
    let mut store = RealStore::start(product).await?;
    let standby = spec(&store).with("log.remote.storage.enable", "true");
    let (sites, paris, mut berlin) = Sites::start(ClusterSpec::new(1, 1), standby).await?;
    let (source, copy) = (Side::new(&paris.bootstrap()), Side::new(&berlin.bootstrap()));
    source.client().create_topic(TOPIC, 1, 1, &[]).await?;
    sites
        .kagami(&format!("mirror create --cluster berlin --mirror dr --source paris --topic {TOPIC}"))
        .await?;
    await_eviction(&copy, fill(&source, 20).await?).await?;

    store.kill().await?;
    let end = fill(&source, 20).await?;
    caught_up(&mut source.client(), &mut copy.client(), TOPIC, 1, LIMIT).await?;
    await_unreachable(&sites, "is unavailable").await?;
    store.start_again().await?;
    await_eviction(&copy, end).await?;
    await_status(&sites, BERLIN, |status| status["healthy"] == true).await?;
    sites.kagami("mirror verify --cluster berlin").await?;

    restart_with_secret(&mut berlin, "wrong")?;
    await_unreachable(&sites, "refuses the credentials").await?;
    sites.run_until("mirror failover --cluster berlin --all", |outcome| outcome.code == 0).await?;
    let own_end = fill(&copy, 2).await?;
    restart_with_secret(&mut berlin, store.secret())?;
    await_eviction(&copy, own_end).await?;
    let (copied, all) = (read(&source, TOPIC, end).await?, read(&copy, TOPIC, own_end).await?);
    segments::ensure_equal("the copied records", &copied, segments::below(&all, end)?)?;
    let records = segments::summarize(&all)?.records;
    ensure!(own_end > end && records == own_end, "{records} records, and the log ends at {own_end}");
    Ok(())
}

fn restart_with_secret(cluster: &mut Cluster, secret: &str) -> Result<()> {
    cluster.stop(1)?;
    cluster.set_properties(1, &[("remote.log.store.secret.access.key", secret)])?;
    cluster.start_node(1)
}

async fn await_unreachable(sites: &Sites, words: &str) -> Result<()> {
    let names_it = |status: &Value| {
        let mut findings = status["findings"].as_array().into_iter().flatten();
        let is_named =
            findings.any(|it| it["code"] == "remote_unreachable" && it.to_string().contains(words));
        is_named && status["healthy"] == false
    };
    await_status(sites, BERLIN, names_it).await.map(drop).with_context(|| format!("the store {words}"))
}
