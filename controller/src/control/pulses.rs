//! Soft state: *pulses* are small calls that each broker makes to every controller (ADR 95). They show when the brokers
//! reach only another controller, which must then lead, and which silent broker a failover fences early. A pulse counts
//! only if the broker got the last answer, so a link must work both ways. Times are monotonic milliseconds.

use std::collections::BTreeMap;

use common::config::pulses::{PULSE_TIMEOUT_MS, PULSES_LEVEL, PulseTimes};
use common::ids::{BrokerId, MetadataOffset};
use common::metadata::MetadataImage;
use common::metadata::features::METADATA_FEATURE;
use common::metadata::operations::{State, Step};

/// A leader that has not heard of a majority for so long stops answering, so that brokers and clients look for another
/// one. Far above what a busy machine takes for a heartbeat.
pub const QUORUM_PATIENCE_MS: u64 = 3_000;
/// A broker that still misses the answers says so again within this time.
const COMPLAINT_LASTS_MS: u64 = 5 * PULSE_TIMEOUT_MS;

#[derive(Debug)]
pub struct Pulses {
    times: PulseTimes,
    /// The last pulse of any broker, also of one that has yet to register.
    heard_ms: Option<u64>,
    /// Since then another voter has heard brokers, and this controller has heard none.
    deaf_since_ms: Option<u64>,
    brokers: BTreeMap<BrokerId, Trace>,
    /// Each broker that was registered at this offset has a trace.
    traced_offset: Option<MetadataOffset>,
}

#[derive(Clone, Copy, Debug)]
struct Trace {
    /// The pulses have had no gap since then.
    steady_since_ms: u64,
    last_ms: u64,
    /// The newest pulse has come then, and has said that an answer was lost.
    complained_ms: Option<u64>,
    /// The metadata offset at the last pulse.
    last_offset: MetadataOffset,
    /// The same at the pulse before it. The broker has had a whole interval to load that metadata.
    known_offset: MetadataOffset,
}

/// Whether a broker that has fallen silent can keep partitions from taking writes. An operation is done when the last
/// release is committed, but a leader takes writes only after it has heard of that release.
fn holds_up_failover(image: &MetadataImage, trace: &Trace) -> bool {
    let mut releasing = image.operations.iter().filter(|one| one.progress.step == Step::Releasing);
    releasing.any(|one| match one.progress.state {
        State::Running => true,
        State::Done => !one.validate_only && one.revision > trace.known_offset.0,
        _ => false,
    })
}

/// Whether a session that begins when a leader is deposed outlasts each lease that this leader can still renew. If not,
/// the wait before an election is part of the margin, and must stay.
pub fn session_outlasts_deposed_leader(session_timeout_ms: u64) -> bool {
    session_timeout_ms >= QUORUM_PATIENCE_MS + PulseTimes::of_session(session_timeout_ms).lease_ms
}

impl Pulses {
    pub fn new(times: PulseTimes) -> Pulses {
        Pulses { times, heard_ms: None, deaf_since_ms: None, brokers: BTreeMap::new(), traced_offset: None }
    }

    pub fn note(&mut self, image: &MetadataImage, broker: BrokerId, follows_answer: bool, now_ms: u64) {
        if follows_answer {
            (self.heard_ms, self.deaf_since_ms) = (Some(now_ms), None);
        }
        if !image.brokers.contains_key(&broker) {
            return;
        }
        let trace_at = |last_offset, known_offset| Trace {
            steady_since_ms: now_ms,
            last_ms: now_ms,
            complained_ms: None,
            last_offset,
            known_offset,
        };
        // A broker can fall silent before its first pulse counts here. Its silence then counts from now, and it may
        // have heard of nothing after its registration.
        if self.traced_offset.replace(image.offset) != Some(image.offset) {
            for (id, registration) in image.brokers.iter() {
                let registered = MetadataOffset(registration.broker_epoch.0);
                self.brokers.entry(*id).or_insert(trace_at(registered, registered));
            }
        }
        let Some(trace) = self.brokers.get_mut(&broker) else { return };
        let new = trace_at(image.offset, trace.last_offset);
        if !follows_answer {
            trace.complained_ms = Some(now_ms);
        } else if now_ms.saturating_sub(trace.last_ms) > 3 * self.times.interval_ms {
            *trace = new;
        } else {
            *trace = Trace { steady_since_ms: trace.steady_since_ms, ..new };
        }
    }

    pub fn hears_brokers(&self, now_ms: u64) -> bool {
        self.heard_ms.is_some_and(|heard_ms| self.is_recent(heard_ms, now_ms))
    }

    /// Only a voter that hears brokers gets the leadership, so it cannot circle. The difference must last, because
    /// brokers that start or stop reach the controllers at slightly different moments.
    pub fn must_hand_over(&mut self, another_voter_hears: bool, now_ms: u64) -> bool {
        if self.hears_brokers(now_ms) || !another_voter_hears {
            self.deaf_since_ms = None;
            return false;
        }
        let since_ms = *self.deaf_since_ms.get_or_insert(now_ms);
        self.deaf_since_ms
            .take_if(|_| now_ms.saturating_sub(since_ms) >= 2 * self.times.interval_ms)
            .is_some()
    }

