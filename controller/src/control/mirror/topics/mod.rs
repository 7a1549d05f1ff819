//! The topics of a mirror: how they join it, follow their source, and become writable.

pub mod add_checks;
pub mod cut;
pub mod cut_limits;
pub mod from_source;
pub mod idempotent_add;
pub mod membership;
pub mod orphan_expiry;
pub mod overdue_pause;
pub mod pause_and_drill;
pub mod record_deletions;
pub mod release;
pub mod stale_requests;
pub mod start_points;
pub mod uncopied;
