//! PURE: why a copy differs from its source, or waits (ADR 129).
//!
//! One cause can appear in a partition's state, in a refusal and in the *readiness check*, which tells an operator
//! whether a failover would work, and on nodes of different releases. So each cause is a *reason*: a fixed code, a
//! detail, and perhaps a command that repairs it. Programs decide by the code, and people read the sentence.
//!
//! - `table` has all that is fixed for each code. `evidence` has the questions of the readiness check.
//! - `acl_command` and `kafka_tools` write the suggested commands.
//! - `sentences` finds the codes in stored records.
//! - `past_retention` and `tier_figures` have the figures that a broker's logs report beside their reasons.
//!
//! Each layer of a broker uses this crate, so it has no rules of mirroring: a change here compiles them all again.
//!
//! Invariant: no other module reads our own sentences, so their wording cannot change a decision elsewhere.

pub mod acl_command;
pub mod bearing;
pub mod evidence;
pub mod kafka_tools;
pub mod past_retention;
pub mod sentences;
mod table;
pub mod tier_figures;

use std::fmt;
use std::sync::Arc;

use protocol::ErrorCode;
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};
use protocol::mirror::reason::{DescribedReason, ReasonArguments};

use self::evidence::Question;
pub use self::sentences::{codes_in, codes_of};
pub use self::table::{ReasonCode, Row};

/// What a reason means for the readiness check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Data is missing or wrong, or that is not known.
    Fails,
    /// As `Fails`, but the copy catches up when the writes stop. So a switchover may begin.
    Lags,
    /// The cluster is not healthy, but production could move to it.
    Alerts,
    /// The operator has chosen the difference, or the difference loses no data.
    Warns,
    /// Nothing is wrong. Only the status shows it, and it changes no answer.
    Notes,
}

impl Severity {
    pub const fn fails(self) -> bool {
        matches!(self, Severity::Fails | Severity::Lags)
    }
}

/// Stands between the parts of a partition's sentence.
pub const SEPARATOR: &str = "; ";

impl ReasonCode {
    pub const OF_THE_TIER: [ReasonCode; 13] = [
        ReasonCode::Rebuilding,
        ReasonCode::Loading,
        ReasonCode::RemoteUnreachable,
        ReasonCode::UploadBehind,
        ReasonCode::UploadsOff,
        ReasonCode::NotInBackup,
        ReasonCode::RestorePointOld,
        ReasonCode::RestorePointUnreadable,
        ReasonCode::RestoreWindowTooLong,
        ReasonCode::RecordsForgotten,
        ReasonCode::EarlierBackup,
        ReasonCode::RecordsWiped,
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

    /// Whether `effect` only follows from this reason. `is_specific`: the effect names a topic or has a command.
    pub fn explains(self, effect: ReasonCode, is_specific: bool) -> bool {
        self.row().explains.contains(&effect) && !(is_specific && effect.row().stands_if_specific)
    }

    /// The mirror cannot ask its source while this reason holds.
    pub fn cuts_off_source(self) -> bool {
        self.row().explains == table::NEED_SOURCE
    }

    /// The mirror's address leads to a wrong cluster. Then the name of that address is not the name of the source.
    pub fn is_wrong_cluster(self) -> bool {
        matches!(self, ReasonCode::OtherSourceCluster | ReasonCode::OwnCluster)
    }

    /// No wait brings the missing records of such a partition, so the rest of the mirror does not wait for them.
    pub fn never_catches_up(self) -> bool {
        matches!(self, ReasonCode::OldMessageFormat | ReasonCode::GapBeforeSource)
    }

    /// The copy has all that it can get, and only the time up to which it is complete stands still.
    pub fn holds_time_back(self) -> bool {
        matches!(self, ReasonCode::SourceTakesNoWrites | ReasonCode::SourceUnconfirmed)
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

/// What an interface needs to show a reason with its user's names for other clusters. Flags are quoted for a shell.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReasonArgument {
    /// The id of the cluster that has taken over from the source.
    Successor(String),
    /// The remedy is `kagami acl add` at the source, with these flags.
    Grant(String),
    /// The remedy is `kagami mirror failback` from the source, with these flags.
    Failback(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reason {
    pub code: ReasonCode,
    /// `None`: the reason is of the whole mirror. Only a client that may describe the topic is told of its reasons.
    pub topic: Option<Arc<str>>,
    pub detail: String,
    /// A command line that mends the difference. The command fills in [`BOOTSTRAP`] and [`CLUSTER_FLAGS`].
    pub command: Option<String>,
    pub argument: Option<Box<ReasonArgument>>,
}

/// In a suggested command: the addresses of this cluster, for Kafka's tools.
pub const BOOTSTRAP: &str = "$BOOTSTRAP";
/// In a suggested command: the flags with which `kagami` reaches this cluster.
pub const CLUSTER_FLAGS: &str = "$CLUSTER_FLAGS";
/// In a suggested command: the source, as long as the user's name for it is not known.
pub const SOURCE_NAME: &str = "SOURCE";

impl Reason {
    pub fn new(code: ReasonCode, detail: impl Into<String>) -> Reason {
        Reason { code, topic: None, detail: detail.into(), command: None, argument: None }
    }

    pub fn of_topic(self, topic: impl Into<Arc<str>>) -> Reason {
        Reason { topic: Some(topic.into()), ..self }
    }

    pub fn with_argument(self, argument: ReasonArgument) -> Reason {
        let command = match &argument {
            ReasonArgument::Successor(_) => self.command,
            ReasonArgument::Grant(flags) => Some(format!("{}{flags}", sentences::GRANT_AT_SOURCE)),
            ReasonArgument::Failback(flags) => {
                Some(format!("kagami mirror failback {CLUSTER_FLAGS} --from {SOURCE_NAME} {flags}"))
            }
        };
        Reason { command, argument: Some(Box::new(argument)), ..self }
    }

    /// For a status. A record would drop the arguments, so an operation takes [`Reason::described`].
    pub fn reported(&self) -> DescribedReason {
        let mut arguments = ReasonArguments { detail: self.detail.clone().into(), ..Default::default() };
        match self.argument.as_deref().cloned() {
            Some(ReasonArgument::Successor(id)) => arguments.successor_id = Some(id.into()),
            Some(ReasonArgument::Grant(flags)) => arguments.grant_flags = Some(flags.into()),
            Some(ReasonArgument::Failback(flags)) => arguments.failback_flags = Some(flags.into()),
            None => {}
        }
        DescribedReason { arguments: Some(Box::new(arguments)), ..self.described() }
    }

    /// As records store it.
    pub fn described(&self) -> DescribedReason {
        DescribedReason {
            code: self.code.name().into(),
            fails: self.code.severity().fails(),
            topic: self.topic.as_deref().map(|topic| topic.to_owned().into()),
            text: self.to_string().into(),
            command: self.command.clone().map(Into::into),
            more: 0,
            arguments: None,
        }
    }

    pub fn mended_by(self, command: impl Into<String>) -> Reason {
        Reason { command: Some(command.into()), ..self }
    }
}

/// The protocol has -1 for what is not known.
pub fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

pub fn is_note(reason: &DescribedReason) -> bool {
    ReasonCode::from_name(&reason.code).is_some_and(|code| code.severity() == Severity::Notes)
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
        let cause = sentences::code_or_words(cause, why);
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
