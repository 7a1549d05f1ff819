//! PURE: the word that people read for each state, operation and step, in the command, the console and the history. A
//! test keeps the glossary in step. JSON and stored entries keep the names that they were released with.

use common::mirror_state::MirrorState;
use protocol::mirror::operations::{Kind, Step};
use protocol::mirror::push_state::PUSHING;

use crate::status::mirror::Kind as Partitions;

/// The states have the names of KIP-1279, as in `mirror describe`. The words in lower case take the place of MIRRORING
/// where that alone would suggest a current copy.
pub fn state(partitions: Partitions) -> &'static str {
    match partitions {
        Partitions::Unknown => MirrorState::Unknown.name(),
        Partitions::Preparing => MirrorState::Preparing.name(),
        Partitions::Copying => MirrorState::Mirroring.name(),
        Partitions::FirstCopy => "catching up",
        Partitions::Paused => "paused",
        Partitions::Silent => "waiting for the source",
        Partitions::Stopping => MirrorState::Stopping.name(),
        Partitions::Writable => "STOPPED (writable)",
        Partitions::Failed => MirrorState::Failed.name(),
        Partitions::Pushing => PUSHING,
        Partitions::PushFailed => "push FAILED",
    }
}

/// Fits after "the".
pub fn operation(kind: Kind) -> &'static str {
    match kind {
        _ if is_switchover(kind) => "switchover",
        Kind::FailbackToKafka => Kind::Failback.noun(),
        Kind::CancelPush => "cancellation",
        _ => kind.noun(),
    }
}

/// Follows the word of an operation that several kinds share.
pub fn direction(kind: Kind) -> &'static str {
    match kind {
        Kind::SwitchoverSource => " away from this cluster",
        Kind::SwitchoverCopy => " to this cluster",
        Kind::SwitchoverFromKafka => " from Kafka",
        Kind::SwitchoverToKafka | Kind::FailbackToKafka => " to Kafka",
        Kind::CancelPush => " of the push",
        _ => "",
    }
}

/// For the stored verb of an entry in the history.
pub fn history_verb(stored: &str) -> &str {
    match stored {
        "remove" => operation(Kind::Failover),
        "push" => operation(Kind::FailbackToKafka),
        "cancel" => operation(Kind::CancelPush),
        "overrule" => operation(Kind::Unfence),
        "change-source" => operation(Kind::ChangeSource),
        "fence-source" => FENCE.word,
        _ => stored,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NamedStep {
    pub word: &'static str,
    pub meaning: &'static str,
}

const fn named(word: &'static str, meaning: &'static str) -> NamedStep {
    NamedStep { word, meaning }
}

const CHECK: NamedStep = named("check", "nothing has changed yet");
const FENCE: NamedStep = named("fence", "the old production site stops accepting writes");
const DRAIN: NamedStep = named("drain", "writes are held back while the last records and offsets are copied");
const HAND_OVER: NamedStep = named("hand over", "the new production site makes the topics writable");
const REVERSE: NamedStep = named("reverse", "the old production site becomes the copy");

pub const SWITCHOVER_STEPS: [NamedStep; 5] = [CHECK, FENCE, DRAIN, HAND_OVER, REVERSE];

/// The step that is under way. A switchover stores the point that it has passed, which is one step earlier.
pub fn step(kind: Kind, stored: Step) -> NamedStep {
    match stored {
        Step::Checking => CHECK,
        // The source is ready first, and waits for the check of the copy.
        Step::Ready if kind == Kind::SwitchoverSource => CHECK,
        Step::Ready => FENCE,
        Step::Fenced | Step::Confirmed => DRAIN,
        Step::Sealed if kind == Kind::SwitchoverToKafka => REVERSE,
        Step::Sealed => HAND_OVER,
        Step::Releasing if is_switchover(kind) => HAND_OVER,
        Step::Preparing if is_switchover(kind) => REVERSE,
        Step::Releasing => named("stop", "the partitions are STOPPING, and then become writable"),
        Step::Preparing => named("prepare", "the partitions are PREPARING, and then begin to copy"),
        Step::Opening => named("open", "Kafka gets the topics, partitions and configs for the push"),
        Step::Starting => named("push", "the partitions begin PUSHING"),
        Step::Cancelling => named("cancel", "the operation is being cancelled"),
    }
}

fn is_switchover(kind: Kind) -> bool {
    use Kind::{SwitchoverCopy, SwitchoverFromKafka, SwitchoverSource, SwitchoverToKafka};
    matches!(kind, SwitchoverSource | SwitchoverCopy | SwitchoverFromKafka | SwitchoverToKafka)
}
