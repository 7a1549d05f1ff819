//! The operations that lead home: what joins a push, what stops a switchover, and what a preview tells.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use common::security::acl::{Acl, Filter, Operation, Resource};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, GroupId, JoinGroupRequest, LeaveGroupRequest,
};
use protocol::outcome::first_error;
use protocol::{Request, Response, StrBytes};
use serde_json::{Value, json};
use tokio::process::Command;

use super::trip::{CANCEL_PUSH, FAIL_BACK, GO_HOME};
use super::{Kafka, LIMIT, Side, Trip};
use crate::client::text;
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::note;
use crate::ports;
use crate::process::{Outcome, run};
use crate::salvage;
use crate::secured::mirror::admin;
use crate::secured::{SecuredKafka, SecuredSpec};
use crate::sites::PARIS;

pub(super) fn cases() -> Vec<super::Case> {
    cases![
        topics_and_partitions_made_here_arrive_and_are_copied_afterwards,
        a_new_topic_that_cannot_join_the_push_fails_the_status,
        a_stray_record_stops_the_switchover_until_a_repeated_failback,
        a_group_member_at_kafka_stops_failback_and_switchover,
        a_dry_run_names_each_change_and_makes_none,
        a_dry_run_names_each_missing_right,
        a_cancelled_push_goes_on_without_a_duplicate,
        a_writer_at_kafka_fails_the_status_after_a_cancel,
        a_switchover_that_goes_back_borrows_the_configs_again,
        nothing_is_cut_if_kafka_loses_the_pushed_records,
        a_kafka_with_a_new_cluster_id_gets_whole_topics,
        the_http_api_goes_there_and_back,
        a_switchover_writes_the_groups_of_all_brokers,
    ]
}

/// Both sides share 5 records in partition 0, and berlin has 3 more.
pub(super) async fn failed_over(trip: &Trip, configs: &[(&str, &str)]) -> Result<&'static str> {
    let topic = trip.topic("orders", 1, configs).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    trip.await_equal().await?;
    trip.fail_over().await?;
    trip.berlin.write(topic, 0, "here", 3).await?;
    Ok(topic)
}

pub(super) async fn values(side: &Side, topic: &str, partition: i32) -> Result<Vec<String>> {
    Ok(side.records(topic, partition, 0).await?.into_iter().filter_map(|record| record.value).collect())
}

async fn ensure_same_values(trip: &Trip, topic: &str, partition: i32, count: usize) -> Result<()> {
    let (there, here) =
        (values(&trip.paris, topic, partition).await?, values(&trip.berlin, topic, partition).await?);
    ensure!(
        there == here && here.len() == count,
        "{topic}-{partition}: paris has {there:?}, and berlin {here:?}"
    );
    Ok(())
}

/// The texts of the preview's changes of one kind.
pub(super) fn changes<'a>(told: &'a Value, kind: &str, name: &str) -> Vec<&'a str> {
    let all = told["preview"]["changes"].as_array().into_iter().flatten();
    all.filter(|one| one["kind"] == kind && one["name"] == name)
        .filter_map(|one| one["text"].as_str())
        .collect()
}

async fn await_in_status(trip: &Trip, words: &[&str]) -> Result<()> {
    let began = Instant::now();
    let names =
        |outcome: &Outcome| outcome.code == 1 && words.iter().all(|word| outcome.output.contains(word));
    trip.sites.run_until("status --cluster berlin", names).await?;
    note(&format!("status has named {words:?} after {:.1?}", began.elapsed()));
    Ok(())
}

