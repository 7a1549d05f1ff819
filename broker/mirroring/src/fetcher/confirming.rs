//! Confirms the copied records of synchronous partitions to the source, whose producers wait for that. One task beside
//! each fetcher wakes when a high watermark here moves, and reports it at once on a connection of its own.

use std::collections::BTreeMap;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::Timers;
use common::ids::*;
use common::metadata::MetadataImage;
use common::pauses::Pauses;
use common::process::clock::Clock;
use common::process::concurrent::join_all;
use common::process::fault;
use common::process::task::catch_panic;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use protocol::mirror::ConfirmCopiesRequest;
use protocol::mirror::synchronous::RollOfTopic;
use protocol::mirror::synchronous::{ConfirmedPartition, CopiedPartition};
use protocol::{ApiKey, Request, Response, StrBytes};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{sleep, sleep_until};
use tracing::debug;

use super::confirmer::{Confirmer, Seen, Sent, request_in_force};
use super::progress::LeaderTrouble;
use crate::fetcher::FetchSlot;
use crate::source::SourceClient;
use crate::source::client::unexpected;
use crate::source::client::watch::LONGEST_WAIT_MS;
use crate::state::SourceFailure;

/// An empty request after this time without any other. So a dead connection is replaced before a record needs it.
const IDLE_MS: i64 = LONGEST_WAIT_MS as i64;
/// After this time without an answer, the source's broker may have died without closing its connections.
const OVERDUE_MS: i64 = 2_500;
const SILENT_MS: i64 = 6_000;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The answer to a roll asks for the next one.
const ROLL_PAUSE: Duration = Duration::from_millis(100);
const ROLL_PATIENCE: Duration = Duration::from_secs(1);
/// Further news wait for an answer, and then travel together.
const MOST_UNDER_WAY: usize = 256;
const LARGEST_ANSWER_BYTES: usize = 16 << 20;
/// Before a new connection. The pause doubles while no connection brings an answer.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// What the slot of a synchronous partition shares with the task.
pub struct Confirming {
    pub(super) confirmer: Mutex<Confirmer>,
    pub(super) line: Arc<LineState>,
    /// For changes of the slot. The partition tells its own changes.
    bell: Notify,
}

/// How the connection of one task fares.
#[derive(Default)]
pub struct LineState(Mutex<Heard>);

#[derive(Default)]
enum Heard {
    #[default]
    Nothing,
    AnswerAt(i64),
    Refusal(String),
}

impl Confirming {
    pub fn new(source_epoch: LeaderEpoch, line: Arc<LineState>) -> Confirming {
        Confirming { confirmer: Mutex::new(Confirmer::new(source_epoch)), line, bell: Notify::new() }
    }

    /// The fetcher calls this before it appends. So only the first check needs the bell.
    pub fn checked(&self, up_to: Offset) {
        let mut confirmer = self.confirmer.lock();
        if !confirmer.is_checked() {
            self.ring();
        }
        confirmer.checked(up_to);
    }

    pub fn ring(&self) {
        self.bell.notify_one();
    }
}

impl LineState {
    pub fn is_overdue(&self, now_ms: i64) -> bool {
        match *self.0.lock() {
            Heard::AnswerAt(at_ms) => now_ms - at_ms > OVERDUE_MS,
            Heard::Nothing => true,
            Heard::Refusal(_) => false,
        }
    }

    pub(super) fn trouble(&self, now_ms: i64) -> Option<LeaderTrouble> {
        match &*self.0.lock() {
            Heard::AnswerAt(at_ms) if now_ms - at_ms <= SILENT_MS => None,
            Heard::Refusal(why) => Some(LeaderTrouble::Refused(why.clone())),
            Heard::AnswerAt(_) | Heard::Nothing => Some(LeaderTrouble::Silent),
        }
    }
}

pub struct ConfirmTask {
    pub broker: BrokerId,
    /// `host:port` of the source's broker.
    pub address: String,
    pub client_id: String,
    pub client: Arc<SourceClient>,
    pub clock: Arc<dyn Clock>,
    pub images: watch::Receiver<Arc<MetadataImage>>,
    pub line: Arc<LineState>,
    pub added: mpsc::UnboundedReceiver<Arc<FetchSlot>>,
}

type Slots = HashMap<TopicIdPartition, Arc<FetchSlot>>;

