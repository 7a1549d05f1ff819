//! Mirroring on one broker: runs the *machine* (`mirror::state`) of each mirrored partition that this broker leads.
//!
//! A machine is pure. It takes events, and returns *effects*, such as to ask the source or to start a fetcher. One task
//! owns all machines, and makes their events from the metadata that `apply_metadata` has noted and from the answers to
//! effects. Each answer carries the *token* of its question, by which the machine knows a late answer. A *cut* is a
//! truncation that the controller commits. The *sync jobs* copy topics, configs, group offsets and ACLs.
//!
//! - `effects` carries effects out in batches, with `conditions`, `proposals`, `marking`, `salvaging` and `starts`.
//! - `reports` sends states and lag to the controller, and `hearing` stores what the source reported last.
//! - `mirrors` runs the source's client and the jobs of each mirror, with `failovers`, `first_contact` and `planning`.
//!   `leaders`, `confirming` and `stalled` watch the source.
//!
//! The invariant: a broker acts only while it is unfenced, and on metadata that has its present registration.

pub mod conditions;
mod confirming;
mod effects;
mod failovers;
mod first_contact;
mod hearing;
mod leaders;
mod log_ends;
mod marking;
mod mirrors;
mod planning;
mod proposals;
mod reports;
mod salvaging;
mod stalled;
mod starts;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::Timers;
use common::client::Security;
use common::ids::*;
use common::metadata::writer_epochs::WriterChain;
use common::metadata::{MetadataDelta, MetadataImage};
use common::mirror_state::MirrorState;
use common::process::clock::{Clock, utc};
use common::process::task::spawn_on;
use common::security::MasterKeys;
use common::security::reach::SourceAccess;
use effects::Batches;
use futures::FutureExt;
use leaders::watch_leaders;
use log_ends::watch_log_ends;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::context::MirrorDeps;
use super::coordinator::service::has_same_coordinators;
use super::fetcher::progress::{self, LeaderProgress};
use super::fetcher::throttle::ThrottledTopics;
use super::fetcher::{FetchBudget, FetcherManager};
use super::lag::Lag;
use super::local::random;
use super::metrics::MirrorMetrics;
use super::salvage::SalvageConfig;
use super::source::SourceClient;
use super::state::{MirrorEffect, MirrorEvent, MirrorFacts, MirrorPartition, Moment, RetryPolicy};
use super::to_kafka::push::Pushers;
use super::view::{MirrorView, Now};
pub use mirrors::Mirrors;
pub use planning::{Planned, Positions};
use stalled::watch_stalled;

const MESSAGES_IN_A_TURN: usize = 4_096;
const FEW_REQUESTS: usize = 3;
/// The pause between two turns while more than a few requests are unanswered. Without it, events that trickle in
/// would each get their own request, connection and commit.
const GATHERING: Duration = Duration::from_millis(10);

#[derive(Clone, Debug)]
pub struct MirrorManagerConfig {
    pub bootstrap_listeners: Vec<common::config::bootstrap::BootstrapListener>,
    pub broker: BrokerId,
    pub cluster_id: String,
    /// The broker's configuration file.
    pub file: Arc<common::config::Properties>,
    /// `mirror.num.replica.fetchers`.
    pub fetchers_per_source: i32,
    /// `mirror.fetch.memory.bytes`.
    pub fetch_memory_bytes: usize,
    /// `mirror.metadata.refresh.interval.ms`.
    pub refresh_interval: Duration,
    /// `offsets.retention.minutes`.
    pub offsets_retention_ms: i64,
    /// `transaction.state.log.replication.factor`.
    pub transaction_topic_replicas: usize,
    /// `None`: this broker has no authorizer.
    pub own_rights: Option<Arc<broker_metadata::own_rights::OwnRights>>,
    /// What the listeners of this broker offer.
    pub sasl_mechanisms: Vec<common::security::sasl::Mechanism>,
    pub master_keys: MasterKeys,
    /// No mirror creates or changes the credentials of these users.
    pub privileged_users: Vec<protocol::StrBytes>,
    /// The keys `mirror.source.*`.
    pub source_hosts: SourceAccess,
    pub between_brokers: Security,
    pub retry: RetryPolicy,
    pub salvage: SalvageConfig,
}

