//! The pulses between three brokers and three controllers, over links that break in either direction while a failover
//! runs. The controllers' decisions and the brokers' leases are real. Guards rules.md#failover-waits-for-a-lease.

use std::sync::Arc;
use std::time::Duration;

use broker::metadata::session::Session;
use common::config::pulses::{PULSE_TIMEOUT_MS, PulseTimes};
use common::ids::{BrokerEpoch, BrokerId, IncarnationId, Term};
use common::metadata::features::known_levels;
use common::metadata::operations::{Kind, MirrorOperation, Progress, Step};
use common::metadata::record::BrokerRegistration;
use common::metadata::{MetadataBatch, MetadataDelta, MetadataImage, MetadataRecord};
use controller::control::pulses::Pulses;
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
    let batch = MetadataBatch {
        term: Term(1),
        offset: image.offset.next(),
        predecessor_term: image.term,
        timestamp_ms: 0,
        records: vec![MetadataRecord::MirrorOperation { operation }],
    };
    image.apply(&batch, &mut MetadataDelta::default()).expect("the record fits");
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
