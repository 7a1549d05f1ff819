//! What a seed does to the clusters, what their operator does, and how it all ends.

use common::config::mirror::synchronous::{MODE, TIMEOUT_MS, TOPICS as TOPICS_KEY};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::features::FLOOR_LEVEL;
use common::metadata::features::METADATA_FEATURE;
use common::metadata::record::*;
use common::mirror_state::{MIRROR_NAME_CONFIG, REMOVED_SUFFIX};
use protocol::mirror::synchronous::HoldAction;

use super::Situation;
use super::control::mirror_key;
use super::producers::{PRODUCERS, is_writable};
use super::scenes::Scene;
use super::shards::Shard;
use super::world::{BERLIN, MIRROR, Node, PARIS, SITES, TOPICS, World, other, partitions};
use crate::simulation::random::Random;

const WRITES: u32 = 300;
const MOST_PARTITIONS: usize = 2;
/// The place of the last image in which a site has no mode yet.
const BEFORE_MODE: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source,
    Copy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    LineDown,
    CutOff(Side),
    Election(Side),
    Restart(Side),
    UncleanElection(Side),
    Restore(Side),
    Deaf(Side),
    /// The leader of the shard gets no metadata for a while.
    DeafLeader(Side, Shard),
    /// The same at the source, and for a part of that time it finishes no transaction.
    Stalls(Shard),
    /// Two brokers of the source share the partitions and the transaction coordinators.
    Splits,
    /// The copy does not look at the hold for a while.
    Blind,
    Moves(Side, Shard),
    Loses(Side, Shard),
    NewPartition,
    NewTopic,
    Mode,
    ModeBecomes(&'static str),
    Topics,
    Timeout,
    Unsync(HoldAction),
    Failover,
    /// The source follows its copy although that has not failed over, and then takes the writes again.
    FalseFailback,
    Undo,
    Failback,
    SourceFailsOver,
    Switchover,
}

const FAULTS: [Fault; 27] = [
    Fault::Deaf(Side::Source),
    Fault::Deaf(Side::Copy),
    Fault::Loses(Side::Source, Shard::Transactions(0)),
    Fault::Loses(Side::Source, Shard::Groups),
    Fault::Loses(Side::Copy, Shard::Groups),
    Fault::Loses(Side::Copy, Shard::Journal),
    Fault::NewTopic,
    Fault::LineDown,
    Fault::CutOff(Side::Source),
    Fault::CutOff(Side::Copy),
    Fault::Election(Side::Source),
    Fault::Election(Side::Copy),
    Fault::Restart(Side::Source),
    Fault::Restart(Side::Copy),
    Fault::UncleanElection(Side::Source),
    Fault::UncleanElection(Side::Copy),
    Fault::Restore(Side::Source),
    Fault::Restore(Side::Copy),
    Fault::NewPartition,
    Fault::NewTopic,
    Fault::Mode,
    Fault::Topics,
    Fault::Timeout,
    Fault::Unsync(HoldAction::Lift),
    Fault::Unsync(HoldAction::Delete),
    Fault::Failover,
    Fault::FalseFailback,
];

/// Faults that matter only in a row. Each comes at most so many milliseconds after the fault before it.
pub type Row = &'static [(i64, Fault)];

const ROWS: [Row; 14] = [
    &[
        (1, Fault::DeafLeader(Side::Source, Shard::Transactions(0))),
        (300, Fault::Moves(Side::Source, Shard::Transactions(0))),
    ],
    &[
        (1, Fault::DeafLeader(Side::Source, Shard::Transactions(0))),
        (50, Fault::Moves(Side::Source, Shard::Groups)),
    ],
    &[(1, Fault::DeafLeader(Side::Copy, Shard::Journal)), (300, Fault::Moves(Side::Copy, Shard::Journal))],
    &[(1, Fault::Loses(Side::Copy, Shard::Journal))],
    &[
        (1, Fault::Deaf(Side::Source)),
        (100, Fault::Unsync(HoldAction::Lift)),
        (900, Fault::Election(Side::Source)),
    ],
    &[(1, Fault::LineDown), (300, Fault::Failover)],
    &[(1, Fault::LineDown), (50, Fault::Timeout), (50, Fault::Restore(Side::Source))],
    &[(1, Fault::Timeout), (120, Fault::Unsync(HoldAction::Lift))],
    &[(1, Fault::ModeBecomes("fallback")), (900, Fault::LineDown), (2_000, Fault::ModeBecomes("strict"))],
    &[(1, Fault::Election(Side::Copy)), (10, Fault::Failover)],
    &[(1, Fault::CutOff(Side::Source)), (200, Fault::Restart(Side::Source))],
    &[(1, Fault::CutOff(Side::Source)), (3_000, Fault::Election(Side::Source))],
    &[(1, Fault::CutOff(Side::Source)), (900, Fault::UncleanElection(Side::Source))],
    &[(1, Fault::CutOff(Side::Copy)), (900, Fault::UncleanElection(Side::Copy))],
];

