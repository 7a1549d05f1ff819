//! The verdict on what would differ if production moved to the copy.

mod arguments;
mod claimed_time;
mod clients;
mod denials;
mod missing_partitions;
mod named_codes;
mod partial_failover;
mod reference;
mod rules;
mod unreplicated;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::status::readiness::BEHIND_MS;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::http::get;
use kagami_tests::json_schema;
use serde_json::Value;

use crate::recovery::remedies::run_remedies;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, Wanted, batch, slots, values};

const COMPARE: &str = "mirror.configs.compare";

/// Waits until the exit code of `status`, its JSON and the metric agree on the verdict.
async fn await_verdict(side: &Side, is_ready: bool, has: impl Fn(&[Value]) -> bool) -> Result<()> {
    eventually("the verdict", LIMIT, || async {
        let (code, output, _) =
            side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "-o", "json"]).await?;
        let status: Value = serde_json::from_str(&output)?;
        json_schema::check("status", &status);
        let verdict = &status["mirrors"][0]["readiness"];
        ensure!(verdict["ready"] == is_ready && (code == 0) == is_ready, "exit code {code}: {status}");
        ensure!(verdict["reasons"].as_array().is_some_and(|reasons| has(reasons)), "{verdict}");
        let page = get(&side.cluster.metrics_address(1), "/metrics").await?.body;
        let sample = format!(r#"kagami_mirror_ready{{mirror="dr"}} {}"#, u8::from(is_ready));
        ensure!(page.contains(&sample), "no {sample}");
        Ok(Some(()))
    })
    .await
}

async fn await_ready(side: &Side) -> Result<()> {
    await_verdict(side, true, |_| true).await
}

async fn await_failure(side: &Side, code: ReasonCode, words: &str) -> Result<()> {
    let fits = |reason: &Value| reason["code"] == code.name() && reason.to_string().contains(words);
    await_verdict(side, false, |reasons| reasons.iter().any(fits)).await
}

#[tokio::test]
async fn an_old_source_that_takes_writes_fails_the_verdict_until_it_is_a_copy() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("before", 3))).await?;
    stage.caught_up("orders", 0).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    await_ready(&stage.berlin).await?;
    // The first answer of the old source cannot tell a new record from the lag at the failover.
    stage.paris.write("orders", 0, batch(&["stray"])).await?;
    stage.sites.run_until("status --cluster berlin", |told| told.output.contains("lacks: 1")).await?;
    stage.paris.write("orders", 0, batch(&values("stray", 6))).await?;
    await_failure(&stage.berlin, ReasonCode::SourceTakesWrites, "lacks: 7").await?;

    stage.berlin.write("orders", 0, batch(&values("after", 9))).await?;
    stage.sites.kagami("mirror failback --cluster paris --from berlin --yes").await?;
    stage.paris.await_end("orders", 0, 12).await?;
    await_verdict(&stage.berlin, true, <[Value]>::is_empty).await
}

#[tokio::test]
async fn a_returned_source_whose_record_predates_the_failover_only_warns() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami("status --cluster berlin --wait").await?;
    stage.berlin.stop(1)?;
    stage.paris.write("orders", 0, batch(&["not copied"])).await?;
    stage.paris.stop(1)?;
    stage.berlin.restart(1)?;
    stage.sites.run_until("mirror failover --cluster berlin --all", |told| told.code == 0).await?;
    stage.paris.restart(1)?;
    let told =
        stage.sites.run_until("status --cluster berlin", |told| told.output.contains("lacks: 1")).await?;
    ensure!(told.output.contains(ReasonCode::LeftAtSource.text()), "{told:?}");
    run_remedies(&stage.sites, "berlin", "left_at_source").await?;
    await_ready(&stage.berlin).await
}

#[tokio::test]
async fn a_site_whose_old_source_has_taken_over_again_is_told_to_fail_back() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    let switchover = "mirror switchover --cluster berlin --from paris";
    stage.sites.run_until(&format!("{switchover} --dry-run"), |told| told.code == 0).await?;
    stage.sites.kagami(switchover).await?;
    stage.sites.kagami("mirror failover --cluster paris --all").await?;
    stage.paris.write("orders", 0, batch(&values("production", 3))).await?;
    await_failure(&stage.berlin, ReasonCode::TakenBack, "orders").await?;
    run_remedies(&stage.sites, "berlin", "superseded").await.map(drop)
}

