//! Reports each partition to the active controller, which keeps that only in memory (rules.md#calls-to-a-controller): a
//! changed state at once, and offsets once a second while they move. An idle partition *rests*, and costs nothing.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::*;
use common::process::fault;
use common::process::task::spawn_on;
use protocol::proto::controller::{ReportMirrorRequest, report_mirror_request::Partition};
use tokio::time::Instant;

use crate::lag::{Alarms, Contact, Rest, Silence};
use crate::view::{Now, Seen, ViewEntry};

use super::hearing::{SilentSources, beside_fetch};
use super::proposals::topic_bytes;
use super::{ManagerTask, Message};

const LAG_INTERVAL: Duration = Duration::from_secs(1);
/// A new active controller knows nothing. So in every so many rounds a report goes out, even an empty one, and its
/// answer tells the term.
const TERM_EVERY: u32 = 5;
/// After a large report the next one waits, so the states that a failover passes in the meantime cost no report.
const REST_FOR_A_PARTITION: Duration = Duration::from_micros(200);
const PARTITIONS_WITHOUT_REST: usize = 100;
const SMALL_BACKLOG: usize = 256;
/// How long a round that is due may wait for the manager's backlog.
const LONGEST_DELAY: Duration = Duration::from_secs(2);

pub struct Reports {
    changed: BTreeSet<TopicIdPartition>,
    told: HashMap<TopicIdPartition, Told>,
    /// The partitions that the next round looks at.
    awake: Alarms,
    /// The connections on which partitions rest, by their address in memory.
    contacts: HashMap<usize, Arc<Contact>>,
    /// The Raft term of the controller that has the reports. 0: it reports none.
    term: Option<u64>,
    asks_term: bool,
    silent: SilentSources,
    next: Instant,
    rounds: u32,
    /// One at a time: an older report that overtakes a newer one would show what is no longer true.
    under_way: bool,
    /// The last one was lost: the next turn of the clock tries again.
    held: bool,
    rests_until: Option<Instant>,
}

/// What is worth a report when it changes: not the ages.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Told {
    source: Option<Offset>,
    destination: Option<Offset>,
    lag: Option<i64>,
    silence: Option<Silence>,
    is_stalled: bool,
    reason: String,
}

impl Told {
    fn of(seen: &Seen) -> Told {
        let Seen { source, destination, lag, silence, is_stalled, .. } = *seen;
        Told { source, destination, lag, silence, is_stalled, reason: seen.reason.clone() }
    }
}

impl Default for Reports {
    fn default() -> Reports {
        let next = Instant::now() + LAG_INTERVAL;
        Reports {
            changed: BTreeSet::new(),
            told: HashMap::new(),
            awake: Alarms::default(),
            contacts: HashMap::new(),
            term: None,
            asks_term: false,
            silent: SilentSources::default(),
            next,
            rounds: 0,
            under_way: false,
            held: false,
            rests_until: None,
        }
    }
}

impl Reports {
    pub fn changed(&mut self, id: TopicIdPartition) {
        self.changed.insert(id);
        self.wake(id);
    }

    /// The next round looks at the partition.
    pub fn wake(&self, id: TopicIdPartition) {
        self.awake.ring(id);
    }

    /// Returns the partitions to look at. Nobody notes which partitions rest on which connection, so one that falls
    /// behind wakes all.
    fn begin_round(&mut self, now_ms: i64) -> HashSet<TopicIdPartition> {
        self.held = false;
        self.rounds = (self.rounds + 1) % TERM_EVERY;
        self.asks_term |= self.rounds == 0;
        let (mut due, contacts) = (self.awake.take(), self.contacts.len());
        self.contacts.retain(|_, contact| contact.is_lively(now_ms));
        if self.contacts.len() < contacts {
            due.extend(self.told.keys().chain(&self.changed));
        }
        due
    }

    fn let_rest(&mut self, id: TopicIdPartition, rest: Rest) {
        match rest {
            Rest::None => self.wake(id),
            Rest::While(contact) => drop(self.contacts.insert(Arc::as_ptr(&contact).addr(), contact)),
            Rest::UntilChanged => {}
        }
    }

    /// A report was answered; what it told is told again where it was lost.
    pub fn answered(&mut self, lost: Vec<TopicIdPartition>, term: Option<u64>) {
        self.under_way = false;
        self.held = !lost.is_empty();
        self.changed.extend(lost);
        if let Some(term) = term
            && self.term.replace(term).is_some_and(|before| before != term)
        {
            self.changed.extend(self.told.keys());
        }
    }

    /// A backlog would outdate a report at once, and its partitions would wait while it is made.
    fn gives_way(&self, backlog: usize, now: Instant) -> bool {
        backlog > SMALL_BACKLOG && now < self.next + LONGEST_DELAY
    }