/// What belongs to one connection.
#[derive(Default)]
struct Talk {
    due: BTreeSet<TopicIdPartition>,
    repeats: Timers<TopicIdPartition>,
    under_way: VecDeque<Vec<(Arc<FetchSlot>, Sent)>>,
    /// When the connection has been idle for too long.
    idle_at_ms: i64,
    request_id: Option<i64>,
    /// The source has asked for a roll, which the next request then carries.
    wants_roll: bool,
    roll: Vec<RollOfTopic>,
}

impl ConfirmTask {
    /// Runs until it has no partitions left and no one can add any.
    pub async fn run(mut self) {
        let (mut slots, mut pauses) = (Slots::new(), Pauses::between(FIRST_PAUSE, LONGEST_PAUSE));
        loop {
            while let Ok(slot) = self.added.try_recv() {
                slots.insert(slot.id, slot);
            }
            slots.retain(|_, slot| slot.is_open());
            if slots.is_empty() {
                let Some(slot) = self.added.recv().await else { return };
                slots.insert(slot.id, slot);
            }
            let ended = catch_panic(self.serve(&mut slots)).await;
            let heard = match ended.unwrap_or_else(|panic| Err(SourceFailure::CouldNotAsk(panic))) {
                Ok(heard) => heard,
                Err(SourceFailure::Failed(reason)) => Heard::Refusal(reason.to_string()),
                Err(why) => {
                    debug!(mirror = %self.client.mirror, source = self.address, %why, "cannot confirm copies");
                    Heard::Nothing
                }
            };
            let has_answered =
                matches!(std::mem::replace(&mut *self.line.0.lock(), heard), Heard::AnswerAt(_));
            if has_answered {
                pauses.reset();
            }
            for confirming in slots.values().filter_map(|slot| slot.confirming.as_ref()) {
                confirming.confirmer.lock().lost();
            }
            pauses.wait().await;
        }
    }

    /// One connection, until it fails or no partition needs it.
    async fn serve(&mut self, slots: &mut Slots) -> Result<Heard, SourceFailure> {
        let mut connection =
            self.client.open_watched(&self.address, &self.client_id, LARGEST_ANSWER_BYTES).await?;
        let Some(version) = connection.version_of(ApiKey::ConfirmCopies) else {
            return Ok(Heard::Refusal(format!("{} does not serve ConfirmCopies", self.address)));
        };
        let (requests, to_send) = mpsc::unbounded_channel();
        let (received, mut answers) = mpsc::unbounded_channel();
        let mut calls = connection.call_each(to_send, received, ANSWER_TIMEOUT);
        let (tell, mut changes) = mpsc::unbounded_channel();
        let mut watches = FuturesUnordered::new();
        for slot in slots.values() {
            watches.push(tell_changes(slot.clone(), tell.clone()));
        }
        let (mut talk, mut rolls) = (Talk::default(), FuturesUnordered::new());
        while !slots.is_empty() {
            let wakes_at_ms = talk.repeats.next_ms().map_or(talk.idle_at_ms, |at| at.min(talk.idle_at_ms));
            let wakes_at = self.clock.instant_at(wakes_at_ms);
            tokio::select! {
                biased;
                ended = &mut calls => {
                    return ended.map(|()| Heard::Nothing).map_err(|error| SourceFailure::CouldNotAsk(error.0));
                }
                Some(answer) = answers.recv() => self.take_answer(&mut talk, answer)?,
                added = self.added.recv() => {
                    let Some(slot) = added else { break };
                    watches.push(tell_changes(slot.clone(), tell.clone()));
                    slots.insert(slot.id, slot);
                }
                Ok(()) = self.images.changed() => {
                    let requests = &self.images.borrow().synchronous.requests;
                    let request_id = requests.get(&self.client.mirror).map(|request| request.id);
                    if std::mem::replace(&mut talk.request_id, request_id) != request_id {
                        talk.due.extend(slots.keys());
                    }
                }
                Some(()) = watches.next() => {}
                Some(roll) = rolls.next() => talk.roll = roll,
                Some(id) = changes.recv() => {
                    talk.due.insert(id);
                }
                () = sleep_until(wakes_at.into()) => {}
            }
            talk.due.extend(std::iter::from_fn(|| changes.try_recv().ok()));
            if std::mem::take(&mut talk.wants_roll) && rolls.is_empty() {
                rolls.push(self.roll(slots));
            }
            fault::point("mirror.confirm", &self.client.mirror).await;
            if let Some(request) = self.next_request(&mut talk, slots) {
                // If the calls have ended, the next turn tells why.
                let _ = requests.send((Request::ConfirmCopies(request), version));
            }
        }
        Ok(Heard::Nothing)
    }

