//! The way back, and what the clusters tell each other for it.

use anyhow::{Result, bail, ensure};
use common::client::{Dialer, NodeIdentity};
use common::mirror_state::MirrorState;
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::transactional::batch_of;
use protocol::mirror::{
    LastMirroredOffsetsRequest, ReadMirrorStatesRequest, last_mirrored_offsets, read_mirror_states,
};
use protocol::record_batch::BatchBuilder;
use protocol::{ErrorCode, Response};

use crate::support::{LIMIT, MIRROR, Pair, Side, Wanted, batch, values, values_of};

/// Error code and offset of partition 0.
async fn last_mirrored(side: &Side, broker: i32, mirror: &str, topic: &str) -> Result<(i16, i64)> {
    let (name, partitions) = (topic_name(topic), vec![Default::default()]);
    let topics = vec![last_mirrored_offsets::TopicState { name, partitions, ..Default::default() }];
    let request = LastMirroredOffsetsRequest { mirror_name: text(mirror), topics, ..Default::default() };
    let answer =
        side.client.another().call_at(&side.cluster.broker_address(broker), request.into(), 0).await?;
    let Response::LastMirroredOffsets(answer) = answer else { bail!("answered with {answer:?}") };
    let told = &answer.topics[0].partitions[0];
    Ok((told.error_code, told.last_mirrored_offset))
}

#[tokio::test]
async fn cases_11_12_13_14_60_the_old_source_ends_with_the_records_of_the_copy() -> Result<()> {
    // If a busy machine fenced a leader during a write, the record could be there twice.
    let steady = ClusterSpec::new(1, 2).with("broker.session.timeout.ms", "9000");
    let mut pair = Pair::start(ClusterSpec::new(1, 1), steady).await?;
    // For each partition: the records in each copied batch, and the records that only the source gets.
    let shapes: [(&[usize], usize); 3] = [(&[1, 1], 1), (&[1, 100], 1), (&[3], 2)];
    pair.source.client.create_topic("orders", 3, 1, &[]).await?;
    pair.mirror("orders", 3).await?;
    for (partition, (copied, _)) in (0..).zip(shapes) {
        for count in copied {
            pair.source.write("orders", partition, batch(&values("copied", *count))).await?;
        }
        pair.caught_up("orders", partition).await?;
    }
    pair.here.remove(MIRROR, "orders").await?;
    pair.here.await_partitions(MIRROR, "orders", 3, Wanted::Writable).await?;
    for (partition, (_, lost)) in (0..).zip(shapes) {
        pair.source.write("orders", partition, batch(&values("lost", lost))).await?;
        pair.here.write("orders", partition, batch(&["new"])).await?;
    }
    pair.source.client.create_topic("never-copied", 1, 1, &[]).await?;
    pair.create_here("never-copied", 1).await?;
    pair.source.write("never-copied", 0, batch(&values("lost", 2))).await?;
    pair.here.write("never-copied", 0, batch(&["new"])).await?;
    for broker in [1, 2] {
        for (mirror, topic, offset) in
            [(MIRROR, "orders", 2), ("other", "orders", 0), (MIRROR, "never-copied", 0)]
        {
            // This broker may not have heard of the release or of the new topic yet.
            eventually(&format!("{mirror} {topic} at broker {broker}"), LIMIT, || async {
                let told = last_mirrored(&pair.here, broker, mirror, topic).await?;
                ensure!(told == (0, offset), "{told:?}");
                Ok(Some(()))
            })
            .await?;
        }
    }

    let mut back = Pair { source: pair.here, here: pair.source };
    back.here.create_mirror(MIRROR, &back.source.bootstrap()).await?;
    let added = back.here.try_add_allowing(MIRROR, "orders", Default::default(), (false, true)).await?;
    assert_eq!(added.0, ErrorCode::None, "{added:?}");
    for (partition, (copied, _)) in (0..).zip(shapes) {
        let copied = copied.iter().flat_map(|count| values("copied", *count));
        let expected: Vec<String> = copied.chain(["new".to_owned()]).collect();
        assert_eq!(values_of(&back.equal_to_source("orders", partition).await?)?, expected);
    }
    back.mirror("never-copied", 1).await?;
    assert_eq!(values_of(&back.equal_to_source("never-copied", 0).await?)?, ["new"]);
    Ok(())
}

