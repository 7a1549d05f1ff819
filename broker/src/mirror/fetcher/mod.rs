//! Mirror fetchers: one task and one connection for each (slot, broker of the source, mirror), apart
//! from the fetchers between this cluster's own replicas and with a byte budget of their own
//! (rules.md#mirror-runtime).

pub mod answer;
pub mod budget;
mod cleaning;
pub mod confirmer;
pub mod confirming;
mod donor;
pub mod joint;
mod manager;
mod named;
pub mod progress;
pub mod session;
pub mod size;
pub mod slot;
pub mod stream;
#[cfg(test)]
mod tests;
pub mod throttle;
pub mod worker;

pub use budget::FetchBudget;
pub use manager::{Copied, FetcherManager};
pub use slot::FetchSlot;
