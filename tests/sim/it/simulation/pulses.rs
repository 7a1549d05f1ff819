//! The pulses between three brokers and three controllers, over links that break in either direction while a failover
//! runs. The controllers' decisions and the brokers' leases are real. Guards rules.md#failover-waits-for-a-lease.

use std::sync::Arc;
use std::time::Duration;

use broker_metadata::session::Session;
use common::config::pulses::{PULSE_TIMEOUT_MS, PulseTimes};
use common::ids::{BrokerEpoch, BrokerId, IncarnationId, Term};
use common::metadata::features::{METADATA_FEATURE, METADATA_LEVEL, known_levels};
use common::metadata::operations::{Kind, MirrorOperation, Progress, Step};
use common::metadata::record::BrokerRegistration;
use common::metadata::{MetadataBatch, MetadataDelta, MetadataImage, MetadataRecord};
use controller::control::pulses::{Pulses, QUORUM_PATIENCE_MS};
use kagami_sim::simulation::random::Random;

const NODES: usize = 3;
const FAULTS_END_MS: u64 = 30_000;
const SETTLED_MS: u64 = 36_000;
const END_MS: u64 = 50_000;

#[derive(Clone, Copy, PartialEq)]
enum State {
    Open,
    Silent,
    NoAnswers,
}

struct Link {
    broker: usize,
    controller: usize,
    state: State,
    changed_ms: u64,
    due_ms: u64,
    follows_answer: bool,
}

fn failing_over() -> MetadataImage {
    let mut image = MetadataImage::default();
    for id in 0..NODES {
        let registration = BrokerRegistration {
            broker_epoch: BrokerEpoch(1),
            incarnation_id: IncarnationId(uuid::Uuid::nil()),
            endpoints: Vec::new(),
            inter_broker_endpoint: 0,
            rack: None,
            directories: Vec::new(),
            features: known_levels(),
            fenced: false,
            in_controlled_shutdown: false,
        };
        image.brokers.insert(BrokerId(id as i32), Arc::new(registration));
    }
    let progress = Progress { step: Step::Releasing, ..Progress::default() };
    let operation = Arc::new(MirrorOperation { kind: Kind::Failover, progress, ..Default::default() });
    let level = MetadataRecord::FeatureLevel { name: METADATA_FEATURE.to_owned(), level: METADATA_LEVEL };
    after(&image, vec![level, MetadataRecord::MirrorOperation { operation }])
}

fn after(image: &MetadataImage, records: Vec<MetadataRecord>) -> MetadataImage {
    let (mut image, offset, predecessor_term) = (image.clone(), image.offset.next(), image.term);
    let batch = MetadataBatch { term: Term(1), offset, predecessor_term, timestamp_ms: 0, records };
    image.apply(&batch, &mut MetadataDelta::default()).expect("the records fit");
    image
}

/// Changes all links of a broker, all links of a controller, or one link.
fn change_links(links: &mut [Link], random: &mut Random, now_ms: u64) {
    let state = [State::Open, State::Open, State::Silent, State::NoAnswers][random.below(4)];
    let (broker, controller, kind) = (random.below(NODES), random.below(NODES), random.below(3));
    for link in links {
        if (kind == 0 || link.broker == broker) && (kind == 1 || link.controller == controller) {
            (link.state, link.changed_ms) = (state, now_ms);
        }
    }
}

