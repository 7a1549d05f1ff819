//! Soft state to the active controller (rules.md#calls-to-a-controller): a changed state at once, offsets once a second
//! while they move.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use common::ids::*;
use common::process::fault;
use common::process::task::spawn_on;
use protocol::proto::controller::{ReportMirrorRequest, report_mirror_request::Partition};
use tokio::time::Instant;

use crate::mirror::lag::Silence;
use crate::mirror::view::{Now, Seen, ViewEntry};

use super::hearing::{SilentSources, beside_fetch};
use super::proposals::topic_bytes;
use super::{ManagerTask, Message};

const LAG_INTERVAL: Duration = Duration::from_secs(1);
/// A new active controller knows nothing; this bounds how long (it is also told with each change).
const EVERYTHING_EVERY: u32 = 30;
/// After a large report the next one waits, so the states that a failover passes in the meantime cost no report.
const REST_FOR_A_PARTITION: Duration = Duration::from_micros(200);
const PARTITIONS_WITHOUT_REST: usize = 100;

pub struct Reports {
    changed: BTreeSet<TopicIdPartition>,
    told: HashMap<TopicIdPartition, Told>,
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Told {
    source: Option<Offset>,
    destination: Option<Offset>,
    lag: Option<i64>,
    silence: Option<Silence>,
    is_stalled: bool,
}

impl Told {
    fn of(seen: &Seen) -> Told {
        let Seen { source, destination, lag, silence, is_stalled, .. } = *seen;
        Told { source, destination, lag, silence, is_stalled }
    }
}

impl Default for Reports {
    fn default() -> Reports {
        let next = Instant::now() + LAG_INTERVAL;
        Reports {
            changed: BTreeSet::new(),
            told: HashMap::new(),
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
    }

    /// A report was answered; what it told is told again where it was lost.
    pub fn answered(&mut self, lost: Vec<TopicIdPartition>) {
        self.under_way = false;
        self.held = !lost.is_empty();
        self.changed.extend(lost);
    }

    fn may_send(&self) -> bool {
        !self.changed.is_empty() && !self.under_way && !self.held && self.rests_until.is_none()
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

    pub fn next(&self) -> Option<Instant> {
        Some(self.rests_until.map_or(self.next, |until| until.min(self.next)))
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

    pub(super) fn flush_reports(&mut self) {
        let now = Instant::now();
        if now >= self.reports.next {
            self.reports.next = now + LAG_INTERVAL;
            self.reports.held = false;
            self.reports.rounds = (self.reports.rounds + 1) % EVERYTHING_EVERY;
            let everything = self.reports.rounds == 0;
            let now = Now::of(&*self.deps.clock);
            let mut is_any_silent = false;
            let (mut changed, mut hearings) = (Vec::new(), Vec::new());
            self.view.for_each(|id, entry| {
                let seen = self.seen(id, entry, now);
                let machine = self.machines.get(&id).and_then(|entry| entry.machine.as_ref());
                if let Some(event) = machine.and_then(|machine| beside_fetch(machine, &seen, &entry.lag, now))
                {
                    hearings.push((id, event));
                }
                let told = Told::of(&seen);
                is_any_silent |= told.silence == Some(Silence::Source);
                if everything || self.reports.told.get(&id) != Some(&told) {
                    changed.push(id);
                }
            });
            self.reports.changed.extend(changed);
            hearings.into_iter().for_each(|(id, event)| self.event(id, event));
            self.reports.silent.look(is_any_silent, &self.view, now);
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
                    ids.push(id);
                    partitions.push(wire(id, &entry, seen));
                }
                None => {
                    self.reports.told.remove(&id);
                }
            }
        }
        if partitions.is_empty() {
            return;
        }
        self.reports.sent(partitions.len(), Instant::now());
        let (controller, messages) = (self.deps.controller.clone(), self.messages.clone());
        spawn_on(&self.runtime, "mirror-report", async move {
            for (id, told) in ids.iter().zip(&partitions) {
                let passed = fault::point("mirror.report.send", format_args!("{id}@{}", told.state));
                passed.await;
            }
            let request = ReportMirrorRequest { partitions, ..Default::default() };
            let lost = match controller.report(request).await {
                Ok(()) => Vec::new(),
                Err(why) => {
                    tracing::debug!(why, "mirror report is lost; the next one repeats it");
                    ids
                }
            };
            // Closed only at shutdown.
            let _ = messages.send(Message::Reported { lost });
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
        reports.answered(vec![id]);
        assert!(reports.changed.contains(&id));
        assert!(!reports.may_send(), "a controller that refuses is not asked in a busy loop");
        reports.held = false;
        assert!(reports.may_send());
        reports.under_way = true;
        assert!(!reports.may_send(), "one at a time");
        reports.answered(Vec::new());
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
                    reports.answered(Vec::new());
                    sent += 1;
                }
            }
            assert!(reports.changed.is_empty(), "the last state is told");
            sent
        };
        assert_eq!([100, 6_000].map(reports_of_four_states), [4, 2]);
    }
}