#[tokio::test]
async fn the_end_of_a_chain_is_not_ready_while_the_middle_is_paused_or_skips_a_topic() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1);
    let _room = slots::take(&[&spec(), &spec(), &spec()]).await?;
    let (mut paris, mut berlin, mut rome) =
        (Side::launch(spec())?, Side::launch(spec())?, Side::launch(spec())?);
    paris.await_start().await?;
    paris.client.create_topic("orders", 1, 1, &[]).await?;
    let middle = berlin.bootstrap();
    for (side, source) in [(&mut berlin, &paris.bootstrap()), (&mut rome, &middle)] {
        side.await_start().await?;
        side.create_mirror(DR, source).await?;
        side.add(DR, "orders").await?;
        side.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;
    }
    await_ready(&rome).await?;
    berlin.kagami(&["mirror", "pause", "--bootstrap-server", &middle]).await?;
    await_failure(&rome, ReasonCode::SourceNotReady, "paused").await?;
    berlin.kagami(&["mirror", "resume", "--bootstrap-server", &middle]).await?;
    await_ready(&rome).await?;

    paris.client.create_topic("clash", 1, 1, &[]).await?;
    berlin.client.create_topic("clash", 1, 1, &[]).await?;
    for side in [&berlin, &rome] {
        let here = side.bootstrap();
        side.kagami(&[
            "mirror",
            "alter",
            "--bootstrap-server",
            &here,
            "--config",
            "mirror.topics.include=.*",
        ])
        .await?;
    }
    await_failure(&rome, ReasonCode::SourceNotReady, "clash").await
}

#[tokio::test]
async fn a_copy_that_is_not_ready_fails_drill_and_switchover_but_no_failover() -> Result<()> {
    let mut stage =
        Stage::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1).with("log.scrub.interval.ms", "200"))
            .await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("first", 3))).await?;
    stage.caught_up("orders", 0).await?;
    stage
        .sites
        .kagami("mirror alter --cluster berlin --mirror dr --config mirror.topics.include=oders")
        .await?;
    await_failure(&stage.berlin, ReasonCode::TopicNotFound, "oders").await?;
    let drill = stage.sites.run("mirror drill --cluster berlin --for 1s --yes").await?;
    ensure!(drill.code == 1 && drill.output.contains("NO: topic_not_found"), "{drill:?}");

    stage.paris.write("orders", 0, batch(&values("second", 3))).await?;
    stage.caught_up("orders", 0).await?;
    stage.berlin.stop(1)?;
    stage.berlin.faults(1).hold("replica.refill.swap")?;
    let segment = stage.berlin.cluster.data_directory(1).join(format!("orders-0/{:020}.log", 0));
    let mut bytes = std::fs::read(&segment)?;
    bytes[70] ^= 1;
    std::fs::write(&segment, bytes)?;
    stage.berlin.restart(1)?;
    await_failure(&stage.berlin, ReasonCode::LogDamaged, "orders-0").await?;
    let switchover = stage.sites.run("mirror switchover --cluster berlin --from paris").await?;
    ensure!(switchover.code == 1 && switchover.errors.contains("--accept-differences"), "{switchover:?}");
    let page = stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    ensure!(page.contains(ReasonCode::LogDamaged.text()), "{page}");
    stage.berlin.write("orders", 0, batch(&["taken"])).await.map(drop)
}

#[tokio::test]
async fn a_new_topic_is_not_ready_before_its_checks_and_waits_for_no_interval() -> Result<()> {
    let rarely = ClusterSpec::new(1, 1).with("mirror.metadata.refresh.interval.ms", "3600000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), rarely).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage
        .sites
        .kagami("mirror alter --cluster berlin --config mirror.groups.sync.interval.ms=3600000")
        .await?;
    let mut names = (0..5).map(|number| format!("payments-{number}"));
    for (check, words) in [("mirror.role.ask", "itself a copy"), (COMPARE, "the configs")] {
        let topic = &loop {
            let topic = names.next().context("no cycle has created a new topic")?;
            await_ready(&stage.berlin).await?;
            stage.paris.client.create_topic(&topic, 1, 1, &[]).await?;
            stage.paris.write(&topic, 0, batch(&["a"])).await?;
            GroupOffset { group: "shop", topic: &topic }.commit(&stage.paris.bootstrap(), 1, 0).await?;
            stage.berlin.faults(1).hold(check)?;
            stage.berlin.add(DR, &topic).await?;
            if check != COMPARE {
                break topic;
            }
            // A cycle from before the addition can stop there first. The next one, which creates the topic, then waits.
            stage.berlin.faults(1).reached(check).await?;
            if stage.berlin.client.topic(&topic).await.is_ok() {
                break topic;
            }
            stage.berlin.faults(1).release(check)?;
            stage.caught_up(&topic, 0).await?;
        };
        let group = GroupOffset { group: "shop", topic };
        stage.caught_up(topic, 0).await?;
        await_failure(&stage.berlin, ReasonCode::NotKnown, words).await?;
        stage.berlin.faults(1).release(check)?;
        await_ready(&stage.berlin).await?;
        assert_eq!(group.read(&stage.berlin.bootstrap()).await?.0, 1);
    }
    Ok(())
}

#[tokio::test]
async fn a_source_that_stops_right_after_a_listing_does_not_make_its_configs_unreadable() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    await_ready(&stage.berlin).await?;
    let faults = stage.berlin.faults(1);
    faults.hold(COMPARE)?;
    faults.reached(COMPARE).await?;
    stage.paris.stop(1)?;
    let failed_cycles = || stage.berlin.cluster.log(1).matches("some topics have not arrived").count();
    let before = failed_cycles();
    faults.release(COMPARE)?;
    eventually("the end of the cycle", LIMIT, || async { Ok((failed_cycles() > before).then_some(())) })
        .await?;

    let preview = stage.sites.kagami("mirror failover --cluster berlin --all --dry-run").await?;
    ensure!(!preview.contains(ReasonCode::ConfigsUnreadable.text()), "{preview}");
    Ok(())
}

