//! Where the push of a partition begins, here and at Kafka. Nothing is changed on either side.

use std::ops::Range;
use std::sync::Arc;

use broker_log::patiently_blocking;
use broker_replica::Partition;
use common::ids::*;
use common::metadata::image::TopicImage;
use kagami_mirror::reason::{ReasonCode, Refusal};
use protocol::mirror::push_state::{PushRecord, Stretch};

use super::read::{Kafka, Log, blocking};
use super::sighting::{Confirmed, Sighting, cut_map};
use super::{not_answered, not_known, refusal};
use crate::source::comparing::Compared;
use crate::state::SourceBounds;

/// By what the steps back to the last pushed batch grow.
const STEP_GROWTH: i64 = 32;
/// A map of this length may have dropped stretches.
const FULL_MAP: usize = 1_000;

/// A partition that this broker leads, and what is recorded of it.
#[derive(Clone)]
pub struct Here {
    pub topic: Arc<TopicImage>,
    pub partition: Arc<Partition>,
    /// Up to this offset both logs were equal once.
    pub released: i64,
    /// `None`: no push has begun.
    pub producer_id: Option<i64>,
    /// The topic at Kafka for which that push has begun.
    pub kafka_topic_id: Option<TopicId>,
    pub earlier: Option<PushRecord>,
    pub repair_epoch: i16,
    pub force: bool,
}

#[derive(Clone, Debug)]
pub struct Position {
    pub shared: i64,
    /// The first offset here that Kafka lacks.
    pub lacking: i64,
    /// Above `lacking`, if retention here has deleted offsets.
    pub first: i64,
    /// What Kafka lets consumers read.
    pub there: Range<i64>,
    pub tail_from: i64,
    /// Offsets that Kafka has had, and has lost.
    pub lost: i64,
    /// The map of what earlier pushes have left at Kafka.
    pub kept: Vec<Stretch>,
    /// Set if Kafka has nothing but the earlier push behind the earlier tail.
    pub earlier_shift: Option<i64>,
    /// The tail begins at the shared offset, so transactions can reach into it.
    pub is_first_push: bool,
    /// Kafka has lost pushed records, and maybe the repairs before them.
    pub has_lost_push: bool,
    pub sighting: Sighting,
}

impl Position {
    pub fn has_foreign_records(&self) -> bool {
        self.sighting.first_foreign.is_some()
    }
}

impl Here {
    pub fn is_same_topic(&self, kafka: Kafka<'_>) -> bool {
        kafka.place.topic_id.is_zero() || kafka.place.topic_id == self.topic.id
    }

    pub fn stable_end(&self) -> i64 {
        self.partition.status().last_stable_offset.0
    }

    fn position(&self, shared: i64, lacking: i64, there: Range<i64>, sighting: Sighting) -> Position {
        Position {
            shared,
            lacking,
            first: lacking.max(self.partition.log_range().log_start.0),
            tail_from: sighting.first_foreign.unwrap_or(there.end),
            there,
            lost: 0,
            kept: Vec::new(),
            earlier_shift: None,
            is_first_push: false,
            has_lost_push: false,
            sighting,
        }
    }

    /// For a partition that Kafka lacks.
    pub fn before_creation(&self) -> Position {
        self.position(0, 0, 0..0, Sighting::new(self.producer_id, self.repair_epoch))
    }

    pub async fn find(&self, kafka: Kafka<'_>, there: Range<i64>) -> Result<Position, Refusal> {
        let resumed = match &self.earlier {
            Some(earlier) => self.behind_push(kafka, there.clone(), earlier).await?,
            None => None,
        };
        let position = match resumed {
            Some(position) => position,
            None => self.behind_shared(kafka, there).await?,
        };
        if position.sighting.highest_epoch > Some(self.repair_epoch) {
            return Err(not_known("Kafka has batches of the push that its stored state does not explain"));
        }
        Ok(position)
    }

