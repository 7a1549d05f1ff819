//! AddTopicsToMirror makes topics read-only copies, and RemoveTopicsFromMirror fails them over. One bad topic refuses
//! the whole request. The response has the first error, and each topic's result in a tagged field.

use common::ids::TopicId;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use kagami_mirror::handlers::{denied_addition, denied_removal};
use kagami_mirror::operation::loss::{LossKind, LossKinds, Losses};
use kagami_mirror::synchronous::witness::manual::Claimed;
use protocol::StrBytes;
use protocol::error_code::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::add_topics_to_mirror::TopicResult;
use protocol::mirror::{
    AddTopicsToMirrorRequest, AddTopicsToMirrorResponse, RemoveTopicsFromMirrorRequest,
    RemoveTopicsFromMirrorResponse,
};
use uuid::Uuid;

use super::operations::deciding;
use super::{commands, failure, refusal};
use crate::api::{ApiContext, witness_claims};
use crate::control::mirror::lookup::copied_or_pending;
use crate::control::mirror::operation::changes::{self, Addition};
use crate::control::mirror::state_topic::needed_state_topic;
use crate::control::mirror::synchronous::operators::risk_of_failover;
use crate::control::mirror::topics::add_checks::not_compared;
use crate::control::mirror::topics::membership::{TopicResults, TopicState, remove_topics};
use crate::control::mirror::topics::pause_and_drill::{after_removal, not_listed};
use crate::control::result::{ControlError, ControllerResult, refuse};
use crate::quorum::{Committed, OperationContext, WriteError};

pub async fn add(
    call: &Call,
    context: &ApiContext,
    request: AddTopicsToMirrorRequest,
) -> AddTopicsToMirrorResponse {
    if let Some(denied) = denied_addition(call, &request) {
        return denied;
    }
    // A broker compares the topics with their source before it sends the request on.
    let is_compared = call.session.sent_on_by.is_some();
    let skip_mirrored = request.skip_mirrored;
    let only_prepares = request.only_prepares();
    let asker = commands::noted_asker(call, &request.command);
    let kinds = LossKinds::of_request(&request);
    let shown = request.shown.as_deref().map(|plan| Losses::of_addition(plan, LossKind::Local));
    let names: Vec<(Uuid, TopicName)> =
        request.topics.iter().map(|topic| (topic.topic_id, topic.topic_name.clone())).collect();
    let topics: Vec<TopicState> = request
        .topics
        .into_iter()
        .map(|topic| TopicState {
            topic_id: TopicId(topic.topic_id),
            name: topic.topic_name.0.to_string(),
            mirror: topic.mirror_name.map(|name| name.to_string()),
        })
        .collect();
    let outcome = context
        .controller
        .write("AddTopicsToMirror", move |op| {
            if !is_compared && let Some(refused) = not_compared(op.image, &topics) {
                return Ok(refused);
            }
            if only_prepares {
                return Ok(ControllerResult::new(
                    needed_state_topic(op.image, op.settings, op.random)?,
                    Vec::new(),
                ));
            }
            changes::add(&mut deciding(op), &asker, Addition { topics: &topics, kinds, shown, skip_mirrored })
        })
        .await;
    let head = head(&outcome, &names);
    AddTopicsToMirrorResponse {
        throttle_time_ms: 0,
        topic_id: head.topic_id,
        error_code: head.error_code,
        error_message: head.error_message,
        topics: results(&outcome, &names),
    }
}

