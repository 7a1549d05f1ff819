//! Copies the offsets of the source's groups (docs/outage/applications.md, docs/development/offset-sync.md).
//!
//! Offsets are equal in both clusters, so they need no translation. But if an application's offset arrived before the
//! results that it wrote, a failover would lose those results. So a *round* reads the groups in both clusters, waits
//! until the copy has the records that the source had by then, and writes what differs. After a *full* round, all
//! commits from before its beginning are here. A switchover and the readiness check rely on full rounds. A *look* asks
//! this cluster's leaders where their copies begin and end. A switchover stores a *ticket* before it takes over, and
//! group coordinators then refuse the writes of earlier rounds.
//!
//! - `ledger` chooses the groups to read, with the `hints` that `tail` reads from `__consumer_offsets`.
//! - `source` and `here` ask the two clusters through `node`, and `coordinators` drops answers of deposed coordinators.
//! - `barrier` waits for the records, `plan` decides what to write, and `renewals` rewrites offsets before they expire.
//! - `pace` times the rounds, and `report` describes them. `horizon` is a job of its own.
//! - `backup` has what differs for a mirror that feeds a backup.
//!
//! A copied offset is never above the copy's last stable offset, and no round of a standby deletes an offset.

mod backup;
mod barrier;
mod coordinators;
mod here;
pub mod hints;
pub mod horizon;
mod ledger;
mod leftovers;
mod log_starts;
pub mod node;
mod open_transaction;
mod pace;
pub mod plan;
mod renewals;
mod report;
pub mod settled;
mod source;
mod tail;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::config::mirror::MirrorGroups;
use common::ids::{BrokerId, MetadataOffset, Offset};
use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::pauses::Pauses;
use common::process::clock::Clock;
use futures::stream::{self, StreamExt};
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::status::backup::is_judged_as_backup;
use parking_lot::Mutex;
use tracing::{info, warn};

use self::barrier::{Barrier, Ends, Verdict};
use self::coordinators::Coordinators;
use self::here::Here;
use self::ledger::Ledger;
use self::leftovers::Leftovers;
use self::log_starts::LogStarts;
use self::open_transaction::Inquiry;
use self::pace::Pace;
use self::plan::{BelowStart, Difference, Group, Plan, Positions, Topics, left_by_undo, newest_ticket};
use self::renewals::Renewals;
pub use self::report::Report;
use broker_coordinator::Peers;
use broker_metadata::MetadataCache;

use self::report::{Cause, Copied, Round};
use self::tail::Tails;
use super::checked::Checked;
use super::findings::Differences;
use super::per_image::PerImage;
use super::runner::SyncJob;
use super::topics::mirrored;
use crate::source::{SourceClient, sight};
use crate::state::SourceFailure;

const WRITES_AT_ONCE: usize = 16;
/// The pause between two looks at the copies doubles from the first value to the second.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// The source may delete a new topic before the mirror has created it. So after this time a new round asks again.
const COMING_TOPIC_MS: i64 = 10_000;
/// The search for offsets that only this cluster has: its pauses, its limit, and its share of the time.
const SEARCH_PAUSE_MS: i64 = 500;
const LONGEST_SEARCH_PAUSE_MS: i64 = 10_000;
const SEARCH_PATIENCE: Duration = Duration::from_secs(2);
const PAUSE_PER_SEARCH_TIME: i64 = 200;
/// The verdict waits for the first offsets of a new topic, so a round that has missed them is repeated soon.
const NEW_TOPIC_PAUSE: Duration = Duration::from_secs(1);
const RENEWALS_PER_RETENTION: i64 = 4;

pub struct OffsetSync {
    pub broker: BrokerId,
    /// The job has connections of its own, so that a long round holds up no other question to the source.
    pub client: SourceClient,
    pub config: MirrorGroups,
    /// `offsets.retention.minutes` of this cluster.
    pub retention_ms: i64,
    pub metadata: Arc<MetadataCache>,
    pub peers: Arc<Peers>,
    pub clock: Arc<dyn Clock>,
    pub report: Arc<Mutex<Report>>,
    pub differences: Arc<Mutex<Differences>>,
}

