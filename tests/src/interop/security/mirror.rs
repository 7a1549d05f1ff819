//! Mirrors of a secured Kafka: by SCRAM over TLS, and by mutual TLS.

use anyhow::Result;

use crate::foreign::kafka_tool;
use crate::interop::mirroring::{ensure_replicas_hold, read_below};
use crate::interop::note;
use crate::secured::mirror::{SCRAM_512, SESSION_KEY, SecuredMirror, admin, rights};
use crate::secured::{Protocol, Secured, SecuredKafka, SecuredSpec};

pub async fn case_51_and_case_52_mirrors_of_a_secured_kafka() -> Result<()> {
    let spec = SecuredSpec::new(0, 1)
        .with_authorizer()
        .with_scram_user(SCRAM_512, "alice")
        .with(SESSION_KEY, "3000");
    let source = SecuredKafka::start(spec).await?;
    let here =
        Secured::start(SecuredSpec::new(1, 1).with("mirror.failed.retry.max.backoff.ms", "1000")).await?;

    let scram = SecuredMirror { source: &source, here: &here, name: "scram" };
    scram.create(Protocol::SaslSsl, SCRAM_512).await?;
    scram.needs_exactly_the_documented_rights().await?;
    scram.outlasts_a_hidden_topic().await?;
    note("the documented rights are needed and suffice");

    case_02_the_printed_command_gives_the_missing_right(SecuredMirror { name: "checked", ..scram }).await?;

    let mutual = SecuredMirror { name: "mutual", ..scram };
    mutual.grant(&rights(mutual.name)).await?;
    admin(&source)?.create_topic(mutual.name, 1, 1, &[]).await?;
    mutual.create(Protocol::Ssl, "").await?;
    mutual.add().await?;
    mutual.copies().await?;

    source.kafka.kill_broker(1)?;
    source.kafka.start_again().await?;
    scram.copies().await?;
    mutual.copies().await?;
    note("both mirrors go on after a restart of the source's leader");

    scram.follows_a_changed_password().await?;
    // Another key of the same user, this time from files that the command reads.
    let stores = [("ssl.keystore.location", "alice.pem"), ("ssl.truststore.location", "ca.pem")];
    mutual
        .alter(&stores.map(|(key, name)| (key.to_owned(), source.path(name).display().to_string())).into())
        .await?;
    for mirror in [scram, mutual] {
        let end = mirror.copies().await?;
        let expected = read_below(&source.kafka.data_directory(1), mirror.name, &[end])?;
        ensure_replicas_hold(&here.cluster, mirror.name, &expected, true).await?;
        mirror.command(&["mirror", "verify"]).await?;
    }
    Ok(())
}

/// The command runs as printed. Only the administrator's file lies in another directory here.
async fn run_kafka_acls(mirror: SecuredMirror<'_>, remedy: &str) -> Result<()> {
    let login = mirror.source.command_config(Protocol::SaslSsl, "admin")?.display().to_string();
    let words = remedy.split(' ').map(|word| match word {
        "kafka-acls.sh" => "acls",
        "admin.properties" => &login,
        other => other.trim_matches('\''),
    });
    kafka_tool(&words.collect::<Vec<_>>()).await?.success("kafka-acls").map(drop)
}

async fn case_02_the_printed_command_gives_the_missing_right(mirror: SecuredMirror<'_>) -> Result<()> {
    run_kafka_acls(mirror, &mirror.remedy_for_one_missing_right().await?).await?;
    mirror.await_check("ok", "User:alice").await?;
    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    mirror.add().await?;
    mirror.copies().await?;
    let remedies = mirror.remedies_for_another_user("bob").await?;
    for code in ["source_cluster_hidden", "source_access_hidden"] {
        run_kafka_acls(mirror, &mirror.await_remedy(code).await?).await?;
    }
    for remedy in remedies {
        run_kafka_acls(mirror, &remedy).await?;
    }
    mirror.copies().await?;
    note("the printed kafka-acls gives the missing right");
    Ok(())
}