    async fn behind_shared(&self, kafka: Kafka<'_>, there: Range<i64>) -> Result<Position, Refusal> {
        let is_same = self.is_same_topic(kafka);
        let shared = if is_same { self.shared_offset(kafka, there.clone()).await? } else { 0 };
        let tail_from = shared.max(there.start).min(there.end);
        let may_have_records = is_same || self.kafka_topic_id == Some(kafka.place.topic_id);
        let sighting = match &self.earlier {
            Some(earlier) => Sighting::after(earlier, self.repair_epoch),
            None => Sighting::new(self.producer_id, self.repair_epoch),
        };
        let mut sighting = walk(kafka, tail_from..there.end, sighting, !may_have_records).await?;
        if let Some(offset) = sighting.first_foreign.filter(|_| !may_have_records) {
            let detail = format!(
                "the topic at Kafka has the id {}, and records from offset {offset} on. Delete that topic at Kafka, \
                 or leave the topic out with --topic",
                kafka.place.topic_id
            );
            return Err(refusal(ReasonCode::TopicIdMismatch, detail));
        }
        // Retention at Kafka has deleted the beginning of the tail, maybe with tombstones.
        sighting.is_thinned |= is_same && there.start > shared;
        Ok(Position {
            tail_from,
            lost: if is_same { (self.released - shared).max(0) } else { 0 },
            is_first_push: is_same,
            ..self.position(shared, shared, there, sighting)
        })
    }

    async fn shared_offset(&self, kafka: Kafka<'_>, there: Range<i64>) -> Result<i64, Refusal> {
        let (local, place) = (self.partition.log_range(), kafka.place);
        if local.log_end.0 == 0 || there.end == 0 {
            return Ok(0);
        }
        let logs = Compared {
            client: kafka.client,
            address: &place.address,
            at: &place.at,
            topic_id: place.topic_id,
            local: &*self.partition,
            ahead: None,
        };
        let bounds = SourceBounds { log_start: Offset(there.start), log_end: Offset(there.end) };
        let begin = Offset(self.released.min(local.log_end.0).min(there.end));
        match logs.shared_end(bounds, begin, false).await.map_err(not_answered)? {
            Some(shared) => Ok(shared.0),
            None if self.force => Ok(there.start.max(local.log_start.0).min(begin.0)),
            None => {
                let detail = format!(
                    "both logs were equal up to offset {begin}, and now share no batch. With --force, all \
                     records at Kafka count as records that were never copied"
                );
                Err(refusal(ReasonCode::SourceDiffers, detail))
            }
        }
    }

    /// `None`: Kafka has no pushed record, so only a comparison tells what both logs share.
    pub async fn behind_push(
        &self,
        kafka: Kafka<'_>,
        there: Range<i64>,
        earlier: &PushRecord,
    ) -> Result<Option<Position>, Refusal> {
        let window = &earlier.window;
        let sighting = Sighting::after(earlier, self.repair_epoch);
        let sighting = walk(kafka, window.kafka_end.max(there.start)..there.end, sighting, false).await?;
        if sighting.behind == window.from {
            let Some(first) = earlier.map.iter().find(|stretch| stretch.from < stretch.to) else {
                return Ok(None);
            };
            let pushed_from = first.from + first.shift;
            let below = pushed_from.max(there.start)..window.kafka_end.min(there.end);
            let confirmed = walk_back(kafka, below, earlier).await?;
            if there.end < window.kafka_end || confirmed.is_overwritten {
                let is_unseen = confirmed.last_pushed.is_none() && there.start > pushed_from;
                if is_unseen || confirmed.has_unmapped && earlier.map.len() >= FULL_MAP {
                    let detail = "its log does not show which of them are left. Delete the topic at Kafka, \
                                  and repeat the failback to push all of it";
                    return Err(refusal(ReasonCode::PushLost, detail));
                }
                let Some((kafka_end, lacking)) = confirmed.last_pushed else { return Ok(None) };
                // A batch of the window can be on its way, and a Kafka that has lost its producer would append it.
                let rest =
                    walk(kafka, kafka_end..there.end, Sighting::after(earlier, self.repair_epoch), false);
                let rest = rest.await?;
                return Ok(Some(Position {
                    lost: window.from - lacking,
                    kept: cut_map(&earlier.map, lacking),
                    has_lost_push: true,
                    ..self.position(earlier.shared_offset, lacking, there, rest)
                }));
            }
        }
        let is_clean = sighting.first_foreign.is_none() && sighting.next_repair_sequence.is_none();
        Ok(Some(Position {
            kept: sighting.map.clone(),
            earlier_shift: is_clean.then_some(earlier.shift),
            ..self.position(earlier.shared_offset, sighting.behind, there, sighting)
        }))
    }

