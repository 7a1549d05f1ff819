//! Sends an addition of topics as one plain request, AddTopicsToMirror, where it is no stored operation of its own. The
//! broker checks the request, so this file decides nothing.

use protocol::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::StartMirrorOperationRequest;
use protocol::mirror::add_topics_to_mirror::{self as add, TopicResult};
use protocol::mirror::operations::Kind;

use crate::admin::NOTHING_CHANGED;
use crate::admin::operation::Operation;
use crate::failure::Failure;
use crate::session::Session;

/// Topics named in a message.
const NAMED: usize = 10;

pub async fn send(session: &mut Session, operation: Operation) -> Result<(), Failure> {
    let what = operation.subject();
    let Operation { request, shown, follows_change, .. } = operation;
    let preface = if follows_change { "" } else { NOTHING_CHANGED };
    let StartMirrorOperationRequest { mirror_name, kind, topics, consent, command, .. } = request;
    if kind != Kind::Add {
        return Err(Failure::refused(format!("{what}: a {} needs a stored operation", kind.noun())));
    }
    let topics = topics.unwrap_or_default().into_iter().map(|one| add::TopicState {
        topic_id: one.topic_id,
        topic_name: TopicName(one.name),
        mirror_name: Some(mirror_name.clone()),
    });
    let request = add::AddTopicsToMirrorRequest {
        topics: topics.collect(),
        recopy: consent.recopy,
        delete_local_records: consent.delete_local_records,
        no_salvage: consent.no_salvage,
        delete_older_records: consent.delete_older_records,
        shown,
        skip_mirrored: true,
        command,
        ..Default::default()
    };
    let response = session.change(&what, request).await?.response;
    check_topics(&what, preface, response.error_code, response.error_message.as_deref(), &response.topics)
}

/// The topics that caused the head's error. Those that only shared the request with them say nothing: with an
/// expression they may be thousands.
fn check_topics(
    what: &str,
    preface: &str,
    code: i16,
    message: Option<&str>,
    topics: &[TopicResult],
) -> Result<(), Failure> {
    let innocent = [ErrorCode::None.code(), ErrorCode::OperationNotAttempted.code()];
    let refused: Vec<String> = topics
        .iter()
        .filter(|topic| !innocent.contains(&topic.error_code))
        .map(|topic| {
            let name = topic.topic_name.to_string();
            Failure::words(&name, topic.error_code, topic.error_message.as_deref())
        })
        .collect();
    // A reason that is not of the topics, but of all of them, is told once.
    let is_heads =
        |topic: &TopicResult| topic.error_code == code && topic.error_message.as_deref() == message;
    if refused.is_empty() || (topics.len() > 1 && topics.iter().all(is_heads)) {
        return Failure::check(what, code, message);
    }
    let more = refused.len().saturating_sub(NAMED);
    let more = if more > 0 { format!("; and {more} more") } else { String::new() };
    let shown = refused[..refused.len().min(NAMED)].join("; ");
    Err(Failure::refused(format!("{what}: {preface}{shown}{more}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::text;

    fn result(name: &str, code: ErrorCode) -> TopicResult {
        let topic_name = TopicName(text(name));
        TopicResult { topic_name, error_code: code.code(), ..Default::default() }
    }

    #[test]
    fn a_refusal_names_the_topics_that_caused_it_and_not_the_others() {
        let mut topics: Vec<TopicResult> =
            (0..2_000).map(|n| result(&format!("innocent-{n}"), ErrorCode::OperationNotAttempted)).collect();
        topics.push(result("guilty", ErrorCode::InconsistentTopicId));
        let code = ErrorCode::InconsistentTopicId.code();
        let failure = check_topics("mirror m", NOTHING_CHANGED, code, None, &topics).unwrap_err();
        assert_eq!(failure.to_string(), "mirror m: nothing was changed: guilty: INCONSISTENT_TOPIC_ID");
        let after_change = check_topics("mirror m", "", code, None, &topics).unwrap_err();
        assert_eq!(after_change.to_string(), "mirror m: guilty: INCONSISTENT_TOPIC_ID");
        let all: Vec<TopicResult> =
            (0..2_000).map(|n| result(&format!("t-{n}"), ErrorCode::InvalidRequest)).collect();
        let failure = check_topics("mirror m", NOTHING_CHANGED, code, None, &all).unwrap_err().to_string();
        assert!(failure.ends_with("and 1990 more") && failure.len() < 1_000, "{failure}");
        assert!(check_topics("mirror m", NOTHING_CHANGED, 0, None, &[result("t", ErrorCode::None)]).is_ok());
        assert!(check_topics("mirror m", NOTHING_CHANGED, code, Some("why"), &[]).is_err());
    }
}
