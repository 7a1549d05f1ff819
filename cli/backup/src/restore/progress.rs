//! PURE: how far the restore of one topic has come, and which of its records Kafka will lack.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use common::metadata::image::ConfigMap;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::backup::{Gaps, SavedTopic};
use super::configs::{self, Loan, RETENTION_BYTES, RETENTION_MS};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    #[default]
    Copying,
    Copied,
    /// The topic has the source's configs, and applications may use it.
    Configured,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicState {
    /// At the target. `None`: the topic may not have the borrowed configs yet.
    pub id: Option<Uuid>,
    /// `None`: version 0.6.0 has begun the topic. It has only the next two fields in place of the later ones.
    pub loan: Option<Loan>,
    pub former: ConfigMap,
    /// What the bucket had of the topic when its restore began.
    pub offsets: i64,
    pub stage: Stage,
    /// Pads take the place of the fillers, which the topic's `cleanup.policy` does not allow.
    pub only_pads: bool,
    /// It is copied, and still has the configs under which Kafka deletes nothing.
    pub still_keeps_all: bool,
    /// Some run has found all its records equal to the backup.
    pub is_compared: bool,
    /// By partition: the offsets that the restore leaves out.
    pub lost: BTreeMap<i32, Gaps>,
    /// In these partitions, Kafka may have records that the bucket has lost since.
    pub beyond_bucket: BTreeSet<i32>,
    /// By group and partition: the offsets that were committed while the topic was empty.
    pub early_offsets: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The source's configs that Kafka has refused, each with its answer.
    pub refused: BTreeMap<String, String>,
    /// The keys of the retention that has been raised.
    pub raised: Vec<String>,
}

impl TopicState {
    pub fn new(saved: &SavedTopic) -> TopicState {
        let lost = (0..).zip(&saved.partitions).filter(|(_, log)| !log.absent.is_empty());
        let lost = lost.map(|(partition, log)| (partition, log.absent.clone())).collect();
        TopicState { lost, offsets: saved.offsets(), loan: Some(Loan::default()), ..TopicState::default() }
    }

    /// Adds what version 0.6.0 has not noted.
    pub fn adopt_from_release(&mut self, saved: &SavedTopic, in_force: &ConfigMap) {
        self.loan = Some(Loan::of_release(self.former.clone(), in_force));
        let is_raised = |key: &&str| {
            let (at_source, now) = (configs::limit(&saved.configs, key), configs::number(in_force, key));
            at_source.zip(now).is_some_and(|(at_source, now)| now < 0 || now > at_source)
        };
        self.raised =
            [RETENTION_MS, RETENTION_BYTES].into_iter().filter(is_raised).map(str::to_owned).collect();
    }

    pub fn must_keep_all(&self) -> bool {
        self.stage == Stage::Copying || self.still_keeps_all
    }

    pub fn lost_of(&self, partition: i32) -> Gaps {
        self.lost.get(&partition).cloned().unwrap_or_default()
    }

    /// The bucket may have changed since the last run. Each of the `windows` has the offsets that a partition was
    /// sending: those below have arrived, and those above were not sent.
    pub fn resume(&mut self, saved: &SavedTopic, windows: &[Range<i64>]) {
        for ((partition, log), window) in (0..).zip(&saved.partitions).zip(windows) {
            let window = if self.stage == Stage::Copying { window.clone() } else { i64::MAX..i64::MAX };
            // Version 0.6.0 has not noted what it left out.
            let is_unknown = self.loan.is_none();
            let earlier =
                if is_unknown { log.absent.clone() } else { self.lost_of(partition) }.within(0..window.end);
            if !earlier.covers(&log.absent.within(0..window.end))
                || (is_unknown && self.offsets != saved.offsets())
            {
                self.beyond_bucket.insert(partition);
            }
            self.lost.insert(partition, earlier.and(&log.absent.within(window.start..i64::MAX)));
        }
        self.lost.retain(|_, lost| !lost.is_empty());
    }
}
