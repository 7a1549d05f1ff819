//! Pulling from a leader: what a follower's fetchers do.

pub mod backoff;
mod comparing;
mod donor;
pub mod fetch_state;
// The folder is about fetching; this file is one fetcher.
#[allow(clippy::module_inception)]
mod fetcher;
pub mod full_disk;
pub mod leader_endpoint;
pub mod manager;
mod missed_markers;
pub mod session;

pub use manager::{FetcherConfig, FetcherManager};