    /// The broker's calls arrive, and it gets no answers. Its heartbeats must not unfence it.
    pub fn misses_answers(&self, broker: BrokerId, now_ms: u64) -> bool {
        self.brokers.get(&broker).is_some_and(|trace| {
            trace.complained_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) <= COMPLAINT_LASTS_MS)
                && now_ms.saturating_sub(trace.last_ms) > self.times.lease_ms
        })
    }

    /// The brokers that a failover fences before their sessions lapse (rules.md#failover-waits-for-a-lease).
    pub fn given_up(&self, image: &MetadataImage, active_since_ms: u64, now_ms: u64) -> Vec<BrokerId> {
        let (mut silent, mut steady, mut is_held_up) = (Vec::new(), 0, false);
        for (id, broker) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            let Some(trace) = self.brokers.get(id) else { continue };
            let keeps_lease =
                broker.features.get(METADATA_FEATURE).is_some_and(|(_, highest)| *highest >= PULSES_LEVEL);
            // The last active controller may have renewed the lease after it was deposed.
            let renewed_ms = trace.last_ms.max(active_since_ms + QUORUM_PATIENCE_MS);
            if keeps_lease && now_ms > renewed_ms + self.times.lease_ms {
                silent.push(*id);
                is_held_up |= holds_up_failover(image, trace);
            } else if self.is_recent(trace.last_ms, now_ms) && !self.is_recent(trace.steady_since_ms, now_ms)
            {
                steady += 1;
            }
        }
        // With few steady brokers, this controller may be the sick node, or may just have woken up.
        if !is_held_up || steady < silent.len() {
            return Vec::new();
        }
        without_last_in_sync(image, &silent)
    }

    fn is_recent(&self, at_ms: u64, now_ms: u64) -> bool {
        now_ms.saturating_sub(at_ms) <= 2 * self.times.interval_ms
    }
}

