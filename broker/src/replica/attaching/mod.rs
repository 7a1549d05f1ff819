//! How the replicas of a tiered log live through elections and cuts (rules.md#tier-attach, ADR 107).
//!
//! `decisions` has the rules. `takeover` withholds the role of a new leader until its log is in line with the tier, and
//! `lost_markers` ends the transactions that no coordinator will end. `task` repeats the `steps` that need the store or
//! the controller. `cut_mark` reads what a cut into the bucket has to bring. `loading` brings a compacted log back.

mod cut_mark;
mod decisions;
mod loading;
mod lost_markers;
mod steps;
mod takeover;
mod task;

pub(super) use decisions::truncation_for_cut;
pub(super) use takeover::Takeover;
pub(super) use task::Attaches;
