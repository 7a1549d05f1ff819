//! Amazon MSK's IAM login, against mocks of MSK, of STS and of a container's credentials.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use common::security::sasl::Jaas;
use common::security::sasl::iam::{AwsKeys, bearer_token, payload};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::msk::{Keys, Msk, REGION, fields_of_token};
use super::{Operator, mirroring_cluster, outlives_its_credentials, restart_with, waits_for_its_issuer};
use crate::interop::note;
use crate::secured::mirror::SecuredMirror;
use crate::secured::{Protocol, Secured, SecuredSpec};
use crate::web::Web;

const PACKAGE: &str = "software.amazon.msk.auth.iam";
const HOSTS: &str = "mirror.source.aws.hosts";

/// The expected values are the output of `AWS4SignedPayloadGenerator` in aws-msk-iam-auth 2.3.2, for these keys.
fn signatures_equal_those_of_amazons_library() -> Result<()> {
    let now = humantime::parse_rfc3339("2026-12-29T01:47:02Z")?.duration_since(UNIX_EPOCH)?;
    let host = "b-1.orders.abc123.c2.kafka.eu-central-1.amazonaws.com";
    let secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".into();
    let lasting = AwsKeys { id: "AKIDEXAMPLE".to_owned(), secret, session_token: None };
    let of_session = AwsKeys { session_token: Some("a/session+token==".into()), ..lasting.clone() };
    let mut expected = json!({
        "version": "2020_10_22",
        "host": host,
        "action": "kafka-cluster:Connect",
        "x-amz-algorithm": "AWS4-HMAC-SHA256",
        "x-amz-credential": "AKIDEXAMPLE/20261229/eu-central-1/kafka-cluster/aws4_request",
        "x-amz-date": "20261229T014702Z",
        "x-amz-expires": "900",
        "x-amz-signedheaders": "host",
    });
    for (keys, signature) in [
        (&lasting, "0833fabbb9a0b9035489ab72e00980532e0638b400d04fd87ddc9f074a759db4"),
        (&of_session, "8bfc33f5f5ce7551d826dfd1e70717410b46186236a79c580bf1175140780ad9"),
    ] {
        let ours: Value = serde_json::from_slice(&payload(keys, host, REGION, now).unwrap_or_default())?;
        expected["user-agent"] = ours["user-agent"].clone();
        expected["x-amz-signature"] = signature.into();
        if let Some(token) = &keys.session_token {
            expected["x-amz-security-token"] = token.expose().into();
        }
        ensure!(ours == expected, "{ours}");
    }
    let ours = fields_of_token(bearer_token(&of_session, REGION, now).unwrap_or_default().expose())?;
    ensure!(
        ours["x-amz-signature"] == "351fe91308b18d39e85e97ff316699c172ccd7aabd24b9ca9b2e7548d14fcdbc",
        "{ours:?}"
    );
    Ok(())
}

/// As MSK documents it, but without TLS.
fn client_file(options: &str) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config={} required {options};\n\
         sasl.client.callback.handler.class={PACKAGE}.IAMClientCallbackHandler\n",
        Jaas::IAM
    )
}

fn container_credentials(_: &str, _: &str) -> Result<(u16, String)> {
    let Keys { id, secret, token, end } = Keys::new("CONTAINER", 8);
    Ok((
        200,
        json!({"AccessKeyId": id, "SecretAccessKey": secret, "Token": token, "Expiration": end}).to_string(),
    ))
}

/// The keys of the role tell which keys have assumed it.
fn sts(head: &str, _: &str) -> Result<(u16, String)> {
    let kind = if head.contains("Credential=AKIAOFTHEMIRROR") { "ROLEOFMIRROR" } else { "ROLEOFMACHINE" };
    let Keys { id, secret, token, end } = Keys::new(kind, 3600);
    let answer = format!(
        "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>{id}</AccessKeyId>\
         <SecretAccessKey>{secret}</SecretAccessKey><SessionToken>{token}</SessionToken>\
         <Expiration>{end}</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"
    );
    Ok((200, answer))
}

/// The mocks have addresses and no common domain, so the advice cannot know the advertised one.
async fn a_backup_follows_its_advice(operator: Operator<'_>, advertised: &str) -> Result<()> {
    let (store, data) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (store, data, address) = (store.path().display(), data.path().display(), operator.address);
    let line = format!("backup run --once --to {store} --directory {data} --bootstrap-server {address}");
    let refused = operator.kagami(&format!("{line} --from")).await?;
    let advice =
        refused.errors.split_once(" Add --override ").and_then(|(_, rest)| rest.split_whitespace().next());
    let advice = advice.with_context(|| format!("{refused:?}"))?.trim_matches(['\'', '.']);
    operator
        .kagami(&format!("{line} --override {advice},{advertised} --from"))
        .await?
        .success("backup run")
        .map(drop)
}

