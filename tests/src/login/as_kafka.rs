//! Conversations that must end in the same way at Kagami and at Kafka. `cargo test` holds them with Kagami, and the
//! scenario `security-sasl-kafka` holds them with both.
//!
//! `address` is the SASL_PLAINTEXT listener of a cluster from `spec`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::security::sasl::Mechanism::{OAuthBearer, Plain, ScramSha256, ScramSha512};
use common::security::sasl::{Credentials, ScramHash, Stretch};
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::*;
use serde_json::{Value, json};

use super::{Issuer, REFUSED, Talk, authenticate, bearer_message, claims, handshake};
use crate::client::{text, topic_name};
use crate::raw;
use crate::secured::{Access, Protocol, SecuredSpec, password};

const HOUR_MS: i64 = 3_600_000;
const SHORT_MS: u16 = 300;
const ILLEGAL_STATE: i16 = 34;

/// A login by PLAIN lasts an hour, by SCRAM-SHA-256 for ever, and by SCRAM-SHA-512 only a moment.
pub fn spec() -> SecuredSpec {
    SecuredSpec::new(1, 1)
        .with_scram_user("SCRAM-SHA-256", "alice")
        .with_scram_user("SCRAM-SHA-512", "alice")
        .with("listener.name.sasl_plaintext.plain.connections.max.reauth.ms", &HOUR_MS.to_string())
        .with("listener.name.sasl_plaintext.scram-sha-512.connections.max.reauth.ms", &SHORT_MS.to_string())
}

pub async fn case_15_wrong_password(address: &str) -> Result<()> {
    let mut talk = Talk::after_handshake(address, Plain).await?;
    let began = Instant::now();
    talk.expect_refusal(b"\0alice\0bob-secret").await?;
    ensure!(began.elapsed() >= Duration::from_millis(100), "refused after {:?}", began.elapsed());
    let mut talk = Talk::open(address).await?;
    ensure!(talk.log_in(ScramSha256, "alice", "wrong").await?.error_code == REFUSED);
    talk.expect_close().await
}

pub async fn case_16_other_mechanism(address: &str) -> Result<()> {
    let mut talk = Talk::open(address).await?;
    let answer = talk.ask(handshake("GSSAPI"), 1).await?;
    ensure!(answer.error_code == 33 && answer.mechanisms.contains(&text("SCRAM-SHA-512")), "{answer:?}");
    talk.expect_close().await
}

pub async fn case_17_requests_out_of_order(address: &str) -> Result<()> {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let metadata = MetadataRequest::default().with_topics(Some(vec![topic]));
    let mut talk = Talk::open(address).await?;
    talk.send(metadata.clone(), 12).await?;
    talk.expect_close().await.context("Metadata first")?;

    let mut talk = Talk::open(address).await?;
    talk.send(authenticate(b"\0alice\0alice-secret"), 2).await?;
    talk.expect_close().await.context("a token first")?;

    let mut talk = Talk::after_handshake(address, Plain).await?;
    let answer = talk.ask(metadata, 12).await?;
    ensure!(answer.brokers.is_empty() && answer.topics[0].error_code == ILLEGAL_STATE, "{answer:?}");
    talk.expect_close().await?;

    let mut talk = Talk::logged_in(address, ScramSha256, "alice").await?;
    ensure!(talk.ask(handshake("SCRAM-SHA-256"), 1).await?.error_code == ILLEGAL_STATE);
    ensure!(talk.token(b"n,,n=alice,r=r").await?.error_code == ILLEGAL_STATE);
    talk.expect_service().await
}

pub async fn case_18_api_versions_once(address: &str) -> Result<()> {
    let mut talk = Talk::open(address).await?;
    talk.raw.send(&raw::request(18, 127, 1, true, &[1, 1, 0])).await;
    ensure!(talk.receive::<ApiVersionsRequest>(0).await?.error_code == 35);
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("a"))
        .with_client_software_version(text("1"));
    let apis = talk.ask(request.clone(), 3).await?.api_keys;
    for (key, newest) in [(3, 13), (17, 1), (36, 2)] {
        ensure!(apis.iter().any(|api| (api.api_key, api.max_version) == (key, newest)), "API {key}");
    }
    talk.send(request, 3).await?;
    talk.expect_close().await
}

