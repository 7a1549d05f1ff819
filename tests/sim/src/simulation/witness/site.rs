//! What a site stores, and what its brokers keep in memory.

use std::collections::VecDeque;
use std::ops::{Index, IndexMut};

use common::metadata::witness::{Agreement, Held, Offer, Settings, Term};
use kagami_mirror::synchronous::witness::claims::WitnessView;
use kagami_mirror::synchronous::witness::handover::Handover;
use kagami_mirror::synchronous::witness::source::StandbyWatch;
use kagami_mirror::synchronous::witness::standby::{Arming, Rejoining, Silence};

use super::World;
use crate::simulation::random::Random;

/// A model of `SyncRequest`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Request {
    pub id: i64,
    pub offer: Offer,
    pub lift_seen: Option<i64>,
    pub is_accepted: bool,
    pub recent_lifts: i8,
}

/// A model of `InSync`.
#[derive(Clone, Copy, Debug)]
pub struct Proof {
    pub request_id: i64,
    pub agreement: Agreement,
}

/// A model of `SyncHold`, which outlives its topics.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hold {
    pub id: i64,
    pub held: Held,
    pub lift: Option<Lift>,
    pub has_topics: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Lift {
    pub id: i64,
    /// The site believes that it has won the term.
    pub is_granted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Role {
    #[default]
    Production,
    Standby,
    Superseded,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Partition {
    #[default]
    Writable,
    Mirroring,
    Stopping,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Image {
    pub offset: i64,
    pub settings: Settings,
    pub request: Request,
    pub proof: Option<Proof>,
    pub hold: Option<Hold>,
    pub role: Role,
    pub generation: u32,
    pub partition: Partition,
    pub is_fenced: bool,
    pub orders_fence: bool,
    /// A manual failover had a proof, but no win.
    pub is_claim_outstanding: bool,
    /// This broker leads the partition, and coordinates the mirror.
    pub leader: usize,
    pub epoch: u32,
}

impl Image {
    pub fn is_copy(&self) -> bool {
        self.partition == Partition::Mirroring
    }

    pub fn active_hold(&self) -> Option<&Hold> {
        self.hold.as_ref().filter(|hold| hold.has_topics)
    }

    pub fn lift(&self) -> Option<Lift> {
        self.active_hold()?.lift
    }

    pub fn agreement(&self) -> Option<&Agreement> {
        if self.is_copy() {
            Some(&self.request.offer.agreement)
        } else {
            self.active_hold().map(|hold| &hold.held.agreement)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum State {
    Running,
    Down,
    /// The process stands still, and its clock goes on.
    Frozen,
    /// The machine stands still with its clock.
    Suspended,
}

pub struct Site {
    pub image: Image,
    /// The states to which a restore can go back.
    pub backups: Vec<Image>,
    pub quorum: State,
    pub brokers: [Broker; 2],
    /// The ids of the records that all in-sync replicas have.
    pub log: Vec<u32>,
    pub has_replicas: bool,
    /// The index of a broker that runs, but has left the ISR.
    pub out_of_sync: Option<usize>,
    pub needs_election: bool,
}

impl Site {
    pub fn new(is_copy: bool, random: &mut Random) -> Site {
        let mut image = Image::default();
        if is_copy {
            (image.role, image.partition) = (Role::Standby, Partition::Mirroring);
        }
        let brokers = [(); 2].map(|()| Broker::boot(image, 0, random));
        let (backups, log) = (Vec::new(), Vec::new());
        Site {
            image,
            backups,
            quorum: State::Running,
            brokers,
            log,
            has_replicas: true,
            out_of_sync: None,
            needs_election: false,
        }
    }

    pub fn has_quorum(&self) -> bool {
        self.quorum == State::Running
    }

    pub fn isr(&self) -> Isr {
        [0, 1].map(|index| {
            let broker = &self.brokers[index];
            (broker.state != State::Down && self.out_of_sync != Some(index)).then_some(broker.incarnation)
        })
    }
}

/// The incarnation of each broker that is in sync.
pub type Isr = [Option<u32>; 2];

pub struct Broker {
    pub state: State,
    pub incarnation: u32,
    pub image: Image,
    pub clock_ms: i64,
    /// What the clock gains in each tick.
    pub drift_ms: i64,
    pub witness: WitnessView,
    pub watch: StandbyWatch,
    pub silence: Silence,
    pub handover: Option<(Handover, Isr)>,
    pub question: Timer,
    pub probe: Timer,
    pub repeated_claim: Timer,
    pub duty: Duty,
}

impl Broker {
    pub fn boot(image: Image, incarnation: u32, random: &mut Random) -> Broker {
        let clock_ms = random.between(0, 1_000_000_000);
        Broker {
            state: State::Running,
            incarnation,
            image,
            clock_ms,
            drift_ms: random.between(-1, 1),
            witness: WitnessView::default(),
            watch: StandbyWatch::default(),
            silence: Silence::new(clock_ms),
            handover: None,
            question: Timer::default(),
            probe: Timer::default(),
            repeated_claim: Timer::default(),
            duty: Duty::default(),
        }
    }
}

/// What a leader and coordinator forgets with its epoch.
#[derive(Default)]
pub struct Duty {
    /// The offset of each record that awaits its acknowledgement, and when it was appended.
    pub waiting: VecDeque<(usize, i64)>,
    /// The id of the hold under which the copy has last reached the source's log end, and when.
    pub caught_up: Option<(Option<i64>, i64)>,
    pub arming: Arming,
    pub rejoining: Rejoining,
    /// Only mutations read it.
    pub claimed: Option<Term>,
    pub fetch: Timer,
    pub round: Timer,
    pub attempt: Timer,
}

#[derive(Default)]
pub struct Timer(Option<i64>);

impl Timer {
    pub fn fires(&mut self, interval_ms: i64, now_ms: i64) -> bool {
        let is_due = self.0.is_none_or(|fired_ms| now_ms - fired_ms >= interval_ms);
        if is_due {
            self.0 = Some(now_ms);
        }
        is_due
    }
}

/// The address of a broker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Node {
    pub site: usize,
    pub index: usize,
}

impl Node {
    pub const ALL: [Node; 4] = [Node::of(0)[0], Node::of(0)[1], Node::of(1)[0], Node::of(1)[1]];

    pub const fn of(site: usize) -> [Node; 2] {
        [Node { site, index: 0 }, Node { site, index: 1 }]
    }

    pub fn neighbour(self) -> Node {
        Node { index: 1 - self.index, ..self }
    }
}

impl Index<Node> for World {
    type Output = Broker;

    fn index(&self, node: Node) -> &Broker {
        &self.sites[node.site].brokers[node.index]
    }
}

impl IndexMut<Node> for World {
    fn index_mut(&mut self, node: Node) -> &mut Broker {
        &mut self.sites[node.site].brokers[node.index]
    }
}
