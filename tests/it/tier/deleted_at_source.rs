//! The advice for a topic that was deleted at the source keeps its records, also long after their retention.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::rebuild::{self, command, machines, report};
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::status::{STATUS, await_status};
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};

use super::restoring::kagami;
use super::{TOPIC, await_eviction, committed_from, configure};
use crate::http_api::{self, Api};
use crate::mirror::await_config;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, batch, now_ms, values};

const HOUR_MS: i64 = 3_600_000;
const FAILOVER: &str = "mirror failover --cluster berlin --mirror dr --topic orders";
const EARLIEST: i64 = -2;

fn standby() -> ClusterSpec {
    http_api::spec(1).with("log.retention.check.interval.ms", "100")
}

fn backup_machine(s3: &S3) -> ClusterSpec {
    s3.tiering(standby()).with("log.remote.storage.enable", "true")
}

/// Writes records that are two hours old.
async fn write_old(side: &mut Side, topic: &str, count: usize) -> Result<Vec<String>> {
    let (mut builder, written) = (BatchBuilder::new(), values("old", count));
    for value in &written {
        builder.push(now_ms() - 2 * HOUR_MS, None, Some(value.as_bytes()), &[]);
    }
    side.write(topic, 0, builder.build()).await?;
    Ok(written)
}

/// Berlin copies `orders`, whose 137 records are past their retention of an hour, and the empty topic `payments`.
async fn with_old_records(berlin: ClusterSpec) -> Result<(Stage, Vec<String>)> {
    let paris = ClusterSpec::new(1, 1).with("log.retention.check.interval.ms", &HOUR_MS.to_string());
    let mut stage = Stage::start(paris, berlin).await?;
    stage.paris.client.create_topic(TOPIC, 1, 1, &[("retention.ms", &HOUR_MS.to_string())]).await?;
    stage.paris.client.create_topic("payments", 1, 1, &[]).await?;
    let written = write_old(&mut stage.paris, TOPIC, 137).await?;
    let source = stage.sites.far_address(PARIS);
    stage
        .sites
        .kagami(&format!("mirror create --cluster berlin --mirror {DR} --source {source} --topic '.*'"))
        .await?;
    await_healthy(&stage.sites).await?;
    stage.caught_up(TOPIC, 0).await?;
    Ok((stage, written))
}

async fn await_healthy(sites: &Sites) -> Result<()> {
    sites.run_until(STATUS, |told| told.code == 0).await.map(drop)
}

/// The commands of the finding with this code, once the first of them has this verb.
async fn await_advice(sites: &Sites, code: &str, verb: &str) -> Result<Vec<String>> {
    let advice = |status: &Value| {
        let found = status["findings"].as_array()?.iter().find(|found| found["code"] == code)?;
        let lines =
            found["remedy"].as_array()?.iter().map(|step| step["command"].as_str()?.strip_prefix("kagami "));
        let lines: Vec<String> = lines.map(|line| line.map(str::to_owned)).collect::<Option<_>>()?;
        lines.first()?.starts_with(verb).then_some(lines)
    };
    let (_, status) = await_status(sites, BERLIN, |status| advice(status).is_some()).await?;
    advice(&status).context("no advice")
}

/// As an operator does: each dry run is followed by the real command.
async fn follow(sites: &Sites, advice: &[String]) -> Result<()> {
    for line in advice {
        sites.run_until(line, |told| told.code == 0).await?;
        if line.contains("--dry-run") {
            sites.kagami(&line.replace("--dry-run", "--yes")).await?;
        }
    }
    Ok(())
}

async fn await_log_start(side: &Side, topic: &str, offset: i64) -> Result<()> {
    eventually("the retention", LIMIT, || async {
        let start = side.client.another().list_offset(topic, 0, EARLIEST, 1_000).await?;
        Ok((start.offset == offset).then_some(()))
    })
    .await
}

