//! Soft state: *pulses* are small calls that each broker makes to every controller (ADR 95). They show when the brokers
//! reach only another controller, which must then lead, and which silent broker a failover fences early. A pulse counts
//! only if the broker got the last answer, so a link must work both ways. Times are monotonic milliseconds.
//!
//! A new active controller cannot know which leases its predecessor has renewed. So the active controller commits that
//! a broker is silent, after which nobody renews that lease, and each voter counts from when it saw that (ADR 183).

use std::collections::{BTreeMap, BTreeSet};

use common::config::pulses::{PULSE_TIMEOUT_MS, PulseTimes};
use common::ids::{BrokerId, MetadataOffset};
use common::metadata::operations::{State, Step};
use common::metadata::silent_brokers::SILENT_BROKERS_LEVEL;
use common::metadata::{MetadataImage, MetadataRecord};

use super::heartbeat::ConnectionId;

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
    /// The silent brokers of the image, and when this controller first saw each of these records.
    silences: BTreeMap<BrokerId, (MetadataOffset, u64)>,
    /// Other voters can apply a record sooner than its writer does, so the writer stops renewing before it proposes.
    proposed: BTreeSet<BrokerId>,
    lines: BTreeMap<BrokerId, Line>,
}

/// The connection of a broker's last pulse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Line {
    Open(ConnectionId),
    Closed { dialled_in_term: Option<u64> },
}

#[derive(Clone, Copy, Debug)]
struct Trace {
    /// The pulses have had no gap since then.
    steady_since_ms: u64,
    last_ms: u64,
    /// A pulse has counted. Otherwise `last_ms` is when this controller first saw the broker's registration.
    is_heard: bool,
    /// The newest pulse has come then, and has said that an answer was lost.
    complained_ms: Option<u64>,
    /// The metadata offset at the last pulse.
    last_offset: MetadataOffset,
    /// The same at the pulse before it. The broker has had a whole interval to load that metadata.
    known_offset: MetadataOffset,
}

