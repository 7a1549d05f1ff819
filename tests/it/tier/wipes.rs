//! An accident at the source removes most records of a topic.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::rebuild::{machines, report};
use kagami_tests::s3::S3;
use kagami_tests::sites::PARIS;
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};

use super::restoring::{await_fresh_point, await_point, start};
use super::{TOPIC, committed_from, configure, fill};
use crate::http_api::{self, Api};
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, Wanted, batch, keyed, now_ms, values};

const WIPED: &str = "records_wiped";
const GAUGE: &str = "remote_finding{code=\"records_wiped\"}";
const STATUS: &str = "status --cluster berlin";
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const DAY_MS: i64 = 86_400_000;

/// Each topic has a name and configs. Berlin backs all of them up.
async fn backup(s3: &S3, topics: &[(&str, &[(&str, &str)])]) -> Result<Stage> {
    let eager = |spec: ClusterSpec| {
        spec.with("log.retention.check.interval.ms", "200").with("log.cleaner.backoff.ms", "50")
    };
    let berlin = eager(s3.tiering(http_api::spec(1)))
        .with("log.remote.storage.enable", "true")
        .with("remote.log.backup.compacted.enable", "true")
        .with("remote.log.restore.interval.ms", "500")
        .with("mirror.metadata.refresh.interval.ms", "200");
    let mut stage = Stage::start(eager(ClusterSpec::new(1, 1)), berlin).await?;
    stage.berlin.create_mirror(DR, &stage.sites.far_address(PARIS)).await?;
    for (topic, configs) in topics {
        stage.paris.client.create_topic(topic, 1, 1, configs).await?;
        stage.berlin.add(DR, topic).await?;
    }
    for (topic, _) in topics {
        stage.berlin.await_partitions(DR, topic, 1, Wanted::State("MIRRORING")).await?;
    }
    Ok(stage)
}

async fn await_offsets(berlin: &Side, topic: &str, start: i64, end: i64) -> Result<()> {
    let span = json!({"partition": 0, "start": start, "end": end});
    await_point(berlin, topic, |point| point["topic"]["partitions"][0] == span).await.map(drop)
}

async fn write_keys(paris: &mut Side, topic: &str, keys: &[String], value: Option<&str>) -> Result<i64> {
    paris.write(topic, 0, keyed(&Vec::from_iter(keys.iter().map(|key| (key, value))))).await
}

/// Its value is `old`.
async fn write_old(paris: &mut Side, topic: &str, keys: &[String], age_ms: i64) -> Result<i64> {
    let mut builder = BatchBuilder::new();
    for key in keys {
        builder.push(now_ms() - age_ms, Some(key.as_bytes()), Some(b"old"), &[]);
    }
    paris.write(topic, 0, builder.build()).await
}

fn alarm_in(status: &Value) -> Option<&Value> {
    status["findings"].as_array()?.iter().find(|finding| finding["code"] == WIPED)
}

/// The finding, when it names exactly these topics and the status ends with 0.
async fn await_alarm(stage: &Stage, topics: &[&str]) -> Result<Value> {
    eventually("the alarm", LIMIT / 2, || async {
        let (code, status) = stage.sites.json(STATUS).await?;
        let alarm = alarm_in(&status).filter(|alarm| code == 0 && alarm["topics"] == json!(topics));
        Ok(Some(alarm.with_context(|| status.to_string())?.clone()))
    })
    .await
}

/// The arguments of the command that restores this topic.
fn restore_in(alarm: &Value, topic: &str) -> Result<String> {
    let commands = alarm["remedy"].as_array().into_iter().flatten().filter_map(|it| it["command"].as_str());
    let mut commands = commands.filter_map(|command| command.strip_prefix("kagami "));
    let found = commands.find(|command| command.contains(&format!("--topic {topic} ")));
    Ok(found.with_context(|| alarm.to_string())?.to_owned())
}

/// The text of `remote points`, and the arguments of the command that it ends with.
async fn advice_of_points(stage: &Stage, topic: &str) -> Result<(String, String)> {
    let listed = stage.sites.kagami(&format!("remote points --cluster berlin --topic {topic}")).await?;
    let advice = listed.lines().find_map(|line| line.strip_prefix("  kagami ")).map(str::to_owned);
    Ok((listed.clone(), advice.context(listed)?))
}

async fn wipes_in_history(stage: &Stage) -> Result<Vec<Value>> {
    let (_, history) = stage.sites.json("mirror history --cluster berlin --mirror dr").await?;
    let entries = history.as_array().into_iter().flatten().filter(|entry| entry["verb"] == "wipe");
    Ok(entries.map(|entry| entry["first_topics"].clone()).collect())
}

