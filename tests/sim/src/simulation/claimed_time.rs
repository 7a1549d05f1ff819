//! The time that a failover's report or a restore point claims, beside a source that splits, deposes leaders and gets
//! new topics (docs/development/testing.md#simulation). `Lag`, `Round` and `UncopiedTopics` are the broker's own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_mirroring::lag::{Contact, Lag, Now};
use broker_mirroring::source::confirmation::{Round, UncopiedTopics};
use broker_mirroring::source::{SourceMetadata, SourcePartition, SourceTopic};
use common::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition};

use super::Outcome;
use super::mutation::mutations;
use super::random::Random;
use super::world::Violation;

pub const TIME_IS_TRUE: &str = "no committed record from before the claimed time is missing";
const TIME_ADVANCES: &str = "after the last fault the claimed time is current";
const STEPS: usize = 400;
const TOPIC: &str = "copied";

mutations! {
    /// rules.md#confirmed-time: more than half of the listed brokers confirm the leader
    LeaderVouchesAlone,
    /// rules.md#confirmed-time: a report claims the confirmed time, and not that of the status
    StatusTimeIsClaimed,
    /// rules.md#confirmed-time: a confirmation counts only for the fetches from the leader that it names
    SuccessorVouchesForDeposedLeader,
    /// rules.md#confirmed-time: the time does not pass the creation of a matching topic without a copy
    NewTopicsAreIgnored,
    /// rules.md#confirmed-time: several brokers list the topics, because one may be cut off
    OneListingCounts,
    /// rules.md#confirmed-time: a stored time counts only while the log has its records
    StoredTimeOutlivesRecords,
    /// rules.md#confirmed-time: the in-sync replicas that could go on under another leader confirm too
    MajorityOutvotesReplicas,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Write,
    NewTopic,
    /// A broker loses its controllers and the other brokers.
    CutOff,
    /// The controllers fence the brokers that are cut off, and replace such a leader.
    Fence,
    Reconnect,
    /// The standby reaches other brokers of the source than before.
    ChangeLinks,
    OpenLinks,
    Fetch,
    Round,
    /// The mirror's coordinator creates the copies of new topics.
    Refresh,
    /// The next leader of the copy begins with the stored time, and its disk may have lost a record.
    Restart,
}

const DRAWN: [(Event, usize); 11] = [
    (Event::Write, 5),
    (Event::NewTopic, 1),
    (Event::CutOff, 1),
    (Event::Fence, 2),
    (Event::Reconnect, 1),
    (Event::ChangeLinks, 1),
    (Event::OpenLinks, 1),
    (Event::Fetch, 8),
    (Event::Round, 4),
    (Event::Refresh, 2),
    (Event::Restart, 1),
];

/// What a broker of the source knows.
#[derive(Clone, Debug)]
struct View {
    listed: BTreeSet<i32>,
    leader: i32,
    epoch: i32,
    records: usize,
    topics: usize,
}

struct World {
    random: Random,
    mutation: Option<Mutation>,
    now_ms: i64,
    brokers: i32,
    /// Each broker has a replica.
    min_in_sync: usize,
    /// No client could prove that it knows all topics then, so such a source gets no new ones.
    may_lose_majority: bool,
    current: View,
    cut_off: BTreeMap<i32, View>,
    /// When each record of the copied partition was acknowledged, and the first record of each new topic.
    records_ms: Vec<i64>,
    topics_ms: Vec<i64>,
    reached: Vec<i32>,
    copied_records: usize,
    copied_topics: usize,
    /// The leader and the epoch of the running fetch.
    fetch: Option<(i32, i32)>,
    step: u32,
    lag: Lag,
    contact: Arc<Contact>,
    uncopied: UncopiedTopics,
}

pub fn run(seed: u64, mutation: Option<Mutation>, trace: bool) -> Outcome {
    let mut world = World::new(Random::new(seed), mutation);
    let weighted =
        Vec::from_iter(DRAWN.iter().flat_map(|(event, weight)| std::iter::repeat_n(*event, *weight)));
    let faulty = Vec::from_iter((0..STEPS).filter_map(|_| world.random.pick(&weighted)));
    let healing = [Event::Reconnect, Event::OpenLinks, Event::Refresh].into_iter();
    let events =
        faulty.into_iter().chain(healing).chain([Event::Fetch; STEPS]).chain([Event::Round, Event::Fetch]);
    let mut outcome = Outcome { seed, steps: 0, simulated_ms: 0, violation: None, trace: Vec::new() };
    for event in events {
        world.handle(event);
        (outcome.steps, outcome.simulated_ms) = (outcome.steps + 1, world.now_ms);
        let (claimed_ms, missing_ms) = (world.claimed_ms(), world.oldest_missing_ms());
        let state = || format!("claimed {claimed_ms:?}, missing from {missing_ms:?}, {:?}", world.current);
        outcome.trace.extend(trace.then(|| format!("{:>8} {event:?}: {}", world.now_ms, state())));
        if missing_ms.is_some() && missing_ms < claimed_ms {
            return Outcome { violation: Some(Violation { rule: TIME_IS_TRUE, detail: state() }), ..outcome };
        }
    }
    let is_old = world.claimed_ms() < Some(world.now_ms - 2_000);
    Outcome { violation: is_old.then(|| Violation { rule: TIME_ADVANCES, detail: String::new() }), ..outcome }
}

