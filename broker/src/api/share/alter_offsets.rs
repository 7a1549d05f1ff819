//! AlterShareGroupOffsets: new start offsets for a group without members.

use common::ids::*;
use common::service::Call;
use protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use super::{told, told_result, topic_id};
use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let mut response = AlterShareGroupOffsetsResponse::default();
    let results = match broker.groups.alter_share_offsets(&broker.share_states, request.clone()).await {
        Ok(results) => results,
        Err(why) => {
            (response.error_code, response.error_message) = told(&why);
            return response;
        }
    };
    let topics = request.topics.into_iter().map(|topic| {
        let id = topic_id(call, &topic.topic_name);
        let partitions = topic.partitions.iter().map(|wanted| {
            let (code, message) =
                told_result(results.get(&TopicIdPartition::new(id, wanted.partition_index)));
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