const SWITCHOVERS: [Row; 4] = [
    &[(1, Fault::Switchover)],
    &[(1, Fault::Switchover), (500, Fault::Election(Side::Source)), (500, Fault::Election(Side::Copy))],
    &[(1, Fault::DeafLeader(Side::Source, Shard::Transactions(0))), (50, Fault::Switchover)],
    &[(1, Fault::Switchover), (6_000, Fault::LineDown), (300, Fault::Failover)],
];

/// The chances, in thousandths, that a step of a transaction is taken when it could be.
#[derive(Clone, Copy)]
pub struct Pace {
    pub begins: u32,
    pub ends: u32,
    pub offers: u32,
    pub markers: u32,
    /// That a fetch of the copy passes a marker. The first partition is never slow.
    pub copied_markers: u32,
    pub rounds: u32,
    pub sweeps: u32,
    pub settles: u32,
}

/// A seed has only some kinds of faults, so that these meet often. Chances are in thousandths.
pub struct Plan {
    pub brokers: i32,
    pub lost: u32,
    pub repeated: u32,
    pub slow: u32,
    pub writes: u32,
    pub producers: usize,
    /// With the producer's id, it gives the transaction version.
    pub first_version: i64,
    pub has_groups: bool,
    pub pace: Pace,
    pub blind_until_ms: i64,
    /// The site that copies, or that did so last.
    pub copy: usize,
    pub switches: bool,
    faults: Vec<Fault>,
    row: Row,
    /// How often the next fault is the row.
    rows: u32,
    topics: usize,
    pause_ms: i64,
    next_ms: i64,
    sequels: Vec<(i64, Fault)>,
    is_healing: bool,
}

impl Plan {
    pub fn new(random: &mut Random, scene: Option<&Scene>, switches: bool) -> Plan {
        let mut either = |one: u32, two: u32| if random.chance(500) { one } else { two };
        let (lost, repeated, slow) = (either(0, 50), either(0, 100), either(10, 150));
        let pace = Pace {
            begins: either(20, 200),
            ends: either(100, 1_000),
            offers: either(150, 600),
            markers: either(150, 900),
            copied_markers: either(200, 1_000),
            rounds: either(10, 100),
            sweeps: either(20, 200),
            settles: either(150, 600),
        };
        let (brokers, pause_ms) = (if random.chance(750) { 2 } else { 3 }, random.between(600, 2_000));
        let mut faults = Vec::from_iter((0..random.between(1, 5)).filter_map(|_| random.pick(&FAULTS)));
        faults.extend(random.chance(500).then_some(Fault::LineDown));
        let plan = Plan {
            brokers,
            lost,
            repeated,
            slow,
            writes: if random.chance(700) { WRITES } else { WRITES / 4 },
            producers: random.below(PRODUCERS + 2).min(PRODUCERS),
            first_version: random.between(1, 2),
            has_groups: random.chance(700),
            pace,
            blind_until_ms: 0,
            rows: 350,
            topics: 1 + random.below(TOPICS.len()),
            copy: BERLIN,
            switches,
            faults,
            row: ROWS[random.below(ROWS.len())],
            pause_ms,
            next_ms: 800,
            sequels: Vec::new(),
            is_healing: false,
        };
        if switches {
            let row = SWITCHOVERS[random.below(SWITCHOVERS.len())];
            return Plan { row, rows: 450, producers: plan.producers.max(1), ..plan };
        }
        let Some(&Scene { row, pace, topics, has_groups, pause_ms, .. }) = scene else { return plan };
        Plan {
            row,
            pace,
            topics,
            has_groups,
            pause_ms,
            rows: 1_000,
            brokers: 2,
            producers: PRODUCERS,
            ..plan
        }
    }
}

