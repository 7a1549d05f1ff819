//! PURE: whether pausing a mirror would stop any copying, and which leaders have yet to confirm the pause. An operator
//! pauses to protect the copy from changes at the source, and must know if that protection does not hold.

use common::mirror_state::MirrorState;
use protocol::mirror::describe_mirrors::DescribedMirror;

use crate::topics::partitions::DescribedPartition;

/// After a change of sides each cluster has a mirror. A pause of the old mirror protects nothing. In a drill the
/// controller refuses the pause, and tells the better reason.
pub fn require_copying(
    mirror: &str,
    head: &DescribedMirror,
    partitions: &[DescribedPartition],
) -> Result<(), String> {
    let all_writable = !partitions.is_empty() && partitions.iter().all(|one| one.writable);
    if all_writable && !head.patterns_active && head.drill.is_none() {
        return Err(format!(
            "mirror {mirror} copies nothing here, because its topics were failed over. Pause at the cluster that is \
             the copy"
        ));
    }
    Ok(())
}

/// An active pattern may find a topic later, so a mirror without a copy can still be paused.
pub fn has_copy(partitions: &[DescribedPartition]) -> bool {
    partitions.iter().any(|one| one.partition >= 0 && !one.writable)
}

pub fn protects_nothing(mirror: &str) -> String {
    format!("mirror {mirror} copies no topic now, so the pause protects no records")
}

/// The leader, if it may still copy. A FAILED or PREPARING partition can begin to copy at any time, so its leader has
/// to confirm too.
pub fn unconfirmed_leader(partition: &DescribedPartition) -> Option<i32> {
    let has_ended =
        partition.failover_accepted || partition.writable || partition.state == MirrorState::Stopped.name();
    partition.leader.filter(|_| partition.partition >= 0 && !has_ended && !partition.shows_pause())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mirror_that_can_copy_nothing_counts_as_failed_over() {
        let is_refused = |writable: &[bool], patterns_active| {
            let partition = |&writable: &bool| DescribedPartition { writable, ..Default::default() };
            let head = DescribedMirror { patterns_active, ..Default::default() };
            require_copying("dr", &head, &Vec::from_iter(writable.iter().map(partition))).is_err()
        };
        assert!(is_refused(&[true, true], false));
        assert!(!is_refused(&[true, true], true));
        assert!(!is_refused(&[true, false], false));
        assert!(!is_refused(&[], false));
    }

    #[test]
    fn a_writable_or_pending_topic_is_no_copy() {
        for (partition, writable, is_copy) in [(0, false, true), (0, true, false), (-1, false, false)] {
            assert_eq!(
                has_copy(&[DescribedPartition { partition, writable, ..Default::default() }]),
                is_copy
            );
        }
    }
}
