//! Finding damage in a log, remembering which offsets it affects, and repairing it.
//!
//! `recovery` checks a log after an unclean stop, `scrub` checks it while the broker runs, and the `manifest` shows that
//! a file is gone. `refill` builds the log again from another replica or from the source.

pub(super) mod damaged_tail;
pub(super) mod difference;
pub(super) mod findings;
pub(super) mod lost;
pub(super) mod lost_end;
pub(super) mod manifest;
pub(super) mod manifest_writer;
pub(super) mod missed_markers;
pub(super) mod missing;
pub(super) mod recovery;
pub mod refill;
pub(super) mod remote_losses;
pub(super) mod scrub;
pub(super) mod scrub_checkpoint;
pub(super) mod scrub_progress;
