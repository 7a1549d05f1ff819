//! `kagami demo --sync`: the source of a strict mirror, which acknowledges only what the copy has too, is lost under
//! load. The demo then shows that the copy has each acknowledged record.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cli_backup::embedded::{Embedded, Ports};
use cli_support::admin::configs::alter_mirror;
use cli_support::admin::gather::describe_sync;
use cli_support::admin::history::Command;
use cli_support::admin::wait::Standing;
use cli_support::failure::Failure;
use cli_support::mirror::selection::Selection;
use cli_support::output;
use cli_support::session::Session;
use cli_support::site::Site;
use common::config::mirror::synchronous::MODE;
use common::process::concurrent::join_all;
use protocol::mirror::synchronous::{SyncMode, SyncState};
use protocol::record_batch::BatchHeader;
use serde_json::json;
use tokio::time::sleep;

use super::client::DemoClient;
use super::consumer::Consumer;
use super::data::{self, CODECS, RECORDS_PER_BATCH};
use super::line::Line;
use super::report::Report;
use super::{BatchAt, LIMIT, LIVE, MIRROR, PARTITIONS, TOPIC, now_ms};
use crate::mirror::failover;

const PRODUCERS: usize = 2 * PARTITIONS;
const PAUSE: Duration = Duration::from_millis(5);

pub async fn demo(directory: &Path, settings: &[(String, String)], records: u64) -> Result<(), Failure> {
    let (mut report, started, line) = (Report::new(), Instant::now(), Line::open().await?);
    let behind_line = [settings, &[line.advertised()]].concat();
    let source = Embedded::start(&directory.join("source"), Ports::free()?, &behind_line).await?;
    let copy = Embedded::start(&directory.join("destination"), Ports::free()?, settings).await?;
    report.step(
        "two clusters",
        &format!("source {}, destination {}", line.address, copy.bootstrap),
        started.elapsed(),
    );
    let outcome = Box::pin(lose_source(&mut report, records, line, &source, &copy)).await;
    tokio::join!(source.shutdown(), copy.shutdown());
    outcome?;
    report.summary(started.elapsed(), "kagami demo --sync")
}

async fn lose_source(
    report: &mut Report,
    records: u64,
    line: Line,
    source: &Embedded,
    copy: &Embedded,
) -> Result<(), Failure> {
    let mut session = Site::parse(&copy.bootstrap, "the demo")?.session(LIMIT)?;
    let address = line.address.to_string();
    let prepare = async |report: &mut Report| turn_on(report, &address, copy, &mut session).await;
    let acknowledged = Box::pin(lose_under_load(report, records, line, source, prepare)).await?;

    let (all, command, mut ignore) = (Selection::all(), Command::new("failover"), |_: &Standing| {});
    let over = Box::pin(failover::fail_over(&mut session, MIRROR, &all, &command, &mut ignore)).await?;
    over.standing.check()?;
    report.step("failover", "every partition takes writes", over.took);
    let nothing_lost = over.before.claim.nothing_lost;
    report.check("the cluster's claim", nothing_lost, &format!("nothing_lost: {nothing_lost}"));

    count_at_copy(report, copy, acknowledged).await
}

