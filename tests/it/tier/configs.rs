//! No topic leaves the tier, or stays outside of it, in silence.

use anyhow::{Context, Result, bail, ensure};
use common::security::acl::{Acl, Operation, Resource};
use kagami_tests::acls::{self, small_cluster};
use kagami_tests::client::text;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::s3::S3;
use kagami_tests::secured::Secured;
use protocol::messages::AlterConfigsRequest;
use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{Request, Response};
use serde_json::{Value, json};

use super::status::{await_finding, await_status, await_uploads, findings};
use super::{TOPIC, configure, fill, spec};
use crate::http_api;
use crate::recovery::Stage;
use crate::recovery::console::Visitor;
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, slots};

const BROKER_RESOURCE: i8 = 4;
const ENABLE: &str = "remote.storage.enable";
const COPY_DISABLE: &str = "remote.log.copy.disable";
const STATUS: &str = "status --cluster berlin";
const OFF: &str = "uploads_off";
const NOTE: &str = "not_tiered";

/// Sends the older AlterConfigs with one key. Returns the configs when the broker shows that key.
async fn replace_configs(side: &mut Side, (kind, name): (i8, &str), key: &str, value: &str) -> Result<Value> {
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let request = AlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
    let Response::AlterConfigs(answer) = side.call(Request::AlterConfigs(request), |_| 0).await? else {
        bail!("another answer")
    };
    ensure!(answer.responses.iter().all(|result| result.error_code == 0), "{answer:?}");
    let deadline = std::time::Instant::now() + LIMIT;
    loop {
        let configs = json!(side.configs(kind, name, None).await?);
        if configs[key] == value {
            return Ok(configs);
        }
        ensure!(std::time::Instant::now() < deadline, "{configs}");
    }
}

#[tokio::test]
async fn the_older_alter_configs_keeps_the_keys_of_the_tier_and_the_drain() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1).with("log.remote.storage.enable", "true")).await?;
    let own = [(COPY_DISABLE, "true"), ("remote.upload.deadline.ms", "777"), ("segment.ms", "777")];
    side.client.create_topic(TOPIC, 1, 1, &own).await?;
    let topic = (TOPIC_RESOURCE, TOPIC);
    let configs = replace_configs(&mut side, topic, "retention.ms", "86400000").await?;
    ensure!(configs[ENABLE] == "true" && configs[COPY_DISABLE] == "true", "{configs}");
    ensure!(configs["remote.upload.deadline.ms"] == "777" && configs["segment.ms"] != "777", "{configs}");
    replace_configs(&mut side, topic, ENABLE, "false").await?;

    side.set_config(BROKER_RESOURCE, "", "drained.brokers", "1").await?;
    let configs = replace_configs(&mut side, (BROKER_RESOURCE, ""), "log.retention.ms", "86400000").await?;
    ensure!(configs["drained.brokers"] == "1", "{configs}");
    replace_configs(&mut side, (BROKER_RESOURCE, ""), "drained.brokers", "").await.map(drop)
}

async fn stage(s3: &S3) -> Result<Stage> {
    Stage::start(ClusterSpec::new(1, 1), s3.tiering(http_api::spec(1))).await
}

async fn follow_advice(stage: &Stage, status: &Value, code: &str) -> Result<()> {
    let line = findings(status, code).first().and_then(|found| found["remedy"][0]["command"].as_str());
    let line = line.and_then(|line| line.strip_prefix("kagami ")).context("no command")?;
    stage.sites.kagami(line).await.map(drop)
}

async fn alter(stage: &Stage, rest: &str, expected: i32) -> Result<Value> {
    let (code, told) = stage.sites.json(&format!("topic alter --cluster berlin {rest}")).await?;
    ensure!(code == expected, "{rest}: exit code {code}: {told}");
    json_schema::check("topic alter", &told);
    Ok(told)
}