pub async fn remove(
    call: &Call,
    context: &ApiContext,
    request: RemoveTopicsFromMirrorRequest,
) -> RemoveTopicsFromMirrorResponse {
    if let Some(denied) = denied_removal(call, &request) {
        return denied;
    }
    let mirror = request.mirror_name.to_string();
    let client = call.clone();
    let (asker, all) = (commands::noted_asker(call, &request.command), request.all);
    let is_whole = all && may_mean_all(call, &mirror);
    let names: Vec<(Uuid, TopicName)> =
        request.topics.iter().map(|topic| (topic.topic_id, topic.topic_name.clone())).collect();
    let topics: Vec<TopicState> = request
        .topics
        .into_iter()
        .map(|topic| TopicState {
            topic_id: TopicId(topic.topic_id),
            name: topic.topic_name.0.to_string(),
            mirror: None,
        })
        .collect();
    let decide = move |op: &OperationContext<'_>, claimed: Claimed| {
        let mut topics = topics;
        if all {
            let late = not_listed(op.image, &mirror, &topics).into_iter();
            topics.extend(
                late.filter(|topic| client.may(Operation::AlterConfigs, Resource::Topic(&topic.name))),
            );
        }
        let removed = remove_topics(op.image, &mirror, &topics)?;
        let decided = after_removal(op.image, &asker, op.wall_ms, (&mirror, &topics, is_whole), removed)?;
        let risk =
            risk_of_failover(op.image, &mirror, topics.iter().map(|topic| topic.name.as_str()), claimed);
        Ok::<_, ControlError>((risk.filter(|_| decided.response.iter().all(Result::is_ok)), decided))
    };
    let trial = decide.clone();
    let claiming = witness_claims::for_failover(context, &request.mirror_name, move |op| {
        trial(op, None).is_ok_and(|(risk, _)| risk.is_some())
    });
    let (claimed, _claiming) = Box::pin(claiming).await;
    let outcome = context
        .controller
        .write("RemoveTopicsFromMirror", move |op| match decide(op, claimed)? {
            // This request has no field for the consent.
            (Some(risk), _) => {
                refuse(ErrorCode::InvalidRequest, format!("{risk} to `kagami mirror failover`"))
            }
            (None, decided) => Ok(decided),
        })
        .await;
    let head = head(&outcome, &names);
    RemoveTopicsFromMirrorResponse {
        throttle_time_ms: 0,
        topic_id: head.topic_id,
        error_code: head.error_code,
        error_message: head.error_message,
        topics: results(&outcome, &names),
    }
}

/// `all` ends a pause and a drill also for topics that the request does not name. If the client lacks the right on
/// such a topic, only the client's own topics fail over.
fn may_mean_all(call: &Call, mirror: &str) -> bool {
    let may = |topic: &str| call.may_quietly(Operation::AlterConfigs, Resource::Topic(topic));
    let drill = call.image.mirrors.get(mirror).and_then(|known| known.mode.drill.as_ref());
    let mut drilled =
        drill.into_iter().flat_map(|drill| &drill.topics).filter_map(|id| call.image.topic_by_id(*id));
    drilled.all(|topic| may(&topic.name)) && copied_or_pending(&call.image, mirror).all(may)
}

type Outcome = Result<Committed<TopicResults>, WriteError>;

fn result(id: Uuid, name: TopicName, error_code: i16, error_message: Option<StrBytes>) -> TopicResult {
    TopicResult { topic_id: id, topic_name: name, error_code, error_message }
}

fn results(outcome: &Outcome, names: &[(Uuid, TopicName)]) -> Vec<TopicResult> {
    names
        .iter()
        .enumerate()
        .map(|(index, (id, name))| match outcome {
            Ok(committed) => match committed.response.get(index) {
                Some(Ok(known)) => result(known.0, name.clone(), 0, None),
                Some(Err(error)) => {
                    let (code, message) = refusal(error);
                    result(*id, name.clone(), code, message)
                }
                None => result(*id, name.clone(), 0, None),
            },
            Err(error) => {
                let (code, message) = failure(error);
                result(*id, name.clone(), code, message)
            }
        })
        .collect()
}

/// The first topic that was refused for a reason of its own; the first topic where none was.
fn head(outcome: &Outcome, names: &[(Uuid, TopicName)]) -> TopicResult {
    if let Err(error) = outcome {
        let (code, message) = failure(error);
        return result(Uuid::nil(), TopicName::default(), code, message);
    }
    let all = results(outcome, names);
    let first = all.iter().position(|topic| {
        topic.error_code != 0 && topic.error_code != ErrorCode::OperationNotAttempted.code()
    });
    all.into_iter().nth(first.unwrap_or(0)).unwrap_or_default()
}
