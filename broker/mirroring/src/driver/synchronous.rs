//! The coordinator of a synchronous mirror asks the source to acknowledge writes only when the copy has them, and
//! checks that this request (the *hold*) stays in force. `kagami_mirror::synchronous::step` decides. This file also
//! starts the tasks that keep transactions atomic in a failover, and those of the automatic failover.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use common::config::mirror::synchronous::automatic_failover_of;
use common::ids::{BrokerId, MetadataOffset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncRequest;
use common::metadata::witness::Mode;
use common::process::concurrent::join_all;
use common::process::fault;
use common::process::task::spawn_on;
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::synchronous::copies;
use kagami_mirror::synchronous::report::SyncReport;
use kagami_mirror::synchronous::status::state_of;
use kagami_mirror::synchronous::step::{
    Coordinator, NewTopics, Next, Seen, Source, is_joining, needs_source,
};
use kagami_mirror::synchronous::witness::sync_period::needs_anchor;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::synchronous::{SyncState, TopicProgress};
use protocol::{ApiKey, Response};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use crate::Mirroring;
use crate::local::MirrorController;
use crate::source::SourceClient;
use crate::synchronous::findings::Finding;
use crate::synchronous::holder::{self, Failure};
use crate::synchronous::{commit_fetcher, settler, sweeper};
use crate::witness::{questions, setup, takeover};

/// The pause between two rounds grows from the first value to the second while nothing changes.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The source writes each denial into its audit log.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(3);
/// A broker that hangs must not hide the answers of the other brokers.
const PEER_PATIENCE: Duration = Duration::from_secs(2);
/// As for a mirror with patterns. A refresh believes a deletion only after several listings.
const BETWEEN_LISTINGS: Duration = Duration::from_secs(3);
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

type Task = AbortOnDropHandle<()>;

/// The tasks of each mirror that this broker coordinates.
pub struct Coordinators {
    controller: MirrorController,
    mirrors: HashMap<Arc<str>, Tasks>,
    /// For each mirror with a witness, whichever broker coordinates it.
    questions: HashMap<Arc<str>, Option<Task>>,
    sweeper: Option<Task>,
}

#[derive(Default)]
struct Tasks {
    job: Option<Task>,
    settler: Option<Task>,
    commit_fetcher: Option<Task>,
    witness_setup: Option<Task>,
    takeover: Option<Task>,
}

/// Starts the task, or starts it again after a panic.
fn keep<F>(task: &mut Option<Task>, mirroring: &Mirroring, name: &'static str, run: impl FnOnce() -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    if task.as_ref().is_none_or(|task| task.is_finished()) {
        *task = Some(AbortOnDropHandle::new(spawn_on(&mirroring.runtime, name, run())));
    }
}

impl Coordinators {
    pub fn new(controller: MirrorController) -> Coordinators {
        Coordinators { controller, mirrors: HashMap::new(), questions: HashMap::new(), sweeper: None }
    }

    fn follow_witnesses(&mut self, mirroring: &Arc<Mirroring>, image: &MetadataImage) {
        let mut before = std::mem::take(&mut self.questions);
        for mirror in image.mirrors.keys().filter(|name| questions::watched(image, name).is_some()) {
            let mut task = before.remove(mirror).flatten();
            keep(&mut task, mirroring, "mirror-witness-questions", || {
                questions::run(mirroring.clone(), mirror.clone())
            });
            self.questions.insert(mirror.clone(), task);
        }
        let mut lookouts = mirroring.sync_findings.lookouts.lock();
        lookouts.retain(|mirror, _| automatic_failover_of(image, mirror) != Mode::Off);
    }

