//! The tables `[authentication.*]` of the standby's file.

use anyhow::{Result, ensure};
use common::config::Properties;
use common::metadata::access::GapCause;
use common::security::acl::{Acl, Operation, Resource};
use common::security::authority::{Authority, Holder};
use common::security::sasl::Jaas;
use kagami_mirror::compatibility::access::admission::Admission;
use kagami_mirror::compatibility::access::clients::{Comparison, Side, indexed};
use kagami_mirror::compatibility::access::users::Topics;
use kagami_tests::client::Client;
use kagami_tests::eventually::eventually;
use kagami_tests::login::{Issuer, claims};
use kagami_tests::ports;
use kagami_tests::secured::{ClientSettings, dialer_of, jaas};
use kagami_tests::web::Web;
use serde_json::json;

use super::trial::start;
use super::{LIMIT, RENDER, Workstation};

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// The company's CA and token server, which hand out any name.
struct Company {
    authority: Authority,
    tokens: Web,
}

impl Company {
    /// The keys of an application that authenticates in this way.
    fn client(&self, station: &Workstation, way: &str, name: &str) -> Result<ClientSettings> {
        let mut keys = vec![
            ("security.protocol", if way == "certificate" { "SSL" } else { "SASL_SSL" }.to_owned()),
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.certificates", station.read("berlin-trial/ca.pem")?),
        ];
        match way {
            "certificate" => {
                let issued = self.authority.issue(&Holder::client(name))?;
                keys.extend([
                    ("ssl.keystore.type", "PEM".to_owned()),
                    ("ssl.keystore.key", issued.key),
                    ("ssl.keystore.certificate.chain", issued.certificate),
                ]);
            }
            "PLAIN" => keys.extend([
                ("sasl.mechanism", way.to_owned()),
                ("sasl.jaas.config", jaas(way, name, "canary")),
            ]),
            _ => keys.extend([
                ("sasl.mechanism", way.to_owned()),
                ("sasl.oauthbearer.token.endpoint.url", self.tokens.url.clone()),
                (
                    "sasl.jaas.config",
                    format!("{} required clientId=a clientSecret=b scope={name};", Jaas::OAUTH),
                ),
            ]),
        }
        Ok(keys.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }
}

#[tokio::test]
async fn applications_use_certificates_plain_and_tokens_and_none_becomes_a_node_or_the_administrator()
-> Result<()> {
    let (host, issuer) = (ports::cluster_host(), Issuer::new()?);
    let station = Workstation::new(&[&host], &[&host])?;
    station.append(
        "berlin.toml",
        &format!(
            "'super.users' = 'User:shop'\n[authentication.plain]\nusers = 'users.jaas'\n\
             [authentication.certificates]\nca = 'company.pem'\n\
             mapping_rules = 'RULE:^CN=(shop|kagami-admin)$/$1/,DEFAULT'\n\
             [authentication.oauth]\njwks_url = 'file:{}'\nissuer = 'tests'\naudience = 'brokers'",
            issuer.key_set().display()
        ),
    )?;
    let tokens = Web::start("http", move |_, body| {
        let token = issuer.token(&claims(body.rsplit("scope=").next().unwrap_or_default()))?;
        Ok((200, json!({"access_token": token, "expires_in": 600}).to_string()))
    });
    let company = Company { authority: Authority::create("company", 2)?, tokens: tokens.await? };
    station.append("company.pem", company.authority.certificate())?;
    station.append(
        "users.jaas",
        &format!("{PLAIN_MODULE} required user_shop=canary \\\n user_kagami-admin=canary;"),
    )?;
    let (_up, _) = start(&station, "--port 19400").await?;
    let [sasl, between_brokers, certificates] = [19400, 19401, 19403].map(|port| format!("{host}:{port}"));

    // Only the super user `shop` may create a topic, so each success also shows the client's name.
    for (way, address) in [("certificate", &certificates), ("PLAIN", &sasl), ("OAUTHBEARER", &sasl)] {
        let dialer = dialer_of(&company.client(&station, way, "shop")?)?;
        Client::with_dialer(address, dialer).create_topic(way, 1, 1, &[]).await?;
    }
    for (way, name, address, logged) in [
        ("certificate", "broker-1", &certificates, "CN=broker-1"),
        ("certificate", "kagami-admin", &certificates, "kagami-admin"),
        ("certificate", "broker-1", &between_brokers, "INTERNAL"),
        ("PLAIN", "kagami-admin", &sasl, "invalid username or password"),
        ("OAUTHBEARER", "kagami-admin", &sasl, "the token's user is in authorizer.reserved.principals"),
    ] {
        let dialer = dialer_of(&company.client(&station, way, name)?)?;
        ensure!(dialer.connect(address).await.is_err(), "{address} accepts {name} with {way}");
        let is_logged = || async {
            let log = station.read("berlin-trial/broker-1/log")?;
            ensure!(
                log.lines().any(|line| line.contains("security.refused") && line.contains(logged)),
                "{log}"
            );
            Ok(Some(()))
        };
        eventually(&format!("the broker refuses {name} with {way}"), LIMIT, is_logged).await?;
    }
    station.expect("kagami topic list --cluster berlin-trial", 0, "OAUTHBEARER").await
}

#[tokio::test]
async fn only_the_brokers_get_the_plain_users_and_no_output_shows_a_password() -> Result<()> {
    let station = Workstation::new(&["c1.invalid"], &["b1.invalid"])?;
    station.run(RENDER).await?;
    let controller = station.checksums("berlin/controller-101").await?;
    station.append("berlin.toml", "[authentication.plain]\nusers = 'users.jaas'")?;
    station.expect(RENDER, 2, "`users` in [authentication.plain]: cannot read").await?;
    for (entry, code, says) in [
        ("shop=canary".to_owned(), 2, "must hold one entry"),
        (format!("{PLAIN_MODULE} required user_shop=\"${{env:canary}}\";"), 2, "does not replace"),
        (
            format!("{PLAIN_MODULE} required username=kafka password=its-own user_shop=canary;"),
            0,
            "Wrote 1 file",
        ),
    ] {
        std::fs::write(station.path("users.jaas"), entry)?;
        station
            .expect(&format!("{RENDER} >said 2>&1 || code=$?; cat said; exit ${{code:-0}}"), code, says)
            .await?;
        station.run("! grep canary said").await?;
    }
    let broker = station.read("berlin/broker-1/broker.properties")?;
    ensure!(broker.contains("canary") && !broker.contains("its-own"), "{broker}");
    assert_eq!(station.checksums("berlin/controller-101").await?, controller);
    Ok(())
}

#[tokio::test]
async fn the_table_for_oauth_ends_the_doubt_about_a_client_with_a_token() -> Result<()> {
    let kafka = Admission::of_file(&Properties::parse(
        "listeners=SASL_SSL://k:1\nsasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.sub.claim.name=client_id",
    )?);
    let acls = indexed([Acl::allow("User:shop", Operation::Read, Resource::Topic("orders"))]);
    let station = Workstation::new(&["c1.invalid"], &["b1.invalid"])?;
    let table =
        "[authentication.oauth]\njwks_url = 'file:/etc/keys.json'\nissuer = 'company'\naudience = 'kafka'";
    for (lines, expected) in [
        ("", Some(GapCause::OtherUser)),
        (table, Some(GapCause::SubjectClaim)),
        ("subject_claim = 'client_id'", None),
    ] {
        station.append("berlin.toml", lines)?;
        station.run(RENDER).await?;
        let standby =
            Admission::of_file(&Properties::parse(&station.read("berlin/broker-1/broker.properties")?)?);
        let comparison = Comparison {
            from: Side { admission: &kafka, scram_users: None, acls: Some(&acls) },
            to: Side { admission: &standby, scram_users: None, acls: Some(&acls) },
            topics: &Topics::from(["orders".into()]),
            configs: &Default::default(),
            mirror_principal: "User:mirror",
            is_carried: &|_: &Acl| true,
        };
        let causes = Vec::from_iter(comparison.gaps_of_standby().iter().map(|gap| gap.cause));
        assert_eq!(causes, Vec::from_iter(expected), "after {lines:?}");
    }
    Ok(())
}
