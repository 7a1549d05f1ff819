//! Produces one partition of the backup to Kafka. It carries out the actions of the push's state machine, reads the
//! records from the bucket, and keeps the progress in a file.

use std::collections::VecDeque;
use std::time::Duration;

use broker_mirroring::to_kafka::push::held::Held;
use broker_mirroring::to_kafka::push::{
    Action, Event, Load, LocalRead, Prepared, Push, Step, Terms, Wait, Want,
};
use cli_support::failure::Failure;
use common::ids::LeaderEpoch;
use common::process::fault;
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::ErrorCode;
use protocol::mirror::push_state::{PushRecord, StoredPush};
use tokio::time::{Instant, sleep};

use super::account::partition_name;
use super::backup::{PAD_BYTES, SavedPartition};
use super::fillers::{self, FILLER_EPOCH};
use super::kafka::{Place, lasting_refusal, passing};
use super::meter::Meter;
use super::offsets;
use super::records::Records;
use super::steps::Steps;
use super::topic_run::TopicRun;

const AFTER_FOREIGN_WRITE: &str = "Stop that producer, and save its records if you need them";

pub fn foreign_write(offset: i64) -> String {
    format!("another producer has written at Kafka, at offset {offset}. {AFTER_FOREIGN_WRITE}")
}

/// One partition in one pass.
pub struct Partition<'a> {
    pub steps: &'a Steps<'a>,
    pub topic: &'a TopicRun<'a>,
    pub meter: &'a Meter,
    pub place: Place<'a>,
    pub log: &'a SavedPartition,
}

impl<'a> Partition<'a> {
    pub fn name(&self) -> String {
        partition_name(self.place.topic, self.place.partition)
    }

    pub fn keeps_offsets(&self) -> bool {
        self.topic.planned.saved.keeps_offsets
    }

    pub fn fillers_and_pads(&self) -> (i64, i64) {
        if self.keeps_offsets() {
            offsets::fillers_and_pads(self.log, self.topic.only_pads())
        } else {
            (0, 0)
        }
    }

    /// Another partition has spoiled the topic, so this one may end early.
    pub fn is_abandoned(&self) -> bool {
        self.topic.is_spoiled.get()
    }

    pub fn records(&self) -> Records<'a> {
        let lost = self.topic.state.borrow().lost_of(self.place.partition);
        let mut records = Records::new(self.steps.bucket, self.log, &lost);
        records.largest_batch_bytes = self.topic.largest_batch_bytes();
        records
    }

    /// Sends the loads if the disks have room for them, and for the records from `rest_from` on. Gives `Event::Sent`.
    pub async fn send(&self, loads: VecDeque<Load>, rest_from: i64) -> Result<Event, Failure> {
        let size_of = |load: &Load| match load {
            Load::Pads { count, .. } => count.unsigned_abs() * PAD_BYTES,
            Load::Batch { bytes, .. } => bytes.len() as u64,
        };
        let (bytes, there) = (loads.iter().map(size_of).sum::<u64>(), self.topic.planned.there);
        let rest = if there.frees_its_disks() {
            0
        } else {
            self.log.size_bytes - self.log.bytes_below(rest_from).min(self.log.size_bytes)
        };
        let with_replicas = bytes * u64::from(there.replicas.max(1).unsigned_abs());
        let _admitted = match bytes {
            0 => None,
            _ => Some(
                Box::pin(self.steps.disks.admit(self.place, with_replicas, bytes + rest)).await?.map_err(
                    |full| {
                        match there.frees_its_disks() {
                            // Kafka's uploads make room.
                            true => Failure::timed_out(full),
                            false => Failure::refused(format!(
                                "it stopped before a disk is full: {full}. Make room, and repeat the command"
                            )),
                        }
                    },
                )?,
            ),
        };
        let had_stopped = self.topic.has_stopped_compaction.get();
        let sent = Box::pin(self.steps.kafka.send(self.place, loads)).await?;
        let why = match lasting_refusal(&sent) {
            None => return Ok(sent),
            Some(ErrorCode::InvalidRecord) if Box::pin(self.topic.stop_compaction(had_stopped)).await? => {
                return Ok(sent);
            }
            Some(ErrorCode::ClusterAuthorizationFailed) => {
                "this user lacks ALTER on the cluster (before Kafka 3.8: CLUSTER_ACTION)"
            }
            Some(error) => error.name(),
        };
        Err(Failure::refused(format!(
            "Kafka refuses a write: {why}. Remove the cause, and repeat the command"
        )))
    }
}