pub fn is_copy(image: &MetadataImage, id: TopicId) -> bool {
    image.topic_by_id(id).is_some_and(|topic| topic.is_copy_in(MIRROR))
}

fn mirror_name(topic: &str, value: String) -> MetadataRecord {
    let resource = ConfigResource { resource_type: ConfigResourceType::Topic, name: topic.into() };
    MetadataRecord::Config { resource, key: MIRROR_NAME_CONFIG.to_owned(), value: Some(value) }
}

impl World {
    pub fn found(&mut self) {
        let mode = if self.random.chance(750) { "strict" } else { "fallback" };
        for site in [PARIS, BERLIN] {
            let mut records = vec![
                MetadataRecord::Cluster { cluster_id: SITES[site].into() },
                MetadataRecord::FeatureLevel { name: METADATA_FEATURE.to_owned(), level: FLOOR_LEVEL },
                MetadataRecord::Mirror { name: MIRROR.into() },
                MetadataRecord::MirrorSource {
                    name: MIRROR.into(),
                    source_cluster_id: SITES[other(site)].to_owned(),
                },
                mirror_key(TIMEOUT_MS, Some("1000")),
            ];
            for (name, id) in TOPICS.into_iter().filter(|_| site == PARIS) {
                records.extend(self.topic(name, id));
            }
            for shard in Shard::ALL {
                let TopicIdPartition { topic_id, partition } = shard.id();
                records.extend(
                    (partition == 0).then(|| MetadataRecord::Topic { topic_id, name: shard.name().into() }),
                );
                records.push(self.partition(topic_id, partition as usize));
            }
            self.commit(site, records);
            self.commit(site, vec![mirror_key(MODE, Some(mode))]);
        }
        TOPICS[..self.plan.topics].iter().for_each(|topic| self.add_topic(BERLIN, *topic));
    }

    fn topic(&mut self, name: &str, topic_id: TopicId) -> Vec<MetadataRecord> {
        vec![MetadataRecord::Topic { topic_id, name: name.into() }, self.partition(topic_id, 0)]
    }

