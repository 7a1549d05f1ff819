//! The mirror APIs that a broker answers itself, and its part of the status. CreateMirror, AddTopicsToMirror,
//! RemoveTopicsFromMirror and LastMirroredOffsets go to the active controller.
//!
//! A *mirror* fills read-only *copies* of the topics of a *source* cluster, and a *failover* makes them writable. A
//! *cut* is a truncation. The *readiness check* tells operators whether a failover would work and what it would miss,
//! from *evidence*: how recently each background check has succeeded. A *reason* is a problem that the status shows.
//! The source of a *synchronous* mirror acknowledges writes only when the copy has them, and that duty is a *hold*. If
//! the sites lose contact, each may *claim* the right to go on at the *witness*, a bucket where only the first wins.

pub mod add_topics;
mod backup_coverage;
pub mod check_mirror_source;
pub mod confirm_copies;
pub mod controller_questions;
pub mod copy_contacts;
mod cuts;
pub mod describe_drain;
pub mod describe_mirrors;
pub mod drill;
pub mod evidence;
pub mod export_scram_credentials;
pub mod failback;
pub mod fetch_commits;
pub mod lifting;
pub mod list_mirrors;
pub mod list_open_transactions;
pub mod list_source_topics;
pub mod own_names;
mod past_retention;
pub mod plan_mirror;
pub mod preview_operation;
pub mod probes;
pub mod read_mirror_states;
pub mod resume;
mod source_groups;
mod standby_question;
mod storage_evidence;
pub mod tier;
mod transactions;
pub mod verify_mirror;
pub mod witness_status;
pub mod write_mirror_states;

use std::time::Duration;

use common::metadata::MetadataImage;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use protocol::StrBytes;

use crate::api::BrokerContext;
use broker_mirroring::coordinator::service::has_same_coordinators;
use broker_mirroring::plan::source_code;

const ELECTION_PATIENCE: Duration = Duration::from_secs(1);

/// Another broker can apply an election sooner than the elected coordinator does. A refusal would make its partitions
/// pause, just when a failover waits for them.
async fn await_elected_shards(broker: &BrokerContext) {
    let (applied, newest) = (broker.metadata.image(), broker.mirroring.cache.image());
    if !has_same_coordinators(&applied, &newest) {
        broker.metadata.wait_for(newest.offset, ELECTION_PATIENCE).await;
    }
}

fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

fn bootstrap_of(image: &MetadataImage, mirror: &str) -> Option<String> {
    let resource = ConfigResource { resource_type: ConfigResourceType::Mirror, name: mirror.into() };
    image.configs.get(&resource)?.get("bootstrap.servers").cloned()
}

fn warning_of(image: &MetadataImage, mirror: &str) -> Option<&'static str> {
    common::config::mirror::security_warning(image.config(ConfigResourceType::Mirror, mirror)?)
}
