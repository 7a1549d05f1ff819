//! A fault point makes a broker decide wrongly, and its own check has to keep the records (ADR 131).

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use serde_json::Value;

use crate::http_api::{self, Api};
use crate::support::{LIMIT, MIRROR, Pair, Side, Wanted, batch, values, values_of};
use crate::tier::{
    EVICTING, TOPIC, await_eviction, await_segment_age, committed_from, configure, fill, fill_and_evict,
    first_segment,
};

const CODE: &str = "invariant_violated";
const LATEST_TIERED: i64 = -5;

fn spec() -> ClusterSpec {
    http_api::spec(1).with("log.retention.check.interval.ms", "200")
}

async fn await_status(side: &Side, is_wanted: impl Fn(i32, &str) -> bool) -> Result<()> {
    eventually("the status", LIMIT, || async {
        let (code, status, errors) =
            side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "-o", "json"]).await?;
        ensure!(is_wanted(code, &status), "exit code {code}: {status}{errors}");
        Ok(Some(()))
    })
    .await
}

/// The command and the HTTP API show the finding, and each broker still serves another topic.
async fn await_finding(side: &mut Side, words: &str) -> Result<()> {
    let shows = |status: &str| [CODE, words, "restart that broker"].iter().all(|part| status.contains(part));
    await_status(side, |code, status| code == 1 && shows(status)).await?;
    let is_wanted = |status: &Value| status["healthy"] == false && shows(&status.to_string());
    Api::of(&side.cluster, 101).get_until("/v1/status", is_wanted).await?;
    let brokers = side.cluster.brokers();
    side.client.create_topic("other", 1, brokers.len() as i16, &[]).await?;
    // A write that times out is repeated, so the record may be there twice.
    let offset = side.write("other", 0, batch(&["goes on"])).await?;
    assert_eq!(values_of(&side.equal_replicas("other", 0).await?)?[offset as usize], "goes on");
    Ok(())
}

async fn start_again(side: &mut Side, broker: i32) -> Result<()> {
    side.restart(broker)?;
    side.client = side.client.another();
    side.await_start().await
}

async fn follow_advice(side: &mut Side, broker: i32, place: &str) -> Result<()> {
    side.stop(broker)?;
    side.faults(broker).release(place)?;
    start_again(side, broker).await?;
    await_status(side, |code, status| code == 0 && !status.contains(CODE)).await
}

/// Creates the topic with a replica at each broker, and returns its records.
async fn write_ten(side: &mut Side) -> Result<Vec<String>> {
    let (brokers, written) = (side.cluster.brokers(), values("kept", 10));
    side.client.create_topic(TOPIC, 1, brokers.len() as i16, &[]).await?;
    side.await_isr_of(TOPIC, 0, &brokers).await?;
    side.write(TOPIC, 0, batch(&written)).await?;
    Ok(written)
}

async fn copy_ten() -> Result<(Pair, Vec<String>)> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), spec()).await?;
    let written = write_ten(&mut pair.source).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    Ok((pair, written))
}

