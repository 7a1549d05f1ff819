//! PURE: the configs of a topic at Kafka. During the restore some are *borrowed*: set so that Kafka deletes, changes
//! and refuses nothing. Afterwards the topic gets those of the backup's source. A hosted Kafka limits what a topic may
//! have, so the restore sets a key only if the topic would have another value without that.

use std::collections::BTreeMap;

use common::config::ConfigSource;
use common::config::definition::split_list;
use common::config::tiering::belongs_to_site;
use common::config::topic::copying::{self, is_fence_size};
use common::config::topic::deleting::is_longer;
use common::config::topic::topic_config_def;
use common::metadata::image::ConfigMap;
use common::metadata::uncopied::UncopiedSettings;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use serde::{Deserialize, Serialize};

use super::backup::SavedTopic;

pub const RETENTION_MS: &str = "retention.ms";
pub const RETENTION_BYTES: &str = "retention.bytes";
pub const MIN_ISR: &str = "min.insync.replicas";
/// Kafka has it since version 3.6.
pub const BEHIND: &str = "message.timestamp.before.max.ms";
pub const POLICY: &str = "cleanup.policy";
pub const UNLIMITED: &str = "-1";
const AHEAD: &str = "message.timestamp.after.max.ms";
/// Kafka 3 uses it in place of a bound that has its default.
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const LARGEST_BATCH: &str = "max.message.bytes";
pub const LEAST_LAG: &str = "min.compaction.lag.ms";
const MOST_LAG: &str = "max.compaction.lag.ms";
const TOMBSTONES_MS: &str = "delete.retention.ms";
const ANY_TIME: &str = "9223372036854775807";
/// 292 years. Redpanda stores this in place of a longer time, and Kafka can add it to a date without an overflow.
const FOREVER_MS: i64 = 9_223_372_036_854;
const DEFAULT_BATCH_BYTES: i64 = 1_048_588;
/// The default of socket.request.max.bytes.
const ANY_BATCH_BYTES: i64 = 104_857_600;
/// While they are borrowed, Kafka deletes no record.
const KEEPING: [&str; 3] = [RETENTION_MS, RETENTION_BYTES, LEAST_LAG];

/// A key without a value goes back to Kafka's default.
pub type Changes = BTreeMap<String, Option<String>>;
/// For each key, the values to try. Kafka gets the first one that it accepts.
pub type Candidates = BTreeMap<String, Vec<Option<String>>>;

/// A topic's configs at the target.
#[derive(Clone, Debug, Default)]
pub struct Shown {
    /// Empty if Kafka does not tell them. A hosted Kafka may leave keys out.
    pub in_force: ConfigMap,
    /// Those that are set on the topic itself.
    pub own: ConfigMap,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Loan {
    pub borrowed: ConfigMap,
    /// What was in force for these keys before.
    pub replaced: ConfigMap,
    /// What the topic itself had for them.
    pub former: ConfigMap,
}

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
    // Redpanda's value for keeping tombstones, which Kafka refuses.
    if number(&copy, TOMBSTONES_MS).is_some_and(|ms| ms < 0) {
        copy.remove(TOMBSTONES_MS);
        copy.extend(is_compacted(&copy).then(|| (TOMBSTONES_MS.to_owned(), FOREVER_MS.to_string())));
    }
    copy
}

/// Whether both values have the same effect.
fn is_same(key: &str, one: Option<&String>, other: &str) -> bool {
    let is_forever = |value: &str| value.trim().parse().is_ok_and(|ms: i64| !(0..FOREVER_MS).contains(&ms));
    copying::is_same(key, one, other)
        || (key.ends_with(".ms") && one.is_some_and(|it| is_forever(it)) && is_forever(other))
}

pub fn number(configs: &ConfigMap, key: &str) -> Option<i64> {
    configs.get(key)?.trim().parse().ok()
}

pub fn is_compacted(configs: &ConfigMap) -> bool {
    configs.get(POLICY).is_some_and(|list| split_list(list).any(|word| word == "compact"))
}

pub fn deletes(configs: &ConfigMap) -> bool {
    configs.get(POLICY).is_none_or(|list| split_list(list).any(|word| word == "delete"))
}

/// Whether Kafka may compact the topic at any time.
pub fn is_cleaned(in_force: &ConfigMap) -> bool {
    is_compacted(in_force) && !is_same(LEAST_LAG, in_force.get(LEAST_LAG), ANY_TIME)
}