#[derive(Default)]
pub struct Memory {
    barrier: Barrier,
    sight: source::Sight,
    renewals: Renewals,
    ledger: Ledger,
    tails: Tails,
    log_starts: LogStarts,
    tried: PerImage<Checked>,
    unfenced: PerImage<Arc<Topics>>,
    /// Of the last round.
    topics: Arc<Topics>,
    has_broken_off: bool,
    pace: Pace,
    next_search_ms: Option<i64>,
    /// The coordinators know that the source lacks these offsets.
    told_leftovers: Leftovers,
    /// `Report::hurried` at the last round.
    hurried: usize,
}

impl SyncJob for OffsetSync {
    const NAME: &'static str = "group offsets";
    /// While a switchover waits for the round, no cluster takes writes.
    const URGENT_PAUSE: Duration = Duration::ZERO;
    type Memory = Memory;

    /// A failure goes into the report. The runner would write a line into the log for every round.
    async fn cycle(&self, memory: &mut Memory) -> Result<(), SourceFailure> {
        let began_ms = self.clock.steady_ms();
        let image = self.metadata.image();
        let tried = memory.tried.of(&image, || Checked::of(mirrored(&image, &self.client.mirror)));
        memory.sight.hides_cluster = false;
        let round = self.round(began_ms, memory).await;
        let refusal = memory.sight.hides_cluster.then(|| sight::hidden_cluster(&self.client.settings()));
        memory.has_broken_off = round.is_err();
        let ended_ms = self.clock.steady_ms();
        let mut report = self.report.lock();
        report.refusal = refusal;
        let is_cut_short = matches!(round, Ok(None)) && report.awaited_since_ms.is_some();
        report.is_waiting &= round.as_ref().is_err_and(|why| report.obstacle.as_ref() == Some(why));
        match round {
            Ok(Some(round)) => report.round_ended(round, began_ms, ended_ms),
            Ok(None) => report.obstacle = None,
            Err(why) => report.obstacle = Some(why),
        }
        report.note_topics(tried, is_cut_short);
        let mirror = &self.client.mirror;
        match (&report.obstacle, memory.pace.is_failing()) {
            (Some(why), false) => warn!(%mirror, %why, "not all group offsets are copied"),
            (None, true) => info!(%mirror, "group offsets are copied again"),
            _ => {}
        }
        memory
            .pace
            .round_ended(Duration::from_millis(ended_ms.abs_diff(began_ms)), report.obstacle.is_some());
        Ok(())
    }

    fn urgent(&self) -> usize {
        self.report.lock().hurried
    }

    fn has_unchecked_topic(&self) -> bool {
        self.report.lock().tried.lacks_a_topic(&self.metadata.image(), &self.client.mirror)
    }

    /// A round that fails only for some groups keeps its pace for the other groups.
    fn source_fails(&self, memory: &Memory) -> bool {
        memory.has_broken_off
    }

    fn longest_pause(&self, memory: &Memory) -> Duration {
        let pause =
            memory.pace.pause(Duration::from_millis(self.config.sync_interval_ms.unsigned_abs().into()));
        let is_awaited =
            self.report.lock().checked.lacks_a_topic(&self.metadata.image(), &self.client.mirror);
        if is_awaited { pause.min(NEW_TOPIC_PAUSE) } else { pause }
    }
}

