//! What a leader finds out about Apache Kafka, and does there, before it pushes (ADR 72).
//!
//! `position` finds where the push begins, and what only Kafka has: its tail. `survey` tells that for a preview, and
//! `beginning` saves the tail and appends the repairs of a compacted topic. `served` checks the pushed records before a
//! cut here, and `lacking` finds those of them that need a salvage file.

mod age;
mod backlog;
mod beginning;
pub mod chunk;
mod comparing;
mod complete;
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

use crate::mirror::state::SourceFailure;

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