impl World {
    fn new(mut random: Random, mutation: Option<Mutation>) -> World {
        let brokers = random.pick(&[1, 3, 3, 4, 5]).unwrap_or(3);
        World {
            min_in_sync: random.pick(&[1, 2]).unwrap_or(1).min(brokers as usize),
            may_lose_majority: random.chance(400),
            random,
            mutation,
            now_ms: 0,
            brokers,
            current: View { listed: (1..=brokers).collect(), leader: 1, epoch: 0, records: 0, topics: 0 },
            cut_off: BTreeMap::new(),
            records_ms: Vec::new(),
            topics_ms: Vec::new(),
            reached: (1..=brokers).collect(),
            copied_records: 0,
            copied_topics: 0,
            fetch: None,
            step: 0,
            lag: Lag::since(0),
            contact: Arc::default(),
            uncopied: UncopiedTopics::default(),
        }
    }

    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn claimed_ms(&self) -> Option<i64> {
        let reading = self.lag.reading(self.now_ms);
        if self.has(Mutation::StatusTimeIsClaimed) { reading.shown_ms } else { reading.confirmed_ms }
    }

    /// A new topic counts until it has a copy, whose own time a report then tells.
    fn oldest_missing_ms(&self) -> Option<i64> {
        self.records_ms
            .get(self.copied_records)
            .into_iter()
            .chain(self.topics_ms.get(self.copied_topics))
            .min()
            .copied()
    }

    fn acknowledges(&self) -> bool {
        let working = self.current.listed.iter().filter(|broker| !self.cut_off.contains_key(broker));
        !self.cut_off.contains_key(&self.current.leader) && working.count() >= self.min_in_sync
    }

    fn view_of(&self, broker: i32) -> Option<View> {
        self.reached.contains(&broker).then(|| self.cut_off.get(&broker).unwrap_or(&self.current).clone())
    }

    fn any_view(&mut self) -> Option<(i32, View)> {
        let broker = self.random.pick(&self.reached)?;
        Some((broker, self.view_of(broker)?))
    }

    fn handle(&mut self, event: Event) {
        self.now_ms += self.random.between(1, 1_000);
        let all = Vec::from_iter(1..=self.brokers);
        match event {
            Event::Write if self.acknowledges() => {
                self.records_ms.push(self.now_ms);
                self.current.records += 1;
            }
            Event::NewTopic if !self.may_lose_majority => {
                self.topics_ms.push(self.now_ms);
                self.current.topics += 1;
            }
            Event::CutOff
                if (self.cut_off.len() + 1) * if self.may_lose_majority { 1 } else { 2 } < all.len() =>
            {
                let broker = self.random.pick(&all).filter(|_| self.random.chance(500));
                self.cut_off.entry(broker.unwrap_or(self.current.leader)).or_insert(self.current.clone());
            }
            Event::Write | Event::NewTopic | Event::CutOff => {}
            Event::Fence => {
                self.current.listed.retain(|broker| !self.cut_off.contains_key(broker));
                let listed = Vec::from_iter(self.current.listed.iter().copied());
                if let Some(leader) =
                    self.random.pick(&listed).filter(|_| !listed.contains(&self.current.leader))
                {
                    (self.current.leader, self.current.epoch) = (leader, self.current.epoch + 1);
                }
            }
            Event::Reconnect => {
                (self.current.listed, self.cut_off) = (all.into_iter().collect(), BTreeMap::new())
            }
            Event::ChangeLinks if self.random.chance(500) => {
                self.reached = self.cut_off.keys().copied().collect()
            }
            Event::ChangeLinks => {
                self.reached = all.into_iter().filter(|_| self.random.chance(600)).collect()
            }
            Event::OpenLinks => self.reached = all,
            Event::Fetch => self.fetch(),
            Event::Round => self.round(),
            Event::Refresh => {
                let listed = self.any_view().map_or(0, |(_, view)| view.topics);
                self.copied_topics = self.copied_topics.max(listed);
            }
            Event::Restart => self.restart(),
        }
    }

