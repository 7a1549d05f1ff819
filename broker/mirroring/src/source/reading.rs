//! PURE: builds a Fetch for some records of the other cluster, and sorts its answer into records, proof that there are
//! none, or "not now". So an empty answer under a quota or from slow storage is not taken for a gap (ADR 77).

use std::fmt;
use std::time::Duration;

use common::ids::*;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, TopicName};
use protocol::record_batch::{BatchError, batches};
use protocol::{ErrorCode, StrBytes};

use super::lineage::At;
use super::replicated;
use crate::state::SourceFailure;

/// How far into the log a read may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reach {
    /// The answers name the aborted transactions.
    LastStable,
    HighWatermark,
    /// All that the ISR of a source has while that source waits for this copy.
    Replicated,
}

/// The batches from the one that holds an offset.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub at: At,
    /// Zero asks by name.
    pub topic_id: TopicId,
    pub from: Offset,
    /// The first batch of an answer comes whole, however large it is.
    pub max_bytes: usize,
}

#[derive(Clone, Debug)]
pub enum Read {
    /// Has at least one whole batch, or bytes that are no batch. If the first batch begins above the wanted offset, the
    /// log has nothing between the two.
    Records(Box<PartitionData>),
    Absent(Absence),
    /// The records may well exist.
    NotNow(Obstacle),
}

#[derive(Clone, Debug)]
pub enum Absence {
    /// The readable log ends at or below the offset. It can grow, and a new leader shows its last records late.
    AtEnd(Box<PartitionData>),
    /// The offset lies below the log start or above the log end.
    OutOfRange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// No records and no error, below the end of the log. Kafka answers so if its remote storage is slow.
    Withheld,
    /// A quota has emptied the whole answer.
    Throttled(Duration),
    Refused(ErrorCode),
    LeftOut,
}

impl Read {
    pub fn of(answer: PartitionData, from: Offset, reach: Reach) -> Read {
        match ErrorCode::from_peer(answer.error_code) {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => return Read::Absent(Absence::OutOfRange),
            error => return Read::NotNow(Obstacle::Refused(error)),
        }
        let first = batches(answer.records.as_deref().unwrap_or_default()).next();
        if !matches!(first, None | Some(Err(BatchError::Incomplete { .. }))) {
            return Read::Records(Box::new(answer));
        }
        let end = match reach {
            Reach::LastStable if answer.last_stable_offset >= 0 => answer.last_stable_offset,
            _ => answer.high_watermark,
        };
        match (0..=from.0).contains(&end) {
            true => Read::Absent(Absence::AtEnd(Box::new(answer))),
            false => Read::NotNow(Obstacle::Withheld),
        }
    }

    /// For an offset that the log is known to have reached. The error says why its records are not here.
    pub fn records(self, from: Offset) -> Result<PartitionData, String> {
        let why = match self {
            Read::Records(answer) => return Ok(*answer),
            Read::Absent(Absence::AtEnd(_)) => "the leader does not show that offset yet".to_owned(),
            Read::Absent(Absence::OutOfRange) => ErrorCode::OffsetOutOfRange.name().to_owned(),
            Read::NotNow(obstacle) => obstacle.to_string(),
        };
        Err(format!("a Fetch at offset {from} returns no records: {why}"))
    }

    /// A denial gets its own failure, so that it does not pass for an unreachable source.
    pub fn unless_denied(self) -> Result<Read, SourceFailure> {
        match self {
            Read::NotNow(Obstacle::Refused(error @ ErrorCode::TopicAuthorizationFailed)) => {
                Err(SourceFailure::Denied(format!("Fetch: {}", error.name())))
            }
            other => Ok(other),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Obstacle::Withheld => "the log continues, but the answers are empty. Remote storage may be slow",
            Obstacle::Throttled(_) => "a quota throttles this client",
            Obstacle::Refused(error) => error.name(),
            Obstacle::LeftOut => "the answer leaves the partition out",
        })
    }
}

/// Without a session. Topics have their id and their name, because the version decides which of the two is sent.
pub(super) fn request<'a>(
    sized: impl Iterator<Item = (&'a Wanted, usize)>,
    answer_bytes: usize,
    reach: Reach,
    wait: Duration,
) -> FetchRequest {
    let (mut topics, mut all_bytes) = (Vec::<FetchTopic>::new(), 0_usize);
    for (Wanted { at, topic_id, from, .. }, bytes) in sized {
        all_bytes = all_bytes.saturating_add(bytes);
        let partition = FetchPartition::default()
            .with_partition(at.partition)
            .with_current_leader_epoch(at.epoch.0)
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(bytes.try_into().unwrap_or(i32::MAX));
        match topics.last_mut().filter(|last| last.topic.as_str() == &*at.topic) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(
                FetchTopic::default()
                    .with_topic(TopicName(StrBytes::from_string(at.topic.to_string())))
                    .with_topic_id(topic_id.0)
                    .with_partitions(vec![partition]),
            ),
        }
    }
    let request = FetchRequest::default()
        .with_max_wait_ms(wait.as_millis().try_into().unwrap_or(i32::MAX))
        .with_min_bytes(1)
        .with_max_bytes(all_bytes.min(answer_bytes).try_into().unwrap_or(i32::MAX))
        .with_isolation_level(i8::from(reach == Reach::LastStable))
        .with_session_epoch(-1)
        .with_topics(topics);
    if reach == Reach::Replicated { replicated::fetch(request) } else { request }
}
