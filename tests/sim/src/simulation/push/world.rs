//! Both logs, the coordinator's record and the leaders, and what a seed does to them.

use broker_mirroring::to_kafka::push::{Action, Terms};
use common::ids::LeaderEpoch;
use protocol::mirror::push_state::StoredPush;

use super::Mutation;
use super::kafka::{Kafka, PRODUCER};
use super::leader::{Connection, Leader, trouble};
use super::log::{Log, REPLICAS};
use super::oracle::Memory;
use crate::simulation::random::Random;
use crate::simulation::world::Violation;

/// What can happen in a seed, besides kills and lost answers.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    pub padding: bool,
    /// Deposed leaders wake up, and the requests of a closed connection arrive at any time.
    pub late: bool,
    pub cleaners: bool,
    /// The records are so old that Kafka forgets their producer.
    pub old_records: bool,
    pub strays: bool,
    pub retention: bool,
    /// The operator cancels the push, and begins it anew.
    pub repeats: bool,
    /// Kafka's offsets before the push.
    pub tail: i32,
}

/// A request whose sender no longer waits for the answer.
enum Late {
    AtKafka(Connection),
    AtCoordinator(StoredPush),
}

pub struct World {
    pub random: Random,
    pub profile: Profile,
    mutation: Option<Mutation>,
    pub steps: u64,
    pub now_ms: i64,
    is_traced: bool,
    pub trace: Vec<String>,
    pub is_healed: bool,
    pub log: Log,
    pub kafka: Kafka,
    pub stored: Option<StoredPush>,
    /// Of the newest failback.
    pub push_id: i64,
    /// Kafka's log end as that failback has shown it.
    pub previewed_end: i64,
    /// The leader cannot begin the push of that failback.
    pub is_refused: bool,
    leader_epoch: i32,
    /// The last one is the leader. The others do not know that they are deposed.
    leaders: Vec<Leader>,
    late: Vec<(u64, Late)>,
    pub memory: Memory,
}

impl World {
    pub fn new(seed: u64, mutation: Option<Mutation>, is_traced: bool) -> World {
        let mut random = Random::new(seed);
        let profile = Profile {
            padding: random.chance(800),
            late: random.chance(600),
            cleaners: random.chance(400),
            old_records: random.chance(200),
            strays: random.chance(250),
            retention: random.chance(100),
            repeats: random.chance(250),
            tail: random.between(0, 5) as i32,
        };
        let mut kafka = Kafka::default();
        if profile.tail > 0 {
            kafka.stray(profile.tail);
            kafka.replicate(profile.tail.into());
        }
        let mut world = World {
            random,
            profile,
            mutation,
            steps: 0,
            now_ms: 0,
            is_traced,
            trace: Vec::new(),
            is_healed: false,
            log: Log::default(),
            kafka,
            stored: None,
            push_id: 1,
            previewed_end: profile.tail.into(),
            is_refused: false,
            leader_epoch: 0,
            leaders: Vec::new(),
            late: Vec::new(),
            memory: Memory::default(),
        };
        world.lead(0);
        world
    }

    pub fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn note(&mut self, line: impl FnOnce(&World) -> String) {
        if self.is_traced {
            let line = format!("{:>5} {}", self.steps, line(self));
            self.trace.push(line);
        }
    }

    pub fn heal(&mut self) {
        (self.is_healed, self.log.stable_end) = (true, self.log.end());
        self.leaders.iter_mut().for_each(|leader| leader.frozen_until = 0);
        self.note(|_| "the faults end".to_owned());
    }

    pub fn is_level(&self) -> bool {
        let is_stored = self.stored.as_ref().is_some_and(|StoredPush { record, .. }| {
            (record.push_id, record.window.from, record.window.kafka_end)
                == (self.push_id, self.log.end(), self.kafka.log_end())
                && record.failure.is_none()
        });
        let is_quiet = self.late.is_empty() && self.leaders.len() == 1;
        is_stored && is_quiet && self.leaders.iter().all(Leader::is_confirmed)
    }

    pub fn step(&mut self) -> Result<(), Violation> {
        (self.steps, self.now_ms) = (self.steps + 1, self.now_ms + 20);
        if !self.is_healed {
            self.write();
            self.disturb()?;
        } else if self.leaders.len() > 1 && self.random.chance(20) {
            let mut zombie = self.leaders.remove(0);
            self.leave_requests(&mut zombie)?;
        }
        if self.random.chance(150) {
            self.kafka.replicate(self.kafka.log_end());
        }
        let has_failed =
            |stored: &StoredPush| stored.record.push_id == self.push_id && stored.record.failure.is_some();
        if (self.is_refused || self.stored.as_ref().is_some_and(has_failed)) && self.random.chance(100) {
            self.repeat_failback()?;
        }
        self.deliver_late()?;
        let index = if self.random.chance(500) {
            self.leaders.len() - 1
        } else {
            self.random.below(self.leaders.len())
        };
        if self.leaders[index].frozen_until > self.steps {
            return Ok(());
        }
        let mut leader = self.leaders.remove(index);
        if let Some(event) = self.carry_out(&mut leader)? {
            self.note(|_| format!("leader {}: {:?} -> {event:?}", leader.terms.leader_epoch, leader.action));
            leader.take(event, self.now_ms);
        }
        self.leaders.insert(index, leader);
        Ok(())
    }

