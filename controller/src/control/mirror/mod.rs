//! Mirrors: the desired state, and the facts that partition leaders have committed (docs/development/rules.md,
//! "Mirrored data" and "State and safety").

mod access;
pub mod acls;
pub mod before_add;
pub mod borrowed;
mod conflicts;
pub mod create;
mod credentials;
pub mod cut;
pub mod cut_limits;
pub mod delete;
pub mod deletions;
pub mod expiry;
pub mod fence;
pub mod history;
pub mod last_mirrored;
pub mod late;
pub mod mode;
pub mod new_topics;
pub mod operation;
pub mod overdue;
pub mod patterns;
pub mod propose;
pub mod release;
pub mod repeated;
pub mod report;
pub mod role;
pub mod source;
mod source_change;
pub mod source_fence;
pub mod start_points;
pub mod synchronous;
pub mod topics;
pub mod writer_epochs;

use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::TopicMirror;
use common::mirror_state::REMOVED_SUFFIX;
use protocol::error_code::ErrorCode;

use super::ControlError;
use super::result::refuse;
use super::topic::{MAX_TOPIC_NAME_LENGTH, has_legal_characters};

/// Whether the partition's newest association is released.
pub fn is_released(partition: &PartitionImage, mirror: &TopicMirror) -> bool {
    partition.mirror.release.as_ref().is_some_and(|release| release.association == mirror.association)
}

/// An ordinary topic, or one whose newest association is released in every partition (rules.md#add-and-remove).
pub fn every_partition_writable(topic: &TopicImage) -> bool {
    match &topic.mirror {
        None => true,
        Some(mirror) => topic.partitions.iter().all(|partition| is_released(partition, mirror)),
    }
}

/// The rules for mirror names.
pub fn validate_mirror_name(name: Option<&str>) -> Result<&str, ControlError> {
    let invalid = |reason: &str| refuse(ErrorCode::InvalidMirrorName, reason);
    match name {
        None | Some("") => invalid("a mirror needs a name"),
        Some("." | "..") => invalid("a mirror name is neither '.' nor '..'"),
        Some(name) if name.len() > MAX_TOPIC_NAME_LENGTH => {
            invalid(&format!("a mirror name has at most {MAX_TOPIC_NAME_LENGTH} characters"))
        }
        Some(name) if !has_legal_characters(name) => {
            invalid("a mirror name consists of ASCII letters, digits, '.', '_' and '-'")
        }
        Some(name) if name.ends_with(REMOVED_SUFFIX) => {
            invalid(&format!("a mirror name does not end in '{REMOVED_SUFFIX}'"))
        }
        Some(name) => Ok(name),
    }
}