/// If a partition loses its whole ISR, an unclean election may follow. So such brokers keep their whole session.
fn without_last_in_sync(image: &MetadataImage, silent: &[BrokerId]) -> Vec<BrokerId> {
    let mut given_up = silent.to_vec();
    for partition in image.topics.by_id.values().flat_map(|topic| &topic.partitions) {
        let (replicas, isr) = (&partition.registration.replicas, &partition.registration.isr);
        if isr.len() < replicas.len() && isr.iter().all(|member| silent.contains(member)) {
            given_up.retain(|broker| !isr.contains(broker));
        }
    }
    given_up
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use common::metadata::MetadataRecord;
    use common::metadata::operations::{Kind, MirrorOperation, Progress};

    use super::*;
    use crate::control::testing::*;

    const CUT_MS: u64 = 10_000;

    fn failing_over(mut image: MetadataImage) -> MetadataImage {
        let progress = Progress { step: Step::Releasing, ..Progress::default() };
        let operation = Arc::new(MirrorOperation { kind: Kind::Failover, progress, ..Default::default() });
        replay(&mut image, vec![MetadataRecord::MirrorOperation { operation }]);
        image
    }

    /// All brokers send pulses up to `CUT_MS`, and only `living` go on.
    fn pulses_until(image: &MetadataImage, living: &[i32], until_ms: u64) -> Pulses {
        let mut pulses = Pulses::new(PulseTimes::of_session(9_000));
        for now_ms in (0..=until_ms).step_by(500) {
            for id in image.brokers.keys().filter(|id| now_ms <= CUT_MS || living.contains(&id.0)) {
                pulses.note(image, *id, true, now_ms);
            }
        }
        pulses
    }

    fn given_up(image: &MetadataImage, living: &[i32], active_since_ms: u64, now_ms: u64) -> Vec<BrokerId> {
        pulses_until(image, living, now_ms).given_up(image, active_since_ms, now_ms)
    }

    #[test]
    fn a_session_outlasts_a_deposed_leader_from_six_seconds_on() {
        let outlasts = [1_500, 5_999, 6_000, 60_000].map(session_outlasts_deposed_leader);
        assert_eq!(outlasts, [false, false, true, true]);
    }

    #[test]
    fn only_a_failover_gives_a_silent_broker_up_and_only_after_its_lease() {
        let calm = with_brokers(&[1, 2, 3]);
        let image = failing_over(calm.clone());
        assert_eq!(given_up(&calm, &[1, 2], 0, 18_000), vec![]);
        assert_eq!(given_up(&image, &[1, 2], 0, 13_000), vec![]);
        assert_eq!(given_up(&image, &[1, 2], 0, 13_001), ids(&[3]));
        assert_eq!(given_up(&image, &[1, 2], 11_000, 17_000), vec![], "the last controller's lease");
        assert_eq!(given_up(&image, &[1, 2], 11_000, 17_001), ids(&[3]));
    }

    #[test]
    fn a_broker_that_falls_silent_right_after_its_registration_is_given_up_after_a_lease() {
        let image = failing_over(with_brokers(&[1, 2, 3]));
        let mut pulses = pulses_until(&with_brokers(&[1, 2]), &[], CUT_MS);
        for now_ms in (10_500..=13_500).step_by(500) {
            ids(&[1, 2]).into_iter().for_each(|id| pulses.note(&image, id, true, now_ms));
        }
        assert_eq!(pulses.given_up(&image, 0, 13_500), vec![]);
        assert_eq!(pulses.given_up(&image, 0, 13_501), ids(&[3]));
    }

    #[test]
    fn an_ended_failover_gives_up_only_a_broker_that_may_not_have_heard_of_its_end() {
        let before = with_brokers(&[1, 2, 3]);
        let progress = Progress { step: Step::Releasing, state: State::Done, ..Progress::default() };
        let revision = before.offset.next().0;
        let operation = MirrorOperation { kind: Kind::Failover, progress, revision, ..Default::default() };
        let mut after = before.clone();
        replay(&mut after, vec![MetadataRecord::MirrorOperation { operation: Arc::new(operation) }]);
        for (later_pulses, expected) in [(0, ids(&[3])), (1, ids(&[3])), (2, vec![])] {
            let mut pulses = pulses_until(&before, &[1, 2], 15_000);
            for number in 1..=later_pulses {
                pulses.note(&after, BrokerId(3), true, CUT_MS + 500 * number);
            }
            assert_eq!(pulses.given_up(&after, 0, 15_000), expected, "{later_pulses} pulses after the end");
        }
    }

    #[test]
    fn a_first_pulse_after_a_failover_does_not_show_that_the_broker_has_heard_of_its_end() {
        let mut image = with_brokers(&[1, 2, 3]);
        let progress = Progress { step: Step::Releasing, state: State::Done, ..Progress::default() };
        let revision = image.offset.next().0;
        let operation = MirrorOperation { kind: Kind::Failover, progress, revision, ..Default::default() };
        replay(&mut image, vec![MetadataRecord::MirrorOperation { operation: Arc::new(operation) }]);
        let mut pulses = Pulses::new(PulseTimes::of_session(9_000));
        for now_ms in (0..=7_000).step_by(500) {
            let pulsing: &[i32] = if now_ms == 0 { &[1, 2, 3] } else { &[1, 2] };
            ids(pulsing).into_iter().for_each(|id| pulses.note(&image, id, true, now_ms));
        }
        assert_eq!(pulses.given_up(&image, 0, 7_000), ids(&[3]));
    }

    #[test]
    fn a_controller_that_hears_few_brokers_or_has_just_woken_up_gives_nobody_up() {
        let image = failing_over(with_brokers(&[1, 2, 3]));
        assert_eq!(given_up(&image, &[1], 0, 15_000), vec![]);
        let mut woken = pulses_until(&image, &[], 15_000);
        for id in ids(&[1, 2]) {
            woken.note(&image, id, true, 15_000);
        }
        assert_eq!(woken.given_up(&image, 0, 15_001), vec![]);
    }

    #[test]
    fn an_older_program_and_the_last_replica_in_sync_keep_their_whole_session() {
        let mut older = failing_over(with_brokers(&[1, 2, 3]));
        let mut alone = older.clone();
        let broker = Arc::make_mut(older.brokers.get_mut(&BrokerId(3)).unwrap());
        broker.features.insert(METADATA_FEATURE.to_owned(), (1, 3));
        assert_eq!(given_up(&older, &[1, 2], 0, 15_000), vec![]);
        add_topic(&mut alone, "single", topic_id(1), vec![registration(&[3], &[3], Some(3))]);
        assert_eq!(given_up(&alone, &[1, 2], 0, 15_000), ids(&[3]), "no other replica could be elected");
        add_topic(&mut alone, "shrunk", topic_id(2), vec![registration(&[3, 1], &[3], Some(3))]);
        assert_eq!(given_up(&alone, &[1, 2], 0, 15_000), vec![]);
    }

    #[test]
    fn a_broker_that_gets_no_answers_is_given_up_and_stays_fenced_until_it_gets_one() {
        let image = failing_over(with_brokers(&[1, 2, 3]));
        let mut pulses = pulses_until(&image, &[1, 2], 14_000);
        pulses.note(&image, BrokerId(3), false, 14_000);
        assert_eq!(pulses.given_up(&image, 0, 14_000), ids(&[3]));
        assert!(pulses.misses_answers(BrokerId(3), 14_000));
        assert!(!pulses.misses_answers(BrokerId(3), 25_000), "an older program may have taken its place");
        pulses.note(&image, BrokerId(3), true, 14_001);
        assert!(!pulses.misses_answers(BrokerId(3), 14_001));
    }

    #[test]
    fn a_controller_hands_over_only_while_another_voter_hears_the_brokers() {
        let image = with_brokers(&[1]);
        let hands_over_at = |living: &[i32], another_voter_hears| {
            let mut pulses = pulses_until(&image, living, 20_000);
            (CUT_MS..20_000).step_by(250).find(|now_ms| pulses.must_hand_over(another_voter_hears, *now_ms))
        };
        assert_eq!(hands_over_at(&[], true), Some(12_250));
        assert_eq!(hands_over_at(&[], false), None);
        assert_eq!(hands_over_at(&[1], true), None);
    }
}