impl OffsetSync {
    /// `None`: the mirror has no topic here yet, or its topics have changed during the round.
    async fn round(&self, began_ms: i64, memory: &mut Memory) -> Result<Option<Round>, String> {
        let began_with = self.metadata.image();
        let topics =
            memory.unfenced.of(&began_with, || Arc::new(Topics::unfenced(&began_with, &self.client.mirror)));
        if topics.by_id.is_empty() {
            self.report.lock().awaited_since_ms = None;
            return Ok(None);
        }
        self.report.lock().awaited_since_ms.get_or_insert(self.clock.steady_ms());
        let hurried = self.urgent();
        let is_hurried = std::mem::replace(&mut memory.hurried, hurried) != hurried;
        // The last round of a switchover relies on no hint.
        if is_hurried || self.switchovers(&began_with).next().is_some() {
            memory.ledger.read_all_from(began_ms);
            memory.log_starts.hurry();
        }
        let before = std::mem::replace(&mut memory.topics, topics.clone());
        if !Arc::ptr_eq(&before, &topics) && before != topics {
            memory.ledger.topics_changed(began_ms);
            memory.renewals.follow_topics(&before, &topics);
            memory.log_starts = LogStarts::default();
        }
        if memory.log_starts.needs_look(&topics, began_ms) {
            let copies = Box::pin(self.here(&began_with, &topics).copies(&self.client.mirror)).await;
            memory.log_starts.looked(began_ms, self.clock.steady_ms());
            if memory.log_starts.note(&copies) {
                memory.ledger.topics_changed(began_ms);
            }
        }
        let mut round = Round::default();
        let read = Box::pin(self.read_source(&began_with, &topics, began_ms, memory, &mut round)).await;
        let (mut at_source, coordinators) = read.inspect_err(|_| memory.barrier.source_lost())?;
        if memory.sight.check(&self.client, &topics, self.clock.steady_ms(), &mut round).await
            && memory.ledger.read_all_from(began_ms)
        {
            round.listing_failure.get_or_insert("the source has just begun to show all offsets".to_owned());
        }
        if !is_hurried && memory.log_starts.needs_source_look(began_ms) {
            let starts = Box::pin(source::log_starts(&self.client, &topics)).await;
            memory.log_starts.note_source(starts.unwrap_or_default(), self.clock.steady_ms());
        }
        let read: Vec<Group> = at_source.keys().cloned().collect();
        for (group, _) in at_source.iter().filter(|(_, positions)| positions.is_empty()) {
            memory.renewals.forget_group(group);
        }
        at_source.retain(|group, positions| !positions.is_empty() && !memory.ledger.is_unchanged(group));
        let ticket = newest_ticket(&began_with, &self.client.mirror);
        memory.renewals.follow_ticket(ticket);
        let differences = self.compare(at_source, &topics, ticket, memory, &mut round).await?;
        if !is_hurried
            && round.listing_failure.is_none()
            && !matches!(round.left_alone.first(), Some((Cause::NotRead(_), _)))
        {
            self.name_leftovers(self.here(&began_with, &topics), memory).await;
        }
        let mut has_older_records = false;
        if memory.barrier.needs_look(!differences.is_empty()) {
            let mut told_by: Vec<&str> =
                differences.iter().filter_map(|(group, _)| coordinators.get(group)).map(|at| &**at).collect();
            told_by.sort_unstable();
            told_by.dedup();
            let awaited = source::with_coming(&self.client, &began_with, &topics).await?;
            let Some(image) =
                self.await_records(&topics, ticket, &awaited, &told_by, &mut memory.barrier).await?
            else {
                return Ok(None);
            };
            round.not_waited_for = memory.barrier.given_up().map(|id| awaited.shown(id)).collect();
            self.publish(self.here(&image, &topics), differences, memory, &mut round).await;
            has_older_records = memory.log_starts.note(memory.barrier.copies());
        }
        memory.ledger.settle(&read, &mut round, began_ms);
        memory.log_starts.round_ended(round.raised_to_log_start);
        if has_older_records {
            memory.ledger.topics_changed(began_ms + 1);
        }
        round.moving = self.moving_topics();
        Ok(Some(round))
    }

    /// Those that are past their check.
    fn switchovers<'a>(&'a self, image: &'a MetadataImage) -> impl Iterator<Item = &'a MirrorOperation> {
        image.operations.running().map(|operation| &**operation).filter(|operation| {
            matches!(operation.kind, Kind::SwitchoverCopy | Kind::SwitchoverFromKafka)
                && operation.mirror == self.client.mirror
                && operation.progress.step != Step::Checking
        })
    }

