//! rome beside paris and berlin: it follows a failover, and gets nothing of a drill.

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::remedy::{command_below, paste, paste_and_confirm};
use protocol::ErrorCode;
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep};

use super::DR;
use crate::http_api::{Api, spec};
use crate::support::{LIMIT, Partition, Side, TOPIC_RESOURCE, Wanted, batch, slots, values_of};

const TOPIC: &str = "orders";
const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";
const APP: GroupOffset<'static> = GroupOffset { group: "app", topic: TOPIC };

/// paris, berlin and rome. Only paris has the topic, with one record.
async fn three_sites(spec: impl Fn() -> ClusterSpec) -> Result<(Side, Side, Side)> {
    let room = slots::take(&[&spec(), &spec(), &spec()]).await?;
    let (mut paris, mut berlin, mut rome) =
        (Side::launch(spec())?, Side::launch(spec())?, Side::launch(spec())?);
    paris.hold(room);
    for side in [&mut paris, &mut berlin, &mut rome] {
        side.await_start().await?;
    }
    paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
    paris.write(TOPIC, 0, batch(&["first"])).await?;
    Ok((paris, berlin, rome))
}

async fn records(side: &mut Side) -> Result<Vec<String>> {
    values_of(&side.consume(TOPIC, 0).await?)
}

async fn change_source(rome: &Side, berlin: &Side, flag: &str) -> Result<(i32, Value)> {
    let (here, there) = (rome.bootstrap(), berlin.bootstrap());
    let line = ["mirror", "change-source", "--bootstrap-server", &here, "--from", &there, flag, "-o", "json"];
    let (code, output, errors) = rome.run_kagami(&line).await?;
    let told = serde_json::from_str(&output).with_context(|| format!("{output} {errors}"))?;
    json_schema::check("mirror change-source", &told);
    Ok((code, told))
}

#[tokio::test]
async fn a_third_site_follows_the_site_that_took_over_and_saves_what_only_it_has() -> Result<()> {
    let (mut paris, mut berlin, mut rome) = three_sites(|| ClusterSpec::new(1, 1)).await?;
    for side in [&mut berlin, &mut rome] {
        side.create_mirror(DR, &paris.bootstrap()).await?;
        side.add(DR, TOPIC).await?;
        side.await_end(TOPIC, 0, 1).await?;
    }
    let (code, told) = change_source(&rome, &berlin, "--yes").await?;
    ensure!(code == 1 && told.to_string().contains("does not accept writes"), "{told}");

    // Only rome copies these topics, and berlin has its own topic with one of the names.
    for side in [&mut paris, &mut berlin] {
        side.client.create_topic("twice", 1, 1, &[]).await?;
    }
    paris.client.create_topic("once", 1, 1, &[]).await?;
    for topic in ["twice", "once"] {
        rome.add(DR, topic).await?;
        rome.await_partitions(DR, topic, 1, Wanted::State("MIRRORING")).await?;
    }

    // rome still copies from paris, and gets ahead of berlin.
    berlin.kagami(&["mirror", "pause", "--bootstrap-server", &berlin.bootstrap()]).await?;
    paris.write(TOPIC, 0, batch(&["lost-1", "lost-2"])).await?;
    APP.commit(&paris.bootstrap(), 3, -1).await?;
    APP.becomes(&rome.bootstrap(), 3).await?;
    paris.kill(1)?;
    berlin.remove(DR, TOPIC).await?;
    berlin.await_partitions(DR, TOPIC, 1, Wanted::Writable).await?;
    berlin.write(TOPIC, 0, batch(&["new-1", "new-2"])).await?;

    let (code, told) = change_source(&rome, &berlin, "--dry-run").await?;
    let text = told["error"].as_str().context("no error")?;
    ensure!(code == 1 && text.contains("with the same name") && !text.contains("network link"), "{told}");
    for obstacle in ["with the same name", "has no copy of these topics"] {
        paste_and_confirm(command_below(text, obstacle)?).await?;
    }

    let (code, swapped) = change_source(&berlin, &rome, "--dry-run").await?;
    ensure!(code == 1 && swapped.to_string().contains("swapped the clusters"), "{swapped}");
    paste(swapped["next"].as_array().and_then(|all| all.last()?.as_str()).context("no advice")?).await?;

    let (code, told) = change_source(&rome, &berlin, "--dry-run").await?;
    ensure!(code == 0 && told["plan"]["topics"][0]["cut_records"] == 2, "{told}");
    assert_eq!(records(&mut rome).await?, ["first", "lost-1", "lost-2"]);
    let (code, told) = change_source(&rome, &berlin, "--yes").await?;
    ensure!(code == 0 && told["cut"]["records"] == 2, "{told}");
    let salvage = told["cut"]["partitions"][0]["file"].as_str().context("no salvage file")?;
    assert_eq!(values_of(&std::fs::read(salvage)?)?, ["lost-1", "lost-2"]);

    berlin.write(TOPIC, 0, batch(&["new-3"])).await?;
    rome.await_end(TOPIC, 0, 4).await?;
    assert_eq!(records(&mut rome).await?, ["first", "new-1", "new-2", "new-3"]);
    APP.commit(&berlin.bootstrap(), 2, -1).await?;
    APP.becomes(&rome.bootstrap(), 2).await?;
    let (key, value) = ("max.message.bytes", "2000000");
    assert_eq!(berlin.set_config(TOPIC_RESOURCE, TOPIC, key, value).await?.0, ErrorCode::None);
    let deadline = Instant::now() + LIMIT;
    while rome.configs(TOPIC_RESOURCE, TOPIC, Some(&[key])).await?[key].as_deref() != Some(value) {
        ensure!(Instant::now() < deadline, "rome does not get the config of berlin");
        sleep(Duration::from_millis(50)).await;
    }

    let (code, told) = change_source(&rome, &berlin, "--yes").await?;
    ensure!(code == 0 && told["cut"]["records"] == 0, "a repetition: {told}");
    Ok(())
}