    pub fn follow(&mut self, mirroring: &Arc<Mirroring>, image: &MetadataImage) {
        self.follow_witnesses(mirroring, image);
        let mut before = std::mem::take(&mut self.mirrors);
        for mirror in image.mirrors.keys().filter(|name| mirroring.states.coordinates_mirror(name)) {
            let (mut tasks, controller) = (before.remove(mirror).unwrap_or_default(), &self.controller);
            keep(&mut tasks.job, mirroring, "mirror-synchronous", || {
                let job = Job {
                    mirroring: mirroring.clone(),
                    controller: controller.clone(),
                    mirror: mirror.clone(),
                    step: Coordinator::default(),
                    client: None,
                    offsets_asked: None,
                    listed_at: None,
                    refusal: None,
                };
                job.run()
            });
            keep(&mut tasks.settler, mirroring, "mirror-settler", || {
                settler::run(mirroring.clone(), controller.clone(), mirror.clone())
            });
            if commit_fetcher::is_wanted(image, mirror) {
                keep(&mut tasks.commit_fetcher, mirroring, "mirror-commit-fetcher", || {
                    commit_fetcher::run(mirroring.clone(), mirror.clone())
                });
            } else {
                tasks.commit_fetcher = None;
            }
            if needs_anchor(image, mirror) {
                keep(&mut tasks.witness_setup, mirroring, "mirror-witness-setup", || {
                    setup::run(mirroring.clone(), controller.clone(), mirror.clone())
                });
            } else {
                tasks.witness_setup = None;
            }
            if self.questions.contains_key(mirror) {
                keep(&mut tasks.takeover, mirroring, "mirror-witness-takeover", || {
                    takeover::run(mirroring.clone(), controller.clone(), mirror.clone())
                });
            } else {
                tasks.takeover = None;
            }
            self.mirrors.insert(mirror.clone(), tasks);
        }
        mirroring.sync_findings.retain(|mirror| self.mirrors.contains_key(mirror));
        keep(&mut self.sweeper, mirroring, "mirror-journal-sweeper", || sweeper::run(mirroring.clone()));
    }
}

struct Job {
    mirroring: Arc<Mirroring>,
    controller: MirrorController,
    mirror: Arc<str>,
    step: Coordinator,
    client: Option<Arc<SourceClient>>,
    /// The request for which the job has asked for a round of group offsets, and when it may ask again.
    offsets_asked: Option<(i64, i64)>,
    /// When the job last asked for a refresh.
    listed_at: Option<Instant>,
    /// The last one in the log.
    refusal: Option<String>,
}

/// What must not wait for the end of a pause.
fn standing(image: &MetadataImage, mirror: &str) -> (Option<(i64, bool)>, SyncState) {
    let request = image.synchronous.requests.get(mirror);
    (request.map(|request| (request.id, request.is_accepted)), state_of(image, mirror))
}

impl Job {
    async fn run(mut self) {
        let mut images = self.mirroring.cache.watch();
        let (mut changed_at, mut looked_for) = (Instant::now(), None);
        loop {
            let image = images.borrow_and_update().clone();
            let before = standing(&image, &self.mirror);
            let request = image.synchronous.requests.get(&self.mirror).cloned();
            let pause = match request.filter(|request| needs_source(&image, request)) {
                Some(request) => {
                    let is_refused = Box::pin(self.round(&image, &request)).await;
                    let patient = (changed_at.elapsed() / 8).clamp(FIRST_PAUSE, LONGEST_PAUSE);
                    match before.1 {
                        _ if is_refused => PAUSE_AFTER_REFUSAL,
                        SyncState::InSync => LONGEST_PAUSE,
                        _ => patient,
                    }
                }
                None if looked_for == Some(before) => Duration::MAX,
                None => {
                    let pause = Box::pin(self.look_for_forgotten_hold(&image)).await;
                    (self.client, looked_for) = (None, pause.is_none().then_some(before));
                    pause.unwrap_or(Duration::MAX)
                }
            };
            drop(image);
            let change =
                async { images.wait_for(|image| standing(image, &self.mirror) != before).await.is_ok() };
            match timeout(pause, change).await {
                Ok(true) => changed_at = Instant::now(),
                Ok(false) => return,
                Err(_) => {}
            }
        }
    }

    /// `None`: the mirror is deleted.
    fn client(&mut self, image: &MetadataImage) -> Option<Arc<SourceClient>> {
        let manager = &self.mirroring.manager;
        let shared = manager.source(&self.mirror, image)?;
        let own =
            self.client.get_or_insert_with(|| Arc::new(manager.mirrors().own_client(&self.mirror, image)));
        own.reconfigure((*shared.settings()).clone(), (*shared.identity()).clone());
        Some(own.clone())
    }

