//! The answers `records` and `backup` rest on what the brokers have read, although no consumer runs.

use std::fs;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use serde_json::Value;

use super::mending::{await_requests, objects};
use super::restoring::await_point;
use super::{EVICTING, TOPIC, configure, fill, fill_and_evict};
use crate::http_api::{self, Api};
use crate::support::{LIMIT, Pair, Side, now_ms};

/// The pass of the scrub never ends, so only the test reads can find anything.
const STALLED_SCRUB: (&str, &str) = ("log.scrub.bytes.per.second", "1");
const SHORT_PAUSES: (&str, &str) = ("log.scrub.interval.ms", "200");

async fn start(s3: &S3, keys: &[(&str, &str)], configs: &[(&str, &str)]) -> Result<Side> {
    let spec = s3.tiering(http_api::spec(1)).with("log.retention.check.interval.ms", "200");
    let mut side = Side::start(keys.iter().fold(spec, |spec, (key, value)| spec.with(key, value))).await?;
    side.client.create_topic(TOPIC, 1, 1, configs).await?;
    Ok(side)
}

fn entry<'a>(list: &'a Value, field: &str, name: &str) -> &'a Value {
    list.as_array().into_iter().flatten().find(|entry| entry[field] == name).unwrap_or(&Value::Null)
}

/// Waits until the command and HTTP give this answer and this health, and have these words. Returns the answer.
async fn await_answer(side: &Side, id: &str, answer: &str, is_healthy: bool, words: &str) -> Result<Value> {
    let is_wanted = |status: &Value| {
        entry(&status["answers"], "id", id)["answer"] == answer
            && status["healthy"] == is_healthy
            && status.to_string().contains(words)
    };
    let status = eventually(&format!("{id}: {answer} {words}"), LIMIT, || async {
        let (code, output, errors) =
            side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "-o", "json"]).await?;
        let status: Value = serde_json::from_str(&output).context(errors)?;
        ensure!(is_wanted(&status) && (code == 0) == is_healthy, "{code}: {status}");
        Ok(Some(status))
    })
    .await?;
    Api::of(&side.cluster, 101).get_until("/v1/status", &is_wanted).await?;
    Ok(entry(&status["answers"], "id", id).clone())
}

async fn await_scrub_checkpoint(side: &Side, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
    let file = side.cluster.data_directory(1).join("scrub-checkpoint");
    eventually("the checkpoint", LIMIT, || async { Ok(is_wanted(&fs::read_to_string(&file)?).then_some(())) })
        .await
}

#[tokio::test]
async fn the_evidence_of_the_scrub_survives_a_restart_and_its_loss_fails_nothing() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = start(&s3, &[STALLED_SCRUB], &[]).await?;
    fill(&mut side, TOPIC, "a", 1).await?;
    await_answer(&side, "records", "yes", true, "").await?;
    await_answer(&side, "backup", "not_used", true, "").await?;
    await_scrub_checkpoint(&side, |text| text.contains("complete")).await?;
    side.stop(1)?;
    side.restart(1)?;
    await_answer(&side, "records", "yes", true, "").await?;

    side.stop(1)?;
    fs::write(side.cluster.data_directory(1).join("scrub-checkpoint"), "damaged")?;
    side.restart(1)?;
    await_answer(&side, "records", "unknown", true, "awaited").await?;

    // At this rate the logs are small, so the broker reads them at once.
    side.stop(1)?;
    side.cluster.set_properties(1, &[(STALLED_SCRUB.0, "4000000")])?;
    side.restart(1)?;
    await_answer(&side, "records", "yes", true, "").await.map(drop)
}