struct Pushing<'a> {
    of: &'a Partition<'a>,
    records: Records<'a>,
    held: Held,
    /// An earlier run may have sent records that the bucket has lost since. Then it lies above the log's end.
    end: i64,
    /// The meter knows of the bytes below this offset.
    counted: Option<i64>,
}

/// Ends when Kafka has confirmed the last record, and the map of offsets is stored.
pub async fn run(of: &Partition<'_>) -> Result<(), Failure> {
    let (producer_id, padding) = (of.steps.producer_id, of.keeps_offsets());
    let mut machine = Push::new(Terms { push_id: 0, producer_id, leader_epoch: LeaderEpoch(0), padding });
    let mut records = of.records();
    records.passes_damage = of.steps.accepts_loss;
    let mut pushing = Pushing { of, records, held: Held::default(), end: of.log.end(), counted: None };
    let (mut action, mut troubled_since) = (Action::Load, None::<Instant>);
    loop {
        match &action {
            _ if of.is_abandoned() => return Ok(()),
            Action::Wait(Wait::Records { .. }) => return Ok(()),
            Action::Stop => return Err(of.topic.spoil(failure_of(machine.stored().map(|record| &**record)))),
            Action::Wait(Wait::Retry { .. }) => {
                let why = machine
                    .trouble()
                    .map_or("Kafka has not confirmed the last batches", |it| it.detail.as_str());
                if !of.steps.kafka.has_patience(*troubled_since.get_or_insert_with(Instant::now)) {
                    return Err(Failure::timed_out(why));
                }
                of.meter.say(&format!("{} waits: {why}", of.name()));
                of.steps.kafka.forget_leaders(of.place.topic);
            }
            _ => {}
        }
        let is_long = matches!(action, Action::Prepare { .. } | Action::Read { .. });
        let event = match Box::pin(pushing.act(action)).await {
            // The long actions have had their own patience.
            Err(Failure::TimedOut(why)) if !is_long => Event::Trouble(Reason::new(ReasonCode::NotKnown, why)),
            other => other?,
        };
        action = machine.step(event, of.steps.now_ms());
        if machine.is_confirmed() {
            troubled_since = None;
        }
    }
}

fn failure_of(record: Option<&PushRecord>) -> String {
    let Some(failure) = record.and_then(|record| record.failure.as_ref()) else {
        return "the push has stopped".to_owned();
    };
    let reason = Reason::new(
        ReasonCode::from_name(&failure.reason_code).unwrap_or(ReasonCode::NotKnown),
        failure.detail.as_str(),
    );
    if reason.code == ReasonCode::PushStray {
        format!("{reason}. {AFTER_FOREIGN_WRITE}")
    } else {
        reason.to_string()
    }
}

