//! Polls a mirror until each partition of some topics has the wanted state, such as caught up, writable or paused.
//! After a time-out, the message names the partitions that are left, and why.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::mirror_state::MirrorState;
use common::words;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::topics::partitions::DescribedPartition;
use kagami_mirror::topics::pause::unconfirmed_leader;
use kagami_report::status::verdict::code;
use protocol::mirror::DescribeMirrorOperationsRequest;
use protocol::mirror::operations::{Progress, State};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::control::is_paused;
use super::gather::look_at_visible;
use super::history::Ended;
use crate::failure::Failure;
use crate::session::Session;

const SHOWN_CAUSES: usize = 3;
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// Each look lists all partitions. So while many are left, the next look can wait.
const LEAST_FOR_A_PARTITION: Duration = Duration::from_micros(20);
/// A partition that is added also needs a folder and its first files.
const LEAST_FOR_A_NEW_PARTITION: Duration = Duration::from_micros(80);
const LONGEST_PAUSE_OF_ADDING: Duration = Duration::from_secs(2);
const PATIENCE_FOR_A_PARTITION: Duration = Duration::from_millis(1);
/// The operator sees no progress while the command waits for the controller.
const LONGEST_SILENCE: Duration = Duration::from_secs(10);
const ONE_QUESTION: Duration = Duration::from_secs(1);

/// How far a command has come.
#[derive(Clone, Debug, Default)]
pub struct Standing {
    pub partitions: usize,
    pub done: usize,
    /// Each with its state and reason.
    pub left: Vec<String>,
    /// Says that the user may not see some topics. Only the wait for a pause goes on without them.
    pub hidden: Option<String>,
}

pub type OnProgress<'a> = &'a mut (dyn FnMut(&Standing) + Send);

impl Standing {
    /// For the standing at the end of a wait.
    pub fn check(&self) -> Result<(), Failure> {
        if self.left.is_empty() { Ok(()) } else { Err(Failure::timed_out(by_cause(&self.left))) }
    }

    pub fn ended(&self) -> Ended {
        Ended::of(&self.check())
    }

    /// `87 of 120 partitions`.
    pub fn share(&self) -> String {
        format!("{} of {}", words::number(self.done), words::count(self.partitions, "partition"))
    }

    pub fn line(&self, wanted: &str) -> String {
        format!(
            "{} of {} {wanted}; {}",
            self.done,
            self.partitions,
            self.left.first().map_or("", String::as_str)
        )
    }
}

/// Each cause once, after the names of its partitions.
fn by_cause(left: &[String]) -> String {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for one in left {
        let (name, cause) = one.split_once(' ').unwrap_or((one.as_str(), ""));
        names.entry(cause).or_default().push(name);
    }
    let mut causes = Vec::from_iter(names);
    causes.sort_by_key(|(_, names)| names.first().copied());
    let shown = causes.iter().take(SHOWN_CAUSES);
    let shown = shown.map(|(cause, names)| format!("{} {cause}", words::some_of(names)));
    let others = causes.iter().skip(SHOWN_CAUSES).map(|(_, names)| names.len()).reduce(usize::saturating_add);
    let others = others.map(|more| format!("and {} more", words::number(more)));
    Vec::from_iter(shown.chain(others)).join("; ")
}

/// Partitions by topic and number.
type ByPartition<T> = BTreeMap<(String, i32), T>;

pub enum Wanted {
    /// `add --wait`: what the source had when it was first seen is here. With the source's end at that time: it
    /// moves on while clients write there, and a lag of 0 may never come. What the source told before the command
    /// began does not count, since clients may have written there after it.
    /// `partitions` has the topics' number of partitions at the source, where that is known.
    CaughtUp {
        partitions: BTreeMap<String, i32>,
        source_ends: ByPartition<i64>,
        begun: Instant,
    },
    /// `remove --wait`.
    Writable,
    /// The same for each topic that the mirror has by then, because a pattern can bring a topic at the last moment.
    AllWritable,
    Mirroring,
    /// `pause`: no leader of the mirror can copy. If the pause ends first, the wait ends too.
    Paused,
}

impl Wanted {
    pub fn caught_up(partitions: BTreeMap<String, i32>) -> Wanted {
        Wanted::CaughtUp { partitions, source_ends: ByPartition::new(), begun: Instant::now() }
    }

    /// The wait is unlikely to end sooner than this.
    fn least_time_left(&self, standing: &Standing) -> Duration {
        let times =
            |each: Duration, left: usize| each.saturating_mul(u32::try_from(left).unwrap_or(u32::MAX));
        let of_listed = times(LEAST_FOR_A_PARTITION, standing.left.len());
        let Wanted::CaughtUp { partitions, .. } = self else { return of_listed };
        // A topic that waits to be created has one line, however many partitions it will get.
        let all: usize = partitions.values().filter_map(|count| usize::try_from(*count).ok()).sum();
        let of_new = times(LEAST_FOR_A_NEW_PARTITION, all.saturating_sub(standing.done));
        of_listed.max(of_new.min(LONGEST_PAUSE_OF_ADDING))
    }

