//! The loop of the running process: it orders the first complete restore point, and then prints only changes.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

use broker::tier::points::due_for_adoption;
use broker::tier::points::format::{PointName, Summary};
use broker::tier::points::reading::{self, ReadError};
use common::ids::{MetadataOffset, TopicId, TopicIdPartition};
use common::words::{clock, count, duration, some_of, total};
use kagami_mirror::reason::evidence::ms;
use kagami_mirror::status::backup::uncopied_offsets;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::restore::AdoptOwnerRequest;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::directory::State;
use super::missed::Ledger;
use super::nodes::Nodes;
use super::problems::Problems;
use super::readiness::{self, Wait};
use super::{Job, MIRROR, PATIENCE, lost, mirror, refused, renewal, retention};
use crate::admin::gather::{MirrorLook, look_with_verdict};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::status::observe::now_ms;
use crate::terminal::Progress;

/// Between two steps, at the start and later.
const SHORT_PAUSE: Duration = Duration::from_millis(250);
const LONG_PAUSE: Duration = Duration::from_secs(10);
/// `--once` gives up after so long without progress, or earlier if it knows of a problem.
const LONGEST_STANDSTILL: Duration = Duration::from_secs(3_600);
/// Each try lists the objects of the earlier owner.
const POINTS_BETWEEN_ADOPTIONS: u32 = 6;
/// Longer than the broker tries to write a point.
const POINT_PATIENCE: Duration = Duration::from_secs(330);

/// When regular work is due next.
struct Timer(Instant);

impl Timer {
    fn is_due(&mut self, pause: Duration) -> bool {
        let is_due = Instant::now() >= self.0;
        if is_due {
            self.0 = Instant::now() + pause;
        }
        is_due
    }
}

pub struct Watch<'a> {
    job: &'a Job,
    nodes: &'a Nodes,
    local: Session,
    kafka: Session,
    state: State,
    has_same_topics: bool,
    problems: Problems,
    ledger: Ledger,
    /// The newest point that was read.
    newest: Option<(i64, Summary)>,
    /// The topics of which Kafka has deleted records before a point had them.
    missed: BTreeSet<String>,
    known_wipes: BTreeSet<(TopicId, MetadataOffset)>,
    most_offsets: i64,
    /// Since then all copies have what Kafka had at the start.
    current_since: Option<Instant>,
    /// Ordered points have fallen short, so the next order waits.
    order_at: Instant,
    order_pause: Duration,
    retentions: Timer,
    may_shorten: bool,
}

