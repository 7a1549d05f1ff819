//! The task of one fetcher. It fetches while a second task appends what came before, so that the
//! source, the network and the local disk work at the same time; the order within a partition holds
//! since there is one of each.
//!
//! It keeps no knowledge of leaders: whatever it cannot go on with is handed back to the partition's
//! state machine, which asks the source and starts it again where it belongs.

mod asking;
mod full_disk;
mod receiving;
mod streaming;
mod taking;
mod throttled;
mod unserved;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::client::LargeAnswers;
use common::ids::*;
use common::process::clock::Clock;
use common::process::fault;
use common::process::task::{catch_panic, spawn_on};
use parking_lot::Mutex;
use protocol::api::ApiKey;
use protocol::fetch::is_streamed;
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, Request};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, error};

use crate::deps::SourceConnection;
use crate::lag::Contact;
use crate::local::random;
use crate::metrics::MirrorCounters;
use crate::source::SourceClient;
use crate::state::{FetchStop, SourceFailure};

use super::budget::{FetchBudget, Reserved};
use super::cleaning::ask_at_gaps;
use super::joint::Joint;
use super::named::NamedSource;
use super::session::SourceSession;
use super::size::{Answered, FetchSize};
use super::slot::FetchSlot;
use super::stream::{Credit, Cursor};
use super::throttle::SharedRate;
use receiving::LONGEST_ANSWER;
use streaming::{Stream, leave_thread};

/// The fetcher asks again after this time at the latest. If the source still mutes the connection, the question waits.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A longer throttle time must not hide a source that has died meanwhile.
const LONGEST_THROTTLE_MS: i32 = 600_000;
const LEAST_RESPONSE: usize = 64 * 1024;
const FIRST_VERSION_WITH_TOPIC_ID: i16 = 13;
/// For a while after a partition came, since more may be on their way: an answer that waits for data
/// must not hold them up.
const SETTLING: Duration = Duration::from_millis(500);
const SETTLING_WAIT_MS: i32 = 20;
/// Records that trickle in are gathered for a moment before the next question: one question for each
/// record would cost the source's broker as much as the producers do.
const GATHERING: Duration = Duration::from_millis(5);
/// An answer below this is a trickle; a backlog is asked for without a pause.
const TRICKLE_BYTES: usize = 64 << 10;
/// A refusal that should pass and does not is for the state machine to look into, and to show: a
/// partition that copies nothing must not go on as MIRRORING without a word.
const MOST_REFUSALS: u32 = 10;
/// The pause between two looks at all partitions grows with their number, so that the looks take a fixed share of time.
const SWEEP_PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);

pub struct Worker {
    /// `host:port` of the source's broker.
    pub address: String,
    pub client_id: String,
    pub client: Arc<SourceClient>,
    pub budget: Arc<FetchBudget>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<MirrorCounters>,
    pub added: mpsc::UnboundedReceiver<Arc<FetchSlot>>,
    pub runtime: Handle,
    pub last_added: Instant,
    pub last_sweep: Instant,
    /// The partitions that the next request has to look at: new, answered or waiting ones.
    pub touched: HashSet<TopicIdPartition>,
    /// Only a fetcher of throttled partitions has it.
    pub rate: Option<Arc<Mutex<SharedRate>>>,
    /// Producers at the source wait for each answer.
    pub is_synchronous: bool,
    /// When the source last answered, for the status of each partition.
    pub contact: Arc<Contact>,
}

