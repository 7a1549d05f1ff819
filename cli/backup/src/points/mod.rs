//! What the *restore points* of a backup say. Each is the backup of one moment.
//!
//! `reading` walks through the `history` of the points, and reads the `acceptances`. The `judge` then tells the
//! *incidents*: topics that were wiped or deleted (ADR 176).
//!
//! The invariant: `kagami backup`, `restore` and `revert` have one judge, so they cannot disagree about a backup.

pub mod acceptances;
pub mod failures;
pub mod history;
pub mod judge;
pub mod reading;

use common::config::mirror::start::since_epoch_ms;
use common::metadata::image::TopicImage;
use common::metadata::min_isr::COORDINATOR_TOPICS;
use common::names::{DRILL_TOPIC_PREFIX, MIRROR_COMMITS_PREFIX, is_valid_topic_name};

/// Only a backup of `kagami backup run` has a mirror of this name.
pub const MIRROR: &str = "backup-run";

pub fn is_restorable(name: &str) -> bool {
    let is_internal = COORDINATOR_TOPICS.contains(&name)
        || [MIRROR_COMMITS_PREFIX, DRILL_TOPIC_PREFIX].iter().any(|prefix| name.starts_with(prefix));
    is_valid_topic_name(name) && !is_internal
}

/// Version 0.7.0 has set a copy aside as a topic, such as `orders-until-2027-01-04T03-00-12.204Z`. This gives the
/// topic's own name, and that time.
pub fn set_aside_by_name(topic: &TopicImage) -> Option<(&str, i64)> {
    let (name, time) = topic.name.rsplit_once("-until-").filter(|_| topic.mirror.is_none())?;
    let (day, time) = time.split_once('T')?;
    Some((name, since_epoch_ms(&format!("{day}T{}", time.replace('-', ":")))?))
}
