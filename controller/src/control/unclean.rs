//! Elections where no safe replica is left (rules.md#loss-is-compared).
//!
//! Brokers tell how far their replicas of a partition without a leader go, as after the cuts that they missed. The
//! partition is given to the replica that has most: at once, when everybody who may have the newest records has told,
//! else after a moment. Without `unclean.leader.election.enable` it waits for its eligible replicas, and where there
//! are none for its last leader, as in Kafka.

use std::collections::BTreeMap;

use common::ids::*;
use common::metadata::record::PartitionRegistration;
use common::metadata::{MetadataImage, MetadataRecord};

use super::broker::{Sender, check_broker_epoch};
use super::partition_change::PartitionChangeBuilder;
use super::result::ControlError;
use super::settings::{ControlSettings, is_active_replica};

/// So long others are waited for, from the first broker that told.
pub const PATIENCE_MS: u64 = 5_000;

/// How far a replica goes. The order is that of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The leader epoch of its last batch; -1: it has none.
    pub batch_epoch: LeaderEpoch,
    pub log_end: Offset,
}

/// One replica's log, as its broker tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToldLog {
    pub end: LogEnd,
    pub log_start: Offset,
    /// Where its newest epochs begin, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The log that was there is gone: this one was made in its place, and is empty.
    pub is_new: bool,
}

impl ToldLog {
    fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.epochs.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map(|index| self.epochs[index].0)
    }

    /// Whether it has everything of a log that ends there. Two logs that have an offset under the same epoch are equal
    /// up to it, since a leader writes under its epoch only behind what it has.
    fn holds(&self, other: LogEnd) -> bool {
        if other.log_end > self.end.log_end || other.batch_epoch > self.end.batch_epoch {
            return false;
        }
        // What is deleted from the beginning of a log was committed.
        let is_deleted_here = other.log_end <= self.log_start;
        is_deleted_here || self.epoch_at(other.log_end.plus(-1)) == Some(other.batch_epoch)
    }
}

/// What a broker tells of one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToldLogEnd {
    pub id: TopicIdPartition,
    /// The partition's, since which it has no leader.
    pub leader_epoch: LeaderEpoch,
    pub log: ToldLog,
}

#[derive(Debug)]
struct Told {
    broker_epoch: BrokerEpoch,
    leader_epoch: LeaderEpoch,
    log: ToldLog,
}

#[derive(Debug)]
struct Leaderless {
    since_ms: u64,
    told: BTreeMap<BrokerId, Told>,
}

/// Soft state of the active controller: brokers tell again every second, until there is a leader.
#[derive(Debug, Default)]
pub struct LogEnds {
    partitions: BTreeMap<TopicIdPartition, Leaderless>,
}

impl LogEnds {
    /// Another controller may have elected meanwhile.
    pub fn restart(&mut self) {
        self.partitions.clear();
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub fn take(
        &mut self,
        image: &MetadataImage,
        sender: Sender,
        told: &[ToldLogEnd],
        now_ms: u64,
    ) -> Result<(), ControlError> {
        check_broker_epoch(image, sender)?;
        for ToldLogEnd { id, leader_epoch, log } in told {
            let leaderless =
                image.partition(*id).is_some_and(|partition| partition.registration.leader.is_none());
            if leaderless {
                let (broker_epoch, leader_epoch) = (sender.broker_epoch, *leader_epoch);
                let told = Told { broker_epoch, leader_epoch, log: log.clone() };
                let partition = self.partitions.entry(*id);
                let partition =
                    partition.or_insert_with(|| Leaderless { since_ms: now_ms, told: BTreeMap::new() });
                partition.told.insert(sender.broker_id, told);
            }
        }
        Ok(())
    }

    /// Leaders for the partitions whose time has come.
    pub fn elect(
        &mut self,
        image: &MetadataImage,
        settings: &ControlSettings,
        now_ms: u64,
    ) -> Vec<MetadataRecord> {
        self.partitions.retain(|id, _| {
            image.partition(*id).is_some_and(|partition| partition.registration.leader.is_none())
        });
        let records = self.partitions.iter().filter_map(|(id, leaderless)| {
            let (topic, partition) = (image.topic_by_id(id.topic_id)?, image.partition(*id)?);
            let registration = &partition.registration;
            let waiting = Waiting {
                may_lose: settings.unclean_leader_election(image, &topic.name),
                has_waited: now_ms.saturating_sub(leaderless.since_ms) >= PATIENCE_MS,
                eligible_may_return: eligible_may_return(image, registration),
            };
            let leader = choose(registration, &replicas(image, registration, leaderless), waiting)?;
            let may_lead = |candidate: BrokerId| is_active_replica(image, registration, candidate);
            let min_isr = settings.min_insync_replicas(image, &topic.name);
            let builder = PartitionChangeBuilder::new(registration, min_isr, &may_lead);
            let change = builder.newest(Some(leader)).build()?;
            Some(MetadataRecord::PartitionChange { topic_id: id.topic_id, partition: id.partition, change })
        });
        records.collect()
    }

    /// The one that has most of those that have told: for an operator who will not wait.
    pub fn newest(&self, image: &MetadataImage, id: TopicIdPartition) -> Option<BrokerId> {
        let (registration, leaderless) = (&image.partition(id)?.registration, self.partitions.get(&id)?);
        let waiting = Waiting { may_lose: true, has_waited: true, eligible_may_return: false };
        choose(registration, &replicas(image, registration, leaderless), waiting)
    }
}

/// A replica of the ELR is away. It has everything that was committed, unless it comes back from an unclean stop.
fn eligible_may_return(image: &MetadataImage, registration: &PartitionRegistration) -> bool {
    let may_return =
        |id: &BrokerId| image.brokers.contains_key(id) && image.has_replica_directory(registration, *id);
    registration.elr.iter().any(may_return)
}

/// Replicas that may lead, with what they have told under their present registration.
fn replicas<'a>(
    image: &MetadataImage,
    registration: &PartitionRegistration,
    leaderless: &'a Leaderless,
) -> Vec<(BrokerId, Option<&'a ToldLog>)> {
    let end_of = |replica: BrokerId| {
        let told = leaderless.told.get(&replica)?;
        let registered = image.brokers.get(&replica)?.broker_epoch;
        let is_current = told.broker_epoch == registered && told.leader_epoch == registration.leader_epoch;
        is_current.then_some(&told.log)
    };
    let active =
        registration.replicas.iter().filter(|replica| is_active_replica(image, registration, **replica));
    active.map(|replica| (*replica, end_of(*replica))).collect()
}