    /// After a restore of either cluster, the source may wait under a request that nobody here follows. A source that
    /// no refresh has reached is left alone. Returns the pause before the next look. A mirror that has never been
    /// synchronous needs only one answer.
    async fn look_for_forgotten_hold(&mut self, image: &MetadataImage) -> Option<Duration> {
        let mirroring = self.mirroring.clone();
        let mirrors = mirroring.manager.mirrors();
        if kagami_mirror::sides::rebuilt::awaits_sync_mode(image, &self.mirror)
            || !mirrors.differences(&self.mirror).is_some_and(|found| found.is_complete)
        {
            return Some(LONGEST_PAUSE);
        }
        let later = Some(mirrors.refresh_interval());
        match mirroring.manager.source(&self.mirror, image)?.serves(ApiKey::AlterSyncHold).await {
            Ok(true) => {}
            Ok(false) => return None,
            Err(_) => return later,
        }
        let client = self.client(image)?;
        let source = match holder::look(&client).await {
            Ok(source) => source,
            Err(Failure::Silent(_)) => return later,
            Err(Failure::Refused(..)) => return None,
        };
        let Next::Report(report) = self.step.next(image, &self.mirror, &self.seen(source, &client)) else {
            return later.filter(|_| image.synchronous.requests.contains_key(&self.mirror));
        };
        self.report(report).await;
        later
    }

    /// Returns whether the source refuses.
    async fn round(&mut self, image: &MetadataImage, request: &SyncRequest) -> bool {
        let began_ms = self.mirroring.clock.steady_ms();
        let (report, reason) = match self.decide(image, request).await {
            Ok(Next::Report(report)) => (Some(report), doubt(report)),
            Ok(Next::AwaitOffsets) => (None, Some(self.await_offsets(request.id))),
            Ok(Next::Send(_)) => {
                (None, Some(Reason::new(ReasonCode::SyncRefused, "it has kept its old hold")))
            }
            Ok(Next::Wait(reason)) => (None, Some(reason)),
            Ok(Next::Rest) => (None, None),
            Err(failure) => (None, Some(failure.into())),
        };
        let refusal =
            reason.as_ref().filter(|it| it.code == ReasonCode::SyncRefused).map(|it| it.detail.clone());
        if let Some(why) = refusal.as_ref().filter(|_| refusal != self.refusal) {
            warn!(mirror = %self.mirror, why, "the source cannot wait for the copy");
        }
        self.refusal = refusal;
        let finding = Finding { request_id: request.id, began_ms, reason };
        self.mirroring.sync_findings.set(&self.mirror, finding);
        if let Some(report) = report {
            self.report(report).await;
        }
        self.refusal.is_some()
    }

    /// Sends the request too, if the step says so.
    async fn decide(&mut self, image: &MetadataImage, request: &SyncRequest) -> Result<Next, Failure> {
        let client = self.client(image).ok_or_else(|| Failure::Silent("the mirror is deleted".to_owned()))?;
        if client.identity().source_cluster_id.is_none() {
            // Without a first contact nothing was ever sent.
            if image.mirrors.get(&self.mirror).is_some_and(|mirror| mirror.source_cluster_id.is_some()) {
                return Err(Failure::Silent("the source has not answered yet".to_owned()));
            }
            let source = Source::CannotHold("it has not told its cluster id yet".to_owned());
            return Ok(self.step.next(image, &self.mirror, &self.seen(source, &client)));
        }
        let joins = is_joining(image, &self.mirror);
        let source_partitions = match joins && !request.is_accepted {
            true => source_partitions(&client, image, request).await?,
            false => BTreeMap::new(),
        };
        let arms = questions::watched(image, &self.mirror).is_some_and(|present| {
            self.mirroring.lookout(&self.mirror, |it, _| it.awaits_leaders(image, &self.mirror, present.term))
        });
        let leaders = if joins || arms { self.ask_leaders(image, request).await } else { Vec::new() };
        // Last, so that no lift before the answers of the leaders stays unseen.
        let source = holder::look(&client).await?;
        let mut seen = Seen { leaders, source_partitions, ..self.seen(source, &client) };
        let may_list = self.listed_at.is_none_or(|at| at.elapsed() >= BETWEEN_LISTINGS);
        let lacks_topic = matches!(&seen.source, Source::Hold(Some(hold))
            if NewTopics::of(image, &self.mirror, request, hold).arriving.is_some());
        if lacks_topic
            || lacks_partitions(image, request, &seen)
            || (may_list && has_deleted_topic(image, request, &seen))
        {
            self.listed_at = Some(Instant::now());
            self.mirroring.manager.mirrors().hurry_refresh(&self.mirror);
        }
        match self.next(image, request, &seen) {
            Next::Send(wanted) => {
                fault::point("mirror.synchronous.send", &self.mirror).await;
                seen.source = holder::request(&client, wanted).await?;
            }
            next => return Ok(next),
        }
        Ok(self.next(image, request, &seen))
    }