    /// What a topic lacks, whatever its partitions here have.
    fn topic_lacks(&self, topic: &str, here: usize) -> Option<String> {
        if here == 0 && !matches!(self, Wanted::Writable | Wanted::AllWritable | Wanted::Paused) {
            return Some("not here yet".to_owned());
        }
        let Wanted::CaughtUp { partitions, .. } = self else { return None };
        let there = partitions.get(topic).and_then(|count| usize::try_from(*count).ok()).unwrap_or(0);
        (here < there).then(|| format!("has {here} of the source's {there} partitions"))
    }

    /// What a partition still lacks.
    fn lacks(&mut self, partition: &DescribedPartition) -> Option<String> {
        let state = || match &partition.reason {
            Some(reason) => format!("{}: {reason}", partition.state),
            None => partition.state.clone(),
        };
        match self {
            // Such a reason tells why the copying stands still, but a failover does not need the source.
            Wanted::Writable | Wanted::AllWritable
                if !partition.writable
                    && partition.state == MirrorState::Mirroring.name()
                    && partition.lag < 0
                    && partition.reason_codes.is_empty() =>
            {
                Some(partition.leader.map_or_else(state, |leader| {
                    format!(
                        "{}: its leader, broker {leader}, has not recorded the failover yet",
                        partition.state
                    )
                }))
            }
            Wanted::Writable | Wanted::AllWritable => (!partition.writable).then(state),
            Wanted::Mirroring => (partition.state != MirrorState::Mirroring.name()).then(state),
            Wanted::Paused => unconfirmed_leader(partition).map(|leader| format!("at broker {leader}")),
            // Without a lag nobody knows where the source ends now, whatever it told before.
            Wanted::CaughtUp { .. }
                if partition.state != MirrorState::Mirroring.name() || partition.lag < 0 =>
            {
                Some(state())
            }
            Wanted::CaughtUp { source_ends, begun, .. } => {
                let key = (partition.topic.clone(), partition.partition);
                let waited_ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
                // Controllers do not know how old the answer is.
                let is_old = partition.source_answered_ms_ago.is_some_and(|age_ms| age_ms > waited_ms);
                if is_old && !source_ends.contains_key(&key) {
                    return Some(format!("{}, the source's next answer", state()));
                }
                let end = *source_ends.entry(key).or_insert(partition.source_offset);
                let left = end - partition.destination_offset;
                (left > 0).then(|| format!("{}, {left} records to copy", state()))
            }
        }
    }
}

/// The cluster has told that an operation is done.
pub struct Confirmed {
    pub at: Instant,
    pub topics: BTreeSet<String>,
}

/// How long `await_end_of_large_operation` may wait. `None`: a look at so few partitions costs little.
fn patience_for(partitions: usize, time_left: Duration) -> Option<Duration> {
    let patience = PATIENCE_FOR_A_PARTITION.saturating_mul(u32::try_from(partitions).unwrap_or(u32::MAX));
    Some(patience.min(LONGEST_SILENCE).min(time_left / 4)).filter(|patience| *patience > LONGEST_PAUSE)
}

/// Otherwise the operation has ended, or it waits for something that the operator should see.
fn is_under_way(progress: &Progress) -> bool {
    let is_usual = |reason| matches!(code(reason), Some(ReasonCode::FailingOver | ReasonCode::Unconfirmed));
    progress.state == State::Running && progress.reason.as_ref().is_none_or(is_usual)
}

/// A look at many partitions takes time from their leaders, while the controller tells the end of an operation for
/// nothing. So `watch` begins after this wait, and as a rule looks once. It also finds whatever this wait could not
/// tell.
pub async fn await_end_of_large_operation(
    session: &mut Session,
    id: Uuid,
    partitions: usize,
) -> Option<Confirmed> {
    let (until, deadline) =
        (Instant::now() + patience_for(partitions, session.time_left())?, session.deadline());
    loop {
        let wait = until.saturating_duration_since(Instant::now()).min(ONE_QUESTION);
        session.go_on_until(deadline.min(Instant::now() + wait + ONE_QUESTION));
        let max_wait_ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
        let request = DescribeMirrorOperationsRequest { id, max_wait_ms, ..Default::default() };
        let answer = Box::pin(session.call(request)).await;
        session.go_on_until(deadline);
        let told = answer.ok()?.operations.pop()?;
        if told.progress.state == State::Done {
            let topics = told.topics.iter().map(|topic| topic.name.to_string()).collect();
            return Some(Confirmed { at: Instant::now(), topics });
        }
        if !is_under_way(&told.progress) || Instant::now() + SHORTEST_PAUSE >= until {
            return None;
        }
    }
}