#[tokio::test]
#[ignore = "slow: offsets are old after a minute, and unit tests check the same verdicts"]
async fn group_offsets_that_are_old_or_ahead_of_the_records_fail_the_verdict() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    await_ready(&stage.berlin).await?;
    stage.berlin.faults(1).hold("mirror.append")?;
    stage.paris.write("orders", 0, batch(&["a"])).await?;
    GroupOffset { group: "shop", topic: "orders" }.commit(&stage.paris.bootstrap(), 1, 0).await?;
    // The age counts by the steady clock, which no test can move.
    tokio::time::sleep(Duration::from_millis(BEHIND_MS.unsigned_abs())).await;
    await_failure(&stage.berlin, ReasonCode::GroupOffsetsOld, "").await?;
    stage.sites.kagami("mirror alter --cluster berlin --config mirror.groups.wait.max.ms=1000").await?;
    await_failure(&stage.berlin, ReasonCode::GroupOffsetsAhead, "").await?;
    stage.berlin.faults(1).release("mirror.append")?;
    await_ready(&stage.berlin).await
}

#[tokio::test]
async fn a_copy_that_begins_above_its_source_fails_unless_the_operator_chose_its_retention() -> Result<()> {
    let berlin = ClusterSpec::new(1, 1)
        .with("log.initial.task.delay.ms", "0")
        .with("log.retention.check.interval.ms", "100");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), berlin).await?;
    stage.mirror(&[("orders", 1)]).await?;
    let exclude = "mirror alter --cluster berlin --config mirror.topic.properties.exclude=retention.ms";
    stage.sites.kagami(exclude).await?;
    stage.paris.write("orders", 0, batch(&["a"])).await?;
    stage.caught_up("orders", 0).await?;
    stage.berlin.set_config(TOPIC_RESOURCE, "orders", "retention.ms", "1").await?;
    let warns = |reason: &Value| reason["code"] == ReasonCode::ShorterRetention.name();
    await_verdict(&stage.berlin, true, |reasons| reasons.iter().any(warns)).await?;

    stage.berlin.faults(1).hold("replica.refill.swap")?;
    stage.berlin.set_config(TOPIC_RESOURCE, "orders", "retention.ms", "-1").await?;
    await_failure(&stage.berlin, ReasonCode::StartsAboveSource, "offsets 0 to 0").await?;
    stage.berlin.faults(1).release("replica.refill.swap")?;
    await_ready(&stage.berlin).await
}

#[tokio::test]
async fn a_group_in_use_here_fails_the_verdict_while_it_is_behind_the_source() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&["a", "b"])).await?;
    stage.caught_up("orders", 0).await?;
    let group = GroupOffset { group: "shop", topic: "orders" };
    group.commit(&stage.berlin.bootstrap(), 1, -1).await?;
    group.commit(&stage.paris.bootstrap(), 2, -1).await?;
    await_failure(&stage.berlin, ReasonCode::GroupHeldBack, "shop").await?;
    stage.sites.kagami("mirror alter --cluster berlin --config mirror.groups.idle.ms=0").await?;
    group.becomes(&stage.berlin.bootstrap(), 2).await?;
    await_ready(&stage.berlin).await
}