/// What reaches the manager's task besides metadata. Each effect under way brings one message, so the
/// queue is bounded by the number of led partitions.
pub(super) enum Message {
    Event(TopicIdPartition, MirrorEvent),
    MarkedCut(Box<marking::WantedCut>),
    SourceChain(TopicIdPartition, Association, WriterChain),
    /// The source of a mirror told its cluster id, which is not recorded yet.
    FirstContact {
        mirror: Arc<str>,
        cluster_id: String,
    },
    FirstContactDone {
        mirror: Arc<str>,
    },
    /// The controller was told of states; of those in `lost` it may not have heard.
    Reported {
        lost: Vec<TopicIdPartition>,
        /// `None`: no answer has come.
        term: Option<u64>,
    },
}

/// What `apply_metadata` noted and the task has not taken yet. Merged, so it never grows beyond the
/// number of partitions.
#[derive(Default)]
struct Noted {
    image: Option<Arc<MetadataImage>>,
    touched: BTreeSet<TopicIdPartition>,
    /// Led by another broker at some point between: the machine of an earlier leadership must go.
    lost: BTreeSet<TopicIdPartition>,
    mirrors: bool,
    everything: bool,
}

pub struct MirrorManager {
    config: MirrorManagerConfig,
    clock: Arc<dyn Clock>,
    noted: Arc<Mutex<Noted>>,
    wake: Arc<Notify>,
    stop: CancellationToken,
    view: Arc<MirrorView>,
    metrics: Arc<MirrorMetrics>,
    fetchers: Arc<FetcherManager>,
    mirrors: Arc<Mirrors>,
    pushers: Arc<Pushers>,
    done: Mutex<Option<tokio::task::JoinHandle<()>>>,
}

impl MirrorManager {
    /// Starts on a runtime of its own choosing (rules.md#mirror-runtime).
    pub fn start(runtime: &Handle, config: MirrorManagerConfig, deps: MirrorDeps) -> Arc<MirrorManager> {
        let (messages, queue) = mpsc::unbounded_channel();
        let stop = CancellationToken::new();
        let noted: Arc<Mutex<Noted>> = Arc::default();
        let wake: Arc<Notify> = Arc::default();
        let view: Arc<MirrorView> = Arc::default();
        let budget = Arc::new(FetchBudget::new(config.fetch_memory_bytes));
        let events = {
            let messages = messages.clone();
            Arc::new(move |id, event| {
                // Closed only at shutdown.
                let _ = messages.send(Message::Event(id, event));
            })
        };
        let fetchers = Arc::new(FetcherManager::new(
            config.broker,
            runtime.clone(),
            budget,
            deps.clock.clone(),
            events,
            config.fetchers_per_source,
        ));
        let metrics = fetchers.metrics().clone();
        let mirrors = Arc::new(Mirrors::new(
            config.clone(),
            deps.clone(),
            runtime.clone(),
            messages.clone(),
            metrics.clone(),
            stop.clone(),
        ));
        let pushers = Arc::new(Pushers::new(config.broker, deps.clone(), runtime.clone(), fetchers.clone()));
        let (clock, own_deps) = (deps.clock.clone(), deps.clone());
        let task = ManagerTask {
            config: config.clone(),
            deps,
            runtime: runtime.clone(),
            noted: noted.clone(),
            wake: wake.clone(),
            stop: stop.clone(),
            queue,
            messages,
            image: Arc::default(),
            machines: HashMap::new(),
            failing_over: 0,
            timers: Timers::default(),
            answers: Vec::new(),
            batches: Batches::default(),
            reports: reports::Reports::default(),
            fetchers: fetchers.clone(),
            mirrors: mirrors.clone(),
            pushers: pushers.clone(),
            view: view.clone(),
        };
        let done = Mutex::new(Some(spawn_on(runtime, "mirror-manager", task.run())));
        let watching = watch_leaders(mirrors.clone(), fetchers.clone(), own_deps, stop.clone());
        spawn_on(runtime, "mirror-source-leaders", watching);
        let watching = watch_log_ends(mirrors.clone(), fetchers.clone(), clock.clone());
        spawn_on(runtime, "mirror-log-ends", stop.clone().run_until_cancelled_owned(watching).map(drop));
        let watching = watch_stalled(mirrors.clone(), view.clone(), clock.clone());
        spawn_on(runtime, "mirror-stalled", stop.clone().run_until_cancelled_owned(watching).map(drop));
        Arc::new(MirrorManager {
            config,
            clock,
            noted,
            wake,
            stop,
            view,
            metrics,
            fetchers,
            mirrors,
            pushers,
            done,
        })
    }