#[tokio::test]
async fn the_status_warns_of_a_topic_that_no_longer_uploads() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = stage(&s3).await?;
    stage.berlin.client.create_topic(TOPIC, 1, 1, &[(ENABLE, "true")]).await?;
    fill(&mut stage.berlin, TOPIC, "a", 2).await?;
    await_uploads(&stage, 1).await?;

    configure(&mut stage.berlin, TOPIC, ENABLE, "false").await?;
    let status = await_finding(&stage, OFF, TOPIC).await?;
    ensure!(status["healthy"] == true && status["tier"]["upload_lag_bytes"].is_null(), "{status}");
    let page = stage.sites.kagami(STATUS).await?;
    ensure!(page.contains("· uploads are off ·") && !page.contains("upload lag"), "{page}");
    let page = stage.sites.kagami(&format!("topic describe --cluster berlin --topic {TOPIC}")).await?;
    ensure!(page.contains("UploadLag: uploads are off"), "{page}");

    stage.berlin.client.create_topic("other", 1, 1, &[(ENABLE, "true")]).await?;
    let mixed = "uploads are off for 1 partition · lag of the others none";
    stage.sites.run_until(STATUS, |told| told.output.contains(mixed)).await?;
    let is_calm =
        |status: &Value| findings(status, OFF).is_empty() && status["tier"]["upload_lag_bytes"] == 0;
    follow_advice(&stage, &status, OFF).await?;
    await_status(&stage, "uploads", is_calm).await?;

    for change in [format!("--delete-config {ENABLE}"), format!("--config {COPY_DISABLE}=true")] {
        alter(&stage, &format!("--topic {TOPIC} {change}"), 0).await?;
        let status = await_finding(&stage, OFF, TOPIC).await?;
        ensure!(findings(&status, NOTE).is_empty(), "{status}");
        follow_advice(&stage, &status, OFF).await?;
        await_status(&stage, "uploads", is_calm).await?;
    }
    Ok(())
}

async fn await_note(stage: &Stage, problem: &str) -> Result<Value> {
    let has_it = |status: &Value| {
        matches!(findings(status, NOTE)[..], [note] if note["problem"] == problem && note["severity"] == "note")
            && status["healthy"] == true
    };
    await_status(stage, problem, has_it).await
}

async fn a_long_list_is_cut_short(stage: &mut Stage) -> Result<()> {
    for number in 0..103 {
        stage.berlin.client.create_topic(&format!("many-{number:03}"), 1, 1, &[]).await?;
    }
    let status = await_note(stage, "103 topics are not tiered").await?;
    let note = findings(&status, NOTE)[0];
    ensure!(note["topics"].as_array().map(Vec::len) == Some(100), "{note}");
    ensure!(note["details"][0].as_str().is_some_and(|it| it.ends_with("many-009 and 93 more")), "{note}");
    follow_advice(stage, &status, NOTE).await?;
    await_note(stage, "93 topics are not tiered").await?;
    alter(stage, &format!("--topic 'many-.*' --config {ENABLE}=false"), 0).await?;
    await_status(stage, "no note", |status| findings(status, NOTE).is_empty()).await.map(drop)
}

#[tokio::test]
async fn a_note_names_the_topics_that_are_not_tiered_and_its_command_tiers_them() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = stage(&s3).await?;
    stage.mirror(&[("copied", 1)]).await?;
    fill(&mut stage.paris, "copied", "a", 2).await?;
    stage.berlin.client.create_topic("-own", 1, 1, &[]).await?;
    stage.berlin.client.create_topic("table", 1, 1, &[("cleanup.policy", "compact")]).await?;
    stage.berlin.client.create_topic("scratch", 1, 1, &[(ENABLE, "false")]).await?;

    let status = await_note(&stage, "2 topics are not tiered").await?;
    ensure!(findings(&status, NOTE)[0]["topics"] == json!(["-own", "copied"]), "{status}");
    ensure!(status.get("tier").is_none(), "{status}");
    let words = "Note: 2 topics are not tiered.";
    let page = stage.sites.kagami(STATUS).await?;
    ensure!(page.contains(&format!("{words}\n  - -own, copied\n")), "{page}");
    Visitor::of(&stage, "").await?.await_page("/", words).await?;
    ensure!(!stage.sites.kagami("status --cluster paris").await?.contains("tiered"));

    follow_advice(&stage, &status, NOTE).await?;
    ensure!(findings(&await_uploads(&stage, 2).await?, NOTE).is_empty());
    Box::pin(a_long_list_is_cut_short(&mut stage)).await
}