    fn may_send(&self) -> bool {
        (self.asks_term || !self.changed.is_empty())
            && !self.under_way
            && !self.held
            && self.rests_until.is_none()
    }

    fn sent(&mut self, partitions: usize, now: Instant) {
        self.under_way = true;
        let counted = u32::try_from(partitions.saturating_sub(PARTITIONS_WITHOUT_REST)).unwrap_or(u32::MAX);
        let rest = REST_FOR_A_PARTITION.saturating_mul(counted).min(LAG_INTERVAL);
        self.rests_until = (counted > 0).then(|| now + rest);
    }

    fn end_rest(&mut self, now: Instant) {
        self.rests_until.take_if(|until| *until <= now);
    }

    pub fn next(&self, backlog: usize) -> Instant {
        if backlog > SMALL_BACKLOG {
            return self.next + LONGEST_DELAY;
        }
        self.rests_until.map_or(self.next, |until| until.min(self.next))
    }
}

impl ManagerTask {
    /// Where no fetcher tells the log end, the log tells it.
    fn seen(&self, id: TopicIdPartition, entry: &ViewEntry, now: Now) -> Seen {
        let mut seen = entry.seen(now);
        if seen.lag.is_none() {
            seen.destination = self.deps.partition(id).map(|partition| partition.status().log_end_offset);
        }
        seen
    }

    fn look_at_changes(&mut self) {
        let now = Now::of(&*self.deps.clock);
        let mut due = self.reports.begin_round(now.steady_ms);
        due.extend(self.deps.replicas.take_changed());
        let (mut is_any_silent, mut hearings) = (false, Vec::new());
        for id in due {
            let Some(entry) = self.view.get(id) else {
                self.reports.told.remove(&id);
                continue;
            };
            entry.lag.set_alarm(id, &self.reports.awake);
            // The log end only decides whether a report is due.
            let is_report_due = self.reports.changed.contains(&id);
            let seen = if is_report_due { entry.seen(now) } else { self.seen(id, &entry, now) };
            let machine = self.machine(id);
            let hearing = machine.and_then(|machine| beside_fetch(machine, &seen, &entry.lag, now));
            hearings.extend(hearing.map(|event| (id, event)));
            is_any_silent |= seen.silence == Some(Silence::Source);
            if !is_report_due && self.reports.told.get(&id) != Some(&Told::of(&seen)) {
                self.reports.changed.insert(id);
            }
            self.reports.let_rest(id, entry.rest(&seen, now));
        }
        hearings.into_iter().for_each(|(id, event)| self.event(id, event));
        self.reports.silent.look(is_any_silent, &self.view, now);
    }

    pub(super) fn flush_reports(&mut self) {
        let now = Instant::now();
        if self.reports.gives_way(self.backlog(), now) {
            return;
        }
        if now >= self.reports.next {
            self.reports.next = now + LAG_INTERVAL;
            self.look_at_changes();
        }
        self.reports.end_rest(now);
        if !self.reports.may_send() {
            return;
        }
        let now = Now::of(&*self.deps.clock);
        let changed = std::mem::take(&mut self.reports.changed);
        let mut partitions = Vec::with_capacity(changed.len());
        let mut ids = Vec::with_capacity(changed.len());
        for id in changed {
            match self.view.get(id) {
                Some(entry) => {
                    let seen = self.seen(id, &entry, now);
                    self.reports.told.insert(id, Told::of(&seen));
                    // The round may have seen something else, and so may the next one.
                    self.reports.wake(id);
                    ids.push(id);
                    partitions.push(wire(id, &entry, seen));
                }
                None => {
                    self.reports.told.remove(&id);
                }
            }
        }
        let asks_term = std::mem::take(&mut self.reports.asks_term) && !self.machines.is_empty();
        if partitions.is_empty() && !asks_term {
            return;
        }
        self.reports.sent(partitions.len(), Instant::now());
        let (controller, messages) = (self.deps.controller.clone(), self.messages.clone());
        let known_offset = self.image.offset.0;
        spawn_on(&self.runtime, "mirror-report", async move {
            for (id, told) in ids.iter().zip(&partitions) {
                let passed = fault::point("mirror.report.send", format_args!("{id}@{}", told.state));
                passed.await;
            }
            let request = ReportMirrorRequest { partitions, ..Default::default() };
            let (lost, term) = match controller.report(request).await {
                // A controller drops the report of a leader that it does not know yet.
                Ok(answer) if answer.term > 0 && answer.metadata_offset < known_offset => {
                    (ids, Some(answer.term))
                }
                Ok(answer) => (Vec::new(), Some(answer.term)),
                Err(why) => {
                    tracing::debug!(why, "mirror report is lost; the next one repeats it");
                    (ids, None)
                }
            };
            // Closed only at shutdown.
            let _ = messages.send(Message::Reported { lost, term });
        });
    }
}

