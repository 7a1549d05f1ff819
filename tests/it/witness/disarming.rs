//! Findings that disarm the standby until an operator has removed their cause.

use std::fs;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_status, roles};
use kagami_tests::witness::await_armed;
use serde_json::{Value, json};

use super::fixture::{
    LONG_TIMEOUT_MS, MECHANISMS, ORDERS, TIMEOUT_MS, alter_line, is_unarmed_with, start, start_in,
};
use crate::http_api::{Api, spec};
use crate::recovery::remedies::{await_remedies, run_remedies};
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, Wanted, batch, slots};
use crate::synchronous::{alter, lose};

const LET_SHOP_READ: &str = "acl add --cluster paris --principal User:shop --topic orders --operation read";

fn quick_site() -> ClusterSpec {
    spec(1).with("mirror.metadata.refresh.interval.ms", "300")
}

fn site_with_authorizer() -> ClusterSpec {
    quick_site().with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
}

async fn await_disarmed(stage: &Stage, cause: &str, words: &str) -> Result<()> {
    let fits = |status: &Value| {
        status["mirrors"][0]["sync"]["automatic_failover"]["cause"] == cause && is_unarmed_with(status, words)
    };
    await_status(&stage.sites, BERLIN, fits).await.map(drop)
}

#[tokio::test]
async fn missing_acls_disarm_but_an_acl_sync_that_fails_in_the_outage_does_not() -> Result<()> {
    const CLAIMED: &str = "mirror.witness.standby.claimed";
    let site = || site_with_authorizer().with("super.users", "User:ANONYMOUS");
    let (mut stage, witness) = start(site(), site()).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.write(ORDERS, 0, batch(&["before"])).await?;
    stage.sites.kagami(&format!("{} --config mirror.acl.include=NONE", alter_line("on", TIMEOUT_MS))).await?;
    await_disarmed(&stage, "not_ready", "acls_not_copied").await?;
    stage.sites.kagami(LET_SHOP_READ).await?;

    run_remedies(&stage.sites, BERLIN, "acls_not_copied").await?;
    stage.sites.run_until("acl list --cluster berlin", |listed| listed.output.contains("User:shop")).await?;
    await_armed(&stage.sites, BERLIN).await?;
    // On a busy machine, paris could otherwise win the term just before it is lost.
    witness.links.set(PARIS, Link::Refused);
    await_armed(&stage.sites, BERLIN).await?;

    // After its claim the standby checks again that it is armed. The sync must fail before that check.
    let berlin = &stage.berlin.cluster;
    berlin.faults(1).hold(CLAIMED)?;
    let failed_syncs = || berlin.log(1).matches("ACLs are not copied").count();
    let before = failed_syncs();
    lose(&mut stage.paris)?;
    eventually("a failed ACL sync", LIMIT, || async { Ok((failed_syncs() > before).then_some(())) }).await?;
    // New settings start another sync, which never hears paris.
    let settings = json!({"configs": {"mirror.acl.include": "TOPIC;orders"}});
    Api::of(berlin, 101).expect(200, "PUT /v1/mirrors/dr", settings).await?;
    berlin.faults(1).release(CLAIMED)?;
    await_status(&stage.sites, BERLIN, |status| roles(status) == ["production"]).await?;
    stage.berlin.await_partitions(DR, ORDERS, 1, Wanted::Writable).await?;
    assert_eq!(stage.berlin.write(ORDERS, 0, batch(&["after"])).await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_missing_user_or_permission_to_fence_disarms_until_the_advice_is_followed() -> Result<()> {
    let paris = site_with_authorizer().with("allow.everyone.if.no.acl.found", "true");
    let [paris, berlin] =
        [paris, quick_site()].map(|site| site.with(MECHANISMS, "SCRAM-SHA-256,SCRAM-SHA-512"));
    let (mut stage, _witness) = start(paris, berlin).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    alter(&stage, "--config mirror.acl.include=NONE").await?;
    let sites = &stage.sites;
    let of_mirror = "--cluster paris --principal User:ANONYMOUS --topic orders --operation";
    sites.kagami(&format!("acl add {of_mirror} read,alter,describe-configs,alter-configs")).await?;
    sites.kagami(LET_SHOP_READ).await?;
    fs::write(sites.directory().join("password"), "secret")?;
    sites.kagami("user create --cluster paris --user shop --password-file password").await?;
    sites.kagami(&alter_line("on", LONG_TIMEOUT_MS)).await?;
    await_disarmed(&stage, "not_ready", "users_missing").await?;
    let create = await_remedies(sites, BERLIN, "users_missing").await?[0].replace("NAME", "shop");
    sites.kagami(&format!("{create} --password-file password")).await?;
    await_armed(sites, BERLIN).await?;

    sites.kagami(&format!("acl remove {of_mirror} alter-configs")).await?;
    await_disarmed(&stage, "cannot_fence", "could not fence").await?;
    let preview = sites.run(&await_remedies(sites, BERLIN, "not_armed").await?[0]).await?;
    ensure!(preview.code == 0 && format!("{preview:?}").contains("ALTER_CONFIGS"), "{preview:?}");
    for grant in await_remedies(sites, BERLIN, "cannot_fence").await? {
        sites.kagami(&grant.replace("TOPIC", ORDERS)).await?;
    }
    await_armed(sites, BERLIN).await.map(drop)
}

#[tokio::test]
async fn a_failover_of_a_third_cluster_disarms_until_it_is_undone() -> Result<()> {
    const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";
    let (paris, berlin, rome) = (quick_site(), quick_site(), spec(1));
    let room = slots::take(&[&paris, &berlin, &rome]).await?;
    let (mut stage, _witness) = start_in(room, paris, berlin).await?;
    let mut rome = Side::launch(rome)?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.write(ORDERS, 0, batch(&["before"])).await?;
    stage.sites.kagami(&alter_line("on", LONG_TIMEOUT_MS)).await?;
    rome.await_start().await?;
    rome.create_mirror(DR, &stage.paris.bootstrap()).await?;
    rome.add(DR, ORDERS).await?;
    rome.await_end(ORDERS, 0, 1).await?;
    let at_rome = Api::of(&rome.cluster, 101);
    at_rome.get_until("/v1/mirrors/dr", |dr| !dr["reasons"].to_string().contains("not_known")).await?;
    await_armed(&stage.sites, BERLIN).await?;

    at_rome.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    await_disarmed(&stage, "not_ready", "source_superseded").await?;
    at_rome.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    await_armed(&stage.sites, BERLIN).await?;

    // The other way out is to follow the third cluster, and the refusal must name each config that prevents it.
    at_rome.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    let follow = format!("mirror change-source --cluster berlin --from {} --yes", rome.bootstrap());
    let refused = stage.sites.run(&follow).await?;
    let words = refused.errors.split_whitespace().map(|word| word.trim_end_matches('.'));
    let configs = Vec::from_iter(words.filter(|word| word.ends_with("=off")));
    ensure!(refused.code == 1 && !configs.is_empty(), "{refused:?}");
    alter(&stage, &format!("--config {}", configs.join(" --config "))).await?;
    stage.sites.kagami(&follow).await.map(drop)
}