pub async fn case_19_bare_tokens(address: &str) -> Result<()> {
    for mechanism in [Plain, ScramSha256] {
        let mut talk = Talk { bare: true, ..Talk::open(address).await? };
        talk.log_in(mechanism, "alice", &password("alice")).await?;
        talk.expect_service().await?;
    }
    let mut talk = Talk { bare: true, ..Talk::open(address).await? };
    talk.handshake(Plain).await?;
    talk.raw.send(&raw::frame(b"\0alice\0wrong")).await;
    talk.expect_close().await
}

pub async fn case_20_headers(address: &str) -> Result<()> {
    for (mechanism, token) in [
        (Plain, "admin\0alice\0alice-secret"),
        (ScramSha256, "n,a=admin,n=alice,r=r"),
        (ScramSha256, "y,,n=alice,r=r"),
        (ScramSha256, "p=tls-unique,,n=alice,r=r"),
        (ScramSha256, "n,,n=alice,r=r,tokenauth=true"),
    ] {
        Talk::after_handshake(address, mechanism).await?.expect_refusal(token.as_bytes()).await?;
    }
    for (mechanism, token) in [(Plain, "alice\0alice\0alice-secret"), (ScramSha256, "n,a=alice,n=alice,r=r")]
    {
        ensure!(
            Talk::after_handshake(address, mechanism).await?.token(token.as_bytes()).await?.error_code == 0
        );
    }
    Ok(())
}

pub async fn replayed_scram(address: &str) -> Result<()> {
    let recorded = Talk::logged_in(address, ScramSha256, "alice").await?.tokens;
    let mut talk = Talk::after_handshake(address, ScramSha256).await?;
    ensure!(talk.token(&recorded[0]).await?.error_code == 0);
    talk.expect_refusal(&recorded[1]).await.map(drop)
}

pub async fn case_24_no_renewal(address: &str) -> Result<()> {
    let mut talk = Talk::logged_in(address, ScramSha512, "alice").await?;
    let longer_than_the_login = Duration::from_millis(u64::from(SHORT_MS) + 100);
    // A connection that was silent may renew its login late.
    tokio::time::sleep(longer_than_the_login).await;
    let answer = talk.log_in(ScramSha512, "alice", &password("alice")).await?;
    ensure!(answer.session_lifetime_ms == i64::from(SHORT_MS), "{answer:?}");
    tokio::time::sleep(longer_than_the_login).await;
    talk.send(MetadataRequest::default(), 12).await?;
    talk.expect_close().await
}

pub async fn case_25_renewals(address: &str) -> Result<()> {
    let mut talk = Talk::logged_in(address, Plain, "alice").await?;
    ensure!(talk.log_in(Plain, "alice", &password("alice")).await?.session_lifetime_ms == HOUR_MS);
    talk.expect_service().await?;

    for token in ["\0admin\0admin-secret", "\0alice\0wrong"] {
        let mut talk = Talk::logged_in(address, Plain, "alice").await?;
        talk.handshake(Plain).await?;
        talk.expect_refusal(token.as_bytes()).await?;
    }

    let mut talk = Talk::logged_in(address, Plain, "alice").await?;
    talk.handshake(ScramSha256).await?;
    talk.send(authenticate(b"n,,n=alice,r=r"), 2).await?;
    talk.expect_close().await.context("another mechanism")
}

/// For SCRAM-SHA-256, with the password of `secured::password`.
pub fn new_user(user: &str) -> ScramCredentialUpsertion {
    let stretch = Stretch { hash: ScramHash::Sha256, salt: b"salt".to_vec(), iterations: 4096 };
    let salted = stretch.run(&Credentials::new(user, &password(user)));
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt(stretch.salt.into())
        .with_salted_password(Bytes::copy_from_slice(salted.expose()))
}

pub fn deletion(user: &str) -> ScramCredentialDeletion {
    ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(1)
}

