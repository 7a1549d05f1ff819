//! What the sync jobs find reaches the operator, and the given commands mend it.

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use kagami_mirror::reason::ReasonCode::{self, *};
use kagami_tests::acls::{self, SASL, small_cluster};
use kagami_tests::client::text;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::process::Outcome;
use kagami_tests::remedy::{await_repair, paste};
use kagami_tests::secured::{ClientSettings, Secured, SecuredSpec};
use protocol::messages::{DeleteGroupsRequest, GroupId};
use serde_json::Value;

use crate::recovery::Stage;
use crate::support::{LIMIT, batch, slots};

const STATUS: &str = "status --cluster berlin -o json";
const ORDERS: Resource<'static> = Resource::Topic("orders");

fn reason(told: &Outcome, code: ReasonCode) -> Option<Value> {
    let status: Value = serde_json::from_str(&told.output).ok()?;
    let reasons = status["mirrors"][0]["readiness"]["reasons"].as_array()?;
    reasons.iter().find(|reason| reason["code"] == code.name()).cloned()
}

async fn await_reason(stage: &Stage, code: ReasonCode, words: &str) -> Result<Value> {
    let has_it = |told: &Outcome| reason(told, code).is_some_and(|found| found.to_string().contains(words));
    reason(&stage.sites.run_until(STATUS, has_it).await?, code).context("no reason")
}

async fn await_ready_without(stage: &Stage, code: ReasonCode) -> Result<()> {
    stage.sites.run_until(STATUS, |told| told.code == 0 && reason(told, code).is_none()).await.map(drop)
}

async fn mend(stage: &Stage, reason: &Value) -> Result<()> {
    let line = reason["command"].as_str().and_then(|line| line.strip_prefix("kagami "));
    stage.sites.kagami(line.with_context(|| format!("no command in {reason}"))?).await.map(drop)
}

#[tokio::test]
async fn a_mistyped_name_and_the_brokers_own_topics_are_named() -> Result<()> {
    const HEARTBEAT: &str = "__debezium-heartbeat.shop";
    let mut stage = Stage::small().await?;
    for topic in ["orders", HEARTBEAT, "__amazon_msk_canary"] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
    }
    let create = "mirror create --cluster berlin --mirror dr --source paris --topic '.*' --topic odrers";
    let told = stage.sites.kagami(create).await?;
    ensure!(
        told.contains("exact names choose: __amazon_msk_canary") && told.contains(TopicNotFound.text()),
        "{told}"
    );
    await_reason(&stage, TopicNotFound, "odrers").await?;
    stage.paris.client.create_topic("__later", 1, 1, &[]).await?;
    let copies = stage
        .sites
        .run_until("mirror describe --cluster berlin -o json", |told| told.output.contains("__later"))
        .await?
        .output;
    ensure!(copies.contains(HEARTBEAT) && !copies.contains("canary"), "{copies}");
    stage.sites.kagami("mirror alter --cluster berlin --config mirror.topics.include='.*'").await?;
    stage.berlin.add("dr", "pyaments").await?;
    mend(&stage, &await_reason(&stage, TopicNotFound, "pyaments").await?).await?;
    await_ready_without(&stage, TopicNotFound).await
}

