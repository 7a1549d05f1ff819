//! Reads the two cluster-wide configs behind `kagami broker drain` and `balance`: the brokers that get no new replicas
//! because they are being emptied, and the throttle for replicas that a reassignment adds (ADR 100).

use std::collections::BTreeSet;

use super::MetadataImage;
use super::record::BrokerRegistration;
use super::record::ConfigResourceType;
use crate::ids::{BrokerId, TopicIdPartition};

pub const DRAINED_BROKERS: &str = "drained.brokers";
pub const REASSIGNMENT_RATE: &str = "reassignment.throttled.rate";

/// The value of `drained.brokers`. The controller refuses an item that is no id.
pub fn broker_ids(list: &str) -> BTreeSet<i32> {
    list.split(',').filter_map(|item| item.trim().parse().ok()).collect()
}

impl MetadataImage {
    fn cluster_config(&self, key: &str) -> Option<&str> {
        self.config(ConfigResourceType::Broker, "")?.get(key).map(String::as_str)
    }

    /// New partitions are not placed on these brokers.
    pub fn drained_brokers(&self) -> BTreeSet<i32> {
        broker_ids(self.cluster_config(DRAINED_BROKERS).unwrap_or_default())
    }

    /// The brokers that can get new replicas, also while they are stopped.
    pub fn undrained_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        let drained = self.drained_brokers();
        self.brokers.iter().filter(move |(id, _)| !drained.contains(&id.0)).map(|(_, broker)| &**broker)
    }

    /// In bytes a second.
    pub fn reassignment_rate(&self) -> Option<i64> {
        self.cluster_config(REASSIGNMENT_RATE)?.trim().parse().ok()
    }

    /// The throttle of a replica. It has one only while a reassignment adds it.
    pub fn rate_of_new_replica(&self, id: TopicIdPartition, broker: BrokerId) -> Option<i64> {
        let is_new = self.partition(id)?.registration.adding_replicas.contains(&broker);
        if is_new { self.reassignment_rate() } else { None }
    }
}
