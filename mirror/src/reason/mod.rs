//! PURE: why a copy differs from its source, or waits. Programs decide by the code, and people read the sentence.

mod table;

use std::fmt;
use std::sync::Arc;

use protocol::ErrorCode;
use protocol::mirror::describe_mirrors::PartitionDetail;
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};
use protocol::mirror::reason::DescribedReason;

pub use self::table::{ReasonCode, Row};
use crate::evidence::Question;

/// What a reason means for the verdict on readiness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Data is missing or wrong, or that is not known.
    Fails,
    /// As `Fails`, but the copy catches up when the writes stop. So a switchover may begin.
    Lags,
    /// The operator has chosen the difference, or the difference loses no data.
    Warns,
}

/// Stands between the parts of a partition's sentence.
pub const SEPARATOR: &str = "; ";

impl ReasonCode {
    pub const OF_THE_TIER: [ReasonCode; 7] = [
        ReasonCode::RemoteUnreachable,
        ReasonCode::UploadBehind,
        ReasonCode::UploadsOff,
        ReasonCode::RestorePointOld,
        ReasonCode::RestoreWindowTooLong,
        ReasonCode::RecordsForgotten,
        ReasonCode::SweepStopped,
    ];

    /// On the wire, in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    pub const fn severity(self) -> Severity {
        self.row().severity
    }

    pub const fn text(self) -> &'static str {
        self.row().text
    }

    /// `None`: the code belongs to the health of the cluster.
    pub const fn question(self) -> Option<Question> {
        self.row().question
    }

    /// `None`: a newer node has told a code that this program does not know.
    pub fn from_name(name: &str) -> Option<ReasonCode> {
        ReasonCode::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// The mirror's address leads to a wrong cluster. Then the name of that address is not the name of the source.
    pub fn is_wrong_cluster(self) -> bool {
        matches!(self, ReasonCode::OtherSourceCluster | ReasonCode::OwnCluster)
    }

    /// No wait brings the missing records of such a partition, so the rest of the mirror does not wait for them.
    pub fn never_catches_up(self) -> bool {
        matches!(self, ReasonCode::OldMessageFormat | ReasonCode::GapBeforeSource)
    }

    /// The source no longer has the history that was copied. That does not pass: once such a log has outgrown
    /// the copy it looks like the right one in every other way, so no timer tries again (rules.md#source-epochs).
    pub fn waits_for_operator(self) -> bool {
        use ReasonCode::*;
        matches!(
            self,
            SourceShorter | SourceCut | SourceDiffers | SourceDeleted | SourceReplaced | ContinuityUnproven
        )
    }
}

/// The codes of a sentence that a state record or an older node has without codes. No other function reads our own
/// sentences. A detail can quote the source, so only the words at the beginning name a failure.
pub fn codes_in(sentence: &str) -> Vec<ReasonCode> {
    use ReasonCode::{Coordinator, Paused};
    let after_pause = sentence.strip_prefix(Paused.text()).map(|rest| rest.trim_start_matches(SEPARATOR));
    let rest = after_pause.unwrap_or(sentence);
    let first = ReasonCode::ALL.iter().copied().find(|code| rest.starts_with(code.text()));
    let waits = rest.split(SEPARATOR).skip(1).any(|part| part.starts_with(Coordinator.text()));
    [after_pause.map(|_| Paused), first, waits.then_some(Coordinator)].into_iter().flatten().collect()
}