async fn topics_and_partitions_made_here_arrive_and_are_copied_afterwards(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let old = failed_over(&trip, &[]).await?;
    let (before, during, other) = (trip.name("before"), trip.name("during"), "not-in-the-patterns");
    let kept = [("cleanup.policy", "compact,delete"), ("retention.ms", "-1")];
    trip.berlin.client().create_topic(before, 2, 1, &kept).await?;
    trip.berlin.client().create_topic(other, 1, 1, &[]).await?;
    trip.berlin.write_keys(before, 1, &[("key", Some("value"))]).await?;
    trip.berlin.grow(old, 2).await?;
    trip.berlin.write(old, 1, "second", 2).await?;
    let told = trip.fail_back("").await?;
    ensure!(changes(&told, "create_topic", before).concat().contains("retention.ms=-1"), "{told:#}");
    ensure!(changes(&told, "add_partitions", old).len() == 1, "{told:#}");
    ensure!(told["preview"]["notes"].to_string().contains(other), "{told:#}");
    let configs = trip.paris.configs(before).await?;
    ensure!(kept.iter().all(|(key, value)| configs.get(*key).is_some_and(|it| it == value)), "{configs:?}");

    trip.berlin.grow(old, 3).await?;
    trip.berlin.write(old, 2, "third", 4).await?;
    trip.await_pushed(old).await?;
    // The switchover itself must wait for this topic.
    trip.berlin.client().create_topic(during, 1, 1, &[]).await?;
    trip.berlin.write(during, 0, "late", 6).await?;
    let reader = GroupOffset { group: trip.name("reader"), topic: during };
    reader.commit(&trip.berlin, 4, -1).await?;
    trip.go_home().await?;
    ensure!(reader.read(&trip.paris).await? == (4, -1));

    trip.paris.write(during, 0, "home", 1).await?;
    trip.paris.write(old, 2, "home", 1).await?;
    trip.await_equal().await?;
    for (topic, partition, count) in [(old, 0, 8), (old, 1, 2), (old, 2, 5), (before, 1, 1), (during, 0, 7)] {
        eventually("the copy", LIMIT, || async {
            ensure_same_values(&trip, topic, partition, count).await.map(Some)
        })
        .await?;
    }
    ensure!(trip.paris.client().topic_id(during).await? == trip.berlin.client().topic_id(during).await?);
    reader.becomes(&trip.berlin, 4).await?;
    trip.go_home().await.context("a repetition").map(drop)
}

async fn a_new_topic_that_cannot_join_the_push_fails_the_status(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    failed_over(&trip, &[]).await?;
    trip.fail_back("").await?;
    let clash = trip.topic("clash", 1, &[]).await?;
    trip.paris.write(clash, 0, "foreign", 1).await?;
    trip.berlin.client().create_topic(clash, 1, 1, &[]).await?;
    await_in_status(&trip, &["the push to Kafka does not run", clash]).await
}

async fn a_stray_record_stops_the_switchover_until_a_repeated_failback(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = failed_over(&trip, &[]).await?;
    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;
    trip.paris.write(topic, 0, "stray", 2).await?;
    await_in_status(&trip, &["another producer"]).await?;
    trip.berlin.write(topic, 0, "later", 2).await?;
    let refusal = trip.refused(GO_HOME).await?;
    ensure!(refusal.contains("push_stray"), "{refusal}");
    let page = trip.sites.run("status --cluster berlin").await?.output;
    let mut advised = page.lines().filter_map(|line| line.strip_prefix("    kagami "));
    let failback = advised.find(|line| line.starts_with("mirror failback")).unwrap_or_default();
    ensure!(failback.contains("--dry-run"), "{page}");
    trip.sites.kagami(failback).await?;

    let (early, late) = (trip.name("early"), trip.name("late"));
    for (group, offset) in [(early, 6), (late, 9)] {
        GroupOffset { group, topic }.commit(&trip.berlin, offset, -1).await?;
    }
    let told = trip.fail_back("").await?;
    let notes = told["preview"]["notes"].to_string();
    ensure!(told["preview"]["topics"][0]["kept_there"] == 2, "{told:#}");
    ensure!(notes.contains(early) && !notes.contains(late), "{notes}");
    trip.go_home().await?;
    let records = trip.paris.records(topic, 0, 5).await?;
    let found = Vec::from_iter(records.iter().filter_map(|record| record.value.as_deref()));
    ensure!(found == ["here-0", "here-1", "here-2", "stray-0", "stray-1", "later-0", "later-1"], "{found:?}");
    for (group, next) in [(early, "here-1"), (late, "later-1")] {
        let (offset, _) = GroupOffset { group, topic }.read(&trip.paris).await?;
        let read =
            records.iter().find(|record| record.offset >= offset).and_then(|record| record.value.as_deref());
        ensure!(read == Some(next), "{group} is at {offset}: {records:?}");
    }
    trip.await_equal().await
}