    /// The partitions whose next record this leader could confirm. That takes each in-sync replica, so it asks their
    /// brokers whether they run: without a quorum, nobody would take a dead one out of the ISR.
    fn roll(&self, slots: &Slots) -> BoxFuture<'static, Vec<RollOfTopic>> {
        let (image, broker) = (self.images.borrow().clone(), self.broker);
        let able = Vec::from_iter(slots.values().filter_map(|slot| {
            let (topic, it) = (image.topic_by_id(slot.id.topic_id)?, &image.partition(slot.id)?.registration);
            let needed =
                image.min_isr_in_force(&topic.name, image.configured_min_isr(&topic.name).unwrap_or(1));
            let is_able = seen(&image, broker, slot).request_id.is_some()
                && slot.confirming.as_ref()?.confirmer.lock().is_checked()
                && it.isr.len() >= needed.min(it.replicas.len())
                && slot.log().no_room().is_none();
            is_able.then(|| (slot.id, it.isr.to_vec()))
        }));
        let peers = self.client.copies().map(|copies| copies.peers.clone());
        Box::pin(async move {
            sleep(ROLL_PAUSE).await;
            let mut asked = Vec::new();
            for other in
                BTreeSet::from_iter(able.iter().flat_map(|(_, isr)| isr.clone()).filter(|it| *it != broker))
            {
                let peers = peers.clone();
                asked.push(async move { peers?.answers(other, ROLL_PATIENCE).await.then_some(other) });
            }
            let running = BTreeSet::from_iter(join_all(asked).await.into_iter().flatten().chain([broker]));
            let mut roll = BTreeMap::<_, Vec<i32>>::new();
            for (id, _) in able.iter().filter(|(_, isr)| isr.iter().all(|member| running.contains(member))) {
                roll.entry(id.topic_id.0).or_default().push(id.partition);
            }
            roll.into_iter().map(|(topic_id, partitions)| RollOfTopic { topic_id, partitions }).collect()
        })
    }

    fn next_request(&self, talk: &mut Talk, slots: &mut Slots) -> Option<ConfirmCopiesRequest> {
        let now_ms = self.clock.steady_ms();
        talk.due.extend(std::iter::from_fn(|| talk.repeats.pop_due(now_ms)));
        let is_idle = now_ms >= talk.idle_at_ms;
        if talk.under_way.len() >= MOST_UNDER_WAY {
            talk.idle_at_ms = now_ms + IDLE_MS;
            return None;
        }
        // Before any offset is read.
        let image = self.images.borrow().clone();
        let mut all = Vec::new();
        for id in std::mem::take(&mut talk.due) {
            let Some(slot) = slots.get(&id).filter(|slot| slot.is_open()) else {
                slots.remove(&id);
                continue;
            };
            let seen = seen(&image, self.broker, slot);
            let sent = slot.confirming.as_ref().and_then(|one| one.confirmer.lock().next(seen, now_ms));
            all.extend(sent.map(|sent| (slot.clone(), sent)));
        }
        if all.is_empty() && !is_idle && talk.roll.is_empty() {
            return None;
        }
        let partitions = all.iter().map(|(slot, sent)| CopiedPartition {
            topic_id: slot.id.topic_id.0,
            partition_index: slot.id.partition,
            leader_epoch: sent.source_epoch.0,
            high_watermark: sent.high_watermark.0,
        });
        let request = ConfirmCopiesRequest {
            copy_cluster_id: StrBytes::from_string(self.client.identity().own_cluster_id.clone()),
            mirror_name: StrBytes::from_string(self.client.mirror.to_string()),
            // One image has one request of the mirror.
            request_id: all.first().map_or(-1, |(_, sent)| sent.request_id),
            partitions: partitions.collect(),
            question: None,
            gives_roll: true,
            roll: std::mem::take(&mut talk.roll),
        };
        talk.under_way.push_back(all);
        talk.idle_at_ms = now_ms + IDLE_MS;
        Some(request)
    }

    fn take_answer(&self, talk: &mut Talk, answer: Response) -> Result<(), SourceFailure> {
        let (Response::ConfirmCopies(mut answer), Some(all)) = (answer, talk.under_way.pop_front()) else {
            return Err(unexpected("ConfirmCopies"));
        };
        if answer.error_code != 0 {
            let refusal = ConfirmedPartition { error_code: answer.error_code, ..Default::default() };
            answer.partitions = vec![refusal; all.len()];
        }
        if answer.partitions.len() != all.len() {
            return Err(SourceFailure::CouldNotAsk("ConfirmCopies answers for other partitions".to_owned()));
        }
        let now_ms = self.clock.steady_ms();
        *self.line.0.lock() = Heard::AnswerAt(now_ms);
        talk.wants_roll |= answer.wants_roll;
        for ((slot, sent), told) in all.into_iter().zip(&answer.partitions) {
            let Some(confirming) = slot.confirming.as_ref().filter(|_| slot.is_open()) else { continue };
            let mut confirmer = confirming.confirmer.lock();
            confirmer.answered(sent, told, now_ms);
            if let Some(at_ms) = confirmer.repeats_at_ms() {
                talk.repeats.set(slot.id, at_ms);
            }
        }
        Ok(())
    }
}

