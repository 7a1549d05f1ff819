//! The route that compares a mirror with its source. A comparison can take hours, so each answer has a part of it, and
//! tells the client where to go on. No controller keeps anything in between (ADR 87).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Path};
use axum::http::StatusCode;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use common::client::QUICK;
use common::metadata::MetadataImage;
use common::process::concurrent::join_all;
use common::topic_patterns::TopicPatterns;
use kagami_mirror::status::verification::{
    Compared, Comparison, Id, PAUSE, chosen, leave_out_expiring, report,
};
use kagami_report::json::VerifiedRow;
use protocol::message::decode_response_body;
use protocol::mirror::VerifyMirrorResponse;
use protocol::mirror::verify_mirror::VerifiedTopic;
use protocol::{ApiKey, ErrorCode, encode_response};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use super::body::not_null;
use super::checks::source_topics;
use super::error::ApiError;
use super::partitions::look;
use super::{Client, incomplete};

/// No round begins after this time.
const TIME_OF_A_REQUEST: Duration = Duration::from_secs(20);
/// The pattern is matched on a thread that serves other clients too.
pub(super) const TIME_OF_A_PATTERN: Duration = Duration::from_secs(2);
/// So many unfinished partitions fit in a body.
const PARTITIONS_OF_A_REQUEST: usize = 1_000;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Verify {
    /// A topic, or a regular expression over whole names. Absent: all. Null is refused.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    topic: Option<String>,
    /// From the last answer. Absent: begin.
    next: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct Verified {
    /// Of all answers together: each partition was compared, and none differs. Null while `next` is set.
    equal: Option<bool>,
    partitions: Vec<VerifiedRow>,
    warnings: Vec<String>,
    /// To go on, repeat the request with this value. Null: the comparison has ended.
    next: Option<String>,
}

/// The content of `next`. Public for the fuzzer.
#[derive(Deserialize, Serialize)]
pub struct Bookmark {
    topic: Option<String>,
    /// The partitions up to this one have begun.
    last: Id,
    /// Of those that have ended.
    is_equal: bool,
    /// A VerifyMirrorResponse.
    unfinished: String,
}

impl Bookmark {
    pub fn read(text: &str) -> Option<(Bookmark, Vec<VerifiedTopic>)> {
        let bookmark: Bookmark = serde_json::from_slice(&BASE64.decode(text).ok()?).ok()?;
        let response =
            decode_response_body(ApiKey::VerifyMirror, 0, BASE64.decode(&bookmark.unfinished).ok()?.into());
        Some((bookmark, VerifyMirrorResponse::try_from(response.ok()?).ok()?.topics))
    }

    pub fn write(
        topic: Option<String>,
        last: Id,
        is_equal: bool,
        topics: Vec<VerifiedTopic>,
    ) -> Option<String> {
        let response = VerifyMirrorResponse { topics, ..Default::default() };
        let unfinished = BASE64.encode(encode_response(&response.into(), ApiKey::VerifyMirror, 0).ok()?);
        Some(BASE64.encode(serde_json::to_vec(&Bookmark { topic, last, is_equal, unfinished }).ok()?))
    }
}

/// What one request compares.
struct Part {
    comparison: Comparison,
    last: Id,
    was_equal: bool,
}

impl Part {
    fn of(asked: &Verify, ids: &BTreeSet<Id>) -> Result<Part, ApiError> {
        let Some(next) = &asked.next else { return Ok(Part::after(Id::default(), true, ids)) };
        let wrong = || {
            ApiError::invalid(
                "`next` does not fit `topic` or the mirror's partitions. Leave it out to begin again",
            )
        };
        let (bookmark, unfinished) = Bookmark::read(next).ok_or_else(wrong)?;
        let comparison = Comparison::resumed(unfinished);
        if bookmark.topic != asked.topic || !comparison.open().all(|id| ids.contains(id)) {
            return Err(wrong());
        }
        Ok(match comparison.is_done() {
            true => Part::after(bookmark.last, bookmark.is_equal, ids),
            false => Part { comparison, last: bookmark.last, was_equal: bookmark.is_equal },
        })
    }

    fn after(last: Id, was_equal: bool, ids: &BTreeSet<Id>) -> Part {
        let comparison =
            Comparison::new(ids.iter().filter(|id| **id > last).take(PARTITIONS_OF_A_REQUEST).cloned());
        let last = comparison.open().last().cloned().unwrap_or(last);
        Part { comparison, last, was_equal }
    }
}

fn leader_of(image: &MetadataImage, (topic, index): &Id) -> Option<i32> {
    let partition = image.topic(topic)?.partitions.get(usize::try_from(*index).ok()?)?;
    partition.registration.leader.map(|leader| leader.0)
}

async fn compare(client: &Client, mirror: &str, comparison: &mut Comparison) -> Result<(), ApiError> {
    let (began, before) = (Instant::now(), comparison.unfinished());
    while !comparison.is_done() && began.elapsed() < TIME_OF_A_REQUEST {
        let slice = comparison.next_slice().min(TIME_OF_A_REQUEST.saturating_sub(began.elapsed())).max(PAUSE);
        let image = client.context.image();
        let by_leader = comparison.by_leader(|id| leader_of(&image, id), began.elapsed());
        let mut asked = Vec::new();
        for (leader, ids) in &by_leader {
            asked.push(client.ask_broker(*leader, comparison.request(mirror, ids, slice), slice + QUICK * 2));
        }
        let answers = join_all(asked).await;
        for (ids, answer) in by_leader.values().zip(answers) {
            let answer = match answer {
                Err(refusal) if refusal.status.is_client_error() => return Err(refusal),
                answer => answer.map(|response| response.topics).map_err(|why| why.message),
            };
            comparison.take(ids, answer, began.elapsed());
        }
        if comparison.has_failing() {
            sleep(PAUSE).await;
        }
    }
    // Otherwise the client would repeat this request for ever.
    if comparison.unfinished() == before {
        let why = "failed: the leader made no progress within one request. `kagami mirror verify` gives it more time";
        for id in Vec::from_iter(comparison.open().cloned()) {
            comparison.failed(&id, why.to_owned(), began.elapsed(), true);
        }
    }
    Ok(())
}

fn choose(pattern: Option<&str>, names: &BTreeSet<&str>) -> Result<BTreeSet<String>, ApiError> {
    let patterns = pattern.map(|pattern| TopicPatterns::new(&[pattern])).transpose();
    let patterns = patterns.map_err(|error| ApiError::invalid(format!("topic: {error}")))?;
    let until = Instant::now() + TIME_OF_A_PATTERN;
    let has_time = || Instant::now() < until;
    let chosen = patterns.map_or_else(|| names.clone(), |patterns| patterns.choose_while(names, &has_time));
    if pattern.is_some() && !has_time() {
        return Err(ApiError::invalid("topic: the pattern needs too much time"));
    }
    Ok(chosen.into_iter().map(str::to_owned).collect())
}

/// Compares the bytes of the copy with those of the source.
#[utoipa::path(
    post, path = "/v1/mirrors/{name}/verify", params(("name" = String, Path)), request_body = Verify,
    responses(
        (status = 200, description = "The comparison has ended: see `equal`", body = Verified),
        (status = 202, description = "The partitions that have ended in this request. Go on with `next`", body = Verified),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn verify_mirror(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    Json(asked): Json<Verify>,
) -> Result<(StatusCode, Json<Verified>), ApiError> {
    let look = Box::pin(look(&client, &name)).await?;
    // `equal` would speak of only a part of the mirror.
    if let Some(hidden) = look.hidden {
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, hidden));
    }
    let mut topics =
        choose(asked.topic.as_deref(), &look.partitions.iter().map(|one| one.topic.as_str()).collect())?;
    let left_out = leave_out_expiring(&look.partitions, &mut topics);
    let ids = chosen(&look.partitions, &topics)
        .map_err(|why| ApiError::new(ErrorCode::UnknownTopicOrPartition, why))?;
    let Part { mut comparison, last, was_equal } = Part::of(&asked, &ids)?;
    Box::pin(compare(&client, &name, &mut comparison)).await?;
    let unfinished = comparison.unfinished();
    let has_ended = unfinished.is_empty() && ids.last().is_none_or(|id| *id <= last);
    let mut results: BTreeMap<Id, Compared> = comparison.into_results();
    let mut warnings = Vec::from_iter(report::retention_warning(&results));
    if has_ended {
        warnings.extend(left_out);
        let listed = source_topics(&client, look.broker, &name, asked.topic.as_deref(), QUICK).await;
        warnings.extend(listed.as_ref().err().map(|why| report::unlisted_warning(&why.message)));
        let at_source = report::source_partitions(&listed.unwrap_or_default(), &topics);
        results.extend(
            at_source.into_iter().filter(|id| !ids.contains(id)).map(|id| (id, Compared::only_at_source())),
        );
    }
    let is_equal = was_equal && results.values().all(Compared::is_equal);
    let partitions = results.iter().map(|(id, compared)| VerifiedRow::of(id, compared)).collect();
    if has_ended {
        return Ok((
            StatusCode::OK,
            Json(Verified { equal: Some(is_equal), partitions, warnings, next: None }),
        ));
    }
    let next = Some(Bookmark::write(asked.topic, last, is_equal, unfinished).ok_or_else(incomplete)?);
    Ok((StatusCode::ACCEPTED, Json(Verified { equal: None, partitions, warnings, next })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_comes_once_and_an_early_difference_is_not_forgotten() {
        let ids: BTreeSet<Id> = (0..2_500).map(|index| ("t".repeat(249), index)).collect();
        let first = Part::of(&Verify { topic: None, next: None }, &ids).unwrap();
        let following = |part: &Part, unfinished| {
            let next = Bookmark::write(None, part.last.clone(), false, unfinished);
            assert!(next.as_ref().unwrap().len() < crate::http::MAX_BODY_BYTES);
            Part::of(&Verify { topic: None, next }, &ids).unwrap()
        };
        assert!(
            following(&first, first.comparison.unfinished()).comparison.open().eq(first.comparison.open())
        );
        let second = following(&first, Vec::new());
        let third = following(&second, Vec::new());
        assert!([&first, &second, &third].into_iter().flat_map(|part| part.comparison.open()).eq(&ids));
        assert!(first.was_equal && !third.was_equal);
    }

    #[test]
    fn a_bookmark_of_another_comparison_is_refused() {
        let ids = BTreeSet::from([("t".to_owned(), 0)]);
        let of_other_topic = Bookmark::write(Some("u".to_owned()), Id::default(), true, Vec::new());
        let gone = Comparison::new([("u".to_owned(), 0)].into_iter()).unfinished();
        for next in [of_other_topic, Bookmark::write(None, Id::default(), true, gone), Some("?".to_owned())] {
            assert!(Part::of(&Verify { topic: None, next }, &ids).is_err());
        }
    }
}
