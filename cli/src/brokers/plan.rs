//! PURE: which replicas move where, to empty a broker or to even out a cluster (ADR 100).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::leaders;

/// Brokers whose bytes differ by at most a tenth of the average, or by this much, count as even.
const LEAST_TOLERANCE_BYTES: u64 = 1_000_000;
/// Evening out the bytes can disturb the counts, and the reverse. This bounds the work.
const MOST_ROUNDS: usize = 8;

#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub id: i32,
    pub rack: Option<String>,
    /// False for an unregistered broker that partitions still name.
    pub is_registered: bool,
    pub is_running: bool,
    pub is_drained: bool,
    /// What further moves may bring to each of its disks. Empty: not known.
    pub room_bytes: Vec<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    pub topic: String,
    pub index: i32,
    /// As they will be after a running move. The first one is the preferred leader.
    pub replicas: Vec<i32>,
    pub leader: Option<i32>,
    /// Of the largest replica. `None`: not known.
    pub bytes: Option<u64>,
    pub is_moving: bool,
}

impl Partition {
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Drain(i32),
    Balance,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The place among the given partitions.
    pub partition: usize,
    pub replicas: Vec<i32>,
    /// Empty if only the preferred leader changes.
    pub new_replicas: Vec<NewReplica>,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewReplica {
    pub broker: i32,
    /// The place among the broker's disks.
    pub disk: usize,
}

/// Why a replica cannot leave its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    NoLeader,
    UnknownSize,
    NoBroker,
    NoRoom,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub moves: Vec<Move>,
    pub stuck: Vec<(usize, Obstacle)>,
    /// Partitions that lose a rack, because no broker is left in a rack that they do not use.
    pub fewer_racks: Vec<usize>,
}

/// `brokers` must have each broker that a partition names.
pub fn plan(brokers: &[Broker], partitions: &[Partition], goal: Goal) -> Plan {
    let mut layout = Layout::new(brokers, partitions);
    let mut plan = Plan::default();
    let emptied = layout.empty(goal, &mut plan);
    if goal == Goal::Balance {
        for _ in 0..MOST_ROUNDS {
            let mut has_moved = layout.spread_topics();
            // Straight from above the average to below it first, so that no broker gets bytes and gives others away.
            for (by_bytes, across_average) in [(true, true), (true, false), (false, true), (false, false)] {
                has_moved |= layout.even_out(by_bytes, across_average);
            }
            if !has_moved {
                break;
            }
        }
        let all: Vec<usize> = (0..partitions.len()).filter(|at| layout.may_change(*at)).collect();
        layout.spread_leaders(&all);
    } else {
        layout.spread_leaders(&emptied);
    }
    for (at, (partition, places)) in partitions.iter().zip(&layout.replicas).enumerate() {
        let replicas: Vec<i32> = places.iter().map(|place| brokers[*place].id).collect();
        if replicas != partition.replicas {
            let new_replicas = Vec::from_iter(places.iter().filter_map(|place| {
                Some(NewReplica { broker: brokers[*place].id, disk: *layout.new_disks.get(&(at, *place))? })
            }));
            let bytes = layout.size(at).saturating_mul(new_replicas.len() as u64);
            plan.moves.push(Move { partition: at, replicas, new_replicas, bytes });
        }
    }
    plan
}

#[derive(Clone, Copy, Default)]
struct Load {
    bytes: u64,
    replicas: u64,
    rack: usize,
    /// It may get replicas.
    is_open: bool,
}

/// What one broker has of one topic.
#[derive(Clone, Copy, Default)]
struct TopicLoad {
    bytes: u64,
    replicas: u64,
}

/// The cluster as the plan leaves it. Brokers and partitions are known by their places in the input.
struct Layout<'a> {
    brokers: &'a [Broker],
    partitions: &'a [Partition],
    loads: Vec<Load>,
    replicas: Vec<Vec<usize>>,
    /// The number of each partition's topic.
    topics: Vec<usize>,
    /// By topic and broker.
    topic_loads: Vec<Vec<TopicLoad>>,
    /// By broker and disk. All moves run at once, so a replica that leaves makes no room.
    room_bytes: Vec<Vec<u64>>,
    /// The disk of each new replica, by partition and broker.
    new_disks: BTreeMap<(usize, usize), usize>,
    tolerance_bytes: u64,
}

