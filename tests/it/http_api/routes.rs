//! What the routes do, and what they refuse.

use anyhow::{Result, bail, ensure};
use protocol::Response;
use protocol::mirror::operations::{DescribeMirrorOperationsRequest, State};
use serde_json::Value::Null;
use serde_json::json;
use uuid::Uuid;

use super::{Api, OPERATIONS, TOPIC, spec, standby, start};
use crate::support::{batch, values_of};

#[tokio::test]
async fn a_standby_serves_the_whole_life_of_a_mirror() -> Result<()> {
    let mut pair = start(spec(1), spec(3)).await?;
    let standby = standby(&mut pair.here).await?;
    let api = Api::of(&pair.here.cluster, standby);
    api.mirror(&pair.source).await?;
    assert_eq!(api.get("/v1/mirrors").await?["mirrors"][0]["topic_count"], 1);

    let key = "mirror.groups.exclude";
    api.expect(200, "PUT /v1/mirrors/dr", json!({"configs": {key: "a"}})).await?;
    let mirror = api.get("/v1/mirrors/dr").await?;
    let configs =
        json!({"bootstrap.servers": pair.source.bootstrap(), key: "a", "mirror.topics.include": ".*"});
    assert_eq!(mirror["configs"], configs);
    assert_eq!(mirror["topics"], json!([TOPIC]));
    api.operate(OPERATIONS, json!({"kind": "alter", "configs": {key: null}}), "done").await?;
    assert_eq!(api.get("/v1/mirrors/dr").await?["configs"][key], Null);

    pair.here
        .kagami(&["mirror", "pause", "--mirror", "dr", "--bootstrap-server", &pair.here.bootstrap()])
        .await?;
    assert_eq!(api.get("/v1/mirrors/dr").await?["ready"], false);
    let refusal = api.expect(409, OPERATIONS, json!({"kind": "drill"})).await?;
    assert_eq!(refusal["message"], "the mirror is paused: a `resume` ends the pause");
    api.operate(OPERATIONS, json!({"kind": "resume"}), "done").await?;

    api.operate(OPERATIONS, json!({"kind": "drill", "topics": [TOPIC]}), "done").await?;
    assert_eq!(api.expect(409, "POST /v1/mirrors/dr/pause", json!({})).await?["reason"], "drill");
    pair.here.write(TOPIC, 0, batch(&["seen"])).await?;
    let shown = api.operate(OPERATIONS, json!({"kind": "undo"}), "failed").await?;
    assert_eq!(
        (&shown["reason"]["code"], &shown["loss"][0]["cut"]["end"]),
        (&json!("needs_consent"), &json!(2))
    );
    let text = shown["reason"]["text"].to_string();
    ensure!(text.contains("`consent.delete_local_records`") && !text.contains("--"), "{text}");
    pair.here.write(TOPIC, 0, batch(&["unseen"])).await?;
    let undo = |loss| json!({"kind": "undo", "consent": {"delete_local_records": true, "up_to": loss}});
    let shown = api.operate(OPERATIONS, undo(shown["loss"].clone()), "failed").await?;
    assert_eq!(values_of(&pair.here.consume(TOPIC, 0).await?)?, ["first", "seen", "unseen"]);
    api.operate(OPERATIONS, undo(shown["loss"].clone()), "done").await?;
    pair.here.await_end(TOPIC, 0, 1).await?;

    pair.source.kill(1)?;
    let id = Uuid::new_v4();
    let failover = json!({"kind": "failover", "id": id});
    let first = api.operate(OPERATIONS, failover.clone(), "done").await?;
    assert_eq!(api.expect(200, OPERATIONS, failover).await?["started_ms"], first["started_ms"]);
    assert_eq!(api.expect(409, OPERATIONS, json!({"kind": "undo", "id": id})).await?["reason"], "id_in_use");
    let waiting = Uuid::new_v4();
    api.expect(202, OPERATIONS, json!({"kind": "undo", "id": waiting})).await?;
    assert_eq!(
        api.expect(200, &format!("DELETE /v1/operations/{waiting}"), Null).await?["state"],
        "cancelled"
    );
    pair.here.write(TOPIC, 0, batch(&["production"])).await?;

    api.expect(204, "DELETE /v1/mirrors/dr", Null).await?;
    assert_eq!(api.expect(404, "GET /v1/mirrors/dr", Null).await?["error"], "UNKNOWN_MIRROR");
    Ok(())
}

#[tokio::test]
async fn the_dry_run_of_a_failover_tells_what_the_copy_lacks_or_that_nobody_knows() -> Result<()> {
    let mut pair = start(spec(1), spec(1)).await?;
    let api = Api::of(&pair.here.cluster, 101);
    api.mirror(&pair.source).await?;
    let preview = api.operate(OPERATIONS, json!({"kind": "failover", "dry_run": true}), "done").await?;
    assert_eq!(preview["copy"]["missing_records"], 0, "{preview}");
    pair.source.kill(1)?;
    let path = format!("/v1/operations/{}", preview["id"].as_str().unwrap_or_default());
    let later = api.get_until(&path, |told| told["copy"]["missing_records"].is_null()).await?;
    assert_eq!(later["copy"]["ready"], false, "{later}");
    Ok(())
}

