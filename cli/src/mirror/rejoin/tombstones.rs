//! PURE: a cleaner drops a tombstone after `delete.retention.ms`. If a topic was no copy for longer, the source may
//! have deleted keys of which the log here never learns.

use std::collections::BTreeSet;

use protocol::mirror::plan_mirror::PlannedTopic;

use super::Rejoin;
use super::obstacles::{command, recopy};
use crate::words;

/// `flags` name the cluster.
pub(super) fn warning(rejoin: &Rejoin, planned: &[PlannedTopic], flags: &str, now_ms: i64) -> Option<String> {
    let is_overdue = |topic: &&PlannedTopic| {
        let stay_ms = topic.partitions.iter().map(|one| one.tombstones_stay_ms).filter(|ms| *ms >= 0).min();
        let since_ms = rejoin.failed_over_ms.get(topic.name.as_str());
        stay_ms.is_some_and(|stay_ms| since_ms.is_none_or(|since| now_ms.saturating_sub(*since) >= stay_ms))
    };
    let topics: BTreeSet<&str> = planned.iter().filter(is_overdue).map(|topic| topic.name.as_str()).collect();
    (!topics.is_empty()).then(|| {
        format!(
            "warning: deleted keys can come back in these compacted topics: {}. Their failover is older than \
             delete.retention.ms, or no history tells its time. So the source may have dropped tombstones that never \
             arrive here. When the copy has caught up, and before a switchover, compare both sides:\n  {}\n\
             If records are missing, save the logs here and copy them anew:\n  {}\n  {}",
            words::some_of(&topics),
            command(rejoin, "verify", flags, "").trim_end(),
            command(rejoin, "failover", flags, &words::topic_flag(&topics)),
            recopy(rejoin, flags, &topics)
        )
    })
}

#[cfg(test)]
mod tests {
    use protocol::messages::TopicName;
    use protocol::mirror::plan_mirror::PlannedPartition;

    use super::*;
    use crate::admin::text;
    use crate::mirror::rejoin::MayCut;

    #[test]
    fn a_failover_that_may_have_outlasted_the_tombstones_gets_a_warning() {
        // How long tombstones stay, and the time of the failover. It is now 1,000.
        for (tombstones_stay_ms, failed_over_ms, warns) in [
            (100, Some(901), false),
            (100, Some(900), true),
            (100, None, true),
            (-1, Some(0), false),
            (-1, None, false),
        ] {
            let partitions = vec![PlannedPartition { tombstones_stay_ms, ..Default::default() }];
            let planned = [PlannedTopic { name: TopicName(text("t")), partitions, ..Default::default() }];
            let mut rejoin = Rejoin::new("dr", vec!["t".to_owned()], MayCut::WhatTheSourceLacks);
            rejoin.failed_over_ms.extend(failed_over_ms.map(|at_ms| ("t".to_owned(), at_ms)));
            let told = warning(&rejoin, &planned, "--cluster paris", 1_000);
            assert_eq!(told.is_some(), warns, "{tombstones_stay_ms} {failed_over_ms:?}");
        }
    }
}