impl<'a> Layout<'a> {
    fn new(brokers: &'a [Broker], partitions: &'a [Partition]) -> Layout<'a> {
        let places: BTreeMap<i32, usize> = brokers.iter().enumerate().map(|(at, one)| (one.id, at)).collect();
        let load = |broker: &Broker| Load {
            rack: brokers.iter().position(|other| other.rack == broker.rack).unwrap_or_default(),
            is_open: broker.is_running && !broker.is_drained && !broker.room_bytes.is_empty(),
            ..Load::default()
        };
        let mut numbers: BTreeMap<&str, usize> = BTreeMap::new();
        let topics = Vec::from_iter(partitions.iter().map(|partition| {
            let next = numbers.len();
            *numbers.entry(&partition.topic).or_insert(next)
        }));
        let mut layout = Layout {
            brokers,
            partitions,
            loads: brokers.iter().map(load).collect(),
            replicas: Vec::with_capacity(partitions.len()),
            topics,
            topic_loads: vec![vec![TopicLoad::default(); brokers.len()]; numbers.len()],
            room_bytes: brokers.iter().map(|broker| broker.room_bytes.clone()).collect(),
            new_disks: BTreeMap::new(),
            tolerance_bytes: 0,
        };
        for (at, partition) in partitions.iter().enumerate() {
            let own = Vec::from_iter(partition.replicas.iter().filter_map(|id| places.get(id).copied()));
            own.iter().for_each(|place| layout.count(at, *place, u64::saturating_add));
            layout.replicas.push(own);
        }
        layout.tolerance_bytes = (layout.average(|load| load.bytes) / 10).max(LEAST_TOLERANCE_BYTES);
        layout
    }

    fn average(&self, measure: impl Fn(&Load) -> u64) -> u64 {
        let open = self.loads.iter().filter(|load| load.is_open);
        open.clone().map(measure).fold(0, u64::saturating_add) / open.count().max(1) as u64
    }

    fn size(&self, at: usize) -> u64 {
        self.partitions[at].bytes.unwrap_or(0)
    }

    /// The controller refuses a target that names an unregistered broker.
    fn may_change(&self, at: usize) -> bool {
        let partition = &self.partitions[at];
        !partition.is_moving
            && partition.leader.is_some()
            && partition.bytes.is_some()
            && self.replicas[at].iter().all(|place| self.brokers[*place].is_registered)
    }

    /// How many replicas of the partition, other than that on `from`, are in the rack of `to`.
    fn neighbours(&self, at: usize, from: usize, to: usize) -> usize {
        let others = self.replicas[at].iter().filter(|place| **place != from);
        others
            .filter(|place| {
                self.brokers[**place].is_registered && self.loads[**place].rack == self.loads[to].rack
            })
            .count()
    }

    fn topic_load(&self, at: usize, place: usize) -> TopicLoad {
        self.topic_loads[self.topics[at]][place]
    }

    /// A replica lies on one disk, so the sum over a broker's disks says nothing.
    fn has_room(&self, at: usize, to: usize) -> bool {
        self.room_bytes[to].iter().any(|room| *room > self.size(at))
    }

    fn may_shift(&self, at: usize, from: usize, to: usize) -> bool {
        !self.replicas[at].contains(&to)
            && self.has_room(at, to)
            && self.neighbours(at, from, to) <= self.neighbours(at, from, from)
    }

    /// `change` adds the replica to the loads of a broker, or subtracts it.
    fn count(&mut self, at: usize, place: usize, change: fn(u64, u64) -> u64) {
        let size = self.size(at);
        let (all, topic) = (&mut self.loads[place], &mut self.topic_loads[self.topics[at]][place]);
        (all.bytes, all.replicas) = (change(all.bytes, size), change(all.replicas, 1));
        (topic.bytes, topic.replicas) = (change(topic.bytes, size), change(topic.replicas, 1));
    }

    /// A new replica gets the disk with the most room.
    fn shift(&mut self, at: usize, from: usize, to: usize) {
        let size = self.size(at);
        for place in self.replicas[at].iter_mut().filter(|place| **place == from) {
            *place = to;
        }
        self.count(at, from, u64::saturating_sub);
        self.count(at, to, u64::saturating_add);
        if let Some(disk) = self.new_disks.remove(&(at, from)) {
            self.room_bytes[from][disk] += size;
        }
        if !self.partitions[at].replicas.contains(&self.brokers[to].id)
            && let Some((disk, room)) =
                self.room_bytes[to].iter_mut().enumerate().max_by_key(|(_, room)| **room)
        {
            *room -= size;
            self.new_disks.insert((at, to), disk);
        }
    }

    /// Takes the replicas off the brokers that must have none, the largest first. Gives the partitions that have lost
    /// their preferred leader.
    fn empty(&mut self, goal: Goal, plan: &mut Plan) -> Vec<usize> {
        let brokers = self.brokers;
        let must_go = |place: usize| match goal {
            Goal::Drain(id) => brokers[place].id == id,
            Goal::Balance => brokers[place].is_drained || !brokers[place].is_registered,
        };
        for (place, load) in self.loads.iter_mut().enumerate() {
            load.is_open &= !must_go(place);
        }
        let mut affected: Vec<usize> = (0..self.replicas.len()).collect();
        affected.retain(|at| self.replicas[*at].iter().any(|place| must_go(*place)));
        affected.sort_by_key(|at| Reverse(self.size(*at)));
        let mut without_preferred = Vec::new();
        for at in affected {
            let before = self.replicas[at].clone();
            let mut loses_rack = false;
            let mut leaving =
                before.iter().filter(|place| must_go(**place) || !brokers[**place].is_registered);
            let outcome = leaving.try_for_each(|from| -> Result<(), Obstacle> {
                let to = self.new_home(at, *from, &must_go)?;
                loses_rack |= brokers[*from].is_registered
                    && self.neighbours(at, *from, *from) == 0
                    && self.neighbours(at, *from, to) > 0;
                self.shift(at, *from, to);
                Ok(())
            });
            if let Err(obstacle) = outcome {
                for (now, old) in self.replicas[at].clone().into_iter().zip(before) {
                    self.shift(at, now, old);
                }
                plan.stuck.push((at, obstacle));
                continue;
            }
            plan.fewer_racks.extend(loses_rack.then_some(at));
            without_preferred.extend((self.replicas[at].first() != before.first()).then_some(at));
        }
        without_preferred
    }

    fn new_home(&self, at: usize, from: usize, must_go: &impl Fn(usize) -> bool) -> Result<usize, Obstacle> {
        self.partitions[at].leader.ok_or(Obstacle::NoLeader)?;
        let size = self.partitions[at].bytes.ok_or(Obstacle::UnknownSize)?;
        let mut homes: Vec<usize> = (0..self.loads.len()).collect();
        homes.retain(|to| {
            let broker = &self.brokers[*to];
            broker.is_registered && !broker.is_drained && !must_go(*to) && !self.replicas[at].contains(to)
        });
        // A broker that is stopped or full for the moment is no reason to give up a rack for good.
        let is_alone = self.neighbours(at, from, from) == 0;
        if is_alone && homes.iter().any(|to| self.neighbours(at, from, *to) == 0) {
            homes.retain(|to| self.neighbours(at, from, *to) == 0);
        }
        homes.retain(|to| self.loads[*to].is_open);
        if homes.is_empty() {
            return Err(Obstacle::NoBroker);
        }
        let burden = |to: &usize| {
            let load = &self.loads[*to];
            let bytes = if size < LEAST_TOLERANCE_BYTES { 0 } else { load.bytes };
            (self.neighbours(at, from, *to), self.topic_load(at, *to).replicas, bytes, load.replicas)
        };
        homes.into_iter().filter(|to| self.has_room(at, *to)).min_by_key(burden).ok_or(Obstacle::NoRoom)
    }

    /// Moves replicas, the smallest first, from brokers that have more of a topic to those that have fewer. True if
    /// something moved.
    fn spread_topics(&mut self) -> bool {
        let open = Vec::from_iter((0..self.loads.len()).filter(|place| self.loads[*place].is_open));
        let fair_share = |loads: &Vec<TopicLoad>| {
            open.iter().map(|place| loads[*place].replicas).sum::<u64>().div_ceil(open.len().max(1) as u64)
        };
        let fair_shares = Vec::from_iter(self.topic_loads.iter().map(fair_share));
        let most_bytes = self.average(|load| load.bytes).saturating_add(self.tolerance_bytes);
        let mut order = Vec::from_iter((0..self.replicas.len()).filter(|at| self.may_change(*at)));
        order.sort_by_cached_key(|at| (self.size(*at), self.partitions[*at].index));
        let mut has_moved = false;
        // The brokers above their share give first, so that no broker gives a replica and gets another one back.
        for only_above_share in [true, false] {
            for &at in &order {
                let kept = if only_above_share { fair_shares[self.topics[at]] } else { 1 };
                let mut givers = self.replicas[at].clone();
                givers.retain(|from| self.loads[*from].is_open && self.topic_load(at, *from).replicas > kept);
                let burden = |place: &usize| (self.topic_load(at, *place).replicas, self.loads[*place].bytes);
                givers.sort_by_key(|from| Reverse(burden(from)));
                let found = givers.into_iter().find_map(|from| {
                    let takers = open.iter().copied().filter(|to| {
                        self.improves_topic_spread(at, from, *to)
                            && (self.loads[*to].bytes <= most_bytes || self.size(at) < LEAST_TOLERANCE_BYTES)
                            && self.may_shift(at, from, *to)
                    });
                    Some((from, takers.min_by_key(burden)?))
                });
                if let Some((from, to)) = found {
                    self.shift(at, from, to);
                    has_moved = true;
                }
            }
        }
        has_moved
    }

    /// If a topic's partitions differ much in size, its bytes count more than its number of replicas.
    fn improves_topic_spread(&self, at: usize, from: usize, to: usize) -> bool {
        let (giver, taker) = (self.topic_load(at, from), self.topic_load(at, to));
        giver.replicas > taker.replicas + 1
            && taker.bytes.saturating_add(self.size(at).saturating_mul(2))
                <= giver.bytes.saturating_add(self.tolerance_bytes)
    }

    /// The limit on the bytes fits that of `improves_topic_spread`, so that neither step undoes the other.
    fn keeps_topic_spread(&self, at: usize, from: usize, to: usize) -> bool {
        let (giver, taker, size) = (self.topic_load(at, from), self.topic_load(at, to), self.size(at));
        let surplus_bytes = giver.bytes.saturating_sub(taker.bytes);
        giver.replicas > taker.replicas
            || (size > 0 && surplus_bytes > self.tolerance_bytes && surplus_bytes / 2 >= size)
    }

    /// The fullest broker gives a replica to the emptiest one that may have it, again and again. Each replica is
    /// considered once: for the bytes the largest first, for the counts the smallest first. True if something moved.
    fn even_out(&mut self, by_bytes: bool, across_average: bool) -> bool {
        let measure = |load: &Load| if by_bytes { load.bytes } else { load.replicas };
        let tolerance = if by_bytes { self.tolerance_bytes } else { 1 };
        let average = self.average(measure);
        let mut order: Vec<usize> = (0..self.replicas.len()).filter(|at| self.may_change(*at)).collect();
        order.retain(|at| !by_bytes || self.size(*at) > 0);
        // Among replicas of one size, the topics take turns.
        order.sort_by_cached_key(|at| {
            (if by_bytes { self.size(*at) } else { !self.size(*at) }, self.partitions[*at].index)
        });
        let mut offers: Vec<Vec<usize>> = vec![Vec::new(); self.loads.len()];
        for at in order {
            for place in self.replicas[at].iter().filter(|place| self.loads[**place].is_open) {
                offers[*place].push(at);
            }
        }
        let mut has_moved = false;
        loop {
            let givers = (0..offers.len()).filter(|place| !offers[*place].is_empty());
            let Some(from) = givers.max_by_key(|place| measure(&self.loads[*place])) else {
                return has_moved;
            };
            let giver = self.loads[from];
            let mut takers: Vec<usize> = (0..self.loads.len()).collect();
            takers.retain(|to| {
                let (high, low) = (measure(&giver), measure(&self.loads[*to]));
                self.loads[*to].is_open
                    && high.saturating_sub(low) > tolerance
                    && (!across_average || (low <= average && high > average))
            });
            takers.sort_by_key(|to| measure(&self.loads[*to]));
            while let Some(at) = offers[from].pop() {
                let twice = self.size(at).saturating_mul(2);
                let allowed_bytes =
                    giver.bytes.saturating_add(if by_bytes { 0 } else { self.tolerance_bytes });
                let fits = |to: &usize| {
                    (twice == 0 || self.loads[*to].bytes.saturating_add(twice) <= allowed_bytes)
                        && self.keeps_topic_spread(at, from, *to)
                        && self.may_shift(at, from, *to)
                };
                if let Some(to) = takers.iter().copied().find(fits) {
                    self.shift(at, from, to);
                    has_moved = true;
                    break;
                }
            }
        }
    }

    fn spread_leaders(&mut self, changeable: &[usize]) {
        let is_open = Vec::from_iter(self.loads.iter().map(|load| load.is_open));
        leaders::spread(&mut self.replicas, &self.topics, &is_open, changeable);
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
