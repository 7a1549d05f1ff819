//! PURE: the stakes of topics that become copies. `add`, an undo and `failback` share them.

use common::ids::TopicId;
use protocol::mirror::plan_mirror::PlannedTopic;

use super::gather::not_negative;
use crate::stakes::Stakes;

pub fn stakes(topics: &[PlannedTopic]) -> Stakes {
    let mut stakes = Stakes::default();
    for topic in topics {
        let name = topic.name.as_str();
        stakes.fact(format!("topic {name} now has the id {}", TopicId(topic.topic_id)));
        for one in &topic.partitions {
            let (partition, end) = (format!("{name}-{}", one.partition_index), one.log_end_offset);
            let offsets = not_negative(one.records_to_delete).map(|cut| end.saturating_sub(cut)..end);
            stakes.loss(format!("records to cut in {partition}"), offsets);
            if one.records_to_delete != 0 {
                // After another undo and another failover, other records can have the same offsets.
                let timed = one.cut.as_ref().filter(|cut| cut.oldest_ms >= 0);
                let times = timed.map(|cut| cut.oldest_ms..cut.newest_ms.saturating_add(1));
                stakes.loss(format!("times of the writes to {partition}"), times);
            }
            // The other older records may go at any moment, and their number grows with the source's retention.
            let retained = not_negative(one.older_records).map(|_| 0..one.older_records_retained);
            stakes.loss(format!("older records of {partition}"), retained);
            for config in &one.stricter_configs {
                stakes.fact(format!("the mirror would now delete more in {name}, by changing {config}"));
            }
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
            (PlannedPartition { records_to_delete: -1, ..shown.clone() }, false),
        ] {
            assert_eq!(of(now.clone()).require_within(&of(shown.clone())).is_ok(), is_covered, "{now:?}");
        }
    }
}
