//! A leader's uploads. It reads one object while it sends several others, and commits what the bucket has without a gap.

use std::future::pending;
use std::time::Duration;

use broker_log::Tier;
use broker_tier::store::StoreError;
use common::ids::Offset;
use common::metadata::tier::{Run, TierChange};
use common::pauses::Pauses;
use common::process::fault;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::sleep;
use tracing::{debug, info, warn};

use super::facts::{Stall, UploadFacts};
use super::lead::{LOOK_AGAIN, Lead};
use super::object::{Failure, Object, Predecessor, Stored};
use super::plan::{Chain, due_ms};
use super::sight::Sight;

/// The limit applies to each partition. The memory for uploads may allow fewer.
const PUTS_AT_ONCE: usize = 8;
/// While the controller commits nothing, the uploads stop after so many objects.
const MOST_UNCOMMITTED: usize = 1_024;
/// A busy partition is looked at four times in each deadline, within these pauses.
const LOOKS_MS: (i64, i64) = (20, 1_000);
/// The first upload of a new leader waits at most so long to learn whether its source has older records.
const SOURCE_PATIENCE_MS: i64 = 30_000;

type Step<T> = Option<BoxFuture<'static, Result<T, Failure>>>;

/// One kind of step, after it has failed.
struct Retry {
    pauses: Pauses,
    at_ms: i64,
    stall: Option<Stall>,
}

impl Retry {
    fn new() -> Retry {
        Retry { pauses: Lead::pauses(), at_ms: i64::MIN, stall: None }
    }

    fn fail(&mut self, stall: Option<Stall>, now_ms: i64) {
        (self.at_ms, self.stall) = (now_ms + self.pauses.after_failure().as_millis() as i64, stall);
    }
}

pub(super) struct Uploader {
    lead: Lead,
    began_ms: i64,
    /// All objects in the following fields belong to this run.
    run: Option<Run>,
    chain: Chain<Stored>,
    predecessor: Option<Predecessor>,
    reading: Step<Option<(Object, Predecessor)>>,
    puts: FuturesUnordered<BoxFuture<'static, (Object, Result<(), StoreError>)>>,
    /// For a run, or for a commit.
    asking: Step<()>,
    read_retry: Retry,
    ask_retry: Retry,
    /// The newest error, and since when no PUT has worked.
    put_error: Option<(StoreError, i64)>,
    logged: Option<Stall>,
}

/// What ends the uploader's sleep, apart from news and finished steps.
struct Alarm {
    at_ms: Option<i64>,
    /// After a change of the log, but not before this time.
    after_change_ms: Option<i64>,
}

impl Uploader {
    pub fn new(lead: Lead) -> Uploader {
        Uploader {
            began_ms: lead.partition.context.steady_ms(),
            lead,
            run: None,
            chain: Chain::new(),
            predecessor: None,
            reading: None,
            puts: FuturesUnordered::new(),
            asking: None,
            read_retry: Retry::new(),
            ask_retry: Retry::new(),
            put_error: None,
            logged: None,
        }
    }

    pub async fn run(mut self) {
        let partition = self.lead.partition.clone();
        let (mut news, mut owner) = (self.lead.news.subscribe(), partition.tiering().ownership.watch());
        let context = &partition.context;
        let until = |at_ms: i64| {
            sleep(Duration::from_millis(
                u64::try_from(at_ms.saturating_sub(context.steady_ms())).unwrap_or(0),
            ))
        };
        loop {
            let changed = partition.changed();
            news.mark_unchanged();
            owner.mark_unchanged();
            let Alarm { at_ms, after_change_ms } = self.look(context.steady_ms());
            let has_changed = async {
                changed.await;
                until(after_change_ms.unwrap_or(0)).await;
            };
            tokio::select! {
                read = finished(&mut self.reading) => self.on_read(read, context.steady_ms()),
                Some((object, result)) = self.puts.next() => self.on_put(object, result, context.steady_ms()),
                asked = finished(&mut self.asking) => self.on_answer(asked, context.steady_ms()),
                _ = news.changed() => {}
                _ = owner.changed() => {}
                () = until(at_ms.unwrap_or(0)), if at_ms.is_some() => {}
                () = has_changed, if after_change_ms.is_some() => {}
            }
        }
    }

