//! VerifyMirror: compares the partitions that this broker leads with the source. A client asks the
//! leader of each; partitions led elsewhere are answered NOT_LEADER_OR_FOLLOWER.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::mirror_state::MirrorState;
use common::process::task::spawn_on;
use common::service::Call;
use common::service::repeats::MOST_PARTITIONS;
use futures::{StreamExt as _, stream};
use protocol::ErrorCode;
use protocol::mirror::verify_mirror::{VerifiedPartition, VerifiedTopic, VerifyRange};
use protocol::mirror::{VerifyMirrorRequest, VerifyMirrorResponse};
use tracing::warn;

use crate::api::BrokerContext;
use broker_log::{ReadError, Retention, patiently};
use broker_mirroring::Mirroring;
use broker_mirroring::source::SourceClient;
use broker_mirroring::source::policy::CleaningPolicy;
use broker_mirroring::verify::beginning::{Beginnings, Log, begin, groups};
use broker_mirroring::verify::head::Expected;
use broker_mirroring::verify::rules::rules;
use broker_mirroring::verify::run::{Verified, VerifyError, VerifyTarget, verify_partition};

use super::text;

/// Groups of partitions compared at a time: enough to hide the way to the source, and no more than a few chunks of memory.
const AT_ONCE: usize = 4;
/// A group gets this time even after the end of the request, because the source has answered for it already.
const GROUP_TIME: Duration = Duration::from_millis(500);
/// Within this time, a copy that has just begun learns the source's log start, and what its own retention keeps.
const FIRST_ANSWER_MS: i64 = 10_000;
/// Keeps a client that waits for refills from asking in a tight loop.
const REFILL_PAUSE: Duration = Duration::from_millis(250);

pub async fn handle(_: &Call, broker: &BrokerContext, request: VerifyMirrorRequest) -> VerifyMirrorResponse {
    let mirroring = &broker.mirroring;
    let image = mirroring.cache.image();
    let mirror = request.mirror_name.to_string();
    let Some(client) = mirroring.manager.source(&mirror, &image) else {
        return refusal(ErrorCode::UnknownMirror, format!("there is no mirror '{mirror}'"));
    };
    if request.topics.iter().map(|topic| topic.partitions.len().max(1)).sum::<usize>() > MOST_PARTITIONS {
        return refusal(ErrorCode::InvalidRequest, format!("name at most {MOST_PARTITIONS} partitions"));
    }
    let turn = client.verifying.lock().await;
    let time = u64::try_from(request.for_ms).ok().filter(|time| *time > 0).map(Duration::from_millis);
    let ends_at = time.map(|time| Instant::now() + time);
    let waits_for_refills = request.waits_for_refills && ends_at.is_some();
    let run = Run { mirroring, client: &client, image: &image, ends_at, waits_for_refills };
    let mut questions = Vec::new();
    for asked in &request.topics {
        let topic = image.topic(asked.name.0.as_str()).map(|topic| &**topic);
        let topic = topic.filter(|topic| topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror));
        let ranges: HashMap<_, _> = asked.ranges.iter().map(|range| (range.partition_index, range)).collect();
        questions.extend(asked.partitions.iter().map(|index| (topic, *index, ranges.get(index).copied())));
    }
    let groups = groups(questions.iter().map(|question| run.log(*question).map_or(0, |log| log.size_bytes)));
    // A comparison needs much memory, so it is made only when its turn has come.
    let comparisons = stream::iter(groups).map(|group| run.compare_group(&questions[group]));
    let compared: Vec<VerifiedPartition> = comparisons.buffered(AT_ONCE).concat().await;
    drop(turn);
    if waits_for_refills && compared.iter().all(|partition| partition.unfinished && partition.until < 0) {
        tokio::time::sleep(REFILL_PAUSE).await;
    }
    let mut compared = compared.into_iter();
    let topics = request.topics.iter().map(|topic| VerifiedTopic {
        name: topic.name.clone(),
        partitions: compared.by_ref().take(topic.partitions.len()).collect(),
    });
    VerifyMirrorResponse { topics: topics.collect(), ..Default::default() }
}

fn refusal(code: ErrorCode, why: String) -> VerifyMirrorResponse {
    VerifyMirrorResponse { error_code: code.code(), error_message: Some(text(why)), ..Default::default() }
}