#[tokio::test]
async fn a_restart_does_not_postpone_a_scrub_that_is_due() -> Result<()> {
    const HOUR_MS: i64 = 3_600_000;
    let s3 = S3::start()?;
    let mut side = start(&s3, &[], &[]).await?;
    fill(&mut side, TOPIC, "a", 1).await?;
    await_scrub_checkpoint(&side, |text| text.contains("complete")).await?;
    side.stop(1)?;
    // The stored pass is then older than the default pause of a day, but within its limit.
    side.cluster.faults(1).skew_clock(48 * HOUR_MS)?;
    side.restart(1)?;
    eventually("a new pass", LIMIT, || async {
        let answer = await_answer(&side, "records", "yes", true, "").await?;
        ensure!(answer["age_ms"].as_i64().is_some_and(|age_ms| age_ms < HOUR_MS), "{answer}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_restarted_broker_continues_the_pass_of_its_scrub() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = start(&s3, &[(STALLED_SCRUB.0, "5000")], &[]).await?;
    fill(&mut side, TOPIC, "a", 20).await?;
    side.stop(1)?;
    side.cluster.set_properties(1, &[SHORT_PAUSES])?;
    side.restart(1)?;
    // The broker has read all 200 records in one step, and now pauses for 40 s. A new pass would take as long.
    await_scrub_checkpoint(&side, |text| text.ends_with(" 0 200\n")).await?;
    side.stop(1)?;
    side.restart(1)?;
    eventually("a pass that reads no batch", LIMIT, || async {
        Ok(side.lines(1, &["the scrub has read all logs", "bytes=4096"]).pop().map(drop))
    })
    .await
}

#[tokio::test]
async fn test_reads_find_flipped_bits_at_both_ends_and_a_lost_object_between_them() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = start(&s3, &[STALLED_SCRUB, SHORT_PAUSES], EVICTING).await?;
    fill_and_evict(&mut side, TOPIC, "a", 40).await?;
    let answer = await_answer(&side, "records", "yes", true, "").await?;
    ensure!(entry(&answer["evidence"], "kind", "object_read")["state"] == "seen", "{answer}");

    let objects = objects(&s3);
    for index in [objects.len() - 1, 2, 0] {
        let (key, offsets) = &objects[index];
        if index == 2 {
            s3.delete(key)?;
        } else {
            s3.flip_bit(key, 100)?;
        }
        let words = format!("offsets {} to {}", offsets.start, offsets.end - 1);
        await_answer(&side, "records", "no", false, &words).await?;
    }
    let backup = await_answer(&side, "backup", "unknown", false, "").await?;
    ensure!(backup["reasons"].to_string().contains("log_damaged"), "{backup}");
    Ok(())
}

#[tokio::test]
async fn the_listing_of_the_sweep_finds_a_lost_object_of_another_broker() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(super::spec(&s3, 2).with("remote.log.restore.window.ms", "1000")).await?;
    side.stop(1)?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    fill_and_evict(&mut side, TOPIC, "a", 20).await?;
    side.restart(1)?;
    await_requests(&s3, Call::Put, "/points/").await?;
    s3.delete(&objects(&s3)[1].0)?;
    eventually("the finding", LIMIT, || async {
        Ok(side.lines(2, &["the bucket lacks records"]).pop().map(drop))
    })
    .await
}

#[tokio::test]
async fn a_damaged_or_lost_restore_point_is_no_backup_until_a_restart_writes_the_next() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = start(&s3, &[("remote.log.restore.interval.ms", "600000")], EVICTING).await?;
    fill_and_evict(&mut side, TOPIC, "a", 1).await?;
    await_answer(&side, "backup", "yes", true, "").await?;
    let key = s3.keys("/points/").pop().context("no point")?;
    s3.flip_bit(&key, s3.object(&key).context("no point")?.len() / 2)?;
    let answer = await_answer(&side, "backup", "no", false, "wrong CRC").await?;
    ensure!(answer["reasons"].to_string().contains("restore_point_unreadable"), "{answer}");
    assert_eq!(Api::of(&side.cluster, 101).get("/v1/status").await?["ready"], true);
    s3.delete(&key)?;
    await_answer(&side, "backup", "no", false, "no longer has it").await?;

    side.stop(1)?;
    side.restart(1)?;
    await_answer(&side, "backup", "yes", true, "").await.map(drop)
}

/// The limit of `backup` is then about 9 s.
const SHORT_LIMIT: &[(&str, &str)] =
    &[("remote.log.store.timeout.ms", "500"), ("remote.log.restore.interval.ms", "300")];

async fn save_records_and_refuse_points(s3: &S3) -> Result<Side> {
    let mut side = start(s3, SHORT_LIMIT, &[("remote.storage.enable", "true")]).await?;
    fill(&mut side, TOPIC, "a", 1).await?;
    await_point(&side, TOPIC, |point| point["topic"]["offsets"] == 10).await?;
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).call(Call::Put).keys_with("/points/"));
    Ok(side)
}

#[tokio::test]
async fn an_old_restore_point_is_a_backup_while_it_lacks_no_record_that_shall_be_uploaded() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = save_records_and_refuse_points(&s3).await?;
    configure(&mut side, TOPIC, "remote.log.copy.disable", "true").await?;
    let answer = await_answer(&side, "backup", "yes", true, "uploads_off").await?;
    fill(&mut side, TOPIC, "b", 1).await?;
    // The limit of a record also has two upload deadlines.
    let due_ms = now_ms() + answer["evidence"][0]["limit_ms"].as_i64().context("no limit")? + 1_500;
    eventually("the end of the limit", LIMIT, || async { Ok((now_ms() > due_ms).then_some(())) }).await?;
    await_answer(&side, "backup", "yes", true, "restore_point_old").await.map(drop)
}

