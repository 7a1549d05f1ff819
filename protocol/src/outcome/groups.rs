//! Refusals of what the members of groups ask, and of calls about groups.

use kafka_protocol::protocol::StrBytes;

use crate::messages::delete_groups_response::DeletableGroupResult;
use crate::messages::describe_groups_response::DescribedGroup;
use crate::messages::offset_commit_request::OffsetCommitRequestTopic;
use crate::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use crate::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use crate::messages::*;

pub(super) fn offset_commit(topics: &[OffsetCommitRequestTopic], code: i16) -> OffsetCommitResponse {
    let topics = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code)
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// The error stands at each partition in version 1, then at the whole, and since version 8 at each group.
pub(super) fn offset_fetch(request: &OffsetFetchRequest, version: i16, code: i16) -> OffsetFetchResponse {
    match version {
        ..=1 => {
            let topics = request.topics.iter().flatten().map(|topic| {
                let partitions = topic.partition_indexes.iter().map(|&index| {
                    OffsetFetchResponsePartition::default()
                        .with_partition_index(index)
                        .with_error_code(code)
                        .with_committed_offset(-1)
                        .with_metadata(Some(StrBytes::default()))
                });
                OffsetFetchResponseTopic::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            OffsetFetchResponse::default().with_topics(topics.collect())
        }
        2..=7 => OffsetFetchResponse::default().with_error_code(code),
        8.. => {
            let groups = request.groups.iter().map(|group| {
                OffsetFetchResponseGroup::default()
                    .with_group_id(group.group_id.clone())
                    .with_error_code(code)
            });
            OffsetFetchResponse::default().with_groups(groups.collect())
        }
    }
}

/// The name of the protocol may be null from version 7 on.
pub(super) fn join(version: i16, code: i16) -> JoinGroupResponse {
    let protocol = (version < 7).then(StrBytes::default);
    JoinGroupResponse::default().with_error_code(code).with_generation_id(-1).with_protocol_name(protocol)
}

pub(super) fn describe(
    request: &DescribeGroupsRequest,
    version: i16,
    code: i16,
    why: &Option<StrBytes>,
) -> DescribeGroupsResponse {
    let why = why.as_ref().filter(|_| version >= 6);
    let groups = request.groups.iter().map(|group| {
        DescribedGroup::default()
            .with_group_id(group.clone())
            .with_error_code(code)
            .with_error_message(why.cloned())
    });
    DescribeGroupsResponse::default().with_groups(groups.collect())
}

pub(super) fn delete(
    request: &DeleteGroupsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> DeleteGroupsResponse {
    let results = request.groups_names.iter().map(|group| {
        DeletableGroupResult::default()
            .with_group_id(group.clone())
            .with_error_code(code)
            .with_error_message(why.clone())
    });
    DeleteGroupsResponse::default().with_results(results.collect())
}

pub(super) fn describe_consumers(
    request: &ConsumerGroupDescribeRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> ConsumerGroupDescribeResponse {
    let groups = request.group_ids.iter().map(|group| {
        consumer_group_describe_response::DescribedGroup::default()
            .with_group_id(group.clone())
            .with_error_code(code)
            .with_error_message(why.clone())
    });
    ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
}