    /// Producers here never wait for the push.
    fn write(&mut self) {
        if self.random.chance(100) {
            let (count, is_committed) = (1 + self.random.below(4), self.random.chance(700));
            self.log.append(count, is_committed);
        }
        if self.random.chance(80) {
            self.log.stable_end = self.log.end();
        }
    }

    fn disturb(&mut self) -> Result<(), Violation> {
        let (profile, pushed) = (self.profile, self.stored.as_ref().map_or(0, |one| one.record.window.from));
        match self.random.below(1_000) {
            0..10 => {
                self.note(|_| "the leader is killed".to_owned());
                if let Some(mut killed) = self.leaders.pop() {
                    self.leave_requests(&mut killed)?;
                }
                self.elect();
            }
            10..18 if profile.late && self.leaders.len() < REPLICAS => {
                self.note(|_| "the leader freezes, and is deposed".to_owned());
                let until = self.steps + self.random.below(80) as u64;
                if let Some(leader) = self.leaders.last_mut() {
                    leader.frozen_until = until;
                }
                self.elect();
            }
            18..24 if self.leaders.len() > 1 => {
                let mut zombie = self.leaders.remove(0);
                self.leave_requests(&mut zombie)?;
            }
            24..44 => self.lose_answer()?,
            44..52 => {
                let kept = self.random.below(3);
                self.kafka.elect(kept);
                self.note(|world| format!("Kafka's leader is killed: {}", world.kafka));
            }
            52..92 if profile.cleaners => {
                let (replica, offset) = (self.random.below(REPLICAS), pushed + self.random.between(0, 12));
                self.log.clean(replica, offset);
                self.note(|_| format!("replica {replica} cleans offset {offset}"));
            }
            92..112 if profile.old_records => {
                self.kafka.forget_producer();
                self.note(|_| "Kafka forgets the producer".to_owned());
            }
            112..116 if profile.strays => {
                self.kafka.stray(1 + self.random.below(3) as i32);
                self.note(|world| format!("a stray write: {}", world.kafka));
            }
            116..120 if profile.retention => {
                self.log.start =
                    self.log.start.max(self.log.stable_end.min(pushed + self.random.between(0, 6)));
                self.note(|world| format!("retention deletes up to {}", world.log.start));
            }
            120..128 if profile.repeats => self.repeat_failback()?,
            _ => {}
        }
        Ok(())
    }

    fn lead(&mut self, replica: usize) {
        let (push_id, padding) = (self.push_id, self.profile.padding);
        let terms =
            Terms { push_id, producer_id: PRODUCER, leader_epoch: LeaderEpoch(self.leader_epoch), padding };
        self.leaders.push(Leader::new(terms, replica));
    }

    fn elect(&mut self) {
        self.leader_epoch += 1;
        let replica = self.random.below(REPLICAS);
        self.lead(replica);
    }

    fn repeat_failback(&mut self) -> Result<(), Violation> {
        let Some(mut leader) = self.leaders.pop() else { return Ok(()) };
        self.leave_requests(&mut leader)?;
        (self.push_id, self.previewed_end, self.is_refused) = (self.push_id + 1, self.kafka.log_end(), false);
        self.note(|world| format!("failback {}: {}", world.push_id, world.kafka));
        self.lead(leader.replica);
        Ok(())
    }

    fn lose_answer(&mut self) -> Result<(), Violation> {
        let Some(mut leader) = self.leaders.pop() else { return Ok(()) };
        self.note(|_| format!("no answer to {:?}", leader.action));
        self.leave_requests(&mut leader)?;
        leader.take(trouble("no answer"), self.now_ms);
        self.leaders.push(leader);
        Ok(())
    }

    /// What the leader has sent can still arrive.
    fn leave_requests(&mut self, leader: &mut Leader) -> Result<(), Violation> {
        let mut request = match (leader.connection.take(), &leader.action) {
            (Some(connection), _) => Late::AtKafka(connection),
            (None, Action::Store(write)) => Late::AtCoordinator(write.clone()),
            (None, _) => return Ok(()),
        };
        if self.profile.late && self.random.chance(600) {
            let due = self.steps + self.random.below(60) as u64;
            self.late.push((due, request));
            return Ok(());
        }
        while self.random.chance(700) && self.arrive(&mut request)? {}
        Ok(())
    }

    /// False: nothing more of the request can arrive.
    fn arrive(&mut self, request: &mut Late) -> Result<bool, Violation> {
        match request {
            Late::AtKafka(connection) => self.deliver(connection),
            Late::AtCoordinator(write) => {
                let event = self.store(write.clone())?;
                self.note(|_| format!("  a late {write:?} -> {event:?}"));
                Ok(false)
            }
        }
    }

    fn deliver_late(&mut self) -> Result<(), Violation> {
        let Some(index) = self.late.iter().position(|(due, _)| *due <= self.steps) else { return Ok(()) };
        let (_, mut request) = self.late.remove(index);
        if self.arrive(&mut request)? {
            let due = self.steps + self.random.below(4) as u64;
            self.late.push((due, request));
        }
        Ok(())
    }
}
