//! Prepares a partition's push: finds where it begins, saves Kafka's tail to a file, and appends the repairs. Each
//! attempt begins by reading Kafka's log, so any leader can go on after a crash.

use std::sync::Arc;

use common::ids::*;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::pushes::TopicPush;
use common::process::fault;
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::mirror::operations::{PushStart, Repair};
use protocol::mirror::push_state::{PushRecord, Stretch};
use tokio::sync::Semaphore;
use tracing::warn;

use super::chunk::Placed;
use super::group_offsets;
use super::keys::{Repairs, Waiting};
use super::position::{Here, Position};
use super::read::{Bound, Kafka, Log, Place};
use super::repair::{self, Picking};
use super::sighting::repair_epoch;
use super::write::{self, Packer, Writer};
use super::{age, complete, later, not_answered, not_known, refusal};
use crate::context::MirrorDeps;
use crate::source::SourceClient;

static TURNS: Semaphore = Semaphore::const_new(16);
/// A round finds more to repair only if another leader has written repairs at the same time.
const MOST_ROUNDS: usize = 3;

pub struct Preparing<'a> {
    pub deps: &'a MirrorDeps,
    pub client: &'a SourceClient,
    pub id: TopicIdPartition,
    pub push: &'a TopicPush,
    /// The record of an earlier start.
    pub earlier: Option<&'a PushRecord>,
}

/// Where the first window begins, with sequence 0.
#[derive(Clone, Debug, PartialEq)]
pub struct Prepared {
    pub shared: Offset,
    pub first: Offset,
    /// After the repairs.
    pub kafka_end: Offset,
    /// Pads keep the records at this shift. It is the earlier shift if Kafka has no new tail.
    pub shift: i64,
    pub epoch: i16,
    /// The map of the offsets below `first`.
    pub kept: Vec<Stretch>,
    /// No record that waits was written earlier. `None`: not known, or the topic is not compacted.
    pub written_since_ms: Option<i64>,
    /// Kafka needs none of the tombstones that were in this log when the preparation began.
    pub needs_no_old_tombstone: bool,
    /// No tombstone that Kafka needs can leave this log within `delete.retention.ms` after the preparation began.
    pub is_safe_here: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotPrepared {
    Later(String),
    /// Kafka is not as the failback has found it.
    Failed(Reason),
}

pub async fn prepare(preparing: Preparing<'_>) -> Result<Prepared, NotPrepared> {
    let _turn = TURNS.acquire().await;
    Box::pin(preparing.run()).await.map_err(|refusal| match refusal.may_pass() {
        true => NotPrepared::Later(refusal.reason.to_string()),
        false => NotPrepared::Failed(refusal.reason),
    })
}

impl Preparing<'_> {
    async fn run(&self) -> Result<Prepared, Refusal> {
        let start = self.push.start_of(self.id.partition);
        let here = self.here(&start)?;
        let place = self.place(&here.topic.name).await?;
        let (kafka, producer) =
            (Kafka { client: self.client, place: &place }, (self.push.producer_id, here.repair_epoch));
        let mut position = checked_position(kafka, &here, &start).await?;
        if position.sighting.needs_fence() {
            let padded = Writer::open(kafka).await?.pad(producer).await;
            // Without the right, the first window shuts the old epoch out, and fails if a batch has come before it.
            let may_lack_right = |refusal: &Refusal| {
                !self.push.padding && refusal.reason.code == ReasonCode::KafkaRightMissing
            };
            padded.or_else(|refusal| if may_lack_right(&refusal) { Ok(()) } else { Err(refusal) })?;
            position = checked_position(kafka, &here, &start).await?;
        }
        if position.has_foreign_records() {
            let tail = position.tail_from..start.kafka_end.min(position.there.end);
            let root = self.deps.salvage.directory();
            self.require_saved(write::save_tail(root, kafka, tail.clone()).await)?;
            // After an earlier start behind the same tail, Kafka has the pushed offsets.
            let has_pushed = here.earlier.as_ref().is_some_and(|it| {
                it.push_id == start.id || it.map.iter().any(|one| one.from + one.shift >= tail.end)
            });
            let (image, partition) = (self.deps.metadata.image(), (&*here.topic.name, self.id));
            if !has_pushed
                && let Some(table) =
                    Box::pin(group_offsets::table(self.client, &image, partition, start.id)).await?
            {
                self.require_saved(write::save_group_offsets(root, kafka, tail.start, table).await)?;
            }
        }
        let scope = wider(repair::needed(kafka, &here, &position).await?, start.repair);
        let written_since_ms = match here.partition.cleaning().0.compact || scope == Repair::AllKeys {
            true => age::written_since_ms(&self.deps.states, &here, &position).await?,
            false => None,
        };
        // The same for all rounds, or running writers would add tombstones to each.
        let waiting = age::waiting(&here, &position, written_since_ms, self.deps.clock.now_ms());
        for _ in 0..=MOST_ROUNDS {
            let waiting = Waiting { from: position.first, ..waiting };
            let repairs = repair::find(kafka, &here, &position, scope, waiting).await?;
            if repairs.count() == 0 {
                let needs_no_old_tombstone =
                    position.there.end == 0 || scope == Repair::AllKeys && waiting.kept_until_ms.is_none();
                return Ok(Prepared {
                    written_since_ms,
                    needs_no_old_tombstone,
                    // Without `AllKeys`, this replica's cleaner has not reached the records that wait.
                    is_safe_here: needs_no_old_tombstone || scope != Repair::AllKeys,
                    ..prepared(position, here.repair_epoch)
                });
            }
            if scope != start.repair {
                let detail =
                    "log compaction has run since the preview, so other keys can differ. Repeat the failback";
                return Err(refusal(ReasonCode::RepairRefused, detail));
            }
            complete::require(&self.deps.states, &here, kafka, position.there.start).await?;
            Box::pin(self.append(kafka, &here, &position, &repairs)).await?;
            position = checked_position(kafka, &here, &start).await?;
        }
        Err(refusal(ReasonCode::RepairRefused, "keys still differ after their repair"))
    }

