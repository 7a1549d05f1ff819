//! What has happened at berlin beside the records: deletions, configs and ACLs on their way to Kafka.

use anyhow::{Context, Result, bail, ensure};
use common::security::acl::{Acl, Filter, Operation, Pattern, Resource, wire};
use protocol::Response;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DeleteGroupsRequest, GroupId, ListOffsetsRequest,
};
use serde_json::{Value, json};

use super::operations::{changes, create_acls, failed_over, operate};
use super::trip::GO_HOME;
use super::{Case, Kafka, LIMIT, Side, Trip};
use crate::client::{text, topic_name};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::remedy::paste;
use crate::secured::{SecuredKafka, SecuredSpec};
use crate::{json_schema, ports};

const FLAG: &str = "--carry-deletions-and-acls";
const LEAVE: &str = "--no-carry-deletions-and-acls";
const RETENTION: &str = "retention.ms";
const DAY: &str = "86400000";
const MONTH: &str = "2592000000";
/// The mirror and the command have no credentials.
const ANONYMOUS: &str = "User:ANONYMOUS";

pub(super) fn cases() -> Vec<Case> {
    cases![
        deleted_records_and_groups_and_changed_configs_come_home,
        erasures_need_a_decision_and_if_they_are_left_the_printed_commands_work,
        no_record_that_only_kafka_has_is_deleted,
        a_deleted_topic_returns_with_the_offsets_of_its_groups,
        only_acls_of_the_mirrors_topics_and_groups_come_home,
        revocations_follow_a_switchover_in_both_directions,
    ]
}

async fn log_start(side: &Side, topic: &str) -> Result<i64> {
    let earliest = ListOffsetsPartition::default().with_current_leader_epoch(-1).with_timestamp(-2);
    let asked = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![earliest]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![asked]);
    match side.client().call_any(request.into(), 7).await? {
        Response::ListOffsets(answer) => Ok(answer.topics[0].partitions[0].offset),
        other => bail!("{other:?}"),
    }
}

async fn await_log_start(side: &Side, topic: &str, wanted: i64) -> Result<()> {
    eventually(&format!("{topic} begins at {wanted}"), LIMIT, || async {
        let start = log_start(side, topic).await?;
        ensure!(start == wanted, "it begins at {start}");
        Ok(Some(()))
    })
    .await
}

async fn delete_group(side: &Side, group: GroupOffset<'_>) -> Result<()> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group.group))]);
    group.ask(side, request).await.map(drop)
}

/// The command of the one note that has all these words.
fn command<'a>(preview: &'a Value, words: &[&str]) -> Result<&'a str> {
    let has_words = |note: &&Value| {
        words.iter().all(|word| {
            note["topic"] == *word || note["text"].as_str().is_some_and(|text| text.contains(word))
        })
    };
    match Vec::from_iter(preview["notes"].as_array().into_iter().flatten().filter(has_words))[..] {
        [note] => note["command"].as_str().with_context(|| format!("no command: {note:#}")),
        _ => bail!("not exactly one note has {words:?}: {preview:#}"),
    }
}

