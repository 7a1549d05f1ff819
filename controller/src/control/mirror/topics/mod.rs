//! The topics of a mirror: how they join it, follow their source, and become writable.
//!
//! Each time a topic joins a mirror, a new *association* begins. A *cut* is a committed order to truncate a partition:
//! PREPARING before the first fetch, and STOPPING in a failover. A *release* then makes the partition writable.
//!
//! `add_checks` and `membership` handle the Add and the Remove of KIP-1279. `from_source` applies what brokers find at
//! the source, and `cut` and `release` commit what leaders propose. The other files add pauses, *drills* (test
//! failovers) and start points. An Add makes a topic a read-only *copy* of the source's topic, and a Remove fails it
//! over.
//!
//! The invariant: a cut or a release counts only from the present leader and for the newest association, so a late
//! proposal cannot remove newer records (rules.md#cut-is-a-record).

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