    /// In order, by the metadata publisher. Never blocks.
    pub fn apply_metadata(&self, before: &MetadataImage, delta: &MetadataDelta, after: &Arc<MetadataImage>) {
        self.mirrors.note_group_edits(before, delta, after);
        let mut noted = self.noted.lock();
        let me = self.config.broker;
        let leads = |image: &MetadataImage, id| {
            image.partition(id).is_some_and(|partition| partition.registration.leader == Some(me))
        };
        for id in &delta.partitions {
            let is_led = leads(after, *id);
            if !is_led && !leads(before, *id) {
                continue;
            }
            noted.touched.insert(*id);
            if !is_led || delta.leaders_changed.contains(id) {
                noted.lost.insert(*id);
            }
        }
        for topic in &delta.topics_deleted {
            for partition in 0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX) {
                let id = TopicIdPartition::new(topic.id, partition);
                noted.touched.insert(id);
                noted.lost.insert(id);
            }
        }
        for topic in delta.topics_mirror.iter().chain(&delta.topics_created) {
            let topic = after.topic_by_id(*topic).or_else(|| before.topic_by_id(*topic));
            let partitions = topic.map_or(0, |topic| topic.partitions.len());
            let partitions = i32::try_from(partitions).unwrap_or(i32::MAX);
            let id = topic.map(|topic| topic.id).unwrap_or(TopicId::ZERO);
            noted.touched.extend((0..partitions).map(|partition| TopicIdPartition::new(id, partition)));
        }
        if delta.everything {
            // A snapshot does not tell who has led in between.
            let epoch = |id| after.partition(id).map(|partition| partition.registration.leader_epoch);
            self.view.for_each(|id, entry| {
                noted.lost.extend((epoch(id) != Some(entry.leader_epoch)).then_some(id));
            });
        }
        noted.everything |= delta.everything || delta.brokers.contains(&me);
        noted.mirrors |= noted.everything
            || !delta.mirrors.is_empty()
            || delta.pending_mirror_topics
            || !delta.topics_mirror.is_empty()
            || !delta.configs.is_empty()
            || delta.partitions.iter().any(|id| is_state_partition(after, *id));
        noted.image = Some(after.clone());
        drop(noted);
        self.wake.notify_one();
    }

    pub fn view(&self) -> &Arc<MirrorView> {
        &self.view
    }

    /// Why a topic that waits to be created is not there yet; `None`: another broker knows.
    pub fn waits_for(&self, mirror: &str, topic: &str) -> Option<String> {
        self.mirrors.waits_for(mirror, topic)
    }

    /// Why the source of a mirror cannot be asked, with the time since when it does not answer.
    pub fn source_trouble(&self, mirror: &str) -> Option<String> {
        let trouble = self.mirrors.trouble(mirror)?;
        let ago_ms = i64::try_from(trouble.since.elapsed().as_millis()).unwrap_or(i64::MAX);
        Some(format!("{}, since {}", trouble.why, utc(self.clock.now_ms().saturating_sub(ago_ms))))
    }

    /// How far this broker's leaders have come with the mirror's request in that image.
    pub fn sync_progress(&self, image: &MetadataImage, mirror: &str) -> LeaderProgress {
        progress::of(image, mirror, self.config.broker, &self.fetchers, self.clock.steady_ms())
    }

    /// For a restore point, which claims only a confirmed time.
    pub fn hurry_confirmations(&self) {
        self.fetchers.hurry_confirmations();
    }

    /// By the clocks of the fetchers.
    pub fn now(&self) -> Now {
        Now::of(&*self.clock)
    }

    pub fn metrics(&self) -> &Arc<MirrorMetrics> {
        &self.metrics
    }

    /// A client of a mirror's source with that mirror's credentials, whether or not a partition of it is
    /// led here.
    pub fn source(&self, mirror: &str, image: &MetadataImage) -> Option<Arc<SourceClient>> {
        self.mirrors.start_client(mirror, image)
    }

    pub fn mirrors(&self) -> &Arc<Mirrors> {
        &self.mirrors
    }

    pub fn pushers(&self) -> &Pushers {
        &self.pushers
    }

    /// Fetchers are gone and nothing is appended any more when this returns.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        let done = self.done.lock().take();
        if let Some(done) = done
            && done.await.is_err()
        {
            warn!("the mirror manager ended by a panic");
        }
        self.fetchers.shutdown();
    }
}

