//! Pauses the mirrors of a cluster that was rebuilt from a backup in the bucket, and fails their running operations.
//! The backup may be older than a failover, and the lost cluster may still run (rules.md#rebuilt-claims-nothing).

use common::config::mirror::synchronous::mode_of;
use common::metadata::mirror_mode::{MirrorMode, Pause};
use common::metadata::operations::{MirrorOperation, State};
use common::metadata::roles::SiteRole;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::rebuilt::awaits_sync_mode;

use super::history::{self, Asker};
use super::lookup::replayed;
use super::operation::store::store;
use super::separation::{forget_requests, mark_after_upgrade};

/// These records belong in the first image of the new quorum, so no broker acts without them. `image` is the point's,
/// with the record `Rebuilt`.
pub fn quiet(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    // Each of the first three steps can change the mode of a mirror.
    let after = |records: &[MetadataRecord]| replayed(image, records).unwrap_or_else(|| image.clone());
    let mut records = fail_operations(image, wall_ms);
    // The pauses can push the entry out of the history that marks a clone below level 5.
    records.extend(mark_after_upgrade(&after(&records)));
    records.extend(pause_mirrors(&after(&records), wall_ms));
    records.extend(forget_requests(image));
    // The point may be of a cluster that was itself rebuilt.
    let affirmed = image.roles.own.values().filter(|role| role.is_affirmed);
    records.extend(affirmed.map(|role| SiteRole { is_affirmed: false, ..SiteRole::clone(role) }.record()));
    records
}

fn fail_operations(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let reason = Reason::new(ReasonCode::Paused, "this cluster was rebuilt from a restore point");
    let mut records = Vec::new();
    for running in image.operations.running() {
        let mut operation = MirrorOperation::clone(running);
        (operation.progress.state, operation.progress.reason) = (State::Failed, Some(reason.described()));
        operation.progress.error_code = protocol::ErrorCode::InvalidRequest.code();
        records.extend(store(image, &mut operation, wall_ms));
    }
    records
}

fn pause_mirrors(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let asker = Asker { principal: "(controller)".to_owned(), ..Asker::default() };
    let pause = Some(Pause { since_ms: wall_ms, until_ms: None, is_of_rebuild: true });
    let mut records = Vec::new();
    for (name, mirror) in &image.mirrors {
        let mut mode = MirrorMode { pause, overdue: None, ..mirror.mode.clone() };
        if !awaits_sync_mode(image, name) {
            mode.dropped_sync_mode = mode_of(image, name);
        }
        records.push(MetadataRecord::MirrorMode { name: name.clone(), mode });
        records.push(history::done(
            image,
            &asker,
            wall_ms,
            name,
            "pause",
            "by a rebuild from a restore point",
        ));
    }
    history::renumber(image, &mut records);
    records
}