/// Gives the id of a member that subscribes to the topic. Version 3 needs no second request.
pub(super) async fn join(side: &Side, group: GroupOffset<'_>) -> Result<StrBytes> {
    // Version 0, one topic, and no user data.
    let length = u16::try_from(group.topic.len())?.to_be_bytes();
    let subscription = [&[0, 0, 0, 0, 0, 1][..], &length, group.topic.as_bytes(), &[0xff; 4]].concat();
    let assignor =
        JoinGroupRequestProtocol::default().with_name(text("any")).with_metadata(subscription.into());
    // Makes the coordinator load the group.
    group.read(side).await?;
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text(group.group)))
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![assignor]);
    match side.client().call_any(request.into(), 3).await? {
        Response::JoinGroup(joined) if joined.error_code == 0 => Ok(joined.member_id),
        other => bail!("{other:?}"),
    }
}

pub(super) async fn leave(side: &Side, group: GroupOffset<'_>, member: StrBytes) -> Result<()> {
    let request = LeaveGroupRequest::default()
        .with_group_id(GroupId(text(group.group)))
        .with_members(vec![MemberIdentity::default().with_member_id(member)]);
    group.ask(side, request).await.map(drop)
}

async fn a_group_member_at_kafka_stops_failback_and_switchover(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = failed_over(&trip, &[]).await?;
    let group = GroupOffset { group: trip.name("billing"), topic };
    group.commit(&trip.berlin, 6, -1).await?;
    let member = join(&trip.paris, group).await?;
    let refusal = trip.refused(FAIL_BACK).await?;
    ensure!(refusal.contains("group_has_members") && refusal.contains(group.group), "{refusal}");
    ensure!(refusal.contains("session time-out"), "{refusal}");
    ensure!(trip.paris.end(topic, 0).await? == 5);
    leave(&trip.paris, group, member).await?;

    trip.fail_back("").await?;
    group.becomes(&trip.paris, 6).await?;
    let member = join(&trip.paris, group).await?;
    await_in_status(&trip, &["has members", group.group]).await?;
    group.commit(&trip.berlin, 7, -1).await?;
    let refusal = trip.refused(GO_HOME).await?;
    ensure!(refusal.contains("group_has_members") && refusal.contains(group.group), "{refusal}");
    trip.berlin.write(topic, 0, "still-open", 1).await?;
    leave(&trip.paris, group, member).await?;
    trip.go_home().await?;
    ensure!(group.read(&trip.paris).await? == (7, -1));
    Ok(())
}

async fn a_dry_run_names_each_change_and_makes_none(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let own = [("compression.type", "uncompressed")];
    let topic = trip.topic("orders", 1, &own).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    let refusal = trip.refused(FAIL_BACK).await?;
    ensure!(refusal.contains("nothing to fail back"), "{refusal}");
    trip.leave().await?;
    let (fenced, new) = (trip.paris.configs(topic).await?, trip.name("new"));
    trip.berlin.write(topic, 0, "here", 3).await?;
    trip.berlin.client().create_topic(new, 1, 1, &[]).await?;
    let group = GroupOffset { group: trip.name("billing"), topic };
    group.commit(&trip.berlin, 6, -1).await?;

    let told = trip.fail_back("--dry-run").await?;
    for (kind, name) in [
        ("restore_config", topic),
        ("set_config", topic),
        ("records", topic),
        ("pads", topic),
        ("create_topic", new),
        ("group_offsets", group.group),
    ] {
        ensure!(!changes(&told, kind, name).is_empty(), "no {kind} of {name}: {told:#}");
    }
    ensure!(trip.paris.configs(topic).await? == fenced && trip.paris.end(topic, 0).await? == 5);
    ensure!(group.read(&trip.paris).await?.0 == -1);
    let listed = trip.paris.client().metadata(None).await?.topics;
    ensure!(!listed.iter().any(|one| one.name.as_ref().is_some_and(|name| name.as_str() == new)));

    trip.fail_back("").await?;
    trip.berlin.set_configs(topic, &[("retention.ms", Some("999999999"))]).await?;
    let borrowed = trip.paris.configs(topic).await?;
    for line in [GO_HOME, CANCEL_PUSH] {
        let told = trip.succeed(&format!("{line} --dry-run")).await?;
        ensure!(changes(&told, "restore_config", topic).concat().contains("uncompressed"), "{told:#}");
        ensure!(
            line != GO_HOME || changes(&told, "set_config", topic).concat().contains("999999999"),
            "{told:#}"
        );
    }
    trip.berlin.write(topic, 0, "still-open", 1).await?;
    trip.await_pushed(topic).await?;
    ensure!(trip.paris.configs(topic).await? == borrowed);
    Ok(())
}

