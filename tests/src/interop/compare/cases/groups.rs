//! Offsets, and groups that have no members: `lives` has what members do.

use protocol::ApiKey;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use protocol::messages::*;

use crate::client::{text, topic_name};
use crate::interop::compare::server::Server;
use crate::interop::compare::{Case, all, case};

fn group(name: &str) -> GroupId {
    GroupId(text(name))
}

/// The first question makes the topic of the groups, long before the other cases need it.
pub fn coordinators() -> Vec<Case> {
    vec![case("a group", all(ApiKey::FindCoordinator), |_, version| {
        if version < 4 {
            FindCoordinatorRequest::default().with_key(text("readers"))
        } else {
            FindCoordinatorRequest::default().with_coordinator_keys(vec![text("readers")])
        }
    })]
}

pub fn commit(server: &Server, version: i16, topic: &str, metadata: &str) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(2)
        .with_committed_metadata(Some(text(metadata)));
    let named = OffsetCommitRequestTopic::default().with_partitions(vec![partition]);
    let named =
        if version < 10 { named.with_name(topic_name(topic)) } else { named.with_topic_id(server.id(topic)) };
    OffsetCommitRequest::default().with_group_id(group("readers")).with_topics(vec![named])
}

pub fn fetch(server: &Server, version: i16, name: &str) -> OffsetFetchRequest {
    if version < 8 {
        let topic =
            OffsetFetchRequestTopic::default().with_name(topic_name("t")).with_partition_indexes(vec![0, 1]);
        return OffsetFetchRequest::default().with_group_id(group(name)).with_topics(Some(vec![topic]));
    }
    let topic = OffsetFetchRequestTopics::default().with_partition_indexes(vec![0, 1]);
    let topic =
        if version < 10 { topic.with_name(topic_name("t")) } else { topic.with_topic_id(server.id("t")) };
    let wanted = OffsetFetchRequestGroup::default().with_group_id(group(name)).with_topics(Some(vec![topic]));
    OffsetFetchRequest::default().with_groups(vec![wanted])
}

pub fn offsets() -> Vec<Case> {
    let commits = all(ApiKey::OffsetCommit);
    let delete = |topic: &'static str| {
        move |_: &Server, _: i16| {
            let topic = OffsetDeleteRequestTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
            OffsetDeleteRequest::default().with_group_id(group("readers")).with_topics(vec![topic])
        }
    };
    vec![
        case("nothing committed", all(ApiKey::OffsetFetch), |server, version| {
            fetch(server, version, "nobody")
        }),
        case("no members", commits.clone(), |server, version| commit(server, version, "t", "seen")),
        case("a long text", commits.clone(), |server, version| {
            commit(server, version, "t", &"x".repeat(4_097))
        }),
        case("no such topic id", 10..=10, |server, version| {
            let mut request = commit(server, version, "t", "");
            request.topics[0].topic_id = uuid::Uuid::max();
            request
        }),
        case("no such topic", 2..=9, |server, version| commit(server, version, "nobody", "")),
        case("a member that is none", commits, |server, version| {
            commit(server, version, "t", "")
                .with_member_id(text("nobody"))
                .with_generation_id_or_member_epoch(3)
        }),
        case("committed", all(ApiKey::OffsetFetch), |server, version| fetch(server, version, "readers")),
        case("all that is committed", 2..=7, |_, _| {
            OffsetFetchRequest::default().with_group_id(group("readers")).with_topics(None)
        }),
        case("a group without members", all(ApiKey::ListGroups), |_, _| ListGroupsRequest::default()),
        case("a group without members", all(ApiKey::DescribeGroups), |_, version| {
            DescribeGroupsRequest::default()
                .with_groups(vec![group("readers"), group("nobody")])
                .with_include_authorized_operations(version >= 3)
        }),
        case("an offset", all(ApiKey::OffsetDelete), delete("t")),
        case("no such topic", all(ApiKey::OffsetDelete), delete("nobody")),
        case("no such group, and then no group", all(ApiKey::DeleteGroups), |_, _| {
            DeleteGroupsRequest::default().with_groups_names(vec![group("nobody"), group("")])
        }),
    ]
}

fn join(session_timeout_ms: i32) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    JoinGroupRequest::default()
        .with_group_id(group("members"))
        .with_session_timeout_ms(session_timeout_ms)
        .with_rebalance_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
}

/// Requests of clients that are no members.
pub fn strangers() -> Vec<Case> {
    vec![
        case("a short session", all(ApiKey::JoinGroup), |_, _| join(5_999)),
        case("no group id", all(ApiKey::JoinGroup), |_, _| join(10_000).with_group_id(group(""))),
        case("an id that nobody gave", all(ApiKey::JoinGroup), |_, _| {
            join(10_000).with_member_id(text("nobody"))
        }),
        case("no member", all(ApiKey::SyncGroup), |_, _| {
            SyncGroupRequest::default().with_group_id(group("members")).with_member_id(text("nobody"))
        }),
        case("no member", all(ApiKey::Heartbeat), |_, _| {
            HeartbeatRequest::default().with_group_id(group("members")).with_member_id(text("nobody"))
        }),
        case("no member", all(ApiKey::LeaveGroup), |_, version| {
            let request = LeaveGroupRequest::default().with_group_id(group("members"));
            if version < 3 {
                request.with_member_id(text("nobody"))
            } else {
                request.with_members(vec![MemberIdentity::default().with_member_id(text("nobody"))])
            }
        }),
    ]
}