async fn deleted_records_and_groups_and_changed_configs_come_home(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let early = trip.topic("early", 1, &[(RETENTION, DAY)]).await?;
    let topic = trip.topic("orders", 1, &[(RETENTION, DAY), ("segment.ms", "7200000")]).await?;
    let foreign = "carrying-not-mirrored";
    // An earlier run may have created it.
    let _ = trip.paris.client().create_topic(foreign, 1, -1, &[]).await;
    trip.paris.write(topic, 0, "shared", 5).await?;
    let [copied, pushed, partly, unknown] =
        ["copied", "pushed", "partly", "unknown"].map(|word| GroupOffset { group: trip.name(word), topic });
    let rest = GroupOffset { topic: foreign, ..partly };
    for group in [copied, partly, rest] {
        group.commit(&trip.paris, 2, -1).await?;
    }
    trip.mirror().await?;
    for group in [copied, partly] {
        group.becomes(&trip.berlin, 2).await?;
    }
    trip.fail_over().await?;
    unknown.commit(&trip.paris, 3, -1).await?;
    trip.berlin.write(topic, 0, "here", 3).await?;
    for group in [copied, partly] {
        delete_group(&trip.berlin, group).await?;
    }
    // Kafka gets this topic from offset 4 on, so its shift is -4.
    let shifted = trip.name("shifted");
    trip.berlin.client().create_topic(shifted, 1, 1, &[]).await?;
    trip.berlin.write(shifted, 0, "here", 10).await?;
    trip.berlin.delete_records(shifted, 0, 4).await?;
    trip.berlin.set_configs(early, &[(RETENTION, Some(MONTH))]).await?;
    let told = trip.fail_back("").await?.to_string();
    ensure!(
        told.contains(&format!("4 offsets of {shifted}, which the retention or DeleteRecords")),
        "{told}"
    );
    trip.paris.await_configs(early, &[(RETENTION, MONTH)]).await.context("during the push")?;

    // The deletions pass the first two groups. The third stays above the log start.
    let resting =
        [("below", topic, 4, 6), ("below-shifted", shifted, 5, 3), ("above-shifted", shifted, 8, 4)].map(
            |(word, topic, here, at_kafka)| (GroupOffset { group: trip.name(word), topic }, here, at_kafka),
        );
    for (group, here, _) in resting {
        group.commit(&trip.berlin, here, -1).await?;
    }
    pushed.commit(&trip.berlin, 7, -1).await?;
    pushed.becomes(&trip.paris, 7).await?;
    delete_group(&trip.berlin, pushed).await?;
    for (topic, below) in [(topic, 6), (shifted, 7)] {
        trip.await_pushed(topic).await?;
        trip.berlin.delete_records(topic, 0, below).await?;
    }
    trip.berlin.set_configs(topic, &[(RETENTION, Some(MONTH)), ("segment.ms", None)]).await?;
    trip.berlin.set_configs(early, &[(RETENTION, Some(DAY))]).await?;

    let told = trip.succeed(&format!("{GO_HOME} {FLAG} --dry-run")).await?;
    json_schema::check("mirror switchover", &told);
    for (kind, name, words) in [
        ("delete_records", topic, "offset 6 "),
        ("delete_records", shifted, "offset 3 "),
        ("delete_group", copied.group, "the group"),
        ("delete_group", pushed.group, "the group"),
        ("delete_group", partly.group, "its offsets"),
        ("set_config", topic, MONTH),
        ("set_config", early, DAY),
    ] {
        ensure!(changes(&told, kind, name).concat().contains(words), "no {kind} of {name}: {told:#}");
    }
    ensure!(log_start(&trip.paris, topic).await? == 0 && copied.read(&trip.paris).await?.0 == 2);

    trip.succeed(&format!("{GO_HOME} {FLAG}")).await?;
    for (group, offset) in [(copied, -1), (pushed, -1), (partly, -1), (rest, 2), (unknown, 3)] {
        ensure!(group.read(&trip.paris).await?.0 == offset, "{group:?} is not at {offset}");
    }
    for (group, _, at_kafka) in resting {
        let found = group.read(&trip.paris).await?.0;
        ensure!(found == at_kafka, "{group:?} is at {found}, and not at {at_kafka}");
    }
    for side in [&trip.paris, &trip.berlin] {
        await_log_start(side, topic, 6).await?;
        await_log_start(side, shifted, 3).await?;
        ensure!(
            side.configs(topic).await?[RETENTION] == MONTH && side.configs(early).await?[RETENTION] == DAY
        );
    }
    trip.paris.await_configs(topic, &[(RETENTION, MONTH)]).await?;
    trip.await_equal().await
}

async fn erasures_need_a_decision_and_if_they_are_left_the_printed_commands_work(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let shorter = trip.topic("shorter", 1, &[]).await?;
    let topic = failed_over(&trip, &[]).await?;
    let group = GroupOffset { group: trip.name("it's $BOOTSTRAP; true"), topic };
    group.commit(&trip.berlin, 4, -1).await?;
    trip.fail_back("").await?;
    group.becomes(&trip.paris, 4).await?;
    delete_group(&trip.berlin, group).await?;
    trip.berlin.delete_records(topic, 0, 2).await?;
    trip.berlin.set_configs(topic, &[(RETENTION, Some(MONTH))]).await?;
    trip.berlin.set_configs(shorter, &[(RETENTION, Some(DAY))]).await?;

    let refused = trip.sites.run(GO_HOME).await?;
    ensure!(refused.code == 1 && refused.errors.contains(LEAVE), "{refused:?}");
    let told = trip.succeed(&format!("{GO_HOME} {LEAVE}")).await?;
    ensure!(trip.paris.configs(topic).await?.get(RETENTION).is_some_and(|value| value == MONTH), "{told:#}");
    ensure!(trip.paris.configs(shorter).await?.is_empty());
    ensure!(log_start(&trip.paris, topic).await? == 0 && group.read(&trip.paris).await?.0 == 4);
    let status = trip.sites.kagami("status --cluster berlin --wait").await?;
    ensure!(!status.contains("config retention.ms"), "{status}");

    group.becomes(&trip.berlin, 4).await?;
    for words in [[topic, "delete the records"], [group.group, "delete the group"], [shorter, RETENTION]] {
        paste(command(&told["preview"], &[words[0], words[1], FLAG])?).await?;
    }
    ensure!(log_start(&trip.paris, topic).await? == 2 && group.read(&trip.paris).await?.0 == -1);
    trip.paris.await_configs(shorter, &[(RETENTION, DAY)]).await?;

    // The deleted group stays deleted, although berlin has copied it. A group that Kafka loses later comes back.
    let lost = GroupOffset { group: trip.name("lost"), topic };
    lost.commit(&trip.paris, 3, -1).await?;
    lost.becomes(&trip.berlin, 3).await?;
    let noticed = "only this cluster has an offset";
    trip.sites.run_until("status --cluster berlin -o json", |told| told.output.contains(noticed)).await?;
    trip.fail_over().await?;
    delete_group(&trip.paris, lost).await?;
    let told = trip.fail_back("").await?;
    ensure!(told.to_string().contains("the source had deleted"), "{told:#}");
    lost.becomes(&trip.paris, 3).await?;
    ensure!(group.read(&trip.paris).await?.0 == -1 && group.read(&trip.berlin).await?.0 == 4);
    Ok(())
}