    /// The source has just answered.
    fn next(&mut self, image: &MetadataImage, request: &SyncRequest, seen: &Seen) -> Next {
        let next = self.step.next(image, &self.mirror, seen);
        let Some(present) = request.agreement() else { return next };
        let view = self.mirroring.witness.view(&present);
        let awaited = self.mirroring.manager.mirrors().awaited_checks(&self.mirror, image);
        let is_surveyed = awaited.is_some_and(|all| all.iter().all(|it| it.code != ReasonCode::NotKnown));
        self.mirroring.lookout(&self.mirror, |lookout, now_ms| {
            lookout.note_answer(now_ms);
            lookout.review(image, &self.mirror, seen, &view, is_surveyed, next)
        })
    }

    fn seen(&self, source: Source, client: &SourceClient) -> Seen {
        // Read before the age, so that no round seems younger than it is.
        let now_ms = self.mirroring.clock.steady_ms();
        let offsets_round_began_ms = if client.settings().groups.is_some() {
            let offsets = self.mirroring.manager.mirrors().group_offsets(&self.mirror);
            offsets
                .map(|offsets| offsets.full_round_began_ms_ago)
                .filter(|ago| *ago >= 0)
                .map(|ago| now_ms - ago)
        } else {
            Some(i64::MAX)
        };
        let lines = self.mirroring.sync_findings.commit_lines(&self.mirror);
        let older_commits_ended = lines.lock().older_commits_ended();
        Seen {
            now_ms,
            source,
            leaders: Vec::new(),
            source_partitions: BTreeMap::new(),
            older_commits_ended,
            offsets_round_began_ms,
        }
    }

    /// The partitions of a leader that does not answer are missing.
    async fn ask_leaders(&self, image: &MetadataImage, request: &SyncRequest) -> Vec<(i64, TopicProgress)> {
        let question = DescribeMirrorsRequest {
            mirror_names: Some(vec![self.mirror.to_string().into()]),
            summary_only: true,
            include_sync_progress: true,
            ..Default::default()
        };
        let mut calls = Vec::new();
        for leader in leaders(image, request) {
            calls.push(self.mirroring.peers.call(leader, question.clone().into(), PEER_PATIENCE));
        }
        let mut reported = Vec::new();
        for answer in join_all(calls).await {
            if let Ok(Response::DescribeMirrors(mut answer)) = answer
                && let Some(sync) = answer.mirrors.pop().and_then(|mirror| mirror.sync)
            {
                reported.extend(sync.progress.into_iter().map(|topic| (sync.request_id, topic)));
            }
        }
        reported
    }