/// How long the choice can wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// `unclean.leader.election.enable`, or an operator's word: rather a loss than no leader.
    pub may_lose: bool,
    pub has_waited: bool,
    /// A replica that may be safe is away.
    pub eligible_may_return: bool,
}

/// PURE. The next leader, None: not yet. `replicas`: those that could lead, with what they have told.
pub fn choose(
    registration: &PartitionRegistration,
    replicas: &[(BrokerId, Option<&ToldLog>)],
    waiting: Waiting,
) -> Option<BrokerId> {
    let told: Vec<(BrokerId, &ToldLog)> =
        replicas.iter().filter_map(|(replica, log)| Some((*replica, (*log)?))).collect();
    let has_told = |replica: &BrokerId| told.iter().any(|(other, _)| other == replica);
    // In sync, or eligible, when the last leadership ended: each had all that was committed.
    let may_have_newest = || registration.elr.iter().chain(&registration.last_known_elr);
    let all_told = may_have_newest().all(has_told) && replicas.iter().all(|(replica, _)| has_told(replica));
    let last_leader = registration.last_known_elr.first();
    let loses_knowingly = waiting.has_waited && waiting.may_lose;
    let last_leader_will_do = !waiting.eligible_may_return && last_leader.is_some_and(has_told);
    let goes_on = loses_knowingly || (waiting.has_waited && last_leader_will_do);
    if !all_told && !goes_on {
        return None;
    }
    let was_in_sync = |replica: &BrokerId| may_have_newest().any(|member| member == replica);
    // A replica that was away may hold a newer epoch with records that were never committed. On a copy, the epochs are
    // even another cluster's. So the replicas that were in sync decide which lineage counts. If another replica has
    // that whole lineage and more, it may have kept records that they lost in a power or disk failure.
    let lineage = told.iter().filter(|(replica, _)| was_in_sync(replica)).map(|(_, log)| log.end).max();
    let counts = |(replica, log): &&(BrokerId, &ToldLog)| {
        was_in_sync(replica) || lineage.is_none_or(|newest| log.holds(newest))
    };
    let most = told.iter().filter(counts).map(|(_, log)| log.end).max()?;
    let with_most: Vec<&(BrokerId, &ToldLog)> =
        told.iter().filter(counts).filter(|(_, log)| log.end == most).collect();
    // A log that is gone says nothing of what was in it: another replica may have that, and would be emptied.
    let is_guess = with_most.iter().any(|(_, log)| log.is_new) && !registration.replicas.iter().all(has_told);
    if is_guess && !loses_knowingly {
        return None;
    }
    let has_most = |replica: &BrokerId| with_most.iter().any(|(other, _)| other == replica);
    last_leader
        .filter(|leader| has_most(leader))
        .copied()
        .or_else(|| registration.replicas.iter().copied().find(has_most))
}

#[cfg(test)]
#[path = "unclean_tests.rs"]
mod tests;