async fn a_deleted_topic_returns_with_the_offsets_of_its_groups(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let (topic, other) = (trip.topic("orders", 1, &[]).await?, trip.topic("other", 1, &[]).await?);
    let (billing, ended) = (
        GroupOffset { group: trip.name("billing"), topic },
        GroupOffset { group: trip.name("ended"), topic: other },
    );
    for group in [billing, ended] {
        trip.paris.write(group.topic, 0, "record", 5).await?;
        group.commit(&trip.paris, 3, -1).await?;
    }
    trip.mirror().await?;
    for group in [billing, ended] {
        group.becomes(&trip.berlin, 3).await?;
    }
    trip.paris.delete_topic(topic).await?;
    billing.becomes(&trip.paris, -1).await?;
    // The search that finds this group has also missed the offsets of the deleted topic.
    delete_group(&trip.paris, ended).await?;
    let noticed = format!("an offset of group {}", ended.group);
    trip.sites.run_until("status --cluster berlin -o json", |told| told.output.contains(&noticed)).await?;

    trip.fail_over().await?;
    trip.fail_back("").await?;
    billing.becomes(&trip.paris, 3).await?;
    trip.go_home().await?;
    billing.becomes(&trip.berlin, 3).await?;
    ensure!(billing.read(&trip.paris).await?.0 == 3 && ended.read(&trip.paris).await?.0 == -1);
    Ok(())
}

async fn no_record_that_only_kafka_has_is_deleted(kafka: Kafka) -> Result<()> {
    let host = ports::cluster_host();
    let berlin = ClusterSpec::new(1, 1).at(&host).with("admin.listener", &format!("{host}:8{{id}}"));
    let trip = Trip::start_as(&kafka, berlin.with("broker.session.timeout.ms", "9000")).await?;
    let api = format!("http://{host}:8{}/v1", trip.cluster.controllers()[0]);
    let (older, tailed) = (trip.topic("older", 1, &[]).await?, trip.topic("tailed", 1, &[]).await?);
    trip.paris.write(older, 0, "before-the-start-point", 4).await?;
    let topics = format!("--cluster berlin --mirror dr --topic '{}'", trip.name(".*"));
    for line in [
        format!("mirror create {topics} --source paris --config mirror.start.offset=latest"),
        format!("mirror add {topics} --wait"),
    ] {
        trip.sites.run_until(&line, |outcome| outcome.code == 0).await?;
    }
    await_log_start(&trip.berlin, older, 4).await?;
    for topic in [older, tailed] {
        trip.paris.write(topic, 0, "shared", 5).await?;
    }
    eventually("the copy", LIMIT, || async {
        Ok((trip.berlin.end(older, 0).await? == 9 && trip.berlin.end(tailed, 0).await? == 5).then_some(()))
    })
    .await?;
    trip.fail_over().await?;
    trip.paris.write(tailed, 0, "tail", 2).await?;
    trip.berlin.write(tailed, 0, "here", 3).await?;
    trip.fail_back("").await?;
    trip.await_pushed(tailed).await?;
    for topic in [older, tailed] {
        trip.berlin.delete_records(topic, 0, 6).await?;
    }
    trip.berlin.set_configs(older, &[(RETENTION, Some(DAY))]).await?;

    let request = json!({"kind": "switchover_to_kafka", "consent": {"carry_deletions_and_acls": true}});
    let told = &operate(&api, request).await?["at_kafka"];
    ensure!(
        (log_start(&trip.paris, older).await?, log_start(&trip.paris, tailed).await?) == (0, 5),
        "{told:#}"
    );
    ensure!(trip.paris.configs(older).await?.is_empty(), "{told:#}");
    ensure!(told["changes"].to_string().contains("delete_records"), "{told:#}");
    for (topic, offset) in [(older, 6), (tailed, 8)] {
        let line = command(told, &[topic, "delete the records", "never had"])?;
        ensure!(line.contains(&format!("\"offset\":{offset}}}")), "{line}");
    }
    command(told, &[older, RETENTION, "never had"]).map(drop)
}

