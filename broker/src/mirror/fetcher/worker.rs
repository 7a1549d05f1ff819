//! The task of one fetcher. It fetches while a second task appends what came before, so that the
//! source, the network and the local disk work at the same time; the order within a partition holds
//! since there is one of each.
//!
//! It keeps no knowledge of leaders: whatever it cannot go on with is handed back to the partition's
//! state machine, which asks the source and starts it again where it belongs.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::ids::*;
use common::process::clock::Clock;
use common::process::fault;
use common::process::task::{catch_panic, spawn_on};
use protocol::api::ApiKey;
use protocol::messages::FetchResponse;
use protocol::{ErrorCode, Request, Response};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, error, warn};

use crate::mirror::deps::SourceConnection;
use crate::mirror::lag::Contact;
use crate::mirror::local::random;
use crate::mirror::source::SourceClient;
use crate::mirror::state::{FetchStop, SourceFailure};

use super::answer::{Outcome, interpret};
use super::budget::{FetchBudget, Reserved};
use super::joint::Joint;
use super::manager::FetcherMetrics;
use super::named::NamedSource;
use super::session::{FetchSession, Limits, Wanted};
use super::size::{Answered, FetchSize};
use super::slot::FetchSlot;

/// Besides the records: headers of an answer with many partitions.
const ANSWER_OVERHEAD_BYTES: usize = 1024 * 1024;
/// The fetcher asks again after this time at the latest. If the source still mutes the connection, the question waits.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A longer throttle time must not hide a source that has died meanwhile.
const LONGEST_THROTTLE_MS: i32 = 600_000;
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

pub struct Worker {
    /// `host:port` of the source's broker.
    pub address: String,
    pub client_id: String,
    pub client: Arc<SourceClient>,
    pub budget: Arc<FetchBudget>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<FetcherMetrics>,
    pub added: mpsc::UnboundedReceiver<Arc<FetchSlot>>,
    pub runtime: Handle,
    pub last_added: Instant,
    /// Tells whoever looks at a partition when the source was last heard of.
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
    asked: Option<(Offset, i32)>,
    /// Not asked for before then.
    resume_at: Option<Instant>,
    /// In a row.
    refusals: u32,
}

type Parts = Vec<(Arc<FetchSlot>, Offset, Bytes)>;

/// What one answer brought, with the room it takes.
struct Delivery {
    parts: Parts,
    _room: Reserved,
}

#[derive(Default)]
struct Taken {
    parts: Parts,
    /// Partitions for which the source has more than it sent, and the largest part of these.
    behind: usize,
    largest_behind_bytes: usize,
}

