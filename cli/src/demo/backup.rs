//! `kagami demo --backup`: a source and its backup cluster are both lost, and a new cluster comes out of the store.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use cli_backup::embedded::{Embedded, Ports, Setup};
use cli_support::admin::history::Command;
use cli_support::admin::wait::Standing;
use cli_support::failure::Failure;
use cli_support::mirror::selection::Selection;
use cli_support::site::Site;
use cli_support::store_name;
use common::config::Properties;
use common::config::remote_store::StoreConfig;
use common::config::tiering::{SYSTEM_ENABLE, TIER_NEW_TOPICS};
use protocol::record_batch::batches;
use protocol::restore::DescribeRestorePointsRequest;
use tokio::time::sleep;

use super::client::{DemoClient, TIMEOUT_MS};
use super::data::{self, CODECS, RECORDS_PER_BATCH};
use super::report::Report;
use super::{BatchAt, LIMIT, MIRROR, PARTITIONS, TOPIC, consume_at_copy, consume_at_source, now_ms};
use crate::mirror::failover;

const COMPACTED_TOPIC: &str = "customers";
const PAUSE: Duration = Duration::from_millis(50);
/// The records of one batch for each partition. Their keys all differ, so compaction leaves these batches as they are.
const ONE_ROUND: usize = PARTITIONS * RECORDS_PER_BATCH;
const BACKUP_SETTINGS: [(&str, &str); 5] = [
    (SYSTEM_ENABLE, "true"),
    (TIER_NEW_TOPICS, "true"),
    ("remote.log.backup.compacted.enable", "true"),
    ("log.remote.upload.deadline.ms", "500"),
    ("remote.log.restore.interval.ms", "500"),
];