    fn partition(&mut self, topic_id: TopicId, partition: usize) -> MetadataRecord {
        let replicas = Vec::from_iter((0..self.plan.brokers).map(BrokerId));
        let registration = PartitionRegistration {
            directories: vec![DirectoryId::ZERO; replicas.len()],
            isr: replicas.clone(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
            leader: self.random.pick(&replicas),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            leader_recovery_state: LeaderRecoveryState::Recovered,
            replicas,
        };
        MetadataRecord::Partition { topic_id, partition: partition as i32, registration }
    }

    fn add_topic(&mut self, site: usize, (name, id): (&str, TopicId)) {
        let mut records = self.topic(name, id);
        records.push(mirror_name(name, MIRROR.to_owned()));
        self.commit(site, records);
    }

    /// Gives the topic the partitions that it has at the other site.
    fn grow(&mut self, site: usize, id: TopicId) {
        let count = |site| self.committed(site).topic_by_id(id).map_or(0, |topic| topic.partitions.len());
        let (here, there) = (count(site), count(other(site)));
        let records = (here..there).map(|partition| self.partition(id, partition)).collect();
        self.commit(site, records);
    }

    /// An undo or a failback, of the topics that both sites have.
    pub fn join(&mut self, site: usize) -> bool {
        let (image, source) = (self.committed(site), self.committed(other(site)));
        if !partitions(&image).iter().all(|id| is_writable(&image, *id)) {
            return false;
        }
        // A commit that ends without the journal can still reach a copy that has not stopped.
        if !partitions(&source).iter().all(|id| is_writable(&source, *id)) {
            self.excuse_unfinished(site);
        }
        let mut records = Vec::new();
        for (name, id) in TOPICS {
            if image.topic_by_id(id).is_some() && source.topic_by_id(id).is_some() {
                self.grow(other(site), id);
                records.push(mirror_name(name, MIRROR.to_owned()));
            }
        }
        self.commit(site, records);
        true
    }

    fn fail_over(&mut self, site: usize) -> bool {
        let image = self.committed(site);
        let copies = TOPICS.iter().filter(|(_, id)| is_copy(&image, *id));
        let records =
            Vec::from_iter(copies.map(|(name, _)| mirror_name(name, format!("{MIRROR}{REMOVED_SUFFIX}"))));
        if records.is_empty() {
            return false;
        }
        self.note_failover(site);
        self.commit(site, records);
        self.give_up_switchover();
        true
    }

    pub fn disturb(&mut self) {
        let copy = self.plan.copy;
        if self.is_line_up() && self.random.chance(20) {
            for (_, id) in TOPICS {
                if is_copy(&self.committed(copy), id) {
                    self.grow(copy, id);
                }
            }
        }
        if self.plan.is_healing {
            return self.mend();
        }
        if let Some(place) = self.plan.sequels.iter().position(|(at_ms, _)| *at_ms <= self.now_ms) {
            let (_, fault) = self.plan.sequels.remove(place);
            self.strike(fault);
        }
        if self.now_ms >= self.plan.next_ms {
            let pause_ms =
                if self.plan.rows < 1_000 && self.random.chance(450) { 150 } else { 2 * self.plan.pause_ms };
            self.plan.next_ms = self.now_ms + self.random.between(1, pause_ms);
            if self.random.chance(self.plan.rows) {
                let mut at_ms = self.now_ms;
                for &(longest_ms, fault) in self.plan.row {
                    at_ms += self.random.between(1, longest_ms);
                    self.plan.sequels.push((at_ms, fault));
                }
            } else if let Some(fault) = self.random.pick(&self.plan.faults) {
                self.strike(fault);
            }
        }
    }

    fn later(&mut self, fault: Fault, longest_ms: i64) {
        let at_ms = self.now_ms + self.random.between(1, longest_ms);
        self.plan.sequels.push((at_ms, fault));
    }

    fn site_of(&self, side: Side) -> usize {
        if side == Side::Copy { self.plan.copy } else { other(self.plan.copy) }
    }

    fn strike(&mut self, fault: Fault) {
        let (copy, source) = (self.site_of(Side::Copy), self.site_of(Side::Source));
        self.trace(|| format!("{fault:?}; the copy is {}", SITES[copy]));
        let is_copying = is_copy(&self.committed(copy), TOPICS[0].1);
        match fault {
            Fault::NewPartition | Fault::NewTopic | Fault::FalseFailback | Fault::Undo | Fault::Failback
                if self.switchover.is_some() => {}
            Fault::Switchover => {
                self.begin_switchover();
            }
            Fault::LineDown => self.line_down_until_ms = self.now_ms + self.random.between(100, 2_000),
            Fault::CutOff(side) => {
                let node = self.any_node(self.site_of(side));
                self.cut_off(node);
            }
            Fault::Election(side) => self.elect(self.site_of(side)),
            Fault::Restart(side) => {
                let node = self.any_node(self.site_of(side));
                self.kill(node);
            }
            Fault::UncleanElection(side) => self.elect_uncleanly(side),
            Fault::Restore(side) => {
                let site = self.site_of(side);
                let place = self.backup(site);
                self.restore(site, place);
            }
            Fault::Deaf(side) => {
                let node = self.any_node(self.site_of(side));
                self.deafen(node);
            }
            Fault::DeafLeader(side, shard) => {
                if let Some((node, _)) = self.coordinator(self.site_of(side), shard) {
                    self.deafen(node);
                }
            }
            Fault::Stalls(shard) => {
                if let Some((node, _)) = self.coordinator(source, shard) {
                    self.deafen(node);
                    self.broker_mut(node).stalls_until_ms =
                        self.now_ms.midpoint(self.broker(node).deaf_until_ms);
                }
            }
            Fault::Splits => self.split(source),
            Fault::Blind => self.plan.blind_until_ms = self.now_ms + self.random.between(100, 2_000),
            Fault::Moves(side, shard) => self.move_shard(self.site_of(side), shard),
            Fault::Loses(side, shard) => self.lose_shard(self.site_of(side), shard),
            Fault::NewPartition => {
                let (image, (_, id)) = (self.committed(source), TOPICS[self.random.below(TOPICS.len())]);
                let topic = image.topic_by_id(id).filter(|topic| is_copying && topic.is_writable(0));
                if let Some(count) =
                    topic.map(|it| it.partitions.len()).filter(|count| *count < MOST_PARTITIONS)
                {
                    let record = self.partition(id, count);
                    self.commit(source, vec![record]);
                }
            }
            Fault::NewTopic => {
                if is_copying && self.committed(copy).topic_by_id(TOPICS[1].1).is_none() {
                    self.add_topic(copy, TOPICS[1]);
                }
            }
            Fault::Mode => self.set(MODE, &["strict", "strict", "fallback", "fallback", "off"]),
            Fault::ModeBecomes(mode) => self.set(MODE, &[mode]),
            Fault::Topics => self.set(TOPICS_KEY, &[".*", ".*", "a", "b"]),
            Fault::Timeout => self.set(TIMEOUT_MS, &["1000", "1100", "1200"]),
            Fault::Unsync(action) => self.unsync(source, action),
            Fault::Failover => {
                self.note_lost_source(copy);
                if self.fail_over(copy) {
                    let sequel = if self.random.chance(500) { Fault::Undo } else { Fault::Failback };
                    self.later(sequel, 3_000);
                }
            }
            Fault::FalseFailback => {
                if is_copying && self.join(source) {
                    self.note_freed(source);
                    self.later(Fault::SourceFailsOver, 300);
                }
            }
            Fault::SourceFailsOver => {
                self.fail_over(source);
            }
            Fault::Undo | Fault::Failback => {
                let site = if fault == Fault::Undo { copy } else { source };
                self.note_failback(site);
                if self.join(site) {
                    self.plan.copy = site;
                } else if !is_copying {
                    self.later(fault, 500);
                }
            }
        }
    }

    /// A restore keeps the associations, so the backup has the same associations, or no request at all.
    fn backup(&mut self, site: usize) -> usize {
        let mirrors =
            |image: &MetadataImage| TOPICS.map(|(_, id)| image.topic_by_id(id).map(|it| it.mirror.clone()));
        let (history, present) = (&self.sites[site].history, mirrors(&self.committed(site)));
        let fitting =
            history[BEFORE_MODE..].iter().rev().take_while(|image| mirrors(image) == present).count();
        if self.random.chance(300) { BEFORE_MODE } else { history.len() - 1 - self.random.below(fitting) }
    }

    fn set(&mut self, key: &str, values: &[&str]) {
        let value = self.random.pick(values);
        self.commit(self.plan.copy, vec![mirror_key(key, value)]);
    }

    pub fn deafen(&mut self, node: Node) {
        self.broker_mut(node).deaf_until_ms = self.now_ms + self.random.between(100, 3_000);
    }

    fn split(&mut self, site: usize) {
        let image = self.committed(site);
        let shards = [(Shard::Transactions(0), 0), (Shard::Transactions(1), 1), (Shard::Groups, 0)];
        let leaders = partitions(&image).into_iter().map(|id| (id, id.partition));
        for (id, leader) in leaders.chain(shards.map(|(shard, leader)| (shard.id(), leader))) {
            let registration = image.partition(id).map(|partition| &partition.registration);
            let leader = BrokerId(leader);
            if registration.is_some_and(|it| it.leader != Some(leader) && it.isr.contains(&leader)) {
                self.change(site, id, PartitionChange { leader: Some(Some(leader)), ..Default::default() });
            }
        }
    }

    /// A settling is too short for the other faults to meet it often.
    pub fn disturb_settling(&mut self, site: usize) {
        if self.plan.is_healing || !self.random.chance(self.plan.pace.settles / 4) {
            return;
        }
        match self.random.below(4) {
            0 => self.skip_settling(site),
            1 => self.elect(site),
            2 => self.move_shard(site, Shard::Groups),
            _ => {
                self.reached(Situation::SettlerIsDeposed, true);
                self.move_shard(site, Shard::Journal);
            }
        }
    }

    /// The controller may notice that, and take the broker out of the ISRs of other leaders.
    fn cut_off(&mut self, node: Node) {
        self.broker_mut(node).cut_off_until_ms = self.now_ms + self.random.between(100, 2_500);
        let (image, is_noticed) = (self.committed(node.site), self.random.chance(700));
        for id in partitions(&image).into_iter().filter(|_| is_noticed) {
            let Some(registration) = image.partition(id).map(|partition| &partition.registration) else {
                continue;
            };
            if registration.leader != Some(node.broker) && registration.isr.contains(&node.broker) {
                let isr = Some(registration.isr.iter().copied().filter(|it| *it != node.broker).collect());
                self.change(node.site, id, PartitionChange { isr, ..Default::default() });
            }
        }
    }

    fn elect(&mut self, site: usize) {
        let image = self.committed(site);
        for id in partitions(&image) {
            let leader =
                image.partition(id).and_then(|partition| self.random.pick(&partition.registration.isr));
            self.reached(Situation::LeaderChangesUnderProof, self.is_proven(self.plan.copy, id));
            self.change(site, id, PartitionChange { leader: Some(leader), ..Default::default() });
        }
        Shard::ALL.into_iter().for_each(|shard| self.move_shard(site, shard));
    }

    /// A replica is most likely to lack something when it has just joined the ISR.
    pub fn elect_newcomer(&mut self, site: usize, id: TopicIdPartition, newcomer: BrokerId) {
        if !self.plan.is_healing && self.random.chance(250) {
            self.change(site, id, PartitionChange { leader: Some(Some(newcomer)), ..Default::default() });
        }
    }

    /// Each partition of the broker gets a new epoch, also if the broker leads it again.
    fn kill(&mut self, node: Node) {
        self.elect(node.site);
        self.restart(node);
    }

    /// The old leader may go on for a while, deposed.
    fn elect_uncleanly(&mut self, side: Side) {
        let site = self.site_of(side);
        let image = self.committed(site);
        let Some(id) = self.random.pick(&partitions(&image)) else { return };
        let Some(registration) = image.partition(id).map(|partition| &partition.registration) else { return };
        let mut others = self.nodes(site);
        others.retain(|node| registration.leader != Some(node.broker));
        let Some(&elected) = others.iter().find(|node| !registration.isr.contains(&node.broker)) else {
            self.cut_off(others[0]);
            if self.random.chance(800) {
                self.later(Fault::UncleanElection(side), 500);
            }
            return;
        };
        let situation = if side == Side::Copy {
            Situation::UncleanCopyUnderProof
        } else {
            Situation::UncleanSourceUnderProof
        };
        self.reached(situation, self.is_proven(self.plan.copy, id));
        self.broker_mut(elected).cut_off_until_ms = 0;
        self.broker_mut(elected).starves_until_ms = self.now_ms + self.random.between(-500, 1_000);
        if let Some(broker) = registration.leader.filter(|_| self.random.chance(400)) {
            self.broker_mut(Node { site, broker }).cut_off_until_ms =
                self.now_ms + self.random.between(100, 2_500);
        } else if let Some(broker) = registration.leader {
            self.deafen(Node { site, broker });
        }
        let change = PartitionChange {
            leader: Some(Some(elected.broker)),
            isr: Some(vec![elected.broker]),
            leader_recovery_state: Some(LeaderRecoveryState::Recovering),
            ..Default::default()
        };
        self.change(site, id, change);
        self.note_unclean_election(site, id);
    }

    pub fn heal(&mut self) {
        self.trace(|| "the faults end".to_owned());
        let plan = &mut self.plan;
        (plan.is_healing, plan.lost, plan.repeated, plan.slow, plan.blind_until_ms) = (true, 0, 0, 0, 0);
        plan.pace = Pace {
            begins: 200,
            ends: 1_000,
            offers: 600,
            markers: 1_000,
            copied_markers: 1_000,
            ..plan.pace
        };
        plan.writes = WRITES;
        self.line_down_until_ms = 0;
        self.sites
            .iter_mut()
            .flat_map(|site| &mut site.brokers)
            .for_each(|broker| (broker.cut_off_until_ms, broker.deaf_until_ms) = (0, 0));
        self.memory.healed_above = self.number();
    }

    /// The operator makes one site the source and the other its copy, and copies anew what has diverged. The holds are
    /// left to the clusters.
    fn mend(&mut self) {
        if self.switchover.is_some() {
            return;
        }
        let copy = self.plan.copy;
        self.fail_over(other(copy));
        if std::mem::take(&mut self.memory.has_diverged) {
            self.fail_over(copy);
        }
        if !is_copy(&self.committed(copy), TOPICS[0].1) {
            self.join(copy);
        }
    }
}