/// Gives how often a broker was given up, and how often the leadership has moved.
fn run(seed: u64, image: &MetadataImage) -> (usize, usize) {
    let (mut random, times, at) = (Random::new(seed), PulseTimes::of_session(9_000), Duration::from_millis);
    let mut links = Vec::from_iter((0..NODES * NODES).map(|index| Link {
        broker: index / NODES,
        controller: index % NODES,
        state: State::Open,
        changed_ms: 0,
        due_ms: random.below(500) as u64,
        follows_answer: true,
    }));
    let mut controllers: [Pulses; NODES] = std::array::from_fn(|_| Pulses::new(times));
    let mut leases = [Session::default(); NODES];
    let (mut active, mut active_since_ms, mut given_up, mut moves) = (0_usize, 0_u64, 0, 0);
    for now_ms in (0..END_MS).step_by(100) {
        if now_ms < FAULTS_END_MS && random.chance(30) {
            change_links(&mut links, &mut random, now_ms);
        }
        for link in links.iter_mut().filter(|link| link.due_ms <= now_ms) {
            let is_answered = link.state == State::Open;
            if link.state != State::Silent {
                // After an answer the broker repeats a pulse that has not counted.
                let counts = link.follows_answer || is_answered;
                controllers[link.controller].note(image, BrokerId(link.broker as i32), counts, now_ms);
            }
            if is_answered && link.controller == active {
                leases[link.broker].answered(at(now_ms), at(now_ms), at(times.lease_ms), false);
            }
            link.follows_answer = is_answered;
            link.due_ms = now_ms + if is_answered { times.interval_ms } else { PULSE_TIMEOUT_MS };
        }
        for id in controllers[active].given_up(image, active_since_ms, now_ms) {
            let link = &links[id.0 as usize * NODES + active];
            assert!(!leases[link.broker].holds(at(now_ms)), "seed {seed}: given up within its lease");
            let is_healthy = link.state == State::Open && now_ms > link.changed_ms + PULSE_TIMEOUT_MS;
            assert!(!is_healthy, "seed {seed}: a healthy broker is given up");
            given_up += 1;
        }
        let hearing = (0..NODES).find(|other| *other != active && controllers[*other].hears_brokers(now_ms));
        if controllers[active].must_hand_over(hearing.is_some(), now_ms) {
            assert!(now_ms < SETTLED_MS, "seed {seed}: the leadership circles");
            (active, active_since_ms, moves) = (hearing.expect("a successor"), now_ms, moves + 1);
        }
    }
    links.retain(|link| link.state == State::Open);
    let hears = links.iter().any(|link| link.controller == active);
    assert!(hears || links.is_empty(), "seed {seed}: a deaf controller stays active");
    (given_up, moves)
}

#[test]
fn no_broker_is_given_up_within_its_lease_and_the_leadership_comes_to_rest_where_brokers_are_heard() {
    let image = failing_over();
    let outcomes = Vec::from_iter((1..=300).map(|seed| run(seed, &image)));
    assert!(outcomes.iter().any(|(given_up, _)| *given_up > 0));
    assert!(outcomes.iter().any(|(_, moves)| *moves > 0));
}

const SESSION_MS: u64 = 9_000;
const FREEZES_MS: u64 = 30_000;

struct Voter {
    pulses: Pulses,
    /// An index into the log.
    applied: usize,
    /// It applies nothing before this time.
    stalls_until_ms: u64,
    /// It believes until then that it is active.
    answers_until_ms: u64,
    /// The index of its proposal.
    awaits: Option<usize>,
}

impl Voter {
    fn started(applied: usize) -> Voter {
        let pulses = Pulses::new(PulseTimes::of_session(SESSION_MS));
        Voter { pulses, applied, stalls_until_ms: 0, answers_until_ms: 0, awaits: None }
    }
}