impl Pushing<'_> {
    async fn act(&mut self, action: Action) -> Result<Event, Failure> {
        let (of, steps, place) = (self.of, self.of.steps, self.of.place);
        Ok(match action {
            Action::Load => {
                let stored = steps.directory.push(place.topic, place.partition)?;
                self.end = stored.as_ref().map_or(self.end, |stored| stored.record.window.to.max(self.end));
                Event::Loaded(
                    stored.map(|it| StoredPush { held_offsets: of.log.group_offsets.clone(), ..it }),
                )
            }
            Action::Prepare { .. } => Event::Prepared(Box::pin(self.prepare()).await?),
            Action::Store(write) => {
                self.store(&write).await?;
                Event::Stored { held_offsets: of.log.group_offsets.clone() }
            }
            Action::Ends => steps.kafka.route(place).await?.1.ask(Want::Ends).await.map_err(passing)?,
            Action::Headers { from } => {
                Event::of_read(steps.kafka.route(place).await?.1.read(from).await.map_err(passing)?, from)
            }
            Action::Read { from } => {
                self.held = Held::default();
                self.held = self.records.held_from(from, of.keeps_offsets()).await?;
                if self.held.end >= of.log.end() {
                    self.held.reach(self.end);
                }
                Event::Read(LocalRead {
                    pieces: self.held.pieces(),
                    end: self.held.end,
                    log_start: if of.topic.only_pads() { 0 } else { of.log.start() },
                    stable_end: self.end,
                    log_end: self.end,
                    ..LocalRead::default()
                })
            }
            Action::Send(window) => Box::pin(self.send(window)).await?,
            Action::Wait(Wait::Retry { ms }) => {
                sleep(Duration::from_millis(ms)).await;
                Event::Woken
            }
            Action::Wait(_) | Action::Stop => Event::Woken,
        })
    }

    async fn prepare(&mut self) -> Result<Prepared, Failure> {
        let (of, mut start, mut kafka_end) = (self.of, self.of.log.start(), 0);
        if of.keeps_offsets() {
            start = of.fillers_and_pads().0;
            // The fillers must not pass records that the bucket has lost, unless the operator has accepted that.
            if start > of.log.start() {
                self.records.first().await?;
            }
            Box::pin(fillers::advance(of, start)).await?;
            kafka_end = start;
        }
        Ok(Prepared {
            shared_offset: start,
            first_offset: start,
            kafka_end,
            shift: kafka_end - start,
            producer_epoch: FILLER_EPOCH + 1,
            ..Prepared::default()
        })
    }

    async fn store(&mut self, write: &StoredPush) -> Result<(), Failure> {
        let (of, reached) = (self.of, write.record.window.from);
        if let Some(moved) = write.record.map.iter().find(|stretch| of.keeps_offsets() && stretch.shift != 0)
        {
            return Err(of.topic.spoil(format!(
                "Kafka has stored the record of offset {} at offset {}",
                moved.from,
                moved.from + moved.shift
            )));
        }
        // A window may pass lost offsets only after the account knows of them.
        let (partition, found) = (of.place.partition, self.records.passed_damage());
        let lost = of.topic.state.borrow().lost_of(partition);
        if !lost.covers(found) {
            of.topic.change(|state| _ = state.lost.insert(partition, lost.and(found))).await?;
        }
        of.steps.directory.store_push(of.place.topic, of.place.partition, write).await?;
        let (pads, before) = (offsets::pad_seconds(of.fillers_and_pads().1), self.counted.replace(reached));
        let from = before.unwrap_or(0);
        let bytes = of.log.bytes_below(reached).saturating_sub(of.log.bytes_below(from));
        let seconds = pads * (of.log.share_below(reached) - of.log.share_below(from));
        if before.is_none() {
            of.meter.skip(bytes, seconds);
        } else if from < reached {
            of.meter.advance(bytes, seconds);
            of.steps.kafka.advances_in(Duration::ZERO);
        }
        Ok(())
    }

    async fn send(&mut self, window: Vec<Step>) -> Result<Event, Failure> {
        let (of, producer_id) = (self.of, self.of.steps.producer_id);
        let mut loads = VecDeque::with_capacity(window.len());
        for step in window {
            loads.push_back(match step {
                Step::Pads { producer_epoch, count } => Load::Pads { producer_id, producer_epoch, count },
                Step::Batch { piece, producer_epoch, sequence, acks_all } => {
                    let lacks = || {
                        Failure::refused(format!("the batch at offset {} cannot be rebuilt", piece.offset))
                    };
                    let bytes =
                        self.held.take(piece, producer_id, producer_epoch, sequence).ok_or_else(lacks)?;
                    Load::Batch { bytes, acks_all }
                }
            });
        }
        let (sent, ()) = tokio::join!(of.send(loads, self.held.end), self.records.read_ahead(self.held.end));
        fault::point("restore.sent", of.name()).await;
        sent
    }
}
