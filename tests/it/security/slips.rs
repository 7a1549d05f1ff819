//! An operator types the wrong thing. No door opens, and the message names the cure.

use anyhow::Result;
use common::config::{BrokerConfig, ConfigError, Properties};
use common::security::acl::Operation::Read;
use common::security::acl::{Acl, Pattern, Resource};
use kagami_tests::acls::{self, kagami, small_cluster};
use kagami_tests::secured::Secured;

use super::{format, start};

fn warnings_of(line: &str) -> Result<String, ConfigError> {
    let file = format!(
        "node.id=1\nlog.dirs=/data\ncontroller.quorum.voters=9@127.0.0.1:1\nlisteners=PLAINTEXT://h:1,OUT://h:2\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUT:SSL\n\
         ssl.keystore.location=/k\nssl.truststore.location=/t\n{line}"
    );
    let (_, warnings) = BrokerConfig::from_properties(&Properties::parse(&file).unwrap())?;
    Ok(warnings.iter().map(ToString::to_string).collect())
}

async fn is_refused(here: &Secured, user: &str, line: &str, words: &str) -> Result<()> {
    let outcome = here.kagami(user, &line.split(' ').collect::<Vec<_>>()).await?;
    assert!(outcome.code != 0 && outcome.errors.contains(words), "{line}: {outcome:?}");
    Ok(())
}

#[test]
fn threat_a_mistyped_security_key_stops_the_start() {
    for (line, cure) in [
        ("authoriser.class.name=x", "write authorizer.class.name"),
        ("allow.everyone.if.no.acl.fuond=false", "write allow.everyone.if.no.acl.found"),
        ("quorum.tls.mode=required", "write quorum.ssl.mode"),
        ("mirror.source.allowed.host=a", "write mirror.source.allowed.hosts"),
        ("ssl.key.pasword=canary", "write ssl.key.password"),
        (
            "listener.name.out.plain.sasl.jaas.config=M required user_a=\"${env:canary}\";",
            "no config providers",
        ),
        ("ssl.client.authentication=required", "spelling"),
        ("listeners.name.out.ssl.client.auth=required", "spelling"),
        ("listener.name.OUT.ssl.client.auth=required", "lower case"),
        ("listener.name.ssl.client.auth=required", "a whole key"),
        ("listener.name.ssl.ssl.client.auth=required", "Set listener.name.out.ssl.client.auth"),
        ("listener.name.out.authorizer.class.name=x", "all listeners"),
    ] {
        let error = warnings_of(line).expect_err(line).to_string();
        assert!(error.contains(cure) && !error.contains("canary"), "{line}: {error}");
    }
    for (line, words) in [
        ("zookeeper.ssl.protocol=TLS", "ignored"),
        ("sasl.mechanism=PLAIN", "ignored"),
        ("ssl.keystore.filename=broker.jks", "ignored"),
        ("listener.name.other.ssl.client.auth=required\nssl.client.auth=none", "no listener other"),
        ("super.users=user:admin", "capital U"),
    ] {
        assert!(warnings_of(line).expect(line).contains(words), "{line}");
    }
    assert_eq!(warnings_of("listener.name.out.ssl.client.auth=required"), Ok(String::new()));
}

#[tokio::test]
async fn threat_a_controller_without_an_authorizer_opens_no_broker() -> Result<()> {
    let (_slots, mut here) = format(small_cluster()).await?;
    let controller = here.cluster.controllers()[0];
    here.cluster.set_properties(controller, &[("authorizer.class.name", "-"), ("super.users", "-")])?;
    here.launch().await?;
    let create = "topic create --topic orders --partitions 1 --replication-factor 1";
    is_refused(&here, "alice", create, "TOPIC_AUTHORIZATION_FAILED").await?;
    kagami(&here, create).await.map(drop)
}

#[tokio::test]
async fn commands_refuse_what_the_operator_cannot_mean() -> Result<()> {
    let (_slots, here) = start(small_cluster()).await?;
    let pay = Resource::Topic("pay");
    let all = [
        Acl { pattern: Pattern::Prefixed, ..Acl::allow("User:*", Read, pay) },
        Acl::deny("User:bob", Read, pay),
    ];
    acls::set(&here, &all).await?;
    let file = here.write("no-protocol.properties", "sasl.mechanism=PLAIN")?.display().to_string();
    let create = format!("mirror create --mirror m --source h:1 --mirror-config {file}");
    for (line, cure) in [
        ("acl remove --principal User:bob", "--permission deny"),
        ("acl remove --topic pay --permission allow", "--pattern literal"),
        ("acl add --principal user:bob --operation read --topic pay", "capital U"),
        ("acl add --principal User:a,User:b --operation read --topic pay", "one principal"),
        ("acl add --principal User:bob --operation read --topic pay*", "--pattern prefixed"),
        (create.as_str(), "no security.protocol"),
    ] {
        is_refused(&here, "admin", line, cure).await?;
    }
    let list = ["topic", "list", "--bootstrap-server", "h:1", "--command-config", &file];
    assert!(here.cluster.kagami(&list)?.2.contains("no security.protocol"));
    kagami(&here, "acl remove --principal User:bob --permission deny").await?;
    acls::await_exactly(&here, &all[..1]).await
}