#[tokio::test]
async fn records_that_no_restore_point_gets_make_the_cluster_unhealthy() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = save_records_and_refuse_points(&s3).await?;
    fill(&mut side, TOPIC, "b", 1).await?;
    await_answer(&side, "backup", "unknown", false, "not_known").await?;
    s3.heal();
    await_answer(&side, "backup", "yes", true, "").await.map(drop)
}

#[tokio::test]
async fn the_age_of_the_backup_counts_from_a_record_that_waits_for_its_upload() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = start(&s3, &[("log.remote.upload.deadline.ms", "600000")], EVICTING).await?;
    fill(&mut side, TOPIC, "a", 1).await?;
    eventually("an age of several points", LIMIT, || async {
        let answer = await_answer(&side, "backup", "yes", true, "").await?;
        let has_deadline = answer["evidence"][0]["limit_ms"].as_i64() > Some(1_200_000);
        ensure!(has_deadline && answer["age_ms"].as_i64() > Some(3_000), "{answer}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_backlog_is_healthy_only_while_its_uploads_move() -> Result<()> {
    const OVERDUE: &str = r#"readiness_evidence_overdue{question="backup"}"#;
    let s3 = S3::start()?;
    let throttle = [("remote.log.manager.copy.max.bytes.per.second", "16384")];
    let mut side = start(&s3, &[SHORT_LIMIT, &throttle[..]].concat(), EVICTING).await?;
    side.cluster.faults(1).hold("tier.upload.put")?;
    // These uploads take more than a minute.
    fill(&mut side, TOPIC, "a", 120).await?;
    await_answer(&side, "backup", "unknown", false, "not_known").await?;
    side.await_gauge(1, OVERDUE, 1.0..).await?;
    side.cluster.faults(1).release("tier.upload.put")?;
    await_answer(&side, "backup", "unknown", true, "upload_behind").await?;
    side.await_gauge(1, OVERDUE, ..1.0).await
}

#[tokio::test]
async fn an_election_does_not_reset_the_wait_of_a_record() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(super::spec(&s3, 2).with("log.remote.upload.deadline.ms", "600000")).await?;
    side.client.create_topic(TOPIC, 1, 2, EVICTING).await?;
    fill(&mut side, TOPIC, "a", 1).await?;
    let written_ms = now_ms();
    // A reset then loses more time than a status takes.
    await_wait_of_record(&side, || 3_000).await?;
    let leader = side.leader(TOPIC, 0).await?;
    side.stop(leader)?;
    await_wait_of_record(&side, || now_ms() - written_ms).await
}

/// With an upload deadline of 10 minutes, whose limit tells the record's evidence from that of the point.
async fn await_wait_of_record(side: &Side, least_ms: impl Fn() -> i64) -> Result<()> {
    eventually("the wait of the record", LIMIT, || async {
        let least_ms = least_ms();
        let (_, output, errors) =
            side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "-o", "json"]).await?;
        let status: Value = serde_json::from_str(&output).context(errors)?;
        let evidence = &entry(&status["answers"], "id", "backup")["evidence"][0];
        let is_of_record = evidence["limit_ms"].as_i64() > Some(1_200_000);
        ensure!(is_of_record && evidence["age_ms"].as_i64() >= Some(least_ms), "{least_ms} ms: {evidence}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn the_backup_is_not_confirmed_while_the_records_of_the_source_do_not_reach_the_copy() -> Result<()> {
    let s3 = S3::start()?;
    let backup = s3.tiering(http_api::spec(1)).with("log.remote.storage.enable", "true");
    let mut pair = Pair::start(ClusterSpec::new(1, 1), backup).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    fill(&mut pair.source, TOPIC, "a", 1).await?;
    pair.mirror(TOPIC, 1).await?;
    await_point(&pair.here, TOPIC, |point| point["topic"]["offsets"] == 10).await?;
    await_answer(&pair.here, "backup", "yes", true, "").await?;

    let verb = |verb| ["mirror", verb, "--mirror", "m1", "--bootstrap-server"];
    let address = pair.here.bootstrap();
    pair.here.kagami(&[&verb("pause")[..], &[&address]].concat()).await?;
    fill(&mut pair.source, TOPIC, "b", 1).await?;
    let answer = await_answer(&pair.here, "backup", "unknown", false, "").await?;
    ensure!(answer["reasons"].to_string().contains("paused"), "{answer}");
    pair.here.kagami(&[&verb("resume")[..], &[&address]].concat()).await?;
    let answer = await_answer(&pair.here, "backup", "yes", true, "").await?;
    ensure!(entry(&answer["evidence"], "kind", "source_fetch")["state"] == "seen", "{answer}");

    pair.source.kill(1)?;
    await_answer(&pair.here, "backup", "unknown", false, "").await.map(drop)
}