/// A partition as the fetching side sees it: ahead of the log by what is still being appended.
struct Fetching {
    slot: Arc<FetchSlot>,
    next: Offset,
    /// Our last batch, until the source has shown that it has it, too.
    joint: Option<Joint>,
    /// Where our last batch begins, if that is out of the source's range: deleted there, or never there.
    out_of_range: Option<Offset>,
    /// What was asked for last: an idle partition is not named again in a session because others changed theirs.
    asked: Option<Offset>,
    cursor: Cursor,
    /// As the source last told.
    high_watermark: Option<Offset>,
    last_stable: Offset,
    /// Reads in a row that the source has given up.
    misses: u32,
    /// Not asked for before then.
    resume_at: Option<Instant>,
    /// Not asked for until its disk has room. `resume_at` is then the time of the next look.
    awaits_eviction: bool,
    /// An answer was dropped, because the disk had no room for so many bytes.
    unfitting_bytes: Option<usize>,
    /// In a row.
    refusals: u32,
    /// An answer had a batch of a newer epoch than the fetch, and was dropped.
    was_doubted: bool,
}

/// What a fetcher knows of its connection.
struct Line<'a> {
    connection: &'a mut dyn SourceConnection,
    large: Arc<LargeAnswers>,
    version: i16,
    session: SourceSession,
    size: FetchSize,
    /// The limits of the last request: of the whole answer, and of each partition.
    asked_bytes: (usize, usize),
    /// The source has more of these partitions. A session leaves them out of an answer that has nothing for them.
    behind: HashSet<TopicIdPartition>,
    /// In a row.
    refused_sessions: u32,
    /// A quota of the source delays the next answer for so long.
    still_muted: Duration,
    offers_stream: bool,
    /// From the first answer in which the source accepts the offer, until the session ends.
    stream: Option<Stream>,
}

/// What is known of an answer besides its content.
struct Arrived {
    /// The number of its request.
    number: u64,
    sent_at: Instant,
    at: Instant,
    /// For so long a quota of the source mutes the connection.
    throttle: Duration,
    room: Reserved,
    turn: Turn,
}

/// Only an answer that is larger than the whole budget has one.
type Turn = Option<OwnedSemaphorePermit>;

impl Arrived {
    fn new(number: u64, sent_at: Instant, response: &FetchResponse, room: Reserved, turn: Turn) -> Arrived {
        let throttle_ms = response.throttle_time_ms.clamp(0, LONGEST_THROTTLE_MS).unsigned_abs();
        Arrived {
            number,
            sent_at,
            at: Instant::now(),
            throttle: Duration::from_millis(throttle_ms.into()),
            room,
            turn,
        }
    }
}

type Parts = Vec<(Arc<FetchSlot>, Offset, Bytes)>;

/// What one answer brought, with the room it takes.
struct Delivery {
    parts: Parts,
    _room: Reserved,
    _turn: Turn,
}

#[derive(Default)]
struct Taken {
    parts: Parts,
    /// Partitions for which the source has more than it sent, and the largest part of these.
    behind: usize,
    largest_behind_bytes: usize,
}

impl Taken {
    fn bytes(&self) -> usize {
        record_bytes(&self.parts)
    }
}

fn record_bytes(parts: &Parts) -> usize {
    parts.iter().map(|(_, _, records)| records.len()).sum()
}

impl Worker {
    /// Runs until it has no partitions left and no one can add any.
    pub async fn run(mut self) {
        let mut partitions: HashMap<TopicIdPartition, Fetching> = HashMap::new();
        while let Some(first) = self.added.recv().await {
            self.add(&mut partitions, first);
            let ended = catch_panic(self.serve(&mut partitions)).await.unwrap_or_else(|panic| {
                // The partitions are handed back as after any other failure: none stays without a fetcher.
                error!(mirror = %self.client.mirror, source = self.address, "a mirror fetcher panicked: {panic}");
                Err(SourceFailure::CouldNotAsk("the fetcher panicked".to_owned()))
            });
            let Err(why) = ended else { continue };
            debug!(mirror = %self.client.mirror, source = self.address, %why, "mirror fetcher stops");
            self.metrics.connection_errors.fetch_add(1, Ordering::Relaxed);
            self.take_added(&mut partitions);
            for (_, fetching) in partitions.drain() {
                let stop = match &why {
                    SourceFailure::CouldNotAsk(_) | SourceFailure::Denied(_) | SourceFailure::OwnLog(_) => {
                        FetchStop::SourceMoved { epoch: None }
                    }
                    SourceFailure::Failed(reason) => FetchStop::Failed(reason.clone()),
                };
                fetching.slot.stop(stop);
            }
        }
    }