impl<'a> Watch<'a> {
    pub fn new(
        job: &'a Job,
        nodes: &'a Nodes,
        (local, kafka): (Session, Session),
        state: State,
        has_same_topics: bool,
    ) -> Result<Watch<'a>, Failure> {
        Ok(Watch {
            job,
            nodes,
            local,
            kafka,
            state,
            has_same_topics,
            problems: Problems::new(job, nodes)?,
            ledger: Ledger::default(),
            newest: None,
            missed: BTreeSet::new(),
            known_wipes: BTreeSet::new(),
            most_offsets: 0,
            current_since: None,
            order_at: Instant::now(),
            order_pause: SHORT_PAUSE,
            retentions: Timer(Instant::now()),
            may_shorten: job.arguments.delete_older_records,
        })
    }

    pub async fn run(mut self) -> Result<(), Failure> {
        let (job, pause) = (self.job, LONG_PAUSE.min(self.job.arguments.every));
        let caught_up = Box::pin(self.catch_up(pause)).await;
        if job.arguments.once {
            return Box::pin(self.finish(caught_up, pause)).await;
        }
        println!(
            "A new point follows every {}. To check the backup: {}",
            duration(job.arguments.every),
            output::next(format!("kagami backup check {}", job.store_name()))
        );
        let mut adoptions = Timer(Instant::now());
        loop {
            if adoptions.is_due(job.arguments.every * POINTS_BETWEEN_ADOPTIONS) {
                Box::pin(self.adopt()).await;
            }
            sleep(pause).await;
            let stepped = Box::pin(self.step()).await;
            let added = Box::pin(self.add_deleted_copies()).await;
            self.problems.look(self.nodes, stepped.err().or(added.err()).as_ref()).await;
        }
    }

    /// Only `--once` gives up.
    async fn catch_up(&mut self, look_pause: Duration) -> Result<(), Failure> {
        let (mut progress, mut position, mut moved_at) = (Progress::begin(), 0, Instant::now());
        let [mut looks, mut lines] =
            [look_pause, Duration::from_secs(2)].map(|it| Timer(Instant::now() + it));
        let mut line = "Waiting for Kafka.".to_owned();
        loop {
            let mut failure = None;
            match Box::pin(self.try_point()).await {
                Ok(None) => return Ok(()),
                Ok(Some(wait)) => {
                    if wait.position >= 0 && wait.position != position {
                        (position, moved_at) = (wait.position, Instant::now());
                    }
                    line = wait.line;
                }
                Err(why) => failure = Some(why),
            }
            // A log must not get a line each second for days.
            if lines.is_due(if std::io::stderr().is_terminal() { Duration::ZERO } else { LONG_PAUSE }) {
                progress.show(&line);
            }
            if looks.is_due(look_pause) {
                self.problems.look(self.nodes, failure.as_ref()).await;
            }
            let patience = if self.problems.exist() {
                self.job.arguments.every.max(2 * LONG_PAUSE)
            } else {
                LONGEST_STANDSTILL
            };
            if self.job.arguments.once && moved_at.elapsed() > patience {
                self.problems.print(|_| true);
                // The other topics should not lose their backup too.
                let _ = self.order_point().await;
                return Err(refused(format!(
                    "no restore point is complete, and nothing has moved for {}. {line}",
                    duration(patience)
                )));
            }
            sleep((self.job.began.elapsed() / 20).clamp(SHORT_PAUSE, look_pause)).await;
        }
    }

    /// `None`: a point has all that Kafka had at the start of the process.
    async fn try_point(&mut self) -> Result<Option<Wait>, Failure> {
        let look = Box::pin(self.step()).await?;
        let (image, running_ms) = (self.nodes.image(), ms(self.job.began.elapsed()));
        let mut wait = readiness::of_records(&look, &image, running_ms, &mut self.most_offsets);
        let missing = match wait.is_none() && self.current_since.is_none() {
            true => mirror::add_missing(self.job, self.nodes, &mut self.local, &mut self.kafka).await?,
            false => Box::pin(self.add_deleted_copies()).await?,
        };
        // The look has no partition of a copy that is newer.
        let described =
            BTreeSet::from_iter(look.partitions.iter().map(|it| (it.topic.as_str(), it.partition)));
        let image = self.nodes.image();
        let copies = image.topics.by_id.values().filter(|topic| topic.is_copy_in(MIRROR));
        let unseen = copies.filter(|it| !described.contains(&(&*it.name, it.partitions.len() as i32 - 1)));
        let stuck = renewal::stuck(&look.partitions).into_keys();
        let names = some_of(BTreeSet::from_iter(
            missing.iter().map(String::as_str).chain(stuck).chain(unseen.map(|it| &*it.name)),
        ));
        if !names.is_empty() {
            wait = wait.or(Some(Wait::without_position(format!("Preparing the copies of {names}."))));
        }
        if wait.is_some() {
            self.current_since = None;
            return Ok(wait);
        }
        if let Some(why) = look.head.group_offsets.as_ref().and_then(uncopied_offsets) {
            return Err(refused(why));
        }
        let current_ms = ms(self.current_since.get_or_insert_with(Instant::now).elapsed());
        if let Some(wait) = readiness::of_metadata(&look, &image, current_ms) {
            return Ok(Some(wait));
        }
        let is_ordered = self.order_point_unless_resting().await?;
        let Some((id, summary)) = &self.newest else {
            return Ok(Some(Wait::without_position(String::new())));
        };
        let late = late_partitions(summary, self.job.began_ms);
        if !is_ordered || !late.is_empty() || !summary.silent.is_empty() {
            let saved = late.iter().filter_map(|id| Some(self.nodes.image().saved(*id)?.remote_end.0));
            return Ok(Some(Wait {
                line: format!("Uploading {}.", count(late.len(), "partition")),
                position: total(saved),
            }));
        }
        let copies = summary.topics.iter().filter(|topic| renewal::set_aside_ms(&topic.name).is_none());
        let offsets = copies.flat_map(|topic| &topic.partitions).map(|it| it.end.0 - it.start.0);
        let (topics, time_ms) =
            (image.topics.by_id.values().filter(|it| it.is_copy_in(MIRROR)).count(), summary.written_ms);
        println!(
            "The backup has caught up. Restore point {id} of {} has {} in {}.",
            clock(time_ms, now_ms()),
            count(total(offsets), "offset"),
            count(topics, "topic")
        );
        output::fields(json!({ "point": id, "time": common::words::rfc3339(time_ms) }));
        self.ledger.is_whole = true;
        Ok(None)
    }

    async fn finish(&mut self, caught_up: Result<(), Failure>, look_pause: Duration) -> Result<(), Failure> {
        Box::pin(self.adopt()).await;
        let lost = match caught_up {
            Ok(()) => Box::pin(self.sweep_and_read_back(look_pause)).await,
            Err(failure) => Err(failure),
        };
        self.problems.look(self.nodes, None).await;
        self.problems.print(|_| true);
        let losses = self.problems.losses();
        if lost.is_ok() && !losses.is_empty() {
            // The point may be older than the problem, and `backup check` sees only the point.
            let _ = self.order_point().await;
        }
        output::fields(json!({ "topics_with_missed_records": self.missed }));
        self.save_reported()?;
        let lost = lost?;
        if !lost.is_empty() {
            return Err(refused(format!(
                "the store has lost objects of {}. To see what is missing and how to repair it, run: {}",
                some_of(lost),
                output::next(format!("kagami backup check {}", self.job.store_name()))
            )));
        }
        if !losses.is_empty() {
            return Err(refused(format!("the restore point lacks something: {}", losses.join(", and "))));
        }
        if self.missed.is_empty() {
            return Ok(());
        }
        Err(refused(format!(
            "the restore point is complete, but no point has some earlier records of {}. Run the backup more often, \
             or let Kafka keep them longer",
            some_of(&self.missed)
        )))
    }

    /// Returns the topics of which the store lacks objects. The sweep tells the broker of them, which repairs what it can.
    async fn sweep_and_read_back(&mut self, look_pause: Duration) -> Result<BTreeSet<String>, Failure> {
        let lost_before = lost::topics(self.job, self.nodes).await?;
        self.nodes.cluster.broker.points().sweep_orders.place().await.map_err(|why| {
            refused(format!("the restore point is complete, but unused objects could not be deleted: {why}"))
        })?;
        if lost_before.is_empty() {
            return Ok(lost_before);
        }
        println!("The store has lost objects of {}. Trying to upload them again.", some_of(lost_before));
        lost::await_repair(self.job, self.nodes).await?;
        self.current_since = None;
        Box::pin(self.catch_up(look_pause)).await?;
        lost::topics(self.job, self.nodes).await
    }

    async fn step(&mut self) -> Result<MirrorLook, Failure> {
        self.read_points().await?;
        self.local.renew();
        let look = Box::pin(look_with_verdict(&mut self.local, MIRROR, NO_CUTS)).await?;
        Box::pin(self.renew_stuck_copies(&look)).await?;
        // A Kafka that does not answer must not hold up the report of just that.
        let has_kafka =
            look.head.source_error.is_none() && !look.partitions.iter().any(|it| it.source_silent);
        if has_kafka && self.retentions.is_due(self.job.arguments.every) {
            let sessions = (&mut self.local, &mut self.kafka);
            let applied = Box::pin(retention::apply(self.job, self.nodes, sessions, self.may_shorten)).await;
            applied.inspect_err(|_| self.retentions = Timer(Instant::now()))?;
            self.may_shorten = false;
        }
        Ok(look)
    }

    /// The broker refuses in the first hour, and as long as the sweep would delete records that only an earlier owner
    /// has. Its objects then simply stay.
    async fn adopt(&mut self) {
        for owner in due_for_adoption(&self.nodes.image()) {
            let timeout_ms = PATIENCE.as_millis() as i32 * 10;
            let request =
                AdoptOwnerRequest { owner: owner.0, validate_only: false, timeout_ms, accepts_loss: false };
            self.local.go_on_until(Instant::now() + PATIENCE * 11);
            let _ = self.local.call(request).await;
        }
    }

    /// Asks Kafka only if the mirror has skipped a topic.
    async fn add_deleted_copies(&mut self) -> Result<Vec<String>, Failure> {
        if kagami_mirror::topics::skipped::stored(&self.nodes.image(), MIRROR).is_empty() {
            return Ok(Vec::new());
        }
        mirror::add_missing(self.job, self.nodes, &mut self.local, &mut self.kafka).await
    }

    async fn renew_stuck_copies(&mut self, look: &MirrorLook) -> Result<(), Failure> {
        let (image, mut stuck) = (self.nodes.image(), Vec::new());
        for (name, cause) in renewal::stuck(&look.partitions) {
            let is_described = |id: TopicId| look.partitions.iter().any(|it| it.topic_id == id.0);
            let Some(copy) = image.topic(name).filter(|copy| is_described(copy.id)) else { continue };
            stuck.push((copy, cause, renewal::offsets(&mut self.local, copy).await?));
        }
        if stuck.is_empty() || !self.order_point_unless_resting().await? {
            return Ok(());
        }
        let Some((point, summary)) = &self.newest else { return Ok(()) };
        for (copy, cause, offsets) in stuck {
            let at = (self.job, self.nodes, &mut self.local);
            Box::pin(renewal::replace(at, (&**copy, cause, &offsets[..]), (*point, summary))).await?;
        }
        Ok(())
    }

    /// An order that does not help must not fill the list of points, so the pauses grow up to `--every`.
    async fn order_point_unless_resting(&mut self) -> Result<bool, Failure> {
        if Instant::now() < self.order_at {
            return Ok(false);
        }
        let ordered = self.order_point().await;
        let is_repeated = self.order_at.elapsed() < 2 * POINT_PATIENCE;
        self.order_pause =
            if is_repeated { self.order_pause * 2 } else { SHORT_PAUSE }.min(self.job.arguments.every);
        self.order_at = Instant::now() + self.order_pause;
        ordered.map(|()| true)
    }

    /// Afterwards `newest` is a point that began after this call.
    async fn order_point(&mut self) -> Result<(), Failure> {
        let order = timeout(POINT_PATIENCE, self.nodes.cluster.broker.points().point_orders.place()).await;
        let written = order.unwrap_or_else(|_| Err("the store does not answer".to_owned()));
        written.map_err(|why| refused(format!("cannot write a restore point: {why}")))?;
        self.read_points().await
    }

    async fn read_points(&mut self) -> Result<(), Failure> {
        let image = self.nodes.image();
        let first = self.newest.as_ref().map(|(id, _)| id + 1).or(self.state.reported_point);
        for listed in image.tiers.points.iter().filter(|point| Some(point.offset.0) >= first) {
            let summary = match reading::summary(&self.job.store, &PointName::from(listed)).await {
                Ok(summary) => summary,
                Err(ReadError::Unreadable { .. }) if Some(listed) != image.tiers.points.back() => continue,
                Err(ReadError::Unreadable { .. }) if Some(listed.offset.0) == self.state.reported_point => {
                    continue;
                }
                Err(error) => return Err(refused(error)),
            };
            self.report(listed.offset.0, &summary);
            self.newest = Some((listed.offset.0, summary));
        }
        // The exit code of `--once` is part of the report.
        if self.job.arguments.once { Ok(()) } else { self.save_reported() }
    }

    fn report(&mut self, point: i64, summary: &Summary) {
        let (job, is_known) = (self.job, Some(point) == self.state.reported_point);
        let counts =
            |name: &str| !job.choice.is_repartition_topic(name) && renewal::set_aside_ms(name).is_none();
        for topic in summary.topics.iter().filter(|topic| counts(&topic.name)) {
            let Some(missed) = self.ledger.note(topic) else { continue };
            // A topic with a very short retention would get a line for each point.
            if self.missed.insert(topic.name.clone()) {
                eprintln!("warning: Kafka has deleted records that the backup never got: {missed}.");
            }
        }
        for wipe in summary.watch.iter().flat_map(|watch| watch.wipes()) {
            if self.known_wipes.insert((wipe.topic_id, wipe.whole_point)) && !is_known {
                eprintln!(
                    "warning: {} has lost most of its records at Kafka. They stay for the restore window. To restore \
                     them as of {}:\n  {}",
                    wipe.topic,
                    clock(wipe.whole_point_ms, now_ms()),
                    output::next(job.restore_command(&wipe.topic, Some(wipe.whole_point.0)))
                );
            }
        }
        if is_known {
            self.ledger.is_whole =
                self.has_same_topics && summary.moment.as_ref().is_some_and(|it| it.is_complete());
        }
    }

    fn save_reported(&mut self) -> Result<(), Failure> {
        let newest = self.newest.as_ref().map(|(id, _)| *id);
        if newest <= self.state.reported_point {
            return Ok(());
        }
        self.state.reported_point = newest;
        self.job.directory.save(&self.state)
    }
}

/// The partitions of which the point lacks records from before this time. One machine has measured both times.
fn late_partitions(summary: &Summary, since_ms: i64) -> Vec<TopicIdPartition> {
    let all = summary.topics.iter().flat_map(|topic| {
        (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index))
    });
    all.filter(|id| summary.moment.as_ref().and_then(|moment| moment.complete_ms_of(*id)) < Some(since_ms))
        .collect()
}
