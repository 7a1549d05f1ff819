//! What must be repaired at a secured Kafka while that Kafka still runs.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use serde_json::Value;

use crate::acls::{kagami, small_cluster};
use crate::eventually::eventually;
use crate::foreign::kafka_tool;
use crate::remedy::{await_command, await_repair, paste, paste_at_source};
use crate::secured::mirror::{SecuredMirror, admin, rights};
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec};
use crate::transactional::batch_of;

const TOPIC: &str = "orders";
const CODES: [&str; 3] = ["cannot_fence", "passwords_differ", "pattern_too_wide"];
const LIMIT: Duration = Duration::from_secs(60);

pub async fn status_drill_and_preview_warn_and_the_advice_works() -> Result<()> {
    let kafka = SecuredKafka::start(SecuredSpec::new(0, 1).with_authorizer()).await?;
    let mut here = Secured::start(small_cluster().with("broker.session.timeout.ms", "9000")).await?;
    admin(&kafka)?.create_topic(TOPIC, 1, 1, &[]).await?;
    let user =
        format!("user create --user shop --password-file {}", kafka.write("password", "secret")?.display());
    kagami(&kafka, &format!("{user} --iterations 8192")).await?;
    kagami(&here, &user).await?;
    let mirror = SecuredMirror { source: &kafka, here: &here, name: TOPIC };
    mirror.grant(&rights(TOPIC)).await?;
    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    mirror.add().await?;
    mirror.copies().await?;
    kagami(&here, "mirror alter --config mirror.topics.include=orders.*").await?;
    let warnings = await_warnings(&here, &CODES).await?;
    let drill = kagami(&here, "mirror drill --for 1s --yes").await?;
    ensure!(CODES.iter().all(|code| drill.contains(code)), "{drill}");

    let login = kafka.command_config(Protocol::SaslSsl, "admin")?.display().to_string();
    let grant = warnings[0]["remedy"][0]["arguments"].as_array().context("no remedy")?;
    let grant = grant
        .iter()
        .filter_map(Value::as_str)
        .map(|word| if word == "admin.properties" { &login } else { word });
    let grant = Vec::from_iter(grant);
    kafka_tool(&grant).await?.success("kafka-acls")?;
    let acl = "--principal User:alice --topic orders --operation";
    kagami(&kafka, &format!("acl add {acl} read,describe-configs --pattern prefixed")).await?;
    let directory = kafka.kafka.data_directory(1);
    kagami(&here, &format!("user import --yes --allow-user shop --kafka-metadata {}", directory.display()))
        .await?;
    await_warnings(&here, &[]).await?;

    // The warning outlasts Kafka, and the broker that has found its cause.
    admin(&kafka)?.create_topic("orders-eu", 1, 1, &[]).await?;
    await_warnings(&here, &CODES[..1]).await?;
    admin(&here)?.await_leaders("orders-eu", 1).await?;
    kafka.kafka.kill()?;
    here.cluster.kill(1)?;
    here.cluster.start_node(1)?;
    eventually("the preview warns", LIMIT, || async {
        let preview = kagami(&here, "mirror failover --all --fence-source --dry-run").await?;
        ensure!(preview.contains("ALTER_CONFIGS") && preview.contains("WARNING"), "{preview}");
        Ok(Some(()))
    })
    .await?;
    Box::pin(repeat_the_order_and_lift_the_fence(&kafka, &mut here)).await
}

/// Kafka is down. The order to fence it lapses with each restart of the only broker.
async fn repeat_the_order_and_lift_the_fence(kafka: &SecuredKafka, here: &mut Secured) -> Result<()> {
    for choice in ["--topic orders", "--all"] {
        kagami(here, &format!("mirror failover {choice} --fence-source --yes")).await?;
        here.cluster.stop(1)?;
        here.cluster.start_node(1)?;
        paste(&await_command(here, "fence_awaits_order", choice).await?).await?;
        await_repair(here, "fence_awaits_order").await?;
    }
    kafka.kafka.start_again().await?;
    let grant = "acl add --principal User:alice --topic orders-eu --operation alter-configs";
    eventually("Kafka is back", LIMIT, || async { kagami(kafka, grant).await.map(Some) }).await?;
    await_write(kafka, ErrorCode::MessageTooLarge).await?;

    let (here, delete) = (&here.access, "mirror delete --mirror orders -o json");
    let deleted = eventually(delete, LIMIT, || async { kagami(here, delete).await.map(Some) }).await?;
    let deleted: Value = serde_json::from_str(&deleted)?;
    for line in deleted["lift_commands"].as_array().context("no commands")? {
        paste_at_source(kafka, line.as_str().context("no command")?).await?;
    }
    await_write(kafka, ErrorCode::None).await
}

async fn await_write(kafka: &Access, wanted: ErrorCode) -> Result<()> {
    eventually(&format!("Kafka answers a write with {}", wanted.name()), LIMIT, || async {
        let batch = batch_of(BatchBuilder::new(), &["late".to_owned()]);
        let produced = admin(kafka)?.produce(TOPIC, 0, batch).await?;
        ensure!(produced.error_code == wanted.code(), "{produced:?}");
        Ok(Some(()))
    })
    .await
}

/// Waits until the status is healthy, with exactly these of `CODES`. Gives their findings.
async fn await_warnings(here: &Access, wanted: &[&str]) -> Result<Vec<Value>> {
    eventually(&format!("the warnings {wanted:?}"), LIMIT, || async {
        let status: Value = serde_json::from_str(&kagami(here, "status -o json").await?)?;
        let all = status["findings"].as_array().context("no findings")?;
        let found = Vec::from_iter(
            CODES.iter().filter_map(|code| all.iter().find(|one| one["code"] == *code).cloned()),
        );
        ensure!(Vec::from_iter(found.iter().filter_map(|one| one["code"].as_str())) == wanted, "{status}");
        Ok(Some(found))
    })
    .await
}