/// `None`: this key deletes nothing.
pub fn limit(configs: &ConfigMap, key: &str) -> Option<i64> {
    number(configs, key).filter(|limit| deletes(configs) && *limit >= 0)
}

/// The size of the largest batch that a topic with these configs takes.
pub fn largest_batch_bytes(in_force: &ConfigMap) -> usize {
    let largest = number(in_force, LARGEST_BATCH).unwrap_or(DEFAULT_BATCH_BYTES);
    usize::try_from(largest.min(number(in_force, "segment.bytes").unwrap_or(largest))).unwrap_or(0)
}

/// What the topic needs during the restore. It gets its final policy at once, because some targets never change that.
pub fn to_borrow(saved: &SavedTopic, in_force: &ConfigMap, replicas: i16) -> Candidates {
    let stays_compacted = is_compacted(&saved.configs);
    let mut needed = vec![
        (POLICY, saved.configs.get(POLICY).filter(|_| stays_compacted).map_or("delete", String::as_str)),
        (RETENTION_MS, UNLIMITED),
        (RETENTION_BYTES, UNLIMITED),
        (TIMESTAMP_TYPE, "CreateTime"),
        ("compression.type", "producer"),
        (BEHIND, ANY_TIME),
        (AHEAD, ANY_TIME),
    ];
    needed.extend(in_force.contains_key(DIFFERENCE).then_some((DIFFERENCE, ANY_TIME)));
    needed.extend([(LEAST_LAG, ANY_TIME), (MOST_LAG, ANY_TIME)].into_iter().filter(|_| stays_compacted));
    // Kafka 3 takes no write with acks=all if a topic has fewer replicas than it needs in sync.
    let fewest = replicas.to_string();
    needed.extend(
        (replicas > 0 && number(in_force, MIN_ISR) > Some(replicas.into())).then_some((MIN_ISR, &*fewest)),
    );
    needed.retain(|(key, value)| !is_same(key, in_force.get(*key), value));
    let mut candidates = Candidates::from_iter(
        needed.into_iter().map(|(key, value)| (key.to_owned(), vec![Some(value.to_owned())])),
    );

    // The source's limit may once have been higher than it is now, and only a small partition rules that out.
    let largest = saved.partitions.iter().map(|log| saved.written_bytes(log)).max().unwrap_or(0);
    let present = number(in_force, LARGEST_BATCH).unwrap_or(DEFAULT_BATCH_BYTES);
    let at_source = number(&saved.configs, LARGEST_BATCH).unwrap_or(DEFAULT_BATCH_BYTES);
    let may_be_larger = largest.saturating_mul(2) > present.max(at_source).unsigned_abs();
    let sizes = [may_be_larger.then_some(ANY_BATCH_BYTES.max(at_source)), Some(at_source)];
    let sizes = Vec::from_iter(sizes.into_iter().flatten().filter(|size| *size > present));
    if !sizes.is_empty() {
        candidates
            .insert(LARGEST_BATCH.to_owned(), sizes.iter().map(|size| Some(size.to_string())).collect());
    }
    candidates
}

/// Without this borrowed key, Kafka could lose or change records. Without another one, it only refuses or compacts some.
pub fn is_essential(key: &str) -> bool {
    [RETENTION_MS, RETENTION_BYTES, POLICY, TIMESTAMP_TYPE].contains(&key)
}

pub fn deleting_policy() -> ConfigMap {
    ConfigMap::from([(POLICY.to_owned(), "delete".to_owned())])
}

pub fn as_changes(values: &ConfigMap) -> Changes {
    values.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect()
}

impl Shown {
    /// `own` is the source of the values that are set on the resource itself.
    pub fn of(configs: Vec<DescribeConfigsResourceResult>, own: ConfigSource) -> Shown {
        let mut shown = Shown::default();
        for config in configs {
            let (key, value) = (config.name.to_string(), config.value.unwrap_or_default().to_string());
            shown.own.extend((config.config_source == own.code()).then(|| (key.clone(), value.clone())));
            shown.in_force.insert(key, value);
        }
        shown
    }
    /// Whether the topic has these changes, as far as Kafka shows their keys.
    pub fn has(&self, changes: &Changes) -> bool {
        changes.iter().all(|(key, value)| match value {
            Some(value) => !self.in_force.contains_key(key) || is_same(key, self.in_force.get(key), value),
            None => !self.own.contains_key(key),
        })
    }
}