pub(super) async fn change_acls(kafka: &SecuredKafka, request: Request) -> Result<()> {
    eventually(request.key().name(), LIMIT, || async {
        let answer = admin(kafka)?.call_any(request.clone(), 3).await?;
        ensure!(first_error(&answer).is_none(), "{answer:?}");
        Ok(Some(()))
    })
    .await
}

pub(super) async fn create_acls(kafka: &SecuredKafka, acls: &[Acl]) -> Result<()> {
    let request = CreateAclsRequest::default().with_creations(acls.iter().map(Acl::creation).collect());
    change_acls(kafka, request.into()).await
}

/// The mirror has no login, so it is the anonymous user.
async fn a_dry_run_names_each_missing_right(kafka: Kafka) -> Result<()> {
    const USER: &str = "User:ANONYMOUS";
    let secured =
        SecuredKafka::start_version(kafka.version, SecuredSpec::new(0, 1).with_authorizer()).await?;
    let everything = [Resource::Cluster, Resource::Topic("*"), Resource::Group("*")];
    create_acls(&secured, &everything.map(|resource| Acl::allow(USER, Operation::All, resource))).await?;
    create_acls(&secured, &[Acl::allow("User:app", Operation::Read, Resource::Group("*"))]).await?;
    let trip = Trip::start(&Kafka { bootstrap: secured.kafka.bootstrap(), ..kafka }).await?;
    let topic = failed_over(&trip, &[("compression.type", "uncompressed")]).await?;
    let (new, group) = (trip.name("new"), trip.name("billing"));
    trip.berlin.client().create_topic(new, 1, 1, &[]).await?;
    trip.berlin.grow(topic, 2).await?;
    GroupOffset { group, topic }.commit(&trip.berlin, 6, -1).await?;

    let denied = [
        (Operation::Write, Resource::Topic(topic)),
        (Operation::AlterConfigs, Resource::Topic(topic)),
        (Operation::Alter, Resource::Topic(topic)),
        (Operation::Read, Resource::Group(group)),
        (Operation::Create, Resource::Topic(new)),
        (Operation::Create, Resource::Cluster),
        (Operation::Alter, Resource::Cluster),
        (Operation::ClusterAction, Resource::Cluster),
    ];
    let denied = denied.map(|(right, resource)| Acl::deny(USER, right, resource));
    create_acls(&secured, &denied).await?;
    let named = [
        format!("WRITE on topic {topic}"),
        format!("ALTER_CONFIGS on topic {topic}"),
        format!("ALTER on topic {topic}"),
        format!("READ on group {group}"),
        format!("CREATE on topic {new}"),
        "ALTER on the cluster".to_owned(),
    ];
    let dry_run = format!("{FAIL_BACK} --dry-run");
    let names_all = |outcome: &Outcome| {
        outcome.code == 1
            && named.iter().all(|right| outcome.output.contains(right) || outcome.errors.contains(right))
    };
    trip.sites.run_until(&dry_run, names_all).await?;
    trip.refused(FAIL_BACK).await?;
    ensure!(trip.paris.end(topic, 0).await? == 5);
    trip.paris.await_configs(topic, &[("compression.type", "uncompressed")]).await?;

    // Only the right to pad is still missing.
    let filters = denied[..5].iter().map(|acl| Filter::exactly(acl).deletion());
    change_acls(&secured, DeleteAclsRequest::default().with_filters(filters.collect()).into()).await?;
    trip.sites.run_until(&format!("{dry_run} --no-padding"), |outcome| outcome.code == 0).await?;
    trip.refused(&dry_run).await?;
    trip.fail_back("--no-padding").await?;
    let told = trip.go_home().await?;
    let notes = told["preview"]["notes"].to_string();
    ensure!(notes.contains("only Kafka has ALLOW User:app"), "{told:#}");
    ensure!(!notes.contains("--remove") && !notes.contains(&format!("has ALLOW {USER}")), "{told:#}");
    trip.await_equal().await?;
    ensure_same_values(&trip, topic, 0, 8).await
}

