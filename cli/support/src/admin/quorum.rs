//! Asks for the state of the controllers' quorum.

use protocol::StrBytes;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{DescribeQuorumRequest, TopicName, describe_quorum_response};
use protocol::quorum::SealedValues;

use crate::failure::Failure;
use crate::session::Session;

/// Kafka's name of the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub fn request() -> DescribeQuorumRequest {
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str(METADATA_TOPIC)))
        .with_partitions(vec![PartitionData::default().with_partition_index(0)]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}

/// The quorum as its leader has it.
pub async fn ask(session: &mut Session) -> Result<describe_quorum_response::PartitionData, Failure> {
    let response = session.call(request()).await?;
    Failure::check("quorum", response.error_code, response.error_message.as_deref())?;
    let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let partition = partition.ok_or_else(|| Failure::not_told("quorum"))?;
    Failure::check("quorum", partition.error_code, None)?;
    Ok(partition)
}

/// `None`: the active controller tells of no master key and of no secret.
pub fn secrets(partition: &describe_quorum_response::PartitionData) -> Result<Option<SealedValues>, Failure> {
    SealedValues::find(&partition.unknown_tagged_fields)
        .map_err(|error| Failure::refused(format!("quorum: the count of secrets cannot be read: {error}")))
}
