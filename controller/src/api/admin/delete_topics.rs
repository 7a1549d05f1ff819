//! DeleteTopics. Version 5 has error messages, 6 names topics by id or name.

use common::ids::TopicId;
use common::names::drill_of_topic;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use common::service::gate::Denied;
use protocol::error_code::ErrorCode;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use protocol::rights::{Kind, Verb};

use super::{failure, refusal, text};
use crate::api::ApiContext;
use crate::control::ControlError;
use crate::control::topic::{TopicRef, delete_topics};

/// A broker must always be able to remove the topic that it has created for a drill.
pub fn is_of_drill_client(request: &DeleteTopicsRequest) -> bool {
    matches!(&request.topics[..], [topic] if topic.name.as_ref().is_some_and(|name| drill_of_topic(name).is_some()))
}

pub async fn handle(call: &Call, context: &ApiContext, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let mut asked: Vec<Result<TopicRef, ControlError>> =
        request.topic_names.iter().map(|name| Ok(TopicRef::Name(name.0.to_string()))).collect();
    asked.extend(request.topics.iter().map(|topic| match (&topic.name, topic.topic_id.is_nil()) {
        (Some(name), true) => Ok(TopicRef::Name(name.0.to_string())),
        (None, false) => Ok(TopicRef::Id(TopicId(topic.topic_id))),
        (Some(_), false) => Err(ControlError::new(
            ErrorCode::InvalidRequest,
            "Topic name and topic id can not both be specified.",
        )),
        (None, true) => {
            Err(ControlError::new(ErrorCode::InvalidRequest, "Neither topic name nor id were specified."))
        }
    }));
    if !context.config.delete_topic_enable && !is_of_drill_client(&request) {
        let disabled =
            ControlError::new(ErrorCode::TopicDeletionDisabled, ErrorCode::TopicDeletionDisabled.message());
        asked.iter_mut().for_each(|topic| *topic = Err(disabled.clone()));
    }
    let mut denials = Vec::new();
    if !call.may_quietly(Operation::Delete, Resource::Cluster) {
        asked.retain(|topic| {
            let Some(denied) = topic.as_ref().ok().and_then(|topic| denial(call, topic)) else { return true };
            denials.push(denied);
            false
        });
    }
    let topics: Vec<TopicRef> = asked.iter().filter_map(|topic| topic.as_ref().ok().cloned()).collect();
    let outcome =
        context.controller.write("DeleteTopics", move |op| Ok(delete_topics(op.image, &topics))).await;
    if outcome.is_ok() {
        context.reports.retain_existing(&context.image());
    }
    let mut answers = outcome.as_ref().map(|committed| committed.response.iter());
    let responses = asked
        .iter()
        .map(|topic| {
            let mut result = DeletableTopicResult::default();
            match topic {
                Ok(TopicRef::Name(name)) => result.name = Some(TopicName(text(name.clone()))),
                Ok(TopicRef::Id(id)) => (result.name, result.topic_id) = (None, id.0),
                Err(error) => {
                    result.name = None;
                    (result.error_code, result.error_message) = refusal(error);
                    return result;
                }
            }
            match &mut answers {
                Ok(answers) => match answers.next() {
                    Some(Ok((name, id))) => {
                        result.name = Some(TopicName(text(name.to_string())));
                        result.topic_id = id.0;
                    }
                    Some(Err(error)) => (result.error_code, result.error_message) = refusal(error),
                    None => {}
                },
                Err(error) => (result.error_code, result.error_message) = failure(error),
            }
            result
        })
        .chain(denials)
        .collect();
    DeleteTopicsResponse::default().with_responses(responses)
}

/// `None`: the client may delete the topic. If the client may not see a topic, neither the result nor its place in the
/// response depends on whether the topic exists.
fn denial(call: &Call, topic: &TopicRef) -> Option<DeletableTopicResult> {
    let (name, id) = match topic {
        TopicRef::Name(name) => (Some(name.as_str()), TopicId::ZERO),
        TopicRef::Id(id) => (call.image.topic_by_id(*id).map(|topic| &*topic.name), *id),
    };
    let is_seen = name.is_some_and(|name| call.may(Operation::Describe, Resource::Topic(name)));
    let missing = |code: ErrorCode| (code, code.message().to_owned());
    let denied = Denied(Verb::Delete, Kind::Topic);
    let (code, why) = match name {
        // Refused here, because the writer's draft may know the id already.
        None => missing(ErrorCode::UnknownTopicId),
        Some(name) if is_seen && call.may(Operation::Delete, Resource::Topic(name)) => return None,
        Some(name) if is_seen && call.image.topic(name).is_none() => {
            missing(ErrorCode::UnknownTopicOrPartition)
        }
        Some(_) => (denied.code(), denied.to_string()),
    };
    let name = name.filter(|_| is_seen || id.is_zero()).map(|name| TopicName(text(name)));
    let result = DeletableTopicResult::default().with_name(name).with_topic_id(id.0);
    Some(result.with_error_code(code.code()).with_error_message(Some(text(why))))
}