async fn a_cancelled_push_goes_on_without_a_duplicate(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let own = [("compression.type", "uncompressed")];
    let topic = failed_over(&trip, &own).await?;
    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;
    let refusal = trip.refused("mirror failover --cluster berlin --mirror dr --undo --yes").await?;
    ensure!(refusal.contains("--cancel"), "{refusal}");
    trip.fail_back("").await.context("a repetition")?;

    trip.succeed(CANCEL_PUSH).await?;
    ensure!(trip.paris.configs(topic).await?["compression.type"] == "uncompressed");
    trip.berlin.write(topic, 0, "stopped", 2).await?;
    trip.succeed(CANCEL_PUSH).await.context("a repetition")?;
    let refusal = trip.refused(GO_HOME).await?;
    ensure!(refusal.contains("not_pushing") || refusal.contains("does not run"), "{refusal}");
    ensure!(trip.paris.end(topic, 0).await? == 8);

    trip.fail_back("--no-padding").await?;
    let refusal = trip.refused(FAIL_BACK).await?;
    ensure!(refusal.contains("--no-padding"), "{refusal}");
    trip.await_pushed(topic).await?;
    ensure!(trip.paris.records(topic, 0, 0).await? == trip.berlin.records(topic, 0, 0).await?);
    ensure_same_values(&trip, topic, 0, 10).await?;
    trip.go_home().await?;
    trip.paris.await_configs(topic, &own).await?;
    trip.await_equal().await
}

async fn a_writer_at_kafka_fails_the_status_after_a_cancel(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = failed_over(&trip, &[]).await?;
    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;
    trip.succeed(CANCEL_PUSH).await?;
    trip.paris.write(topic, 0, "stray", 1).await?;
    await_in_status(&trip, &["the old source takes writes", "from offset 8 on"]).await
}

async fn a_switchover_that_goes_back_borrows_the_configs_again(kafka: Kafka) -> Result<()> {
    const CONFIGS_ARE_GIVEN_BACK: &str = "switchover.turn@confirmed";
    let trip = Trip::start(&kafka).await?;
    let own = [("message.timestamp.type", "LogAppendTime")];
    let topic = failed_over(&trip, &own).await?;
    trip.fail_back("").await?;
    let faults = trip.cluster.faults(trip.cluster.brokers()[0]);
    faults.hold(CONFIGS_ARE_GIVEN_BACK)?;
    let command = trip.sites.spawn(&format!("{GO_HOME} --max-pause 5s"))?;
    faults.reached(CONFIGS_ARE_GIVEN_BACK).await?;
    trip.paris.await_configs(topic, &own).await?;
    // The controller lifts the fence without the driver.
    eventually("berlin takes writes again", LIMIT, || async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        trip.berlin.write(topic, 0, "after-the-pause", 1).await.map(Some)
    })
    .await?;
    ensure!(trip.paris.end(topic, 0).await? == 8, "Kafka has got a record whose time it replaces");
    faults.release(CONFIGS_ARE_GIVEN_BACK)?;
    let outcome = command.finish().await?;
    ensure!(outcome.code != 0 && outcome.errors.contains("pause"), "{outcome:?}");
    trip.await_pushed(topic).await?;
    trip.paris.await_configs(topic, &[("message.timestamp.type", "CreateTime")]).await?;

    trip.paris.set_configs(topic, &[("message.timestamp.type", Some("LogAppendTime"))]).await?;
    let is_refused = |outcome: &Outcome| outcome.code == 1 && outcome.errors.contains("somebody has changed");
    trip.sites.run_until(&format!("{GO_HOME} --dry-run"), is_refused).await?;
    trip.fail_back("").await?;
    trip.go_home().await?;
    trip.paris.await_configs(topic, &own).await?;
    trip.await_equal().await?;
    ensure_same_values(&trip, topic, 0, 9).await
}

