//! `controller_mutation_rate` (KIP-599): the partitions that a client creates and deletes.
//!
//! A client without debt may ask for any number of partitions. The controller refuses the client's later requests until
//! time has paid the debt. An old client does not know that refusal, so it is served and then muted.

use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::quotas::Quota;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use common::service::Call;
use protocol::outcome::refuse;
use protocol::{ErrorCode, Request, Response};

use super::answer;
use crate::api::ApiContext;

/// As `answer`, under the client's quota.
pub async fn answer_within_quota(call: &Call, context: &ApiContext, request: Request) -> Option<Response> {
    let Some(first_version) = first_version_with_refusal(&request).filter(|_| !call.image.quotas.is_empty())
    else {
        return answer(call, context, request).await;
    };
    let (quotas, knows_refusal) = (&context.node.quotas, call.version() >= first_version);
    if knows_refusal && quotas.charge(call, Quota::Mutations, 0) {
        let why =
            "the client has created or deleted more partitions than its controller_mutation_rate allows";
        return refuse(&request, call.version(), ErrorCode::ThrottlingQuotaExceeded, Some(why));
    }
    let response = answer(call, context, request.clone()).await?;
    let partitions = changed_partitions(&call.image, &request, &response);
    if knows_refusal {
        quotas.count(call, Quota::Mutations, partitions);
    } else {
        quotas.charge(call, Quota::Mutations, partitions);
    }
    Some(response)
}

/// `None`: the request is free.
fn first_version_with_refusal(request: &Request) -> Option<i16> {
    // A broker creates these topics in the name of the first client that needs them.
    let is_internal = |name: &str| [OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC].contains(&name);
    match request {
        Request::CreateTopics(request) if request.topics.iter().all(|topic| is_internal(&topic.name.0)) => {
            None
        }
        Request::CreateTopics(request) if !request.validate_only => Some(6),
        Request::CreatePartitions(request) if !request.validate_only => Some(3),
        Request::DeleteTopics(_) => Some(5),
        _ => None,
    }
}

fn changed_partitions(before: &MetadataImage, request: &Request, response: &Response) -> usize {
    let count = |partitions: i32| usize::try_from(partitions).unwrap_or(0);
    match (request, response) {
        (_, Response::CreateTopics(response)) => {
            response.topics.iter().map(|topic| count(topic.num_partitions)).sum()
        }
        (_, Response::DeleteTopics(response)) => {
            let deleted = response.responses.iter().filter(|topic| topic.error_code == 0);
            deleted
                .filter_map(|topic| Some(before.topic_by_id(TopicId(topic.topic_id))?.partitions.len()))
                .sum()
        }
        (Request::CreatePartitions(request), Response::CreatePartitions(response)) => {
            let had = |name: &str| before.topic(name).map_or(0, |topic| topic.partitions.len());
            let grown =
                request.topics.iter().zip(&response.results).filter(|(_, result)| result.error_code == 0);
            grown.map(|(topic, _)| count(topic.count).saturating_sub(had(&topic.name.0))).sum()
        }
        _ => 0,
    }
}
