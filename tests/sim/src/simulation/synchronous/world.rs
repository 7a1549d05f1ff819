//! Both clusters, the line between them, and the clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_mirroring::fetcher::confirmer::Sent;
use broker_replica::state::ReplicaState;
use common::ids::*;
use common::metadata::MetadataImage;
use kagami_mirror::synchronous::report::SyncReport;
use kagami_mirror::synchronous::settling::Settlement;
use kagami_mirror::synchronous::step::Coordinator;
use protocol::mirror::commits::{DecidedCommit, PartitionTransactions};
use protocol::mirror::synchronous::{ConfirmedPartition, DescribedHold, WantedHold};
use uuid::Uuid;

use super::copy::Fetcher;
use super::faults::Plan;
use super::finisher::Finisher;
use super::groups::Round;
use super::log::Record;
use super::oracle::Memory;
use super::producers::Transaction;
use super::shards::{Shards, TRANSACTION_SHARDS};
use super::stream::Stream;
use super::switchover::Switchover;
use super::{Mutation, Situation, Transfer, scenes};
use crate::simulation::random::Random;
use crate::simulation::world::Violation;

pub const SITES: [&str; 2] = ["paris", "berlin"];
pub const PARIS: usize = 0;
pub const BERLIN: usize = 1;
/// Each site has a mirror of this name, whose source is the other site.
pub const MIRROR: &str = "dr";
pub const TOPICS: [(&str, TopicId); 2] =
    [("a", TopicId(Uuid::from_u128(0xa))), ("b", TopicId(Uuid::from_u128(0xb)))];
const LONGEST_DELAY_MS: i64 = 2_500;

pub fn other(site: usize) -> usize {
    1 - site
}

pub fn partitions(image: &MetadataImage) -> Vec<TopicIdPartition> {
    let topics = TOPICS.iter().filter_map(|(_, id)| image.topic_by_id(*id));
    topics
        .flat_map(|topic| {
            (0..topic.partitions.len() as i32).map(move |index| TopicIdPartition::new(topic.id, index))
        })
        .collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    pub site: usize,
    pub broker: BrokerId,
}

pub struct Replica {
    pub state: ReplicaState,
    pub log: Vec<Record>,
    pub fetcher: Option<Fetcher>,
    pub stream: Stream,
    /// The epoch under which it has written the markers that a failover owes.
    pub has_ended_under: Option<LeaderEpoch>,
}

#[derive(Default)]
pub struct Broker {
    /// Its place in the history of the site.
    pub learned: usize,
    pub replicas: BTreeMap<TopicIdPartition, Replica>,
    pub coordinator: Coordinator,
    pub finishers: [Finisher; TRANSACTION_SHARDS],
    pub stalls_until_ms: i64,
    pub round: Option<Round>,
    /// The answers for the next sweep.
    pub told: Vec<PartitionTransactions>,
    /// It gets no metadata, and still reaches the other brokers.
    pub deaf_until_ms: i64,
    /// It reaches neither its controller nor the other brokers of its site. Clients and the other site still reach it.
    pub cut_off_until_ms: i64,
    /// Its fetches at the source bring no records.
    pub starves_until_ms: i64,
}

pub struct Site {
    /// The committed images.
    pub history: Vec<Arc<MetadataImage>>,
    pub brokers: Vec<Broker>,
    pub shards: Shards,
    /// Of the newest round of group offsets that has ended.
    pub round_began_ms: Option<i64>,
}

impl Site {
    pub fn is_lagging(&self) -> bool {
        self.brokers.iter().any(|broker| broker.learned + 1 < self.history.len())
    }
}

