//! PURE: the controller's decisions. Each function takes the *image*, which is the cluster's metadata in memory, a
//! request, the time and random numbers. It returns metadata records and a response, and only replaying the records
//! changes an image. The *writer* in `quorum` calls these functions, and commits each result as one atomic *batch*.
//!
//! *Soft state* is only in a controller's memory. The *metadata level* is like Kafka's `metadata.version`. A *mirror*
//! copies topics from a *source* cluster, and a failover makes these *copies* writable.

pub mod acl;
pub mod activation;
pub mod broker;
pub mod channel;
pub mod config;
pub mod directories;
pub mod election;
pub mod fast_detection;
pub mod feature;
pub mod fewer_replicas;
pub mod founding;
pub mod hand_over;
pub mod health;
pub mod heartbeat;
mod internal_topics;
mod limits;
pub mod min_isr;
pub mod mirror;
pub mod moves;
pub mod partition;
pub mod partition_change;
pub mod partition_count;
pub mod placement;
pub mod pulses;
pub mod quorum_probe;
pub mod quota;
pub mod reassignment;
pub mod rebuild;
pub mod restore;
pub mod result;
pub mod safe_stop;
pub mod scram;
pub mod scram_import;
pub mod secrets;
pub mod settings;
pub mod tier;
pub mod topic;
mod topic_epochs;
pub mod unclean;
mod work;

pub use result::{ControlError, ControllerResult};
pub use settings::ControlSettings;

#[cfg(test)]
pub(crate) mod testing;