/// Until the retention has emptied a topic that was written after this call.
async fn await_retention(side: &mut Side) -> Result<()> {
    side.client.create_topic("brief", 1, 1, &[("retention.ms", "1")]).await?;
    write_old(side, "brief", 1).await?;
    await_log_start(side, "brief", 1).await
}

/// What the dry run of a failover of `orders` estimates. The command and the HTTP API must agree.
async fn estimate(Stage { sites, berlin, .. }: &Stage) -> Result<Value> {
    let (_, told) = sites.json(&format!("{FAILOVER} --dry-run")).await?;
    json_schema::check("mirror failover", &told);
    let body = json!({"kind": "failover", "topics": [TOPIC], "dry_run": true});
    let operation =
        Api::of(&berlin.cluster, 101).operate("POST /v1/mirrors/dr/operations", body, "done").await?;
    ensure!(operation["past_retention"] == told["past_retention"], "{operation} {told}");
    Ok(told["past_retention"].clone())
}

fn of_orders(offsets: Option<i64>, all_offsets: i64) -> Value {
    json!({"offsets": offsets, "topics": [{"topic": TOPIC, "offsets": offsets, "all_offsets": all_offsets}]})
}

#[tokio::test]
async fn a_backup_machine_advises_a_restore_that_keeps_the_records_of_a_deleted_topic() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, written) = with_old_records(backup_machine(&s3)).await?;
    stage.paris.delete_topic(TOPIC).await?;
    follow(&stage.sites, &await_advice(&stage.sites, "source_deleted", "topic restore").await?).await?;

    await_healthy(&stage.sites).await?;
    await_retention(&mut stage.berlin).await?;
    assert_eq!(committed_from(&mut stage.berlin, "orders-restored", 0).await?, written);
    // No topic has failed over, so `standby connect` and a later failback are as before.
    let partitions = stage.berlin.partitions(DR).await?;
    ensure!(partitions.iter().all(|one| !one.writable && one.topic != TOPIC), "{partitions:?}");
    Ok(())
}

#[tokio::test]
async fn no_restore_is_advised_for_a_deleted_topic_of_which_the_bucket_has_no_record() -> Result<()> {
    let s3 = S3::start()?;
    let berlin = backup_machine(&s3).with("remote.log.backup.compacted.enable", "true");
    let (mut stage, _) = with_old_records(berlin).await?;
    stage.paris.client.create_topic("prices", 1, 1, &[("cleanup.policy", "compact")]).await?;
    stage.sites.run_until("topic list --cluster berlin", |told| told.output.contains("prices")).await?;
    stage.sites.await_next_point().await?;
    stage.paris.delete_topic("prices").await?;
    let advice = await_advice(&stage.sites, "source_deleted", "").await?;
    ensure!(advice.iter().all(|line| !line.starts_with("topic restore")), "{advice:?}");
    ensure!(advice.iter().any(|line| line.starts_with("topic delete")), "{advice:?}");
    Ok(())
}

