//! Why a partition is FAILED or waits, and when it is tried again.

use std::fmt;

pub use kagami_mirror::reason::ReasonCode as FailureKind;
use protocol::ErrorCode;
use protocol::mirror::reason::SourceErrorParts;

use crate::record::StateRecord;

/// Ends the reason of such a failure.
const OPERATOR_DECIDES: &str = "all records here are kept; nothing is copied before the topic is removed from the \
                                mirror and added again";
/// Ends the reason of `SourceDeleted`. It has no topic's name, so that a summary can join many topics.
const AFTER_DELETION: &str = "all records here are kept, and stay read-only. A failover would start their \
                              retention, and `kagami status` shows how to keep them. `kagami topic delete` removes \
                              them, and `kagami mirror add` then copies what the source has under this name";
/// Ends the reason of `OldMessageFormat`.
const AFTER_OLD_FORMAT: &str = "no mirror can copy them. If the topic is not compacted and the source now writes \
                                format 2, the topic's name in mirror.start.skip.old.format starts a new copy behind \
                                them";
/// Ends the reason of `GapBeforeSource`.
const AFTER_GAP: &str = "they stay readable here. A failover of the topic, and then its undo with \
                         --delete-older-records, save them in a salvage file and copy again";

/// A kind and what was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureReason {
    pub kind: FailureKind,
    pub detail: String,
    /// A connection has failed in a way that shows that the source runs (ADR 161). It is not stored.
    pub is_sign_of_life: bool,
}

impl FailureReason {
    pub fn new(kind: FailureKind, detail: impl Into<String>) -> FailureReason {
        FailureReason { kind, detail: detail.into(), is_sign_of_life: false }
    }
}

impl fmt::Display for FailureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.text())?;
        if !self.detail.is_empty() {
            write!(f, ": {}", self.detail)?;
        }
        match self.kind {
            FailureKind::SourceDeleted | FailureKind::SourceReplaced | FailureKind::ContinuityUnproven => {
                write!(f, "; {AFTER_DELETION}")
            }
            FailureKind::OldMessageFormat => write!(f, "; {AFTER_OLD_FORMAT}"),
            FailureKind::GapBeforeSource => write!(f, "; {AFTER_GAP}"),
            kind if kind.waits_for_operator() => write!(f, "; {OPERATOR_DECIDES}"),
            _ => Ok(()),
        }
    }
}

/// Why a question to the source has no usable answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceFailure {
    /// Could not ask: connection, timeout, no leader. Never read as an answer
    /// (rules.md#could-not-ask); asked again after a pause, the state stays.
    CouldNotAsk(String),
    /// The source answers, and denies the topic to the mirror's user. It is asked again like `CouldNotAsk`.
    Denied(String),
    /// This broker cannot read its own side of a comparison. It is asked again like `CouldNotAsk`.
    OwnLog(String),
    /// The answer itself is the fault.
    Failed(FailureReason),
}

impl SourceFailure {
    pub fn parts(&self) -> SourceErrorParts {
        let (code, cause) = match self {
            SourceFailure::CouldNotAsk(why) | SourceFailure::OwnLog(why) => (None, why.clone()),
            SourceFailure::Denied(_) => (Some(FailureKind::SourceDenies.name().into()), self.to_string()),
            SourceFailure::Failed(reason) => (Some(reason.kind.name().into()), reason.to_string()),
        };
        SourceErrorParts { code, cause: cause.into() }
    }

    /// For an error with which the source answers for a topic or a partition.
    pub fn answered(error_code: i16, why: String) -> SourceFailure {
        match ErrorCode::from_code(error_code) {
            Some(ErrorCode::TopicAuthorizationFailed) => SourceFailure::Denied(why),
            _ => SourceFailure::CouldNotAsk(why),
        }
    }

    /// The code of a wait in which the source answers, and so must not count as unreachable.
    pub fn waits_with(&self) -> Option<FailureKind> {
        match self {
            SourceFailure::Denied(_) => Some(FailureKind::SourceDenies),
            _ => self.is_drill().then_some(FailureKind::SourceInDrill),
        }
    }

