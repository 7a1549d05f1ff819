//! A topic that the source has deleted, through the command and through HTTP.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::sites::Sites;
use kagami_tests::{http, json_schema};
use serde_json::{Value, json};

use super::{Api, OPERATIONS, TOPIC, spec, start};
use crate::recovery::status::run_next_commands;
use crate::support::{LIMIT, Pair, Side};

const RETENTION: &str = "mirror.deleted.topics.retention.ms";
/// Three cycles of the mirror's coordinator, each of which could delete a copy.
const SOME_CYCLES: Duration = Duration::from_secs(3);

async fn command(side: &Side, line: &str) -> Result<(i32, String)> {
    let line = format!("{line} --bootstrap-server {}", side.bootstrap());
    let (code, output, errors) = side.run_kagami(&Vec::from_iter(line.split(' '))).await?;
    Ok((code, if line.contains("-o json") { output } else { output + &errors }))
}

async fn succeeds(side: &Side, line: &str) -> Result<String> {
    let (code, said) = command(side, line).await?;
    ensure!(code == 0, "{line}: exit code {code}: {said}");
    Ok(said)
}

fn reason<'a>(status: &'a Value, code: &str) -> Option<&'a Value> {
    status["mirrors"][0]["reasons"].as_array()?.iter().find(|reason| reason["code"] == code)
}

/// Waits for a reason with this code, and returns its text.
async fn await_reason(api: &Api, code: &str, fits: impl Fn(&str) -> bool) -> Result<String> {
    let text = |status: &Value| Some(reason(status, code)?["text"].as_str()?.to_owned());
    let status = api.get_until("/v1/status", |status| text(status).is_some_and(|text| fits(&text))).await?;
    text(&status).context("no text")
}

async fn has_topic(side: &Side, topic: &str) -> Result<bool> {
    Ok(succeeds(side, "topic list").await?.split_whitespace().any(|word| word == topic))
}

/// The mirror copies `TOPIC`. The source has deleted `test`.
async fn with_deleted_topic() -> Result<(Pair, Api)> {
    let mut pair = start(spec(1), spec(1)).await?;
    let api = Api::of(&pair.here.cluster, 101);
    pair.source.client.create_topic("test", 1, 1, &[]).await?;
    api.mirror(&pair.source).await?;
    pair.source.delete_topic("test").await?;
    await_reason(&api, "source_deleted", |_| true).await?;
    Ok((pair, api))
}

#[tokio::test]
async fn a_drill_leaves_out_and_names_a_topic_that_the_source_has_deleted() -> Result<()> {
    let (pair, api) = with_deleted_topic().await?;
    let preview = succeeds(&pair.here, "mirror drill --for 1s --dry-run").await?;
    ensure!(preview.lines().any(|line| line.contains("leaves out") && line.contains("test")), "{preview}");
    let verified = api.expect(200, "POST /v1/mirrors/dr/verify", json!({"topic": "test"})).await?;
    ensure!(verified["partitions"][0]["result"].to_string().contains("the source has deleted"), "{verified}");
    let told: Value =
        serde_json::from_str(&succeeds(&pair.here, "mirror drill --for 1s --yes -o json").await?)?;
    json_schema::check("mirror drill", &told);
    ensure!(told["left_out"] == json!(["test"]) && told["partitions"] == 1, "{told}");

    let (status, refusal) =
        api.send(OPERATIONS, &json!({"kind": "drill", "topics": [TOPIC, "test"]})).await?;
    ensure!(status >= 400 && refusal.to_string().contains("source_deleted"), "{status} {refusal}");
    for dry_run in [true, false] {
        let drill = api.operate(OPERATIONS, json!({"kind": "drill", "dry_run": dry_run}), "done").await?;
        let named = (&drill["reason"]["code"], &drill["reason"]["topic"]);
        ensure!(drill["topics"] == json!([TOPIC]), "{drill}");
        ensure!(named == (&json!("left_out_of_drill"), &json!("test")), "{drill}");
    }
    let preview = api.operate(OPERATIONS, json!({"kind": "failover", "dry_run": true}), "done").await?;
    let path = format!("/v1/operations/{}", preview["id"].as_str().unwrap_or_default());
    let preview = api.get_until(&path, |told| told["warnings"][0]["code"] == "drill").await?;
    ensure!(preview["copy"].is_object() && preview["copy"]["missing_records"].is_null(), "{preview}");
    api.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    // The command has ended one drill, and HTTP the other.
    api.get_until("/v1/mirrors/dr/history", |all| all.to_string().matches("ends the drill").count() == 2)
        .await?;
    // Without the key, the copy stays and the mirror is not ready.
    await_reason(&api, "source_deleted", |_| true).await?;
    ensure!(command(&pair.here, "status").await?.0 == 1 && has_topic(&pair.here, "test").await?);

    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    api.operate(OPERATIONS, json!({"kind": "failover", "topics": [TOPIC]}), "done").await?;
    api.get_until("/v1/mirrors/dr/reports", |kept| kept["reports"][0]["made_drill_final"] == true)
        .await
        .map(drop)
}

