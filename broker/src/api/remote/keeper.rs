//! The background job that regularly writes a restore point and runs the sweep. The unfenced broker with the lowest id
//! runs it. If two brokers do so for a while, no harm comes of that.

mod moment;
pub mod wipes;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{BrokerId, MetadataOffset, RunId};
use common::metadata::MetadataImage;
use common::metadata::tier::{EarlierOwner, NewPoint, TierProposal};
use common::names::OFFSETS_TOPIC;
use common::process::clock::{Clock, SystemClock};
use common::process::concurrent::{join_all, spawn_blocking};
use kagami_mirror::reason::Reason;
use protocol::ErrorCode;
use protocol::restore::{AssistRestoreRequest, GroupPage};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use self::moment::Moments;
use self::wipes::Watched;
use super::assist_restore::{LOADING_PAUSE, ask};
use super::complete_point::{CompletePoint, keep_searching};
use super::findings;
use super::read_back::keep_reading_back;
use super::{METADATA_PATIENCE, Points, Refusal, objects, propose};
use crate::api::BrokerContext;
use crate::api::mirror::describe_mirrors;
use broker_metadata::lifecycle::is_unfenced;
use broker_mirroring::metadata_sync::defaults::KnownFiles;
use broker_tier::backup::{BackupRules, Extra};
use broker_tier::ownership::{OwnerCheck, OwnerProblem};
use broker_tier::points::account::Account;
use broker_tier::points::format::{self, MOST_SECTION_BYTES, PointName, Summary, TieredTopic};
use broker_tier::points::rebuild::defaults;
use broker_tier::points::release::MISSED_POINTS;
use broker_tier::points::sweeping::{Deleted, MOST_REQUESTS, SweepError, Sweeper};
use broker_tier::points::wipes::Loss;
use broker_tier::points::{needs_of, writing};
use broker_tier::store::StoreError;

const PARTITIONS_AT_ONCE: usize = 16;
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(5);
/// The PUT may wait behind uploads.
const POINT_PATIENCE: Duration = Duration::from_secs(300);
/// After a failure. The pause doubles up to the usual interval.
const FIRST_POINT_PAUSE: Duration = Duration::from_secs(1);
/// The partitions of a topic are not emptied at the same instant.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
const FIRST_SWEEP_PAUSE: Duration = Duration::from_secs(60);
const SWEEP_STOPPED: &str = "the sweep has stopped";
const AUDIT_PAUSE: Duration = Duration::from_secs(20);
/// A look for forgotten records is followed by a pause of at least so many times its length.
const AUDIT_REST: u32 = 10;
/// A broker that takes the job does not know how long the points have failed before.
const FIRST_POINT_PATIENCE: Duration = Duration::from_secs(60);

/// For the status and the metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PointFacts {
    /// Since this broker has listed a point, or has taken the job.
    pub point_age: Duration,
    pub has_listed_point: bool,
    pub point_trouble: Option<String>,
    /// Since this broker has read back a point that was new or lacked no upload, or since it has taken the job.
    pub read_age: Duration,
    pub has_read_point: bool,
    /// Why the newest point cannot be read, if waiting does not help.
    pub unreadable_point: Option<String>,
    /// Only for a backup.
    pub complete_point: CompletePoint,
    pub sweep_trouble: Option<String>,
    /// What the store has answered to the last point and to the last sweep, if that was an error.
    pub point_error: Option<StoreError>,
    pub sweep_error: Option<StoreError>,
    /// What the last look for forgotten records and for adoptions that do not count has found.
    pub audited: Vec<Reason>,
    /// Those of the newest point.
    pub wipes: Vec<Loss>,
    /// Only in `kagami backup run`, and in place of `wipes`: the incidents that nobody has accepted.
    pub incidents: Option<Vec<Reason>>,
    /// Since this broker has taken the job.
    pub swept_objects: u64,
    pub swept_bytes: u64,
}