    fn add(&mut self, partitions: &mut HashMap<TopicIdPartition, Fetching>, slot: Arc<FetchSlot>) {
        let joint = slot.joint();
        let next = joint.map_or_else(|| slot.start_offset(), |joint| joint.begin());
        self.last_added = Instant::now();
        slot.joined(&self.contact);
        let fetching = Fetching {
            slot,
            next,
            joint,
            out_of_range: None,
            asked: None,
            cursor: Cursor::default(),
            high_watermark: None,
            last_stable: Offset::ZERO,
            misses: 0,
            resume_at: None,
            awaits_eviction: false,
            unfitting_bytes: None,
            refusals: 0,
            was_doubted: false,
        };
        self.touched.insert(fetching.slot.id);
        partitions.insert(fetching.slot.id, fetching);
    }

    fn take_added(&mut self, partitions: &mut HashMap<TopicIdPartition, Fetching>) {
        while let Ok(slot) = self.added.try_recv() {
            self.add(partitions, slot);
        }
    }

    async fn serve(
        &mut self,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
    ) -> Result<(), SourceFailure> {
        let largest = self.budget.usual_answer_bytes();
        self.contact.asked(self.clock.steady_ms(), 0);
        let mut connection = match self.is_synchronous {
            true => self.client.open_watched(&self.address, &self.client_id, largest).await?,
            false => self.client.open(&self.address, &self.client_id, largest).await?.connection,
        };
        let large = self.budget.large_answers();
        connection.allow_large(large.clone());
        let Some(version) = connection.version_of(ApiKey::Fetch) else {
            return Err(SourceFailure::CouldNotAsk("no common version of Fetch".to_owned()));
        };
        let stands_in = partitions.values().any(|fetching| fetching.slot.stands_in());
        let version = if stands_in { version.min(FIRST_VERSION_WITH_TOPIC_ID - 1) } else { version };
        // Room for one: the fetcher goes on while an answer is appended, but a slow disk soon holds it up.
        let (deliver, mut delivered) = mpsc::channel::<Delivery>(1);
        let named = (version < FIRST_VERSION_WITH_TOPIC_ID)
            .then(|| NamedSource { client: self.client.clone(), address: self.address.clone() });
        let (client, address) = (self.client.clone(), self.address.clone());
        let appender = spawn_on(&self.runtime, "mirror-appender", async move {
            while let Some(delivery) = delivered.recv().await {
                if record_bytes(&delivery.parts) >= TRICKLE_BYTES {
                    leave_thread().await;
                }
                let mut arrived = vec![delivery];
                if let Some(named) = &named {
                    // One question for all that has come.
                    arrived.extend(std::iter::from_fn(|| delivered.try_recv().ok()));
                    named.confirm(arrived.iter().flat_map(|one| &one.parts)).await;
                }
                for delivery in arrived {
                    Box::pin(ask_at_gaps(&client, &address, &delivery.parts)).await;
                    for (slot, from, records) in delivery.parts {
                        fault::point("mirror.append", slot.id).await;
                        slot.append(from, &records);
                        client.progress.notify_waiters();
                        // Other tasks of this runtime get their turn between partitions.
                        tokio::task::yield_now().await;
                    }
                }
            }
        });
        // Apache Kafka gets no tag of ours. A throttled fetcher asks for one ration at a time (ADR 39).
        let offers_stream = connection.version_of(ApiKey::ConfirmCopies).is_some()
            && version >= FIRST_VERSION_WITH_TOPIC_ID
            && self.rate.is_none();
        let line = Line {
            connection: &mut *connection,
            large,
            version,
            session: SourceSession::default(),
            size: FetchSize::default(),
            asked_bytes: (0, 0),
            behind: HashSet::new(),
            refused_sessions: 0,
            still_muted: Duration::ZERO,
            offers_stream,
            stream: None,
        };
        let ended = self.fetch_loop(line, partitions, deliver).await;
        // The sender is gone with the loop: what was delivered is still appended.
        let _ = appender.await;
        ended
    }

