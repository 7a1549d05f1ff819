//! The members and the offsets of share groups.

use protocol::ApiKey;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use protocol::messages::*;

use crate::client::{text, topic_name};
use crate::interop::compare::{Case, all, case};

const GROUP: &str = "workers";

fn heartbeat(name: &'static str, member: &'static str, epoch: i32) -> Case {
    case(name, all(ApiKey::ShareGroupHeartbeat), move |_, _| {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(text(member))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == 0).then(|| vec![topic_name("no-jobs")]))
    })
}

fn describe(name: &'static str) -> Case {
    case(name, all(ApiKey::ShareGroupDescribe), |_, _| {
        ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(GROUP))])
    })
}

fn alter(name: &'static str, topic: &'static str) -> Case {
    case(name, all(ApiKey::AlterShareGroupOffsets), move |_, _| {
        let topic = AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(topic))
            .with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default().with_start_offset(1)]);
        AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(vec![topic])
    })
}

fn offsets(name: &'static str, topic: Option<&'static str>) -> Case {
    case(name, all(ApiKey::DescribeShareGroupOffsets), move |_, _| {
        let first = DescribeShareGroupOffsetsRequestTopic::default().with_partitions(vec![0]);
        let group = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_topics(topic.map(|topic| vec![first.with_topic_name(topic_name(topic))]));
        DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
    })
}

fn delete_offsets(name: &'static str) -> Case {
    case(name, all(ApiKey::DeleteShareGroupOffsets), |_, _| {
        let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name("t"));
        DeleteShareGroupOffsetsRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(vec![topic])
    })
}

fn delete(name: &'static str) -> Case {
    case(name, all(ApiKey::DeleteGroups), |_, _| {
        DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(GROUP))])
    })
}

pub fn life_of_a_group() -> Vec<Case> {
    vec![
        describe("no group"),
        offsets("no group", None),
        delete_offsets("no group"),
        heartbeat("leaves no group", "a", -1),
        heartbeat("no member id", "", 0),
        heartbeat("joins", "a", 0),
        heartbeat("a future epoch", "a", 99),
        heartbeat("a stranger", "b", 1),
        describe("a member"),
        alter("a member", "t"),
        delete_offsets("a member"),
        delete("a share group with a member"),
        heartbeat("leaves", "a", -1),
        describe("empty"),
        alter("empty", "t"),
        alter("no topic", "no-jobs"),
        offsets("all topics", None),
        offsets("no topic", Some("no-jobs")),
        delete_offsets("empty"),
        delete_offsets("no offsets"),
        offsets("deleted", Some("t")),
        delete("an empty share group"),
    ]
}
