//! Stores change while the broker runs.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use common::network::Stream;
use common::security::authority::{Authority, Holder};
use kagami_tests::eventually::eventually;
use kagami_tests::secured::tls::{
    self, KEYSTORE, LIMIT, ask_versions, await_served, client, serves, set_as, set_file, showing, visit,
};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};

use super::{await_log, format, start};

const TRUSTSTORE: &str = "listener.name.ssl.ssl.truststore.location";

fn restart(secured: &mut Secured, changes: &[(&str, &str)]) -> Result<()> {
    secured.cluster.stop(1)?;
    secured.cluster.set_properties(1, changes)?;
    secured.cluster.start_node(1)
}

async fn await_warning(secured: &Secured, words: &str, is_wanted: bool) -> Result<()> {
    eventually(words, LIMIT, || async {
        let told = secured.kagami("admin", &["status", "-o", "json"]).await?;
        ensure!(told.output.contains("findings") && told.output.contains(words) == is_wanted, "{told:?}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn case_10_and_case_11_a_new_certificate_needs_the_old_names_and_outlives_a_restart() -> Result<()> {
    let (_room, mut secured) = start(tls::spec().with("ssl.reload.interval.ms", "3600000")).await?;
    tls::case_10_and_case_11_a_certificate_changes(&secured).await?;
    restart(&mut secured, &[("ssl.allow.dn.changes", "true")])?;
    await_served(&secured, "renewed.pem").await?;
    assert_eq!(set_file(&secured, KEYSTORE, "renamed.pem").await?, (0, String::new()));
    await_served(&secured, "renamed.pem").await?;

    // Without its newer store, a starting broker must not fall back to the store of its file.
    std::fs::rename(secured.path("renamed.pem"), secured.path("away.pem"))?;
    restart(&mut secured, &[("ssl.allow.dn.changes", "false"), ("ssl.reload.interval.ms", "50")])?;
    await_log(&secured, "the new certificates are not in use").await?;
    assert!(serves(&secured, "server.pem").await.is_err());
    std::fs::rename(secured.path("away.pem"), secured.path("renamed.pem"))?;
    await_served(&secured, "renamed.pem").await
}

#[tokio::test]
async fn a_key_from_a_request_is_opened_by_the_broker() -> Result<()> {
    let (_room, secured) = start(SecuredSpec::new(1, 1)).await?;
    let new = secured.authority.issue(&Holder::server("broker", &[secured.host()]))?;
    secured.write("new.pem", &new.certificate)?;
    let set = |name: &str, value: &str| {
        kagami_tests::rights::requests::set_config(
            4,
            "1",
            &format!("listener.name.ssl.ssl.keystore.{name}"),
            value,
        )
    };
    let mut request = set("location", "");
    for mut more in [set("key", &new.key), set("certificate.chain", &new.certificate)] {
        request.resources[0].configs.append(&mut more.resources[0].configs);
    }
    let answer = secured.connect(Protocol::Ssl, "admin", 1).await?.ask(request).await?;
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
    await_served(&secured, "new.pem").await
}

#[tokio::test]
async fn the_broker_follows_its_files_but_keeps_the_old_pair_while_key_and_chain_differ() -> Result<()> {
    let (_room, secured) = start(SecuredSpec::new(1, 1).with("ssl.reload.interval.ms", "50")).await?;
    std::fs::copy(secured.path("server.pem"), secured.path("first.pem"))?;
    let issue = || secured.authority.issue(&Holder::server("broker", &[secured.host()]));
    secured.write("server.pem", &(issue()?.key + &issue()?.certificate))?;
    await_log(&secured, "does not belong to the first certificate").await?;
    assert!(serves(&secured, "first.pem").await?);
    await_warning(&secured, "broker 1: a reload has failed", true).await?;
    secured.write("server.pem", &issue()?.keystore())?;
    await_served(&secured, "server.pem").await?;
    await_warning(&secured, "node_files_not_loaded", false).await?;

    // The metric follows the certificate that is in use.
    let not_after = std::time::UNIX_EPOCH + std::time::Duration::from_secs(4_000_000_000);
    let renewed = Holder { not_after, ..Holder::server("broker", &[secured.host()]) };
    secured.write("server.pem", &secured.authority.issue(&renewed)?.keystore())?;
    await_served(&secured, "server.pem").await?;
    let page = kagami_tests::http::get(&secured.cluster.metrics_address(1), "/metrics").await?.body;
    assert!(
        page.contains("kagami_certificate_expiry_timestamp_seconds{listener=\"SSL\"} 4000000000\n"),
        "{page}"
    );
    Ok(())
}

#[tokio::test]
async fn case_12_a_session_does_not_outlive_the_truststore() -> Result<()> {
    let (_room, mut secured) = format(SecuredSpec::new(1, 1).with(TRUSTSTORE, "@KEYS@/both.pem")).await?;
    let leaving = Authority::create("leaving", 1)?;
    secured.write("both.pem", &[secured.authority.certificate(), leaving.certificate()].concat())?;
    secured.launch().await?;
    let (address, mut visitors) = (secured.address(Protocol::Ssl, 1), Vec::new());
    for version in ["TLSv1.2", "TLSv1.3"] {
        let mut settings = showing(&secured, Some(leaving.issue(&Holder::client("eve"))?))?;
        settings.insert("ssl.enabled.protocols".into(), version.into());
        let eve = client(&settings)?;
        let first = visit(&eve, &address).await?;
        assert!(
            matches!(visit(&eve, &address).await?, Stream::Tls(second) if second.is_resumed()),
            "{version}"
        );
        visitors.push((eve, first));
    }
    assert_eq!(set_file(&secured, TRUSTSTORE, "ca.pem").await?, (0, String::new()));
    await_log(&secured, "new certificates are in use").await?;
    for (eve, mut first) in visitors {
        assert!(visit(&eve, &address).await.is_err());
        ask_versions(&mut first).await?;
    }
    await_served(&secured, "server.pem").await
}

#[tokio::test]
async fn the_listener_between_brokers_changes_its_ca_only_in_safe_steps() -> Result<()> {
    let (_room, secured) = start(SecuredSpec::new(1, 1).between_brokers(Protocol::Ssl)).await?;
    let next = Authority::create("next", 1)?;
    secured.write("next-ca.pem", next.certificate())?;
    secured.write("both.pem", &[secured.authority.certificate(), next.certificate()].concat())?;
    secured.write("next.pem", &next.issue(&Holder::server("broker", &[secured.host()]))?.keystore())?;
    let steps = [(TRUSTSTORE, "both.pem"), (KEYSTORE, "next.pem"), (TRUSTSTORE, "next-ca.pem")];
    for (key, file) in &steps[1..] {
        let (code, text) = set_file(&secured, key, file).await?;
        assert!(code == 42 && text.contains("could not connect to each other"), "{file}: {code} {text}");
    }
    for (key, file) in steps {
        eventually(file, LIMIT, || async { Ok((set_file(&secured, key, file).await?.0 == 0).then_some(())) })
            .await?;
    }
    Ok(())
}

#[tokio::test]
async fn threat_keys_that_name_files_or_classes() -> Result<()> {
    let (_room, secured) = start(tls::spec()).await?;
    let private = secured.write("canary", "canary")?.display().to_string();
    for path in
        [&private, "/canary/absent", "/dev/zero", "/", "${file:/canary}", "https://canary.example/", ""]
    {
        assert_eq!(set_as(&secured, "bob", KEYSTORE, path).await?.0, 31, "{path}");
        let (code, text) = set_as(&secured, "admin", KEYSTORE, path).await?;
        assert!(code == 42 && text.contains(KEYSTORE) && !text.contains("canary"), "{path}: {code} {text}");
    }
    for key in [
        "principal.builder.class",
        "listener.name.ssl.ssl.engine.factory.class",
        "listener.name.sasl_ssl.plain.sasl.server.callback.handler.class",
        "listener.name.sasl_ssl.plain.sasl.jaas.config",
        "sasl.oauthbearer.jwks.endpoint.url",
        "listener.name.ssl.ssl.client.auth",
        "listener.name.plaintext.ssl.keystore.location",
        "ssl.keystore.location",
        "quorum.ssl.truststore.location",
        "secret.keys.file",
    ] {
        assert!(matches!(set_as(&secured, "admin", key, "none").await?.0, 40 | 42), "{key}");
    }
    assert!(serves(&secured, "server.pem").await?);
    Ok(())
}

#[tokio::test]
async fn a_certificate_outside_its_time_is_refused_and_an_old_certificate_gives_a_warning() -> Result<()> {
    let (_room, secured) = start(SecuredSpec::new(1, 1).with("ssl.reload.interval.ms", "50")).await?;
    let (now, day) = (SystemTime::now(), Duration::from_secs(24 * 3600));
    let valid = |not_before, not_after| Holder {
        not_before,
        not_after,
        ..Holder::server("broker", &[secured.host()])
    };
    for holder in [valid(now - 2 * day, now - day), valid(now + day, now + 2 * day)] {
        secured.issue("new.pem", &holder)?;
        let (code, text) = set_file(&secured, KEYSTORE, "new.pem").await?;
        assert!(code == 42 && text.contains("Check its dates"), "{code} {text}");
    }
    assert!(!secured.cluster.log(1).contains("needs renewal"));
    secured.issue("server.pem", &valid(now - 20 * day, now + day))?;
    await_log(&secured, "needs renewal").await
}

#[tokio::test]
async fn a_separate_key_serves_listeners_and_the_quorum_and_is_reloaded_with_its_certificate() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with_quorum_tls().with("ssl.reload.interval.ms", "50");
    let (_room, mut secured) = format(spec).await?;
    for (prefix, name) in [("", "server"), ("quorum.", "quorum-1")] {
        let both = std::fs::read_to_string(secured.path(&format!("{name}.pem")))?;
        let (key, certificate) = both.split_at(both.find("-----BEGIN CERTIFICATE").expect("a certificate"));
        for (config, ending, text) in [("key.location", "key", key), ("location", "crt", certificate)] {
            let path = secured.write(&format!("{name}.{ending}"), text)?.display().to_string();
            let config = format!("{prefix}ssl.keystore.{config}");
            secured.cluster.set_properties(1, &[(config.as_str(), path.as_str())])?;
        }
    }
    secured.launch().await?;
    await_served(&secured, "server.crt").await?;

    let new = secured.authority.issue(&Holder::server("broker", &[secured.host()]))?;
    secured.write("server.crt", &new.certificate)?;
    await_log(&secured, "does not belong to the first certificate").await?;
    assert!(serves(&secured, "server.pem").await?);
    secured.write("server.key", &new.key)?;
    await_served(&secured, "server.crt").await
}
