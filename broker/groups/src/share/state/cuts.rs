//! PURE: after a cut, other records get the offsets of the records that were cut. So a group has to forget what it has
//! finished above the cut (differences.md#groups).
//!
//! Each cut raises the partition's leader epoch. The leader epoch of a state therefore tells which cuts the state has
//! followed: the snapshot that raises this epoch also applies the cuts. A leader reads the state before it delivers,
//! so nothing has to happen at the time of the cut.

use common::metadata::image::PartitionImage;
use common::metadata::record::CutKind;
use protocol::share_state::{Snapshot, StateBatch};

/// The cuts that may have taken records, each as its leader epoch and the offset at which the log ended afterwards.
fn cuts_of(partition: &PartitionImage) -> impl Iterator<Item = (i32, i64)> {
    partition.mirror.cuts.iter().filter_map(|cut| {
        let end = match cut.kind {
            CutKind::Preparing | CutKind::Stopping => cut.offset,
            // The new leader keeps its whole log (ADR 13).
            CutKind::Loss => cut.log_end.unwrap_or(cut.offset),
            // This cut lies at or above the leader's log end (ADR 11).
            CutKind::Source => return None,
        };
        Some((cut.leader_epoch.0, end.0))
    })
}

pub fn epoch_of_newest_cut(partition: &PartitionImage) -> Option<i32> {
    cuts_of(partition).map(|(epoch, _)| epoch).max()
}

/// The state after all cuts that are newer than its leader epoch. That epoch stays as it is.
pub fn behind_cuts(state: &Snapshot, partition: &PartitionImage) -> Snapshot {
    let mut state = state.clone();
    let ends = cuts_of(partition).filter(|(epoch, _)| *epoch > state.leader_epoch).map(|(_, end)| end);
    // Without a start offset the group has not begun to read.
    let Some(end) = ends.min().filter(|_| state.start_offset >= 0) else { return state };
    state.start_offset = state.start_offset.min(end);
    state.batches.retain(|batch| batch.first_offset < end);
    let mut finished = 0;
    for batch in &mut state.batches {
        batch.last_offset = batch.last_offset.min(end - 1);
        if matches!(batch.delivery_state, StateBatch::ACKNOWLEDGED | StateBatch::ARCHIVED) {
            finished += batch.last_offset - batch.first_offset + 1;
        }
    }
    state.delivery_complete_count = i32::try_from(finished).unwrap_or(i32::MAX);
    state
}
