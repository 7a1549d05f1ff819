//! Adds a broker's new restore point to the list in the metadata, and drops points that have left the restore window.
//! `kagami backup run` drops its points itself, and holds topics beyond them.

use std::sync::Arc;

use common::ids::{MetadataOffset, TopicId};
use common::metadata::tier::{HELD_LEVEL, HeldTopic, MOST_POINTS, NewPoint, RestorePoint};
use common::metadata::{History, MetadataImage, MetadataRecord};
use kagami_mirror::status::backup::is_judged_as_backup;
use protocol::error_code::ErrorCode;

use super::{Decided, outdated, owners};
use crate::control::mirror::history;
use crate::control::result::refuse;

/// So a wrong clock cannot drop all points at once.
const MOST_DROPPED: usize = 2;

pub fn list(image: &MetadataImage, new: &NewPoint, wall_ms: i64) -> Decided {
    let NewPoint { owner, offset, term, previous, window_ms, ref wiped } = *new;
    let (owner, points) = (owners::present(image, owner)?, &image.tiers.points);
    if points.back().is_some_and(|newest| (newest.offset, newest.term) == (offset, term)) {
        return Ok(Vec::new());
    }
    // A sweep judges by one point, and keeps only the points that its snapshot lists.
    if points.back().map(|newest| newest.offset) != previous || Some(offset) <= previous {
        return outdated(format!("the snapshot at {offset} does not list the newest restore point"));
    }
    if image.history(offset, term) != History::Shared {
        return outdated(format!("the snapshot at {offset} has another metadata history"));
    }
    // A backup may run only now and then, and copy a wipe at its start. So its points count from their successors.
    let has_backup = image.mirrors.keys().any(|mirror| is_judged_as_backup(image, mirror));
    let times_ms = points.iter().skip(usize::from(has_backup)).map(|point| point.listed_ms);
    // A point from the future would otherwise stay for ever.
    let is_outside = |time_ms: &i64| time_ms.abs_diff(wall_ms) > window_ms.unsigned_abs();
    let dropped = times_ms.take(MOST_DROPPED).take_while(is_outside).count();
    if points.len() - dropped >= MOST_POINTS {
        let why = format!(
            "at most {MOST_POINTS} restore points are listed. Raise remote.log.restore.interval.ms, or lower \
             remote.log.restore.window.ms"
        );
        return refuse(ErrorCode::PolicyViolation, why);
    }
    let point = RestorePoint { owner: owner.clone(), offset, term, listed_ms: wall_ms };
    let listed = MetadataRecord::RestorePoint { point, dropped: dropped as u8 };
    Ok([vec![listed], history::of_wipes(image, wall_ms, wiped)].concat())
}

fn at_held_level(image: &MetadataImage, record: MetadataRecord) -> Decided {
    if image.metadata_level() < HELD_LEVEL {
        return refuse(ErrorCode::UnsupportedVersion, format!("this needs metadata level {HELD_LEVEL}"));
    }
    Ok(vec![record])
}

pub fn hold(image: &MetadataImage, held: &Arc<HeldTopic>) -> Decided {
    at_held_level(image, MetadataRecord::HeldTopic { held: held.clone() })
}

pub fn release(image: &MetadataImage, point: MetadataOffset, topic_id: TopicId) -> Vec<MetadataRecord> {
    let is_held = image.tiers.held.contains_key(&(point, topic_id));
    Vec::from_iter(is_held.then_some(MetadataRecord::ReleasedTopic { point, topic_id }))
}

/// The newest listed point always stays, because the next one is compared with it.
pub fn expire(image: &MetadataImage, below: MetadataOffset) -> Decided {
    let Some(newest) = image.tiers.points.back() else { return Ok(Vec::new()) };
    at_held_level(image, MetadataRecord::ExpiredPoints { below: below.min(newest.offset) })
}