/// The topic is `None` if the mirror does not have it.
type Question<'a> = (Option<&'a TopicImage>, i32, Option<&'a VerifyRange>);

/// What the comparisons of one request share.
struct Run<'a> {
    mirroring: &'a Arc<Mirroring>,
    client: &'a Arc<SourceClient>,
    image: &'a MetadataImage,
    ends_at: Option<Instant>,
    waits_for_refills: bool,
}

impl Run<'_> {
    /// Whether the leader here lacks the oldest records only for a while.
    fn awaits_refill(&self, id: TopicIdPartition) -> bool {
        let entry = self.mirroring.manager.view().get(id);
        let Some(entry) = entry.filter(|entry| entry.report.state == MirrorState::Mirroring && !entry.paused)
        else {
            return false;
        };
        let has_just_begun = (0..FIRST_ANSWER_MS)
            .contains(&self.mirroring.clock.now_ms().saturating_sub(entry.report.since_ms));
        let replica = self.mirroring.replicas.partition(id);
        replica.is_some_and(|replica| replica.expects_older_records().unwrap_or(has_just_begun))
    }

    /// `None`: it cannot be compared now. A log that has evicted records counts as large.
    fn log(&self, (topic, index, range): Question<'_>) -> Option<Log> {
        let (id, from) = (TopicIdPartition::new(topic?.id, index), range.map(|range| Offset(range.from)));
        let local =
            self.mirroring.replicas.partition(id).filter(|partition| partition.status().is_leader())?;
        if self.waits_for_refills && range.is_none() && self.awaits_refill(id) {
            return None;
        }
        let shared = local.shared_log();
        let log = shared.read();
        let size_bytes = if log.has_evicted() { usize::MAX } else { log.size_bytes() as usize };
        Some(Log { id, topic: topic?.name.clone(), local, size_bytes, from })
    }

    async fn compare_group(&self, questions: &[Question<'_>]) -> Vec<VerifiedPartition> {
        let (mut ends_at, mut begun, mut compared) = (self.ends_at, Beginnings::new(), Vec::new());
        let logs = Vec::from_iter(questions.iter().filter_map(|question| self.log(*question)));
        if !logs.is_empty() && ends_at.is_none_or(|end| Instant::now() < end) {
            let client = self.client.clone();
            let asking = async move { begin(&client, logs).await };
            begun = spawn_on(&self.mirroring.runtime, "mirror-verify", asking).await.unwrap_or_default();
            ends_at = ends_at.map(|end| end.max(Instant::now() + GROUP_TIME));
        }
        for question in questions {
            compared.push(self.compare(*question, &mut begun, ends_at).await);
        }
        compared
    }

    async fn compare(
        &self,
        (topic, index, range): Question<'_>,
        begun: &mut Beginnings,
        ends_at: Option<Instant>,
    ) -> VerifiedPartition {
        let Some(topic) = topic else {
            let message = "not a topic of this mirror".to_owned();
            return refused(index, ErrorCode::UnknownTopicOrPartition, message);
        };
        if topic.mirror.as_ref().is_some_and(|of| of.source_gone.is_some()) {
            let message =
                "the source has deleted this topic, so there is nothing to compare the copy with".to_owned();
            return refused(index, ErrorCode::UnknownTopicOrPartition, message);
        }
        if ends_at.is_some_and(|end| Instant::now() >= end) {
            return not_begun(index, range);
        }
        let id = TopicIdPartition::new(topic.id, index);
        let Some(known) = self.image.partition(id) else {
            return refused(index, ErrorCode::UnknownTopicOrPartition, "no such partition".to_owned());
        };
        let local = self.mirroring.replicas.partition(id).filter(|partition| partition.status().is_leader());
        let Some(local) = local else {
            return refused(index, ErrorCode::NotLeaderOrFollower, "another broker leads it".to_owned());
        };
        let (source, beginning) = match begun.remove(&id) {
            Some(Ok(beginning)) => (beginning.policy, beginning),
            Some(Err(why)) => {
                return refused(index, ErrorCode::NetworkException, format!("the source: {why}"));
            }
            None => return not_begun(index, range),
        };
        let release = known.mirror.release.as_ref().filter(|_| topic.is_writable(index));
        let (config, was_compacted) = local.cleaning();
        let here = CleaningPolicy {
            compacts: config.compact || was_compacted,
            delete_retention_ms: Some(config.delete_retention_ms),
            retention: Some(Retention::of(&config)),
        };
        let now_ms = self.mirroring.clock.now_ms();
        let log = local.shared_log();
        let bytes = match patiently(|| log.read().bytes_from(Offset::ZERO)).await {
            Err(ReadError::NotNow(why)) => {
                return refused(index, ErrorCode::RequestTimedOut, why.to_string());
            }
            counted => counted.unwrap_or(0),
        };
        let expected = |retention: Option<Retention>| match release {
            Some(_) => Expected::FromItsOwnStart,
            None => Expected::of(retention.unwrap_or_default(), bytes, now_ms),
        };
        let target = VerifyTarget {
            compaction: rules(here, source, now_ms),
            until: match range.filter(|range| range.until >= 0) {
                Some(range) => Some(Offset(range.until)),
                // A copy that recorded nothing shares nothing that could be told.
                None => release.map(|release| release.offset.unwrap_or(Offset::ZERO)),
            },
            ends_at,
            start_point: known.mirror.start.map_or(Offset::ZERO, |start| start.offset),
            expected_by_source: expected(source.retention.or(here.retention)),
            expected_here: expected(here.retention),
        };
        let (client, replica) = (self.client.clone(), local);
        let comparison = async move { verify_partition(&client, beginning, target).await };
        match spawn_on(&self.mirroring.runtime, "mirror-verify", comparison).await {
            Ok(Ok(verified)) => {
                let state = self.mirroring.manager.view().get(id).map(|entry| entry.report.state);
                // If the source has lost records, the copy is the better log.
                let source_has_lost = state == Some(MirrorState::Failed)
                    || (verified.has_more_here && !source.compacts && !here.compacts);
                let cleans_only_here = config.compact && source.keeps_all();
                let found = verified.tally.first_difference.map(Offset);
                if found.is_none() || source_has_lost || cleans_only_here {
                    // Not `verified.from`: no comparison could reach the offsets that one side has deleted.
                    let from = range.map_or(Offset::ZERO, |range| Offset(range.from));
                    replica.note_comparison(from, verified.to, found);
                } else if let Err(error) = replica.note_difference() {
                    warn!(partition = %id, %error, "cannot note that the log differs from its source");
                }
                answer(index, &verified)
            }
            Ok(Err(error)) => {
                let code = match error {
                    VerifyError::Source(_) => ErrorCode::NetworkException,
                    VerifyError::Records(_) => ErrorCode::UnknownServerError,
                };
                refused(index, code, error.to_string())
            }
            Err(_) => refused(index, ErrorCode::UnknownServerError, "the comparison was given up".to_owned()),
        }
    }
}