/// Ends when nothing is left, or at the session's deadline. Also returns the partitions as they were last seen.
pub async fn watch(
    session: &mut Session,
    mirror: &str,
    topics: &[String],
    mut wanted: Wanted,
    cuts: i8,
    progress: OnProgress<'_>,
) -> Result<(Standing, Vec<DescribedPartition>), Failure> {
    let (chosen, began): (BTreeSet<&String>, _) = (topics.iter().collect(), Instant::now());
    let (mut standing, mut partitions) = (Standing::default(), Vec::new());
    loop {
        let (asked, mut seems_resumed) = (Instant::now(), false);
        match look_at_visible(session, mirror, cuts).await {
            Ok((_, Some(hidden))) if !matches!(wanted, Wanted::Paused) => standing.left = vec![hidden],
            Ok((look, hidden)) => {
                partitions = look.partitions;
                seems_resumed = matches!(wanted, Wanted::Paused) && look.head.pause.is_none();
                let left = if matches!(wanted, Wanted::AllWritable | Wanted::Paused) {
                    missing(&partitions, &topics_of(&partitions), &mut wanted)
                } else {
                    partitions.retain(|partition| chosen.contains(&partition.topic));
                    missing(&partitions, topics, &mut wanted)
                };
                let done = partitions.iter().filter(|partition| wanted.lacks(partition).is_none()).count();
                standing = Standing { partitions: partitions.len(), done, left, hidden };
            }
            Err(Failure::Usage(message)) => return Err(Failure::Usage(message)),
            // What is missing says more than that there was no time left to ask once more.
            Err(_) if session.time_left().is_zero() && !standing.left.is_empty() => {}
            Err(failure) => standing.left = vec![failure.to_string()],
        }
        if standing.left.is_empty() || session.time_left().is_zero() {
            return Ok((standing, partitions));
        }
        // A broker without the pause may only lag. The controller knows.
        if seems_resumed && matches!(Box::pin(is_paused(session, mirror)).await, Ok(false)) {
            return Ok((standing, partitions));
        }
        progress(&standing);
        // The questions must leave the brokers time for the work itself.
        let pause = (asked.elapsed() * 2).max(began.elapsed() / 20).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        sleep(pause.max(wanted.least_time_left(&standing).min(session.time_left() / 4))).await;
    }
}

pub fn topics_of(partitions: &[DescribedPartition]) -> Vec<String> {
    BTreeSet::from_iter(partitions.iter().map(|partition| &partition.topic)).into_iter().cloned().collect()
}