async fn await_acls(side: &Side, present: &[&Acl], absent: &[&Acl]) -> Result<()> {
    eventually("the ACLs", LIMIT, || async {
        let Response::DescribeAcls(listing) =
            side.client().call_any(Filter::default().listing().into(), 3).await?
        else {
            bail!("the answer to another request")
        };
        let found = Vec::from_iter(wire::listed(&listing).flatten().map(|listed| listed.acl));
        ensure!(
            present.iter().all(|acl| found.contains(acl)) && !absent.iter().any(|acl| found.contains(acl)),
            "{found:#?}"
        );
        Ok(Some(()))
    })
    .await
}

async fn only_acls_of_the_mirrors_topics_and_groups_come_home(kafka: Kafka) -> Result<()> {
    let secured =
        SecuredKafka::start_version(kafka.version, SecuredSpec::new(0, 1).with_authorizer()).await?;
    let mut of_mirror = vec![Acl::allow(ANONYMOUS, Operation::All, Resource::Cluster)];
    // All that a round trip needs, and no DELETE.
    for right in [Operation::Create, Operation::Read, Operation::Write, Operation::AlterConfigs] {
        of_mirror.push(Acl::allow(ANONYMOUS, right, Resource::Topic("*")));
    }
    of_mirror.push(Acl::allow(ANONYMOUS, Operation::Read, Resource::Group("*")));
    create_acls(&secured, &of_mirror).await?;
    let berlin = ClusterSpec::new(1, 1)
        .with("broker.session.timeout.ms", "9000")
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", ANONYMOUS);
    let trip = Trip::start_as(&Kafka { bootstrap: secured.kafka.bootstrap(), ..kafka }, berlin).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.client().create_topic("t-only-at-kafka", 1, -1, &[]).await?;
    let read = |user: &str, resource| Acl::allow(user, Operation::Read, resource);
    let on_topic = |user| read(user, Resource::Topic(topic));
    let (revoked, later) = (on_topic("User:revoked"), on_topic("User:added-at-kafka"));
    let withdrawn = on_topic("User:withdrawn-at-kafka");
    create_acls(&secured, &[revoked.clone(), withdrawn.clone()]).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    let group = GroupOffset { group: trip.name("billing"), topic };
    group.commit(&trip.paris, 2, -1).await?;
    trip.mirror().await?;
    await_acls(&trip.berlin, &[&revoked, &withdrawn], &[]).await?;
    group.becomes(&trip.berlin, 2).await?;
    trip.fail_over().await?;
    create_acls(&secured, std::slice::from_ref(&later)).await?;
    let deletion = DeleteAclsRequest::default().with_filters(vec![Filter::exactly(&withdrawn).deletion()]);
    trip.paris.client().call_any(deletion.into(), 3).await?;

    let prefixed = |name| Acl { pattern: Pattern::Prefixed, ..read("User:app", Resource::Topic(name)) };
    let carried =
        [on_topic("User:app"), prefixed(trip.name("")), read("User:app", Resource::Group(trip.name("new")))];
    let left = [
        prefixed("t"),
        read("User:app", Resource::Topic("*")),
        read("User:app", Resource::Topic("local")),
        Acl::allow("User:app", Operation::Alter, Resource::Cluster),
        Acl::deny(ANONYMOUS, Operation::Read, Resource::Topic(topic)),
        Acl::deny("User:*", Operation::Write, Resource::Topic(topic)),
    ];
    let creations = carried.iter().chain(&left).map(Acl::creation).collect();
    trip.berlin.client().call_any(CreateAclsRequest::default().with_creations(creations).into(), 3).await?;
    let deletion = DeleteAclsRequest::default().with_filters(vec![Filter::exactly(&revoked).deletion()]);
    trip.berlin.client().call_any(deletion.into(), 3).await?;
    trip.berlin.delete_records(topic, 0, 2).await?;
    delete_group(&trip.berlin, group).await?;
    trip.fail_back("").await?;

    let told = trip.succeed(&format!("{GO_HOME} {LEAVE} --dry-run")).await?;
    let removal = command(&told["preview"], &["User:revoked", FLAG])?;
    ensure!(removal.contains("--remove") && changes(&told, "add_acl", topic).is_empty(), "{told:#}");
    let removal = command(&told["preview"], &["Kafka has deleted the ACL"])?.replacen("kagami ", "", 1);
    trip.sites.kagami(&removal).await?;
    trip.sites
        .kagami(removal.strip_suffix(" --dry-run").context("the command removes the ACL unseen")?)
        .await?;
    await_acls(&trip.berlin, &[], &[&withdrawn]).await?;
    let told = trip.succeed(&format!("{GO_HOME} {FLAG}")).await?;
    ensure!(
        changes(&told, "add_acl", topic).len() == 1 && changes(&told, "remove_acl", topic).len() == 1,
        "{told:#}"
    );
    let present = Vec::from_iter(carried.iter().chain(&of_mirror).chain([&later]));
    await_acls(&trip.paris, &present, &Vec::from_iter(left.iter().chain([&revoked]))).await?;

    // The text of a carried prefix begins like that of this one.
    paste(command(&told["preview"], &[&format!("{}.", left[0])])?).await?;
    await_acls(&trip.paris, &[&left[0]], &[]).await?;

    ensure!(log_start(&trip.paris, topic).await? == 0 && group.read(&trip.paris).await?.0 == 2);
    command(&told["preview"], &["delete the records", "The mirror's user lacks DELETE"])?;
    command(&told["preview"], &["delete the group", "The mirror's user lacks DELETE"])?;
    let notes = told["preview"]["notes"].as_array().into_iter().flatten();
    let mut grants = notes.filter(|note| note["code"] == "kafka_right_missing" && note["topic"] == topic);
    paste(grants.next().and_then(|note| note["command"].as_str()).context("no command grants DELETE")?)
        .await?;
    await_acls(&trip.paris, &[&Acl::allow(ANONYMOUS, Operation::Delete, Resource::Topic(topic))], &[]).await
}

