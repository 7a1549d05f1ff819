//! Refusals of what operators and their tools ask: an error for each thing that the request names.

use kafka_protocol::protocol::StrBytes;

use crate::messages::alter_client_quotas_response::{EntityData, EntryData};
use crate::messages::alter_configs_response::AlterConfigsResourceResponse as AlterResult;
use crate::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use crate::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use crate::messages::create_partitions_response::CreatePartitionsTopicResult;
use crate::messages::create_topics_response::CreatableTopicResult;
use crate::messages::delete_topics_response::DeletableTopicResult;
use crate::messages::describe_configs_response::DescribeConfigsResult;
use crate::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use crate::messages::incremental_alter_configs_response::AlterConfigsResourceResponse as IncrementalResult;
use crate::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use crate::messages::*;
use crate::mirror::DescribeMirrorsResponse;
use crate::mirror::describe_mirrors::DescribedMirror;

pub(super) fn create_topics(
    request: &CreateTopicsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> CreateTopicsResponse {
    let topics = request.topics.iter().map(|topic| {
        CreatableTopicResult::default()
            .with_name(topic.name.clone())
            .with_error_code(code)
            .with_error_message(why.clone())
            .with_configs(Some(Vec::new()))
    });
    CreateTopicsResponse::default().with_topics(topics.collect())
}

pub(super) fn delete_topics(
    request: &DeleteTopicsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> DeleteTopicsResponse {
    // Versions up to 5 have names alone.
    let by_name = request.topic_names.iter().map(|name| (Some(name.clone()), uuid::Uuid::nil()));
    let by_state = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
    let responses = by_name.chain(by_state).map(|(name, topic_id)| {
        DeletableTopicResult::default()
            .with_name(name)
            .with_topic_id(topic_id)
            .with_error_code(code)
            .with_error_message(why.clone())
    });
    DeleteTopicsResponse::default().with_responses(responses.collect())
}

pub(super) fn create_partitions(
    request: &CreatePartitionsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> CreatePartitionsResponse {
    let results = request.topics.iter().map(|topic| {
        CreatePartitionsTopicResult::default()
            .with_name(topic.name.clone())
            .with_error_code(code)
            .with_error_message(why.clone())
    });
    CreatePartitionsResponse::default().with_results(results.collect())
}

pub(super) fn describe_configs(
    request: &DescribeConfigsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> DescribeConfigsResponse {
    let results = request.resources.iter().map(|resource| {
        DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(code)
            .with_error_message(why.clone())
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

pub(super) fn alter_configs(
    request: &AlterConfigsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> AlterConfigsResponse {
    let responses = request.resources.iter().map(|resource| {
        AlterResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(code)
            .with_error_message(why.clone())
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

pub(super) fn incremental_alter_configs(
    request: &IncrementalAlterConfigsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> IncrementalAlterConfigsResponse {
    let responses = request.resources.iter().map(|resource| {
        IncrementalResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(code)
            .with_error_message(why.clone())
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

pub(super) fn alter_replica_log_dirs(
    request: &AlterReplicaLogDirsRequest,
    code: i16,
) -> AlterReplicaLogDirsResponse {
    let results = request.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
        let partitions = topic.partitions.iter().map(|&index| {
            AlterReplicaLogDirPartitionResult::default().with_partition_index(index).with_error_code(code)
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}

pub(super) fn elect_leaders(
    request: &ElectLeadersRequest,
    version: i16,
    code: i16,
    why: &Option<StrBytes>,
) -> ElectLeadersResponse {
    let results = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(|&index| {
            PartitionResult::default()
                .with_partition_id(index)
                .with_error_code(code)
                .with_error_message(why.clone())
        });
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(partitions.collect())
    });
    let response = ElectLeadersResponse::default().with_replica_election_results(results.collect());
    if version >= 1 { response.with_error_code(code) } else { response }
}

pub(super) fn reassign(
    request: &AlterPartitionReassignmentsRequest,
    code: i16,
    why: Option<StrBytes>,
) -> AlterPartitionReassignmentsResponse {
    let responses = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code)
                .with_error_message(why.clone())
        });
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let response = AlterPartitionReassignmentsResponse::default().with_responses(responses.collect());
    response.with_error_code(code).with_error_message(why)
}

pub(super) fn list_reassignments(
    request: &ListPartitionReassignmentsRequest,
    code: i16,
    why: Option<StrBytes>,
) -> ListPartitionReassignmentsResponse {
    let topics = request.topics.iter().flatten().map(|topic| {
        let partitions = topic
            .partition_indexes
            .iter()
            .map(|&index| OngoingPartitionReassignment::default().with_partition_index(index));
        OngoingTopicReassignment::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let response = ListPartitionReassignmentsResponse::default().with_topics(topics.collect());
    response.with_error_code(code).with_error_message(why)
}

/// A client that asks for all mirrors gets the error under an empty name: no mirrors at all would look as if there
/// were none.
pub(super) fn describe_mirrors(
    request: &crate::mirror::DescribeMirrorsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> DescribeMirrorsResponse {
    let named = request.mirror_names.clone().filter(|names| !names.is_empty());
    let mirrors =
        named.unwrap_or_else(|| vec![StrBytes::default()]).into_iter().map(|mirror_name| DescribedMirror {
            mirror_name,
            error_code: code,
            error_message: why.clone(),
            ..DescribedMirror::default()
        });
    DescribeMirrorsResponse { mirrors: mirrors.collect(), ..DescribeMirrorsResponse::default() }
}

pub(super) fn describe_quotas(code: i16, why: Option<StrBytes>) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse::default().with_error_code(code).with_error_message(why).with_entries(None)
}

/// Repeats each entity of the request, with the code and the message that `result` gives for its index.
pub fn altered_quotas(
    request: &AlterClientQuotasRequest,
    result: impl Fn(usize) -> (i16, Option<StrBytes>),
) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().enumerate().map(|(index, entry)| {
        let parts = entry.entity.iter().map(|part| {
            EntityData::default()
                .with_entity_type(part.entity_type.clone())
                .with_entity_name(part.entity_name.clone())
        });
        let (code, why) = result(index);
        EntryData::default().with_error_code(code).with_error_message(why).with_entity(parts.collect())
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}
