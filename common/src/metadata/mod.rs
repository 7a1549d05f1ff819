//! The metadata log: records, their bytes, and the *image*, the cluster's metadata in memory that replaying them gives.
//! Most files hold one aspect of the image: its types, a function for each of its records, and `restate`, which gives
//! the records of a snapshot. The controller decides what is written. A *level* is a version of the metadata format,
//! and `fields!` and `codes!` give a type its bytes, with `@N` before what exists since level N.
//!
//! A *mirror* copies topics from another cluster, its *source*, into read-only *copies* in this cluster ("here"). One
//! broker, its *coordinator*, also copies configs, group offsets and ACLs. An *association* is one period in which a
//! topic belongs to a mirror. A *failover* makes the copies writable: a *cut* truncates a partition on all replicas,
//! and a *release* lets it accept writes. An *undo* takes a failover back, and a *drill* is a failover for a test. In a
//! *failback* the old source becomes the copy, and a *switchover* is a planned exchange of both roles without loss. A
//! *fence* makes a source refuse writes to a topic. A *restore point* is a backup of the cluster in a bucket.

pub mod access;
pub mod acls;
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
pub mod drill_writes;
pub mod failover_reports;
pub mod features;
pub mod fence_orders;
pub mod fences;
mod fields;
pub mod first_release;
pub mod floor;
pub mod high_epochs;
pub mod image;
pub mod impairments;
pub mod lineage;
pub mod local_changes;
pub mod loss_kinds;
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
pub mod silent_brokers;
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
