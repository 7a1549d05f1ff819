//! Mirrors between two secured clusters of ours.

use std::time::Duration;

use anyhow::{Result, ensure};
use common::security::acl::{Operation, Resource};
use kagami_tests::client::{text, topic_name};
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::secured::mirror::{SCRAM_512, SESSION_KEY, SecuredMirror, admin, rights};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec, dialer_of, jaas};
use kagami_tests::transactional::{Producer, Version, read_to_end};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, DescribeShareGroupOffsetsRequest, GroupId, MetadataRequest,
};
use tokio::sync::OwnedSemaphorePermit;

use crate::share_delivery::member::{self, ACCEPT, Member};
use crate::support::{LIMIT, Side, batch, slots, values};

async fn pair(source: SecuredSpec, here: SecuredSpec) -> Result<(OwnedSemaphorePermit, Secured, Secured)> {
    let room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    Ok((room, source, here))
}

#[tokio::test]
async fn what_a_source_denies_or_hides_is_never_read_as_deleted_empty_or_zero() -> Result<()> {
    let (_room, source, here) =
        pair(SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1)).await?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "orders" };
    mirror.create(Protocol::SaslPlaintext, "PLAIN").await?;
    mirror.needs_exactly_the_documented_rights().await?;
    mirror.shows(&["password travels in clear"]).await?;
    // All rights on the cluster do not prove that the source shows all topics.
    mirror.grant(&[(Operation::All, Resource::Cluster)]).await?;
    mirror.outlasts_a_hidden_topic().await
}

/// Mirror case 39.
#[tokio::test]
async fn two_mirrors_of_one_source_have_the_rights_of_their_own_users() -> Result<()> {
    let (_room, source, here) =
        pair(SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1)).await?;
    let mirrors = ["orders", "payments"].map(|name| SecuredMirror { source: &source, here: &here, name });
    for mirror in mirrors {
        admin(&source)?.create_topic(mirror.name, 1, 1, &[]).await?;
        mirror.grant(&rights(mirror.name)).await?;
        mirror.create(Protocol::SaslPlaintext, "PLAIN").await?;
        mirror.add().await?;
        mirror.copies().await?;
    }
    mirrors[1].alter(&source.scram_settings(Protocol::SaslPlaintext, "PLAIN", "bob")?).await?;
    mirrors[1].shows(&["TOPIC_AUTHORIZATION_FAILED"]).await?;
    mirrors[1].write_at_source(1).await?;
    assert_eq!(mirrors[0].copies().await?, 400);
    assert_eq!(admin(&here)?.end_offset("payments", 0, false).await?, 200);
    Ok(())
}

#[tokio::test]
async fn case_52_a_mirror_fails_with_the_old_password_and_goes_on_with_the_new_password() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with_scram_user(SCRAM_512, "alice").with_scram_user(SCRAM_512, "bob");
    let (_room, source, here) = pair(spec.with(SESSION_KEY, "2000"), SecuredSpec::new(1, 1)).await?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "orders" };
    admin(&source)?.create_topic("orders", 1, 1, &[]).await?;
    mirror.create(Protocol::SaslSsl, SCRAM_512).await?;
    mirror.add().await?;
    mirror.copies().await?;
    assert!(!mirror.shows(&["MIRRORING"]).await?.contains("in clear"));

    let mut bob = source.scram_settings(Protocol::SaslSsl, SCRAM_512, "bob")?;
    let address = source.bootstrap(Protocol::SaslSsl);
    let outlives = eventually("a connection that outlives its first session", LIMIT, || async {
        let mut connection = dialer_of(&bob)?.connect(&address).await?;
        tokio::time::sleep(Duration::from_millis(2100)).await;
        Ok(Some(connection.ask(MetadataRequest::default()).await?))
    });
    tokio::try_join!(mirror.follows_a_changed_password(), outlives)?;

    // The command does not try a wrong password again until its time is over.
    bob.insert("sasl.jaas.config".to_owned(), jaas(SCRAM_512, "bob", "wrong"));
    let list = ["mirror", "list", "--bootstrap-server", &address, "--command-config", &mirror.file(&bob)?];
    let (code, _, errors) = source.cluster.kagami(&list)?;
    ensure!(code == 1 && errors.contains("refused the user name or the password"), "{code}: {errors}");
    let (code, page, _) = source.cluster.kagami(&[&["status"], &list[2..]].concat())?;
    ensure!(
        code == 1 && page.contains("AUTHENTICATION FAILED") && !page.contains("does not answer"),
        "{page}"
    );
    Ok(())
}