    fn fetch(&mut self) {
        let asked =
            self.fetch.and_then(|(leader, epoch)| self.view_of(leader).filter(|view| view.epoch == epoch));
        let Some(view) = asked else { return self.find_leader() };
        let end = Offset(view.records as i64);
        self.copied_records =
            self.copied_records.max(view.records.min(self.copied_records + 1 + self.random.below(4)));
        self.contact.asked(self.now_ms, 500);
        self.lag.source_is_at(self.step, end, end, self.now_ms);
        self.lag.destination_is_at(Offset(self.copied_records as i64));
        self.contact.answered(self.now_ms);
    }

    fn find_leader(&mut self) {
        self.lag.left(self.step);
        self.fetch = self.any_view().map(|(_, view)| (view.leader, view.epoch));
        if self.step == 0 || !self.has(Mutation::SuccessorVouchesForDeposedLeader) {
            self.step += 1;
            self.lag.fetch_begins(self.step, self.now_ms);
        }
        self.contact = Arc::default();
        self.lag.joined(self.step, &self.contact);
    }

    fn round(&mut self) {
        let (Some((_, epoch)), Some((lister, view))) = (self.fetch, self.any_view()) else { return };
        let mut round = Round { listing: view.answer(), lister: Some(lister), others: BTreeMap::new() };
        while round.lacking_answers(round.listed().len()) > 0 {
            let unasked = round
                .listed()
                .into_keys()
                .filter(|it| !round.has_answer_of(*it) && self.reached.contains(it));
            let Some(broker) = self.random.pick(&Vec::from_iter(unasked)) else { break };
            round.others.extend(self.view_of(broker).map(|view| (broker, view.answer())));
        }
        let rivals = |round: &Round| match self.has(Mutation::MajorityOutvotesReplicas)
            || self.has(Mutation::LeaderVouchesAlone)
        {
            true => Vec::new(),
            false => round.rivals(TOPIC, 0, self.min_in_sync),
        };
        for broker in rivals(&round) {
            let light = self
                .view_of(broker)
                .map(|view| SourceMetadata { topics: Default::default(), ..view.answer() });
            round.others.extend(light.filter(|_| !round.has_answer_of(broker)).map(|told| (broker, told)));
        }
        let has_rivals = !rivals(&round).is_empty();
        let listed = round.listed().len();
        let voters = if self.has(Mutation::LeaderVouchesAlone) { 1 } else { listed };
        let is_led =
            round.confirms(voters, TOPIC, TopicIdPartition::new(TopicId::ZERO, 0), LeaderEpoch(epoch));
        let is_current = round.lacking_listings(voters) == 0;
        let views = round.others.iter().filter(|(_, told)| !told.topics.is_empty()).map(|(broker, _)| broker);
        let views = views.filter(|_| !self.has(Mutation::OneListingCounts));
        let topics = views
            .filter_map(|broker| self.view_of(*broker))
            .fold(view.topics, |most, it| most.max(it.topics));
        let new = (self.copied_topics..topics).filter(|_| !self.has(Mutation::NewTopicsAreIgnored));
        let new = BTreeSet::from_iter(new.map(|number| Arc::from(number.to_string())));
        let covered_ms = is_current.then(|| self.uncopied.covered_ms(self.now_ms, &new)).flatten();
        self.lag.note_confirmation(
            self.step,
            covered_ms.filter(|_| is_led && !has_rivals).ok_or_else(|| "unconfirmed".into()),
        );
    }

    fn restart(&mut self) {
        let now = Now { wall_ms: self.now_ms, steady_ms: self.now_ms };
        let (stored, before) = (self.lag.heard(now), self.copied_records);
        self.copied_records = before.saturating_sub(self.random.below(2));
        let log_end =
            if self.has(Mutation::StoredTimeOutlivesRecords) { before } else { self.copied_records };
        (self.lag, self.fetch, self.step) = (Lag::since(self.now_ms), None, 0);
        self.uncopied = UncopiedTopics::default();
        if let Some(stored) = stored {
            self.lag.restore(stored, Offset(log_end as i64), now);
        }
    }
}

impl View {
    fn answer(&self) -> SourceMetadata {
        let (leader, epoch) = (Some(self.leader), Some(LeaderEpoch(self.epoch)));
        let in_sync = Vec::from_iter(self.listed.iter().copied());
        let partitions = [(0, SourcePartition { leader, epoch, replicas: 5, in_sync, error: None })].into();
        let topic = SourceTopic { name: TOPIC.into(), id: None, internal: false, error: None, partitions };
        SourceMetadata {
            brokers: self.listed.iter().map(|id| (*id, ("source".into(), *id as u16))).collect(),
            topics: [(topic.name.clone(), topic)].into(),
            ..SourceMetadata::default()
        }
    }
}