pub fn codes_of(partition: &PartitionDetail) -> Vec<ReasonCode> {
    match &partition.reason_codes {
        Some(names) => names.iter().filter_map(|name| ReasonCode::from_name(name)).collect(),
        None => partition.reason.as_deref().map(codes_in).unwrap_or_default(),
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reason {
    pub code: ReasonCode,
    /// `None`: the reason is of the whole mirror. Only a client that may describe the topic is told of its reasons.
    pub topic: Option<Arc<str>>,
    pub detail: String,
    /// A command line that mends the difference. The command fills in [`BOOTSTRAP`] and [`CLUSTER_FLAGS`].
    pub command: Option<String>,
}

/// In a mending command: the addresses of this cluster, for Kafka's tools.
pub const BOOTSTRAP: &str = "$BOOTSTRAP";
/// In a mending command: the flags with which `kagami` reaches this cluster.
pub const CLUSTER_FLAGS: &str = "$CLUSTER_FLAGS";

impl Reason {
    pub fn new(code: ReasonCode, detail: impl Into<String>) -> Reason {
        Reason { code, topic: None, detail: detail.into(), command: None }
    }

    pub fn of_topic(self, topic: impl Into<Arc<str>>) -> Reason {
        Reason { topic: Some(topic.into()), ..self }
    }

    pub fn described(&self) -> DescribedReason {
        DescribedReason {
            code: self.code.name().into(),
            fails: self.code.severity() != Severity::Warns,
            topic: self.topic.as_deref().map(|topic| topic.to_owned().into()),
            text: self.to_string().into(),
            command: self.command.clone().map(Into::into),
            more: 0,
        }
    }

    pub fn mended_by(self, command: impl Into<String>) -> Reason {
        Reason { command: Some(command.into()), ..self }
    }
}

/// Why a change is not made, with the error that a request gets for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    pub reason: Reason,
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Refusal {
        let is_silent = reason.code == ReasonCode::SourceSilent;
        Refusal {
            code: if is_silent { ErrorCode::NetworkException } else { ErrorCode::InvalidRequest },
            reason,
        }
    }
}

impl Refusal {
    /// For a cause of which only the error is known.
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Refusal {
        let cause = match code {
            ErrorCode::NetworkException => ReasonCode::SourceSilent,
            ErrorCode::InconsistentTopicId => ReasonCode::TopicIdMismatch,
            ErrorCode::InconsistentClusterId => ReasonCode::OtherSourceCluster,
            _ if code.retriable() => ReasonCode::NotKnown,
            _ => ReasonCode::Refused,
        };
        Refusal { code, reason: Reason::new(cause, detail) }
    }

    pub fn of_topic(self, topic: &str) -> Refusal {
        Refusal { reason: self.reason.of_topic(topic), ..self }
    }

    pub fn of_planned_topic(topic: &PlannedTopic) -> Option<Refusal> {
        let why = topic.error_message.as_deref().unwrap_or_default();
        (topic.error_code != 0)
            .then(|| Refusal::planned(topic.error_code, &topic.reason_code, why).of_topic(&topic.name))
    }

    /// For a partition that has failed, or would wait.
    pub fn of_planned_partition(topic: &PlannedTopic, partition: &PlannedPartition) -> Refusal {
        let why = partition.error_message.as_deref().unwrap_or_default();
        let mut refusal = Refusal::planned(partition.error_code, &partition.reason_code, why);
        refusal.reason.detail = format!("{}-{}: {why}", topic.name.as_str(), partition.partition_index);
        refusal.of_topic(&topic.name)
    }

    fn planned(error: i16, cause: &str, why: &str) -> Refusal {
        let code = ErrorCode::from_code(error).filter(|code| *code != ErrorCode::None);
        let mut refusal = Refusal::new(code.unwrap_or(ErrorCode::InvalidRequest), why);
        let cause = ReasonCode::from_name(cause).or_else(|| codes_in(why).first().copied());
        refusal.reason.code = cause.unwrap_or(refusal.reason.code);
        refusal
    }

    /// For Kafka's clients another topic id is only old metadata. Here the source has made the topic anew.
    pub fn may_pass(&self) -> bool {
        self.code.retriable() && self.code != ErrorCode::InconsistentTopicId
    }
}

/// Without the topic.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code.text())?;
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}

#[cfg(test)]
mod tests {
    use super::ReasonCode::*;
    use super::*;

    #[test]
    fn the_words_of_older_brokers_are_understood_also_in_a_pause() {
        for (sentence, codes) in [
            ("the mirror is paused", &[Paused][..]),
            ("source is this cluster: a; check bootstrap.servers", &[OwnCluster]),
            ("the mirror is paused; source is another cluster: a", &[Paused, OtherSourceCluster]),
            ("corrupt batch: the mirror is paused; source is this cluster", &[CorruptBatch]),
            ("the line is slow; mirror coordinator: too few replicas", &[Coordinator]),
            (
                "source topic was deleted: the source made a new one with the same name; all",
                &[SourceReplaced],
            ),
        ] {
            assert_eq!(codes_in(sentence), codes, "{sentence}");
        }
    }

    #[test]
    fn the_words_of_no_code_hide_another_code() {
        for &code in ReasonCode::ALL {
            assert_eq!((codes_in(code.text()), ReasonCode::from_name(code.name())), (vec![code], Some(code)));
        }
    }
}
