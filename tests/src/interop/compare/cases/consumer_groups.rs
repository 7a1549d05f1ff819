//! The life of a consumer group with one static member. With more members the answers would depend on the time between
//! the requests.

use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::*;

use super::groups::commit;
use crate::client::{text, topic_name};
use crate::interop::compare::{Case, case};

fn group() -> GroupId {
    GroupId(text("consumers"))
}

fn beat(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_member_id(text(member))
        .with_instance_id(Some(text("instance")))
        .with_member_epoch(epoch)
}

fn join(member: &str) -> ConsumerGroupHeartbeatRequest {
    beat(member, 0)
        .with_rebalance_timeout_ms(10_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()))
}

fn commits(name: &'static str, member: &'static str, epoch: i32) -> Case {
    case(name, 8..=10, move |server, version| {
        let request = commit(server, version, "t", "").with_group_id(group());
        request.with_member_id(text(member)).with_generation_id_or_member_epoch(epoch)
    })
}

fn fetches(name: &'static str, member: &'static str, epoch: i32) -> Case {
    case(name, 9..=10, move |_, _| {
        let wanted = OffsetFetchRequestGroup::default().with_group_id(group()).with_topics(None);
        OffsetFetchRequest::default()
            .with_groups(vec![wanted.with_member_id(Some(text(member))).with_member_epoch(epoch)])
    })
}

fn describes(name: &'static str) -> Case {
    case(name, 0..=1, |_, version| {
        ConsumerGroupDescribeRequest::default()
            .with_group_ids(vec![group()])
            .with_include_authorized_operations(version == 1)
    })
}

pub fn life_of_a_group() -> Vec<Case> {
    let delete = || DeleteGroupsRequest::default().with_groups_names(vec![group()]);
    vec![
        describes("no such group"),
        case("a leave without a group", 0..=1, |_, _| beat("a", -1)),
        case("a join that tells nothing", 0..=1, |_, _| beat("a", 0)),
        case("no member id", 1..=1, |_, _| join("")),
        case("no such epoch", 0..=1, |_, _| beat("a", -3)),
        case("no such assignor", 0..=1, |_, _| join("a").with_server_assignor(Some(text("best")))),
        case("a broken expression", 1..=1, |_, _| join("a").with_subscribed_topic_regex(Some(text("t[")))),
        case("the first member", 1..=1, |_, _| join("a")),
        case("no news", 0..=1, |_, _| beat("a", 2)),
        case("an epoch too high", 0..=1, |_, _| beat("a", 3)),
        case("an epoch too low", 0..=1, |_, _| beat("a", 1)),
        case("no such member", 0..=1, |_, _| beat("b", 2).with_instance_id(None)),
        describes("a stable group"),
        commits("a consumer", "a", 2),
        commits("a consumer's epoch too high", "a", 3),
        commits("a consumer's epoch too low", "a", 1),
        commits("no consumer", "", -1),
        fetches("a consumer", "a", 2),
        fetches("a consumer's epoch too low", "a", 1),
        fetches("no consumer", "b", 2),
        case("a consumer group", 5..=6, |_, _| DescribeGroupsRequest::default().with_groups(vec![group()])),
        case("consumer groups", 5..=5, |_, _| {
            ListGroupsRequest::default().with_types_filter(vec![text("consumer")])
        }),
        case("a consumer group with members", 2..=2, move |_, _| delete()),
        case("an instance id in use", 0..=1, |_, _| join("b")),
        case("a leave for a while", 1..=1, |_, _| beat("a", -2)),
        describes("a reserved place"),
        case("the same instance again", 1..=1, |_, _| join("b")),
        case("the former process", 0..=1, |_, _| beat("a", 2)),
        case("a leave for good", 1..=1, |_, _| beat("b", -1)),
        describes("an empty group"),
        case("an empty consumer group", 2..=2, move |_, _| delete()),
    ]
}