#[tokio::test]
async fn the_copy_of_a_deleted_topic_only_warns_and_expires_while_the_source_confirms_that() -> Result<()> {
    let (Pair { mut source, mut here }, api) = with_deleted_topic().await?;
    let alter = |ms: i64| json!({"kind": "alter", "configs": {RETENTION: ms}});
    api.expect(400, OPERATIONS, alter(-2)).await?;
    api.operate(OPERATIONS, alter(200_000), "done").await?;
    let status = api.get_until("/v1/status", |status| status["ready"] == true).await?;
    let warning = reason(&status, "copy_expires").context("no warning")?;
    ensure!(warning["topic"] == "test" && warning["fails"] == false, "{status}");
    let page =
        eventually("a healthy status", LIMIT, || async { succeeds(&here, "status").await.map(Some) }).await?;
    ensure!(page.contains("test") && page.contains("in about"), "{page}");
    run_next_commands(&Sites::without_clusters()?, &page).await?;
    let metrics = http::get(&here.cluster.metrics_address(1), "/metrics").await?.body;
    ensure!(metrics.contains(r#"state="MIRRORING""#) && !metrics.contains(r#"state="FAILED""#), "{metrics}");

    // The age that was counted outlasts a restart. Without the source, nobody could count it again.
    let has_aged = |text: &str| text.contains("in about") && !text.contains("about 3 min 10 s");
    await_reason(&api, "copy_expires", has_aged).await?;
    let verified = api.expect(200, "POST /v1/mirrors/dr/verify", json!({})).await?;
    ensure!(
        verified["equal"] == true && verified["warnings"].to_string().contains("expire: test"),
        "{verified}"
    );
    ensure!(succeeds(&here, "mirror verify").await?.contains("expire: test"));
    source.kill(1)?;
    for node in [1, 101] {
        here.kill(node)?;
    }
    for node in [101, 1] {
        here.restart(node)?;
    }
    await_reason(&api, "copy_expires", has_aged).await?;

    succeeds(&here, &format!("mirror alter --mirror dr --config {RETENTION}=0")).await?;
    tokio::time::sleep(SOME_CYCLES).await;
    ensure!(has_topic(&here, "test").await?, "deleted while the source was unreachable");
    source.restart(1)?;
    let has_expired = |entries: &Value| {
        let mut entries = entries.as_array().into_iter().flatten();
        entries.any(|entry| entry["verb"] == "expire" && entry["first_topics"] == json!(["test"]))
    };
    api.get_until("/v1/mirrors/dr/history", has_expired).await?;
    api.get_until("/v1/status", |status| status["ready"] == true && reason(status, "copy_expires").is_none())
        .await?;
    ensure!(!has_topic(&here, "test").await? && has_topic(&here, TOPIC).await?);
    ensure!(succeeds(&here, "mirror history").await?.contains("expire"));
    Ok(())
}

#[tokio::test]
async fn the_copy_of_a_topic_that_was_created_again_warns_before_it_expires() -> Result<()> {
    let (mut pair, api) = with_deleted_topic().await?;
    pair.source.client.create_topic("test", 1, 1, &[]).await?;
    await_reason(&api, "source_replaced", |_| true).await?;
    api.operate(OPERATIONS, json!({"kind": "alter", "configs": {RETENTION: 600_000}}), "done").await?;
    await_reason(&api, "copy_expires", |text| text.contains("in about")).await?;
    await_reason(&api, "source_replaced", |_| true).await.map(drop)
}

#[tokio::test]
async fn no_copy_expires_after_a_failover() -> Result<()> {
    let (pair, api) = with_deleted_topic().await?;
    api.operate(OPERATIONS, json!({"kind": "failover", "topics": [TOPIC]}), "done").await?;
    succeeds(&pair.here, &format!("mirror alter --mirror dr --config {RETENTION}=0")).await?;
    await_reason(&api, "copy_expires", |text| text.contains("failed over")).await?;
    tokio::time::sleep(SOME_CYCLES).await;
    ensure!(has_topic(&pair.here, "test").await?);

    // The mirror copies again, so the time counts again.
    api.operate(OPERATIONS, json!({"kind": "undo", "topics": [TOPIC]}), "done").await?;
    eventually("the copy expires", LIMIT, || async {
        Ok((!has_topic(&pair.here, "test").await?).then_some(()))
    })
    .await
}