#[tokio::test]
async fn differing_settings_warn_until_the_operator_sets_them_here() -> Result<()> {
    let paris = ClusterSpec::new(1, 2).with("min.insync.replicas", "2");
    let mut stage = Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.set_config(4, "", "log.cleanup.policy", "compact").await?;
    await_reason(&stage, FewerReplicas, "1 in this cluster, 2 at the source").await?;
    for (code, configs) in
        [(ConfigDiffers, "min.insync.replicas=2"), (SourceKeepsLess, "cleanup.policy=compact")]
    {
        mend(&stage, &await_reason(&stage, code, &format!("--topic orders --config {configs}")).await?)
            .await?;
        await_ready_without(&stage, code).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_replaced_list_that_weakens_a_copy_is_named_until_the_advice_is_followed() -> Result<()> {
    let paris = ClusterSpec::new(1, 1).with("unclean.leader.election.enable", "true");
    let mut stage = Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage
        .sites
        .kagami("mirror alter --cluster berlin --config mirror.topic.properties.exclude=segment.ms")
        .await?;
    mend(&stage, &await_reason(&stage, LessDurable, "exclude=segment.ms,min.insync.replicas,unclean").await?)
        .await?;
    mend(&stage, &await_reason(&stage, LessDurable, "--topic orders --delete-config unclean").await?).await?;
    await_ready_without(&stage, LessDurable).await
}

#[tokio::test]
async fn the_advice_to_extend_a_list_keeps_its_items() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.paris.client.create_topic("orders", 1, 1, &[]).await?;
    let create = "mirror create --cluster berlin --mirror dr --source paris --topic '.*'";
    stage.sites.kagami(&format!("{create} --config mirror.topics.exclude=old")).await?;
    stage.berlin.client.create_topic("new", 1, 1, &[]).await?;
    stage.paris.client.create_topic("new", 1, 1, &[]).await?;
    let alter = |told: &Outcome| {
        let (_, rest) = told.output.split_once("To extend mirror.topics.exclude, run `kagami ")?;
        Some(rest.split_once('`')?.0.to_owned())
    };
    let line =
        alter(&stage.sites.run_until(STATUS, |told| alter(told).is_some()).await?).context("no advice")?;
    ensure!(line.ends_with("mirror.topics.exclude=old,new"), "{line}");
    stage.sites.kagami(&line).await?;
    await_ready_without(&stage, TopicSkipped).await
}

#[tokio::test]
async fn a_change_of_sides_names_a_group_that_the_source_has_deleted() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&["a"])).await?;
    let (paris, berlin) = (stage.paris.bootstrap(), stage.berlin.bootstrap());
    let [deleted, kept] = ["deleted", "kept"].map(|group| GroupOffset { group, topic: "orders" });
    for group in [deleted, kept] {
        group.commit(&paris, 1, 0).await?;
        group.becomes(&berlin, 1).await?;
    }
    deleted
        .ask(&paris, DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("deleted"))]))
        .await?;
    let names_it = |told: &Outcome| {
        let all = format!("{}{}", told.output, told.errors);
        all.contains("group deleted") && !all.contains("group kept")
    };
    for verb in ["failover --all", "switchover --from paris"] {
        stage.sites.run_until(&format!("mirror {verb} --cluster berlin --dry-run"), names_it).await?;
    }
    assert_eq!(deleted.read(&berlin).await?.0, 1);
    Ok(())
}

async fn await_secured(here: &Secured, code: ReasonCode) -> Result<Value> {
    eventually(code.name(), LIMIT, || async {
        let told = here.kagami("admin", &["status", "-o", "json"]).await?;
        reason(&told, code).with_context(|| format!("{told:?}")).map(Some)
    })
    .await
}