impl PointFacts {
    pub fn is_point_overdue(&self, interval: Duration) -> bool {
        let fails_from_start = !self.has_listed_point && self.point_trouble.is_some();
        self.point_age > interval.saturating_mul(MISSED_POINTS)
            || (fails_from_start && self.point_age > FIRST_POINT_PATIENCE)
    }
}

pub(super) struct Job {
    point_at: Instant,
    pub(super) read_at: Instant,
    pub(super) facts: PointFacts,
}

impl Points {
    /// `None`: this broker does not have the job, or nothing is left to save or to sweep.
    pub fn facts(&self) -> Option<PointFacts> {
        let told = self.told.borrow();
        self.job.lock().as_ref().map(|job| PointFacts {
            incidents: told.has_begun.then(|| told.incidents.clone()),
            point_age: job.point_at.elapsed(),
            read_age: job.read_at.elapsed(),
            ..job.facts.clone()
        })
    }

    pub(super) fn note(&self, change: impl FnOnce(&mut Job)) {
        if let Some(job) = self.job.lock().as_mut() {
            change(job);
        }
    }
}

/// While the metadata stays so and has no range, no new object needs a point or a sweep.
#[derive(PartialEq)]
struct Rest {
    last_run: Option<RunId>,
    earlier_owners: imbl::Vector<EarlierOwner>,
}

impl Rest {
    fn of(image: &MetadataImage) -> Rest {
        Rest { last_run: image.tiers.last_run, earlier_owners: image.tiers.earlier_owners.clone() }
    }

    fn holds(&self, image: &MetadataImage) -> bool {
        *self == Rest::of(image) && !image.all_saved().any(|(_, tier)| tier.has_ranges())
    }
}

fn has_job(broker: &BrokerContext, image: &MetadataImage, rest: Option<&Rest>) -> bool {
    let me = broker.replicas.broker_id();
    image.tiers.confirmed_owner().is_some()
        && !image.is_rebuilding()
        && is_unfenced(image, me, broker.controller.broker_epoch())
        && image.brokers.iter().all(|(id, other)| *id >= me || other.fenced)
        && !rest.is_some_and(|rest| rest.holds(image))
}

async fn await_job(broker: &BrokerContext, rest: Option<&Rest>, is_wanted: bool) {
    let mut images = broker.metadata.watch();
    // The cache lives as long as the broker.
    let _ = images.wait_for(|image| has_job(broker, image, rest) == is_wanted).await;
}

fn backup_rules(broker: &BrokerContext) -> Option<&BackupRules> {
    broker.replicas.tiering().backup.as_ref()
}

/// Ends when a partition or the process of a backup wants a point outside the interval.
async fn await_extra(broker: &BrokerContext) {
    let Some(rules) = backup_rules(broker) else { return pending().await };
    let mut extras = rules.extras.subscribe();
    let _ = extras.wait_for(|it| it.rescue == Extra::Wanted || it.report == Extra::Wanted).await;
    let _ = timeout(REPORT_PAUSE, extras.wait_for(|it| it.rescue == Extra::Wanted)).await;
}

pub async fn run(broker: Arc<BrokerContext>, shutdown: CancellationToken) {
    shutdown.run_until_cancelled(keep(&broker)).await;
}

async fn keep(broker: &BrokerContext) {
    let mut rest = None;
    loop {
        await_job(broker, rest.as_ref(), true).await;
        *broker.points.job.lock() =
            Some(Job { point_at: Instant::now(), read_at: Instant::now(), facts: PointFacts::default() });
        // The process of a backup decides itself what the store keeps.
        let is_daemon = backup_rules(broker).is_none();
        rest = tokio::select! {
            () = await_job(broker, None, false) => None,
            () = Box::pin(keep_writing(broker)) => None,
            () = Box::pin(keep_reading_back(broker)) => None,
            () = Box::pin(keep_auditing(broker)), if is_daemon => None,
            () = Box::pin(keep_searching(broker)) => None,
            rest = Box::pin(keep_sweeping(broker)), if is_daemon => Some(rest),
        };
        *broker.points.job.lock() = None;
    }
}

