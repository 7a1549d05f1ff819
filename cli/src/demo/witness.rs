//! `kagami demo --witness`: a synchronous mirror loses its network link and later its source, and nobody runs a
//! command. The *witness*, a bucket that both clusters reach, lets either the source go on alone or the copy take over.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use cli_backup::embedded::{Embedded, Ports};
use cli_support::admin::configs::alter_mirror;
use cli_support::admin::{history, text};
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::site::Site;
use common::config::mirror::synchronous::{AUTOMATIC_FAILOVER, TIMEOUT_MS};
use common::config::witness_store::{ENDPOINT, KEY_ID, SECRET_KEY, URL};
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::arming::ArmingState;
use tokio::time::sleep;

use super::bucket::Bucket;
use super::client::DemoClient;
use super::data::RECORDS_PER_BATCH;
use super::line::Line;
use super::report::Report;
use super::synchronous::{count_at_copy, lose_under_load, turn_on, write};
use super::{BatchAt, LIMIT, MIRROR, PARTITIONS};

/// With the shortest timeout, a busy machine could cause a second lift, after which the copy waits for a minute.
const CONFIGS: [(&str, &str); 2] = [(AUTOMATIC_FAILOVER, "on"), (TIMEOUT_MS, "4000")];
const STORE_KEYS: [&str; 4] = [URL, ENDPOINT, KEY_ID, SECRET_KEY];
const PAUSE: Duration = Duration::from_millis(50);

pub async fn demo(directory: &Path, settings: &[(String, String)], records: u64) -> Result<(), Failure> {
    let (mut report, started, bucket) = (Report::new(), Instant::now(), Bucket::open().await?);
    // A lost site does not reach the witness either, so the source has a line of its own to the bucket.
    let (link, to_witness, witness) = (Line::open().await?, Line::open().await?, bucket.address.to_string());
    let of_source =
        [settings, &Bucket::settings(STORE_KEYS, to_witness.address), &[link.advertised()]].concat();
    let of_copy = [settings, &Bucket::settings(STORE_KEYS, bucket.address)].concat();
    let story = async {
        let source = Embedded::start(&directory.join("source"), Ports::free()?, &of_source).await?;
        let copy = Embedded::start(&directory.join("destination"), Ports::free()?, &of_copy).await?;
        let what = format!("source {}, standby {}, the bucket in memory", link.address, copy.bootstrap);
        report.step("two clusters and a witness", &what, started.elapsed());
        let failures = async {
            let mut session = Site::parse(&copy.bootstrap, "the demo")?.session(LIMIT)?;
            let until_loss = lose_link_then_source(&mut report, records, link, &source, &copy, &mut session);
            let acknowledged = to_witness.carry(&witness, Box::pin(until_loss)).await?;
            drop(to_witness);
            Box::pin(await_failover(&mut report, &copy, &mut session)).await?;
            count_at_copy(&mut report, &copy, acknowledged).await
        };
        let outcome = Box::pin(failures).await;
        tokio::join!(source.shutdown(), copy.shutdown());
        outcome
    };
    tokio::select! {
        outcome = Box::pin(story) => outcome?,
        failure = bucket.serve() => return Err(failure),
    }
    report.summary(started.elapsed(), "kagami demo --witness")
}

/// Gives each batch that the source has acknowledged, also while it was alone.
async fn lose_link_then_source(
    report: &mut Report,
    records: u64,
    link: Line,
    source: &Embedded,
    copy: &Embedded,
    session: &mut Session,
) -> Result<Vec<BatchAt>, Failure> {
    let arm = async {
        Box::pin(turn_on(report, &link.address.to_string(), copy, session)).await?;
        let configs = BTreeMap::from(CONFIGS.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))));
        alter_mirror(session, MIRROR, &configs, false).await?;
        let what = CONFIGS.map(|(key, value)| format!("{key}={value}")).join(", ");
        await_arming(session, true).await.map(|took| report.step("armed", &what, took))
    };
    link.carry(&source.bootstrap, Box::pin(arm)).await?;

    let started = Instant::now();
    report.progress("network link lost", "a write waits for the timeout");
    let alone = write(&mut DemoClient::connect(&source.bootstrap).await?, 0, 0).await?;
    let what =
        format!("the witness lets the source continue alone: {RECORDS_PER_BATCH} records acknowledged");
    report.step("network link lost", &what, started.elapsed());
    // Otherwise the next wait could end before the standby has learned that it is behind.
    await_arming(session, false).await?;

    let rejoin = async |report: &mut Report| {
        let what = "the standby has caught up, and is armed again";
        await_arming(session, true).await.map(|took| report.step("network link restored", what, took))
    };
    let mut acknowledged = Box::pin(lose_under_load(report, records, link, source, rejoin)).await?;
    acknowledged.push(alone);
    Ok(acknowledged)
}

async fn await_arming(session: &mut Session, wanted: bool) -> Result<Duration, Failure> {
    let started = Instant::now();
    loop {
        let request = DescribeMirrorsRequest {
            mirror_names: Some(vec![text(MIRROR)]),
            summary_only: true,
            include_readiness: true,
            ..Default::default()
        };
        let arming = session.call(request).await?.mirrors.into_iter().find_map(|mirror| mirror.sync?.arming);
        if arming.is_some_and(|arming| arming.state == ArmingState::Armed) == wanted {
            return Ok(started.elapsed());
        }
        sleep(PAUSE).await;
    }
}

async fn await_failover(report: &mut Report, copy: &Embedded, session: &mut Session) -> Result<(), Failure> {
    let started = Instant::now();
    report.progress("automatic failover", "the standby waits longer than the source would");
    let (actor, failover) = loop {
        let mut entries = history::await_reports(session, MIRROR).await?.entries.into_iter();
        if let Some(found) = entries.find_map(|entry| Some((entry.principal, entry.failover_report?))) {
            break found;
        }
        sleep(PAUSE).await;
    };
    let mut client = DemoClient::connect(&copy.bootstrap).await?;
    for partition in 0..PARTITIONS {
        write(&mut client, partition, partition).await?;
    }
    report.step("automatic failover", "every partition takes writes", started.elapsed());
    let nothing_lost = failover.claim.is_some_and(|claim| claim.nothing_lost);
    let what = format!("started by {}, nothing_lost: {nothing_lost}", actor.as_str());
    report.check("the failover's report", nothing_lost, &what);
    Ok(())
}