/// A change of `__mirror_state`'s leaders moves the work of whole mirrors.
fn is_state_partition(image: &MetadataImage, id: TopicIdPartition) -> bool {
    image.topics.by_name.get(common::mirror_state::MIRROR_STATE_TOPIC) == Some(&id.topic_id)
}

struct ManagerTask {
    config: MirrorManagerConfig,
    deps: MirrorDeps,
    runtime: Handle,
    noted: Arc<Mutex<Noted>>,
    wake: Arc<Notify>,
    stop: CancellationToken,
    queue: mpsc::UnboundedReceiver<Message>,
    messages: mpsc::UnboundedSender<Message>,
    image: Arc<MetadataImage>,
    /// An entry is large, and the table has up to twice as many places as entries.
    machines: HashMap<TopicIdPartition, Box<Entry>>,
    /// The number of machines whose failover has not ended.
    failing_over: usize,
    /// When which machine wants to be woken, by the steady clock.
    timers: Timers<TopicIdPartition>,
    /// To the effects that are being run.
    answers: Vec<(TopicIdPartition, MirrorEvent)>,
    batches: Batches,
    reports: reports::Reports,
    fetchers: Arc<FetcherManager>,
    mirrors: Arc<Mirrors>,
    pushers: Arc<Pushers>,
    view: Arc<MirrorView>,
}

struct Entry {
    machine: MirrorPartition,
    lag: Arc<Lag>,
    /// Waits for replicas or the high watermark.
    watcher: Option<AbortHandle>,
    /// What the source has told with its position. It goes to the controller with the PREPARING cut.
    source_chain: Option<(Association, WriterChain)>,
}