pub(super) fn tell(known: &mut Option<String>, trouble: Option<String>, what: &str) {
    if let Some(why) = trouble.as_ref().filter(|_| trouble != *known) {
        warn!("{what}: {why}");
    }
    *known = trouble;
}

async fn keep_writing(broker: &BrokerContext) {
    let interval = Duration::from_millis(broker.config.current().tiering.restore_interval_ms);
    let mut pause = FIRST_POINT_PAUSE.min(interval);
    let (mut moments, mut files, mut previous) = (Moments::new(broker), KnownFiles::new(), None);
    let (orders, mut is_regular) = (&broker.points.orders, true);
    if backup_rules(broker).is_some() {
        let _ = broker.points.told.subscribe().wait_for(|told| told.has_begun).await;
        let _ = timeout(interval, orders.arrival()).await;
    }
    loop {
        let (began, taken) = (Instant::now(), orders.take());
        let writing = write_point(broker, &mut moments, &mut files, &mut previous);
        let trouble = match timeout(POINT_PATIENCE, writing).await {
            Ok(written) => written.err().map(|refusal| refusal.why),
            Err(_) => Some("the object store is too slow".to_owned()),
        };
        let is_written = trouble.is_none();
        taken.answer(trouble.as_ref());
        broker.points.note(|job| {
            if is_written {
                (job.point_at, job.facts.has_listed_point) = (Instant::now(), true);
            }
            tell(&mut job.facts.point_trouble, trouble, "cannot write a restore point");
        });
        if is_written {
            if let Some(rules) = backup_rules(broker).filter(|_| is_regular) {
                rules
                    .extras
                    .send_modify(|it| [&mut it.rescue, &mut it.report].into_iter().for_each(Extra::renew));
            }
            // An adopter must learn soon that this cluster runs.
            let mut owner = broker.replicas.tiering().ownership.watch();
            let adopted =
                owner.wait_for(|it| matches!(it.check, OwnerCheck::Invalid(OwnerProblem::Adopted(_))));
            // The interval counts from start to start, so that the next point comes before the upload deadlines pass.
            let rest = interval.saturating_sub(began.elapsed()).max(interval / 4);
            is_regular = tokio::select! {
                () = sleep(rest) => true,
                _ = adopted => false,
                () = orders.arrival() => false,
                () = await_extra(broker) => false,
            };
        } else {
            let _ = timeout(pause, orders.arrival()).await;
        }
        pause = if is_written { FIRST_POINT_PAUSE } else { pause.saturating_mul(2) }.min(interval);
    }
}

/// Looks again soon while there is a finding, because the operator waits for it to end.
async fn keep_auditing(broker: &BrokerContext) {
    let interval = Duration::from_millis(broker.config.current().tiering.sweep_interval_ms);
    let mut images = broker.metadata.watch();
    loop {
        let (began, owners) = (Instant::now(), broker.metadata.image().tiers.earlier_owners.clone());
        let found = findings::audit(broker).await;
        let is_calm = found.as_ref().is_ok_and(Vec::is_empty);
        match found {
            Ok(reasons) => broker.points.note(|job| job.facts.audited = reasons),
            Err(refusal) => debug!("cannot look for forgotten records: {}", refusal.why),
        }
        let soon = if is_calm { interval } else { AUDIT_PAUSE.min(interval) };
        let pause = soon.max(began.elapsed() * AUDIT_REST);
        let _ = timeout(pause, images.wait_for(|image| image.tiers.earlier_owners != owners)).await;
    }
}