impl Trace {
    fn at(last_offset: MetadataOffset, known_offset: MetadataOffset, now_ms: u64) -> Trace {
        Trace {
            steady_since_ms: now_ms,
            last_ms: now_ms,
            is_heard: false,
            complained_ms: None,
            last_offset,
            known_offset,
        }
    }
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
        Pulses {
            times,
            heard_ms: None,
            deaf_since_ms: None,
            brokers: BTreeMap::new(),
            traced_offset: None,
            silences: BTreeMap::new(),
            proposed: BTreeSet::new(),
            lines: BTreeMap::new(),
        }
    }

    /// For the committed image, also while this controller is not active.
    pub fn observe(&mut self, image: &MetadataImage, now_ms: u64) {
        if self.traced_offset.replace(image.offset) == Some(image.offset) {
            return;
        }
        // A broker can fall silent before its first pulse counts here. Its silence then counts from now, and it may
        // have heard of nothing after its registration.
        for (id, registration) in image.brokers.iter() {
            let registered = MetadataOffset(registration.broker_epoch.0);
            self.brokers.entry(*id).or_insert(Trace::at(registered, registered, now_ms));
        }
        self.silences.retain(|id, (since, _)| image.silent_brokers.get(id) == Some(since));
        for (id, since) in &image.silent_brokers {
            self.silences.entry(*id).or_insert((*since, now_ms));
        }
    }

    pub fn renews_lease(&self, image: &MetadataImage, broker: BrokerId) -> bool {
        !self.proposed.contains(&broker) && !image.silent_brokers.contains_key(&broker)
    }

    /// Whether the active controller has to commit the result of `propose_silences`.
    pub fn has_silences_to_propose(
        &self,
        image: &MetadataImage,
        has_other_voters: bool,
        now_ms: u64,
    ) -> bool {
        !self.proposed.is_empty() || !self.changed_silences(image, has_other_voters, now_ms).is_empty()
    }

    /// Call `silences_committed` after the commit, and before the next proposal.
    pub fn propose_silences(
        &mut self,
        image: &MetadataImage,
        has_other_voters: bool,
        now_ms: u64,
    ) -> Vec<MetadataRecord> {
        let changes = self.changed_silences(image, has_other_voters, now_ms);
        self.proposed.extend(changes.iter().filter(|(_, is_silent)| *is_silent).map(|(id, _)| *id));
        let record = |(broker_id, is_silent): (BrokerId, bool)| MetadataRecord::SilentBroker {
            broker_id,
            since: is_silent.then(|| image.offset.next()),
        };
        changes.into_iter().map(record).collect()
    }

    /// The image now tells what has become of all proposals, also of those from an earlier term.
    pub fn silences_committed(&mut self) {
        self.proposed.clear();
    }

    /// A single voter has no successor that could count on.
    fn changed_silences(
        &self,
        image: &MetadataImage,
        has_other_voters: bool,
        now_ms: u64,
    ) -> Vec<(BrokerId, bool)> {
        let is_stored = has_other_voters && image.metadata_level() >= SILENT_BROKERS_LEVEL;
        let changes = self.brokers.iter().filter_map(|(id, trace)| {
            let was_silent = image.silent_brokers.contains_key(id);
            let is_unfenced = image.brokers.get(id).is_some_and(|broker| !broker.fenced);
            // A controller that has just started has heard nobody, so its fresh trace withdraws nothing.
            let is_quiet = self.has_gap(trace, now_ms) || (was_silent && !trace.is_heard);
            let is_silent = is_stored && is_unfenced && is_quiet;
            (is_silent != was_silent).then_some((*id, is_silent))
        });
        let unknown = image.silent_brokers.keys().filter(|id| !self.brokers.contains_key(id));
        changes.chain(unknown.map(|id| (*id, false))).collect()
    }

    /// When this controller saw the record of the broker's present silence.
    fn silent_since_ms(&self, image: &MetadataImage, broker: BrokerId) -> Option<u64> {
        let (since, seen_ms) = self.silences.get(&broker)?;
        (image.silent_brokers.get(&broker) == Some(since)).then_some(*seen_ms)
    }

    /// The brokers that the quorum has counted as silent for a whole session, under whichever active controllers.
    pub fn lapsed(&self, image: &MetadataImage, session_timeout_ms: u64, now_ms: u64) -> Vec<BrokerId> {
        let wait_ms = session_timeout_ms.max(QUORUM_PATIENCE_MS + self.times.lease_ms);
        let has_lapsed = |id: &BrokerId| {
            let since_ms = self.silent_since_ms(image, *id).zip(self.brokers.get(id));
            since_ms.is_some_and(|(since_ms, trace)| now_ms > since_ms.max(trace.last_ms) + wait_ms)
        };
        image.silent_brokers.keys().copied().filter(has_lapsed).collect()
    }

    pub fn note_connection(&mut self, broker: BrokerId, connection: ConnectionId) {
        if self.brokers.contains_key(&broker) {
            self.lines.insert(broker, Line::Open(connection));
        }
    }

    pub fn connection_closed(&mut self, connection: ConnectionId) {
        for line in self.lines.values_mut().filter(|line| **line == Line::Open(connection)) {
            *line = Line::Closed { dialled_in_term: None };
        }
    }

    /// The brokers whose connections have ended, perhaps before this controller was active. Each comes once in a term.
    pub fn take_hung_up(&mut self, term: u64) -> Vec<BrokerId> {
        let dialled = Line::Closed { dialled_in_term: Some(term) };
        let due = self.lines.iter_mut().filter_map(|(id, line)| {
            (matches!(line, Line::Closed { .. }) && std::mem::replace(line, dialled) != dialled)
                .then_some(*id)
        });
        due.collect()
    }

    pub fn note(&mut self, image: &MetadataImage, broker: BrokerId, follows_answer: bool, now_ms: u64) {
        if follows_answer {
            (self.heard_ms, self.deaf_since_ms) = (Some(now_ms), None);
        }
        if !image.brokers.contains_key(&broker) {
            return;
        }
        self.observe(image, now_ms);
        let has_gap = self.brokers.get(&broker).is_some_and(|trace| self.has_gap(trace, now_ms));
        let Some(trace) = self.brokers.get_mut(&broker) else { return };
        let new = Trace { is_heard: true, ..Trace::at(image.offset, trace.last_offset, now_ms) };
        if !follows_answer {
            trace.complained_ms = Some(now_ms);
        } else if has_gap {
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
        for (id, _) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            let Some(trace) = self.brokers.get(id) else { continue };
            // An earlier active controller may have renewed the lease after it was deposed.
            let known_since_ms = active_since_ms.min(self.silent_since_ms(image, *id).unwrap_or(u64::MAX));
            let renewed_ms = trace.last_ms.max(known_since_ms + QUORUM_PATIENCE_MS);
            if now_ms > renewed_ms + self.times.lease_ms {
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

    fn has_gap(&self, trace: &Trace, now_ms: u64) -> bool {
        now_ms.saturating_sub(trace.last_ms) > 3 * self.times.interval_ms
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
    fn the_last_replica_in_sync_keeps_its_whole_session() {
        let mut alone = failing_over(with_brokers(&[1, 2, 3]));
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