/// Only `admin` and the brokers have all rights. The brokers of the first cluster log in by SCRAM over TLS, and the
/// brokers of the second cluster show certificates.
#[tokio::test]
async fn coordinators_failover_and_failback_work_between_fully_secured_clusters() -> Result<()> {
    let spec = SecuredSpec::new(1, 2).with_authorizer().with_quorum_tls();
    let by_scram = spec.clone().between_brokers(Protocol::SaslSsl).with_scram_user(SCRAM_512, "broker");
    let by_scram = by_scram.with("sasl.mechanism.inter.broker.protocol", SCRAM_512);
    let (_room, first, second) = pair(by_scram, spec.between_brokers(Protocol::Ssl)).await?;
    let forth = SecuredMirror { source: &first.access, here: &second.access, name: "jobs" };
    let back = SecuredMirror { source: forth.here, here: forth.source, ..forth };
    let (mut first, mut second) = (Side::of(first.cluster), Side::of(second.cluster));
    (first.client, second.client) = (admin(forth.source)?, admin(forth.here)?);

    member::create(&mut first, "jobs", 0, &[]).await?;
    let mut producer = Producer::start(first.client.another(), "readers", Version::Two, 60_000).await?;
    producer.send("jobs", 0, &values("job", 4)).await?;
    producer.end(true).await?;
    assert_eq!(read_to_end(&mut first.client, "jobs", 0).await?.len(), 4);
    let readers = GroupOffset { group: "readers", topic: "jobs" };
    readers.commit(first.client.another(), 3, 0).await?;
    let mut worker = Member::connect(&mut first, "jobs", "worker").await?;
    assert_eq!(worker.receive().await?[0].0.start, 0);
    assert_eq!(worker.acknowledge(0, &[ACCEPT, ACCEPT]).await?, "NONE");

    forth.grant(&[&rights("jobs")[..], &rights("readers")[4..5]].concat()).await?;
    forth.create(Protocol::Ssl, "").await?;
    forth.add().await?;
    readers.becomes(second.client.another(), 3).await?;
    await_share_start(&second, 2).await?;

    // Without the right on the cluster the other mirror is hidden. The topic must not become read-only on both sides.
    back.grant(&rights("jobs")[..2]).await?;
    back.create(Protocol::SaslSsl, "PLAIN").await?;
    let add =
        ["mirror", "add", "--mirror", "jobs", "--topic", "jobs", "--delete-local-records", "--timeout", "2"];
    eventually("the refusal of a second direction", LIMIT, || async {
        let added = back.here.kagami("admin", &add).await?;
        assert_ne!(added.code, 0, "{added:?}");
        ensure!(added.errors.contains("lacks DESCRIBE on the cluster"), "{added:?}");
        Ok(Some(()))
    })
    .await?;

    forth.command(&["mirror", "failover", "--topic", "jobs", "--no-fence-source", "--yes"]).await?;
    // A broker that has a record of a later topic also knows of the failover.
    second.client.create_topic("later", 1, 2, &[]).await?;
    second.write("later", 0, batch(&["a"])).await?;
    assert_eq!(Member::connect(&mut second, "jobs", "worker").await?.receive().await?[0].0.start, 2);
    let mut producer = Producer::start(second.client.another(), "readers", Version::Two, 60_000).await?;
    producer.send("jobs", 0, &values("later", 2)).await?;
    producer.send_offset("jobs", 0, 4).await?;
    producer.end(true).await?;
    assert_eq!(read_to_end(&mut second.client, "jobs", 0).await?.len(), 6);
    assert_eq!(producer.stable_offset("jobs", 0).await?, Some(4));
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("readers")))
        .with_member_id(text("reader"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("jobs")]))
        .with_topic_partitions(Some(Vec::new()));
    assert!(readers.ask(second.client.another(), join).await?.member_epoch > 0);

    back.grant(&rights("jobs")).await?;
    back.add().await?;
    back.copies().await?;
    assert!(first.equal_replicas("jobs", 0).await? == second.equal_replicas("jobs", 0).await?);
    back.command(&["mirror", "verify"]).await.map(drop)
}

async fn await_share_start(side: &Side, offset: i64) -> Result<()> {
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text("jobs")));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group.with_topics(None)]);
    eventually("the start offset of the share group", LIMIT, || async {
        let answer =
            GroupOffset { group: "jobs", topic: "jobs" }.ask(side.client.another(), request.clone()).await?;
        let mut told =
            answer.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| &topic.partitions);
        Ok(told.any(|partition| partition.start_offset == offset).then_some(()))
    })
    .await
}