    /// A switchover has checked the verdict only once, and a group can fall behind after that.
    fn moving_topics(&self) -> BTreeSet<Arc<str>> {
        let image = self.metadata.image();
        let strict = self.switchovers(&image).filter(|operation| !operation.options.accept_differences);
        strict.flat_map(|operation| &operation.topics).map(|topic| topic.name.as_str().into()).collect()
    }

    /// Takes out the partitions for which no offset waits. A switchover waits for all topics that it moves.
    fn take_excluded(&self, ends: &mut Ends, awaited: &Topics) -> Ends {
        let image = self.metadata.image();
        let moving = self.switchovers(&image).flat_map(|operation| &operation.topics);
        let moving: BTreeSet<&str> = moving.map(|topic| topic.name.as_str()).collect();
        let excluded = awaited
            .by_id
            .iter()
            .filter(|(_, topic)| !self.config.waits_for(&topic.name) && !moving.contains(&*topic.name));
        let excluded: BTreeSet<_> = excluded.map(|(id, _)| *id).collect();
        let (taken, kept) =
            std::mem::take(ends).into_iter().partition(|(id, _)| excluded.contains(&id.topic_id));
        *ends = kept;
        taken
    }

    /// Gives the groups that are due.
    async fn read_source(
        &self,
        image: &MetadataImage,
        topics: &Topics,
        began_ms: i64,
        memory: &mut Memory,
        round: &mut Round,
    ) -> Result<(BTreeMap<Group, Positions>, Coordinators), String> {
        let Memory { ledger, tails, renewals, .. } = memory;
        let metadata = source::coordinators(&self.client, round).await?;
        let news = match ledger.is_worth_following() {
            true => tails.follow(&self.client, &metadata, self.here(image, topics), began_ms).await,
            false => tails.stop(),
        };
        ledger.hear(news, began_ms);
        if ledger.needs_listing(began_ms) || round.listing_failure.is_some() {
            let listings = source::listings(&self.client, &self.config, &metadata, round).await;
            if listings.is_empty()
                && let Some(why) = round.listing_failure.take()
            {
                ledger.doubt_listing();
                return Err(why);
            }
            for gone in ledger.list(listings, round.listing_failure.is_none(), began_ms) {
                renewals.forget_group(&gone);
            }
        }
        round.left_alone.extend(ledger.excluded().map(|group| (Cause::Excluded, group.id.clone())));
        let due = ledger.due(began_ms, self.retention_ms / RENEWALS_PER_RETENTION);
        let (at_source, coordinators) = source::offsets(&self.client, &metadata, due, topics, round).await;
        if round.listing_failure.is_some() {
            ledger.doubt_listing();
        }
        at_source.iter().for_each(|(group, positions)| ledger.read(group, positions, began_ms));
        Ok((at_source, coordinators))
    }

    async fn name_leftovers(&self, here: Here<'_>, memory: &mut Memory) {
        let began_ms = self.clock.steady_ms();
        if Some(began_ms) < memory.next_search_ms {
            return;
        }
        let search = Box::pin(leftovers::find(here, &self.client, &self.config, &memory.ledger));
        let searched = tokio::time::timeout(SEARCH_PATIENCE, search).await;
        // A coordinator may still be loading, and a short run of a backup cannot wait for a long pause.
        let is_backup = is_judged_as_backup(here.image, &self.client.mirror);
        if is_backup && matches!(searched, Ok(None)) {
            return;
        }
        if let Ok(Some((found, deleted))) = searched {
            if is_backup {
                let deleting = Box::pin(backup::delete_share_groups(here, &found, &memory.ledger));
                let _ = tokio::time::timeout(SEARCH_PATIENCE, deleting).await;
            }
            let telling = Box::pin(leftovers::tell_coordinators(here, &found, &mut memory.told_leftovers));
            // The next search goes on with the rest.
            let _ = tokio::time::timeout(SEARCH_PATIENCE, telling).await;
            self.differences.lock().of_groups = leftovers::reasons(here, &found, &deleted);
        }
        let took_ms = self.clock.steady_ms() - began_ms;
        let pause_ms = (took_ms * PAUSE_PER_SEARCH_TIME).clamp(SEARCH_PAUSE_MS, LONGEST_SEARCH_PAUSE_MS);
        memory.next_search_ms = Some(began_ms + took_ms + pause_ms);
    }

