//! A running switchover or a synchronous mirror can cover all topics that match a pattern. This updates both when a
//! topic is created, deleted or failed over, in the same batch. So no leader ever sees a new topic without its write
//! fence, or without the order to wait for the copy (rules.md#patterns-are-covered).

use std::collections::BTreeSet;

use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::{MIRROR_NAME_CONFIG, REMOVED_SUFFIX};

use super::lookup::replayed;
use super::operation::joining_topics;
use super::synchronous::new_topics::{free_at_return, has_unconfirmable_topic, take_created, with_patterns};
use crate::control::settings::ControlSettings;

/// `image` is the image before the batch of `records`.
pub fn follow(
    image: &MetadataImage,
    settings: &ControlSettings,
    wall_ms: i64,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let (mut created, mut deletes, mut releasing) = (Vec::new(), false, BTreeSet::new());
    for record in records {
        match record {
            MetadataRecord::Topic { topic_id, .. } => created.push(*topic_id),
            MetadataRecord::RemoveTopic { .. } => deletes = true,
            MetadataRecord::Config { key, value: Some(value), .. } if key == MIRROR_NAME_CONFIG => {
                releasing.extend(value.strip_suffix(REMOVED_SUFFIX).map(Into::into));
            }
            _ => {}
        }
    }
    let changes_switchover =
        (deletes || !created.is_empty()) && joining_topics::fencing(image).next().is_some();
    let changes_hold = !created.is_empty() && !with_patterns(image).is_empty();
    let frees = !releasing.is_empty() && has_unconfirmable_topic(image);
    if !(changes_switchover || changes_hold || frees) {
        return Vec::new();
    }
    // The writer refuses records that do not fit.
    let Some(after) = replayed(image, records) else { return Vec::new() };
    let mut following = if changes_hold { take_created(&after, settings, &created) } else { Vec::new() };
    // A topic that a third cluster holds cannot move.
    if changes_switchover && let Some(held) = replayed(image, &[records, following.as_slice()].concat()) {
        following.extend(joining_topics::follow(image, &held, settings, wall_ms, &created));
    }
    if frees {
        following.extend(free_at_return(&after, &releasing));
    }
    following
}