/// The leadership moves every 1 to 5 s. Until `FREEZES_MS`, links break, deposed leaders go on answering, and voters
/// apply late. Then the links are whole, and broker 0 is frozen. Throughout, each voter but the first can die when it
/// is deposed. Gives how long after the freeze a failover, and the end of the session, would fence that broker.
fn run_with_moves(seed: u64, image: &MetadataImage) -> [u64; 2] {
    let (mut random, times, at) =
        (Random::new(seed), PulseTimes::of_session(SESSION_MS), Duration::from_millis);
    let mut links = Vec::from_iter((0..NODES * NODES).map(|index| Link {
        broker: index / NODES,
        controller: index % NODES,
        state: State::Open,
        changed_ms: 0,
        due_ms: random.below(500) as u64,
        follows_answer: true,
    }));
    let mut voters: [Voter; NODES] = std::array::from_fn(|_| Voter::started(0));
    let (mut log, mut leases) = (vec![image.clone()], [Session::default(); NODES]);
    let (mut active, mut active_since_ms, mut moves_ms, mut waits) = (0, 0, 1_000, [u64::MAX; 2]);
    let longest_stay_ms = [1, 1_000, 4_000][random.below(3)];
    for now_ms in (0..FREEZES_MS + 30_000).step_by(100) {
        let has_faults = now_ms + 6_000 < FREEZES_MS;
        if has_faults && random.chance(40) {
            change_links(&mut links, &mut random, now_ms);
        }
        for link in links.iter_mut().filter(|_| !has_faults) {
            let state = if link.broker == 0 && now_ms >= FREEZES_MS { State::Silent } else { State::Open };
            if std::mem::replace(&mut link.state, state) != state {
                link.changed_ms = now_ms;
            }
        }
        if now_ms >= moves_ms {
            let deposed = &mut voters[active];
            deposed.answers_until_ms =
                now_ms + if has_faults && random.chance(500) { QUORUM_PATIENCE_MS } else { 0 };
            deposed.stalls_until_ms = deposed.stalls_until_ms.max(deposed.answers_until_ms);
            deposed.awaits = None;
            if active != 0 && random.chance(300) {
                *deposed = Voter::started(deposed.applied);
            }
            (active, active_since_ms) = ((active + 1) % NODES, now_ms);
            moves_ms = now_ms + 1_000 + random.below(longest_stay_ms) as u64;
            (voters[active].applied, voters[active].answers_until_ms) = (log.len() - 1, u64::MAX);
        }
        for voter in &mut voters {
            if now_ms >= voter.stalls_until_ms {
                voter.applied = log.len() - 1;
                voter.stalls_until_ms = now_ms + if has_faults && random.chance(20) { 5_000 } else { 0 };
            }
            voter.pulses.observe(&log[voter.applied], now_ms);
        }
        for link in links.iter_mut().filter(|link| link.due_ms <= now_ms) {
            let (voter, broker) = (&mut voters[link.controller], BrokerId(link.broker as i32));
            let (is_answered, image) = (link.state == State::Open, &log[voter.applied]);
            if link.state != State::Silent {
                voter.pulses.note(image, broker, link.follows_answer || is_answered, now_ms);
            }
            if is_answered && now_ms < voter.answers_until_ms && voter.pulses.renews_lease(image, broker) {
                leases[link.broker].answered(at(now_ms), at(now_ms), at(times.lease_ms), false);
            }
            link.follows_answer = is_answered;
            link.due_ms = now_ms + if is_answered { times.interval_ms } else { PULSE_TIMEOUT_MS };
        }
        let (leader, draft) = (&mut voters[active], log.last().expect("an image"));
        let fenced = [
            leader.pulses.given_up(draft, active_since_ms, now_ms),
            leader.pulses.lapsed(draft, SESSION_MS, now_ms),
        ];
        for (wait, id) in
            fenced.iter().enumerate().flat_map(|(wait, ids)| ids.iter().map(move |id| (wait, id)))
        {
            let link = &links[id.0 as usize * NODES + active];
            assert!(
                !leases[link.broker].holds(at(now_ms)),
                "seed {seed}: fenced within its lease at {now_ms}"
            );
            let is_healthy = link.state == State::Open && now_ms > link.changed_ms + PULSE_TIMEOUT_MS;
            assert!(!is_healthy, "seed {seed}: a healthy broker is fenced at {now_ms}");
            if link.broker == 0 && now_ms >= FREEZES_MS {
                waits[wait] = waits[wait].min(now_ms - FREEZES_MS);
            }
        }
        if leader.awaits.take_if(|index| leader.applied >= *index).is_some() {
            leader.pulses.silences_committed();
        }
        if leader.awaits.is_none()
            && leader.pulses.has_silences_to_propose(&log[leader.applied], true, now_ms)
        {
            log.push(after(draft, leader.pulses.propose_silences(draft, true, now_ms)));
            leader.awaits = Some(log.len() - 1);
        }
    }
    assert!(leases[1].holds(at(FREEZES_MS + 29_900)), "seed {seed}: a healthy broker has no lease");
    waits
}

/// The voter that outlives the wait may have to wait for its turn, which takes two stays of the others.
#[test]
fn a_silent_broker_is_fenced_within_a_bound_and_after_its_lease_while_the_leadership_moves() {
    let image = failing_over();
    let waits = Vec::from_iter((1..=500).map(|seed| (seed, run_with_moves(seed, &image))));
    for (seed, [in_failover, by_session]) in &waits {
        assert!(*in_failover <= 20_000 && *by_session <= 23_000, "seed {seed}: {in_failover}, {by_session}");
    }
    let in_time = waits.iter().filter(|(_, [in_failover, _])| *in_failover <= 10_000).count();
    assert!(2 * in_time > waits.len(), "{in_time}");
}