    fn here<'a>(&'a self, image: &'a MetadataImage, topics: &'a Topics) -> Here<'a> {
        Here { peers: &self.peers, broker: self.broker, image, topics, idle_ms: self.config.idle_ms }
    }

    /// The job reads the offsets here and does not remember their values: clients, cuts and expiry change offsets too.
    async fn compare(
        &self,
        mut at_source: BTreeMap<Group, Positions>,
        topics: &Topics,
        ticket: Option<MetadataOffset>,
        memory: &mut Memory,
        round: &mut Round,
    ) -> Result<Vec<(Group, Difference)>, String> {
        let due_ms = self.clock.steady_ms() - self.retention_ms / RENEWALS_PER_RETENTION;
        memory.renewals.forget(due_ms, &at_source);
        let mut differences = Vec::new();
        if at_source.is_empty() {
            return Ok(differences);
        }
        self.here(&self.metadata.image(), topics).make_offsets_topic().await?;
        let (image, groups) = (self.metadata.image(), Vec::from_iter(at_source.keys().cloned()));
        if let Some(ticket) = ticket {
            Box::pin(self.here(&image, topics).await_ticket(ticket, &groups)).await?;
        }
        for (group, here) in self.here(&image, topics).offsets(groups).await {
            let mut source = at_source.remove(&group).unwrap_or_default();
            if let Some(id) = here.as_ref().ok().and_then(|here| left_by_undo(&image, &source, here)) {
                round.left_alone.insert((Cause::OnlyHere(topics.shown(id)), group.id.clone()));
            }
            if let Ok(here) = &here {
                memory.ledger.note_leftovers(&group, leftovers::of(&source, here));
            }
            for (id, there) in &source {
                let own =
                    here.as_ref().ok().and_then(|here| here.get(id)).map_or(Offset::ZERO, |own| own.offset);
                if let Some(topic) = topics.by_id.get(&id.topic_id).filter(|_| own < there.offset) {
                    round.behind.entry(group.id.clone()).or_default().insert(topic.name.clone());
                }
            }
            let raised_to_log_start = memory.log_starts.mark(&mut source, BelowStart::of(&group));
            if raised_to_log_start > 0 && !memory.log_starts.skips_records(&source) {
                round.skip_nothing.insert(group.clone());
            }
            match here.map(|here| Difference::of(source, memory.renewals.fresh(&group, here))) {
                Ok(Some(difference)) => differences.push((group, difference)),
                Ok(None) => round.copied.extend([(group, Copied { raised_to_log_start, is_lowered: false })]),
                Err(why) => round.left_alone.extend([(Cause::NotStored(why), group.id)]),
            }
        }
        Ok(differences)
    }

    /// Gives the image under which the copies of `awaited` have passed the source's ends. `None`: one of the round's
    /// `topics` has changed, or a switchover has made a newer ticket than `ticket`. A new topic does not end the round,
    /// because some sources get new topics all the time.
    async fn await_records(
        &self,
        topics: &Topics,
        ticket: Option<MetadataOffset>,
        awaited: &Topics,
        coordinators: &[&str],
        barrier: &mut Barrier,
    ) -> Result<Option<Arc<MetadataImage>>, String> {
        let mut ends = source::ends(&self.client, awaited, coordinators).await?;
        // An empty partition holds no results, so its topic may come later.
        ends.retain(|id, end| topics.by_id.contains_key(&id.topic_id) || *end != Some(Offset::ZERO));
        let excluded = self.take_excluded(&mut ends, awaited);
        let (began_ms, mut pauses) = (self.clock.steady_ms(), Pauses::between(FIRST_PAUSE, LONGEST_PAUSE));
        let (mut inquiry, mut holding_ms) = (Inquiry::new(began_ms), began_ms + backup::HOLDING_PAUSE_MS);
        let mut standstill = (None, began_ms);
        loop {
            let image = self.metadata.image();
            let present = Topics::unfenced(&image, &self.client.mirror);
            if !present.includes(topics) || newest_ticket(&image, &self.client.mirror) > ticket {
                return Ok(None);
            }
            let mut copies = self.here(&image, &present).copies(&self.client.mirror).await;
            // A partition without an end may belong to another topic of the same name, so it gets no offset.
            copies.retain(|id, _| excluded.get(id) != Some(&None));
            let now_ms = self.clock.steady_ms();
            let is_backup = is_judged_as_backup(&image, &self.client.mirror);
            if is_backup && now_ms >= holding_ms {
                holding_ms = Box::pin(self.hold_at_log_starts(self.here(&image, topics), &copies)).await;
            }
            let wait_max_ms = if is_backup { i64::MAX } else { self.config.wait_max_ms };
            let pause = pauses.after_failure();
            match barrier.look(&ends, copies, now_ms, wait_max_ms) {
                Verdict::Passed => return Ok(Some(image)),
                Verdict::EndUnknown(id) => {
                    return Err(format!("the source did not tell where {} ends", awaited.shown(id)));
                }
                Verdict::GaveUp(id) => {
                    return Err(format!("{} lags longer than mirror.groups.wait.max.ms", awaited.shown(id)));
                }
                Verdict::WaitsFor(id) if pause == LONGEST_PAUSE => {
                    let why = format!("{} {}", ReasonCode::WaitsForRecords.text(), awaited.shown(id));
                    let open = Box::pin(inquiry.about(&self.client, awaited, &ends, id, now_ms)).await;
                    let mut report = self.report.lock();
                    (report.obstacle, report.is_waiting) = (Some(why.clone()), true);
                    report.open_transaction = open;
                    let has_coming = ends.keys().any(|id| !present.by_id.contains_key(&id.topic_id));
                    // The source may have lost the awaited records. A copy that still moves keeps its round.
                    let copied = barrier.copies().get(&id).map(|copy| (id, copy.last_stable));
                    if copied != standstill.0 {
                        standstill = (copied, now_ms);
                    }
                    let is_stuck = is_backup && now_ms - standstill.1 >= backup::STANDSTILL_MS;
                    if is_stuck || (has_coming && now_ms - began_ms >= COMING_TOPIC_MS) {
                        return Err(why);
                    }
                }
                // A short wait is normal.
                Verdict::WaitsFor(_) => {}
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn publish(
        &self,
        here: Here<'_>,
        differences: Vec<(Group, Difference)>,
        memory: &mut Memory,
        round: &mut Round,
    ) {
        let mut writes = Vec::with_capacity(differences.len());
        for (group, difference) in differences {
            let plan = difference.plan(memory.barrier.copies(), BelowStart::of(&group));
            let is_source_ahead = round.behind.contains_key(&group.id);
            writes.push(async move {
                let written = here.write(&group, &plan.writes, is_source_ahead, BTreeMap::new()).await;
                (group, written.map(|()| plan))
            });
        }
        let mut writes = stream::iter(writes).buffer_unordered(WRITES_AT_ONCE);
        while let Some((group, written)) = writes.next().await {
            match &written {
                Ok(plan) => memory.renewals.note(&group, &plan.writes, self.clock.steady_ms()),
                // The coordinator may have stored another log start than the job remembers.
                Err(Cause::NotStored(_)) => memory.renewals.forget_group(&group),
                Err(_) => {}
            }
            match written {
                Ok(Plan { not_mirroring: Some(id), .. }) => {
                    round.left_alone.insert((Cause::NotMirroring(here.topics.shown(id)), group.id));
                }
                Ok(Plan { raised_to_log_start, is_lowered, .. }) => {
                    round.copied.insert(group, Copied { raised_to_log_start, is_lowered });
                }
                Err(cause) => round.left_alone.extend([(cause, group.id)]),
            }
        }
    }
}

#[cfg(test)]
mod tests;