    /// Returns `Ok` when nobody needs the connection any more.
    async fn fetch_loop(
        &mut self,
        mut line: Line<'_>,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        deliver: mpsc::Sender<Delivery>,
    ) -> Result<(), SourceFailure> {
        loop {
            let allowed_bytes = self.await_turn(line.connection, partitions, line.still_muted).await?;
            self.take_added(partitions);
            self.sweep(partitions, &mut line.session);
            if partitions.is_empty() {
                return Ok(());
            }
            self.mind_disks(partitions);
            let now = Instant::now();
            let all_rest = partitions.values().all(|fetching| fetching.resume_at.is_some_and(|at| at > now));
            if all_rest && line.stream.as_ref().is_none_or(Stream::is_drained) {
                self.pause(partitions).await;
                continue;
            }
            if line.stream.is_some() {
                if !all_rest {
                    self.grant(&mut line, partitions).await?;
                }
                if !self.take_next(&mut line, partitions, &deliver).await? {
                    return Ok(());
                }
                continue;
            }
            let number = line.session.next_number();
            let Some((request, room)) = self.next_request(&mut line, partitions, allowed_bytes).await else {
                return Ok(());
            };
            self.fetch(&mut line, request, number, room, partitions, &deliver).await?;
        }
    }

    async fn fetch(
        &mut self,
        line: &mut Line<'_>,
        request: FetchRequest,
        number: u64,
        room: Reserved,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        deliver: &mpsc::Sender<Delivery>,
    ) -> Result<(), SourceFailure> {
        let (received, patience) = (line.connection.received_bytes(), self.patience(line));
        fault::point("mirror.fetch", &self.client.mirror).await;
        let sent_at = Instant::now();
        self.contact.asked(self.clock.steady_ms(), i64::from(request.max_wait_ms));
        let answer = line.connection.call(Request::Fetch(request), line.version, LONGEST_ANSWER);
        let (response, turn) = self.receive(answer, &received, &line.large, patience).await?;
        if !self.keeps_session(line, &response).await? {
            return Ok(());
        }
        line.session.answered(response.session_id);
        if line.offers_stream && response.session_id != 0 && is_streamed(&response) {
            let credit = Credit::new(line.connection.round_trip(), self.is_synchronous);
            line.stream = Some(Stream::new(credit, sent_at));
        }
        let arrived = Arrived::new(number, sent_at, &response, room, turn);
        self.take_answer(line, response, arrived, partitions, deliver).await
    }