    /// A failback runs until all its partitions push, so the image has its consent for that long.
    fn require_saved(&self, saved: Result<(), Refusal>) -> Result<(), Refusal> {
        let Err(refusal) = saved else { return Ok(()) };
        let gives_up = |failback: &Arc<MirrorOperation>| {
            (failback.kind, failback.progress.step) == (Kind::FailbackToKafka, Step::Starting)
                && failback.consent.no_salvage
                && failback.topics.iter().any(|topic| topic.topic_id == self.id.topic_id.0)
        };
        let image = self.deps.metadata.image();
        if refusal.reason.code != ReasonCode::LocalStorage || !image.operations.running().any(gives_up) {
            return Err(refusal);
        }
        let (topic_id, partition) = (self.id.topic_id, self.id.partition);
        warn!(%topic_id, partition, why = %refusal.reason, "the push begins without a salvage file");
        Ok(())
    }

    fn here(&self, start: &PushStart) -> Result<Here, Refusal> {
        let image = self.deps.metadata.image();
        let found = image.topic_by_id(self.id.topic_id).zip(self.deps.replicas.partition(self.id));
        let (topic, partition) = found.ok_or_else(|| not_known("its log is not open in Kagami"))?;
        let earlier = self.earlier.filter(|earlier| earlier.producer_id == self.push.producer_id);
        Ok(Here {
            topic: topic.clone(),
            partition,
            released: start.shared_offset,
            producer_id: Some(self.push.producer_id),
            kafka_topic_id: Some(TopicId(self.push.kafka_topic_id)),
            repair_epoch: repair_epoch(earlier).max(start.producer_epoch),
            earlier: earlier.cloned(),
            force: self.push.force,
        })
    }

