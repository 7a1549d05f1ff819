//! What a leader finds out about Apache Kafka, and does there, before it *pushes* (produces) its records in a failback
//! (ADR 72). The push sends ranges of offsets (*windows*), and fills empty offsets with abort markers (*pads*).
//!
//! After a failover both logs are equal up to some offset. Behind it Kafka may have a *tail*: records that were never
//! copied. The tail stays, and the pushed records follow it. In a compacted topic Kafka could keep an old value for
//! ever: one from the tail, or one whose tombstone has expired here. So the leader first appends *repairs*: for each
//! key that would differ after the push, this cluster's newest record or a tombstone.
//!
//! - `position` finds where the push begins, from the headers that `sighting` interprets. `survey` answers a preview
//!   with it and with `backlog`, and `jobs` lets that work outlast one request.
//! - `beginning` saves the tail to a salvage file and appends the repairs, through `write`. `repair` finds them with
//!   `keys`, `siblings` and `age`, and `complete` checks that the copy may repair at all. `read` yields each `chunk`.
//! - Before a switchover truncates the pushed records here, `served` checks that Kafka still serves them. `comparing`
//!   and `lacking` find those that need a salvage file.
//!
//! Each attempt begins by reading Kafka's log, so any leader can continue after a crash.

mod age;
mod backlog;
mod beginning;
pub mod chunk;
mod comparing;
mod complete;
mod group_offsets;
mod jobs;
pub mod keys;
mod lacking;
mod position;
mod read;
mod repair;
mod served;
mod siblings;
pub mod sighting;
mod survey;
#[cfg(test)]
mod tests;
mod write;

use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::ErrorCode;

use crate::state::SourceFailure;

pub use beginning::{NotPrepared, Prepared, Preparing, prepare};
pub use comparing::Comparing;
pub use jobs::Jobs;
pub use survey::{Answers, Survey};

fn refusal(code: ReasonCode, detail: impl Into<String>) -> Refusal {
    Reason::new(code, detail).into()
}

/// An obstacle that may pass by itself.
fn later(code: ReasonCode, detail: impl Into<String>) -> Refusal {
    Refusal { code: ErrorCode::RequestTimedOut, reason: Reason::new(code, detail) }
}

fn not_known(detail: impl ToString) -> Refusal {
    later(ReasonCode::NotKnown, detail.to_string())
}

fn not_answered(failure: SourceFailure) -> Refusal {
    match failure {
        SourceFailure::CouldNotAsk(why) => refusal(ReasonCode::SourceSilent, why),
        SourceFailure::Denied(why) => later(ReasonCode::KafkaRightMissing, why),
        SourceFailure::OwnLog(why) => refusal(ReasonCode::NotKnown, why),
        SourceFailure::Failed(reason) => refusal(reason.kind, reason.detail),
    }
}

fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |code| code.name().to_owned())
}
