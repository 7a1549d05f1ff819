//! What would stop paris by mistake, or would promise what cannot be kept, is refused with a reason.

use common::names::MIRROR_COMMITS_PREFIX;
use common::security::acl::{Acl, Operation, Pattern, Resource};
use kagami_tests::acls;
use kagami_tests::process::Outcome;
use kagami_tests::rights::requests::{create_acls, delete_acl};
use kagami_tests::secured::mirror::{SecuredMirror, admin, rights};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};
use kagami_tests::transactional::{Producer, Version};

use super::*;
use crate::failover::t02_documented::words;
use crate::support::slots;

fn is_refusal(told: &Outcome, reason: &str) -> bool {
    told.code == 1 && words(&format!("{} {}", told.output, told.errors)).contains(reason)
}

async fn ensure_refused(stage: &Stage, line: &str, reason: &str) -> Result<()> {
    let told = stage.sites.run(line).await?;
    ensure!(is_refusal(&told, reason), "kagami {line} is not refused with {reason:?}: {told:?}");
    Ok(())
}

#[tokio::test]
async fn the_copy_refuses_what_would_stop_the_source() -> Result<()> {
    let flags = format!("{STRICT} --config 'mirror.sync.topics={ORDERS}|{PAYMENTS}'");
    let mut stage = in_sync(&[(ORDERS, 1), (PAYMENTS, 1), ("logs", 1)], &flags).await?;
    let mut missed = Vec::new();
    for line in [
        "mirror drill --for 1s --yes",
        "mirror pause",
        "mirror delete",
        "topic delete --topic orders --yes",
        "mirror failover --topic orders --yes",
    ] {
        for end in ["--dry-run", ""] {
            let line = format!("{line} --cluster berlin {end}");
            missed.extend(ensure_refused(&stage, &line, "synchronous").await.err());
        }
    }
    ensure!(missed.is_empty(), "{missed:#?}");
    for (config, reason) in
        [("mode=always", "strict"), ("timeout.ms=999", "1000"), ("topics=(", "mirror.sync.topics")]
    {
        ensure_refused(
            &stage,
            &format!("mirror alter --cluster berlin --config 'mirror.sync.{config}'"),
            reason,
        )
        .await?;
    }

    let told = done(&stage, "mirror failover --cluster berlin --topic logs --yes").await?;
    ensure!(told["nothing_lost"] == false && told["sync_topics"] == json!([]), "{told:#}");
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await
}

#[tokio::test]
async fn a_topic_has_one_synchronous_copy() -> Result<()> {
    let stage = in_sync(&[(ORDERS, 1)], STRICT).await?;
    let mut rome = Side::launch(small())?;
    rome.await_start().await?;
    let at_rome = format!("--bootstrap-server {} --mirror second", rome.bootstrap());
    stage.sites.kagami(&format!("mirror create {at_rome} --source paris --topic {ORDERS}")).await?;
    ensure_refused(&stage, &format!("mirror alter {at_rome} {STRICT}"), "synchronous").await?;
    assert_eq!(await_hold(&stage.sites, PARIS, "holding").await?.1["mirror"], "dr");
    Ok(())
}

async fn await_secured_sync(here: &Secured, is_wanted: impl Fn(&Value) -> bool) -> Result<()> {
    eventually("the state of the mirror", LIMIT, || async {
        let status: Value =
            serde_json::from_str(&here.kagami("admin", &["status", "-o", "json"]).await?.output)?;
        let sync = &status["mirrors"][0]["sync"];
        ensure!(is_wanted(sync), "{sync}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_login_needs_alter_on_the_topics_and_rights_on_the_commits() -> Result<()> {
    let (source, here) = (SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1));
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    let mirror = SecuredMirror { source: &source, here: &here, name: ORDERS };
    admin(&source)?.create_topic(ORDERS, 1, 1, &[]).await?;
    mirror.grant(&rights(ORDERS)).await?;
    mirror.create(Protocol::SaslPlaintext, "PLAIN").await?;
    mirror.add().await?;
    mirror.copies().await?;

    let alter = ["mirror", "alter", "--config", "mirror.sync.mode=strict"];
    let told = here.kagami("admin", &alter).await?;
    ensure!(is_refusal(&told, "ALTER"), "{told:?}");
    mirror.grant(&[(Operation::Alter, Resource::Topic(ORDERS))]).await?;
    let [read, change] = [Operation::Read, Operation::Alter].map(|operation| Acl {
        pattern: Pattern::Prefixed,
        ..Acl::allow("User:alice", operation, Resource::Topic(MIRROR_COMMITS_PREFIX))
    });
    for acl in [&read, &change] {
        eventually("a refusal that names the prefix", LIMIT, || async {
            let told = here.kagami("admin", &alter).await?;
            ensure!(is_refusal(&told, MIRROR_COMMITS_PREFIX), "{told:?}");
            Ok(Some(()))
        })
        .await?;
        acls::ask(&source, "admin", create_acls(std::slice::from_ref(acl))).await?;
    }
    mirror.command(&alter).await?;
    await_secured_sync(&here, |sync| sync["state"] == "in_sync").await?;
    mirror.copies().await?;

    let mut producer = Producer::start(admin(&source)?, "teller", Version::Two, 600_000).await?;
    producer.send(ORDERS, 0, &values("booked", 1)).await?;
    acls::ask(&source, "admin", delete_acl(&read)).await?;
    let names_right = |sync: &Value| sync["reason"].to_string().contains(MIRROR_COMMITS_PREFIX);
    await_secured_sync(&here, |sync| sync["state"] != "in_sync" && names_right(sync)).await?;
    acls::ask(&source, "admin", create_acls(&[read])).await?;
    producer.end(true).await?;
    await_secured_sync(&here, |sync| sync["state"] == "in_sync").await?;

    // The mirror's own login cannot free the source.
    let unsync = ["mirror", "unsync", "--mirror", ORDERS, "--force"];
    let told = source.kagami("alice", &unsync).await?;
    ensure!(told.code == 1, "{told:?}");
    source.kagami("admin", &unsync).await?.success("unsync").map(drop)
}