/// Ends when nothing is left to sweep.
async fn keep_sweeping(broker: &BrokerContext) -> Rest {
    let tiering = broker.config.current().tiering.clone();
    let interval = Duration::from_millis(tiering.sweep_interval_ms);
    let mut pause = FIRST_SWEEP_PAUSE.min(interval);
    let mut sweeper = Sweeper::new(MOST_REQUESTS);
    // Brokers that restart often must still sweep.
    sleep(interval.min(Duration::from_millis(tiering.restore_interval_ms))).await;
    loop {
        let before = broker.metadata.image();
        let swept = sweep(broker, &mut sweeper, &before).await;
        broker.points.note(|job| tell(&mut job.facts.sweep_trouble, swept.clone().err(), SWEEP_STOPPED));
        // The metadata can have runs that no point has yet.
        let has_findings = broker.points.facts().is_some_and(|facts| !facts.audited.is_empty());
        if swept == Ok(true) && needs_of(&before).is_empty() && !has_findings {
            return Rest::of(&before);
        }
        drop(before);
        sleep(if swept.is_ok() { interval } else { pause }).await;
        pause = if swept.is_ok() { FIRST_SWEEP_PAUSE } else { pause.saturating_mul(2) }.min(interval);
    }
}

async fn sweep(broker: &BrokerContext, sweeper: &mut Sweeper, image: &MetadataImage) -> Result<bool, String> {
    broker.replicas.tiering().ownership.check(image).map_err(|problem| problem.to_string())?;
    let objects = objects(broker).map_err(|refusal| refusal.why)?;
    let Some(owner) = image.tiers.confirmed_owner() else { return Ok(false) };
    let (mut gaps, mut deleted) = (Vec::new(), Deleted::default());
    let swept = sweeper.sweep(&objects, &broker.metadata, owner, &mut deleted, &mut gaps).await;
    for gaps in gaps.chunks(PARTITIONS_AT_ONCE) {
        let asked: Vec<_> =
            gaps.iter().map(|(id, offset)| broker.replicas.suspect_at_leader(*id, *offset)).collect();
        join_all(asked).await;
    }
    note_sweep(broker, swept, deleted)
}

pub(super) fn note_sweep<T>(
    broker: &BrokerContext,
    swept: Result<T, SweepError>,
    deleted: Deleted,
) -> Result<T, String> {
    if deleted.objects > 0 {
        info!(objects = deleted.objects, bytes = deleted.bytes, "the sweep has deleted objects");
    }
    if let Err(SweepError::Violation(violation)) = &swept {
        broker.replicas.violations().note_of_sweep(*violation);
    }
    let error = if let Err(SweepError::Store(error)) = &swept { Some(error.clone()) } else { None };
    let swept = swept.map_err(|error| error.to_string());
    broker.points.note(|job| {
        job.facts.swept_objects += deleted.objects;
        job.facts.swept_bytes = job.facts.swept_bytes.saturating_add(deleted.bytes);
        job.facts.sweep_error = error;
        tell(&mut job.facts.sweep_trouble, swept.as_ref().err().cloned(), SWEEP_STOPPED);
    });
    swept
}

