//! FindCoordinator: which broker answers for a group, a transactional id or a share partition. The first client that
//! asks makes the topic in which the coordinators of that kind keep their state.
//!
//! Version 1 tells groups from transactions, 4 asks for many keys at once, 6 knows share partitions.

use common::ids::TopicId;
use common::service::Call;
use protocol::StrBytes;
use protocol::error_code::ErrorCode;
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::rights::{Kind, Verb};

use super::BrokerContext;
use super::admin::coordinator_topics::CoordinatorTopic;
use super::error::ApiError;
use broker_coordinator::locator::Locator;

const FIRST_VERSION_WITH_MANY_KEYS: i16 = 4;
const FIRST_VERSION_WITH_SHARES: i16 = 6;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let topic = match topic_of(request.key_type, call.version()) {
        Ok(topic) => topic,
        Err(error) => return respond(&request, call.version(), |_| Err(error.clone())),
    };
    let (verb, kind) = match topic {
        CoordinatorTopic::Offsets => (Verb::Describe, Kind::Group),
        CoordinatorTopic::Transactions => (Verb::Describe, Kind::TransactionalId),
        CoordinatorTopic::ShareStates => (Verb::ClusterAction, Kind::Cluster),
    };
    let keys = match call.version() {
        FIRST_VERSION_WITH_MANY_KEYS.. => &request.coordinator_keys[..],
        _ => std::slice::from_ref(&request.key),
    };
    // A client without rights creates nothing.
    let creates = call.image.topic(topic.name()).is_none()
        && keys.iter().any(|key| call.require(verb, kind, key).is_ok());
    let image = if creates { topic.create_if_missing(call, broker).await } else { call.image.clone() };
    let locator = Locator { broker: broker.node.id.into(), topic: topic.name() };
    respond(&request, call.version(), |key| {
        call.require(verb, kind, key)?;
        if topic == CoordinatorTopic::ShareStates && !is_share_key(key) {
            return Err(ApiError::new(ErrorCode::InvalidRequest, "the key is not groupId:topicId:partition"));
        }
        let found = locator.coordinator(&image, key);
        let endpoint = found.and_then(|id| Some((id, image.brokers.get(&id)?.endpoint(call.listener())?)));
        let (id, endpoint) = endpoint.ok_or_else(|| match image.topic(topic.name()) {
            Some(_) => ErrorCode::CoordinatorNotAvailable.into(),
            None => ApiError::new(ErrorCode::CoordinatorNotAvailable, topic.why_missing()),
        })?;
        Ok(Coordinator::default()
            .with_node_id(BrokerId(id.0))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(i32::from(endpoint.port)))
    })
}

fn topic_of(key_type: i8, version: i16) -> Result<CoordinatorTopic, ApiError> {
    match key_type {
        0 => Ok(CoordinatorTopic::Offsets),
        1 => Ok(CoordinatorTopic::Transactions),
        2 if version >= FIRST_VERSION_WITH_SHARES => Ok(CoordinatorTopic::ShareStates),
        _ => Err(ApiError::new(ErrorCode::InvalidRequest, format!("no coordinator has the type {key_type}"))),
    }
}

/// Reads from the right, because the id of a group may hold colons.
fn is_share_key(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    parts.next().is_some_and(|partition| partition.parse::<i32>().is_ok())
        && parts.next().is_some_and(|topic| TopicId::parse(topic).is_some())
        && parts.next().is_some_and(|group| !group.is_empty())
}

fn respond(
    request: &FindCoordinatorRequest,
    version: i16,
    find: impl Fn(&str) -> Result<Coordinator, ApiError>,
) -> FindCoordinatorResponse {
    let find = |key: &StrBytes| {
        find(key).unwrap_or_else(|error| {
            Coordinator::default()
                .with_node_id(BrokerId(-1))
                .with_port(-1)
                .with_error_code(error.code.code())
                .with_error_message(error.message())
        })
    };
    if version >= FIRST_VERSION_WITH_MANY_KEYS {
        let coordinators = request.coordinator_keys.iter().map(|key| find(key).with_key(key.clone()));
        return FindCoordinatorResponse::default().with_coordinators(coordinators.collect());
    }
    let found = find(&request.key);
    FindCoordinatorResponse::default()
        .with_error_code(found.error_code)
        .with_error_message(found.error_message)
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(key_type: i8, version: i16) -> FindCoordinatorResponse {
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        let request = if version >= FIRST_VERSION_WITH_MANY_KEYS {
            request.with_coordinator_keys(vec!["a".into(), "b".into()])
        } else {
            request.with_key("a".into())
        };
        respond(&request, version, |_| topic_of(key_type, version).map(|_| Coordinator::default()))
    }

    #[test]
    fn a_type_that_the_version_does_not_know_is_refused_for_each_key() {
        assert_eq!(ask(2, 6).coordinators[0].error_code, 0);
        let many = ask(2, 5).coordinators;
        let answered: Vec<_> = many.iter().map(|found| (found.key.as_str(), found.error_code)).collect();
        let code = ErrorCode::InvalidRequest.code();
        assert_eq!(answered, [("a", code), ("b", code)]);
        assert_eq!(ask(7, 3).error_code, ErrorCode::InvalidRequest.code());
    }

    #[test]
    fn every_version_can_be_written() {
        for version in 0..=6 {
            let response = ask(7, version).into();
            protocol::encode_response_frame(&response, version, 1)
                .unwrap_or_else(|error| panic!("{version}: {error}"));
        }
    }
}