async fn revocations_follow_a_switchover_in_both_directions(kafka: Kafka) -> Result<()> {
    let secured =
        SecuredKafka::start_version(kafka.version, SecuredSpec::new(0, 1).with_authorizer()).await?;
    let of_mirror = [Resource::Cluster, Resource::Topic("*"), Resource::Group("*")];
    create_acls(&secured, &of_mirror.map(|resource| Acl::allow(ANONYMOUS, Operation::All, resource))).await?;
    let berlin = ClusterSpec::new(1, 1)
        .with("broker.session.timeout.ms", "9000")
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", ANONYMOUS);
    let trip = Trip::start_as(&Kafka { bootstrap: secured.kafka.bootstrap(), ..kafka }, berlin).await?;
    let topic = trip.topic("orders", 1, &[("message.timestamp.type", "LogAppendTime")]).await?;
    let [early, late, left, staying] = ["User:early", "User:late", "User:left", "User:staying"]
        .map(|user| Acl::allow(user, Operation::Read, Resource::Topic(topic)));
    let revoke = async |side: &Side, acl: &Acl| {
        let deletion = DeleteAclsRequest::default().with_filters(vec![Filter::exactly(acl).deletion()]);
        side.client().call_any(deletion.into(), 3).await.map(drop)
    };
    let leave = async || {
        let line = "mirror switchover --cluster berlin --from paris --yes --accept-differences";
        trip.sites.run_until(line, |outcome| outcome.code == 0).await
    };
    create_acls(&secured, &[early.clone(), late.clone(), left.clone(), staying.clone()]).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    await_acls(&trip.berlin, &[&early, &late, &left, &staying], &[]).await?;

    revoke(&trip.paris, &early).await?;
    await_acls(&trip.paris, &[], &[&early]).await?;
    leave().await?;
    await_acls(&trip.berlin, &[&late, &staying], &[&early]).await?;
    ensure!(trip.berlin.configs(topic).await?["message.timestamp.type"] == "LogAppendTime");

    revoke(&trip.berlin, &late).await?;
    trip.fail_back("").await?;
    trip.go_home().await?;
    await_acls(&trip.paris, &[&left, &staying], &[&late]).await?;

    leave().await?;
    revoke(&trip.berlin, &left).await?;
    trip.fail_back("").await?;
    trip.succeed(&format!("{GO_HOME} {LEAVE}")).await?;
    let names_it = |text: &str| text.contains("User:left") && text.contains("has come back");
    trip.sites.run_until("status --cluster berlin -o json", |told| names_it(&told.output)).await.map(drop)
}