#[derive(Clone, Debug)]
pub enum Message {
    /// `records` is `None` if the log of the source does not continue the log of the copy.
    Fetched {
        to: Node,
        id: TopicIdPartition,
        fetcher: u64,
        offset: usize,
        records: Option<Vec<Record>>,
    },
    Confirm {
        from: Node,
        id: TopicIdPartition,
        fetcher: u64,
        sent: Sent,
    },
    Confirmed {
        to: Node,
        id: TopicIdPartition,
        fetcher: u64,
        sent: Sent,
        answer: ConfirmedPartition,
    },
    /// `learned` names the image that the coordinator read before it asked.
    Looked {
        to: Node,
        learned: usize,
        hold: Option<DescribedHold>,
        older_commits_ended: Option<i64>,
    },
    /// The answer to FetchCommits.
    Offered {
        from: Node,
        to: Node,
        commits: Vec<DecidedCommit>,
    },
    /// The next FetchCommits.
    Stored {
        to: Node,
        request_id: i64,
        stored: Vec<Uuid>,
    },
    Settle {
        to: usize,
        settlement: Settlement,
    },
    Request {
        to: usize,
        hold: WantedHold,
    },
    Report {
        to: usize,
        report: SyncReport,
    },
    Lift {
        to: usize,
        hold_id: i64,
    },
}

pub struct World {
    pub random: Random,
    pub now_ms: i64,
    pub steps: u64,
    pub sites: [Site; 2],
    pub transactions: Vec<Transaction>,
    pub plan: Plan,
    pub streams: bool,
    pub switchover: Option<Switchover>,
    pub memory: Memory,
    pub line_down_until_ms: i64,
    /// By the time of arrival.
    pub messages: BTreeMap<(i64, u64), Message>,
    pub violation: Option<Violation>,
    pub situations: BTreeSet<Situation>,
    pub trace: Vec<String>,
    is_traced: bool,
    mutation: Option<Mutation>,
    numbers: u64,
}

impl World {
    pub fn new(seed: u64, transfer: Transfer, mutation: Option<Mutation>, is_traced: bool) -> World {
        let mut random = Random::new(seed);
        let plan = Plan::new(&mut random, scenes::of_seed(seed), scenes::switches(seed));
        let sites = SITES.map(|_| Site {
            history: vec![Arc::default()],
            brokers: (0..plan.brokers).map(|_| Broker::default()).collect(),
            shards: Shards::default(),
            round_began_ms: None,
        });
        let mut world = World {
            random,
            now_ms: 0,
            steps: 0,
            sites,
            transactions: Vec::new(),
            plan,
            streams: transfer == Transfer::Stream,
            switchover: None,
            memory: Memory::default(),
            line_down_until_ms: 0,
            messages: BTreeMap::new(),
            violation: None,
            situations: BTreeSet::new(),
            trace: Vec::new(),
            is_traced,
            mutation,
            numbers: 0,
        };
        world.found();
        world
    }

    pub fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub fn trace(&mut self, line: impl FnOnce() -> String) {
        if self.is_traced {
            self.trace.push(format!("{:>6} {}", self.now_ms, line()));
        }
    }

    pub fn violate(&mut self, rule: &'static str, detail: String) {
        self.violation.get_or_insert(Violation { rule, detail });
    }

    pub fn reached(&mut self, situation: Situation, is_so: bool) {
        if is_so {
            self.situations.insert(situation);
        }
    }

    pub fn committed(&self, site: usize) -> Arc<MetadataImage> {
        let history = &self.sites[site].history;
        history[history.len() - 1].clone()
    }

    pub fn image(&self, node: Node) -> Arc<MetadataImage> {
        self.sites[node.site].history[self.broker(node).learned].clone()
    }

    pub fn nodes(&self, site: usize) -> Vec<Node> {
        (0..self.plan.brokers).map(|broker| Node { site, broker: BrokerId(broker) }).collect()
    }

    pub fn any_node(&mut self, site: usize) -> Node {
        Node { site, broker: BrokerId(self.random.below(self.plan.brokers as usize) as i32) }
    }

    pub fn broker(&self, node: Node) -> &Broker {
        &self.sites[node.site].brokers[node.broker.0 as usize]
    }

    pub fn broker_mut(&mut self, node: Node) -> &mut Broker {
        &mut self.sites[node.site].brokers[node.broker.0 as usize]
    }