pub async fn run() -> Result<()> {
    signatures_equal_those_of_amazons_library()?;
    let mut source = Secured::start(SecuredSpec::new(1, 1)).await?;
    let behind = source.bootstrap(Protocol::Plaintext);
    let (first, advertised) = (Msk::start(behind.clone()).await?, Msk::start(behind).await?);
    let others = [Protocol::Ssl, Protocol::SaslPlaintext, Protocol::SaslSsl]
        .map(|protocol| format!(",{}://{}", protocol.name(), source.bootstrap(protocol)));
    let listeners = format!("PLAINTEXT://{}{}", advertised.address, others.concat());
    restart_with(&mut source, &[("advertised.listeners", &listeners)]).await?;

    let (container, sts) = (Web::start("http", container_credentials).await?, Web::start("http", sts).await?);
    let (profiles, Keys { id, secret, token, .. }) = (NamedTempFile::new()?, Keys::new("PROFILE", 3600));
    let profile =
        format!("[dr]\naws_access_key_id={id}\naws_secret_access_key={secret}\naws_session_token={token}\n");
    std::fs::write(&profiles, profile)?;
    let variables = vec![
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", container.url.clone()),
        ("AWS_ENDPOINT_URL_STS", sts.url.clone()),
        ("AWS_SHARED_CREDENTIALS_FILE", profiles.path().display().to_string()),
        ("AWS_CONFIG_FILE", "/dev/null".to_owned()),
        ("AWS_REGION", REGION.to_owned()),
    ];
    // The way to the broker's own identity needs no place in this list.
    let both = format!("{},{}", first.host, advertised.host);
    let mut here =
        Secured::start(mirroring_cluster(&variables).with("mirror.source.allowed.hosts", &both)).await?;
    let (address, file) = (first.address.as_str(), client_file(""));
    let role = "awsRoleArn=\"arn:aws:iam::123456789012:role/mirror\" awsStsRegion=eu-central-1";
    let with_own_keys =
        client_file(&format!("{role} awsRoleAccessKeyId=AKIAOFTHEMIRROR00000 awsRoleSecretAccessKey=s"));

    for listed in [first.host.as_str(), &both] {
        let mirror = SecuredMirror { source: &source, here: &here, name: "refused" };
        let operator = Operator { mirror, address, file: &file, variables: &variables };
        operator.is_refused(&[HOSTS]).await?;
        Operator { file: &with_own_keys, ..operator }.is_refused(&["mirror.source.allowed.hosts"]).await?;
        ensure!(advertised.keys_seen("") + sts.asked() == 0, "a host outside the lists has seen a signature");
        restart_with(&mut here, &[(HOSTS, listed)]).await?;
    }
    note("the broker's identity goes only to listed hosts, whoever names them");

    let mirror = SecuredMirror { source: &source, here: &here, name: "container" };
    let operator = Operator { mirror, address, file: &file, variables: &variables };
    operator.lists_and_mirrors().await?;
    Box::pin(a_backup_follows_its_advice(operator, &advertised.host)).await?;
    outlives_its_credentials(mirror, || advertised.keys_seen("CONTAINER")).await?;
    container.set_away(true);
    waits_for_its_issuer(mirror).await?;
    container.set_away(false);
    mirror.copies().await?;
    note("the mirror outlives its keys and an outage of their issuer");

    let handler = format!("{PACKAGE}.IAMOAuthBearerLoginCallbackHandler");
    let as_bearer = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config={} required awsProfileName=dr;\n\
         sasl.login.callback.handler.class={handler}\nsasl.client.callback.handler.class={handler}\n",
        Jaas::OAUTH
    );
    for (name, file) in
        [("PROFILE", as_bearer), ("ROLEOFMACHINE", client_file(&format!("{role} awsProfileName=dr")))]
    {
        Operator { mirror: SecuredMirror { name, ..mirror }, file: &file, ..operator }
            .lists_and_mirrors()
            .await?;
        ensure!(advertised.keys_seen(name) > 0, "no key of {name} has logged in");
    }

    restart_with(&mut here, &[(HOSTS, ""), ("mirror.source.allowed.hosts", "")]).await?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "ROLEOFMIRROR" };
    Operator { mirror, address, file: &with_own_keys, variables: &variables }.lists_and_mirrors().await?;
    ensure!(advertised.keys_seen(mirror.name) > 0, "the mirror's own keys have assumed no role");
    Ok(())
}