    /// Hands the records of an answer to the appender.
    async fn take_answer(
        &mut self,
        line: &mut Line<'_>,
        response: FetchResponse,
        arrived: Arrived,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        deliver: &mpsc::Sender<Delivery>,
    ) -> Result<(), SourceFailure> {
        let throttle = arrived.throttle;
        // Such an answer does not say that the source has nothing new.
        let withheld = !throttle.is_zero() && response.responses.is_empty();
        let taken = self.take_parts(response, arrived.number, line, partitions);
        if !throttle.is_zero() {
            self.contact.throttled(self.clock.steady_ms() + throttle.as_millis() as i64);
        }
        if !withheld {
            self.contact.answered(self.clock.steady_ms());
            self.client.progress.notify_waiters();
        }
        let bytes = taken.bytes();
        if let Some(rate) = &self.rate {
            rate.lock().fetched(bytes, self.clock.monotonic_ms());
        }
        let mut answer = Answered {
            took: arrived.at.saturating_duration_since(arrived.sent_at),
            round_trip: line.connection.round_trip(),
            bytes,
            behind: taken.behind,
            largest_behind_bytes: taken.largest_behind_bytes,
        };
        if let Some(stream) = &mut line.stream {
            // A stream wastes no round trip, so for the size of its answers each source is near.
            (answer.took, answer.round_trip) = (stream.answered(&arrived, &taken), Duration::ZERO);
        }
        if !withheld {
            self.mind_unserved(line, answer, partitions);
        }
        let partition_max = usize::try_from(self.client.settings().fetch_max_bytes).unwrap_or(LEAST_RESPONSE);
        line.size.answered(answer, partition_max);
        if taken.parts.is_empty() {
            drop((arrived.room, arrived.turn));
        } else if deliver
            .send(Delivery { parts: taken.parts, _room: arrived.room, _turn: arrived.turn })
            .await
            .is_err()
        {
            return Err(SourceFailure::CouldNotAsk("the appender is gone".to_owned()));
        }
        if bytes >= TRICKLE_BYTES {
            leave_thread().await;
        }
        // In a stream, the source lets the records gather.
        let gathers = !self.is_synchronous && line.stream.is_none() && (1..TRICKLE_BYTES).contains(&bytes);
        let gathering = if gathers { GATHERING } else { Duration::ZERO };
        let pause = throttle.min(LONGEST_PAUSE).max(gathering);
        line.still_muted = throttle.saturating_sub(pause);
        if !pause.is_zero() {
            sleep(pause).await;
        }
        Ok(())
    }

    /// False if the source has refused the session. Such an answer tells nothing of the partitions.
    async fn keeps_session(
        &self,
        line: &mut Line<'_>,
        response: &FetchResponse,
    ) -> Result<bool, SourceFailure> {
        self.metrics.requests.fetch_add(1, Ordering::Relaxed);
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {
                line.refused_sessions = 0;
                Ok(true)
            }
            Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) => {
                line.session.reset();
                line.refused_sessions += 1;
                if line.refused_sessions >= MOST_REFUSALS {
                    return Err(SourceFailure::CouldNotAsk(
                        "Fetch: it refuses every fetch session".to_owned(),
                    ));
                }
                // A session that the source has forgotten is opened anew at once. Where the new session is
                // refused as well, asking on without a pause would only load the source.
                if line.refused_sessions > 1 {
                    sleep(self.backoff()).await;
                }
                Ok(false)
            }
            code => {
                let code = code.map_or("an unknown error code", ErrorCode::name);
                Err(SourceFailure::CouldNotAsk(format!("Fetch: {code}")))
            }
        }
    }

    /// Lets go of closed partitions. An idle partition is in no answer, so from time to time all are looked at.
    fn sweep(&mut self, partitions: &mut HashMap<TopicIdPartition, Fetching>, session: &mut SourceSession) {
        let pause = SWEEP_PAUSE_PER_PARTITION * u32::try_from(partitions.len()).unwrap_or(u32::MAX);
        if self.last_sweep.elapsed() >= pause || self.added.is_closed() {
            self.last_sweep = Instant::now();
            for (id, fetching) in partitions.iter() {
                fetching.slot.follow_log_start();
                self.touched.extend((!fetching.slot.is_open()).then_some(*id));
            }
        }
        for id in &self.touched {
            if partitions.get(id).is_some_and(|fetching| !fetching.slot.is_open()) {
                session.forget(*id);
                partitions.remove(id);
            }
        }
    }

    /// `mirror.fetch.backoff.ms`, 20 % more or less.
    fn backoff(&self) -> Duration {
        let thousandths = 800 + random() % 401;
        self.client.settings().fetch_backoff * thousandths / 1_000
    }

    /// Until a partition may be asked for again, or one is added.
    async fn pause(&mut self, partitions: &mut HashMap<TopicIdPartition, Fetching>) {
        let earliest = partitions.values().filter_map(|fetching| fetching.resume_at).min();
        let added = tokio::select! {
            () = sleep_until(earliest.unwrap_or_else(Instant::now)) => None,
            added = self.added.recv() => added,
        };
        if let Some(slot) = added {
            self.add(partitions, slot);
        }
    }
}
