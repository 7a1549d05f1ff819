//! PURE: which replicas move where, to empty a broker or to even out a cluster (ADR 100).

use std::cmp::Reverse;
use std::collections::BTreeMap;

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
    /// Without the bytes that running moves will still bring. `None`: not known.
    pub free_bytes: Option<u64>,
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
    /// 0 if only the preferred leader changes.
    pub new_replicas: usize,
    pub bytes: u64,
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
            // Straight from above the average to below it first, so that no broker gets bytes and gives others away.
            let steps = [(true, true), (true, false), (false, true), (false, false)];
            if !steps
                .map(|(by_bytes, across_average)| layout.even_out(by_bytes, across_average))
                .contains(&true)
            {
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
            let new_replicas = replicas.iter().filter(|id| !partition.replicas.contains(id)).count();
            let bytes = layout.size(at).saturating_mul(new_replicas as u64);
            plan.moves.push(Move { partition: at, replicas, new_replicas, bytes });
        }
    }
    plan
}

#[derive(Clone, Copy, Default)]
struct Load {
    bytes: u64,
    replicas: u64,
    /// All moves run at once, so a replica that leaves makes no room.
    room_bytes: u64,
    rack: usize,
    /// It may get replicas.
    is_open: bool,
}

/// The cluster as the plan leaves it. Brokers and partitions are known by their places in the input.
struct Layout<'a> {
    brokers: &'a [Broker],
    partitions: &'a [Partition],
    loads: Vec<Load>,
    replicas: Vec<Vec<usize>>,
    tolerance_bytes: u64,
}

impl<'a> Layout<'a> {
    fn new(brokers: &'a [Broker], partitions: &'a [Partition]) -> Layout<'a> {
        let places: BTreeMap<i32, usize> = brokers.iter().enumerate().map(|(at, one)| (one.id, at)).collect();
        let load = |broker: &Broker| Load {
            room_bytes: broker.free_bytes.map_or(0, |free| free - free / 10),
            rack: brokers.iter().position(|other| other.rack == broker.rack).unwrap_or_default(),
            is_open: broker.is_running && !broker.is_drained && broker.free_bytes.is_some(),
            ..Load::default()
        };
        let mut loads: Vec<Load> = brokers.iter().map(load).collect();
        let mut replicas = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let own: Vec<usize> =
                partition.replicas.iter().filter_map(|id| places.get(id).copied()).collect();
            for place in &own {
                loads[*place].bytes = loads[*place].bytes.saturating_add(partition.bytes.unwrap_or(0));
                loads[*place].replicas += 1;
            }
            replicas.push(own);
        }
        let mut layout = Layout { brokers, partitions, loads, replicas, tolerance_bytes: 0 };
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

    fn has_room(&self, at: usize, to: usize) -> bool {
        self.loads[to].room_bytes > self.size(at)
    }

    fn shift(&mut self, at: usize, from: usize, to: usize) {
        let size = self.size(at);
        for place in self.replicas[at].iter_mut().filter(|place| **place == from) {
            *place = to;
        }
        let giver = &mut self.loads[from];
        giver.bytes = giver.bytes.saturating_sub(size);
        giver.replicas -= 1;
        let taker = &mut self.loads[to];
        taker.bytes = taker.bytes.saturating_add(size);
        taker.replicas += 1;
        taker.room_bytes -= size;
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
            let (before, loads) = (self.replicas[at].clone(), self.loads.clone());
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
                self.replicas[at] = before;
                self.loads = loads;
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
            (self.neighbours(at, from, *to), bytes, load.replicas)
        };
        homes.into_iter().filter(|to| self.has_room(at, *to)).min_by_key(burden).ok_or(Obstacle::NoRoom)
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
                        && !self.replicas[at].contains(to)
                        && self.has_room(at, *to)
                        && self.neighbours(at, from, *to) <= self.neighbours(at, from, from)
                };
                if let Some(to) = takers.iter().copied().find(fits) {
                    self.shift(at, from, to);
                    has_moved = true;
                    break;
                }
            }
        }
    }

    /// Changes only the order of replicas, which copies nothing.
    fn spread_leaders(&mut self, changeable: &[usize]) {
        let mut leads = vec![0_usize; self.loads.len()];
        for first in self.replicas.iter().filter_map(|replicas| replicas.first()) {
            leads[*first] += 1;
        }
        for _ in 0..MOST_ROUNDS {
            for at in changeable {
                let replicas = &mut self.replicas[*at];
                let open = (0..replicas.len()).filter(|slot| self.loads[replicas[*slot]].is_open);
                let Some(best) = open.min_by_key(|slot| leads[replicas[*slot]]) else { continue };
                if leads[replicas[0]] > leads[replicas[best]] + 1 {
                    leads[replicas[0]] -= 1;
                    leads[replicas[best]] += 1;
                    replicas.swap(0, best);
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
