//! The verdict on readiness through a controller: by HTTP, and by `kagami status --bootstrap-controller`.

use anyhow::{Result, ensure};
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::small_disk::SmallDisk;
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, TopicToFence};
use protocol::outcome::first_error;
use serde_json::{Value, json};

use super::{Api, TOPIC, spec, standby, start};
use crate::support::{LIMIT, Side, slots};

async fn kagami_status(side: &Side, flags: &[&str], exit_code: i32) -> Result<Value> {
    let (code, output, errors) = side.run_kagami(&[&["status", "-o", "json"], flags].concat()).await?;
    ensure!(code == exit_code, "{output}{errors}");
    let status = serde_json::from_str(&output)?;
    json_schema::check("status", &status);
    Ok(status)
}

fn has_reason(verdict: &Value, code: &str) -> bool {
    let mut reasons = verdict["reasons"].as_array().into_iter().flatten();
    verdict["ready"] == false && reasons.any(|reason| reason["code"] == code)
}

#[tokio::test]
async fn a_controller_gives_the_verdict_of_the_brokers_and_silence_is_not_ready() -> Result<()> {
    let mut pair = start(spec(1), spec(3).with("broker.session.timeout.ms", "60000")).await?;
    let standby = standby(&mut pair.here).await?;
    let (api, address) =
        (Api::of(&pair.here.cluster, standby), pair.here.cluster.controller_address(standby));
    let at_controller = ["--bootstrap-controller", &address];
    api.mirror(&pair.source).await?;
    let status =
        kagami_status(&pair.here, &["--bootstrap-controller", &address, "--wait", "--copying", "dr"], 0)
            .await?;
    assert_eq!(status["mirrors"][0]["readiness"]["ready"], true, "{status}");

    pair.here.pause(1)?;
    let (by_http, by_command) =
        tokio::try_join!(api.get("/v1/status"), kagami_status(&pair.here, &at_controller, 1))?;
    ensure!(
        has_reason(&by_http, "not_known") && has_reason(&by_http["mirrors"][0], "not_known"),
        "{by_http}"
    );
    ensure!(by_command.to_string().contains("broker 1 does not answer"), "{by_command}");
    pair.here.resume(1)?;

    pair.source.kill(1)?;
    let by_http =
        api.get_until("/v1/status", |status| has_reason(&status["mirrors"][0], "source_silent")).await?;
    assert_eq!(by_http["ready"], false);
    let by_command = kagami_status(&pair.here, &at_controller, 1).await?;
    ensure!(has_reason(&by_command["mirrors"][0]["readiness"], "source_silent"), "{by_command}");
    ensure!(by_command.to_string().contains("mirror failover --bootstrap-controller"), "{by_command}");

    for other in pair.here.cluster.controllers().into_iter().filter(|id| *id != standby) {
        pair.here.kill(other)?;
    }
    tokio::try_join!(
        api.expect(503, "GET /v1/status", Value::Null),
        kagami_status(&pair.here, &at_controller, 1)
    )?;
    Ok(())
}

/// Waits until both interfaces have the same findings that need attention, among them `wanted`. Gives `ready`.
pub(super) async fn await_one_answer(side: &Side, wanted: Option<&str>) -> Result<bool> {
    let codes = |status: &Value| {
        let findings = status["findings"].as_array().into_iter().flatten();
        Vec::from_iter(
            findings.filter(|found| found["needs_person"] == true).map(|found| found["code"].clone()),
        )
    };
    eventually("one answer", LIMIT, || async {
        let by_http = Api::of(&side.cluster, 101).get("/v1/status").await?;
        let flags = ["--bootstrap-server", &side.bootstrap()];
        let by_command = kagami_status(side, &flags, i32::from(wanted.is_some())).await?;
        ensure!(by_http["healthy"] == wanted.is_none(), "{by_http}");
        ensure!(codes(&by_http) == codes(&by_command), "{by_http} {by_command}");
        ensure!(wanted.is_none_or(|code| codes(&by_http).contains(&json!(code))), "{by_http}");
        Ok(Some(by_http["ready"] == true))
    })
    .await
}

#[tokio::test]
async fn healthy_is_the_exit_code_with_lost_redundancy_and_without_a_leader() -> Result<()> {
    let host = kagami_tests::ports::cluster_host();
    let spec = ClusterSpec::new(1, 2).at(&host).with("admin.listener", &format!("{host}:8{{id}}"));
    let _room = slots::take(&[&spec]).await?;
    let mut side = Side::launch(spec)?;
    side.await_start().await?;
    side.client.create_topic("replicated", 1, 2, &[]).await?;
    ensure!(await_one_answer(&side, None).await?);
    side.stop(2)?;
    eventually("ready with one broker", LIMIT, || async {
        Ok(await_one_answer(&side, Some("node_down")).await?.then_some(()))
    })
    .await?;

    side.restart(2)?;
    await_one_answer(&side, None).await?;
    side.client.create_topic("spread", 2, 1, &[]).await?;
    side.stop(2)?;
    ensure!(!await_one_answer(&side, Some("no_leader")).await?);
    Ok(())
}