pub async fn case_27_bad_changes(address: &str) -> Result<()> {
    let mut talk = Talk::logged_in(address, Plain, "admin").await?;
    let good = new_user("good");
    let named = |name: &str| good.clone().with_name(text(name));
    let upsertions = vec![
        named("few").with_iterations(100),
        named("many").with_iterations(16_385),
        named(""),
        named("odd").with_mechanism(9),
        named("twice"),
        named("twice").with_mechanism(2),
        named("alice"),
        named("good"),
    ];
    let request = AlterUserScramCredentialsRequest::default()
        .with_upsertions(upsertions)
        .with_deletions(vec![deletion("absent"), deletion("alice")]);
    let results = talk.ask(request, 0).await?.results;
    let mut codes: Vec<_> =
        results.iter().map(|result| format!("{}={}", &*result.user, result.error_code)).collect();
    codes.sort();
    ensure!(codes.join(" ") == "=93 absent=91 alice=92 few=93 good=0 many=93 odd=33 twice=92", "{codes:?}");

    let names = ["alice", "few", "good", "good"].map(|name| UserName::default().with_name(text(name)));
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(names.into()));
    let mut told = Vec::new();
    for result in talk.ask(request, 0).await?.results {
        let mut infos: Vec<_> =
            result.credential_infos.iter().map(|info| (info.mechanism, info.iterations)).collect();
        infos.sort();
        told.push(format!("{}={}{infos:?}", &*result.user, result.error_code));
    }
    told.sort();
    ensure!(told.join(" ") == "alice=0[(1, 4096), (2, 4096)] few=91[] good=92[]", "{told:?}");
    Ok(())
}

pub async fn no_delegation_tokens(access: &Access) -> Result<()> {
    let stranger = Talk::open(&access.address(Protocol::Plaintext, 1)).await?;
    let user = Talk::logged_in(&access.address(Protocol::SaslPlaintext, 1), Plain, "admin").await?;
    for (mut talk, code) in [(stranger, 64), (user, 61)] {
        let codes = [
            talk.ask(CreateDelegationTokenRequest::default(), 3).await?.error_code,
            talk.ask(RenewDelegationTokenRequest::default(), 2).await?.error_code,
            talk.ask(ExpireDelegationTokenRequest::default(), 2).await?.error_code,
            talk.ask(DescribeDelegationTokenRequest::default(), 3).await?.error_code,
        ];
        ensure!(codes == [code; 4], "expected {code}, got {codes:?}");
    }
    Ok(())
}

/// The cluster must trust `issuer`.
pub async fn bearer_tokens(address: &str, issuer: &Issuer) -> Result<()> {
    let good = claims("alice");
    let with = |claim: &str, value: Value| {
        let mut claims = good.as_object().cloned().unwrap_or_default();
        claims.insert(claim.to_owned(), value);
        claims.retain(|_, value| !value.is_null());
        issuer.token(&claims.into())
    };
    for token in [issuer.token(&good)?, with("aud", json!("brokers"))?, with("scope", Value::Null)?] {
        let mut talk = Talk::after_handshake(address, OAuthBearer).await?;
        let answer = talk.token(&bearer_message("a=alice", &token)).await?;
        ensure!((1..=HOUR_MS).contains(&answer.session_lifetime_ms), "{token}: {answer:?}");
        talk.expect_service().await?;
    }
    let as_admin = bearer_message("a=admin", &issuer.token(&good)?);
    Talk::after_handshake(address, OAuthBearer).await?.expect_refusal(&as_admin).await?;

    let unsigned = issuer.token_with_header(&json!({"alg": "none"}), &good)?;
    let bad = [
        ("audience", with("aud", json!("other"))?),
        ("no audience", with("aud", Value::Null)?),
        ("issuer", with("iss", json!("other"))?),
        ("expired", with("exp", json!(1_000_000))?),
        ("early", with("nbf", good["exp"].clone())?),
        ("no end", with("exp", Value::Null)?),
        ("no time of issue", with("iat", Value::Null)?),
        ("no user", with("sub", Value::Null)?),
        ("other key", Issuer::new()?.token(&good)?),
        ("unsigned", unsigned.trim_end_matches(|letter| letter != '.').to_owned()),
        ("shared secret", issuer.token_with_header(&json!({"alg": "HS256", "kid": "k"}), &good)?),
        ("path as key id", issuer.token_with_header(&json!({"alg": "ES256", "kid": "../keys.json"}), &good)?),
    ];
    let refusals =
        bad.map(|(flaw, token)| async move { refused_bearer(address, &token).await.context(flaw) });
    futures::future::try_join_all(refusals).await.map(drop)
}

pub async fn refused_bearer(address: &str, token: &str) -> Result<()> {
    let mut talk = Talk::after_handshake(address, OAuthBearer).await?;
    let answer = talk.token(&bearer_message("", token)).await?;
    ensure!(answer.error_code == 0 && answer.auth_bytes == r#"{"status":"invalid_token"}"#, "{answer:?}");
    talk.expect_refusal(&[1]).await.map(drop)
}