#[tokio::test]
async fn case_45_a_producer_of_the_source_goes_on_here_and_writes_nothing_twice() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic("orders", 1, 1, &[]).await?;
    let producer = pair.source.client.init_producer_id().await?;
    let numbered = |sequence| {
        batch_of(BatchBuilder::new().producer(producer.id, producer.epoch, sequence), &values("a", 1))
    };
    pair.source.write("orders", 0, numbered(0)).await?;
    pair.mirror("orders", 1).await?;
    pair.caught_up("orders", 0).await?;
    pair.here.remove(MIRROR, "orders").await?;
    for restarts in [false, true] {
        if restarts {
            pair.here.stop(1)?;
            pair.here.restart(1)?;
        }
        pair.here.await_partitions(MIRROR, "orders", 1, Wanted::Writable).await?;
        assert_eq!(pair.here.write("orders", 0, numbered(i32::from(restarts))).await?, i64::from(restarts));
        assert_eq!(pair.here.write("orders", 0, numbered(1)).await?, 1);
    }
    assert_eq!(pair.here.end("orders", 0).await?, 2);
    assert_ne!(pair.here.client.init_producer_id().await?.id, producer.id);
    Ok(())
}

#[tokio::test]
async fn brokers_and_controllers_answer_read_mirror_states_alike() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    for topic in ["copied", "stopped"] {
        pair.source.client.create_topic(topic, 1, 1, &[]).await?;
        pair.source.write(topic, 0, batch(&["a"])).await?;
        pair.mirror(topic, 1).await?;
        pair.caught_up(topic, 0).await?;
    }
    pair.here.remove(MIRROR, "stopped").await?;
    pair.here.client.create_topic("own", 1, 1, &[]).await?;
    let request = |mirror, names: &[&str], need_partition_states| {
        let topic = |name: &&str| read_mirror_states::TopicState {
            name: topic_name(name),
            partitions: vec![Default::default()],
        };
        let topics = names.iter().map(topic).collect();
        ReadMirrorStatesRequest { mirror_name: text(mirror), topics, need_partition_states }
    };
    let unknown = MirrorState::Unknown.code();
    let expected = [
        (0, MirrorState::Mirroring.code(), -1),
        (0, MirrorState::Stopped.code(), 1),
        (0, unknown, -1),
        (ErrorCode::UnknownTopicOrPartition.code(), unknown, -1),
    ];
    let (cluster, dialer) = (&pair.here.cluster, Dialer::new("test"));
    let controller = cluster.controllers()[0];
    for (node_id, address) in
        [(1, cluster.broker_address(1)), (controller, cluster.controller_address(controller))]
    {
        let node = NodeIdentity { cluster_id: cluster.cluster_id().to_owned(), node_id };
        let mut connection = eventually("the states", LIMIT, || async {
            let mut connection = dialer.connect_expecting(&address, Some(&node)).await?;
            let answer =
                connection.ask(request(MIRROR, &["copied", "stopped", "own", "absent"], true)).await?;
            let told = answer.topics.iter().flat_map(|topic| &topic.partitions);
            ensure!(
                told.map(|one| (one.error_code, one.state, one.last_mirrored_offset)).eq(expected),
                "{answer:?}"
            );
            Ok(Some(connection))
        })
        .await?;
        for (asked, named) in [(&[][..], &["copied", "stopped"][..]), (&["own", "copied"], &["copied"])] {
            let topics = connection.ask(request(MIRROR, asked, false)).await?.topics;
            assert_eq!(topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), named);
            assert!(topics.iter().all(|topic| topic.partitions.is_empty()));
        }
        assert_eq!(
            connection.ask(request("other", &[], true)).await?.error_code,
            ErrorCode::UnknownMirror.code()
        );
    }
    Ok(())
}
