//! The single writer. Everything that changes metadata passes through its loop, one event at a time:
//! operations run on the draft, those that wait together become one entry of the log, several entries
//! are in flight, and an answer goes out when its entry is committed.
//!
//! When leadership is lost, or at the first entry that had no effect, the draft and all replies are
//! dropped; nothing is proposed twice. The writer is active again only after the fate of every entry in
//! flight is known.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use common::ids::{BrokerId, MetadataOffset, Term};
use common::metadata::features::FLOOR_LEVEL;
use common::metadata::{MetadataBatch, MetadataImage, codec};
use common::process::clock::Clock;
use common::process::fault;
use common::security::sealing::new_salt;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, FuturesUnordered, StreamExt};
use protocol::error_code::ErrorCode;
use raft_log::{AppendError, Leadership, RaftLog};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::dial;
use super::listener::MetadataListener;
use super::narrate;
use super::operation::{
    Committed, Operation, OperationContext, Prepared, Reply, SystemRandomness, WriteError,
};
use super::pending::Pending;
use super::state::Draft;
use super::status::ControllerStatus;
use crate::control::fast_detection::{self, Evidence, Suspect};
use crate::control::hand_over::hand_over;
use crate::control::health::Health;
use crate::control::heartbeat::{ConnectionId, Heartbeats};
use crate::control::mirror::hooks::{self, Hook};
use crate::control::mirror::operation::Deciding;
use crate::control::pulses::QUORUM_PATIENCE_MS;
use crate::control::unclean::LogEnds;
use crate::control::{
    ControlError, ControlSettings, ControllerResult, activation, broker, election, feature, fewer_replicas,
    moves, secrets,
};

/// Requests that may wait for the writer.
const QUEUE: usize = 4096;
/// Entries that may be in flight; further requests wait and share an entry.
const MAX_IN_FLIGHT: usize = 16;
/// The throttle of reassignments outlives the last one by at most this time.
const THROTTLE_CHECK: Duration = Duration::from_secs(5);
const MAX_OPERATIONS_PER_ENTRY: usize = 512;
const MAX_ENTRY_BYTES: usize = 1 << 20;
const QUORUM_PATIENCE: Duration = Duration::from_millis(QUORUM_PATIENCE_MS);
/// A leader that has just not heard of a majority refuses entries. It is asked again after this.
const REFUSED_PAUSE: Duration = Duration::from_millis(10);
/// The largest single request.
pub const MAX_PAYLOAD_BYTES: usize = 24 << 20;

/// A reason to dial a broker.
enum Closed {
    Connection(ConnectionId),
    /// The connection of its pulses, which may have ended before this controller was active.
    Of(BrokerId),
}

/// Handle of the writer. Clones share it.
#[derive(Clone)]
pub struct QuorumController {
    operations: mpsc::Sender<Operation>,
    closed_connections: mpsc::UnboundedSender<Closed>,
    status: watch::Receiver<ControllerStatus>,
}

impl QuorumController {
    /// The handle, and the loop to be spawned.
    pub fn new(
        raft: RaftLog,
        listener: Arc<MetadataListener>,
        settings: ControlSettings,
        rebalance_interval: Option<Duration>,
        clock: Arc<dyn Clock>,
        shutdown: CancellationToken,
    ) -> (QuorumController, impl Future<Output = Result<(), String>> + Send + 'static) {
        let (operations, receiver) = mpsc::channel(QUEUE);
        let (closed_connections, closed) = mpsc::unbounded_channel();
        let (status, status_receiver) = watch::channel(ControllerStatus::default());
        let writer = Writer {
            heartbeats: Heartbeats::new(settings.session_timeout_ms),
            log_ends: LogEnds::default(),
            health: Health::default(),
            elected_at: MetadataOffset(-1),
            raft,
            listener,
            settings,
            clock,
            status,
            draft: None,
            pending: Pending::default(),
            in_flight: FuturesOrdered::new(),
            paused_until: None,
            suspects: Vec::new(),
            dials: FuturesUnordered::new(),
            entry: Entry::default(),
            fatal: None,
        };
        let handle = QuorumController { operations, closed_connections, status: status_receiver };
        (handle, writer.run(receiver, closed, rebalance_interval, shutdown))
    }

