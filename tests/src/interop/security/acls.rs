//! Kafka's admin client, `kafka-acls` and franz-go on our clusters and on Kafka, and a mirror that copies Kafka's ACLs.

use anyhow::{Result, ensure};
use common::security::acl::{Acl, Operation, Pattern, Resource};

use super::stock::{Job, Stock};
use crate::acls::{self, SASL, small_cluster};
use crate::foreign::{java, kafka_tool};
use crate::interop::note;
use crate::secured::{Access, Secured, SecuredKafka, SecuredSpec};

const DENIED: &str = "TopicAuthorizationException";

pub async fn run() -> Result<()> {
    let open = || small_cluster().with("allow.everyone.if.no.acl.found", "true");
    let (kafka, open, closed, without) = tokio::try_join!(
        SecuredKafka::start(open()),
        Secured::start(open()),
        Secured::start(small_cluster()),
        Secured::start(SecuredSpec::new(1, 1)),
    )?;
    same_as_kafka([&kafka.access, &open.access, &closed.access, &without.access]).await?;
    stock_tool(&closed).await?;
    franz_go(&closed).await?;
    copied_from(&kafka, &closed).await
}

async fn same_as_kafka(clusters: [&Access; 4]) -> Result<()> {
    let mut arguments = Vec::new();
    for cluster in clusters {
        cluster.client(SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
        arguments.push(cluster.bootstrap(SASL));
        for user in ["admin", "alice"] {
            arguments.push(cluster.command_config(SASL, user)?.display().to_string());
        }
    }
    let said = java("Acls", &arguments.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    let [kafka, open, closed, without, ""] = said.split("--\n").collect::<Vec<_>>()[..] else {
        anyhow::bail!("Acls.java said {said}");
    };
    let differences: Vec<_> =
        kafka.lines().zip(open.lines()).filter(|(theirs, ours)| theirs != ours).collect();
    ensure!(kafka == open, "first Kafka, then Kagami: {differences:#?}");
    for line in [
        &format!("31: {DENIED}"),
        &format!("32: ok {DENIED}"),
        "30: ok ok",
        "35 inside: ok ok",
        "36 all: 500",
    ] {
        ensure!(open.contains(line), "no line {line} in {open}");
    }
    ensure!(
        closed == open.replace("30: ok ok", &format!("30: {DENIED} {DENIED}")),
        "default rule false: {closed}"
    );
    ensure!(without.matches("SecurityDisabledException").count() == 3, "without an authorizer: {without}");
    note(&format!("{} outcomes are equal to Kafka's", kafka.lines().count()));
    Ok(())
}

async fn stock_tool(here: &Access) -> Result<()> {
    let (bootstrap, file) = (here.bootstrap(SASL), here.command_config(SASL, "admin")?.display().to_string());
    let start = ["acls", "--bootstrap-server", &bootstrap, "--command-config", &file];
    let with = |line: &'static str| start.into_iter().chain(line.split(' ')).collect::<Vec<_>>();
    let both = [
        Acl::allow("User:bob", Operation::Alter, Resource::Mirror("dr")),
        Acl::allow("User:alice", Operation::Read, Resource::Topic("t")),
    ];
    acls::set(here, &both[..1]).await?;
    kafka_tool(&with("--add --allow-principal User:alice --operation Read --topic t"))
        .await?
        .success("add")?;
    acls::await_exactly(here, &both).await?;
    let listed = kafka_tool(&with("--list")).await?.success("list")?;
    ensure!(listed.contains("User:alice"), "kafka-acls --list beside an ACL of a mirror: {listed}");
    kafka_tool(&with("--remove --topic t --force")).await?.success("remove")?;
    acls::await_exactly(here, &both[..1]).await?;
    acls::set(here, &[]).await
}

/// The cluster has no ACLs, and denies what no ACL allows.
async fn franz_go(here: &Access) -> Result<()> {
    let bootstrap = here.bootstrap(SASL);
    let alice = Job::new("alice writes and reads", &bootstrap, "orders", here.settings(SASL, "alice")?);
    let admin = Job::new("admin", &bootstrap, "orders", here.settings(SASL, "admin")?);
    let on_acls =
        |job: &Job, verb: &str| job.clone().with("job.acl", verb).with("job.principal", "User:alice");
    let [create, describe, delete] = ["create", "describe", "delete"].map(|verb| on_acls(&admin, verb));
    let without_acls = [
        alice.clone().fails_with("TOPIC_AUTHORIZATION_FAILED"),
        on_acls(&alice, "create").fails_with("CLUSTER_AUTHORIZATION_FAILED"),
        describe.clone().fails_with("the ACLs []"),
    ];
    let both = [
        Acl::allow("User:alice", Operation::Read, Resource::Topic("orders")),
        Acl::allow("User:alice", Operation::Write, Resource::Topic("orders")),
    ];
    Stock::FranzGo.check(here, &without_acls).await?;
    Stock::FranzGo.check(here, &[create]).await?;
    acls::await_exactly(here, &both).await?;
    Stock::FranzGo.check(here, &[describe, alice]).await?;
    Stock::FranzGo.check(here, &[delete]).await?;
    acls::await_exactly(here, &[]).await?;
    Stock::FranzGo.check(here, &without_acls).await
}

async fn copied_from(kafka: &Access, here: &Access) -> Result<()> {
    let on_cluster = |user| Acl::allow(user, Operation::Describe, Resource::Cluster);
    let all = [
        Acl {
            pattern: Pattern::Prefixed,
            ..Acl::allow("User:alice", Operation::Read, Resource::Topic("pay"))
        },
        Acl::deny("User:alice", Operation::All, Resource::Group("audit")),
        on_cluster("User:alice"),
        on_cluster("User:bob"),
    ];
    kafka.client(SASL, "admin")?.create_topic("copied", 1, 1, &[]).await?;
    acls::set(kafka, &all[..3]).await?;
    acls::mirror(here, "admin", kafka.bootstrap(SASL), kafka.settings(SASL, "bob")?, "copied").await?;
    acls::await_obstacle(here, "needs DESCRIBE on the cluster").await?;
    acls::set(kafka, &all).await?;
    acls::await_exactly(here, &all[..2]).await?;
    acls::set(kafka, &all[1..]).await?;
    acls::await_exactly(here, &all[1..2]).await?;
    note(&acls::kagami(here, "mirror describe").await?);
    Ok(())
}