async fn nothing_is_cut_if_kafka_loses_the_pushed_records(kafka: Kafka) -> Result<()> {
    const BEFORE_THE_CUT: &str = "switchover.turn@sealed";
    let trip = Trip::start(&kafka).await?;
    // A topic with another id at Kafka would be deleted here.
    let (old, new) = (failed_over(&trip, &[]).await?, trip.name("new"));
    trip.berlin.client().create_topic(new, 1, 1, &[]).await?;
    trip.berlin.write(new, 0, "here", 4).await?;
    trip.fail_back("").await?;
    let faults = trip.cluster.faults(trip.cluster.brokers()[0]);
    faults.hold(BEFORE_THE_CUT)?;
    let command = trip.sites.spawn(GO_HOME)?;
    faults.reached(BEFORE_THE_CUT).await?;
    trip.paris.delete_topic(new).await?;
    eventually("the topic is made anew", LIMIT, || async { trip.topic("new", 1, &[]).await.map(Some) })
        .await?;
    faults.release(BEFORE_THE_CUT)?;
    let outcome = command.finish().await?;
    ensure!(outcome.code == 1, "{outcome:?}");
    trip.refused(GO_HOME).await?;
    ensure!(values(&trip.berlin, new, 0).await?.len() == 4 && values(&trip.berlin, old, 0).await?.len() == 8);

    trip.succeed("mirror unfence --cluster berlin --mirror dr --force --yes").await?;
    trip.fail_back("").await?;
    trip.go_home().await?;
    eventually("the copy", LIMIT, || async { ensure_same_values(&trip, new, 0, 4).await.map(Some) }).await
}

async fn a_kafka_with_a_new_cluster_id_gets_whole_topics(kafka: Kafka) -> Result<()> {
    // Any cluster can stand for the Kafka that was lost.
    let mut lost = Trip::start(&kafka).await?;
    let mut trip = Trip::start(&Kafka { bootstrap: lost.berlin.bootstrap.clone(), ..kafka.clone() }).await?;
    let topic = failed_over(&trip, &[("retention.ms", "-1")]).await?;
    lost.cluster.kill(lost.cluster.brokers()[0])?;
    trip.paris = Side::new(&kafka.bootstrap);
    trip.name_cluster(PARIS, &kafka.bootstrap)?;
    let group = GroupOffset { group: trip.name("billing"), topic };
    group.commit(&trip.berlin, 2, -1).await?;

    let refusal = trip.sites.run(FAIL_BACK).await?;
    ensure!(refusal.code != 0 && refusal.errors.contains("--topic"), "{refusal:?}");
    trip.fail_back(&format!("--topic {topic}")).await?;
    let told = trip.go_home().await?;
    ensure!(
        told["mirror"] == "from-paris" && told["preview"]["topics"][0]["copied_whole"] == true,
        "{told:#}"
    );
    ensure!(group.read(&trip.paris).await? == (2, -1));
    trip.paris.write(topic, 0, "home", 1).await?;
    eventually("the copy", LIMIT, || async { ensure_same_values(&trip, topic, 0, 9).await.map(Some) })
        .await?;
    let saved = trip.cluster.data_directory(trip.cluster.brokers()[0]).join(format!("salvage/{topic}-0"));
    ensure!(salvage::files(&saved)?.is_empty(), "Kafka has all records, but {} has a file", saved.display());
    trip.succeed("mirror verify --cluster berlin --mirror from-paris").await.map(drop)
}