/// What is not there yet, each with its state. A topic without a partition is not there either, unless a
/// removal has just cleared a pending association.
fn missing(partitions: &[DescribedPartition], topics: &[String], wanted: &mut Wanted) -> Vec<String> {
    let mut by_topic: BTreeMap<&str, Vec<&DescribedPartition>> = BTreeMap::new();
    for partition in partitions {
        by_topic.entry(&partition.topic).or_default().push(partition);
    }
    let mut left = Vec::new();
    for topic in topics {
        let of_topic = by_topic.remove(topic.as_str()).unwrap_or_default();
        // A topic that waits to be created is shown by one line, without a partition.
        let here = of_topic.iter().filter(|partition| partition.partition >= 0).count();
        let is_pending = here < of_topic.len();
        left.extend(
            wanted.topic_lacks(topic, here).filter(|_| !is_pending).map(|lacks| format!("{topic} ({lacks})")),
        );
        for partition in of_topic {
            if let Some(lacks) = wanted.lacks(partition) {
                left.push(match partition.partition {
                    // It waits to be created here.
                    ..0 => format!("{topic} {lacks}"),
                    index => format!("{topic}-{index} {lacks}"),
                });
            }
        }
    }
    left
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(state: &str, source: i64, here: i64) -> DescribedPartition {
        DescribedPartition {
            topic: "t".to_owned(),
            source_offset: source,
            destination_offset: here,
            lag: if source < 0 { -1 } else { source - here },
            state: state.to_owned(),
            ..DescribedPartition::default()
        }
    }

    #[test]
    fn caught_up_is_where_the_source_was_when_it_was_first_seen() {
        let mut wanted = Wanted::caught_up(BTreeMap::new());
        let topics = ["t".to_owned()];
        let mut left = |partition| missing(&[partition], &topics, &mut wanted);
        assert_eq!(left(partition("PREPARING", 100, 0)), ["t-0 PREPARING"]);
        assert_eq!(left(partition("MIRRORING", -1, 0)), ["t-0 MIRRORING"], "the source has not told its end");
        let before =
            DescribedPartition { source_answered_ms_ago: Some(60_000), ..partition("MIRRORING", 40, 40) };
        assert_eq!(left(before), ["t-0 MIRRORING, the source's next answer"], "it may have grown since");
        assert_eq!(left(partition("MIRRORING", 100, 40)), ["t-0 MIRRORING, 60 records to copy"]);
        assert_eq!(left(partition("MIRRORING", 250, 90)), ["t-0 MIRRORING, 10 records to copy"]);
        assert_eq!(left(partition("MIRRORING", 400, 100)), [""; 0]);
        assert_eq!(missing(&[], &topics, &mut Wanted::caught_up(BTreeMap::new())), ["t (not here yet)"]);
        assert_eq!(missing(&[], &topics, &mut Wanted::Writable), [""; 0]);
    }

    #[test]
    fn a_large_failover_is_awaited_at_the_controller_until_something_hinders_it() {
        let minute = Duration::from_secs(60);
        let waits = [10, 1_000, 50_000].map(|partitions| patience_for(partitions, minute).is_some());
        assert_eq!(waits, [false, true, true]);
        for (state, cause, is_awaited) in [
            (State::Running, ReasonCode::FailingOver, true),
            (State::Running, ReasonCode::Unconfirmed, true),
            (State::Running, ReasonCode::TooFewReplicas, false),
            (State::Cancelled, ReasonCode::FailingOver, false),
        ] {
            let reason = Some(kagami_mirror::reason::Reason::new(cause, "").described());
            assert_eq!(
                is_under_way(&Progress { state, reason, ..Default::default() }),
                is_awaited,
                "{cause:?}"
            );
        }
    }

    #[test]
    fn the_pause_of_adding_counts_partitions_that_are_not_created_yet() {
        let wanted = Wanted::caught_up(BTreeMap::from([("t".to_owned(), 50_000), ("u".to_owned(), -1)]));
        let pause = |done| wanted.least_time_left(&Standing { done, ..Standing::default() });
        assert_eq!(pause(0), LONGEST_PAUSE_OF_ADDING);
        assert_eq!(pause(49_990), 10 * LEAST_FOR_A_NEW_PARTITION);
        assert_eq!(pause(50_001), Duration::ZERO);
    }

    #[test]
    fn a_time_out_names_each_cause_once() {
        let left = ["a-0 STOPPING: few", "a-1 FAILED", "b-0 STOPPING: few"].map(str::to_owned);
        assert_eq!(by_cause(&left), "a-0, b-0 STOPPING: few; a-1 FAILED");
    }

    #[test]
    fn a_failover_waits_for_the_leader_and_not_for_the_source() {
        let reason = Some("could not ask the source".to_owned());
        let copy = DescribedPartition { leader: Some(2), reason, ..partition("MIRRORING", -1, 0) };
        assert_eq!(
            missing(&[copy], &["t".to_owned()], &mut Wanted::Writable),
            ["t-0 MIRRORING: its leader, broker 2, has not recorded the failover yet"]
        );
    }

    #[test]
    fn a_pause_waits_for_each_leader_that_can_copy() {
        let led = |state: &str, reason: &str| DescribedPartition {
            leader: Some(1),
            reason: Some(reason.to_owned()),
            reason_codes: kagami_mirror::reason::codes_in(reason),
            ..partition(state, -1, 0)
        };
        for (partition, is_awaited) in [
            (led("MIRRORING", ""), true),
            (led("MIRRORING", "the mirror is paused"), false),
            (led("UNKNOWN", "broker 1 leads it and did not answer"), true),
            (led("", "not reported yet"), true),
            (led("PREPARING", "could not ask the source"), true),
            (led("FAILED", "too large"), true),
            (led("FAILED", "the mirror is paused; too large"), false),
            (led("STOPPED", ""), false),
            (DescribedPartition { failover_accepted: true, ..led("STOPPING", "") }, false),
            (DescribedPartition { leader: None, ..led("MIRRORING", "no leader; as last recorded") }, false),
            (DescribedPartition { partition: -1, ..led("UNKNOWN", "waits to be created") }, false),
        ] {
            let left = missing(std::slice::from_ref(&partition), &["t".to_owned()], &mut Wanted::Paused);
            assert_eq!(left, Vec::from_iter(is_awaited.then_some("t-0 at broker 1")), "{partition:?}");
        }
    }

    #[test]
    fn partitions_that_are_only_at_the_source_are_waited_for() {
        let topics = ["t".to_owned()];
        let left = |there: i32| {
            let mut wanted = Wanted::caught_up(BTreeMap::from([("t".to_owned(), there)]));
            missing(&[partition("MIRRORING", 5, 5)], &topics, &mut wanted)
        };
        assert_eq!(left(3), ["t (has 1 of the source's 3 partitions)"]);
        assert_eq!(left(1), [""; 0]);
        assert_eq!(left(-1), [""; 0], "not known");
    }
}
