//! PURE: the stakes of topics that become copies. `add`, an undo and `failback` share them.

use common::ids::TopicId;
use common::mirror::loss::{LossKind, Losses};
use protocol::mirror::plan_mirror::PlannedTopic;

use crate::stakes::Stakes;

pub fn stakes(topics: &[PlannedTopic]) -> Stakes {
    let mut stakes = Stakes::default();
    stakes.planned = Losses::of_addition(topics, LossKind::Local);
    for topic in topics {
        let name = topic.name.as_str();
        stakes.fact(format!("topic {name} now has the id {}", TopicId(topic.topic_id)));
        // A leader of an older release tells no epoch. Then only the times show other records at the same offsets.
        for one in topic.partitions.iter().filter(|one| one.records_to_delete != 0 && one.last_epoch < 0) {
            let timed = one.cut.as_ref().filter(|cut| cut.oldest_ms >= 0);
            let times = timed.map(|cut| cut.oldest_ms..cut.newest_ms.saturating_add(1));
            stakes.loss(format!("times of the writes to {name}-{}", one.partition_index), times);
        }
    }
    stakes
}

#[cfg(test)]
mod tests {
    use protocol::mirror::cut_detail::CutDetail;
    use protocol::mirror::plan_mirror::{PlannedPartition, StricterConfig};

    use super::*;

    #[test]
    fn each_kind_of_loss_is_compared_for_each_partition() {
        let at = |ms| Some(CutDetail { oldest_ms: ms, newest_ms: ms, ..Default::default() });
        let shown = PlannedPartition {
            log_end_offset: 200,
            records_to_delete: 100,
            cut: at(7),
            older_records: 5,
            older_records_retained: 1,
            ..Default::default()
        };
        let compact = StricterConfig {
            name: "cleanup.policy".into(),
            old_value: "delete".into(),
            new_value: "compact".into(),
        };
        let of = |one| stakes(&[PlannedTopic { partitions: vec![one], ..Default::default() }]);
        for (now, is_covered) in [
            (shown.clone(), true),
            (PlannedPartition { older_records: 9, ..shown.clone() }, true),
            (PlannedPartition { older_records_retained: 2, ..shown.clone() }, false),
            (PlannedPartition { stricter_configs: vec![compact], ..shown.clone() }, false),
            (PlannedPartition { partition_index: 1, records_to_delete: 90, ..shown.clone() }, false),
            (PlannedPartition { log_end_offset: 201, ..shown.clone() }, false),
            (PlannedPartition { cut: at(8), ..shown.clone() }, false),
            (PlannedPartition { records_to_delete: -1, error_code: 6, ..shown.clone() }, false),
        ] {
            assert_eq!(of(now.clone()).require_within(&of(shown.clone())).is_ok(), is_covered, "{now:?}");
        }
    }
}
