//! PURE: synchronous mirroring, in which the source acknowledges a write only when the copy has it (ADR 74).
//!
//! The two clusters share no metadata, so each stores its own part. The copy stores a *request* that the source shall
//! wait, and the source accepts it as a *hold*. When the copy has caught up under that hold, it stores a *proof* of
//! being in sync. With a witness, all three carry the id of a *sync period* (a `Term`), which ends with the proof. A
//! *lift* lets the source continue alone. In a failover, a *settlement* decides the transactions that are still open.
//!
//! At the copy, `request` keeps the request and the proof, and `settle` the settlement. At the source, `hold` accepts
//! and lifts, and `new_topics` extends a hold. `follow` adjusts all this in the batch of any other change, and
//! `refusals` rejects changes that would block the source. `terms` and `operators` add the witness.
//!
//! The invariant: while the proof stands and the hold has no lift, the copy has each record that the source has
//! acknowledged with acks=all (rules.md#in-sync-is-proven).

mod follow;
mod hold;
pub mod new_topics;
pub mod operators;
pub mod refusals;
mod request;
mod settle;
pub mod terms;
#[cfg(test)]
mod tests;

pub use follow::follow;
pub use hold::{alter_claimed_hold, alter_hold, claim_of_request, lift_after_timeout};
pub use request::report;
pub use settle::{settle, skip_settling};