#[tokio::test]
async fn retention_deletes_nothing_that_the_configs_keep() -> Result<()> {
    let mut side = Side::start(spec()).await?;
    let written = write_ten(&mut side).await?;
    side.faults(1).mislead("wrong.retention")?;
    await_finding(&mut side, "orders-0 at broker 1: retention would delete").await?;
    assert_eq!(side.lines(1, &["invariant.violated", "orders-0"]).len(), 1);
    follow_advice(&mut side, 1, "wrong.retention").await?;
    assert_eq!(committed_from(&mut side, TOPIC, 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn a_deletion_takes_no_more_than_the_client_has_asked_for() -> Result<()> {
    let mut side = Side::start(spec()).await?;
    let written = write_ten(&mut side).await?;
    side.faults(1).mislead("wrong.deletion")?;
    ensure!(side.delete_records(TOPIC, 0, 4).await.is_err());
    await_finding(&mut side, "the log start would move to offset 5").await?;
    assert_eq!(committed_from(&mut side, TOPIC, 0).await?, written);
    follow_advice(&mut side, 1, "wrong.deletion").await?;
    side.delete_records(TOPIC, 0, 4).await
}

#[tokio::test]
async fn a_former_leader_keeps_the_records_that_it_shares_with_the_new_one() -> Result<()> {
    let mut spec = spec().with("min.insync.replicas", "1");
    spec.brokers = 2;
    let mut side = Side::start(spec).await?;
    let written = write_ten(&mut side).await?;
    let (old, new) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.kill(old)?;
    side.await_led_by(TOPIC, 0, new).await?;
    // The old leader gets a tail that nobody has fetched. The CRC does not cover the offset of a batch.
    let shared = side.replica(old, TOPIC, 0)?;
    let longer = [&shared[..], &10_i64.to_be_bytes()[..], &shared[8..]].concat();
    let directory = kagami_tests::segments::partition_directory(&side.cluster.data_directory(old), TOPIC, 0);
    std::fs::write(directory.join(format!("{:020}.log", 0)), &longer)?;

    side.faults(old).mislead("wrong.divergence")?;
    start_again(&mut side, old).await?;
    await_finding(&mut side, "records that the leader has too").await?;
    assert_eq!(side.replica(old, TOPIC, 0)?, longer);
    follow_advice(&mut side, old, "wrong.divergence").await?;
    assert_eq!(values_of(&side.equal_replicas(TOPIC, 0).await?)?, written);
    Ok(())
}

async fn a_failover_waits_for_the_restart(place: &str, words: &str) -> Result<()> {
    let (mut pair, written) = copy_ten().await?;
    let here = &mut pair.here;
    here.faults(1).mislead(place)?;
    here.remove(MIRROR, TOPIC).await?;
    await_finding(here, words).await?;
    ensure!(here.partitions(MIRROR).await?.iter().any(|partition| !partition.writable));
    follow_advice(here, 1, place).await?;
    assert_eq!(here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?[0].last_mirrored_offset, 10);
    assert_eq!(committed_from(here, TOPIC, 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn a_failover_truncates_no_stable_record() -> Result<()> {
    a_failover_waits_for_the_restart("wrong.stopping_cut", "below the last stable offset 10").await
}

#[tokio::test]
async fn a_failover_releases_nothing_above_the_high_watermark() -> Result<()> {
    a_failover_waits_for_the_restart("wrong.release", "above the high watermark 10").await
}

#[tokio::test]
async fn a_replica_that_forgets_its_cuts_keeps_the_writes_since_the_failover() -> Result<()> {
    let (mut pair, mut written) = copy_ten().await?;
    let here = &mut pair.here;
    here.remove(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    here.write(TOPIC, 0, batch(&["later"])).await?;
    written.push("later".to_owned());
    here.stop(1)?;
    here.faults(1).mislead("wrong.applied_cut")?;
    start_again(here, 1).await?;
    await_finding(here, "that no committed truncation covers").await?;
    follow_advice(here, 1, "wrong.applied_cut").await?;
    assert_eq!(committed_from(here, TOPIC, 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn a_replica_evicts_nothing_that_is_not_uploaded() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(s3.tiering(spec())).await?;
    side.client.create_topic(TOPIC, 1, 1, &[("remote.storage.enable", "true"), ("segment.ms", "1")]).await?;
    let mut written = fill(&mut side, TOPIC, "uploaded", 1).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 9, LIMIT).await?;
    s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/logs/"));
    for prefix in ["closed", "active"] {
        await_segment_age().await?;
        written.extend(fill(&mut side, TOPIC, prefix, 1).await?);
    }
    side.faults(1).mislead("wrong.eviction")?;
    configure(&mut side, TOPIC, "local.retention.bytes", "0").await?;
    await_finding(&mut side, "the bucket may lack some of them").await?;
    assert_eq!(first_segment(&side, 1, TOPIC)?, 0);
    s3.heal();
    follow_advice(&mut side, 1, "wrong.eviction").await?;
    await_eviction(&side, 1, TOPIC, 30).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

#[tokio::test]
async fn the_sweep_deletes_no_object_of_a_log() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(s3.tiering(spec()).with("remote.log.restore.window.ms", "2000")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let written = fill_and_evict(&mut side, TOPIC, "only copy", 1).await?;
    side.faults(1).mislead("wrong.sweep")?;
    await_finding(&mut side, "the sweep at broker 1").await?;
    follow_advice(&mut side, 1, "wrong.sweep").await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}