    pub fn status(&self) -> watch::Receiver<ControllerStatus> {
        self.status.clone()
    }

    pub fn is_active(&self) -> bool {
        self.status.borrow().active
    }

    /// Runs an operation on the draft; gives its response once it is committed.
    pub async fn write<T: Send + 'static>(
        &self,
        name: &'static str,
        decide: impl FnOnce(&mut OperationContext<'_>) -> Result<ControllerResult<T>, ControlError>
        + Send
        + 'static,
    ) -> Result<Committed<T>, WriteError> {
        if !self.is_active() {
            return Err(WriteError::NotController);
        }
        let (operation, answer) = Operation::new(name, decide);
        self.operations.send(operation).await.map_err(|_| WriteError::NotController)?;
        answer.await.unwrap_or(Err(WriteError::NotController))
    }

    /// Looks at the draft and the soft state; `None` where this controller is not active.
    pub async fn read<T: Send + 'static>(
        &self,
        name: &'static str,
        look: impl FnOnce(&OperationContext<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        if !self.is_active() {
            return None;
        }
        let (operation, answer) = Operation::read(name, look);
        self.operations.send(operation).await.ok()?;
        answer.await.ok()
    }

    /// A connection to the quorum listener ended. Never waits: it is called where a socket is dropped.
    pub fn connection_closed(&self, connection: ConnectionId) {
        let _ = self.closed_connections.send(Closed::Connection(connection));
    }

    pub fn broker_hung_up(&self, broker: BrokerId) {
        let _ = self.closed_connections.send(Closed::Of(broker));
    }
}

type InFlight = FuturesOrdered<BoxFuture<'static, Result<u64, AppendError>>>;

/// The entry that is being filled.
#[derive(Default)]
struct Entry {
    payload: BytesMut,
    replies: Vec<Waiting>,
}

/// A reply, and the lines for the log once it is true.
struct Waiting {
    reply: Reply,
    offset: MetadataOffset,
    lines: Vec<narrate::Line>,
}

struct Writer {
    raft: RaftLog,
    listener: Arc<MetadataListener>,
    settings: ControlSettings,
    clock: Arc<dyn Clock>,
    status: watch::Sender<ControllerStatus>,
    heartbeats: Heartbeats,
    /// Of partitions without a leader.
    log_ends: LogEnds,
    health: Health,
    /// The draft as it was when they were looked at last.
    elected_at: MetadataOffset,
    /// Present while active.
    draft: Option<Draft>,
    pending: Pending<Waiting>,
    in_flight: InFlight,
    /// Not active before this: an entry was refused a moment ago.
    paused_until: Option<Instant>,
    /// Brokers that are being dialled.
    suspects: Vec<Suspect>,
    dials: FuturesUnordered<BoxFuture<'static, (Suspect, Option<Evidence>)>>,
    entry: Entry,
    /// Why this process must not go on.
    fatal: Option<String>,
}