#[tokio::test]
async fn the_advice_for_a_recreated_topic_keeps_the_old_records_and_copies_the_new_ones() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, mut written) = with_old_records(backup_machine(&s3)).await?;
    stage.sites.await_next_point().await?;
    s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/logs/"));
    written.extend(write_old(&mut stage.paris, TOPIC, 3).await?);
    stage.caught_up(TOPIC, 0).await?;
    stage.paris.delete_topic(TOPIC).await?;
    stage.paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
    stage.paris.write(TOPIC, 0, batch(&["new"])).await?;

    // The next step would delete the only copy of the records that the bucket lacks.
    let advice = await_advice(&stage.sites, "source_replaced", "topic restore").await?;
    let refusal = stage.sites.run(&advice[0].replace("--dry-run", "--yes")).await?;
    ensure!(
        refusal.code == 1 && refusal.errors.contains("lacks the last 3 offsets of orders"),
        "{refusal:?}"
    );
    s3.heal();
    follow(&stage.sites, &advice).await?;

    await_healthy(&stage.sites).await?;
    stage.berlin.await_end(TOPIC, 0, 1).await?;
    await_retention(&mut stage.berlin).await?;
    assert_eq!(committed_from(&mut stage.berlin, "orders-restored", 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn a_standby_without_a_bucket_lifts_the_retention_before_it_fails_a_deleted_topic_over() -> Result<()> {
    let (mut stage, written) = with_old_records(standby()).await?;
    stage.paris.delete_topic(TOPIC).await?;
    let mut advice = await_advice(&stage.sites, "source_deleted", "topic alter").await?;
    assert_eq!(estimate(&stage).await?, of_orders(Some(137), 137));

    // The last command is for records that nobody needs.
    ensure!(advice.pop().is_some_and(|line| line.starts_with("topic delete")), "{advice:?}");
    follow(&stage.sites, &advice).await?;
    await_healthy(&stage.sites).await?;
    await_retention(&mut stage.berlin).await?;
    assert_eq!(committed_from(&mut stage.berlin, TOPIC, 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn the_command_in_the_preview_of_a_failover_keeps_the_records_that_it_names() -> Result<()> {
    let (mut stage, written) = with_old_records(standby()).await?;
    // The topics exist by now, so a healthy status shows that their configs have been compared.
    await_healthy(&stage.sites).await?;
    stage.paris.stop(1)?;
    let preview = stage.sites.kagami("mirror failover --cluster berlin --all --dry-run").await?;
    ensure!(
        preview.contains("orders: about 137 of 137 offsets") && !preview.contains("payments:"),
        "{preview}"
    );

    let (_, advice) = preview.split_once("first run: kagami ").with_context(|| preview.clone())?;
    stage.sites.kagami(advice.lines().next().unwrap_or_default()).await?;
    let nothing = json!({"offsets": 0, "topics": []});
    eventually("the new retention", LIMIT, || async {
        Ok((estimate(&stage).await? == nothing).then_some(()))
    })
    .await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    await_retention(&mut stage.berlin).await?;
    assert_eq!(committed_from(&mut stage.berlin, TOPIC, 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn the_dry_run_of_a_shorter_retention_counts_the_records_that_it_would_delete() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1)).await?;
    side.client.create_topic(TOPIC, 1, 1, &[]).await?;
    let alter = "topic alter --topic orders --config retention.ms=3600000 --dry-run";
    write_old(&mut side, TOPIC, 137).await?;
    assert_eq!(kagami(&side, alter).await?.1["past_retention"], of_orders(Some(137), 137));
    side.write(TOPIC, 0, batch(&values("recent", 13))).await?;
    assert_eq!(kagami(&side, alter).await?.1["past_retention"], of_orders(Some(137), 150));

    let (_, told) = kagami(&side, &format!("{alter} --config cleanup.policy=compact")).await?;
    assert_eq!(told["past_retention"], json!({"offsets": 0, "topics": []}));
    Ok(())
}

#[tokio::test]
async fn a_longer_retention_warns_of_a_size_limit_that_only_the_brokers_have() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1).with("log.retention.bytes", "5000000")).await?;
    side.client.create_topic(TOPIC, 1, 1, &[]).await?;
    let alter = format!(
        "topic alter --bootstrap-server {} --topic orders --config retention.ms=31536000000",
        side.bootstrap()
    );
    let (_, _, warning) = side.run_kagami(&Vec::from_iter(alter.split(' '))).await?;
    ensure!(warning.contains("still limits each partition of orders (5000000 bytes)"), "{warning}");

    let (_, flags) = warning.split_once("repeat the command with ").with_context(|| warning.clone())?;
    side.kagami(&Vec::from_iter(alter.split(' ').chain(flags.split_whitespace()))).await?;
    await_config(&mut side, TOPIC_RESOURCE, TOPIC, "retention.bytes", "-1").await?;
    let (code, _, errors) = side.run_kagami(&Vec::from_iter(alter.split(' '))).await?;
    ensure!(code == 0 && !errors.contains("still limits"), "{errors}");
    Ok(())
}

/// As `with_old_records`, with 13 recent records on top. Only the bucket has them all.
async fn with_old_and_recent_records(s3: &S3) -> Result<Stage> {
    let (mut stage, _) = with_old_records(backup_machine(s3)).await?;
    stage.sites.await_next_point().await?;
    configure(&mut stage.berlin, TOPIC, "local.retention.bytes", "0").await?;
    stage.paris.write(TOPIC, 0, batch(&values("recent", 13))).await?;
    stage.caught_up(TOPIC, 0).await?;
    await_eviction(&stage.berlin, 1, TOPIC, 150).await?;
    Ok(stage)
}

#[tokio::test]
async fn a_failover_neither_waits_for_the_estimate_nor_changes_the_retention() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = with_old_and_recent_records(&s3).await?;
    stage.paris.delete_topic(TOPIC).await?;
    let counted = of_orders(Some(137), 150);
    eventually("the estimate", LIMIT, || async { Ok((estimate(&stage).await? == counted).then_some(())) })
        .await?;

    // The broker forgets what it has read of the bucket.
    stage.berlin.stop(1)?;
    s3.inject(Rule::of(Fault::Hang).keys_with("/logs/"));
    stage.berlin.restart(1)?;
    let unknown = of_orders(None, 150);
    eventually("no estimate", LIMIT, || async { Ok((estimate(&stage).await? == unknown).then_some(())) })
        .await?;
    stage.sites.kagami(FAILOVER).await?;

    s3.heal();
    await_config(&mut stage.berlin, TOPIC_RESOURCE, TOPIC, "retention.ms", &HOUR_MS.to_string()).await?;
    await_log_start(&stage.berlin, TOPIC, 137).await
}

#[tokio::test]
async fn the_preview_of_a_rebuild_counts_the_records_that_are_past_their_retention() -> Result<()> {
    let s3 = S3::start()?;
    let stage = with_old_and_recent_records(&s3).await?;
    stage.sites.await_next_point().await?;

    let new = machines(s3.tiering(ClusterSpec::new(1, 1)))?;
    assert_eq!(report(&new, &["--dry-run"])?["rebuilt"]["past_retention"], of_orders(Some(137), 150));
    let (_, output, errors) = command(&new, &["--dry-run"])?;
    ensure!(output.contains("orders: about 137 of 150 offsets"), "{output}{errors}");
    Ok(())
}

#[tokio::test]
async fn a_failover_does_not_take_the_log_of_a_new_leader_for_empty_while_the_bucket_has_its_records()
-> Result<()> {
    let s3 = S3::start()?;
    let mut stage = with_old_and_recent_records(&s3).await?;
    stage.sites.await_next_point().await?;
    [1, 101].into_iter().try_for_each(|node| stage.berlin.kill(node))?;

    let mut side = Side::of(rebuild::format(backup_machine(&s3), &[])?.0);
    let lead = format!("replica.lead@{TOPIC}");
    side.faults(1).hold(&lead)?;
    [101, 1].into_iter().try_for_each(|node| side.restart(node))?;
    side.faults(1).reached(&lead).await?;
    let dry_run = format!("mirror failover --mirror {DR} --topic {TOPIC} --dry-run");
    let early = kagami(&side, &dry_run).await?.1;
    assert_eq!(early["past_retention"], of_orders(None, 0), "{early}");

    side.faults(1).release(&lead)?;
    eventually("the estimate", LIMIT, || async {
        let estimate = kagami(&side, &dry_run).await?.1["past_retention"].take();
        Ok((estimate == of_orders(Some(137), 150)).then_some(()))
    })
    .await
}
