//! DENY ACLs that keep an application from the standby, or the mirror from its source.

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::sites::BERLIN;

use super::{await_failure, await_ready};
use crate::http_api::{self, Api};
use crate::recovery::Stage;
use crate::recovery::remedies::run_remedies;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

async fn await_applications(stage: &Stage, outcome: &str, words: &str) -> Result<()> {
    let api = Api::of(&stage.berlin.cluster, 101);
    let answered = api.get_until("/v1/status", |status| {
        let answer = &status["answers"][3];
        answer["answer"] == outcome && answer.to_string().contains(words)
    });
    answered.await.map(drop)
}

fn open_by_default() -> ClusterSpec {
    http_api::spec(1)
        .with(AUTHORIZER.0, AUTHORIZER.1)
        .with("super.users", "User:ANONYMOUS")
        .with("allow.everyone.if.no.acl.found", "true")
}

#[tokio::test]
async fn an_acl_that_closes_a_topic_which_is_open_at_the_source_makes_the_answer_unknown() -> Result<()> {
    for (paris, words) in [(open_by_default(), "acls_differ"), (ClusterSpec::new(1, 1), "used_without_acl")] {
        let mut stage = Stage::start(paris, open_by_default()).await?;
        stage.mirror(&[("orders", 1)]).await?;
        let acl = "--cluster berlin --principal User:audit --topic orders --operation read";
        stage.sites.kagami(&format!("acl add {acl}")).await?;
        await_applications(&stage, "unknown", words).await?;
        stage.sites.kagami(&format!("acl remove {acl}")).await?;
        await_applications(&stage, "yes", "").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_mirror_without_acl_sync_fails_while_no_acl_admits_a_client() -> Result<()> {
    let spec = || http_api::spec(1).with(AUTHORIZER.0, AUTHORIZER.1).with("super.users", "User:ANONYMOUS");
    let mut stage = Stage::start(spec(), spec()).await?;
    stage.mirror(&[("orders", 1)]).await?;
    let sites = &stage.sites;
    sites.kagami("mirror alter --cluster berlin --mirror dr --config mirror.acl.include=NONE").await?;
    await_applications(&stage, "no", "acls_not_copied").await?;

    let acl = "--principal User:shop --topic orders --operation read";
    sites.kagami(&format!("acl add --cluster paris {acl}")).await?;
    sites.kagami(&format!("acl add --cluster berlin {acl}")).await?;
    await_applications(&stage, "unknown", "unavailable").await?;
    await_ready(&stage.berlin).await?;

    sites.kagami(&format!("acl remove --cluster berlin {acl}")).await?;
    await_failure(&stage.berlin, ReasonCode::AclsNotCopied, "is NONE").await?;
    run_remedies(sites, BERLIN, "acls_not_copied").await?;
    await_applications(&stage, "yes", "").await
}

#[tokio::test]
async fn a_denial_at_the_standby_fails_while_it_would_refuse_a_client_of_the_source() -> Result<()> {
    let spec = || http_api::spec(1).with(AUTHORIZER.0, AUTHORIZER.1).with("super.users", "User:ANONYMOUS");
    let mut stage = Stage::start(spec(), spec()).await?;
    stage.mirror(&[("orders", 1)]).await?;
    let (sites, berlin) = (&stage.sites, &stage.berlin);
    sites.kagami("acl add --cluster paris --principal User:shop --topic orders --operation read").await?;
    let deny = "acl add --cluster berlin --principal User:shop --topic orders --permission deny --operation";
    sites.kagami(&format!("{deny} read,write")).await?;
    await_failure(berlin, ReasonCode::StandbyDenies, "User:shop").await?;
    await_applications(&stage, "no", "standby_denies").await?;

    // The source lets nobody write, so that DENY may stay.
    let lines = run_remedies(sites, BERLIN, "standby_denies").await?;
    ensure!(lines.len() == 1, "{lines:?}");
    sites.kagami(lines[0].strip_suffix(" --dry-run").context("the command removes the ACL unseen")?).await?;
    await_ready(berlin).await?;

    await_applications(&stage, "yes", "").await?;

    sites.kagami(&format!("{deny} all")).await?;
    let alter = "mirror alter --cluster berlin --mirror dr --config";
    for (key, value) in [("mirror.users.exclude", "shop"), ("mirror.acl.include", "*;*;*;ALLOW")] {
        await_failure(berlin, ReasonCode::StandbyDenies, "User:shop").await?;
        sites.kagami(&format!("{alter} '{key}={value}'")).await?;
        await_ready(berlin).await?;
        sites.kagami(&format!("{alter} {key}=")).await?;
    }
    await_failure(berlin, ReasonCode::StandbyDenies, "User:shop").await?;
    sites.kagami("mirror failover --cluster berlin --all").await?;
    await_ready(berlin).await
}

#[tokio::test]
async fn the_advice_for_a_refused_mirror_shows_the_denial_at_the_source() -> Result<()> {
    let paris = ClusterSpec::new(1, 1)
        .with(AUTHORIZER.0, AUTHORIZER.1)
        .with("allow.everyone.if.no.acl.found", "true");
    let mut stage = Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    let sites = &stage.sites;
    let denial = "--principal 'User:*' --topic ord --pattern prefixed --operation read --permission deny";
    sites.kagami("acl add --cluster paris --principal User:ANONYMOUS --topic orders --operation all").await?;
    sites.kagami("mirror alter --cluster berlin --mirror dr --config mirror.acl.include=NONE").await?;
    sites.kagami(&format!("acl add --cluster paris {denial}")).await?;
    await_failure(&stage.berlin, ReasonCode::SourceDenies, "orders").await?;

    let lines = run_remedies(sites, BERLIN, "source_denies").await?;
    let listing = lines.iter().find(|line| line.starts_with("acl list")).context("no command lists ACLs")?;
    let shown = sites.kagami(listing).await?;
    ensure!(shown.contains("User:*") && !shown.contains("User:ANONYMOUS"), "{shown}");
    sites.kagami(&format!("acl remove --cluster paris {denial}")).await?;
    await_ready(&stage.berlin).await
}