impl Writer {
    async fn run(
        mut self,
        mut operations: mpsc::Receiver<Operation>,
        mut closed: mpsc::UnboundedReceiver<Closed>,
        rebalance_interval: Option<Duration>,
        shutdown: CancellationToken,
    ) -> Result<(), String> {
        let mut leadership = self.raft.leadership();
        let mut tick =
            tokio::time::interval(Duration::from_millis((self.settings.session_timeout_ms / 8).max(10)));
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let period = rebalance_interval.unwrap_or(Duration::from_secs(3600));
        let mut balance = tokio::time::interval_at(Instant::now() + period, period);
        let mut throttle_check = tokio::time::interval(THROTTLE_CHECK);
        throttle_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        self.follow(*leadership.borrow_and_update());
        loop {
            let room = self.in_flight.len() < MAX_IN_FLIGHT;
            let paused_until = self.paused_until;
            tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                changed = leadership.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    self.follow(*leadership.borrow_and_update());
                }
                Some(ended) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.entry_ended(ended);
                    if self.draft.is_none() && self.in_flight.is_empty() {
                        self.follow(*leadership.borrow());
                    }
                }
                () = until(paused_until), if paused_until.is_some() => {
                    self.paused_until = None;
                    self.follow(*leadership.borrow());
                }
                Some(closed) = closed.recv() => self.connection_closed(closed),
                Some((suspect, evidence)) = self.dials.next(), if !self.dials.is_empty() => {
                    self.dialled(&suspect, evidence);
                }
                _ = tick.tick() => {
                    self.follow(*leadership.borrow());
                    self.tick();
                }
                _ = balance.tick(), if rebalance_interval.is_some() => {
                    self.run_operation(Operation::internal("preferred leader", |context| {
                        let new = context.heartbeats.newly_started(context.settings.address_cache_ms, context.now_ms);
                        election::elect_preferred(context.image, context.settings, &new)
                    }));
                },
                _ = throttle_check.tick() => {
                    if self.draft.as_ref().is_some_and(|draft| draft.image().reassignment_rate().is_some()) {
                        self.run_operation(Operation::internal("end of a throttle", |context| {
                            moves::end_throttle(context.image)
                        }));
                    }
                },
                operation = operations.recv(), if room => {
                    let Some(operation) = operation else { break };
                    fault::point("controller.operation", operation.name).await;
                    self.run_operation(operation);
                    for _ in 1..MAX_OPERATIONS_PER_ENTRY {
                        if self.entry.payload.len() >= MAX_ENTRY_BYTES {
                            break;
                        }
                        let Ok(operation) = operations.try_recv() else { break };
                        fault::point("controller.operation", operation.name).await;
                        self.run_operation(operation);
                    }
                }
            }
            if self.draft.as_ref().is_some_and(|draft| draft.offset() != self.elected_at) {
                self.work_around_brokers();
                self.run_hooks(hooks::after_change);
                self.elect_uncleanly();
            }
            self.append_entry();
            if self.fatal.is_some() {
                break;
            }
        }
        self.deactivate("shutting down");
        self.fatal.map_or(Ok(()), Err)
    }

    /// Takes over what the quorum says about leadership.
    fn follow(&mut self, now: Leadership) {
        let ready = now.is_leader && now.ready;
        let leads = ready && self.raft.has_contact_within(QUORUM_PATIENCE);
        match &self.draft {
            Some(draft) if leads && draft.term() == Term(now.term) => {}
            Some(_) if ready && !leads => self.deactivate("a majority of the quorum does not answer"),
            Some(_) => self.deactivate("leadership lost"),
            None => {}
        }
        // Entries of an earlier draft may still become true: the new one begins after them.
        if leads && self.draft.is_none() && self.in_flight.is_empty() && self.paused_until.is_none() {
            self.activate(now.term);
        }
        self.status.send_if_modified(|status| {
            let next = status.next(self.draft.is_some(), now.term, now.leader.map(|leader| leader.node_id));
            let changed = *status != next;
            *status = next;
            changed
        });
    }

    fn activate(&mut self, term: u64) {
        let image = self.listener.image();
        if let Some(problem) = feature::unsupported(&image) {
            self.fatal = Some(format!("this controller cannot be active: {problem}"));
            return;
        }
        let is_separated = activation::is_separated(&image, &self.settings);
        let keys = &self.settings.master_keys;
        if is_separated && let lost @ 1.. = secrets::lost_by_separation(&image, keys) {
            if keys.is_empty() {
                self.fatal = Some(format!(
                    "without a master key, this separated copy would lose its secrets ({lost}). Set secret.keys.file \
                     to the keys of the original. To give the secrets up, use a new key"
                ));
                return;
            }
            tracing::warn!(
                lost,
                "no master key here opens some secrets of the original. Set these secrets again"
            );
        }
        let has_no_user = self.settings.has_scram_listener && self.settings.first_users.count() == 0;
        if image.cluster_id.is_none() && has_no_user {
            tracing::warn!(
                "the new cluster has no SCRAM user, so nobody can authenticate with SCRAM yet. The first users come \
                 from `kagami storage format --add-scram-file`. Keep the file first-users until the cluster has formed"
            );
        }
        tracing::info!(term, offset = image.offset.0, "this controller is active");
        self.heartbeats.restart(&image, self.clock.monotonic_ms());
        self.log_ends.restart();
        self.health = Health::default();
        if is_separated {
            self.heartbeats.expect_nobody();
        }
        let draft = self.draft.insert(Draft::new(Term(term), (*image).clone()));
        // No rule knows a level below the floor, so the raise comes before all other decisions.
        if let Some(raise) = image.raise_to_floor() {
            tracing::info!(from = image.metadata_level(), to = FLOOR_LEVEL, "the metadata level is raised");
            let batch = draft.batch(vec![raise], self.clock.now_ms());
            fault::point_blocking("controller.floor.raise", "");
            self.add_first_batch(&batch);
        }
        self.run_operation(Operation::internal("activation", |context| {
            activation::activate(context.image, context.settings, context.random)
        }));
        let before = image.term;
        self.skip_offsets(before);
        self.run_operation(Operation::internal("epochs after a recovery", move |context| {
            let (image, term) = (context.image, Term(term));
            let mut records = activation::raise_epochs(image, before, term);
            records.extend(activation::owner_after_recovery(
                image,
                context.settings,
                before,
                term,
                context.random,
            ));
            records
        }));
        self.run_hooks(hooks::on_activation);
        if is_separated {
            // Fences the original's brokers at once: clients must not be sent to them.
            self.tick();
        }
        self.append_entry();
    }

    fn skip_offsets(&mut self, before: Term) {
        let Some(draft) = &self.draft else { return };
        let wall_ms = self.clock.now_ms();
        let offset = activation::first_offset(draft.image(), before, draft.term(), wall_ms);
        self.add_first_batch(&draft.skip_to(offset, wall_ms));
    }

    /// No hook follows such a batch, and nobody waits for it.
    fn add_first_batch(&mut self, batch: &MetadataBatch) {
        let waiting = Waiting { reply: Box::new(|_| {}), offset: batch.offset, lines: Vec::new() };
        self.add_batch("activation", batch, waiting);
    }

    fn deactivate(&mut self, reason: &str) {
        if self.draft.take().is_some() {
            tracing::info!(reason, "this controller is no longer active");
        }
        let unsent = std::mem::take(&mut self.entry);
        for waiting in unsent.replies.into_iter().chain(self.pending.take_replies()) {
            (waiting.reply)(Err(WriteError::NotController));
        }
        self.status.send_if_modified(|status| std::mem::replace(&mut status.active, false));
    }

    fn run_operation(&mut self, operation: Operation) {
        let Some(draft) = &mut self.draft else { return (operation.inactive)() };
        let mut random = SystemRandomness;
        let mut context = OperationContext {
            image: draft.image(),
            settings: &self.settings,
            heartbeats: &mut self.heartbeats,
            log_ends: &mut self.log_ends,
            health: &mut self.health,
            now_ms: self.clock.monotonic_ms(),
            wall_ms: self.clock.now_ms(),
            random: &mut random,
        };
        let Prepared { mut records, reply } = match (operation.decide)(&mut context) {
            Ok(prepared) => prepared,
            Err(refusal) => return refusal(),
        };
        let waiting = Waiting { reply, offset: draft.offset(), lines: Vec::new() };
        if records.is_empty() {
            if self.entry.replies.is_empty() {
                if let Some(waiting) = self.pending.wait_for_newest(waiting) {
                    (waiting.reply)(Ok(waiting.offset));
                }
            } else {
                self.entry.replies.push(waiting);
            }
            return;
        }
        hooks::follow(draft.image(), &self.settings, self.clock.now_ms(), &mut random, &mut records);
        match secrets::seal(&mut records, &self.settings, new_salt) {
            Ok(0) => {}
            Ok(credentials) => tracing::warn!(
                credentials,
                "keys of SCRAM users enter the metadata log in clear, because secret.keys.file is not set"
            ),
            Err(error) => return (waiting.reply)(Err(WriteError::Refused(error))),
        }
        let batch = draft.batch(records, self.clock.now_ms());
        self.add_batch(operation.name, &batch, waiting);
    }

    /// Replays the batch on the draft, and puts it into the entry that is being filled.
    fn add_batch(&mut self, name: &str, batch: &MetadataBatch, mut waiting: Waiting) {
        let Some(draft) = &mut self.draft else { return (waiting.reply)(Err(WriteError::NotController)) };
        let bytes = match codec::encode(batch, draft.image().metadata_level()) {
            Ok(bytes) => bytes,
            Err(needs) => {
                let error = ControlError::new(ErrorCode::UnsupportedVersion, needs.to_string());
                return (waiting.reply)(Err(WriteError::Refused(error)));
            }
        };
        if bytes.len() > MAX_PAYLOAD_BYTES {
            let error = ControlError::new(ErrorCode::PolicyViolation, "the request changes too much at once");
            return (waiting.reply)(Err(WriteError::Refused(error)));
        }
        if let Err(error) = draft.replay(batch) {
            // Never from a request alone: `control` and `replay` disagree, which is a bug.
            tracing::error!(operation = name, "operation gives records that do not fit: {error}");
            let error = ControlError::new(ErrorCode::UnknownServerError, error.to_string());
            return (waiting.reply)(Err(WriteError::Refused(error)));
        }
        waiting.offset = batch.offset;
        waiting.lines = self.lines(name, batch);
        if self.entry.payload.len() + bytes.len() > MAX_PAYLOAD_BYTES {
            self.append_entry();
        }
        self.entry.payload.extend_from_slice(&bytes);
        self.entry.replies.push(waiting);
    }

    fn lines(&self, reason: &str, batch: &MetadataBatch) -> Vec<narrate::Line> {
        match &self.draft {
            Some(draft) if tracing::enabled!(tracing::Level::INFO) => {
                narrate::lines(reason, &batch.records, draft.image())
            }
            _ => Vec::new(),
        }
    }

    fn append_entry(&mut self) {
        let Some(draft) = &self.draft else { return };
        if self.entry.replies.is_empty() {
            return;
        }
        let Entry { payload, replies } = std::mem::take(&mut self.entry);
        let term = draft.term().0;
        let append = self.raft.append(term, payload.freeze());
        self.in_flight.push_back(Box::pin(async move {
            fault::point("controller.appended", term).await;
            let ended = append.await;
            fault::point("controller.answer", term).await;
            ended
        }));
        self.pending.appended(replies);
    }

    fn entry_ended(&mut self, ended: Result<u64, AppendError>) {
        let replies = self.pending.ended();
        let applied = match &ended {
            Ok(index) => self.listener.applied(*index) == Some(true),
            Err(_) => false,
        };
        if applied {
            for waiting in replies {
                waiting.lines.iter().for_each(narrate::Line::log);
                (waiting.reply)(Ok(waiting.offset));
            }
            if let Some(draft) = &mut self.draft {
                draft.share(&self.listener.image());
            }
            return;
        }
        for waiting in replies {
            (waiting.reply)(Err(WriteError::NotController));
        }
        match ended {
            Ok(_) => self.deactivate("an entry had no effect"),
            Err(error) => {
                if matches!(error, AppendError::NotLeader { .. }) {
                    self.paused_until = Some(Instant::now() + REFUSED_PAUSE);
                }
                self.deactivate(&format!("an entry was refused: {error}"));
            }
        }
    }

    fn connection_closed(&mut self, closed: Closed) {
        let suspects = match (closed, self.draft.as_ref().map(Draft::image)) {
            (Closed::Connection(id), Some(image)) => {
                fast_detection::suspects(image, &mut self.heartbeats, id)
            }
            (Closed::Connection(id), None) => return drop(self.heartbeats.connection_closed(id)),
            (Closed::Of(broker), image) => {
                Vec::from_iter(image.and_then(|it| fast_detection::suspect(it, broker)))
            }
        };
        for suspect in suspects {
            if !self.suspects.contains(&suspect) {
                tracing::info!(broker = suspect.broker_id.0, "connection of a broker ended: dialling it");
                self.suspects.push(suspect.clone());
                self.dials.push(Box::pin(dial::dial_until_clear(suspect, self.clock.clone())));
            }
        }
    }

    fn dialled(&mut self, suspect: &Suspect, evidence: Option<Evidence>) {
        self.suspects.retain(|other| other != suspect);
        let Some(evidence) = evidence else { return };
        self.run_operation(Operation::internal("connection refused", move |context| {
            fast_detection::fence_refused(context.image, context.settings, context.heartbeats, evidence)
        }));
    }

    /// After each change, and in the same entry: an impaired broker must not keep what an election has given it.
    fn work_around_brokers(&mut self) {
        let Some(image) = self.draft.as_ref().map(Draft::image) else { return };
        let (is_any_impaired, is_any_lowered) =
            (!image.impairments.is_empty(), !image.lowered_min_isr.is_empty());
        let has_consent = image.operations.running().any(|operation| operation.consent.fewer_replicas);
        if is_any_impaired {
            self.run_operation(Operation::internal("a broker is impaired", |context| {
                hand_over(context.image, context.settings)
            }));
        }
        if has_consent {
            self.run_operation(Operation::internal("a failover has the consent", |context| {
                fewer_replicas::lower_for_running(context.image, context.settings)
            }));
        }
        if is_any_lowered {
            self.run_operation(Operation::internal("the replicas are back", |context| {
                fewer_replicas::restore(context.image, context.settings)
            }));
        }
    }

    fn run_hooks(&mut self, hooks_of: fn(&MetadataImage) -> Vec<Hook>) {
        let Some(draft) = &self.draft else { return };
        for hook in hooks_of(draft.image()) {
            if self.draft.as_ref().is_some_and(|draft| (hook.is_due)(draft.image())) {
                self.run_operation(Operation::internal(hook.cause, move |context| {
                    let (image, settings, wall_ms) = (context.image, context.settings, context.wall_ms);
                    (hook.settle)(&mut Deciding { image, settings, random: context.random, wall_ms })
                }));
            }
        }
    }

    /// Runs as time passes, and after each change, since a change may bring back a missing replica.
    fn elect_uncleanly(&mut self) {
        if !self.log_ends.is_empty() {
            self.run_operation(Operation::internal("nobody safe is left to lead", |context| {
                context.log_ends.elect(context.image, context.settings, context.now_ms)
            }));
        }
        self.elected_at = self.draft.as_ref().map_or(MetadataOffset(-1), Draft::offset);
    }

    /// Sessions that lapsed, and what could not be done before.
    fn tick(&mut self) {
        self.elect_uncleanly();
        let Some(draft) = &self.draft else { return };
        let lapsed = self.heartbeats.lapsed(draft.image(), self.clock.monotonic_ms());
        for broker_id in lapsed {
            self.run_operation(Operation::internal("session lapsed", move |context| {
                broker::fence(context.image, context.settings, broker_id)
            }));
        }
        self.run_hooks(hooks::on_tick);
    }
}

async fn until(moment: Option<Instant>) {
    if let Some(moment) = moment {
        tokio::time::sleep_until(moment).await;
    }
}
