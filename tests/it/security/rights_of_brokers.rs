//! Sessions that outlive a request, and what brokers may do that clients may not.

use anyhow::{Result, ensure};
use common::client::{Connection, Dialer, NodeIdentity};
use common::security::acl::Acl;
use common::security::acl::Operation::{Alter, AlterConfigs, ClusterAction, Describe, Read, Write};
use common::security::acl::Resource::{Cluster, Group, Mirror};
use kagami_tests::client::Client;
use kagami_tests::cluster::{Cluster as PlainCluster, ClusterSpec};
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::message;
use kagami_tests::rights::denials;
use kagami_tests::rights::requests::{Form, name, set_config};
use kagami_tests::rights::stage::{BACKUP, LOGIN, add_mirror, grant, insist};
use kagami_tests::secured::Protocol;
use kagami_tests::secured::{Secured, SecuredSpec};
use protocol::ErrorCode;
use protocol::messages::*;
use protocol::mirror::{ReadMirrorStatesRequest, WriteMirrorStatesRequest};

use super::rights::{OPEN, SECRET, Scene};
use crate::support::{LIMIT, batch, slots};

#[tokio::test]
async fn threat_a_fetch_session_is_stolen_or_outlives_its_right() -> Result<()> {
    let Scene { secured, alice, open, .. } = &mut Scene::start(&[(Read, OPEN)]).await?;
    let mut at_the_end = open.fetch(-1).with_session_epoch(0);
    at_the_end.topics[0].partitions[0].fetch_offset = 1;
    let id = alice.ask(at_the_end).await?.session_id;
    let next = |epoch| FetchRequest::default().with_session_id(id).with_session_epoch(epoch);

    let mut bob = secured.connect(LOGIN, "bob", 1).await?;
    assert_eq!(bob.ask(next(1)).await?.error_code, ErrorCode::FetchSessionIdNotFound.code());
    bob.ask(next(-1)).await?;
    assert_eq!(alice.ask(next(1)).await?.error_code, 0, "bob has not ended the session");

    grant(secured, &[Acl::deny("User:alice", Read, OPEN)]).await?;
    assert_eq!(denials(&alice.ask(next(2)).await?), [29], "an idle partition");
    insist(secured, open.produce(None), |_| true).await?;
    assert_eq!(denials(&alice.ask(next(3)).await?), [29], "a partition with a new record");
    Ok(())
}

#[tokio::test]
async fn threat_a_share_session_is_stolen_or_outlives_its_right() -> Result<()> {
    let Scene { secured, alice, open, .. } = &mut Scene::start(&[(Read, OPEN), (Read, Group("g"))]).await?;
    start_sharing(secured, *open).await?;
    assert_eq!(alice.ask(open.share_fetch("g", 0)).await?.error_code, 0);
    let mut bob = secured.connect(LOGIN, "bob", 1).await?;
    for epoch in [0, 1, -1] {
        assert_eq!(bob.ask(open.share_fetch("g", epoch)).await?.error_code, 30, "epoch {epoch}");
    }
    assert_eq!(bob.ask(open.reject("g", 1)).await?.error_code, 30);

    grant(secured, &[Acl::deny("User:alice", Read, OPEN)]).await?;
    let unnamed = ShareFetchRequest { topics: Vec::new(), ..open.share_fetch("g", 1) };
    assert_eq!(denials(&alice.ask(unnamed).await?), [29]);
    assert_eq!(denials(&alice.ask(open.reject("g", 2)).await?), [29]);
    Ok(())
}

async fn start_sharing(secured: &Secured, form: Form<'_>) -> Result<()> {
    insist(secured, form.find(0, "g"), |_| true).await?;
    insist(secured, form.share_from_start("g"), |answer| answer.responses[0].partitions[0].error_code == 0)
        .await?;
    Ok(())
}

/// With a broker's client id, and with the names of the cluster and the node.
async fn pose_as_broker(secured: &Secured, user: &str) -> Result<Connection> {
    let dialer =
        Dialer { client_id: common::names::peer_client_id(2).into(), ..secured.dialer(LOGIN, user)? };
    let node = NodeIdentity { cluster_id: secured.cluster.cluster_id().into(), node_id: 1 };
    Ok(dialer.connect_to_node(&secured.address(LOGIN, 1), node).await?)
}