impl Loan {
    /// Version 0.6.0 has borrowed these for each topic.
    pub fn of_release(former: ConfigMap, in_force: &ConfigMap) -> Loan {
        let mut borrowed = vec![
            (POLICY, "delete"),
            (RETENTION_MS, UNLIMITED),
            (RETENTION_BYTES, UNLIMITED),
            ("compression.type", "producer"),
            (TIMESTAMP_TYPE, "CreateTime"),
            (BEHIND, ANY_TIME),
            (AHEAD, ANY_TIME),
            (LARGEST_BATCH, "104857600"),
        ];
        borrowed.extend(in_force.contains_key(DIFFERENCE).then_some((DIFFERENCE, ANY_TIME)));
        let borrowed = borrowed.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Loan { borrowed, replaced: ConfigMap::new(), former }
    }

    /// `shown` is from before the change.
    pub fn extend(&mut self, more: &ConfigMap, shown: &Shown) {
        for (key, value) in more {
            if self.borrowed.insert(key.clone(), value.clone()).is_none() {
                self.replaced.extend(shown.in_force.get(key).map(|value| (key.clone(), value.clone())));
                self.former.extend(shown.own.get(key).map(|value| (key.clone(), value.clone())));
            }
        }
    }

    /// The needed values that somebody has changed, also those that the topic had without a loan. A higher limit for
    /// batches does no harm.
    pub fn taken_away(&self, at_source: &ConfigMap, in_force: &ConfigMap) -> ConfigMap {
        let mut needed =
            vec![(RETENTION_MS, UNLIMITED), (RETENTION_BYTES, UNLIMITED), (TIMESTAMP_TYPE, "CreateTime")];
        needed.extend((is_compacted(in_force) && !is_compacted(at_source)).then_some((POLICY, "delete")));
        let needed = needed.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut changed = ConfigMap::from_iter(needed.chain(self.borrowed.clone()));
        changed.retain(|key, value| {
            let is_raised = key == LARGEST_BATCH && number(in_force, key) > value.parse().ok();
            in_force.contains_key(key) && !is_same(key, in_force.get(key), value) && !is_raised
        });
        changed
    }

    /// The one change that ends the borrowing. The first value of each key is the wanted one.
    pub fn giving_back(&self, wanted: &ConfigMap, shown: &Shown) -> Candidates {
        let mut candidates = Candidates::new();
        for (key, value) in wanted.iter().filter(|(key, _)| !self.borrowed.contains_key(*key)) {
            // A target that does not show a key is taken to have the usual value.
            let usual = topic_config_def(key).and_then(|def| def.default).map(str::to_owned);
            let present = shown.in_force.get(key).or(usual.as_ref().filter(|_| !is_essential(key)));
            if !is_same(key, present, value) {
                candidates.insert(key.clone(), vec![Some(value.clone())]);
            }
        }
        for key in self.borrowed.keys() {
            let value = wanted.get(key).filter(|value| !is_same(key, self.replaced.get(key), value));
            let values =
                Vec::from_iter(value.cloned().map(Some).into_iter().chain([self.former.get(key).cloned()]));
            let is_set = values[0]
                .as_ref()
                .map_or(!shown.own.contains_key(key), |it| is_same(key, shown.own.get(key), it));
            candidates.extend((!is_set).then(|| (key.clone(), values)));
        }
        candidates
    }

    /// Whether Kafka would delete records that the source keeps, if the topic did not get the wanted value of this key.
    pub fn endangers_records(&self, key: &str, wanted: &ConfigMap, shown: &Shown) -> bool {
        let instead = if self.borrowed.contains_key(key) { &self.replaced } else { &shown.in_force };
        let is_limit = if is_about_compaction(key) {
            is_compacted(wanted)
        } else {
            KEEPING.contains(&key) && deletes(wanted)
        };
        let keeps_less = |wanted: &String| instead.get(key).is_none_or(|instead| is_longer(wanted, instead));
        key == POLICY || (is_limit && wanted.get(key).is_some_and(keeps_less))
    }
}

/// With a lower value, Kafka only removes replaced values and tombstones sooner.
pub fn is_about_compaction(key: &str) -> bool {
    [LEAST_LAG, TOMBSTONES_MS].contains(&key)
}

/// After a change of this key, Kafka could delete records.
pub fn keeps_records(key: &str) -> bool {
    KEEPING.contains(&key) || key == POLICY
}