    fn look(&mut self, now_ms: i64) -> Alarm {
        let Some(sight) = self.lead.sight(now_ms) else {
            self.give_up_objects();
            let at_ms = now_ms + LOOK_AGAIN.as_millis() as i64;
            return Alarm { at_ms: Some(at_ms), after_change_ms: Some(now_ms) };
        };
        self.follow(&sight);
        let (stall, at_ms) = match sight.obstacle.clone() {
            // The objects wait for the store.
            Some(obstacle @ Stall::Owner(_)) => (Some(obstacle), None),
            Some(obstacle) => {
                self.give_up_objects();
                (Some(obstacle), None)
            }
            None => self.advance(&sight, now_ms),
        };
        self.show(&sight, stall.or_else(|| sight.undecided.clone()));
        let pause_ms = (sight.settings.deadline_ms / 4).clamp(LOOKS_MS.0, LOOKS_MS.1);
        let is_shown = sight.settings.uploads || sight.tier.has_ranges();
        Alarm { at_ms, after_change_ms: is_shown.then_some(now_ms + pause_ms) }
    }

    fn follow(&mut self, sight: &Sight) {
        let run = sight.tier.run_of(self.lead.epoch);
        if run != self.run.as_ref() {
            self.give_up_objects();
            self.run = run.cloned();
        } else if run.is_none() {
            // Older records may have lowered the remote end.
            self.chain = Chain::new();
        }
        for Stored { object, mark, open, .. } in self.chain.follow(sight.tier.remote_end) {
            self.lead.update(|leading| leading.for_points.open_at = Some((object.name.end, open)));
            // The log start may have passed the object instead.
            if let Some(range) = sight.tier.range_at(mark.last_offset).filter(|range| Some(&range.run) == run)
                && let Some(objects) = &self.lead.tiering().objects
            {
                objects.note_committed(&range.run, object);
            }
        }
    }

    /// The sweep deletes those that have arrived.
    fn give_up_objects(&mut self) {
        (self.chain, self.predecessor, self.reading, self.asking) = (Chain::new(), None, None, None);
        (self.puts, self.put_error) = (FuturesUnordered::new(), None);
    }

    /// Begins the steps that are due. Returns what holds the uploads up, and when to look again.
    fn advance(&mut self, sight: &Sight, now_ms: i64) -> (Option<Stall>, Option<i64>) {
        let (from, object_bytes) = (self.chain.next_offset(), self.lead.tiering().object_bytes);
        let (waiting_bytes, unreadable) = match sight.waiting_bytes(from) {
            Ok(bytes) => (bytes, None),
            Err(stall) => (Some(0), Some(stall)),
        };
        let since_ms =
            self.lead.if_serving(|inner| {
                let (since_ms, wish) =
                    (inner.tiered.arrivals.since_ms(from)?, inner.tiered.leading.as_ref()?.for_points.wish);
                Some(wish.map_or(since_ms, |wish| {
                    wish.deadline_start_ms(from, since_ms, sight.settings.deadline_ms)
                }))
            });
        let due_ms = due_ms(waiting_bytes, since_ms.flatten(), object_bytes, sight.settings.deadline_ms);
        let is_due = due_ms.is_some_and(|due_ms| due_ms <= now_ms);
        let may_ask = self.asking.is_none() && self.ask_retry.at_ms <= now_ms;
        if let Some(run) = self.run.clone() {
            let has_room = self.puts.len() < PUTS_AT_ONCE && self.chain.stored_count() < MOST_UNCOMMITTED;
            if is_due && has_room && self.reading.is_none() && self.read_retry.at_ms <= now_ms {
                let (lead, predecessor) = (self.lead.clone(), self.predecessor.take());
                self.reading = Some(lead.read_object(from, waiting_bytes, predecessor).boxed());
            }
            if may_ask && let Some(last) = self.chain.to_commit(sight.tier.remote_end) {
                self.asking =
                    Some(self.lead.clone().commit(run, sight.tier.remote_end, last.clone()).boxed());
            }
        } else if is_due && may_ask {
            self.open_run(sight, now_ms);
        }
        if sight.has_caught_up || sight.lag_bytes == Some(0) {
            (self.read_retry.stall, self.ask_retry.stall) = (None, None);
        }
        let refused = self.put_error.clone().map(|(error, _)| Stall::Store(error));
        let failed = refused.or_else(|| self.ask_retry.stall.clone());
        let alarms = [due_ms, Some(self.read_retry.at_ms), Some(self.ask_retry.at_ms)].into_iter().flatten();
        (
            unreadable.or(failed).or_else(|| self.read_retry.stall.clone()),
            alarms.filter(|at_ms| *at_ms > now_ms).min(),
        )
    }