#[tokio::test]
async fn a_failover_is_not_told_as_done_while_its_leader_does_not_confirm_it() -> Result<()> {
    let mut pair = start(spec(1), spec(1).with("broker.session.timeout.ms", "60000")).await?;
    let api = Api::of(&pair.here.cluster, 101);
    api.mirror(&pair.source).await?;
    let id = Uuid::new_v4();
    let failover = json!({"kind": "failover", "id": id});
    api.operate(OPERATIONS, failover.clone(), "done").await?;
    pair.here.cluster.pause(1)?;
    assert_eq!(api.expect(503, OPERATIONS, failover.clone()).await?["reason"], "unconfirmed");
    let question = DescribeMirrorOperationsRequest { id, ..Default::default() }.into();
    let told =
        pair.here.client.call_at(&pair.here.cluster.controller_address(101), question, i16::MAX).await?;
    let Response::DescribeMirrorOperations(told) = told else { bail!("{told:?}") };
    assert_eq!(told.operations[0].progress.state, State::Running, "in Kafka's protocol");
    pair.here.cluster.resume(1)?;
    api.operate(OPERATIONS, failover, "done").await?;
    pair.here.write(TOPIC, 0, batch(&["production"])).await.map(drop)
}

#[tokio::test]
async fn bad_input_and_foreign_pages_change_nothing() -> Result<()> {
    let pair = start(spec(1), spec(1)).await?;
    let api = Api::of(&pair.here.cluster, 101);
    api.mirror(&pair.source).await?;
    let failover = || json!({"kind": "failover"});

    for (status, field, value, word) in [
        (422, "dryrun", json!(true), "dryrun"),
        (422, "dry_run", Null, "dry_run"),
        (422, "kind", json!("fall_over"), "switchover_copy"),
        (422, "topics", Null, "topics"),
        (400, "topics", json!([]), "topics"),
        (422, "consent", json!({"all": true}), "consent.all"),
        (422, "consent", json!({"up_to": null}), "up_to"),
        (422, "id", json!("mine"), "UUID"),
        (400, "id", json!(Uuid::nil()), "UUID"),
        (400, "duration_ms", json!(5), "duration_ms"),
        (400, "configs", json!({"a": "b"}), "alter"),
    ] {
        let mut body = failover();
        body[field] = value;
        let refusal = api.expect(status, OPERATIONS, body).await?;
        ensure!(refusal["message"].to_string().contains(word), "{refusal}");
    }
    api.expect(400, &format!("{OPERATIONS}?dry_run=true"), failover()).await?;
    api.with("-d", r#"{"kind": "failover"} x"#).expect(400, OPERATIONS, Null).await?;
    let large = tempfile::NamedTempFile::new()?;
    std::fs::write(&large, format!("{}{}", failover(), " ".repeat(2 << 20)))?;
    let oversized = api.with("--data-binary", format!("@{}", large.path().display()));
    oversized.expect(413, OPERATIONS, Null).await?;
    oversized.with("-H", "Transfer-Encoding: chunked").expect(413, OPERATIONS, Null).await?;

    for header in
        ["Origin: http://page.example", "Origin: null", "Host: page.example", "Sec-Fetch-Site: cross-site"]
    {
        api.with("-H", header).expect(403, OPERATIONS, failover()).await?;
        api.with("-H", header).expect(403, "GET /v1/status", Null).await?;
    }
    api.with("-H", "Host: localhost:1").with("-H", "Origin: http://localhost:1").get("/v1/status").await?;

    let configs = json!({"bootstrap.servers": pair.source.bootstrap()});
    api.expect(422, "PUT /v1/mirrors/other", json!({"configs": configs, "dry_run": true})).await?;
    api.expect(201, "PUT /v1/mirrors/other", json!({"configs": configs})).await?;
    api.expect(400, "DELETE /v1/mirrors/other", json!({"dry_run": true})).await?;
    api.expect(204, "DELETE /v1/mirrors/other", Null).await?;
    api.expect(409, "DELETE /v1/mirrors/dr", Null).await?;
    api.expect(400, "PUT /v1/mirrors/dr", json!({"configs": {"no.such.key": "1"}})).await?;
    api.expect(404, "POST /v1/mirrors/other/operations", failover()).await?;
    api.expect(404, &format!("GET /v1/operations/{}", Uuid::new_v4()), Null).await?;
    api.expect(404, "GET /v2/status", Null).await?;
    api.expect(405, "POST /v1/status", Null).await?;
    api.operate(OPERATIONS, json!({"kind": "failover", "dry_run": true}), "done").await?;

    let mirror = api.get_until("/v1/mirrors/dr", |mirror| mirror["ready"] == true).await?;
    let configs = json!({"bootstrap.servers": pair.source.bootstrap(), "mirror.topics.include": ".*"});
    assert_eq!((&mirror["partitions"][0]["state"], &mirror["configs"]), (&json!("MIRRORING"), &configs));
    Ok(())
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_forced_unfence_opens_a_source_whose_copy_is_lost() -> Result<()> {
    const BACK: &str = "POST /v1/mirrors/back/operations";
    const TAKE_OVER: &str = "switchover.before@TakeOver";
    let mut pair = start(spec(1), spec(1)).await?;
    let (source, copy) = (Api::of(&pair.source.cluster, 101), Api::of(&pair.here.cluster, 101));
    copy.mirror(&pair.source).await?;
    let settings = json!({"configs": {"bootstrap.servers": pair.here.bootstrap()}});
    source.expect(201, "PUT /v1/mirrors/back", settings).await?;
    pair.here.faults(1).hold(TAKE_OVER)?;
    let id = Uuid::new_v4();
    copy.expect(202, OPERATIONS, json!({"kind": "switchover_copy", "id": id})).await?;
    source.expect(202, BACK, json!({"kind": "switchover_source", "id": id})).await?;
    pair.here.faults(1).reached(TAKE_OVER).await?;
    pair.here.kill(1)?;
    assert_eq!(source.get("/v1/mirrors/back").await?["operations"][0]["step"], "sealed");
    source.operate(BACK, json!({"kind": "unfence", "force": true}), "done").await?;
    pair.source.write(TOPIC, 0, batch(&["open again"])).await.map(drop)
}