/// After `prepare`, producers write until the line is cut for good. Gives the acknowledged batches.
pub async fn lose_under_load(
    report: &mut Report,
    records: u64,
    line: Line,
    source: &Embedded,
    prepare: impl AsyncFnOnce(&mut Report) -> Result<(), Failure>,
) -> Result<Vec<BatchAt>, Failure> {
    let (address, count) = (line.address.to_string(), AtomicU64::new(0));
    let mut load = Box::pin(join_all((0..PRODUCERS).map(|producer| produce(&address, producer, &count))));
    let until_loss = async {
        Box::pin(prepare(report)).await?;
        let started = Instant::now();
        // A slow machine gets no more than the time of the load, but at least one record.
        let wanted = || if started.elapsed() < LIVE { records } else { 1 };
        while count.load(Ordering::Relaxed) < wanted() {
            report.progress("producing", &format!("{} records acknowledged", count.load(Ordering::Relaxed)));
            tokio::select! {
                () = sleep(PAUSE) => {}
                mut ended = &mut load => return Err(ended.swap_remove(0).1),
            }
        }
        Ok(started.elapsed())
    };
    let took = line.carry(&source.bootstrap, until_loss).await?;
    drop(line);
    let acknowledged: Vec<BatchAt> = load.await.into_iter().flat_map(|(batches, _)| batches).collect();
    let expected = acknowledged.len() * RECORDS_PER_BATCH;
    let what =
        format!("all its connections cut, after {expected} records acknowledged to {PRODUCERS} producers");
    report.step("source lost under load", &what, took);
    Ok(acknowledged)
}

pub async fn count_at_copy(
    report: &mut Report,
    copy: &Embedded,
    acknowledged: Vec<BatchAt>,
) -> Result<(), Failure> {
    let expected = acknowledged.len() * RECORDS_PER_BATCH;
    let acknowledged = BTreeSet::from_iter(acknowledged);
    let mut consumer = Consumer::join(&copy.bootstrap).await?;
    let mut found = 0;
    let count_acknowledged = |partition, batch: &BatchHeader| {
        let is_acknowledged = acknowledged.contains(&(partition, batch.base_offset, batch.crc));
        found += usize::from(is_acknowledged) * RECORDS_PER_BATCH;
    };
    consumer.read_each(count_acknowledged).await?;
    output::fields(json!({ "acknowledged": expected, "at_copy": found }));
    let what = format!("{found} of {expected} acknowledged records, each at its offset");
    report.check("counted at the copy", found == expected, &what);
    Ok(())
}

pub async fn turn_on(
    report: &mut Report,
    source: &str,
    copy: &Embedded,
    session: &mut Session,
) -> Result<(), Failure> {
    let started = Instant::now();
    DemoClient::connect(source).await?.create_topic(TOPIC, "delete").await?;
    let mut at_copy = DemoClient::connect(&copy.bootstrap).await?;
    at_copy.create_mirror(MIRROR, source).await?;
    at_copy.add_topic(MIRROR, TOPIC).await?;
    let strict = BTreeMap::from([(MODE.to_owned(), Some(SyncMode::Strict.name().to_owned()))]);
    alter_mirror(session, MIRROR, &strict, false).await?;
    while describe_sync(session, MIRROR).await?.state != SyncState::InSync {
        sleep(PAUSE).await;
    }
    report.step("in sync", &format!("{MODE}=strict: the source waits for the copy"), started.elapsed());
    Ok(())
}

/// Writes with acks=all until a write fails. Gives the acknowledged batches, and that failure.
async fn produce(source: &str, producer: usize, count: &AtomicU64) -> (Vec<BatchAt>, Failure) {
    let (partition, mut acknowledged) = (producer % PARTITIONS, Vec::new());
    let mut client = match DemoClient::connect(source).await {
        Ok(client) => client,
        Err(failure) => return (acknowledged, failure),
    };
    loop {
        match write(&mut client, partition, acknowledged.len() * PRODUCERS + producer).await {
            Ok(batch) => acknowledged.push(batch),
            Err(failure) => return (acknowledged, failure),
        }
        count.fetch_add(RECORDS_PER_BATCH as u64, Ordering::Relaxed);
    }
}

pub async fn write(client: &mut DemoClient, partition: usize, number: usize) -> Result<BatchAt, Failure> {
    let batch = data::batch(number, CODECS[number % CODECS.len()], now_ms())?;
    let header = BatchHeader::parse(&batch).map_err(|error| Failure::refused(error.to_string()))?;
    Ok((partition, client.produce(TOPIC, partition as i32, batch).await?, header.crc))
}
