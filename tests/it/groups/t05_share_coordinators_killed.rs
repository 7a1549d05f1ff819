//! The coordinators of a share group are killed after the log of share states was pruned. Other brokers go on with the
//! same member and the same offsets.

use anyhow::{Result, bail, ensure};
use common::ids::TopicId;
use common::names::SHARE_STATE_TOPIC;
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::*;
use protocol::{ApiRequest, Response, outcome};

use crate::support::{LIMIT, Side, batch, values};

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";

/// The coordinator of one key, wherever that coordinator is.
struct Coordinator {
    bootstrap: String,
    find: FindCoordinatorRequest,
}

impl Coordinator {
    fn of(side: &Side, key_type: i8, key: &str) -> Coordinator {
        let find =
            FindCoordinatorRequest::default().with_key_type(key_type).with_coordinator_keys(vec![text(key)]);
        Coordinator { bootstrap: side.bootstrap(), find }
    }

    /// Repeats the request until the answer has no error and is final. Gives the broker too.
    async fn ask<R: ApiRequest>(
        &self,
        request: R,
        is_final: impl Fn(&R::Response) -> bool,
    ) -> Result<(i32, R::Response)> {
        eventually(R::KEY.name(), LIMIT, || async {
            let mut client = Client::new(&self.bootstrap);
            let Response::FindCoordinator(found) =
                client.call_any(self.find.clone().into(), i16::MAX).await?
            else {
                bail!("the answer to another request");
            };
            let found = &found.coordinators[0];
            ensure!(found.error_code == 0, "{found:?}");
            let address = format!("{}:{}", found.host.as_str(), found.port);
            let answer = client.call_at(&address, request.clone().into(), i16::MAX).await?;
            ensure!(outcome::first_error(&answer).is_none(), "{answer:?}");
            Ok(R::Response::try_from(answer).ok().filter(&is_final).map(|answer| (found.node_id.0, answer)))
        })
        .await
    }

    async fn start_and_lag(&self) -> Result<(i64, i64)> {
        let topic = DescribeShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(TOPIC));
        let group = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_topics(Some(vec![topic.with_partitions(vec![0])]));
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let (_, answer) =
            self.ask(request, |answer| answer.groups[0].topics[0].partitions[0].error_code == 0).await?;
        let partition = &answer.groups[0].topics[0].partitions[0];
        Ok((partition.start_offset, partition.lag))
    }
}

fn alter(start_offset: i64) -> AlterShareGroupOffsetsRequest {
    let topic =
        AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(TOPIC)).with_partitions(
            vec![AlterShareGroupOffsetsRequestPartition::default().with_start_offset(start_offset)],
        );
    AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(vec![topic])
}

fn heartbeat(epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text("a"))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]))
}

#[tokio::test]
async fn a_share_group_outlives_both_its_coordinators() -> Result<()> {
    let spec = ClusterSpec::new(1, 3)
        .with("share.coordinator.state.topic.num.partitions", "1")
        .with("share.coordinator.state.topic.prune.interval.ms", "100");
    let mut side = Side::start(spec).await?;
    side.client.create_topic(TOPIC, 2, 3, &[]).await?;
    side.write(TOPIC, 0, batch(&values("job", 10))).await?;
    let topic_id = TopicId(side.client.topic_id(TOPIC).await?);
    let of_group = Coordinator::of(&side, 0, GROUP);
    let of_state = Coordinator::of(&side, 2, &format!("{GROUP}:{topic_id}:0"));
    for start_offset in [8, 3] {
        of_group.ask(alter(start_offset), |answer| answer.responses[0].partitions[0].error_code == 0).await?;
    }
    let has_both = |answer: &ShareGroupHeartbeatResponse| {
        answer.assignment.iter().flat_map(|all| &all.topic_partitions).any(|topic| topic.partitions == [0, 1])
    };
    let (group_broker, joined) = of_group.ask(heartbeat(0), has_both).await?;
    for gauge in ["share_groups", "share_group_members"] {
        side.await_gauge(group_broker, gauge, 1.0..=1.0).await?;
    }
    let earliest = ListOffsetsTopic::default()
        .with_name(topic_name(SHARE_STATE_TOPIC))
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-2)]);
    let earliest = ListOffsetsRequest::default().with_topics(vec![earliest]);
    let (state_broker, _) =
        of_state.ask(earliest, |answer| answer.topics[0].partitions[0].offset > 0).await?;

    for broker in std::collections::BTreeSet::from([state_broker, group_broker]) {
        side.kill(broker)?;
        let (_, answer) = of_group.ask(heartbeat(joined.member_epoch), |_| true).await?;
        assert_eq!(answer, joined);
        assert_eq!(of_group.start_and_lag().await?, (3, 7));
        side.restart(broker)?;
        side.client.await_isr(SHARE_STATE_TOPIC, 3, LIMIT).await?;
    }

    let repeated = ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(GROUP)); 100]);
    let (_, described) = of_group.ask(repeated, |_| true).await?;
    assert_eq!(described.groups.iter().map(|group| group.members.len()).collect::<Vec<_>>(), [1]);

    of_group.ask(heartbeat(-1), |_| true).await?;
    of_group
        .ask(DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(GROUP))]), |_| true)
        .await?;
    assert_eq!(of_group.start_and_lag().await?, (-1, -1));
    Ok(())
}
