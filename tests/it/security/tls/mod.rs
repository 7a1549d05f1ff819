//! SSL listeners of real processes.

mod changes;
mod strangers;

use std::time::{Duration, SystemTime};

use anyhow::Result;
use common::security::authority::{Authority, Holder};
use kagami_tests::eventually::eventually;
use kagami_tests::secured::tls::{self, LIMIT, client, showing, visit};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};
use kagami_tests::transactional::batch_of;
use protocol::record_batch::BatchBuilder;

use super::{await_line, format, start};

async fn await_log(secured: &Secured, words: &str) -> Result<()> {
    await_line(secured, 1, words).await
}

#[tokio::test]
async fn case_01_records_pass_ssl_listeners_unchanged_and_a_controller_speaks_tls() -> Result<()> {
    let (_room, mut secured) = format(SecuredSpec::new(1, 1)).await?;
    let controller = secured.cluster.controllers()[0];
    secured.cluster.set_properties(controller, &[("listener.security.protocol.map", "CONTROLLER:SSL")])?;
    secured.launch().await?;
    visit(&client(&showing(&secured, None)?)?, &secured.cluster.controller_address(controller)).await?;

    let mut alice = secured.client(Protocol::Ssl, "alice")?;
    alice.create_topic("orders", 1, 1, &[]).await?;
    let values: Vec<String> = (0..900).map(|number| format!("{number:04}").repeat(250)).collect();
    let batch = batch_of(BatchBuilder::new(), &values);
    assert_eq!(alice.produce("orders", 0, batch.clone()).await?.error_code, 0);
    for protocol in [Protocol::Ssl, Protocol::SaslSsl] {
        let fetched = secured.client(protocol, "bob")?.fetch("orders", 0, 0, false).await?;
        // The broker writes offset and epoch into the first bytes.
        assert!(fetched.records[16..] == batch[16..], "{protocol:?}");
    }
    Ok(())
}

#[tokio::test]
async fn case_02_case_05_and_case_09_old_protocols_are_refused_and_certificates_give_names() -> Result<()> {
    let (_room, secured) = start(tls::spec()).await?;
    tls::case_02_tls_1_1_gets_the_alert_protocol_version(&secured).await?;
    tls::case_05_and_case_09_certificates_give_names(&secured).await
}

#[tokio::test]
async fn case_04_a_bad_certificate_gets_an_alert_and_the_log_names_the_cure() -> Result<()> {
    let (_room, secured) =
        start(SecuredSpec::new(1, 1).with("ssl.principal.mapping.rules", "RULE:CN=a/a/")).await?;
    let expired = Holder { not_after: SystemTime::now() - Duration::from_secs(60), ..Holder::client("a") };
    for (issued, seen, cure) in [
        (None, "CertificateRequired", "Give the peer a keystore"),
        (Some(secured.authority.issue(&expired)?), "CertificateExpired", "Renew that certificate"),
        (
            Some(Authority::create("foreign", 1)?.issue(&Holder::client("a"))?),
            "UnknownCA",
            "Add the peer's CA",
        ),
        // As in Kafka, a subject that fits no rule gets no alert.
        (Some(secured.authority.issue(&Holder::client("b"))?), "", "no rule of ssl.principal.mapping.rules"),
    ] {
        let stranger = client(&showing(&secured, issued)?)?;
        // The broker waits only a second for a client to take the alert.
        eventually(cure, LIMIT, || async {
            let error = visit(&stranger, &secured.address(Protocol::Ssl, 1)).await.expect_err(cure);
            if error.to_string().contains(seen) { Ok(Some(())) } else { Err(error) }
        })
        .await?;
        await_log(&secured, cure).await?;
    }
    Ok(())
}

#[tokio::test]
async fn case_07_an_empty_algorithm_skips_the_host_name_but_never_the_chain() -> Result<()> {
    let (_room, mut secured) = format(SecuredSpec::new(1, 1)).await?;
    secured.issue("server.pem", &Holder::server(secured.host(), &["elsewhere.example"]))?;
    secured.launch().await?;
    let (address, mut settings) =
        (secured.address(Protocol::Ssl, 1), secured.settings(Protocol::Ssl, "alice")?);
    assert!(visit(&client(&settings)?, &address).await.unwrap_err().to_string().contains("subjectAltName"));
    settings.insert("ssl.endpoint.identification.algorithm".into(), String::new());
    visit(&client(&settings)?, &address).await?;
    settings
        .insert("ssl.truststore.certificates".into(), Authority::create("foreign", 1)?.certificate().into());
    assert!(visit(&client(&settings)?, &address).await.unwrap_err().to_string().contains("no trusted CA"));
    Ok(())
}
