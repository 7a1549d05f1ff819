//! What a client that has logged in may do, and what that client can learn.

use anyhow::Result;
use common::client::Connection;
use common::security::acl::Acl;
use common::security::acl::Operation::{self, *};
use common::security::acl::Resource::{self, Cluster, Group, Mirror, Topic, TransactionalId as Transaction};
use kagami_tests::message;
use kagami_tests::rights::requests::{Form, init_producer, name, set_config};
use kagami_tests::rights::stage::{AWAITED, BACKUP, LOGIN, add_mirror, grant, insist};
use kagami_tests::rights::{Table, denials};
use kagami_tests::secured::{Secured, SecuredSpec};
use protocol::messages::*;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::rights::{Kind, all_named, split_off};
use protocol::{ApiKey, Response};
use tokio::sync::OwnedSemaphorePermit;
use uuid::Uuid;

use crate::support::slots;

pub const OPEN: Resource<'_> = Topic("open");
pub const SECRET: Resource<'_> = Topic("secret");

/// One broker with two topics, which have one record each.
pub struct Scene {
    pub secured: Secured,
    pub alice: Connection,
    pub open: Form<'static>,
    pub secret: Form<'static>,
    _slots: OwnedSemaphorePermit,
}

impl Scene {
    /// `alice` and `bob` have the same rights.
    pub async fn start(rights: &[(Operation, Resource<'_>)]) -> Result<Scene> {
        let spec = SecuredSpec::new(1, 1).with_authorizer().with("auto.create.topics.enable", "true");
        let _slots = slots::take(&[&spec.cluster]).await?;
        let secured = Secured::start(spec).await?;
        let (mut client, mut forms) = (secured.client(LOGIN, "admin")?, Vec::new());
        for topic in ["open", "secret"] {
            client.create_topic(topic, 1, 1, &[]).await?;
            let form = Form::newest(topic, client.topic_id(topic).await?);
            insist(&secured, form.produce(None), |_| true).await?;
            forms.push(form);
        }
        let acls = rights
            .iter()
            .flat_map(|right| ["User:alice", "User:bob"].map(|user| Acl::allow(user, right.0, right.1)));
        grant(&secured, &acls.collect::<Vec<_>>()).await?;
        let alice = secured.connect(LOGIN, "alice", 1).await?;
        Ok(Scene { secured, alice, open: forms[0], secret: forms[1], _slots })
    }
}

#[test]
fn the_page_of_rights_is_the_table_of_the_code() -> Result<()> {
    let mut table = String::from("| Key | API | The client needs |\n| --- | --- | --- |\n");
    for spec in ApiKey::ALL.iter().map(|api| api.spec()).filter(|spec| spec.broker || spec.controller) {
        let needs: Vec<String> = spec.needs.into_iter().flatten().map(ToString::to_string).collect();
        let needs = if needs.is_empty() { "nothing".to_owned() } else { needs.join("<br>") };
        table += &format!("| {} | {} | {needs} |\n", spec.key.code(), spec.name);
    }
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/rights.md"))?;
    assert!(page.contains(&table), "docs/reference/rights.md should hold:\n{table}");
    Ok(())
}

#[test]
fn a_row_that_does_not_fit_its_request_refuses_every_client() {
    let mut request = DescribeClusterRequest::default().into();
    for kind in [Kind::Topic, Kind::Group, Kind::TransactionalId, Kind::Mirror] {
        assert!(!all_named(&request, kind, &|_| true) && split_off(&mut request, kind, &|_| true).is_err());
    }
}

#[tokio::test]
async fn case_39_every_api_needs_exactly_its_rights() -> Result<()> {
    let table = Table::complete()?;
    let _slots = slots::take(&[&table.spec().cluster]).await?;
    let secured = Secured::start(table.spec()).await?;
    table.run(&secured).await.map(drop)
}

#[tokio::test]
async fn case_40_a_forbidden_topic_does_not_stop_an_allowed_topic() -> Result<()> {
    let Scene { secured, alice, open, secret, .. } =
        &mut Scene::start(&[(Write, OPEN), (Write, Transaction("t"))]).await?;
    let mut both = secret.produce(None);
    both.topic_data.extend(open.produce(None).topic_data);
    let topics = alice.ask(both).await?.responses;
    assert_eq!([0, 1].map(|place| topics[place].partition_responses[0].error_code), [29, 0]);

    let ends = message!(ListOffsetsRequest {
        topics: [name: name("secret"), partitions: [timestamp: -1]],
        topics: [name: name("open"), partitions: [timestamp: -1]]
    });
    let topics = alice.ask(ends).await?.topics;
    let told =
        [0, 1].map(|place| (topics[place].partitions[0].error_code, topics[place].partitions[0].offset));
    assert_eq!(told, [(0, 2), (29, -1)]);

    let mut both = secret.add_partition("t");
    both.v3_and_below_topics.extend(open.add_partition("t").v3_and_below_topics);
    let Response::AddPartitionsToTxn(added) = alice.call(both.into(), 3).await? else {
        panic!("another API")
    };
    let topics = added.results_by_topic_v3_and_below;
    assert_eq!([0, 1].map(|place| topics[place].results_by_partition[0].partition_error_code), [29, 55]);

    let closed = alice.ask(secret.produce(None).with_acks(0)).await.expect_err("no answer").to_string();
    assert!(closed.contains("closed"), "{closed}");
    assert_eq!(secured.client(LOGIN, "admin")?.end_offset("secret", 0, false).await?, 1);
    Ok(())
}

#[tokio::test]
async fn case_41_an_absent_and_a_forbidden_topic_look_equal() -> Result<()> {
    let Scene { secured, alice, secret, .. } =
        &mut Scene::start(&[(Describe, OPEN), (Describe, Topic("gone"))]).await?;
    let mut told = Vec::new();
    for topic in ["absent", "secret"] {
        let form = Form { version: 9, ..Form::newest(topic, Uuid::nil()) };
        let answers = (
            alice.ask(message!(MetadataRequest { topics: Some[name: Some(name(topic))] })).await?,
            alice.ask(message!(DeleteTopicsRequest { topics: [name: Some(name(topic))] })).await?,
            alice.ask(message!(DescribeTopicPartitionsRequest { topics: [name: name(topic)] })).await?,
            alice.ask(message!(CreateTopicsRequest { topics: [name: name(topic)] })).await?,
            alice.ask(set_config(2, topic, "retention.ms", "1")).await?,
            alice.call(form.produce(None).into(), 9).await?,
            alice.call(form.fetch(-1).into(), 9).await?,
        );
        told.push(format!("{answers:?}").replace(topic, "NAME"));
    }
    assert_eq!(told[0], told[1]);
    for (id, code) in [(Uuid::from_u128(99), 100), (secret.topic_id, 29)] {
        let found =
            alice.ask(message!(MetadataRequest { topics: Some[name: None, topic_id: id] })).await?.topics;
        assert_eq!((found[0].error_code, &found[0].name), (code, &None));
        let deleted =
            alice.ask(message!(DeleteTopicsRequest { topics: [name: None, topic_id: id] })).await?.responses;
        assert_eq!((deleted[0].error_code, &deleted[0].name), (code, &None));
    }
    for (topic, code) in [("open", 29), ("gone", 3)] {
        let deleted = alice.ask(message!(DeleteTopicsRequest { topics: [name: Some(name(topic))] })).await?;
        assert_eq!(deleted.responses[0].error_code, code);
    }
    alice.ask(secret.find(0, "group")).await?;
    let topics = secured.client(LOGIN, "admin")?.metadata(None).await?.topics;
    assert_eq!(topics.len(), 2, "nothing was created or deleted: {topics:?}");
    Ok(())
}

#[tokio::test]
async fn case_42_43_a_reader_becomes_neither_a_producer_nor_a_follower() -> Result<()> {
    let Scene { alice, open, secret, .. } = &mut Scene::start(&[(Read, OPEN)]).await?;
    assert_eq!(alice.ask(init_producer(Some("t"))).await?.error_code, 53);
    assert_eq!(alice.ask(init_producer(None)).await?.error_code, 31);
    let mut both = open.fetch(1).with_session_epoch(0);
    both.topics.extend(secret.fetch(1).topics);
    let answer = alice.ask(both).await?;
    assert_eq!((answer.error_code, answer.session_id), (0, 0));
    assert_eq!([0, 1].map(|place| answer.responses[place].partitions[0].error_code), [29, 29]);
    Ok(())
}

#[tokio::test]
async fn case_44_authorized_operations_are_the_rights_of_the_client() -> Result<()> {
    let rights = [(Read, OPEN), (Delete, Group("g")), (IdempotentWrite, Cluster), (Alter, Mirror(BACKUP))];
    let Scene { secured, open, .. } = &Scene::start(&rights).await?;
    add_mirror(secured, &format!("{}:1", secured.host()), AWAITED).await?;
    insist(secured, open.find(0, "g"), |_| true).await?;
    insist(secured, open.commit("g"), |_| true).await?;
    for (user, expected) in [("admin", [3576, 3576, 3400, 8096, 3552]), ("alice", [264, 264, 320, 0, 384])] {
        let mut client = secured.connect(LOGIN, user, 1).await?;
        for is_asked in [true, false] {
            let topic = message!(MetadataRequest {
                include_topic_authorized_operations: is_asked, topics: Some[name: Some(name("open"))]
            });
            let page = message!(DescribeTopicPartitionsRequest { topics: [name: name("open")] });
            let group = message!(DescribeGroupsRequest {
                include_authorized_operations: is_asked,
                groups: vec![name("g")]
            });
            let cluster =
                message!(DescribeClusterRequest { include_cluster_authorized_operations: is_asked });
            let mirror = message!(DescribeMirrorsRequest { include_authorized_operations: is_asked });
            let told = [
                client.ask(page).await?.topics[0].topic_authorized_operations,
                client.ask(topic).await?.topics[0].topic_authorized_operations,
                client.ask(group).await?.groups[0].authorized_operations,
                client.ask(cluster).await?.cluster_authorized_operations,
                client.ask(mirror).await?.mirrors[0].authorized_operations,
            ];
            assert_eq!(
                told,
                if is_asked { expected } else { [expected[0], i32::MIN, i32::MIN, i32::MIN, i32::MIN] }
            );
        }
    }
    Ok(())
}

#[tokio::test]
async fn failing_coordinator_partitions_need_describe_on_the_cluster() -> Result<()> {
    let Scene { secured, alice, .. } = &mut Scene::start(&[(All, Mirror(BACKUP))]).await?;
    let told = alice.ask(DescribeMirrorsRequest::default()).await?;
    assert_eq!(told.failing_coordinator_partitions, None);
    grant(secured, &[Acl::allow("User:alice", Describe, Cluster)]).await?;
    let told = alice.ask(DescribeMirrorsRequest::default()).await?;
    assert_eq!(told.failing_coordinator_partitions, Some(Vec::new()));
    Ok(())
}

#[tokio::test]
async fn case_45_configs_open_no_file_and_no_other_door() -> Result<()> {
    let Scene { secured, alice, .. } = &mut Scene::start(&[(All, OPEN)]).await?;
    let file = secured.write("private", "key=canary")?.display().to_string();
    let reference = format!("${{file:{file}:key}}");
    let keystore = "listener.name.ssl.ssl.keystore.location";
    let mut told = Vec::new();
    for (key, value) in
        [("log.retention.ms", &*reference), (keystore, &*file), (keystore, "/absent"), ("unknown", "")]
    {
        let answer = alice.ask(set_config(4, "1", key, value)).await?;
        assert_eq!(denials(&answer), [31], "{answer:?}");
        told.push(answer);
    }
    assert!(told.iter().all(|answer| *answer == told[0]), "the value was looked at: {told:?}");
    // With the right, a reference stays a text.
    let answer = alice.ask(set_config(2, "open", "retention.ms", &reference)).await?;
    assert!(answer.responses[0].error_code == 40 && !format!("{answer:?}").contains("canary"), "{answer:?}");
    assert_eq!(alice.ask(set_config(2, "open", "mirror.name", BACKUP)).await?.responses[0].error_code, 42);
    Ok(())
}

#[tokio::test]
async fn threat_a_client_learns_names_through_cursors_patterns_and_mirrors() -> Result<()> {
    let rights = [(Read, OPEN), (Read, Group("g")), (Alter, Mirror(BACKUP))];
    let Scene { secured, alice, open, .. } = &mut Scene::start(&rights).await?;
    let page = alice.ask(DescribeTopicPartitionsRequest::default().with_response_partition_limit(1)).await?;
    assert_eq!((page.topics.len(), page.next_cursor), (1, None));

    add_mirror(secured, &format!("{}:1", secured.host()), AWAITED).await?;
    // The first client creates the coordinators' topic, although that client may create no topic.
    alice.ask(open.find(0, "g")).await?;
    insist(secured, open.commit("g"), |_| true).await?;
    let join =
        open.join_consumers("g").with_subscribed_topic_names(None).with_subscribed_topic_regex(name(".*"));
    let assigned = alice.ask(join).await?.assignment.unwrap_or_default().topic_partitions;
    assert_eq!(assigned.iter().map(|topic| topic.topic_id).collect::<Vec<_>>(), [open.topic_id]);

    // A part of a mirror must not look like the whole mirror.
    let shown = secured.kagami("alice", &["mirror", "describe"]).await?;
    assert!(shown.errors.contains("may not see 1 of") && !shown.output.contains(AWAITED), "{}", shown.errors);
    let removed =
        secured.kagami("alice", &["mirror", "failover", "--mirror", BACKUP, "--all", "--yes"]).await?;
    assert!(removed.errors.contains("may not see 1 of"), "{}", removed.errors);
    assert!(removed.success("remove").is_err());
    Ok(())
}

#[tokio::test]
async fn a_pause_holds_for_topics_that_the_user_may_not_see_and_warns_of_them() -> Result<()> {
    let rights = [(Alter, Mirror(BACKUP)), (AlterConfigs, Topic(AWAITED))];
    let Scene { secured, .. } = &Scene::start(&rights).await?;
    add_mirror(secured, &format!("{}:1", secured.host()), AWAITED).await?;
    let paused = secured.kagami("alice", &["mirror", "pause", "--mirror", BACKUP]).await?;
    let warning = paused.errors.clone();
    let output = paused.success("pause")?;
    assert!(output.contains("is paused"), "{output}");
    assert!(
        warning.contains("may not see 1 of") && warning.contains("leaders know of the pause"),
        "{warning}"
    );
    assert!(!format!("{output}{warning}").contains(AWAITED), "{output}{warning}");
    Ok(())
}