/// The image, the replica and the fetcher each learn of a new epoch in their own time. An offset counts only if all
/// three mean one leadership. The fetcher comes last, and then rings.
fn seen(image: &MetadataImage, broker: BrokerId, slot: &FetchSlot) -> Seen {
    let status = slot.log().status();
    let in_image = image.partition(slot.id).map(|partition| partition.registration.leader_epoch);
    let leads = status.is_leader
        && in_image == Some(status.leader_epoch)
        && slot.leader_epoch() == status.leader_epoch;
    let request_id = request_in_force(image, broker, slot.id, slot.token.association);
    Seen { request_id: request_id.filter(|_| leads && slot.is_open()), high_watermark: status.high_watermark }
}

/// Names the partition once at the beginning, after each change, and when its slot has closed.
fn tell_changes(
    slot: Arc<FetchSlot>,
    tell: mpsc::UnboundedSender<TopicIdPartition>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Some(confirming) = &slot.confirming else { return };
        loop {
            let (changed, is_open) = (slot.log().changed(), slot.is_open());
            if tell.send(slot.id).is_err() || !is_open {
                return;
            }
            tokio::select! {
                () = changed => {}
                () = confirming.bell.notified() => {}
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use broker_replica::testing::{id, topic_id};
    use common::metadata::record::MetadataRecord;
    use common::metadata::synchronous::SyncRequest;

    use super::*;
    use crate::lag::Lag;
    use crate::state::Token;
    use crate::testing::{Cluster, FakePartition};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn only_the_present_leader_of_a_copy_confirms_and_never_after_a_failover() {
        let cluster = Cluster::start(2, 1).await;
        cluster.create_topic(1);
        cluster.add_to_mirror();
        let image = cluster.image();
        let of = image.topic_by_id(topic_id()).and_then(|topic| topic.mirror.clone()).unwrap();
        let epoch = image.partition(id(0)).unwrap().registration.leader_epoch;
        let log = FakePartition::new(epoch.0);
        let token = Token { leadership: epoch, association: of.association, step: 1 };
        let (lag, events) = (Arc::new(Lag::since(0)), Arc::new(|_, _| {}));
        let slot = FetchSlot::new(
            id(0),
            "t".into(),
            token,
            epoch,
            epoch,
            false,
            false,
            None,
            log.clone(),
            lag,
            events,
        );
        let request_at = |broker| seen(&cluster.image(), BrokerId(broker), &slot).request_id;
        assert_eq!(request_at(1), None, "the mirror is not synchronous");

        let request =
            SyncRequest { id: 7, topics: [(topic_id(), of.association)].into(), ..Default::default() };
        let request = Some(Arc::new(request));
        cluster.commit(vec![MetadataRecord::SyncRequest { mirror: of.mirror.clone(), request }]);
        assert_eq!((request_at(1), request_at(2)), (Some(7), None));

        slot.append_under(epoch.next());
        assert_eq!(request_at(1), None, "the fetcher is of another leadership");
        log.state.lock().leader_epoch += 1;
        assert_eq!(request_at(1), None, "the image is of another leadership");
        log.state.lock().leader_epoch -= 1;
        slot.append_under(epoch);
        assert_eq!(request_at(1), Some(7));

        cluster.remove_from_mirror();
        assert_eq!(request_at(1), None);
    }
}
