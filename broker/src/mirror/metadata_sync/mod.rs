//! The refresh of a mirror: topics, partitions, configs, group offsets and ACLs brought in line with the source, by
//! the mirror's coordinator alone. The differences are computed by pure code.

pub mod access;
pub mod acls;
mod agreement;
pub mod checked;
pub mod configs;
pub mod coverage;
pub mod credentials;
pub mod defaults;
pub mod failed_changes;
pub mod findings;
mod first_listing;
mod gained_ids;
pub mod last_success;
pub mod offsets;
mod orphans;
pub mod outgrown;
mod per_image;
pub mod refresh;
mod remarks;
pub mod runner;
mod source_writes;
pub mod topics;
pub mod turns;
mod uncopied;
pub mod waiting;
pub mod writer_epochs;

/// How long a job waits until this broker's image has what the controller has committed for the job.
const APPLY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
