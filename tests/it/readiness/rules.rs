//! Applications that need no ACL at the source, the protocols of their listeners, and false alarms about both.

use anyhow::{Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use kagami_tests::acls::{self, SASL, kagami, small_cluster};
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::remedy::{await_command, await_repair, paste};
use kagami_tests::secured::mirror::SCRAM_512;
use kagami_tests::secured::{Access, Secured, SecuredSpec};
use serde_json::Value;
use tokio::sync::OwnedSemaphorePermit;

use super::clients::await_answer;
use crate::support::{LIMIT, batch, slots};

const CODE: &str = "used_without_acl";
const OPENNESS: &str = "source_allows_everyone";
const OPEN: (&str, &str) = ("allow.everyone.if.no.acl.found", "true");
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: "orders" };

/// The mirror's user is admin.
async fn mirror(source: SecuredSpec, here: SecuredSpec) -> Result<(Secured, Secured, OwnedSemaphorePermit)> {
    let room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    source.client(SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
    acls::mirror(&here, "admin", source.bootstrap(SASL), source.settings(SASL, "admin")?, "orders").await?;
    Ok((source, here, room))
}

async fn write(cluster: &Access, user: &str, batch: bytes::Bytes) -> Result<()> {
    eventually("a write", LIMIT, || async {
        let produced = cluster.client(SASL, user)?.produce("orders", 0, batch.clone()).await?;
        ensure!(produced.error_code == 0, "{produced:?}");
        Ok(Some(()))
    })
    .await
}

async fn run_application(cluster: &Access) -> Result<()> {
    write(cluster, "alice", batch(&["order"])).await?;
    eventually("a commit", LIMIT, || async {
        BILLING.commit(cluster.client(SASL, "alice")?, 1, -1).await.map(Some)
    })
    .await
}

/// Waits until the status has exactly these codes among its warnings about applications.
async fn await_warnings(here: &Access, wanted: &[&str]) -> Result<()> {
    const CODES: [&str; 6] =
        ["clients_in_doubt", "not_checked", "protocol_missing", OPENNESS, CODE, "users_differ"];
    eventually(&format!("the warnings {wanted:?}"), LIMIT, || async {
        // The status fails while the source is away.
        let status: Value =
            serde_json::from_str(&here.kagami("admin", &["status", "-o", "json"]).await?.output)?;
        let has =
            |code: &&str| status["findings"].as_array().into_iter().flatten().any(|it| it["code"] == *code);
        ensure!(Vec::from_iter(CODES.into_iter().filter(has)) == wanted, "{}", status["findings"]);
        Ok(Some(()))
    })
    .await
}

/// The application has used nothing at the source. After the failover it works, and is no administrator.
async fn fail_over(here: &Access) -> Result<()> {
    await_warnings(here, &[]).await?;
    await_answer(here, 0, "yes", &[]).await?;
    for line in [
        "mirror failover --all --yes",
        "mirror alter --mirror dr --config mirror.groups.exclude=x",
        "acl add --cluster --principal User:alice --operation all",
        "topic alter --topic __mirror_state --config retention.ms=1",
    ] {
        let told = here.kagami("alice", &Vec::from_iter(line.split(' '))).await?;
        ensure!(told.code == 1, "{line}: {told:?}");
    }
    kagami(here, "mirror failover --all --yes").await?;
    run_application(here).await
}

#[tokio::test]
async fn a_super_user_is_a_doubt_until_it_has_the_advised_acls_or_is_excluded() -> Result<()> {
    let source = small_cluster().with("super.users", "User:admin;User:broker;User:alice");
    let (_source, here, _room) = mirror(source, small_cluster()).await?;
    // An ACL for all that it has used so far proves nothing.
    kagami(&here, "acl add --topic orders --principal User:alice --operation all").await?;
    for (key, value) in [("mirror.users.exclude", "alice"), ("mirror.acl.check.exclude", ".*")] {
        await_answer(&here, 0, "unknown", &[CODE, "User:alice is a super user of the source"]).await?;
        kagami(&here, &format!("mirror alter --mirror dr --config {key}={value}")).await?;
        await_answer(&here, 0, "yes", &[]).await?;
        kagami(&here, &format!("mirror alter --mirror dr --config {key}=")).await?;
    }
    paste(&await_command(&here, CODE, "--transactional-id='*'").await?).await?;
    await_answer(&here, 0, "yes", &[]).await?;

    let denial = "--group billing --principal User:* --operation read --permission deny";
    kagami(&here, &format!("acl add {denial}")).await?;
    await_answer(&here, 0, "unknown", &["No ACL overrides this cluster's DENY User:*"]).await?;
    kagami(&here, &format!("acl remove {denial}")).await?;
    await_answer(&here, 0, "yes", &[]).await?;
    kagami(&here, "mirror failover --all --yes").await?;
    run_application(&here).await
}

#[tokio::test]
async fn a_source_without_an_authorizer_is_a_doubt_until_the_advised_acls_admit_everybody() -> Result<()> {
    let (_source, here, _room) = mirror(SecuredSpec::new(1, 1), small_cluster()).await?;
    kagami(&here, "acl add --topic orders --principal User:bob --operation read,write").await?;
    await_answer(&here, 0, "unknown", &[CODE, "the source has no authorizer"]).await?;
    paste(&await_command(&here, CODE, "--group='*'").await?).await?;
    fail_over(&here).await
}

#[tokio::test]
async fn a_source_that_allows_everyone_is_a_doubt_until_the_standby_has_that_key() -> Result<()> {
    let source = small_cluster().with(OPEN.0, OPEN.1).with("super.users", "User:admin;User:broker;User:bob");
    let (mut source, mut here, _room) = mirror(source, small_cluster()).await?;
    acls::set(&source, &[Acl::allow("User:alice", Operation::Read, Resource::Group("audit"))]).await?;
    await_answer(&here, 0, "unknown", &[OPENNESS]).await?;
    paste(&await_command(&here, OPENNESS, "--cluster").await?).await?;
    // An ACL on all groups would lock the application out of `billing`.
    paste(&await_command(&here, CODE, "--group=audit").await?).await?;
    await_warnings(&here, &[OPENNESS]).await?;

    // The doubt outlasts the source, and the broker that has found it.
    source.cluster.kill(1)?;
    here.cluster.stop(1)?;
    here.cluster.start_node(1)?;
    await_warnings(&here, &[OPENNESS]).await?;
    source.cluster.start_node(1)?;

    for id in [here.cluster.brokers(), here.cluster.controllers()].concat() {
        here.cluster.set_properties(id, &[OPEN])?;
        here.cluster.stop(id)?;
        here.cluster.start_node(id)?;
    }
    fail_over(&here).await
}

#[tokio::test]
async fn an_equal_allow_everyone_raises_no_warning() -> Result<()> {
    let open = || small_cluster().with(OPEN.0, OPEN.1);
    let (source, here, _room) = mirror(open(), open()).await?;
    run_application(&source).await?;
    acls::await_report(&here, |told| told["round"].is_object()).await?;
    kagami(&here, "status --wait").await?;
    await_warnings(&here, &[]).await?;
    await_answer(&here, 0, "yes", &[]).await
}

#[tokio::test]
async fn a_standby_that_alone_allows_everyone_warns_of_that_and_needs_no_acl() -> Result<()> {
    let (source, here, _room) = mirror(small_cluster(), small_cluster().with(OPEN.0, OPEN.1)).await?;
    write(&source, "admin", batch(&["order"])).await?;
    here.client(SASL, "admin")?.await_offset("orders", 0, kagami_tests::client::LATEST, 1, LIMIT).await?;
    await_warnings(&here, &["not_checked"]).await
}

#[tokio::test]
async fn the_scram_user_of_the_brokers_is_not_missed() -> Result<()> {
    let source = small_cluster()
        .with("sasl.mechanism.inter.broker.protocol", SCRAM_512)
        .with_scram_user(SCRAM_512, "broker")
        .with_scram_user(SCRAM_512, "connect");
    let (_source, here, _room) = mirror(source, small_cluster()).await?;
    await_answer(&here, 0, "yes", &["this cluster: connect (named by no ACL)\""]).await?;
    kagami(&here, "mirror alter --mirror dr --config mirror.users.exclude=connect").await?;
    await_answer(&here, 0, "yes", &[]).await?;
    await_warnings(&here, &[]).await
}

#[tokio::test]
async fn a_skipped_acl_gets_a_note_and_a_missing_protocol_a_doubt() -> Result<()> {
    let without_tls = "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";
    let here = small_cluster().with("listener.security.protocol.map", without_tls);
    let (mut source, mut here, _room) = mirror(small_cluster(), here).await?;
    let of_console =
        [Operation::Describe, Operation::Alter].map(|it| Acl::allow("User:bob", it, Resource::Cluster));
    acls::set(&source, &of_console).await?;
    let words = ["protocol_missing", "SSL (listener.name.ssl)", "acls_skipped", "User:bob from * ALTER"];
    await_answer(&here, 0, "unknown", &words).await?;
    paste(&await_command(&here, "acls_skipped", "--operation=DESCRIBE").await?).await?;
    acls::await_exactly(&here, &of_console[..1]).await?;
    kagami(&here, "mirror alter --mirror dr --config mirror.settings.exclude=listener.name.ssl").await?;
    await_answer(&here, 0, "yes", &["acls_skipped"]).await?;
    kagami(
        &here,
        "mirror alter --mirror dr --config mirror.settings.exclude= --config mirror.users.exclude=bob",
    )
    .await?;
    await_repair(&here, "acls_skipped").await?;

    // The new coordinator has never reached the source.
    source.cluster.kill(1)?;
    here.cluster.stop(1)?;
    here.cluster.start_node(1)?;
    await_answer(&here, 1, "unknown", &words[..2]).await
}