/// The groups come first. So no offset lies in records that a later cut has put in the place of the snapshot's.
async fn write_point(
    broker: &BrokerContext,
    moments: &mut Moments<'_>,
    files: &mut KnownFiles,
    previous: &mut Option<Watched>,
) -> Result<(), Refusal> {
    let frozen = match backup_rules(broker) {
        Some(rules) => Some(rules.freeze_starts().await),
        None => None,
    };
    let before = broker.metadata.image();
    // A purge proves that its records were processed, so the copies must have all that Kafka had by then.
    let has_purges = frozen.is_some() && before.all_saved().any(|(_, log)| log.log_start.0 > 0);
    let complete_from_ms = has_purges.then(|| moments.steady_ms());
    let ownership = broker.replicas.tiering().ownership.check(&before);
    // An adopted cluster still writes points, without listing them. They stop the adopter's sweep.
    if !matches!(ownership, Err(OwnerProblem::Adopted(_))) {
        ownership.clone()?;
    }
    let objects = objects(broker)?;
    let topic_defaults = broker.mirroring.manager.mirrors().broker_defaults().distinct(&before, files).await;
    let Gathered { pages, silent, metadata_offset } = gather(broker, &before).await;
    let has_moment = ownership.is_ok();
    let seen =
        if has_moment { Some(moments.observe(size_bytes(&pages) > 0, complete_from_ms).await) } else { None };
    let metadata_offset = seen.as_ref().map_or(metadata_offset, |it| it.metadata_offset.max(metadata_offset));
    let outdated = |why: &str| Refusal::new(ErrorCode::InvalidUpdateVersion, why);
    if !broker.metadata.wait_for(metadata_offset, METADATA_PATIENCE).await {
        return Err(outdated("this broker's metadata is behind that of the other brokers"));
    }
    let image = broker.metadata.image();
    // The process of a backup drops the old points itself, by a time that it believes.
    let window_ms = frozen.map_or(broker.config.current().tiering.restore_window_ms, |_| i64::MAX);
    let point = NewPoint::of(&image, window_ms);
    let owner = image.tiers.owner.clone().filter(|owner| before.tiers.owner.as_ref() == Some(owner));
    let (mut point, owner) = point.zip(owner).ok_or_else(|| outdated("the cluster has a new owner"))?;
    let name = PointName { owner, offset: image.offset, term: image.term };
    let (key, groups_read_at, mut snapshot) = (name.key(), before.offset, MetadataImage::clone(&image));
    defaults::save(&mut snapshot, &topic_defaults);
    account(broker, &image).save(&mut snapshot);
    let (moment_ms, moment) = seen.map(|seen| moments.conclude(seen, &before, &mut snapshot)).unzip();
    let written_ms = moment_ms.unwrap_or_else(|| SystemClock::new().now_ms());
    let topics = TieredTopic::all(&snapshot, moment.as_ref());
    let mut summary = Summary { written_ms, groups_read_at, silent, topics, moment, watch: None };
    if summary.moment.is_some() {
        let watching = wipes::watch(broker, &objects, previous, (&mut summary, &snapshot), &topic_defaults);
        point.wiped = Box::pin(watching).await;
    }
    let watched = summary.watch.is_some().then(|| Watched {
        name: name.clone(),
        summary: summary.clone(),
        snapshot: Some(snapshot.clone()),
    });
    // The logs also need the objects beyond the moment.
    let needs = spawn_blocking(move || needs_of(&image)).await;
    let needs = needs.map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error))?;
    let parts = writing::encode(objects.store(), name, snapshot, needs, summary, pages).await;
    let mut parts = parts.map_err(|error| Refusal::new(ErrorCode::PolicyViolation, error))?;
    parts.push(format::encode_footer(broker.config.current().tiering.restore_interval_ms));
    let stored = objects.store().put(&key, parts).await;
    broker.points.note(|job| job.facts.point_error = stored.clone().err());
    stored?;
    ownership?;
    propose(broker, TierProposal::ListPoint { point }).await?;
    if let Some(watched) = watched {
        broker.points.note(|job| job.facts.wipes = watched.wipes());
        *previous = Some(watched);
    }
    Ok(())
}

fn account(broker: &BrokerContext, image: &MetadataImage) -> Account {
    let told = broker.points.told.borrow().clone();
    let marks = describe_mirrors::marks(broker, image, &told.earlier_marks);
    broker.points.told.send_modify(|told| told.earlier_marks.clone_from(&marks));
    let mut account = told.account;
    account.marks.extend(marks);
    if !account.damaged.is_empty() {
        account.damaged = account.damage_in(&[needs_of(image), image.tiers.held_ranges()].concat());
    }
    account
}

struct Gathered {
    pages: Vec<Bytes>,
    silent: Vec<(i32, BrokerId)>,
    /// The newest that a coordinator knew.
    metadata_offset: MetadataOffset,
}

