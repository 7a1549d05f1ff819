//! A broker that has lost its controllers still has its last metadata. Applications must lose no record to that
//! metadata, and must find the other brokers (ADR 95).

mod final_refusals;
mod isolation;
mod left_behind;

use std::sync::atomic::AtomicBool;

use common::ids::MetadataOffset;
use tokio::time::Instant;

pub(super) use self::final_refusals::{confirm_refusals, has_final_refusal};
pub use self::left_behind::keep_watching;
pub(super) use self::left_behind::{amend_fetch, amend_metadata, refusal, sends_away, without_this_broker};

#[derive(Default)]
pub struct OldMetadata {
    /// Other brokers do this broker's work, or may do it.
    is_left_behind: AtomicBool,
    /// When a final refusal was last held back, because no controller has confirmed it.
    unconfirmed_at: parking_lot::Mutex<Option<Instant>>,
    /// When the last question to the active controller began, and the offset that this controller had committed.
    last_question: tokio::sync::Mutex<Option<(Instant, MetadataOffset)>>,
}