    fn open_run(&mut self, sight: &Sight, now_ms: i64) {
        let (lead, patience_ms) = (self.lead.clone(), sight.settings.deadline_ms.min(SOURCE_PATIENCE_MS));
        let awaits_source = now_ms - self.began_ms < patience_ms;
        let log_start = lead.if_serving(|inner| {
            if !sight.tier.has_ranges() && lead.partition.awaits_refill(inner, awaits_source) {
                return None;
            }
            inner.tiered.leading.as_mut()?.has_proposed_run = true;
            if inner.tier.is_some() {
                // The request would raise the log start to this offset.
                return Some(Offset::ZERO);
            }
            // From now on only a commit moves the log start. Otherwise the request could undo a deletion.
            let mut log = inner.log.write();
            let log_start = log.log_start_offset();
            log.set_tier(Some(Tier { log_start, remote_end: log_start, mark: None })).ok()?;
            Some(log_start)
        });
        let Some(log_start) = log_start.flatten() else {
            return self.ask_retry.fail(Some(Stall::Refill), now_ms);
        };
        self.ask_retry.stall.take_if(|stall| *stall == Stall::Refill);
        let opening = async move {
            fault::point("tier.run.open", lead.partition.id).await;
            let opened = lead.partition.propose_tier(lead.epoch, TierChange::OpenRun { log_start }).await;
            opened.map_err(|error| Failure::Stalled(Stall::Controller(error)))
        };
        self.asking = Some(opening.boxed());
    }

    fn on_read(&mut self, read: Result<Option<(Object, Predecessor)>, Failure>, now_ms: i64) {
        match read {
            Ok(Some((object, predecessor))) => {
                (self.read_retry, self.predecessor) = (Retry::new(), Some(predecessor));
                self.chain.note_read(object.built.object.name.end);
                self.send(object, Duration::ZERO);
            }
            Ok(None) => self.read_retry.fail(None, now_ms),
            Err(Failure::Stalled(stall)) => self.read_retry.fail(Some(stall), now_ms),
            Err(Failure::Changed) => {
                self.give_up_objects();
                self.read_retry.fail(None, now_ms);
            }
        }
    }

    fn send(&mut self, object: Object, pause: Duration) {
        if let Some(run) = self.run.clone() {
            self.puts.push(self.lead.clone().put(run, object, pause).boxed());
        }
    }

    fn on_put(&mut self, mut object: Object, result: Result<(), StoreError>, now_ms: i64) {
        let since_ms = self.put_error.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
        self.put_error = result.err().map(|error| (error, since_ms));
        if let Some((error, _)) = &self.put_error {
            self.lead.tiering().ownership.note_store_error(error);
            // The same bytes under the same name, because the failed request may still arrive.
            let pause = object.pauses.after_failure();
            return self.send(object, pause);
        }
        let name = object.built.object.name;
        self.chain.note_stored(name.first, name.end, object.into_stored());
    }

    fn on_answer(&mut self, asked: Result<(), Failure>, now_ms: i64) {
        match asked {
            Ok(()) => self.ask_retry = Retry::new(),
            Err(Failure::Stalled(stall)) => self.ask_retry.fail(Some(stall), now_ms),
            Err(Failure::Changed) => self.give_up_objects(),
        }
    }

    fn show(&mut self, sight: &Sight, stall: Option<Stall>) {
        let partition = &self.lead.partition;
        let kind = |stall: &Option<Stall>| stall.as_ref().map(std::mem::discriminant);
        if kind(&stall) != kind(&self.logged) {
            match &stall {
                // Most records wait like this for a moment.
                None | Some(Stall::Transaction { .. } | Stall::Unreplicated(_) | Stall::Unconfirmed(_)) => {}
                // These have one cause for all partitions, and the status names it.
                Some(why @ (Stall::Owner(_) | Stall::Store(_) | Stall::Controller(_) | Stall::TurnedOff)) => {
                    debug!(%partition, %why, "uploads wait");
                }
                Some(why @ (Stall::Missing(_) | Stall::Unreadable(_))) => {
                    warn!(%partition, %why, "uploads wait")
                }
                Some(why) => info!(%partition, %why, "uploads wait"),
            }
            self.logged.clone_from(&stall);
        }
        let facts = UploadFacts {
            lag_bytes: sight.lag_bytes,
            stall,
            puts_fail_since_ms: self.put_error.as_ref().map(|(_, since_ms)| *since_ms),
            ..UploadFacts::default()
        };
        self.lead.update(|leading| leading.facts = Some(facts));
    }
}

async fn finished<T>(step: &mut Step<T>) -> Result<T, Failure> {
    let Some(running) = step else { return pending().await };
    let result = running.await;
    *step = None;
    result
}