impl ManagerTask {
    async fn run(mut self) {
        let mut waiting = Vec::new();
        loop {
            let reports =
                if self.machines.is_empty() { None } else { Some(self.reports.next(self.backlog())) };
            let next =
                [self.timers.next_ms().map(|due_ms| self.deps.clock.instant_at(due_ms).into()), reports];
            let next = next.into_iter().flatten().min();
            tokio::select! {
                () = self.stop.cancelled() => break,
                () = self.wake.notified() => self.take_metadata(),
                count = self.queue.recv_many(&mut waiting, MESSAGES_IN_A_TURN) => {
                    if count == 0 {
                        break;
                    }
                    for message in waiting.drain(..) {
                        self.take_message(message);
                    }
                }
                () = sleep_until(next.unwrap_or_else(far_future)), if next.is_some() => {}
            }
            let steady_ms = self.deps.clock.steady_ms();
            // All at once: a machine may want to be woken again without delay.
            let due: Vec<_> = std::iter::from_fn(|| self.timers.pop_due(steady_ms)).collect();
            for id in due {
                self.event(id, MirrorEvent::Tick);
            }
            self.flush();
            if self.batches.unanswered_requests() > FEW_REQUESTS && self.queue.len() < MESSAGES_IN_A_TURN {
                sleep(GATHERING).await;
            } else {
                // The requests of this turn wait for this thread, which a backlog would keep for many turns.
                tokio::task::yield_now().await;
            }
        }
        for (_, entry) in self.machines.drain() {
            if let Some(watcher) = entry.watcher {
                watcher.abort();
            }
        }
        self.pushers.stop_all();
        self.mirrors.shutdown();
        self.fetchers.shutdown();
    }

    fn machine(&self, id: TopicIdPartition) -> Option<&MirrorPartition> {
        self.machines.get(&id).map(|entry| &entry.machine)
    }

    /// About how many partitions will change in a moment.
    fn backlog(&self) -> usize {
        self.queue.len() + self.failing_over
    }

    fn moment(&self) -> Moment {
        Moment {
            now_ms: self.deps.clock.now_ms(),
            steady_ms: self.deps.clock.steady_ms(),
            random: random(),
            retry: self.config.retry,
        }
    }

    fn take_message(&mut self, message: Message) {
        match message {
            Message::Event(id, event) => self.event(id, event),
            Message::MarkedCut(marked) => self.take_marked_cut(*marked),
            Message::SourceChain(id, association, chain) => {
                if let Some(entry) = self.machines.get_mut(&id) {
                    entry.source_chain = entry.source_chain.take().filter(|(known, _)| *known > association);
                    entry.source_chain.get_or_insert((association, chain));
                }
            }
            Message::FirstContact { mirror, cluster_id } => self.record_first_contact(mirror, cluster_id),
            Message::FirstContactDone { mirror } => {
                self.batches.first_contacts.remove(&mirror);
            }
            Message::Reported { lost, term } => self.reports.answered(lost, term),
        }
    }

    fn may_act(&self, image: &MetadataImage) -> bool {
        conditions::may_act(image, self.config.broker, self.deps.controller.own_broker_epoch())
    }

    fn take_metadata(&mut self) {
        let noted = std::mem::take(&mut *self.noted.lock());
        let Some(image) = noted.image else { return };
        let has_new_coordinators = !has_same_coordinators(&self.image, &image);
        self.image = image.clone();
        if !self.may_act(&image) {
            // What was noted comes again with the registration, which touches everything.
            self.pushers.stop_all();
            let ids: Vec<_> = self.machines.keys().copied().collect();
            return ids.into_iter().for_each(|id| self.drop_machine(id));
        }
        if noted.mirrors {
            let changed = self.mirrors.reconcile(&image);
            // New settings or credentials: connections are rebuilt, and states stay.
            for mirror in changed {
                self.retry_now(|machine| machine.facts().mirror == mirror);
            }
            let rate = self.deps.replicas.rates(&image).mirror;
            for id in self.fetchers.set_throttle(rate, ThrottledTopics::of(&image, rate)) {
                self.event(id, MirrorEvent::SettingsChanged);
            }
        }
        self.pushers.reconcile(&image, |mirror| self.mirrors.start_client(mirror, &image));
        for id in &noted.lost {
            self.drop_machine(*id);
        }
        let mut touched = noted.touched;
        if noted.everything {
            touched.extend(self.machines.keys().copied());
            for topic in image.topics.by_id.values().filter(|topic| topic.mirror.is_some()) {
                let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                touched.extend((0..partitions).map(|partition| TopicIdPartition::new(topic.id, partition)));
            }
        }
        for id in touched {
            match MirrorFacts::of(&image, self.config.broker, id) {
                None => self.drop_machine(id),
                Some(facts) if self.machines.contains_key(&id) => {
                    self.event(id, MirrorEvent::FactsChanged(facts));
                    if self.fetchers.has_changed_mode(&image, id) {
                        self.event(id, MirrorEvent::SettingsChanged);
                    }
                }
                Some(facts) => self.lead(id, facts),
            }
        }
        if has_new_coordinators {
            self.retry_now(MirrorPartition::pauses_for_coordinator);
        }
    }

