//! Tracks who still reads the topics that a failback *pushes* (produces) to Apache Kafka. Running consumers cannot
//! follow a switchover to Kafka, so the switchover refuses while there are any (ADR 72).

use std::collections::HashSet;

use common::security::acl::{Operation, Resource};
use common::service::Call;
use protocol::mirror::push_state::TopicConsumers;

use super::{is_from_mirror, stays};
use crate::api::BrokerContext;
use broker_mirroring::to_kafka::push::Fetching;
use broker_replica::fetch::SessionMetadata;
use broker_replica::fetch_session::{FetchPartition, PartitionKey};

/// For a fetch that is not a follower's. The request of an idle session names no partition.
pub fn note_fetch<'a>(
    call: &Call,
    broker: &'a BrokerContext,
    session: SessionMetadata,
    partitions: &[FetchPartition],
) -> Option<Fetching<'a>> {
    let image = &*call.image;
    if image.pushes.is_empty() {
        return None;
    }
    let mirror = copying_mirror(call);
    if mirror.is_none() && stays(call) {
        return None;
    }
    let mut topics = HashSet::new();
    let mut take = |key: &PartitionKey| {
        let named = key.topic.as_ref().and_then(|name| image.topic(name.as_str()));
        topics.insert(named.map_or(key.topic_id, |topic| topic.id));
    };
    partitions.iter().for_each(|wanted| take(&wanted.key));
    broker.replicas.each_key_of_session(call, session, take);
    // A client without the right reads nothing, and must not be able to stop a switchover.
    let readable = topics.into_iter().filter(|id| {
        image
            .topic_by_id(*id)
            .is_some_and(|topic| call.may_quietly(Operation::Read, Resource::Topic(&topic.name)))
    });
    let fetches = &broker.mirroring.manager.pushers().fetches;
    if let Some(mirror) = mirror {
        fetches.note_copy(readable, mirror, call.session.caller.address.ip());
        return None;
    }
    Some(fetches.begin(readable, call.header.client_id.as_deref().unwrap_or_default()))
}

/// The name that the mirror has in its own cluster. Its other client only compares logs.
fn copying_mirror(call: &Call) -> Option<&str> {
    let (_, name) =
        call.header.client_id.as_deref().filter(|_| is_from_mirror(call))?.split_once("-mirror-")?;
    (!name.starts_with("metadata-manager-")).then_some(name)
}

/// `None`: a coordinator here does not know its groups yet.
pub async fn described(call: &Call, broker: &BrokerContext, mirror: &str) -> Option<Vec<TopicConsumers>> {
    let topics = Vec::from_iter(call.image.pushes_of(mirror).map(|(topic, _)| topic.clone()));
    let names = topics.iter().map(|topic| topic.name.clone()).collect();
    let groups = broker.groups.readers_of(names).await.ok()?;
    let told = topics.iter().zip(groups).map(|(topic, groups)| {
        let fetches = &broker.mirroring.manager.pushers().fetches;
        let copies = fetches.copies(topic.id).into_iter();
        let copies = copies.map(|(name, address)| format!("mirror '{name}' at {address}").into()).collect();
        let (quiet_ms, client_id) = fetches.quiet(topic.id);
        let client_id = client_id.map(|id| id.to_string().into());
        TopicConsumers { topic_id: topic.id.0, quiet_ms, client_id, groups, copies }
    });
    Some(told.collect())
}
