//! Applications of a secured Kafka keep their passwords, permissions and quotas through a failover.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::stock::{Job, Stock};
use crate::acls::{kagami, small_cluster};
use crate::eventually::eventually;
use crate::http::get;
use crate::interop::note;
use crate::remedy::{await_command, paste};
use crate::secured::mirror::{SCRAM_512, SecuredMirror, admin, rights};
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec, password};

const TOPIC: &str = "orders";
const LIMIT: Duration = Duration::from_secs(60);
/// Each with its mechanism. The client id of an application is the name of its user.
const APPLICATIONS: [(&str, &str); 2] = [("shop", SCRAM_512), ("billing", "SCRAM-SHA-256")];
/// The first record of an application is over its quota.
const QUOTAS: [&str; 3] = [
    "--user shop --config producer_byte_rate=5",
    "--client-id billing --config producer_byte_rate=6",
    "--default-user --config consumer_byte_rate=100000000",
];

pub async fn applications_keep_their_passwords_and_quotas() -> Result<()> {
    for version in ["4.4.0", "3.9.1"] {
        Box::pin(fail_over_from(version)).await.with_context(|| format!("Kafka {version}"))?;
        note(&format!("the applications of Kafka {version} have their passwords and quotas"));
    }
    Ok(())
}

async fn fail_over_from(version: &str) -> Result<()> {
    let spec = SecuredSpec::new(0, 1)
        .with_authorizer()
        .with_scram_user(SCRAM_512, "alice")
        .with_scram_user(SCRAM_512, "shop")
        .with("delegation.token.secret.key", "key-of-tokens");
    let kafka = SecuredKafka::start_version(version, spec).await?;
    let here = Secured::start(small_cluster()).await?;
    admin(&kafka)?.create_topic(TOPIC, 1, 1, &[]).await?;
    let file = kafka.write("billing.password", &password("billing"))?;
    let billing = "user create --user billing --mechanism SCRAM-SHA-256 --iterations 8192 --password-file";
    kagami(&kafka, &format!("{billing} {}", file.display())).await?;
    for (user, _) in APPLICATIONS {
        kagami(&kafka, &format!("acl add --principal User:{user} --operation read,write --topic {TOPIC}"))
            .await?;
    }
    for quota in QUOTAS {
        kagami(&kafka, &format!("quota set {quota}")).await?;
    }

    let mirror = SecuredMirror { source: &kafka, here: &here, name: TOPIC };
    mirror.grant(&rights(TOPIC)).await?;
    mirror.create(Protocol::SaslSsl, SCRAM_512).await?;
    mirror.add().await?;
    mirror.copies().await?;
    let told =
        await_codes(&here, 1, &["delegation_tokens", "quotas_differ", "users_differ", "users_missing"])
            .await?;
    for words in ["of the source: billing, shop", "alice (the mirror's own user)", "--kafka-metadata DIR"] {
        ensure!(told.contains(words), "no {words:?} in {told}");
    }

    let directory = kafka.kafka.data_directory(1);
    let import = await_command(&here, "users_missing", "user import").await?;
    paste(&import.replace(" DIR", &format!(" {} --yes", directory.display()))).await?;
    await_codes(&here, 0, &["delegation_tokens", "quotas_differ"]).await?;
    mirror.command(&["mirror", "alter", "--config", "mirror.quotas.include=*"]).await?;
    await_codes(&here, 0, &["delegation_tokens"]).await?;
    let at_kafka = kagami(&kafka, "quota list -o json").await?;
    let copied = kagami(&here, "quota list -o json").await?;
    ensure!(copied == at_kafka, "{copied} instead of {at_kafka}");

    kafka.kafka.kill()?;
    mirror.command(&["mirror", "failover", "--all", "--yes"]).await?;
    for (user, mechanism) in APPLICATIONS {
        let before = throttled_requests(&here).await?;
        let settings = here.scram_settings(Protocol::SaslSsl, mechanism, user)?;
        let job = Job::new(user, &here.bootstrap(Protocol::SaslSsl), TOPIC, settings).with("client.id", user);
        Stock::Java.check(&here, &[job]).await?;
        ensure!(throttled_requests(&here).await? > before, "{user} has no quota");
    }
    Ok(())
}

/// Waits until `status` has this exit code, and exactly these reasons about applications. Gives its output.
async fn await_codes(here: &Access, exit_code: i32, wanted: &[&str]) -> Result<String> {
    const CODES: [&str; 7] = [
        "delegation_tokens",
        "mechanism_missing",
        "quotas_differ",
        "source_access_hidden",
        "streams_groups",
        "users_differ",
        "users_missing",
    ];
    eventually(&format!("the reasons {wanted:?}"), LIMIT, || async {
        let told = here.kagami("admin", &["status", "-o", "json"]).await?;
        let status: Value = serde_json::from_str(&told.output)?;
        let reasons = status["mirrors"][0]["readiness"]["reasons"].as_array().context("no verdict")?;
        let found =
            Vec::from_iter(CODES.into_iter().filter(|code| reasons.iter().any(|one| one["code"] == *code)));
        ensure!(told.code == exit_code && found == wanted, "{status}");
        Ok(Some(told.output))
    })
    .await
}

async fn throttled_requests(here: &Secured) -> Result<u64> {
    let page = get(&here.cluster.metrics_address(1), "/metrics").await?.body;
    let samples = page.lines().filter(|line| line.starts_with("kagami_quota_exceeded_total"));
    Ok(samples.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}