fn wire(id: TopicIdPartition, entry: &ViewEntry, seen: Seen) -> Partition {
    Partition {
        topic_id: topic_bytes(id.topic_id),
        partition: id.partition,
        leader_epoch: entry.leader_epoch.0,
        association: entry.association.0,
        state: i32::from(entry.report.state.code()),
        source_offset: seen.source.map_or(-1, |offset| offset.0),
        destination_offset: seen.destination.map_or(-1, |offset| offset.0),
        reason: seen.reason,
        since_ms: entry.report.since_ms,
        attempt: i32::try_from(entry.report.attempt).unwrap_or(i32::MAX),
        next_retry_ms: entry.report.next_retry_ms,
        writable: entry.released,
        lag: seen.lag.unwrap_or(-1),
        source_silent: seen.silence == Some(Silence::Source),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_report_is_told_again_and_not_before_the_clock_turns() {
        let id = TopicIdPartition::new(TopicId::ZERO, 0);
        let mut reports = Reports { under_way: true, ..Reports::default() };
        reports.answered(vec![id], None);
        assert!(reports.changed.contains(&id));
        assert!(!reports.may_send(), "a controller that refuses is not asked in a busy loop");
        reports.held = false;
        assert!(reports.may_send());
        reports.under_way = true;
        assert!(!reports.may_send(), "one at a time");
        reports.answered(Vec::new(), None);
        assert!(reports.may_send());
    }

    #[test]
    fn changes_share_one_report_while_the_rest_after_a_large_report_lasts() {
        let start = Instant::now();
        let reports_of_four_states = |partitions: i32| {
            let (mut reports, mut sent) = (Reports::default(), 0);
            for at_ms in [0, 200, 400, 600, 1_000] {
                let now = start + Duration::from_millis(at_ms);
                if at_ms < 1_000 {
                    (0..partitions)
                        .for_each(|index| reports.changed(TopicIdPartition::new(TopicId::ZERO, index)));
                }
                reports.end_rest(now);
                if reports.may_send() {
                    let changed = std::mem::take(&mut reports.changed);
                    reports.sent(changed.len(), now);
                    reports.answered(Vec::new(), None);
                    sent += 1;
                }
            }
            assert!(reports.changed.is_empty(), "the last state is told");
            sent
        };
        assert_eq!([100, 6_000].map(reports_of_four_states), [4, 2]);
    }

    #[test]
    fn reports_give_way_only_to_a_backlog_and_only_for_a_limited_time() {
        let reports = Reports::default();
        assert!(!reports.gives_way(SMALL_BACKLOG, reports.next));
        assert!(reports.gives_way(SMALL_BACKLOG + 1, reports.next));
        assert!(!reports.gives_way(usize::MAX, reports.next + LONGEST_DELAY));
    }

    #[test]
    fn a_stuck_failover_wakes_the_manager_only_when_it_may_report() {
        let mut reports = Reports::default();
        reports.sent(1_000, Instant::now());
        for backlog in [0, SMALL_BACKLOG, SMALL_BACKLOG + 1] {
            assert!(!reports.gives_way(backlog, reports.next(backlog)), "{backlog}");
        }
    }

    /// Has told of three partitions.
    fn reports_at_rest() -> Reports {
        let told = Told {
            source: None,
            destination: None,
            lag: Some(0),
            silence: None,
            is_stalled: false,
            reason: String::new(),
        };
        let ids = (0..3).map(|partition| TopicIdPartition::new(TopicId::ZERO, partition));
        Reports { told: ids.map(|id| (id, told.clone())).collect(), ..Reports::default() }
    }

    #[test]
    fn a_round_looks_only_at_what_was_woken_until_a_connection_falls_behind() {
        let (mut reports, contact) = (reports_at_rest(), Arc::<Contact>::default());
        let id = TopicIdPartition::new(TopicId::ZERO, 0);
        contact.answered(0);
        contact.asked(0, 500);
        reports.let_rest(id, Rest::While(contact));
        assert_eq!(reports.begin_round(1_000).len(), 0);
        reports.wake(id);
        let looks = [2_000, 3_000, 6_000].map(|now_ms| reports.begin_round(now_ms).len());
        assert_eq!(looks, [1, 0, 3]);
    }

    #[test]
    fn all_is_told_again_only_to_a_new_controller() {
        for (terms, told_again) in [([4, 4], 0), ([4, 5], 3)] {
            let mut reports = reports_at_rest();
            for term in terms {
                reports.answered(Vec::new(), Some(term));
            }
            for _ in 0..TERM_EVERY {
                reports.begin_round(0);
            }
            assert!(reports.may_send(), "it asks for the term");
            assert_eq!(reports.changed.len(), told_again, "{terms:?}");
        }
    }
}