#[tokio::test]
async fn threat_a_client_poses_as_a_broker() -> Result<()> {
    let Scene { secured, open, secret, .. } = &Scene::start(&[(Write, OPEN)]).await?;
    let quota = message!(AlterClientQuotasRequest {
        entries: [
            entity: [entity_type: name("user"), entity_name: None], ops: [key: name("producer_byte_rate"), value: 1.0]
        ]
    });
    insist(secured, quota, |_| true).await?;
    grant(secured, &[Acl::allow("User:bob", ClusterAction, Cluster), Acl::deny("User:bob", Write, SECRET)])
        .await?;

    let mut alice = pose_as_broker(secured, "alice").await?;
    assert_eq!(denials(&alice.ask(secret.fetch(2)).await?), [29]);
    assert_eq!(denials(&alice.ask(secret.commit("g")).await?), [30]);
    assert_eq!(denials(&alice.ask(ReadMirrorStatesRequest::default()).await?), [31]);
    assert_eq!(denials(&alice.ask(WriteMirrorStatesRequest::default()).await?), [31]);
    let create = message!(CreateTopicsRequest { topics: [name: name("__consumer_offsets")] });
    assert_eq!(denials(&alice.ask(create).await?), [29]);
    assert!(alice.ask(open.produce(None)).await?.throttle_time_ms > 0);

    let mut bob = pose_as_broker(secured, "bob").await?;
    assert_eq!(bob.ask(open.produce(None)).await?.throttle_time_ms, 0);
    assert_eq!(denials(&bob.ask(secret.produce(None)).await?), [29], "a broker writes only dead letters");
    Ok(())
}

/// The brokers are no super users, and have only CLUSTER_ACTION.
async fn start_modest(spec: SecuredSpec) -> Result<Secured> {
    let secured = Secured::start(spec.with_authorizer().with("super.users", "User:admin")).await?;
    grant(&secured, &[Acl::allow("User:broker", ClusterAction, Cluster)]).await?;
    Ok(secured)
}

#[tokio::test]
async fn cluster_action_is_enough_for_dead_letters_and_the_lag_of_share_groups() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with("errors.deadletterqueue.auto.create.topics.enable", "true");
    let _slots = slots::take(&[&spec.cluster]).await?;
    let secured = &start_modest(spec).await?;
    insist(secured, set_config(32, "g", "errors.deadletterqueue.topic.name", "dlq.g"), |_| true).await?;
    let mut client = secured.client(LOGIN, "admin")?;
    client.create_topic("jobs", 1, 1, &[]).await?;
    let jobs = Form::newest("jobs", client.topic_id("jobs").await?);
    insist(secured, jobs.produce(None), |_| true).await?;
    start_sharing(secured, jobs).await?;

    let mut member = secured.connect(LOGIN, "admin", 1).await?;
    member.ask(ShareFetchRequest { max_wait_ms: 25_000, ..jobs.share_fetch("g", 0) }).await?;
    assert_eq!(member.ask(jobs.reject("g", 1)).await?.responses[0].partitions[0].error_code, 0);
    let letters = message!(ListOffsetsRequest { topics: [name: name("dlq.g"), partitions: [timestamp: -1]] });
    insist(secured, letters, |answer| answer.topics[0].partitions[0].offset > 0).await?;
    let lag = message!(DescribeShareGroupOffsetsRequest { groups: [group_id: name("g"), topics: None] });
    insist(secured, lag, |answer| answer.groups[0].topics[0].partitions[0].lag == 0).await.map(drop)
}

#[tokio::test]
async fn cluster_action_is_enough_for_replication_and_for_a_mirror_with_offsets() -> Result<()> {
    let (source, spec) = (ClusterSpec::new(1, 1), SecuredSpec::new(1, 2));
    let _slots = slots::take(&[&source, &spec.cluster]).await?;
    let source = PlainCluster::start(source)?;
    let secured = &start_modest(spec.with("min.insync.replicas", "2")).await?;
    let mut client = Client::new(&source.bootstrap());
    client.await_brokers(1, LIMIT).await?;
    client.create_topic("open", 1, 1, &[]).await?;
    let produced = client.produce("open", 0, batch(&["a", "b"])).await?;
    let offset = GroupOffset { group: "g", topic: "open" };
    offset.commit(&source.bootstrap(), 2, 0).await?;

    grant(secured, &[OPEN, Group("g")].map(|resource| Acl::allow("User:ANONYMOUS", Read, resource))).await?;
    add_mirror(secured, &source.bootstrap(), "open").await?;
    eventually("the copied offset", LIMIT, || async {
        let (copied, _) = offset.read(&secured.bootstrap(Protocol::Plaintext)).await?;
        ensure!(copied == 2, "{copied} after {produced:?}");
        Ok(Some(()))
    })
    .await?;

    // The rights that docs/reference/rights.md names for a person who adds topics and does a failover.
    client.create_topic("secret", 2, 1, &[]).await?;
    let rights = [(Alter, Mirror(BACKUP)), (Describe, OPEN), (Describe, SECRET), (AlterConfigs, SECRET)];
    grant(secured, &rights.map(|(operation, resource)| Acl::allow("User:alice", operation, resource)))
        .await?;
    // The second add asks the leaders at both brokers what they would delete.
    for (verb, flag) in [("add", "--wait"), ("failover", "--yes"), ("add", "--wait")] {
        let command = ["mirror", verb, "--mirror", BACKUP, "--topic", "secret", flag];
        secured.kagami("alice", &command).await?.success(verb)?;
    }
    Ok(())
}