#[tokio::test]
async fn the_note_neither_names_nor_counts_topics_that_the_user_may_not_see() -> Result<()> {
    let s3 = S3::start()?;
    let mut spec = small_cluster();
    spec.cluster = s3.tiering(spec.cluster);
    let _room = slots::take(&[&spec.cluster]).await?;
    let here = Secured::start(spec).await?;
    for topic in ["open", "secret"] {
        acls::kagami(&here, &format!("topic create --topic {topic}")).await?;
    }
    let allow = |user, resource| Acl::allow(user, Operation::Describe, resource);
    let open = Resource::Topic("open");
    acls::set(
        &here,
        &[allow("User:alice", Resource::Cluster), allow("User:alice", open), allow("User:bob", open)],
    )
    .await?;
    for (user, problem) in
        [("admin", Some("2 topics are not tiered")), ("alice", Some("1 topic is not tiered")), ("bob", None)]
    {
        eventually(user, LIMIT, || async {
            let told = here.kagami(user, &["status", "-o", "json"]).await?.output;
            let status: Value = serde_json::from_str(&told)?;
            ensure!(
                findings(&status, NOTE).first().and_then(|note| note["problem"].as_str()) == problem,
                "{told}"
            );
            ensure!(told.contains("secret") == (user == "admin"), "{told}");
            Ok(Some(()))
        })
        .await?;
    }
    let told =
        here.kagami("alice", &["topic", "alter", "--topic", "open", "--config", "segment.ms=9"]).await?;
    ensure!(told.code == 1 && told.errors.contains("TOPIC_AUTHORIZATION_FAILED"), "{told:?}");
    Ok(())
}

#[tokio::test]
async fn topic_alter_changes_what_it_can_and_names_the_rest() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = stage(&s3).await?;
    stage.mirror(&[("copied", 1)]).await?;
    stage.berlin.client.create_topic("a-b", 1, 1, &[("segment.ms", "777")]).await?;
    stage.berlin.client.create_topic("table", 1, 1, &[("cleanup.policy", "compact")]).await?;
    for (rest, code) in [
        ("--topic a-b", 2),
        ("--topic a-b --config segment.ms", 2),
        ("--topic a-b --delete-config segmnet.ms", 2),
        ("--topic a-b --config segment.ms=1 --delete-config segment.ms", 2),
        ("--topic 'a.*' --config retention.ms=1", 2),
        ("--topic 'a(' --config segment.ms=1", 2),
        ("--topic a-b --topic 'z.*' --config segment.ms=1", 1),
        ("--topic a.b --config segment.ms=1", 1),
        ("--topic a-b --config segment.ms=1 --config segmnet.ms=1", 1),
        ("--topic a-b --config segment.ms=1 --dry-run", 0),
        ("--topic table --config cleanup.policy=compact,delete", 0),
    ] {
        alter(&stage, rest, code).await?;
    }
    let told = alter(&stage, &format!("--topic '.*' --config {ENABLE}=true"), 1).await?;
    ensure!(told["topics"] == json!(["a-b", "copied"]) && told["refused"][0]["topic"] == "table", "{told}");
    let describe = "topic describe --cluster berlin --topic a-b";
    let page = stage.sites.run_until(describe, |told| told.output.contains("Tiered: yes")).await?.output;
    ensure!(page.contains("segment.ms=777"), "{page}");

    for (config, warns) in [("local.retention.ms=5", false), ("segment.ms=5", true)] {
        let told = stage
            .sites
            .run(&format!("topic alter --cluster berlin --topic copied --config {config}"))
            .await?;
        ensure!(told.output == "Altered topic copied.\n", "{told:?}");
        ensure!(told.errors.contains("a mirror copies the configs of copied") == warns, "{told:?}");
    }
    Ok(())
}