#[tokio::test]
async fn a_third_site_fails_its_check_while_its_source_is_superseded() -> Result<()> {
    let (paris, berlin, rome) = three_sites(|| spec(1)).await?;
    let (at_berlin, at_rome) = (Api::of(&berlin.cluster, 101), Api::of(&rome.cluster, 101));
    at_berlin.mirror(&paris).await?;
    at_rome.mirror(&paris).await?;
    at_berlin.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    let names_berlin = |dr: &Value| {
        let reasons = dr["reasons"].to_string();
        reasons.contains(ReasonCode::SourceSuperseded.name()) && reasons.contains(berlin.cluster.cluster_id())
    };
    at_rome.get_until("/v1/mirrors/dr", |dr| dr["ready"] == false && names_berlin(dr)).await?;
    at_berlin.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    at_rome.get_until("/v1/status", |status| status["ready"] == true).await.map(drop)
}

#[tokio::test]
async fn a_chain_gets_nothing_of_a_drill_and_changes_its_source_over_http() -> Result<()> {
    let (mut paris, mut berlin, mut rome) = three_sites(|| spec(1)).await?;
    let (at_berlin, at_rome) = (Api::of(&berlin.cluster, 101), Api::of(&rome.cluster, 101));
    at_berlin.mirror(&paris).await?;
    at_rome.mirror(&berlin).await?;
    APP.commit(&paris.bootstrap(), 1, -1).await?;
    APP.becomes(&rome.bootstrap(), 1).await?;

    at_berlin.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    berlin.write(TOPIC, 0, batch(&["test-1", "test-2"])).await?;
    berlin.delete_records(TOPIC, 0, 1).await?;
    let key = "max.message.bytes";
    let before = rome.configs(TOPIC_RESOURCE, TOPIC, Some(&[key])).await?;
    assert_eq!(berlin.set_config(TOPIC_RESOURCE, TOPIC, key, "2000000").await?.0, ErrorCode::None);
    let smoke = GroupOffset { group: "smoke-test", topic: TOPIC };
    for group in [APP, smoke] {
        group.commit(&berlin.bootstrap(), 3, -1).await?;
    }
    let code = ReasonCode::SourceInDrill;
    let waits = |one: &Partition| one.state == "MIRRORING" && one.reason.as_deref() == Some(code.text());
    rome.await_described(DR, "the wait for the drill", |all| all.iter().any(waits)).await?;
    let tells_why = |status: &Value| status["ready"] == false && status.to_string().contains(code.name());
    at_rome.get_until("/v1/status", tells_why).await?;
    assert_eq!((rome.end(TOPIC, 0).await?, APP.read(&rome.bootstrap()).await?.0), (1, 1));
    assert_eq!(rome.configs(TOPIC_RESOURCE, TOPIC, Some(&[key])).await?, before);

    let undo = json!({"kind": "undo", "consent": {"delete_local_records": true}});
    at_berlin.operate(OPERATIONS, undo, "done").await?;
    paris.write(TOPIC, 0, batch(&["second"])).await?;
    APP.commit(&paris.bootstrap(), 2, -1).await?;
    APP.becomes(&rome.bootstrap(), 2).await?;
    assert_eq!(records(&mut rome).await?, ["first", "second"]);
    assert_eq!(smoke.read(&rome.bootstrap()).await?.0, -1);

    // berlin fails over by mistake, and production stays at paris.
    at_berlin.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    berlin.write(TOPIC, 0, batch(&["stray"])).await?;
    rome.await_end(TOPIC, 0, 3).await?;
    let id = paris.cluster.cluster_id().to_owned();
    let change = |consent| json!({"kind": "change_source", "source_cluster_id": id, "force": true, "consent": consent});
    let unmoved = at_rome.operate(OPERATIONS, change(Value::Null), "failed").await?;
    assert_eq!(unmoved["reason"]["code"], "other_source_cluster");
    at_rome
        .expect(200, "PUT /v1/mirrors/dr", json!({"configs": {"bootstrap.servers": paris.bootstrap()}}))
        .await?;
    let shown = at_rome.operate(OPERATIONS, change(Value::Null), "failed").await?;
    ensure!(shown["reason"]["code"] == "needs_consent" && shown["loss"][0]["cut"]["from"] == 2, "{shown}");
    let consent = json!({"delete_local_records": true, "up_to": shown["loss"]});
    at_rome.operate(OPERATIONS, change(consent), "done").await?;
    paris.write(TOPIC, 0, batch(&["third", "fourth"])).await?;
    rome.await_end(TOPIC, 0, 4).await?;
    assert_eq!(records(&mut rome).await?, ["first", "second", "third", "fourth"]);
    Ok(())
}