    pub fn replica(&self, node: Node, id: TopicIdPartition) -> Option<&Replica> {
        self.broker(node).replicas.get(&id)
    }

    pub fn replica_mut(&mut self, node: Node, id: TopicIdPartition) -> Option<&mut Replica> {
        self.broker_mut(node).replicas.get_mut(&id)
    }

    /// The leader by the committed metadata, if it knows that and serves.
    pub fn leader(&self, site: usize, id: TopicIdPartition) -> Option<&Replica> {
        let image = self.committed(site);
        let registration = &image.partition(id)?.registration;
        let replica = self.replica(Node { site, broker: registration.leader? }, id)?;
        replica.state.check_leader(Some(registration.leader_epoch)).is_ok().then_some(replica)
    }

    pub fn is_cut_off(&self, node: Node) -> bool {
        self.now_ms < self.broker(node).cut_off_until_ms
    }

    pub fn reaches(&self, from: Node, to: Node) -> bool {
        from == to || !(self.is_cut_off(from) || self.is_cut_off(to))
    }

    pub fn is_line_up(&self) -> bool {
        self.now_ms >= self.line_down_until_ms
    }

    /// Messages come late, twice, in another order, or never.
    pub fn send(&mut self, message: Message) {
        let is_local =
            matches!(message, Message::Report { .. } | Message::Lift { .. } | Message::Settle { .. });
        if !(is_local || self.is_line_up()) || self.random.chance(self.plan.lost) {
            if let Message::Confirm { from: node, id, fetcher, .. }
            | Message::Confirmed { to: node, id, fetcher, .. } = message
                && let Some(fetcher) = self.fetcher_mut(node, id, fetcher)
            {
                fetcher.confirmer.lost();
            }
            return;
        }
        if self.random.chance(self.plan.repeated) {
            self.enqueue(message.clone(), LONGEST_DELAY_MS);
        }
        let longest_ms = if self.random.chance(self.plan.slow) { LONGEST_DELAY_MS } else { 15 };
        self.enqueue(message, longest_ms);
    }

    fn enqueue(&mut self, message: Message, longest_ms: i64) {
        let key = (self.now_ms + self.random.between(1, longest_ms), self.number());
        self.messages.insert(key, message);
    }

    pub fn step(&mut self) {
        self.steps += 1;
        self.now_ms += self.random.between(1, 9);
        while let Some(first) = self.messages.first_entry().filter(|first| first.key().0 <= self.now_ms) {
            let message = first.remove();
            self.deliver(message);
        }
        self.disturb();
        self.drive_switchover();
        let site = self.random.below(SITES.len());
        let node = self.any_node(site);
        self.tick(node);
        self.run_producers(site);
        self.check();
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Fetched { to, id, fetcher, offset, records } => {
                self.fetched(to, id, fetcher, offset, records)
            }
            Message::Confirm { from, id, fetcher, sent } => {
                self.confirmation_arrived(from, id, fetcher, sent)
            }
            Message::Confirmed { to, id, fetcher, sent, answer } => {
                let now_ms = self.now_ms;
                if let Some(fetcher) = self.fetcher_mut(to, id, fetcher) {
                    fetcher.confirmer.answered(sent, &answer, now_ms);
                }
            }
            Message::Looked { to, learned, hold, older_commits_ended } => {
                self.looked(to, learned, hold, older_commits_ended)
            }
            Message::Offered { from, to, commits } => {
                self.offers_arrived(from, to, &commits);
            }
            Message::Stored { to, request_id, stored } => self.stored_arrived(to, request_id, &stored),
            Message::Settle { to, settlement } => self.settlement_arrived(to, &settlement),
            Message::Request { to, hold } => self.request_arrived(to, hold),
            Message::Report { to, report } => self.report_arrived(to, report),
            Message::Lift { to, hold_id } => self.lift_arrived(to, hold_id),
        }
    }
}
