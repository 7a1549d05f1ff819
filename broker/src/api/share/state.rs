//! The five requests that brokers send to a share coordinator.

use std::collections::HashSet;
use std::sync::Arc;

use common::ids::*;
use common::process::concurrent::join_all;
use common::service::Call;
use protocol::ErrorCode;
use protocol::messages::share_group_state::{Answer, StateRequest, StateResponse, StateTopic};

use super::{check_length, told};
use crate::api::BrokerContext;
use broker_coordinator::share_states::ShareKey;
use broker_groups::share::state::Operation;

pub async fn handle<Q: Operation>(
    call: &Call,
    broker: &BrokerContext,
    request: StateRequest<Q>,
) -> StateResponse<Q> {
    if !call.session.is_meant_for_this_node() {
        let why = Some("only the brokers of this cluster may send this request".into());
        return request.refusal(ErrorCode::RebootstrapRequired.code(), &why);
    }
    if let Err(code) = check_length(&request.group_id) {
        return request.refusal(code.code(), &None);
    }
    let mut seen = HashSet::new();
    let group: Arc<str> = request.group_id.as_str().into();
    let mut topics = Vec::new();
    for StateTopic { topic_id, partitions } in request.topics {
        let (mut answers, mut refused) = (Vec::new(), Vec::new());
        for question in partitions {
            let partition = TopicIdPartition::new(TopicId(topic_id), question.partition());
            // Each partition that exists is asked once. That bounds the work and the size of the answer.
            let is_known = call.image.partition(partition).is_some();
            if !is_known || !seen.insert(partition) {
                let code =
                    if is_known { ErrorCode::InvalidRequest } else { ErrorCode::UnknownTopicOrPartition };
                refused.push(Q::Answer::refusal(partition.partition, code.code(), None));
                continue;
            }
            answers.push(answer(broker, ShareKey { group: group.clone(), partition }, question));
        }
        topics.push(async move {
            StateTopic { topic_id, partitions: join_all(answers).await.into_iter().chain(refused).collect() }
        });
    }
    StateResponse { results: join_all(topics).await }
}

async fn answer<Q: Operation>(broker: &BrokerContext, key: ShareKey, question: Q) -> Q::Answer {
    let partition = question.partition();
    broker.share_coordinator.run(key, question).await.unwrap_or_else(|why| {
        let (code, message) = told(&why);
        Q::Answer::refusal(partition, code, message)
    })
}
