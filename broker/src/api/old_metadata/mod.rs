//! Protects applications from a broker that has lost its controllers, and so answers from old metadata (ADR 95).
//!
//! Such a broker may have missed a failover. It would refuse writes with READ_ONLY_TOPIC, which is *final*: producers
//! do not retry it, and drop their records. A broker is *left behind* if the cluster goes on without it. It must tell
//! that from an outage of the whole quorum, during which all brokers go on serving.
//!
//! `final_refusals` confirms a refusal with the quorum. `isolation` judges what the other brokers answer, and
//! `left_behind` asks them, and sends applications there.
//!
//! The invariant: a final refusal rests on metadata that was confirmed after the request
//! (rules.md#refusals-are-current).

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