    /// A round that begins in the same millisecond does not count. So the second call asks again, and later calls do
    /// so only each second.
    fn await_offsets(&mut self, request_id: i64) -> Reason {
        let (mirrors, now_ms) = (self.mirroring.manager.mirrors(), self.mirroring.clock.steady_ms());
        let next_ms = match self.offsets_asked {
            Some((id, next_ms)) if id == request_id && now_ms < next_ms => None,
            Some((id, _)) if id == request_id => Some(now_ms + 1_000),
            _ => Some(now_ms),
        };
        if let Some(next_ms) = next_ms {
            self.offsets_asked = Some((request_id, next_ms));
            mirrors.hurry_group_offsets(&self.mirror);
        }
        let is_open =
            mirrors.group_offsets(&self.mirror).is_some_and(|offsets| offsets.open_transaction.is_some());
        let why = if is_open { "waits for an open transaction" } else { "has not ended" };
        Reason::new(ReasonCode::SyncJoining, format!("a full round of group offsets {why}"))
    }

    /// A report that fails is made again in a later round.
    async fn report(&self, report: SyncReport) {
        fault::point("mirror.synchronous.report", &self.mirror).await;
        let Ok(answer) = self.controller.propose(report.proposal(&self.mirror)).await else { return };
        if answer.error_code != 0 || answer.results.iter().any(|result| result.error_code != 0) {
            return;
        }
        match (report, doubt(report)) {
            (SyncReport::InSync { .. }, _) => info!(mirror = %self.mirror, "the copy is in sync"),
            (SyncReport::Covered { is_covered, .. }, _) => {
                info!(mirror = %self.mirror, is_covered, "whether the source waits for all fitting topics has changed")
            }
            (SyncReport::AskAgain { .. }, _) => {
                info!(mirror = %self.mirror, "the source's hold must take the patterns, or must free a new topic")
            }
            (SyncReport::LiftsExpired { .. }, _) => {}
            (_, Some(reason)) => warn!(mirror = %self.mirror, why = reason.detail, "the copy is not in sync"),
            (_, None) => {
                info!(mirror = %self.mirror, "the source has accepted the mirror's synchronous mode")
            }
        }
        self.mirroring.cache.wait_for(MetadataOffset(answer.metadata_offset), APPLY_TIMEOUT).await;
    }
}

/// Counts at once, because this cluster's controller may be down.
fn doubt(report: SyncReport) -> Option<Reason> {
    let detail = match report {
        SyncReport::Accepted { .. } | SyncReport::InSync { .. } | SyncReport::LiftsExpired { .. } => {
            return None;
        }
        SyncReport::Covered { .. } | SyncReport::AskAgain { .. } | SyncReport::Anchored { .. } => {
            return None;
        }
        SyncReport::Spent { .. } => {
            "a site has claimed the term at the witness, so the pair needs a new term"
        }
        SyncReport::Lifted { .. } => "the source has gone on alone",
        SyncReport::HoldLost { .. } => "the source does not wait as this cluster has asked",
    };
    Some(Reason::new(ReasonCode::SyncUnknown, detail))
}

fn leaders(image: &MetadataImage, request: &SyncRequest) -> BTreeSet<BrokerId> {
    let partitions = copies(image, &request.topics).flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| partition.registration.leader).collect()
}

async fn source_partitions(
    client: &SourceClient,
    image: &MetadataImage,
    request: &SyncRequest,
) -> Result<BTreeMap<TopicId, i32>, Failure> {
    let names = Vec::from_iter(copies(image, &request.topics).map(|topic| topic.name.clone()));
    let listing = Box::pin(client.metadata(Some(&names))).await?;
    Ok(listing.topics.values().filter_map(|topic| Some((topic.id?, topic.partitions.len() as i32))).collect())
}

/// The request cannot be accepted until a refresh has taken such a topic out.
fn has_deleted_topic(image: &MetadataImage, request: &SyncRequest, seen: &Seen) -> bool {
    !request.is_accepted
        && matches!(seen.source, Source::Hold(_))
        && copies(image, &request.topics).any(|topic| !seen.source_partitions.contains_key(&topic.id))
}

fn lacks_partitions(image: &MetadataImage, request: &SyncRequest, seen: &Seen) -> bool {
    let mut there = seen.source_partitions.clone();
    if let Source::Hold(Some(hold)) = &seen.source {
        there.extend(hold.topics.iter().map(|topic| (TopicId(topic.topic_id), topic.partitions)));
    }
    copies(image, &request.topics).any(|topic| there.get(&topic.id) > Some(&(topic.partitions.len() as i32)))
}