async fn gather(broker: &BrokerContext, image: &MetadataImage) -> Gathered {
    let mut gathered = Gathered { pages: Vec::new(), silent: Vec::new(), metadata_offset: image.offset };
    let Some(topic) = image.topic(OFFSETS_TOPIC) else { return gathered };
    let leaders: Vec<(i32, Option<BrokerId>)> =
        (0..).zip(topic.partitions.iter().map(|partition| partition.registration.leader)).collect();
    let interval = Duration::from_millis(broker.config.current().tiering.restore_interval_ms);
    let (mut bytes, until) = (0, Instant::now() + COORDINATOR_PATIENCE.min(interval / 4));
    for leaders in leaders.chunks(PARTITIONS_AT_ONCE) {
        let asked = Vec::from_iter(
            leaders.iter().map(|(index, _)| await_groups(broker, *index, image.offset, until)),
        );
        let answers = join_all(asked).await;
        for ((index, leader), answer) in leaders.iter().zip(answers) {
            match answer.filter(|(pages, _)| bytes + size_bytes(pages) <= MOST_SECTION_BYTES) {
                Some((pages, metadata_offset)) => {
                    bytes += size_bytes(&pages);
                    gathered.pages.extend(pages);
                    gathered.metadata_offset = gathered.metadata_offset.max(metadata_offset);
                }
                None => gathered.silent.push((*index, leader.unwrap_or(BrokerId(-1)))),
            }
        }
    }
    gathered
}

fn size_bytes(pages: &[Bytes]) -> usize {
    pages.iter().map(Bytes::len).sum()
}

/// After a restart or an election, a coordinator first loads its groups. A point without them would be the newest.
async fn await_groups(
    broker: &BrokerContext,
    partition_index: i32,
    metadata_offset: MetadataOffset,
    until: Instant,
) -> Option<(Vec<Bytes>, MetadataOffset)> {
    loop {
        let leader = broker.metadata.image().topic(OFFSETS_TOPIC).and_then(|topic| {
            topic.partitions.get(usize::try_from(partition_index).ok()?)?.registration.leader
        });
        let groups = read_groups(broker, leader, partition_index, metadata_offset).await;
        if groups.is_some() || Instant::now() >= until {
            return groups;
        }
        sleep(LOADING_PAUSE).await;
    }
}

/// All groups of one partition of `__consumer_offsets`, and the metadata that their coordinator knew.
async fn read_groups(
    broker: &BrokerContext,
    leader: Option<BrokerId>,
    partition_index: i32,
    metadata_offset: MetadataOffset,
) -> Option<(Vec<Bytes>, MetadataOffset)> {
    let (leader, mut pages, mut after) = (leader?, Vec::<Bytes>::new(), None);
    while size_bytes(&pages) <= MOST_SECTION_BYTES {
        let read = Some(GroupPage { partition_index, after });
        let request = AssistRestoreRequest { metadata_offset: metadata_offset.0, read, ..Default::default() };
        let answer = ask(broker, leader, request, COORDINATOR_PATIENCE).await;
        let answer =
            answer.inspect_err(|why| debug!(partition_index, "no groups for a restore point: {why}")).ok()?;
        pages.push(answer.groups);
        after = answer.continues_after;
        if after.is_none() {
            return Some((pages, MetadataOffset(answer.metadata_offset)));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_hides_failing_restore_points_only_for_a_minute() {
        let is_overdue = |has_listed_point, seconds| {
            let (point_age, point_trouble) = (Duration::from_secs(seconds), Some("SlowDown".to_owned()));
            let facts = PointFacts { point_age, has_listed_point, point_trouble, ..PointFacts::default() };
            facts.is_point_overdue(Duration::from_secs(300))
        };
        assert_eq!([60, 61].map(|seconds| is_overdue(false, seconds)), [false, true]);
        assert_eq!([900, 901].map(|seconds| is_overdue(true, seconds)), [false, true]);
    }
}
