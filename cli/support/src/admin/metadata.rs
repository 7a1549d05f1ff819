//! Asks for a cluster's id, brokers and topics with Metadata, and for its mirrors with ListMirrors.

use common::config::HostPort;
use protocol::StrBytes;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use protocol::mirror::ListSourceTopicsRequest;
use protocol::mirror::list_mirrors::{ListMirrorsRequest, ListMirrorsResponse};
use protocol::mirror::list_source_topics::SourceTopic;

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

pub async fn cluster_id(session: &mut Session) -> Result<StrBytes, Failure> {
    let response = session.call(MetadataRequest::default().with_topics(Some(Vec::new()))).await?;
    response.cluster_id.ok_or_else(|| Failure::not_told("the cluster id"))
}

pub async fn all_topics(session: &mut Session) -> Result<MetadataResponse, Failure> {
    session.call(MetadataRequest::default().with_topics(None)).await
}

pub fn address_of(broker: &MetadataResponseBroker) -> String {
    HostPort::new(broker.host.to_string(), u16::try_from(broker.port).unwrap_or_default()).to_string()
}

/// Without the internal topics.
pub async fn topic_names_at(session: &mut Session) -> Result<Vec<String>, Failure> {
    let listed = all_topics(session).await?.topics.into_iter().filter(|topic| !topic.is_internal);
    Ok(listed.filter_map(|topic| Some(topic.name?.to_string())).collect())
}

/// The mirrors and the fences. `what` begins a refusal.
pub async fn listing(session: &mut Session, what: &str) -> Result<ListMirrorsResponse, Failure> {
    let response = session.call(ListMirrorsRequest::default()).await?;
    Failure::check(what, response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// The source's topics that the patterns choose, as a broker resolves them with the mirror's own credentials.
pub async fn source_topics(
    session: &mut Session,
    mirror: &str,
    patterns: &[String],
) -> Result<Vec<SourceTopic>, Failure> {
    let request = ListSourceTopicsRequest {
        mirror_name: text(mirror),
        groups: None,
        patterns: patterns.iter().map(|pattern| text(pattern)).collect(),
    };
    let response = session.call(request).await?;
    let what = format!("source of mirror {mirror}");
    Failure::check(&what, response.error_code, response.error_message.as_deref())?;
    Ok(response.topics)
}
