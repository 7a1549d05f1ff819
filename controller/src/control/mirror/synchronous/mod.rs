//! PURE: synchronous mirroring (ADR 74). At the copy the controller keeps the request and its proof, and at the source
//! the hold.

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