    /// The first offset of a transaction across the shared offset that is aborted here. Kafka may have committed it.
    pub async fn aborted_across(&self, shared: i64) -> Result<Option<i64>, Refusal> {
        let log = self.partition.shared_log();
        blocking(move || {
            let read = || {
                let log = log.read();
                log.aborted_transactions(Offset(shared).max(log.log_start_offset()), Offset(shared))
            };
            let aborted = patiently_blocking(&|| false, read).map_err(|error| error.to_string())?;
            Ok(aborted.iter().map(|one| one.first_offset.0).min())
        })
        .await
    }

    /// No push brings back records below the shared offset that Kafka has aborted.
    pub async fn check_transactions(&self, kafka: Kafka<'_>, position: &Position) -> Result<(), Refusal> {
        let shared = position.shared;
        if !position.is_first_push || !position.there.contains(&shared) {
            return Ok(());
        }
        let Some(tail) = Log::DecidedAt(kafka).next(&mut (shared..position.there.end)).await? else {
            return Ok(());
        };
        let across = Vec::from_iter(tail.aborted.into_iter().filter(|aborted| aborted.first_offset < shared));
        let Some(oldest) = across.first() else { return Ok(()) };
        let (log, mut rest) = (self.partition.shared_log(), oldest.first_offset.max(0)..shared);
        while let Some(chunk) = Log::Here(&log).next(&mut rest).await? {
            for header in chunk.committed().iter().map(|batch| batch.header) {
                let is_aborted_there = across.iter().any(|aborted| {
                    aborted.producer_id == header.producer_id && aborted.first_offset <= header.base_offset
                });
                if is_aborted_there && header.is_transactional() && header.records_count > 0 {
                    let detail = format!(
                        "the transaction of producer {} at offset {}. Delete the topic at Kafka, and \
                         repeat the failback to push all of it",
                        header.producer_id, header.base_offset
                    );
                    return Err(refusal(ReasonCode::TransactionDiffers, detail));
                }
            }
        }
        Ok(())
    }
}

pub async fn walk(
    kafka: Kafka<'_>,
    mut rest: Range<i64>,
    mut sighting: Sighting,
    stops_at_foreign: bool,
) -> Result<Sighting, Refusal> {
    while let Some(chunk) = Log::AllAt(kafka).next(&mut rest).await? {
        sighting.is_thinned |= chunk.is_thinned();
        chunk.batches().for_each(|batch| sighting.take(&batch.header));
        if stops_at_foreign && sighting.first_foreign.is_some() {
            break;
        }
    }
    Ok(sighting)
}

/// Reads ever more of the end of `offsets`, until a pushed batch is among them.
async fn walk_back(
    kafka: Kafka<'_>,
    offsets: Range<i64>,
    earlier: &PushRecord,
) -> Result<Confirmed, Refusal> {
    let mut step: i64 = 1;
    loop {
        let from = offsets.end.saturating_sub(step).max(offsets.start);
        let (mut confirmed, mut rest) = (Confirmed::new(earlier), from..offsets.end);
        while let Some(chunk) = Log::AllAt(kafka).next(&mut rest).await? {
            chunk.batches().for_each(|batch| confirmed.take(&batch.header));
        }
        if confirmed.last_pushed.is_some() || from == offsets.start {
            return Ok(confirmed);
        }
        step = step.saturating_mul(STEP_GROWTH);
    }
}