fn refused(index: i32, code: ErrorCode, message: String) -> VerifiedPartition {
    VerifiedPartition {
        partition_index: index,
        error_code: code.code(),
        error_message: Some(text(message)),
        ..Default::default()
    }
}

/// There was no time to look at it.
fn not_begun(index: i32, range: Option<&VerifyRange>) -> VerifiedPartition {
    let from = range.map_or(0, |range| range.from);
    VerifiedPartition {
        partition_index: index,
        from,
        to: from,
        unfinished: true,
        until: range.map_or(-1, |range| range.until),
        ..Default::default()
    }
}

fn answer(index: i32, verified: &Verified) -> VerifiedPartition {
    VerifiedPartition {
        partition_index: index,
        from: verified.from.0,
        to: verified.to.0,
        equal: verified.tally.equal,
        compacted: verified.tally.compacted,
        differing: verified.tally.differing,
        missing: verified.tally.missing,
        first_difference: verified.tally.first_difference.unwrap_or(-1),
        unfinished: verified.until.is_some(),
        until: verified.until.map_or(-1, |until| until.0),
        missing_at_start: verified.outside.head.missing,
        expired_here: verified.outside.head.expired_here,
        before_start_point: verified.outside.before_start_point,
        not_compared_at_source: verified.outside.at_source,
        not_compared_here: verified.outside.here,
        ..Default::default()
    }
}