async fn curl(arguments: &[&str]) -> Result<Value> {
    let mut curl = Command::new("curl");
    curl.args(["-q", "-sS", "--noproxy", "*", "-H", "Content-Type: application/json"]).args(arguments);
    Ok(serde_json::from_str(&run("curl", curl, LIMIT).await?.success("curl")?)?)
}

/// Gives the operation when it has ended.
pub(super) async fn ended(api: &str, request: &Value) -> Result<Value> {
    let mut told = curl(&["-d", &request.to_string(), &format!("{api}/mirrors/dr/operations")]).await?;
    while told["state"] == "running" {
        let id = told["id"].as_str().context("no id")?.to_owned();
        told = curl(&[&format!("{api}/operations/{id}?wait_ms=10000")]).await?;
    }
    Ok(told)
}

/// Gives the operation when it is done.
pub(super) async fn operate(api: &str, request: Value) -> Result<Value> {
    let told = ended(api, &request).await?;
    ensure!(told["state"] == "done", "{request}: {told:#}");
    Ok(told)
}

async fn the_http_api_goes_there_and_back(kafka: Kafka) -> Result<()> {
    let host = ports::cluster_host();
    let berlin = ClusterSpec::new(1, 1).at(&host).with("admin.listener", &format!("{host}:8{{id}}"));
    let trip = Trip::start_as(&kafka, berlin.with("broker.session.timeout.ms", "9000")).await?;
    let api = format!("http://{host}:8{}/v1", trip.cluster.controllers()[0]);
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    operate(&api, json!({"kind": "switchover_from_kafka"})).await?;
    trip.berlin.write(topic, 0, "here", 3).await?;
    let told =
        operate(&api, json!({"kind": "failback_to_kafka", "dry_run": true, "no_padding": true})).await?;
    let previewed = &told["at_kafka"]["topics"][0];
    ensure!(previewed["to_push"] == 3 && previewed["pads"] == 0, "{told:#}");
    for kind in ["failback_to_kafka", "cancel_push", "failback_to_kafka"] {
        operate(&api, json!({"kind": kind})).await?;
    }
    let told = operate(&api, json!({"kind": "switchover_to_kafka", "duration_ms": 20_000})).await?;
    ensure!(told["at_kafka"]["pause_ms"].is_i64(), "{told:#}");
    note(&format!("the writes have paused for {} ms", told["at_kafka"]["pause_ms"]));
    trip.await_equal().await?;
    ensure_same_values(&trip, topic, 0, 8).await
}

/// So many groups need several connections to Kafka's coordinator.
async fn a_switchover_writes_the_groups_of_all_brokers(kafka: Kafka) -> Result<()> {
    const PARTITIONS: i32 = 6;
    let trip =
        Trip::start_as(&kafka, ClusterSpec::new(1, 3).with("broker.session.timeout.ms", "9000")).await?;
    let topic = trip.topic("orders", PARTITIONS, &[]).await?;
    trip.mirror().await?;
    trip.leave().await?;
    // Only the last round of the switchover can bring the offsets.
    trip.succeed("mirror alter --cluster berlin --mirror dr --config mirror.groups.sync.interval.ms=600000")
        .await?;
    trip.fail_back("").await?;
    for partition in 0..PARTITIONS {
        trip.berlin.write(topic, partition, "here", 40).await?;
    }
    let groups = Vec::from_iter((0..40).map(|offset| (trip.name(&format!("group-{offset}")), offset)));
    for (group, offset) in groups.iter().copied() {
        GroupOffset { group, topic }.commit(&trip.berlin, offset, -1).await?;
    }
    let told = trip.go_home().await?;
    note(&format!("the writes have paused for {} ms", told["pause_ms"]));
    for (group, offset) in groups {
        ensure!(GroupOffset { group, topic }.read(&trip.paris).await? == (offset, -1), "{group}");
    }
    trip.await_equal().await
}
