//! PURE: the configs of a topic at Kafka. During the restore some are *borrowed*: set so that Kafka deletes, changes
//! and refuses nothing. Afterwards the topic gets those of the backup's source.

use std::collections::BTreeMap;

use common::config::definition::split_list;
use common::config::tiering::belongs_to_site;
use common::config::topic::copying::is_fence_size;
use common::metadata::image::ConfigMap;
use common::metadata::uncopied::UncopiedSettings;
use common::words::total_if_known;

use super::backup::{SavedPartition, SavedTopic};

pub const RETENTION_MS: &str = "retention.ms";
pub const RETENTION_BYTES: &str = "retention.bytes";
pub const MIN_ISR: &str = "min.insync.replicas";
/// Kafka has it since version 3.6.
pub const BEHIND: &str = "message.timestamp.before.max.ms";
const POLICY: &str = "cleanup.policy";
const LARGEST_BATCH: &str = "max.message.bytes";
/// Kafka 3 uses it in place of a bound that has its default.
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const ANY_TIME: &str = "9223372036854775807";
/// Overdue records stay for so long after the restore.
const GRACE_MS: i64 = 3 * 24 * 3_600_000;

/// With these values, Kafka deletes nothing, and neither changes nor refuses a batch.
const BORROWED: [(&str, &str); 8] = [
    (POLICY, "delete"),
    (RETENTION_MS, "-1"),
    (RETENTION_BYTES, "-1"),
    ("compression.type", "producer"),
    ("message.timestamp.type", "CreateTime"),
    (BEHIND, ANY_TIME),
    ("message.timestamp.after.max.ms", ANY_TIME),
    // The default of socket.request.max.bytes. The source's limit may once have been higher than it is now.
    (LARGEST_BATCH, "104857600"),
];

/// `copy` has the configs of the topic in the backup.
pub fn of_source(mut copy: ConfigMap, uncopied: Option<&UncopiedSettings>) -> ConfigMap {
    if let Some(uncopied) = uncopied {
        copy.extend(uncopied.inherited.clone());
        copy.extend(uncopied.own.clone());
    }
    copy.retain(|key, value| {
        // A throttle names the brokers of its own cluster.
        let is_local =
            belongs_to_site(key) || key.starts_with("mirror.") || key.ends_with(".throttled.replicas");
        !(is_local || (key == LARGEST_BATCH && is_fence_size(value)))
    });
    copy
}

/// `in_force` has the values that the topic has at Kafka, or would get there.
pub fn borrowed(in_force: &ConfigMap) -> ConfigMap {
    let difference = in_force.contains_key(DIFFERENCE).then_some((DIFFERENCE, ANY_TIME));
    BORROWED.into_iter().chain(difference).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

pub fn number(configs: &ConfigMap, key: &str) -> Option<i64> {
    configs.get(key)?.trim().parse().ok()
}

pub fn is_compacted(configs: &ConfigMap) -> bool {
    configs.get(POLICY).is_some_and(|list| split_list(list).any(|word| word == "compact"))
}

/// `None`: this key deletes nothing.
pub fn limit(configs: &ConfigMap, key: &str) -> Option<i64> {
    let deletes = configs.get(POLICY).is_none_or(|list| split_list(list).any(|word| word == "delete"));
    number(configs, key).filter(|limit| deletes && *limit >= 0)
}

/// The records that the source's retention would delete at once.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Overdue {
    /// `None`: not known.
    pub offsets: Option<i64>,
    pub raises_age: bool,
    pub lifts_size: bool,
}

impl Overdue {
    pub fn of(topic: &SavedTopic) -> Overdue {
        let fitting_from = |log: &SavedPartition| {
            let most_bytes = limit(&topic.configs, RETENTION_BYTES).map_or(u64::MAX, i64::unsigned_abs);
            let surplus = log.size_bytes.saturating_sub(most_bytes) as f64 / log.size_bytes.max(1) as f64;
            log.start() + ((log.end() - log.start()) as f64 * surplus) as i64
        };
        let kept_from = |log: &SavedPartition| log.young_from.map(|young| young.max(fitting_from(log)));
        let logs = &topic.partitions;
        let offsets = total_if_known(logs.iter().map(|log| Some(kept_from(log)? - log.start())));
        let is_unread =
            logs.iter().any(|log| log.group_offsets.iter().any(|offset| Some(*offset) < kept_from(log)));
        let keeps = is_unread || offsets.is_none_or(|offsets| offsets > topic.offsets() / 2);
        Overdue {
            offsets,
            raises_age: keeps && logs.iter().any(|log| log.young_from != Some(log.start())),
            lifts_size: keeps && logs.iter().any(|log| fitting_from(log) > log.start()),
        }
    }
}

/// Kafka deletes segments in their order, so the age of a log's first batch protects the whole log.
pub fn raised_retention_ms(configs: &ConfigMap, first_batch_ms: i64, now_ms: i64) -> i64 {
    let needed_ms = now_ms.saturating_sub(first_batch_ms).saturating_add(GRACE_MS);
    needed_ms.max(number(configs, RETENTION_MS).unwrap_or(0))
}

/// A key without a value goes back to Kafka's default.
pub type Changes = BTreeMap<String, Option<String>>;

/// The one change that ends the borrowing.
pub fn giving_back(wanted: &ConfigMap, borrowed: &ConfigMap, former: &ConfigMap) -> Changes {
    let only_borrowed = borrowed.keys().filter(|key| !wanted.contains_key(*key));
    let returned = only_borrowed.map(|key| (key.clone(), former.get(key).cloned()));
    wanted.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).chain(returned).collect()
}
