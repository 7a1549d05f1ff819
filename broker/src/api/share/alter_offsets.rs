//! AlterShareGroupOffsets: new start offsets for a group without members.

use common::ids::*;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use super::{told, told_denial, told_result, topic_id};
use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    mut request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let mut response = AlterShareGroupOffsetsResponse::default();
    let denied: Vec<_> = request
        .topics
        .extract_if(.., |topic| !call.may(Operation::Read, Resource::Topic(&topic.topic_name)))
        .collect();
    let results = match broker.groups.alter_share_offsets(&broker.share_states, request.clone()).await {
        Ok(results) => results,
        Err(why) => {
            (response.error_code, response.error_message) = told(&why);
            return response;
        }
    };
    let allowed = request.topics.len();
    let topics = request.topics.into_iter().chain(denied).enumerate().map(|(place, topic)| {
        let id = if place < allowed { topic_id(call, &topic.topic_name) } else { TopicId::ZERO };
        let partitions = topic.partitions.iter().map(|wanted| {
            let result = results.get(&TopicIdPartition::new(id, wanted.partition_index));
            let (code, message) = if place < allowed { told_result(result) } else { told_denial() };
            AlterShareGroupOffsetsResponsePartition::default()
                .with_partition_index(wanted.partition_index)
                .with_error_code(code)
                .with_error_message(message)
        });
        AlterShareGroupOffsetsResponseTopic::default()
            .with_partitions(partitions.collect())
            .with_topic_name(topic.topic_name)
            .with_topic_id(id.0)
    });
    response.with_responses(topics.collect())
}
