//! Synchronous mirroring through the API of both clusters.

use kagami_tests::http::get;
use kagami_tests::transactional::{Producer, Version};
use serde_json::Value::Null;

use super::*;

const UNSYNC: &str = "POST /v1/holds/dr/unsync";
const PREVIEW: &str = "mirror.settle.preview";

async fn await_state(api: &Api, state: &str) -> Result<Value> {
    api.get_until("/v1/status", |status| status["mirrors"][0]["sync"]["state"] == state).await
}

#[tokio::test]
async fn both_sides_tell_their_state_and_claim_only_what_is_known() -> Result<()> {
    let Pair { mut source, mut here } = start(spec(1), spec(1)).await?;
    let (paris, berlin) = (Api::of(&source.cluster, 101), Api::of(&here.cluster, 101));
    berlin.mirror(&source).await?;
    let off = json!({"mode": "off", "state": "off", "topics": [], "reason": Null});
    assert_eq!(berlin.get("/v1/mirrors/dr").await?["sync"], off);
    paris.expect(404, UNSYNC, json!({"force": true})).await?;

    let keys = |keys: Value| berlin.expect(200, "PUT /v1/mirrors/dr", json!({"configs": keys}));
    keys(json!({"mirror.sync.mode": "strict", "mirror.sync.topics": "other"})).await?;
    berlin.get_until("/v1/mirrors/dr", |dr| dr["sync"]["reason"]["code"] == "no_sync_topic").await?;
    let is_mistyped =
        |dr: &Value| dr["ready"] == false && dr["reasons"].to_string().contains("sync_topic_missing");
    berlin.get_until("/v1/mirrors/dr", is_mistyped).await?;
    keys(json!({"mirror.sync.topics": format!("{TOPIC},other")})).await?;
    berlin.get_until("/v1/mirrors/dr", |dr| dr["sync"]["state"] == "in_sync" && is_mistyped(dr)).await?;
    keys(json!({"mirror.sync.topics": Null})).await?;
    assert_eq!(await_state(&berlin, "in_sync").await?["mirrors"][0]["sync"]["topics"], json!([TOPIC]));
    let holding = |status: &Value| status["holds"][0]["state"] == "holding" && status["ready"] == true;
    assert_eq!(paris.get_until("/v1/status", holding).await?["holds"][0]["topics"], json!([TOPIC]));
    let page = get(&here.cluster.metrics_address(1), "/metrics").await?.body;
    ensure!(page.contains(r#"kagami_mirror_sync_state{mirror="dr",state="off"} 0"#), "{page}");

    // The leaders still confirm, but nobody can tell of a lift.
    source.cluster.pause(101)?;
    assert_eq!(await_state(&berlin, "unknown").await?["ready"], false);
    source.cluster.resume(101)?;
    await_state(&berlin, "in_sync").await?;

    here.kill(1)?;
    await_state(&berlin, "unknown").await?;
    paris.expect(400, UNSYNC, json!({})).await?;
    assert_eq!(paris.expect(200, UNSYNC, json!({"dry_run": true})).await?["lifted"], false);
    paris.get_until("/v1/status", holding).await?;
    assert_eq!(paris.expect(200, UNSYNC, json!({"force": true})).await?["lifted"], true);
    let lifted = paris.get_until("/v1/status", |status| status["holds"][0]["state"] == "lifted").await?;
    assert_eq!(lifted["ready"], false);
    source.write(TOPIC, 0, batch(&["alone"])).await?;

    here.restart(1)?;
    await_state(&berlin, "in_sync").await?;
    paris.get_until("/v1/status", holding).await?;
    keys(json!({"mirror.sync.topics": TOPIC})).await?;
    source.client.create_topic("audit", 1, 1, &[]).await?;
    let mut producer = Producer::start(source.client.another(), "teller", Version::One, 600_000).await?;
    for topic in [TOPIC, "audit"] {
        producer.send(topic, 0, &["mixed".to_owned()]).await?;
    }
    producer.end(true).await?;
    producer.send(TOPIC, 0, &["open".to_owned()]).await?;
    assert_eq!(paris.get("/v1/status").await?["holds"][0]["mixed_topics"], json!(["audit"]));
    source.kill(1)?;

    berlin.expect(400, OPERATIONS, json!({"kind": "drill", "no_settle": true})).await?;
    let skipping = json!({"kind": "failover", "dry_run": true, "no_settle": true});
    let skipped = berlin.operate(OPERATIONS, skipping, "done").await?;
    assert_eq!((&skipped["nothing_lost"], &skipped["transactions"]["aborted"]), (&json!(false), &Null));
    here.faults(1).hold(PREVIEW)?;
    let unanswered = berlin.operate(OPERATIONS, json!({"kind": "failover", "dry_run": true}), "done").await?;
    assert_eq!((&unanswered["nothing_lost"], &unanswered["transactions"]), (&json!(false), &Null));
    here.faults(1).release(PREVIEW)?;
    let settled = json!({"committed": 0, "aborted": 1, "mixed": ["audit"], "groups_in_use": []});
    for body in [json!({"kind": "failover", "dry_run": true}), json!({"kind": "failover"})] {
        let ended = berlin.operate(OPERATIONS, body, "done").await?;
        assert_eq!((&ended["nothing_lost"], &ended["sync_topics"]), (&json!(true), &json!([TOPIC])));
        assert_eq!(ended["transactions"], settled);
    }
    // Four records, and two markers.
    assert_eq!(here.end(TOPIC, 0).await?, 6);
    Ok(())
}

#[tokio::test]
async fn nobody_is_told_to_wait_for_a_joining_copy_whose_source_is_lost() -> Result<()> {
    let Pair { mut source, here } = start(spec(1), spec(1)).await?;
    let berlin = Api::of(&here.cluster, 101);
    berlin.mirror(&source).await?;
    // Without its reports, the copy is still joining when the source dies.
    here.faults(1).hold("mirror.synchronous.report")?;
    berlin.expect(200, "PUT /v1/mirrors/dr", json!({"configs": {"mirror.sync.mode": "strict"}})).await?;
    let has = |status: &Value, words: &str| status["findings"].to_string().contains(words);
    berlin.get_until("/v1/status", |status| has(status, "sync_joining") && has(status, "--wait")).await?;

    source.kill(1)?;
    let over_http = berlin.get_until("/v1/status", |status| has(status, "has been unreachable")).await?;
    let (_, printed, _) =
        here.run_kagami(&["status", "--bootstrap-server", &here.bootstrap(), "--json"]).await?;
    for status in [over_http, serde_json::from_str(&printed)?] {
        let waits = has(&status, "--wait") || has(&status, "wait until the copy");
        ensure!(
            has(&status, "sync_joining") && has(&status, "If it is lost, fail over") && !waits,
            "{status}"
        );
    }
    Ok(())
}
