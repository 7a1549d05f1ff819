//! Elections where no safe replica is left (rules.md#loss-is-compared).
//!
//! Brokers tell how far their replicas of a partition without a leader go, as after the cuts that they missed. The
//! *witnesses* are the ELR and the last known ELR. Each had all committed records, and any may have lost some since.
//!
//! **When the controller may choose.** The last leader has told, and so has each witness that can still return. No
//! timer ends the wait for a broker that is away. If each best log of the witnesses is known to lack records, all
//! replicas must have told. Otherwise the controller waits a minute for a witness that runs, and only a moment for the
//! other running replicas. Where losses are allowed, all waiting ends after that moment.
//!
//! **Which log is best.** The logs of the witnesses count, and each other log that holds the best of them. Only
//! committed records are deleted, so a log that ends where another begins, or below, is out. Of the rest, the highest
//! last epoch wins, and then the highest end.

use std::collections::BTreeMap;

use common::ids::*;
use common::metadata::record::PartitionRegistration;
use common::metadata::{MetadataImage, MetadataRecord};

use super::broker::{Sender, check_broker_epoch};
use super::partition_change::PartitionChangeBuilder;
use super::result::ControlError;
use super::settings::{ControlSettings, is_active_replica};

/// So long the controller waits for replicas that it can do without, from the first broker that told.
pub const PATIENCE_MS: u64 = 5_000;
/// So long the controller waits for a witness whose broker runs. A broker that has refused its damaged log never tells,
/// and sets that log aside only when another broker leads.
const SILENCE_MS: u64 = 60_000;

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
    /// The broker knows that the log has lost records, or was made in the place of a lost log.
    pub is_new: bool,
}

impl ToldLog {
    fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.epochs.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map(|index| self.epochs[index].0)
    }

    fn is_empty(&self) -> bool {
        self.end.log_end <= self.log_start
    }

    /// Whether it has everything of the other log. Two logs that have an offset under the same epoch are equal up to
    /// it, since a leader writes under its epoch only behind what it has.
    fn holds(&self, other: &ToldLog) -> bool {
        let LogEnd { batch_epoch, log_end } = other.end;
        if log_end > self.end.log_end {
            return false;
        }
        // An empty log has no epoch to compare. A log that has lost records must not win by that.
        if other.is_new && (other.is_empty() || self.is_empty()) {
            return true;
        }
        // What is deleted from the beginning of a log was committed.
        let is_deleted_here = log_end <= self.log_start;
        // A broker tells only its newest epochs. A log that has lost records must not win by that either.
        let agrees = self.epoch_at(log_end.plus(-1)).map_or(other.is_new, |epoch| epoch == batch_epoch);
        batch_epoch <= self.end.batch_epoch && (is_deleted_here || agrees)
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
    /// Since when each silent replica has been silent without a break.
    silent_since_ms: BTreeMap<BrokerId, u64>,
}

impl Leaderless {
    fn new(since_ms: u64) -> Leaderless {
        Leaderless { since_ms, told: BTreeMap::new(), silent_since_ms: BTreeMap::new() }
    }