/// What the source had of a topic.
type Original = (&'static str, Vec<BatchAt>);

pub async fn demo(directory: &Path, settings: &[(String, String)], records: u64) -> Result<(), Failure> {
    let (mut report, started) = (Report::new(), Instant::now());
    let (lost, store) = (directory.join("lost"), directory.join("store"));
    std::fs::create_dir_all(&store)
        .map_err(|error| Failure::refused(format!("cannot create {}: {error}", store.display())))?;
    let (store_keys, mut with_store) = (store_name::properties(&[store], "the demo")?, settings.to_vec());
    let keys = store_keys.iter().chain(BACKUP_SETTINGS);
    with_store.extend(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let source = Embedded::start(&lost.join("source"), Ports::free()?, settings).await?;
    let backup = Embedded::start(&lost.join("backup"), Ports::free()?, &with_store).await?;
    let what = format!("source {}, backup {}, a directory as the store", source.bootstrap, backup.bootstrap);
    report.step("two clusters and a store", &what, started.elapsed());
    let originals = Box::pin(back_up(&mut report, records, &source, &backup)).await;

    let began = Instant::now();
    backup.shutdown().await;
    source.shutdown().await;
    let originals = originals?;
    std::fs::remove_dir_all(&lost)
        .map_err(|error| Failure::refused(format!("cannot delete {}: {error}", lost.display())))?;
    report.step("both clusters lost", "their files are deleted, and only the store is left", began.elapsed());

    let rebuilt = Box::pin(rebuild(&mut report, &directory.join("rebuilt"), &with_store)).await?;
    let outcome = Box::pin(go_on(&mut report, &rebuilt, &originals)).await;
    rebuilt.shutdown().await;
    outcome?;
    report.summary(started.elapsed(), "kagami demo --backup")
}

async fn back_up(
    report: &mut Report,
    records: u64,
    source: &Embedded,
    backup: &Embedded,
) -> Result<Vec<Original>, Failure> {
    let (started, count) = (Instant::now(), (records as usize).div_ceil(RECORDS_PER_BATCH));
    let mut at_source = DemoClient::connect(&source.bootstrap).await?;
    at_source.create_topic(TOPIC, "delete").await?;
    at_source.create_topic(COMPACTED_TOPIC, "compact").await?;
    produce(&mut at_source, TOPIC, 0..count).await?;
    produce(&mut at_source, COMPACTED_TOPIC, 0..PARTITIONS).await?;
    let what = format!(
        "{} {TOPIC}, and {ONE_ROUND} {COMPACTED_TOPIC} in a compacted topic",
        count * RECORDS_PER_BATCH
    );
    report.step("produced at the source", &what, started.elapsed());

    let mut at_backup = DemoClient::connect(&backup.bootstrap).await?;
    at_backup.create_mirror(MIRROR, &source.bootstrap).await?;
    at_backup.add_topic(MIRROR, TOPIC).await?;
    at_backup.add_topic(MIRROR, COMPACTED_TOPIC).await?;
    consume_at_source(report, source, &mut at_backup).await?;

    let (started, since_ms) = (Instant::now(), now_ms());
    produce(&mut at_source, TOPIC, count..count + PARTITIONS).await?;
    let mut originals = Vec::new();
    for topic in [TOPIC, COMPACTED_TOPIC] {
        let original = read(&mut at_source, topic).await?;
        await_points(&mut at_backup, topic, original.len() * RECORDS_PER_BATCH, since_ms).await?;
        originals.push((topic, original));
    }
    let what = format!("a restore point has all that, and {ONE_ROUND} {TOPIC} that the group has not read");
    report.step("backed up", &what, started.elapsed());
    Ok(originals)
}

/// Waits for two points, because the first may have read the group's offsets before `since_ms`.
async fn await_points(
    client: &mut DemoClient,
    topic: &str,
    records: usize,
    since_ms: i64,
) -> Result<(), Failure> {
    loop {
        let request =
            DescribeRestorePointsRequest { topic: Some(topic.to_owned().into()), timeout_ms: TIMEOUT_MS };
        let told = client.call(request).await?;
        Failure::check("the restore points", told.error_code, told.error_message.as_deref())?;
        let newer = told.points.iter().filter(|point| point.time_ms > since_ms);
        let saved = newer.filter_map(|point| point.topic.as_ref());
        if saved.filter(|saved| saved.offsets == records as i64).count() >= 2 {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

async fn rebuild(
    report: &mut Report,
    directory: &Path,
    settings: &[(String, String)],
) -> Result<Embedded, Failure> {
    let started = Instant::now();
    let store = StoreConfig::for_reading(&Properties::from_iter(settings.iter().cloned()))
        .map_err(|error| Failure::refused(error.to_string()))?;
    let setup = Setup::new(directory, Ports::free()?, settings)?;
    let plan = setup.plan_rebuild(&store, None, None).await?;
    let point = plan.point_id;
    setup.rebuild(plan).await?;
    let rebuilt = setup.start(None).await?;
    let what = format!("a new cluster at {}, from restore point {point}", rebuilt.bootstrap);
    report.step("rebuilt from the store", &what, started.elapsed());
    Ok(rebuilt)
}

async fn go_on(report: &mut Report, rebuilt: &Embedded, originals: &[Original]) -> Result<(), Failure> {
    let mut client = DemoClient::connect(&rebuilt.bootstrap).await?;
    for (topic, original) in originals {
        let found = read(&mut client, topic).await?;
        let equal = found.iter().zip(original).filter(|(found, original)| found == original).count();
        let what = format!("{equal} of {} batches have the source's offsets and checksums", original.len());
        report.check(&format!("{topic} compared"), found == *original, &what);
    }
    let mut session = Site::parse(&rebuilt.bootstrap, "the demo")?.session(LIMIT)?;
    let (all, command, mut ignore) = (Selection::all(), Command::new("failover"), |_: &Standing| {});
    let over = Box::pin(failover::fail_over(&mut session, MIRROR, &all, &command, &mut ignore)).await?;
    over.standing.check()?;
    produce(&mut client, TOPIC, 0..PARTITIONS).await?;
    report.step("failover", &format!("the new cluster has accepted {ONE_ROUND} new {TOPIC}"), over.took);
    consume_at_copy(report, rebuilt, 2 * ONE_ROUND as i64).await
}

async fn produce(client: &mut DemoClient, topic: &str, numbers: Range<usize>) -> Result<(), Failure> {
    for number in numbers {
        let batch = data::batch(number, CODECS[number % CODECS.len()], now_ms())?;
        client.produce(topic, (number % PARTITIONS) as i32, batch).await?;
    }
    Ok(())
}

async fn read(client: &mut DemoClient, topic: &str) -> Result<Vec<BatchAt>, Failure> {
    let mut found = Vec::new();
    for partition in 0..PARTITIONS {
        let mut offset = 0;
        while let Some(records) = client.fetch(topic, partition, offset).await? {
            for batch in batches(&records).map_while(Result::ok) {
                found.push((partition, batch.header.base_offset, batch.header.crc));
                offset = batch.header.next_offset();
            }
        }
    }
    Ok(found)
}