    /// The source keeps the records of a test to itself. That passes, so the partition only waits.
    pub fn is_drill(&self) -> bool {
        matches!(self, SourceFailure::Failed(reason) if reason.kind == FailureKind::SourceInDrill)
    }
}

impl fmt::Display for SourceFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SourceFailure::CouldNotAsk(why) => write!(f, "could not ask the source: {why}"),
            SourceFailure::Denied(why) => write!(f, "{}: {why}", FailureKind::SourceDenies.text()),
            SourceFailure::OwnLog(why) => f.write_str(why),
            SourceFailure::Failed(reason) => reason.fmt(f),
        }
    }
}

/// The time and the chance of one step (rules.md#time-comes-in: both enter pure code as arguments).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The wall clock, for what is recorded and shown. It may be set back or forward at any time.
    pub now_ms: i64,
    /// Never goes back: pauses and retries count it.
    pub steady_ms: i64,
    /// Uniform over the whole range.
    pub random: u32,
    pub retry: RetryPolicy,
}

/// `mirror.failed.retry.initial.backoff.ms` and `mirror.failed.retry.max.backoff.ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    pub initial_ms: i64,
    pub maximum_ms: i64,
}

impl Default for RetryPolicy {
    fn default() -> RetryPolicy {
        RetryPolicy { initial_ms: 1_000, maximum_ms: 300_000 }
    }
}

const PAUSE_INITIAL_MS: i64 = 100;
const PAUSE_MAXIMUM_MS: i64 = 5_000;

impl Moment {
    /// Delay before the next try of a FAILED partition: doubling up to its limit, each 20 % more or
    /// less.
    pub fn retry_delay_ms(self, attempt: u32) -> i64 {
        self.doubling(self.retry.initial_ms, self.retry.maximum_ms, attempt)
    }

    /// Pause before a question that could not be asked is asked again.
    pub fn pause_ms(self, attempt: u32) -> i64 {
        self.doubling(PAUSE_INITIAL_MS, PAUSE_MAXIMUM_MS, attempt)
    }

    /// How long to wait for a retry that is recorded for the wall-clock time `retry_ms`. The clock may have
    /// been set since, so the wait is never longer than the setting allows.
    pub fn until_retry_ms(self, retry_ms: i64) -> i64 {
        retry_ms.saturating_sub(self.now_ms).clamp(0, self.longest_retry_ms())
    }

    /// What a leader with another clock has recorded never lies further ahead than it can.
    pub fn bounded(self, record: StateRecord) -> StateRecord {
        StateRecord {
            since_ms: record.since_ms.min(self.now_ms),
            next_retry_ms: record.next_retry_ms.min(self.now_ms.saturating_add(self.longest_retry_ms())),
            ..record
        }
    }

    pub fn longest_retry_ms(self) -> i64 {
        Moment { random: u32::MAX, ..self }.retry_delay_ms(u32::MAX)
    }

    fn doubling(self, initial_ms: i64, maximum_ms: i64, attempt: u32) -> i64 {
        let base = initial_ms.max(1).saturating_mul(1 << attempt.min(30)).min(maximum_ms.max(1));
        // 0.8 to 1.2, in parts of a thousand.
        let thousandths = 800 + i64::from(self.random) * 400 / i64::from(u32::MAX);
        base * thousandths / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_within_their_limits() {
        let at = |random| Moment { now_ms: 0, steady_ms: 0, random, retry: RetryPolicy::default() };
        let middle = at(u32::MAX / 2);
        assert_eq!(middle.retry_delay_ms(0), 999);
        assert_eq!(middle.retry_delay_ms(3), 7_992);
        assert_eq!(at(u32::MAX).retry_delay_ms(40), 360_000);
        assert_eq!(at(0).pause_ms(40), 4_000);
    }

    #[test]
    fn a_reason_begins_with_the_fixed_text_of_its_kind() {
        for &kind in FailureKind::ALL {
            assert!(FailureReason::new(kind, "x").to_string().starts_with(kind.text()));
        }
    }
}