#[tokio::test]
async fn healthy_is_the_exit_code_with_a_full_disk() -> Result<()> {
    let spec = spec(1);
    let _room = slots::take(&[&spec]).await?;
    let mut cluster = Cluster::format(spec)?;
    let data = cluster.data_directory(1);
    let identity = std::fs::read(data.join("meta.properties"))?;
    let Some(_mounted) = SmallDisk::mount(data.clone(), 4 << 20)? else { return Ok(()) };
    std::fs::write(data.join("meta.properties"), identity)?;
    for id in [101, 1] {
        cluster.start_node(id)?;
    }
    let mut side = Side::of(cluster);
    side.await_start().await?;
    ensure!(await_one_answer(&side, None).await?);
    ensure!(std::fs::write(data.join("ballast"), vec![1; 8 << 20]).is_err(), "the disk is too large");
    ensure!(!await_one_answer(&side, Some("disk_full")).await?);
    Ok(())
}

#[tokio::test]
async fn a_mirror_that_has_never_reached_its_source_is_not_healthy() -> Result<()> {
    let mut pair = start(spec(1), spec(1)).await?;
    let configs = json!({"bootstrap.servers": pair.source.bootstrap()});
    pair.source.stop(1)?;
    Api::of(&pair.here.cluster, 101).expect(201, "PUT /v1/mirrors/dr", json!({ "configs": configs })).await?;
    ensure!(!await_one_answer(&pair.here, Some("first_contact")).await?);

    pair.here.stop(1)?;
    pair.here.restart(1)?;
    let is_told = |status: &Value| status["findings"].to_string().contains("first_contact");
    Api::of(&pair.here.cluster, 101).get_until("/v1/status", is_told).await?;
    ensure!(!await_one_answer(&pair.here, Some("first_contact")).await?);

    pair.source.restart(1)?;
    await_one_answer(&pair.here, None).await.map(drop)
}

#[tokio::test]
async fn a_new_mirror_is_healthy_at_once_only_if_its_source_has_answered() -> Result<()> {
    let mut pair = start(spec(1), spec(1)).await?;
    let (source, here) = (pair.source.bootstrap(), pair.here.bootstrap());
    let flags = ["--bootstrap-server", here.as_str()];
    await_one_answer(&pair.here, None).await?;
    pair.here
        .kagami(&["mirror", "create", "--mirror", "dr", "--source", &source, flags[0], flags[1]])
        .await?;
    kagami_status(&pair.here, &flags, 0).await?;

    // The source accepts connections and answers nothing, so no question fails for some seconds.
    pair.source.pause(1)?;
    pair.here.create_mirror("hung", &source).await?;
    let first = eventually("the status shows the mirror", LIMIT, || async {
        let status = Api::of(&pair.here.cluster, 101).get("/v1/status").await?;
        let hung = status["mirrors"].as_array().into_iter().flatten().find(|mirror| mirror["name"] == "hung");
        Ok(hung.cloned())
    })
    .await?;
    ensure!(first["healthy"] == false && first["ready"] == false, "{first}");
    kagami_status(&pair.here, &flags, 1).await?;

    pair.source.resume(1)?;
    await_one_answer(&pair.here, None).await.map(drop)
}

#[tokio::test]
async fn the_status_names_a_fence_and_a_dead_standby() -> Result<()> {
    let mut pair = start(spec(3), spec(1)).await?;
    let paris = &mut pair.source;
    let (standby, active) = (standby(paris).await?, paris.active_controller().await?);
    let is_whole = |status: &Value| status["ready"] == true && status["silent_controllers"] == json!([]);
    Api::of(&paris.cluster, standby).get_until("/v1/status", is_whole).await?;

    let (api, topic_id) = (Api::of(&paris.cluster, active), paris.client.topic_id(TOPIC).await?);
    let fence = AlterFenceRequest {
        action: FenceAction::Set,
        mirror_name: text("dr"),
        peer_name: text("berlin"),
        duration_ms: 60_000,
        topics: vec![TopicToFence { name: topic_name(TOPIC), topic_id, leader_epoch: -1 }],
        ..Default::default()
    };
    let answer = paris.client.call_any(fence.into(), 0).await?;
    ensure!(first_error(&answer).is_none(), "{answer:?}");
    api.get_until("/v1/status", |status| has_reason(status, "waits_for_peer")).await?;
    paris.await_gauge(1, r#"readiness_answer{mirror="",question="failover",answer="no"}"#, 1.0..).await?;

    paris.kill(standby)?;
    api.get_until("/v1/status", |status| status["silent_controllers"] == json!([standby])).await.map(drop)
}

#[tokio::test]
async fn a_released_topic_is_not_writable_behind_a_fence() -> Result<()> {
    let mut pair = start(spec(1), spec(1)).await?;
    let api = Api::of(&pair.here.cluster, 101);
    api.mirror(&pair.source).await?;
    api.operate("POST /v1/mirrors/dr/operations", json!({"kind": "failover"}), "done").await?;
    api.get_until("/v1/mirrors/dr", |mirror| mirror["partitions"][0]["writable"] == true).await?;
    let topic_id = pair.here.client.topic_id(TOPIC).await?;
    let fence = AlterFenceRequest {
        action: FenceAction::Set,
        mirror_name: text("back"),
        peer_name: text("paris"),
        duration_ms: 60_000,
        topics: vec![TopicToFence { name: topic_name(TOPIC), topic_id, leader_epoch: -1 }],
        ..Default::default()
    };
    let answer = pair.here.client.call_any(fence.into(), 0).await?;
    ensure!(first_error(&answer).is_none(), "{answer:?}");
    api.get_until("/v1/mirrors/dr", |mirror| mirror["partitions"][0]["writable"] == false).await.map(drop)
}
