//! Groups and committed offsets.

pub mod t01_coordinator_killed;
mod t02_consumer_protocol;
mod t03_unknown_names;
mod t05_share_coordinators_killed;