    fn lead(&mut self, id: TopicIdPartition, facts: MirrorFacts) {
        let lag = Arc::new(Lag::since(self.deps.clock.steady_ms()));
        let (machine, effects) = MirrorPartition::lead(id, facts, self.moment());
        self.failing_over += usize::from(machine.facts().is_failing_over());
        self.view.set(id, machine.facts(), machine.shown(), &lag);
        self.reports.changed(id);
        self.machines.insert(id, Box::new(Entry { machine, lag, watcher: None, source_chain: None }));
        self.run_effects(id, effects);
    }

    fn drop_machine(&mut self, id: TopicIdPartition) {
        self.fetchers.stop(id);
        if let Some(entry) = self.machines.remove(&id) {
            self.failing_over -= usize::from(entry.machine.facts().is_failing_over());
            if let Some(watcher) = entry.watcher {
                watcher.abort();
            }
            self.view.remove(id);
            self.reports.wake(id);
        }
        if self.image.partition(id).is_none() {
            self.deps.salvage.forget(id);
        }
    }

    fn event(&mut self, id: TopicIdPartition, event: MirrorEvent) {
        let moment = self.moment();
        let Some(entry) = self.machines.get_mut(&id) else { return };
        let machine = &mut entry.machine;
        let facts_changed = matches!(event, MirrorEvent::FactsChanged(_));
        let before = machine.shown().state;
        let association = machine.facts().association;
        self.failing_over -= usize::from(machine.facts().is_failing_over());
        let log_end = || self.deps.replicas.partition(id).map(|partition| partition.status().log_end_offset);
        let effects = hearing::step(machine, event, moment, &entry.lag, log_end);
        self.failing_over += usize::from(machine.facts().is_failing_over());
        let after = machine.shown();
        if machine.facts().association != association {
            // The topic was removed and added again: what the source told for the earlier copy is out of date, and
            // the source may be another one.
            entry.lag = Arc::new(Lag::since(moment.steady_ms));
        }
        if facts_changed || effects.iter().any(|effect| matches!(effect, MirrorEffect::Report(_))) {
            self.view.set(id, machine.facts(), machine.shown(), &entry.lag);
            self.reports.changed(id);
        } else {
            self.reports.wake(id);
        }
        if before != after.state {
            if after.state == MirrorState::Mirroring {
                entry.lag.begins(moment.steady_ms);
                entry.source_chain = None;
            }
            let facts = machine.facts();
            info!(
                event = "mirror.state",
                mirror = %facts.mirror, topic = %facts.topic, partition = id.partition,
                association = facts.association.0, epoch = facts.leader_epoch.0,
                reason = after.reason, "mirror partition {before} -> {}", after.state
            );
        }
        if let Some(at_ms) = machine.wakes_at_ms() {
            self.timers.set(id, at_ms);
        }
        self.run_effects(id, effects);
    }

    fn retry_now(&mut self, is_meant: impl Fn(&MirrorPartition) -> bool) {
        let ids: Vec<_> =
            self.machines.iter().filter(|(_, entry)| is_meant(&entry.machine)).map(|(id, _)| *id).collect();
        for id in ids {
            self.event(id, MirrorEvent::SettingsChanged);
        }
    }
}

fn far_future() -> Instant {
    Instant::now() + Duration::from_secs(3_600)
}