enum Ended {
    /// Nobody needs it any more.
    Idle,
    Failed(SourceFailure),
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
                Ended::Failed(SourceFailure::CouldNotAsk("the fetcher panicked".to_owned()))
            });
            match ended {
                Ended::Idle => {}
                Ended::Failed(why) => {
                    debug!(mirror = %self.client.mirror, source = self.address, %why, "mirror fetcher stops");
                    self.metrics.connection_errors.fetch_add(1, Ordering::Relaxed);
                    self.take_added(&mut partitions);
                    for (_, fetching) in partitions.drain() {
                        let stop = match &why {
                            SourceFailure::CouldNotAsk(_) => FetchStop::SourceMoved { epoch: None },
                            SourceFailure::Failed(reason) => FetchStop::Failed(reason.clone()),
                        };
                        fetching.slot.stop(stop);
                    }
                }
            }
        }
    }

    fn add(&mut self, partitions: &mut HashMap<TopicIdPartition, Fetching>, slot: Arc<FetchSlot>) {
        let joint = slot.joint();
        let next = joint.map_or_else(|| slot.start_offset(), |joint| joint.begin());
        self.last_added = Instant::now();
        slot.joined(&self.contact);
        let fetching =
            Fetching { slot, next, joint, out_of_range: None, asked: None, resume_at: None, refusals: 0 };
        partitions.insert(fetching.slot.id, fetching);
    }

    fn take_added(&mut self, partitions: &mut HashMap<TopicIdPartition, Fetching>) {
        while let Ok(slot) = self.added.try_recv() {
            self.add(partitions, slot);
        }
    }

    async fn serve(&mut self, partitions: &mut HashMap<TopicIdPartition, Fetching>) -> Ended {
        let largest = self.budget.total_bytes() + ANSWER_OVERHEAD_BYTES;
        self.contact.asked(self.clock.steady_ms(), 0);
        let opened = self.client.open(&self.address, &self.client_id, largest).await;
        let mut connection = match opened {
            Ok(checked) => checked.connection,
            Err(why) => return Ended::Failed(why),
        };
        let Some(version) = connection.version_of(ApiKey::Fetch) else {
            return Ended::Failed(SourceFailure::CouldNotAsk("no common version of Fetch".to_owned()));
        };
        // Room for one: the next answer is fetched while this one is appended, and no further ahead.
        let (deliver, mut delivered) = mpsc::channel::<Delivery>(1);
        let named = (version < FIRST_VERSION_WITH_TOPIC_ID)
            .then(|| NamedSource { client: self.client.clone(), address: self.address.clone() });
        let appender = spawn_on(&self.runtime, "mirror-appender", async move {
            while let Some(delivery) = delivered.recv().await {
                let mut arrived = vec![delivery];
                if let Some(named) = &named {
                    // One question for all that has come.
                    arrived.extend(std::iter::from_fn(|| delivered.try_recv().ok()));
                    named.confirm(arrived.iter().flat_map(|one| &one.parts).map(|(slot, ..)| slot)).await;
                }
                for delivery in arrived {
                    for (slot, from, records) in delivery.parts {
                        fault::point("mirror.append", slot.id).await;
                        slot.append(from, &records);
                        // Other tasks of this runtime get their turn between partitions.
                        tokio::task::yield_now().await;
                    }
                }
            }
        });
        let ended = self.fetch_loop(&mut *connection, version, partitions, deliver).await;
        // The sender is gone with the loop: what was delivered is still appended.
        let _ = appender.await;
        ended
    }

    async fn fetch_loop(
        &mut self,
        connection: &mut dyn SourceConnection,
        version: i16,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        deliver: mpsc::Sender<Delivery>,
    ) -> Ended {
        let mut session = FetchSession::default();
        let mut refused_sessions = 0;
        let mut size = FetchSize::default();
        let mut still_muted = Duration::ZERO;
        loop {
            self.take_added(partitions);
            partitions.retain(|_, fetching| fetching.slot.is_open());
            if partitions.is_empty() {
                return Ended::Idle;
            }
            // An idle partition is in no answer that could remind of it.
            partitions.values().for_each(|fetching| fetching.slot.follow_log_start());
            let settings = self.client.settings();
            let now = Instant::now();
            if partitions.values().all(|fetching| fetching.resume_at.is_some_and(|at| at > now)) {
                self.pause(partitions).await;
                continue;
            }
            let response_max = usize::try_from(settings.fetch_response_max_bytes).unwrap_or(LEAST_RESPONSE);
            let partition_max = usize::try_from(settings.fetch_max_bytes).unwrap_or(LEAST_RESPONSE);
            let room = self.budget.reserve(size.answer_bytes(response_max)).await;
            let Some(room) = room else { return Ended::Idle };
            let max_bytes = size.partition_bytes(room.bytes, partition_max);
            let wanted = wanted(partitions, i32::try_from(max_bytes).unwrap_or(i32::MAX), now);
            let wait_max_ms = i32::try_from(settings.fetch_wait_max.as_millis()).unwrap_or(i32::MAX);
            let settling = self.last_added.elapsed() < SETTLING;
            let limits = Limits {
                max_wait_ms: if settling { wait_max_ms.min(SETTLING_WAIT_MS) } else { wait_max_ms },
                min_bytes: settings.fetch_min_bytes,
                max_bytes: i32::try_from(room.bytes).unwrap_or(i32::MAX),
            };
            let request = session.request(&wanted, limits, version);
            let timeout = settings.request_timeout + settings.fetch_wait_max + still_muted;
            fault::point("mirror.fetch", &self.client.mirror).await;
            let asked_at = Instant::now();
            self.contact.asked(self.clock.steady_ms(), i64::from(limits.max_wait_ms));
            let response = match connection.call(Request::Fetch(request), version, timeout).await {
                Ok(Response::Fetch(response)) => response,
                Ok(_) => return Ended::Failed(crate::mirror::source::client::unexpected("Fetch")),
                Err(error) => return Ended::Failed(SourceFailure::CouldNotAsk(error.0)),
            };
            let took = asked_at.elapsed();
            self.metrics.requests.fetch_add(1, Ordering::Relaxed);
            match ErrorCode::from_code(response.error_code) {
                Some(ErrorCode::None) => {
                    refused_sessions = 0;
                    session.answered(response.session_id);
                }
                Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) => {
                    session.reset();
                    refused_sessions += 1;
                    if refused_sessions >= MOST_REFUSALS {
                        let why = "Fetch: it refuses every fetch session".to_owned();
                        return Ended::Failed(SourceFailure::CouldNotAsk(why));
                    }
                    // A session that the source has forgotten is opened anew at once. Where the new session is
                    // refused as well, asking on without a pause would only load the source.
                    if refused_sessions > 1 {
                        sleep(self.backoff()).await;
                    }
                    continue;
                }
                code => {
                    let code = code.map_or("an unknown error code", ErrorCode::name);
                    return Ended::Failed(SourceFailure::CouldNotAsk(format!("Fetch: {code}")));
                }
            }
            let throttle_ms = response.throttle_time_ms.clamp(0, LONGEST_THROTTLE_MS).unsigned_abs();
            // Such an answer does not say that the source has nothing new.
            let withheld = throttle_ms > 0 && response.responses.is_empty();
            let Taken { parts, behind, largest_behind_bytes } =
                self.take_parts(response, version, partitions);
            if throttle_ms > 0 {
                self.contact.throttled(self.clock.steady_ms() + i64::from(throttle_ms));
            }
            if !withheld {
                self.contact.answered(self.clock.steady_ms());
            }
            let bytes: usize = parts.iter().map(|(_, _, records)| records.len()).sum();
            let round_trip = connection.round_trip();
            size.answered(Answered { took, round_trip, bytes, behind, largest_behind_bytes }, partition_max);
            let is_trickle = (1..TRICKLE_BYTES).contains(&bytes);
            if parts.is_empty() {
                drop(room);
            } else if deliver.send(Delivery { parts, _room: room }).await.is_err() {
                return Ended::Failed(SourceFailure::CouldNotAsk("the appender is gone".to_owned()));
            }
            let gathering = if is_trickle { GATHERING } else { Duration::ZERO };
            let throttle = Duration::from_millis(throttle_ms.into());
            let pause = throttle.min(LONGEST_PAUSE).max(gathering);
            still_muted = throttle.saturating_sub(pause);
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }

    /// Sorts an answer into what is appended, what waits and what is handed back.
    fn take_parts(
        &self,
        response: FetchResponse,
        version: i16,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
    ) -> Taken {
        let mut taken = Taken::default();
        let now_ms = self.clock.steady_ms();
        let mut answered = HashSet::new();
        let by_name: HashMap<Arc<str>, TopicId> = if version < FIRST_VERSION_WITH_TOPIC_ID {
            partitions
                .values()
                .map(|fetching| (fetching.slot.topic.clone(), fetching.slot.id.topic_id))
                .collect()
        } else {
            HashMap::new()
        };
        for topic in response.responses {
            let topic_id = match version < FIRST_VERSION_WITH_TOPIC_ID {
                true => by_name.get(topic.topic.0.as_str()).copied(),
                false => Some(TopicId(topic.topic_id)),
            };
            let Some(topic_id) = topic_id else { continue };
            for answer in topic.partitions {
                let id = TopicIdPartition::new(topic_id, answer.partition_index);
                // What was not asked for, or comes twice, is not looked at.
                let Some(fetching) = partitions.get_mut(&id) else { continue };
                if !answered.insert(id) {
                    continue;
                }
                let outcome = interpret(&answer, fetching.next);
                if let Outcome::Data { source, .. } | Outcome::Empty { source } = &outcome
                    && fetching.out_of_range.take().is_some_and(|begin| source.log_start <= begin)
                {
                    // It was shorter a moment ago, and has outgrown us since.
                    fetching.slot.stop(FetchStop::LastBatchDiffers);
                    continue;
                }
                match outcome {
                    Outcome::Data { records, next, source } => {
                        let (from, records) = match fetching.joint.take() {
                            None => (fetching.next, records),
                            Some(joint) => match joint.rest_of(&records) {
                                Some(rest) => (fetching.slot.start_offset(), rest),
                                None => {
                                    fetching.slot.stop(FetchStop::LastBatchDiffers);
                                    continue;
                                }
                            },
                        };
                        fetching.refusals = 0;
                        fetching.slot.succeeded(source, now_ms);
                        self.metrics.bytes.fetch_add(records.len() as u64, Ordering::Relaxed);
                        if next < source.last_stable {
                            taken.behind += 1;
                            taken.largest_behind_bytes = taken.largest_behind_bytes.max(records.len());
                        }
                        fetching.next = next.max(from);
                        if !records.is_empty() {
                            taken.parts.push((fetching.slot.clone(), from, records));
                        }
                    }
                    Outcome::Empty { source } => {
                        fetching.refusals = 0;
                        fetching.slot.succeeded(source, now_ms);
                    }
                    Outcome::Retry(why) => {
                        fetching.refusals += 1;
                        fetching.slot.refused();
                        if fetching.refusals >= MOST_REFUSALS {
                            fetching.slot.stop(FetchStop::SourceMoved { epoch: None });
                            continue;
                        }
                        warn!(mirror = %self.client.mirror, partition = %id, source = self.address, why, "mirror fetch is refused, retrying");
                        fetching.resume_at = Some(Instant::now() + self.backoff());
                    }
                    // If our last batch is deleted there, so is what could be compared. The next answer tells.
                    Outcome::Stop(FetchStop::OffsetOutOfRange) if fetching.joint.is_some() => {
                        fetching.out_of_range = fetching.joint.take().map(|joint| joint.begin());
                        fetching.next = fetching.slot.start_offset();
                    }
                    Outcome::Stop(why) => {
                        fetching.slot.stop(why);
                    }
                }
            }
        }
        taken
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

const LEAST_RESPONSE: usize = 64 * 1024;

fn wanted(partitions: &mut HashMap<TopicIdPartition, Fetching>, max_bytes: i32, now: Instant) -> Vec<Wanted> {
    partitions
        .values_mut()
        .filter_map(|fetching| {
            if fetching.resume_at.is_some_and(|at| at > now) {
                return None;
            }
            fetching.resume_at = None;
            let unchanged = fetching.asked.filter(|(offset, _)| *offset == fetching.next);
            let (offset, max_bytes) = unchanged.unwrap_or((fetching.next, max_bytes));
            fetching.asked = Some((offset, max_bytes));
            Some(Wanted {
                id: fetching.slot.id,
                topic: fetching.slot.topic.clone(),
                offset,
                source_epoch: fetching.slot.source_epoch,
                max_bytes,
            })
        })
        .collect()
}