#[tokio::test]
async fn a_shorter_retention_raises_an_alarm_that_outlives_a_restart_and_whose_command_restores() -> Result<()>
{
    let s3 = S3::start()?;
    let mut stage = backup(&s3, &[(TOPIC, &[])]).await?;
    let written = values("order", 137);
    stage.paris.write(TOPIC, 0, batch(&written)).await?;
    await_offsets(&stage.berlin, TOPIC, 0, 137).await?;

    configure(&mut stage.paris, TOPIC, "retention.ms", "1").await?;
    let alarm = await_alarm(&stage, &[TOPIC]).await?;
    let whole = await_point(&stage.berlin, TOPIC, |point| point["topic"]["offsets"] == 137).await?;
    let named = format!(
        "last whole restore point is {} of {}. It expires at 2",
        whole["point"],
        whole["time"].as_str().context("no time")?
    );
    ensure!(alarm["details"][0].as_str().is_some_and(|text| text.contains(&named)), "{alarm} {whole}");
    ensure!(alarm.to_string().contains("kagami runbook records-deleted"), "{alarm}");
    Api::of(&stage.berlin.cluster, 101).get_until("/v1/status", |status| alarm_in(status).is_some()).await?;
    stage.berlin.await_gauge(1, GAUGE, 1.0..=1.0).await?;

    // The bucket alone names the same point.
    stage.berlin.stop(1)?;
    let config = stage.berlin.cluster.properties(1).display().to_string();
    let (_, offline) = stage.sites.json(&format!("remote points --config {config} --topic orders")).await?;
    let points = offline["points"].as_array().into_iter().flatten();
    let last_whole =
        Vec::from_iter(points.filter(|it| it["topic"]["last_whole"] == true).map(|it| &it["point"]));
    assert_eq!(last_whole, [&whole["point"]]);
    let preview = report(&machines(s3.tiering(ClusterSpec::new(1, 1)))?, &["--dry-run"])?;
    let wiped = json!([{"topic": TOPIC, "last_whole_point": whole["point"]}]);
    assert_eq!(preview["rebuilt"]["wiped_topics"], wiped, "{preview}");

    start(&mut stage.berlin, &[1]).await?;
    await_fresh_point(&s3, "/points/").await?;
    let alarm = await_alarm(&stage, &[TOPIC]).await?;
    assert_eq!(wipes_in_history(&stage).await?, [json!([TOPIC])]);
    stage.sites.kagami(&restore_in(&alarm, TOPIC)?).await?;
    assert_eq!(committed_from(&mut stage.berlin, "orders-restored", 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn the_alarm_has_a_restore_for_each_of_many_wiped_topics() -> Result<()> {
    let (s3, topics) = (S3::start()?, ["a", "b", "c", "d", "e"]);
    let no_configs: &[(&str, &str)] = &[];
    let mut stage = backup(&s3, &topics.map(|topic| (topic, no_configs))).await?;
    let written = values("order", 10);
    for topic in topics {
        stage.paris.write(topic, 0, batch(&written)).await?;
    }
    for topic in topics {
        await_offsets(&stage.berlin, topic, 0, 10).await?;
        stage.paris.delete_records(topic, 0, 10).await?;
    }
    let alarm = await_alarm(&stage, &topics).await?;
    stage.sites.kagami(&restore_in(&alarm, "e")?).await?;
    assert_eq!(committed_from(&mut stage.berlin, "e-restored", 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn delete_records_in_steps_raises_one_alarm_that_ends_with_the_last_whole_point() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = backup(&s3, &[(TOPIC, &[])]).await?;
    stage.paris.write(TOPIC, 0, batch(&values("order", 100))).await?;
    await_offsets(&stage.berlin, TOPIC, 0, 100).await?;
    for start in [30, 60, 100] {
        stage.paris.delete_records(TOPIC, 0, start).await?;
        await_offsets(&stage.berlin, TOPIC, start, 100).await?;
        // A pause between two steps ends no accident.
        await_fresh_point(&s3, "/points/").await?;
    }
    let whole = await_point(&stage.berlin, TOPIC, |point| point["topic"]["offsets"] == 100).await?;
    let command = restore_in(&await_alarm(&stage, &[TOPIC]).await?, TOPIC)?;
    ensure!(command.ends_with(&format!("--point {}", whole["point"])), "{command} {whole}");
    assert_eq!(advice_of_points(&stage, TOPIC).await?.1, command);

    stage.berlin.stop(1)?;
    stage.berlin.cluster.set_properties(1, &[("remote.log.restore.window.ms", "1000")])?;
    start(&mut stage.berlin, &[1]).await?;
    eventually("the point expires", LIMIT, || async {
        let (_, told) = stage.sites.json("remote points --cluster berlin").await?;
        Ok((told["points"][0]["point"].as_i64() > whole["point"].as_i64()).then_some(()))
    })
    .await?;
    stage.berlin.await_gauge(1, GAUGE, 0.0..=0.0).await?;
    assert_eq!(wipes_in_history(&stage).await?, [json!([TOPIC])]);
    Ok(())
}

#[tokio::test]
async fn mass_tombstones_and_the_end_of_compaction_raise_an_alarm_whose_commands_restore() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = backup(&s3, &[("_schemas", &[COMPACT]), ("table", &[COMPACT])]).await?;
    let keys = values("key", 40);
    write_old(&mut stage.paris, "_schemas", &keys, 30 * DAY_MS).await?;
    write_keys(&mut stage.paris, "table", &keys, Some("old")).await?;
    for topic in ["_schemas", "table"] {
        await_offsets(&stage.berlin, topic, 0, 40).await?;
    }
    await_fresh_point(&s3, "/points/").await?;

    configure(&mut stage.paris, "_schemas", "cleanup.policy", "delete").await?;
    write_keys(&mut stage.paris, "table", &keys[..10], None).await?;
    await_offsets(&stage.berlin, "table", 0, 50).await?;
    let (listed, before_any) = advice_of_points(&stage, "table").await?;
    ensure!(listed.contains("It wrote 10 tombstones"), "{listed}");
    write_keys(&mut stage.paris, "table", &keys[10..], None).await?;
    let alarm = await_alarm(&stage, &["_schemas", "table"]).await?;
    assert_eq!(restore_in(&alarm, "table")?, before_any);
    for topic in ["_schemas", "table"] {
        let command = restore_in(&alarm, topic)?;
        assert_eq!(advice_of_points(&stage, topic).await?.1, command);
        stage.sites.kagami(&command).await?;
        let restored = format!("{topic}-restored");
        assert_eq!(stage.berlin.end(&restored, 0).await?, 40);
        assert_eq!(committed_from(&mut stage.berlin, &restored, 0).await?, ["old"; 40]);
    }
    Ok(())
}

#[tokio::test]
async fn ordinary_retention_and_compaction_and_repartition_topics_raise_no_alarm() -> Result<()> {
    let s3 = S3::start()?;
    let rolling = ("segment.ms", "50");
    let topics: [(&str, &[(&str, &str)]); 5] = [
        ("aged", &[]),
        ("sized", &[("retention.bytes", "5000"), rolling]),
        ("table", &[COMPACT, rolling, ("min.cleanable.dirty.ratio", "0.01")]),
        ("shop-all-repartition", &[("retention.ms", "-1")]),
        (TOPIC, &[]),
    ];
    let mut stage = backup(&s3, &topics).await?;
    let (Stage { paris, berlin, .. }, keys) = (&mut stage, values("key", 20));
    // These records are young by the time of their upload, and overdue by their timestamps.
    write_old(paris, "aged", &keys, 7 * DAY_MS - 4_000).await?;
    fill(paris, "sized", "first", 1).await?;
    write_keys(paris, "table", &keys, Some("first")).await?;
    for topic in ["shop-all-repartition", TOPIC] {
        paris.write(topic, 0, batch(&keys)).await?;
    }
    for (topic, _) in topics {
        await_offsets(berlin, topic, 0, if topic == "sized" { 10 } else { 20 }).await?;
    }

    fill(paris, "sized", "second", 1).await?;
    paris.delete_records("shop-all-repartition", 0, 20).await?;
    for turn in 0..5 {
        let sessions = values(&format!("session-{turn}"), 20);
        let changes = sessions.iter().flat_map(|key| [(key, Some("open")), (key, None)]);
        paris.write("table", 0, keyed(&Vec::from_iter(changes))).await?;
        write_keys(paris, "table", &keys, Some("later")).await?;
    }
    for (topic, start, end) in
        [("aged", 20, 20), ("sized", 10, 20), ("shop-all-repartition", 20, 20), ("table", 0, 320)]
    {
        await_offsets(berlin, topic, start, end).await?;
    }
    // This alarm shows that the points have been compared.
    paris.delete_records(TOPIC, 0, 20).await?;
    await_alarm(&stage, &[TOPIC]).await?;
    assert_eq!(wipes_in_history(&stage).await?, [json!([TOPIC])]);
    Ok(())
}

#[tokio::test]
async fn the_points_name_a_topic_that_the_source_has_deleted_and_its_groups_return_with_it() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = backup(&s3, &[(TOPIC, &[])]).await?;
    let (written, billing) = (values("order", 10), GroupOffset { group: "billing", topic: TOPIC });
    stage.paris.write(TOPIC, 0, batch(&written)).await?;
    billing.commit(&stage.paris.bootstrap(), 7, -1).await?;
    billing.becomes(&stage.berlin.bootstrap(), 7).await?;
    await_offsets(&stage.berlin, TOPIC, 0, 10).await?;

    stage.paris.delete_topic(TOPIC).await?;
    stage.sites.run_until(STATUS, |told| told.output.contains("deleted")).await?;
    await_fresh_point(&s3, "/points/").await?;
    let (listed, command) = advice_of_points(&stage, TOPIC).await?;
    ensure!(listed.contains("The source has deleted orders"), "{listed}");
    let config = stage.berlin.cluster.properties(1).display().to_string();
    let offline = stage.sites.kagami(&format!("remote points --config {config} --topic orders")).await?;
    ensure!(offline.contains("The source has deleted orders"), "{offline}");

    let (_, restored) = stage.sites.json(&command).await?;
    assert_eq!(committed_from(&mut stage.berlin, "orders-restored", 0).await?, written);
    let next = restored["next"][0].as_str().and_then(|next| next.strip_prefix("kagami "));
    stage.sites.kagami(next.with_context(|| restored.to_string())?).await?;
    assert_eq!(
        GroupOffset { topic: "orders-restored", ..billing }.read(&stage.berlin.bootstrap()).await?.0,
        7
    );
    Ok(())
}
