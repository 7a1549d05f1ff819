//! Metadata.

use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::messages::{MetadataRequest, MetadataResponse, TopicName};

use super::text;
use crate::failure::Failure;
use crate::session::Session;

/// A topic, or with `None` all of them.
pub async fn metadata(session: &mut Session, topic: Option<&str>) -> Result<MetadataResponse, Failure> {
    let topics =
        topic.map(|topic| vec![MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))))]);
    metadata_of(session, topics).await
}

/// The brokers that are up.
pub async fn brokers(session: &mut Session) -> Result<Vec<MetadataResponseBroker>, Failure> {
    Ok(metadata_of(session, Some(Vec::new())).await?.brokers)
}

async fn metadata_of(
    session: &mut Session,
    topics: Option<Vec<MetadataRequestTopic>>,
) -> Result<MetadataResponse, Failure> {
    let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
    session.call(request).await
}
