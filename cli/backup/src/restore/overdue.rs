//! PURE: the records that the source's retention would delete before anybody can read them, and what keeps them.

use common::metadata::image::ConfigMap;
use common::words::total_if_known;

use super::backup::{Ages, SavedPartition, SavedTopic};
use super::configs::{RETENTION_BYTES, RETENTION_MS, limit, number};

/// Such records stay for so long after the restore.
pub const GRACE_MS: i64 = 3 * 24 * 3_600_000;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Overdue {
    /// Those that Kafka would delete at once. `None`: not known.
    pub offsets: Option<i64>,
    pub raises_age: bool,
    pub lifts_size: bool,
}

impl Overdue {
    /// `ages` has an entry for each partition.
    pub fn of(topic: &SavedTopic, ages: &[Ages]) -> Overdue {
        let fitting_from = |log: &SavedPartition| {
            let most_bytes = limit(&topic.configs, RETENTION_BYTES).map_or(u64::MAX, i64::unsigned_abs);
            let surplus = log.size_bytes.saturating_sub(most_bytes) as f64 / log.size_bytes.max(1) as f64;
            log.start() + ((log.end() - log.start()) as f64 * surplus) as i64
        };
        let logs = || topic.partitions.iter().zip(ages);
        let below = |from: fn(&Ages) -> Option<i64>| {
            total_if_known(logs().map(|(log, ages)| Some(from(ages)?.max(fitting_from(log)) - log.start())))
        };
        let is_most = |offsets: Option<i64>| offsets.is_none_or(|offsets| offsets > topic.offsets() / 2);
        let is_unread = logs().any(|(log, ages)| {
            let lasting_from = ages.lasting_from.unwrap_or(log.end()).max(fitting_from(log));
            log.group_offsets.iter().any(|offset| *offset < lasting_from)
        });
        // Without a group, nothing tells what the applications have read.
        let has_no_group = logs().all(|(log, _)| log.group_offsets.is_empty());
        let offsets = below(|ages| ages.young_from);
        let keeps =
            is_unread || is_most(offsets) || (has_no_group && is_most(below(|ages| ages.lasting_from)));
        Overdue {
            offsets,
            raises_age: keeps && logs().any(|(log, ages)| ages.lasting_from != Some(log.start())),
            lifts_size: keeps && logs().any(|(log, _)| fitting_from(log) > log.start()),
        }
    }
}

/// Kafka deletes segments in their order, so the age of a log's first batch protects the whole log.
pub fn raised_retention_ms(configs: &ConfigMap, first_batch_ms: i64, now_ms: i64) -> i64 {
    let needed_ms = now_ms.saturating_sub(first_batch_ms).saturating_add(GRACE_MS);
    needed_ms.max(number(configs, RETENTION_MS).unwrap_or(0))
}
