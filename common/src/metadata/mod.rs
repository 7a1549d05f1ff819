//! The metadata log: records, their bytes, and the image that replaying them gives.
//!
//! `acls`, `broker_keys`, `brokers`, `configs`, `features`, `mirrors`, `producer_ids`, `quotas`, `scram` and
//! `topics` are the aspects of the image.
//! Each holds its types, a function for each of its records, and `restate`, which gives the records of a snapshot.

pub mod access;
mod acls;
pub mod borrowed;
pub mod broker_keys;
mod brokers;
pub mod codec;
pub mod commands;
mod configs;
pub mod deleted_here;
pub mod deletions;
pub mod delta;
pub mod detachment;
pub mod failover_reports;
pub mod features;
pub mod fence_orders;
pub mod fences;
mod fields;
pub mod first_release;
pub mod high_epochs;
pub mod image;
pub mod impairments;
pub mod lineage;
pub mod local_changes;
pub mod min_isr;
pub mod mirror_mode;
mod mirrors;
pub mod moves;
pub mod operations;
pub mod orphans;
pub mod pairs;
mod producer_ids;
pub mod pushes;
pub mod quotas;
pub mod rebuilt;
pub mod record;
mod replay;
pub mod roles;
pub mod scram;
pub mod setting_gaps;
pub mod settlements;
pub mod snapshot;
pub mod source_ids;
pub mod start_points;
pub mod synchronous;
pub mod tier;
mod topics;
pub mod uncopied;
pub mod witness;
pub mod writer_epochs;

pub use delta::MetadataDelta;
pub use image::MetadataImage;
pub use lineage::History;
pub use local_changes::LocalChanges;
pub use record::{MetadataBatch, MetadataRecord};
pub use replay::ApplyError;

/// A broker decodes no larger message of its subscription. Brokers of version 0.1 have this limit too, so a controller
/// must never send more.
pub const SUBSCRIPTION_MESSAGE_BYTES: usize = 16 << 20;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;
