//! The leaders here push their records to an unmodified Apache Kafka (ADR 71).
//!
//! `machine` decides for one partition, with `window`, `scan` and `map`. `task` carries its actions out: `held` has the
//! batches, and a `line` sends the `requests` of the partitions in its `queue` together. `starts` lets them begin
//! together. `pushers` runs the tasks that the image wants. `dialled` has the lines of `kagami restore`.

mod dialled;
mod event;
mod fetches;
mod gather;
pub mod held;
mod line;
mod machine;
mod map;
mod pushers;
mod queue;
mod requests;
mod scan;
mod starts;
mod task;
#[cfg(test)]
mod tests;
mod window;
mod writers;

pub use crate::mirror::coordinator::pushes::admit;
pub use dialled::Lines;
pub use event::{Action, Event, Header, LocalRead, Piece, Prepared, Step, Terms, Wait};
pub use fetches::Fetching;
pub use line::Route;
pub use machine::Push;
pub use pushers::Pushers;
pub use requests::{Load, Target, Want};
pub use writers::QUIET_MS;