    /// Notes who is silent now. A broker that was away gets the whole time again.
    fn watch(
        &mut self,
        image: &MetadataImage,
        registration: &PartitionRegistration,
        now_ms: u64,
    ) -> Vec<(BrokerId, Standing<'_>)> {
        let mut standings = replicas(image, registration, &self.told);
        let before = std::mem::take(&mut self.silent_since_ms);
        for (replica, standing) in &mut standings {
            if *standing == Standing::Silent {
                let since_ms = before.get(&*replica).copied().unwrap_or(now_ms);
                self.silent_since_ms.insert(*replica, since_ms);
                if now_ms.saturating_sub(since_ms) >= SILENCE_MS {
                    *standing = Standing::Mute;
                }
            }
        }
        standings
    }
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
                let partition = self.partitions.entry(*id).or_insert_with(|| Leaderless::new(now_ms));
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
        let records = self.partitions.iter_mut().filter_map(|(id, leaderless)| {
            let (topic, partition) = (image.topic_by_id(id.topic_id)?, image.partition(*id)?);
            let registration = &partition.registration;
            let waiting = Waiting {
                may_lose: settings.unclean_leader_election(image, &topic.name),
                has_waited: now_ms.saturating_sub(leaderless.since_ms) >= PATIENCE_MS,
            };
            let leader = choose(registration, &leaderless.watch(image, registration, now_ms), waiting)?;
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
        let waiting = Waiting { may_lose: true, has_waited: true };
        choose(registration, &replicas(image, registration, &leaderless.told), waiting)
    }
}

/// What the controller knows of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing<'a> {
    /// It may lead, and has told under its present registration.
    Told(&'a ToldLog),
    /// It may lead, and has not told yet.
    Silent,
    /// It has been silent for `SILENCE_MS`.
    Mute,
    /// Its broker is fenced or stops. A broker that starts is fenced too.
    Away,
    /// Its broker is not registered, or runs without the replica's directory.
    Gone,
}

fn replicas<'a>(
    image: &MetadataImage,
    registration: &PartitionRegistration,
    told: &'a BTreeMap<BrokerId, Told>,
) -> Vec<(BrokerId, Standing<'a>)> {
    let standing = |replica: BrokerId| {
        let broker = image.brokers.get(&replica);
        let Some(broker) = broker.filter(|_| image.has_replica_directory(registration, replica)) else {
            return Standing::Gone;
        };
        if !broker.is_active() {
            return Standing::Away;
        }
        let told = told.get(&replica).filter(|told| {
            told.broker_epoch == broker.broker_epoch && told.leader_epoch == registration.leader_epoch
        });
        told.map_or(Standing::Silent, |told| Standing::Told(&told.log))
    };
    registration.replicas.iter().map(|replica| (*replica, standing(*replica))).collect()
}

/// How long the choice can wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Waiting {
    /// `unclean.leader.election.enable`, or an operator's word: rather a loss than no leader.
    may_lose: bool,
    has_waited: bool,
}

/// PURE. The next leader, None: not yet. `replicas`: all of them, in their order.
fn choose(
    registration: &PartitionRegistration,
    replicas: &[(BrokerId, Standing<'_>)],
    waiting: Waiting,
) -> Option<BrokerId> {
    let last_leader = registration.last_known_elr.first().copied();
    let is_witness = |replica: BrokerId| {
        registration.elr.contains(&replica) || registration.last_known_elr.contains(&replica)
    };
    let told = replicas.iter().filter_map(|&(replica, standing)| match standing {
        Standing::Told(log) => Some((replica, log)),
        _ => None,
    });
    let witnessed = best(told.clone().filter(|(replica, _)| is_witness(*replica)).collect());
    // A log that has lost records says nothing of how many there were. Any replica may have them, and would cut them.
    // But an equal log without a known loss vouches for that end. If no witness has told, nobody vouches.
    let needs_all = witnessed.iter().all(|(_, log)| log.is_new);
    let is_awaited = |&(replica, standing): &(BrokerId, Standing<'_>)| match standing {
        Standing::Told(_) => false,
        _ if needs_all || Some(replica) == last_leader => true,
        Standing::Silent => is_witness(replica) || !waiting.has_waited,
        Standing::Mute => false,
        Standing::Away => is_witness(replica),
        Standing::Gone => is_witness(replica) && !waiting.has_waited,
    };
    let loses_knowingly = waiting.may_lose && waiting.has_waited;
    if !loses_knowingly && replicas.iter().any(is_awaited) {
        return None;
    }
    // A replica that was away may hold a newer epoch with records that were never committed. On a copy, the epochs are
    // even another cluster's. So the witnesses decide which lineage counts. If another replica has that whole lineage
    // and more, it may have kept records that they lost in a power or disk failure.
    let counted = told.filter(|(replica, log)| {
        is_witness(*replica) || witnessed.iter().all(|(_, lineage)| log.holds(lineage))
    });
    let equals = best(counted.collect());
    let leader = equals.iter().find(|(replica, _)| Some(*replica) == last_leader).or(equals.first());
    leader.map(|(replica, _)| *replica)
}

/// The logs that go furthest.
fn best(mut logs: Vec<(BrokerId, &ToldLog)>) -> Vec<(BrokerId, &ToldLog)> {
    // A log that retention or DeleteRecords has emptied has no last epoch. But all offsets below its start are used.
    let deleted_to = logs.iter().map(|(_, log)| log.log_start).max();
    logs.retain(|(_, log)| Some(log.end.log_end) > deleted_to || Some(log.log_start) == deleted_to);
    let most = logs.iter().map(|(_, log)| log.end).max();
    logs.retain(|(_, log)| Some(log.end) == most);
    logs
}

#[cfg(test)]
#[path = "unclean_tests.rs"]
mod tests;