    async fn place(&self, topic: &Arc<str>) -> Result<Place, Refusal> {
        let metadata = self.client.metadata(Some(std::slice::from_ref(topic))).await.map_err(not_answered)?;
        let place = Place::of(&metadata, topic, self.id.partition)?;
        let place = place.ok_or_else(|| not_known("Kafka does not have the partition yet"))?;
        let recorded = TopicId(self.push.kafka_topic_id);
        if recorded != place.topic_id && !recorded.is_zero() && !place.topic_id.is_zero() {
            let detail = format!("it is {} at Kafka, and the failback has seen {recorded}", place.topic_id);
            return Err(refusal(ReasonCode::TopicIdMismatch, detail));
        }
        Ok(place)
    }

    async fn append(
        &self,
        kafka: Kafka<'_>,
        here: &Here,
        position: &Position,
        repairs: &Repairs,
    ) -> Result<(), Refusal> {
        let end = position.there.end;
        self.require_saved(
            write::save_deleted(self.deps.salvage.directory(), kafka, &repairs.tombstones, end).await,
        )?;
        let (log, now_ms) = (here.partition.shared_log(), self.deps.clock.now_ms());
        let mut packer = Packer::new(
            (self.push.producer_id, here.repair_epoch),
            position.sighting.next_repair_sequence.unwrap_or(0),
            here.partition.cleaning().0.max_message_bytes as usize,
        );
        let mut writer = Writer::open(kafka).await?;
        let mut copies = Picking::new(Log::Here(&log), &repairs.copies, here.stable_end());
        while copies.next_batch(&mut |placed: Placed<'_>| packer.copy(&placed)).await? {
            writer.append(packer.take_full()).await?;
        }
        packer.close();
        writer.append(packer.take_full()).await?;
        fault::point("mirror.push.repair", self.id).await;
        let mut deleted = Picking::new(Log::AllAt(kafka), &repairs.tombstones, end);
        while deleted.next_batch(&mut |placed: Placed<'_>| packer.delete(placed.record.key, now_ms)).await? {
            writer.append(packer.take_full()).await?;
        }
        packer.close();
        writer.append(packer.take_full()).await
    }
}

fn wider(one: Repair, other: Repair) -> Repair {
    if other == Repair::AllKeys || one == Repair::Nothing { other } else { one }
}

async fn checked_position(kafka: Kafka<'_>, here: &Here, start: &PushStart) -> Result<Position, Refusal> {
    let there = kafka.bound(Bound::LogStart).await?..kafka.bound(Bound::HighWatermark).await?;
    if kafka.bound(Bound::LogEnd).await? != there.end {
        return Err(later(ReasonCode::NotKnown, "Kafka's replicas do not have its whole log yet"));
    }
    let position = Box::pin(here.find(kafka, there)).await?;
    if let Some(offset) = position.sighting.last_foreign.filter(|offset| *offset >= start.kafka_end) {
        return Err(refusal(ReasonCode::PushStray, format!("at offset {offset}. Repeat the failback")));
    }
    if position.shared < start.shared_offset || position.first < start.first_offset {
        return Err(refusal(
            ReasonCode::PushLost,
            "its log has changed since the preview. Repeat the failback",
        ));
    }
    Ok(position)
}

fn prepared(position: Position, repair_epoch: i16) -> Prepared {
    let Position { shared, lacking, first, there, mut kept, earlier_shift, .. } = position;
    if lacking < first {
        // A group at an expired offset goes on at the first record that is left.
        kept.push(Stretch { from: lacking, to: lacking, shift: there.end - lacking });
    }
    Prepared {
        shared: Offset(shared),
        first: Offset(first),
        kafka_end: Offset(there.end),
        shift: earlier_shift.filter(|_| lacking == first).unwrap_or(there.end - first),
        epoch: repair_epoch.saturating_add(1),
        kept,
        written_since_ms: None,
        needs_no_old_tombstone: false,
        is_safe_here: false,
    }
}
