//! Produces one partition of the backup to Kafka. It carries out the actions of the push's state machine, reads the
//! records from the bucket, and keeps the progress in a file.

use std::cell::Cell;
use std::collections::VecDeque;
use std::time::Duration;

use broker::mirror::to_kafka::push::held::Held;
use broker::mirror::to_kafka::push::{
    Action, Event, Load, LocalRead, Prepared, Push, Step, Terms, Wait, Want,
};
use common::ids::LeaderEpoch;
use common::process::fault;
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::mirror::push_state::{PushRecord, StoredPush};
use tokio::time::{Instant, sleep};

use super::backup::SavedPartition;
use super::fillers::{self, FILLER_EPOCH};
use super::kafka::{PATIENCE, Place, passing};
use super::meter::Meter;
use super::records::Records;
use super::steps::Steps;
use crate::failure::Failure;

/// If more offsets lack a record at the start of a log, fillers take their place, and not pads.
const MOST_LEADING_PADS: i64 = 10_000;
pub const BEGIN_ANEW: &str = "Delete the topic at the target, and repeat the command";
const AFTER_FOREIGN_WRITE: &str = "Stop that producer, and save its records if you need them. Then delete \
    the topic at the target, and repeat the command";

pub fn foreign_write(offset: i64) -> Failure {
    Failure::refused(format!(
        "another producer has written at Kafka, at offset {offset}. {AFTER_FOREIGN_WRITE}"
    ))
}

/// One partition in one pass.
pub struct Partition<'a> {
    pub steps: &'a Steps<'a>,
    pub meter: &'a Meter,
    pub place: Place<'a>,
    pub log: &'a SavedPartition,
    pub keeps_offsets: bool,
    /// Another partition has failed the topic, so this one may end early.
    pub is_abandoned: &'a Cell<bool>,
}

impl Partition<'_> {
    pub fn name(&self) -> String {
        format!("{}-{}", self.place.topic, self.place.partition)
    }
}

struct Pushing<'a> {
    of: &'a Partition<'a>,
    records: Records<'a>,
    held: Held,
    /// The meter knows of the bytes below this offset.
    counted: Option<i64>,
}

/// Ends when Kafka has confirmed the last record, and the map of offsets is stored.
pub async fn run(of: &Partition<'_>) -> Result<(), Failure> {
    let (producer_id, padding) = (of.steps.producer_id, of.keeps_offsets);
    let mut machine = Push::new(Terms { push_id: 0, producer_id, leader_epoch: LeaderEpoch(0), padding });
    let records = Records::new(of.steps.bucket, of.log);
    let mut pushing = Pushing { of, records, held: Held::default(), counted: None };
    let (mut action, mut troubled_since) = (Action::Load, None::<Instant>);
    loop {
        match &action {
            _ if of.is_abandoned.get() => return Ok(()),
            Action::Wait(Wait::Records { .. }) => return Ok(()),
            Action::Stop => return Err(failure_of(machine.stored().map(|record| &**record))),
            Action::Wait(Wait::Retry { .. }) => {
                let why = machine
                    .trouble()
                    .map_or("Kafka has not confirmed the last batches", |it| it.detail.as_str());
                if troubled_since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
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

fn failure_of(record: Option<&PushRecord>) -> Failure {
    let Some(failure) = record.and_then(|record| record.failure.as_ref()) else {
        return Failure::refused("the push has stopped");
    };
    let code = ReasonCode::from_name(&failure.reason_code).unwrap_or(ReasonCode::NotKnown);
    let advice = if matches!(code, ReasonCode::PushStray) { AFTER_FOREIGN_WRITE } else { BEGIN_ANEW };
    Failure::refused(format!("{}. {advice}", Reason::new(code, failure.detail.as_str())))
}

impl Pushing<'_> {
    async fn act(&mut self, action: Action) -> Result<Event, Failure> {
        let (of, steps, place) = (self.of, self.of.steps, self.of.place);
        Ok(match action {
            Action::Load => {
                let stored = steps.directory.push(place.topic, place.partition)?;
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
                self.held = self.records.held_from(from, of.keeps_offsets).await?;
                Event::Read(LocalRead {
                    pieces: self.held.pieces(),
                    end: self.held.end,
                    log_start: of.log.start(),
                    stable_end: of.log.end(),
                    log_end: of.log.end(),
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
        if of.keeps_offsets {
            let first = self.records.first().await?.map_or(of.log.end(), |(offset, _)| offset);
            if first - start > MOST_LEADING_PADS {
                start = first;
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
        if let Some(moved) = write.record.map.iter().find(|stretch| of.keeps_offsets && stretch.shift != 0) {
            return Err(Failure::refused(format!(
                "Kafka has stored the record of offset {} at offset {}. {BEGIN_ANEW}",
                moved.from,
                moved.from + moved.shift
            )));
        }
        of.steps.directory.store_push(of.place.topic, of.place.partition, write).await?;
        match self.counted.replace(reached) {
            Some(before) => {
                of.meter.advance(of.log.bytes_below(reached).saturating_sub(of.log.bytes_below(before)))
            }
            None => of.meter.skip(of.log.bytes_below(reached)),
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
        let (sent, ()) =
            tokio::join!(of.steps.kafka.send(of.place, loads), self.records.read_ahead(self.held.end));
        fault::point("restore.sent", of.name()).await;
        sent
    }
}