/// The mirror needs no login at the source, and may do everything there.
async fn mirror_open_source(here: SecuredSpec) -> Result<(Secured, Secured, impl Sized)> {
    let source = small_cluster().with("allow.everyone.if.no.acl.found", "true");
    let room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    source.client(SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
    acls::set(&source, &[Acl::allow("User:*", Operation::All, ORDERS)]).await?;
    acls::mirror(&here, "admin", source.cluster.broker_address(1), ClientSettings::new(), "orders").await?;
    here.client(SASL, "admin")?.await_leaders("orders", 1).await?;
    Ok((source, here, room))
}

#[tokio::test]
async fn acls_without_an_authorizer_and_unreadable_configs_are_named() -> Result<()> {
    let (source, here, _room) = mirror_open_source(SecuredSpec::new(1, 1)).await?;
    await_secured(&here, NoAuthorizer).await?;
    acls::set(&source, &[Acl::allow("User:*", Operation::Read, ORDERS)]).await?;
    assert_eq!(await_secured(&here, ConfigsUnreadable).await?["topic"], "orders");
    Ok(())
}

#[tokio::test]
async fn only_an_acl_that_the_source_has_removed_gets_a_command() -> Result<()> {
    let (source, here, _room) = mirror_open_source(small_cluster()).await?;
    acls::kagami(&here, "mirror alter --mirror dr --config mirror.acl.sync.delete.delay.ms=").await?;
    acls::await_exactly(&here, &acls::list(&source).await?).await?;
    acls::set(&source, &[]).await?;
    let found = await_secured(&here, RemovedAtSource).await?;
    let line = found["command"].as_str().context("no command")?;
    paste(line).await?;
    paste(line.strip_suffix(" --dry-run").context("the command removes the ACL unseen")?).await?;
    await_repair(&here, RemovedAtSource.name()).await?;
    acls::await_exactly(&here, &[]).await?;

    // A client of this cluster may need an ACL that the source never had.
    acls::set(&here, &[Acl::allow("User:shop", Operation::Write, ORDERS)]).await?;
    eventually("the ACL of this cluster is named", LIMIT, || async {
        let found = await_secured(&here, RemovedAtSource).await?;
        ensure!(found.to_string().contains("User:shop") && found["command"].is_null(), "{found}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_resource_that_a_skipped_acl_leaves_open_fails_until_it_is_closed() -> Result<()> {
    let (source, here, _room) =
        mirror_open_source(small_cluster().with("allow.everyone.if.no.acl.found", "true")).await?;
    acls::kagami(&here, "mirror alter --mirror dr --config mirror.acl.include=TOPIC").await?;
    for (resource, flag) in [(Resource::Cluster, "--cluster "), (Resource::Group("shop"), "--group=")] {
        acls::set(&source, &[Acl::allow("User:*", Operation::All, resource)]).await?;
        let found = await_secured(&here, ResourceOpen).await?;
        assert_eq!(found["fails"], true);
        let (_, rest) =
            found["command"].as_str().and_then(|line| line.rsplit_once(flag)).context("no command")?;
        acls::kagami(&here, &format!("acl add {flag}{}", rest.replace('\'', ""))).await?;
        let page = acls::kagami(&here, "status --wait").await?;
        ensure!(!page.contains("allow.everyone.if.no.acl.found"), "both clusters have that key: {page}");
    }
    Ok(())
}

#[tokio::test]
async fn create_tells_the_verdict_with_one_warning_for_all_topics_that_differ_alike() -> Result<()> {
    let paris = ClusterSpec::new(1, 1).with("min.insync.replicas", "2");
    let mut stage = Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    for topic in ["orders", "payments"] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
    }
    let told =
        stage.sites.kagami("mirror create --cluster berlin --mirror dr --source paris --topic '.*'").await?;
    ensure!(told.matches(ConfigDiffers.text()).count() == 1, "{told}");
    ensure!(told.contains("orders, payments: min.insync.replicas is 1"), "{told}");
    Ok(())
}

#[tokio::test]
async fn a_writable_copy_takes_the_timestamp_type_of_its_source_unless_the_operator_has_set_one() -> Result<()>
{
    const TYPE: &str = "message.timestamp.type";
    let paris = ClusterSpec::new(1, 1).with("log.message.timestamp.type", "LogAppendTime");
    let mut stage = Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("orders", 1), ("chosen", 1)]).await?;
    stage.berlin.set_config(2, "chosen", TYPE, "CreateTime").await?;
    let differs =
        await_reason(&stage, ConfigDiffers, "--topic chosen --config message.timestamp.type").await?;
    ensure!(differs["more"] == 0, "only the operator's value stays: {differs}");
    stage.sites.kagami("mirror failover --cluster berlin --all --yes").await?;
    for (topic, wanted) in [("orders", "LogAppendTime"), ("chosen", "CreateTime")] {
        let told = stage.sites.kagami(&format!("topic describe --cluster berlin --topic {topic}")).await?;
        ensure!(told.contains(wanted), "{told}");
    }
    Ok(())
}

#[tokio::test]
async fn an_acl_that_the_source_has_from_here_and_that_is_lost_here_fails() -> Result<()> {
    let _room = slots::take(&[&small_cluster().cluster; 2]).await?;
    let (east, west) = tokio::try_join!(Secured::start(small_cluster()), Secured::start(small_cluster()))?;
    let original = [Acl::allow("User:alice", Operation::Read, ORDERS)];
    acls::set(&east, &original).await?;
    east.client(SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
    acls::mirror(&west, "admin", east.bootstrap(SASL), east.settings(SASL, "admin")?, "orders").await?;
    acls::await_exactly(&west, &original).await?;
    acls::kagami(&west, "mirror failover --all").await?;
    acls::set(&east, &[]).await?;

    west.client(SASL, "admin")?.create_topic("payments", 1, 1, &[]).await?;
    acls::mirror(&east, "admin", west.bootstrap(SASL), west.settings(SASL, "admin")?, "payments").await?;
    let found = await_secured(&east, AclsNotCopied).await?;
    ensure!(found["fails"] == true && found.to_string().contains("User:alice"), "{found}");
    paste(found["command"].as_str().context("no command")?).await?;
    // The status goes on to fail, because the other site has taken over.
    eventually("the ACL counts as copied", LIMIT, || async {
        let told = east.kagami("admin", &["status", "-o", "json"]).await?;
        let status: Value = serde_json::from_str(&told.output)?;
        ensure!(status["mirrors"][0]["readiness"]["ready"] == true, "{told:?}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_topic_that_fits_a_pattern_and_is_hidden_from_the_mirror_fails() -> Result<()> {
    let (source, here, _room) = mirror_open_source(small_cluster()).await?;
    acls::set(&source, &[Acl::allow("User:alice", Operation::Read, Resource::Topic("hidden"))]).await?;
    source.client(SASL, "admin")?.create_topic("hidden", 1, 1, &[]).await?;
    acls::kagami(&here, "mirror alter --mirror dr --config mirror.topics.include=.*").await?;
    assert_eq!(await_secured(&here, ListingFails).await?["topic"], "hidden");
    Ok(())
}
