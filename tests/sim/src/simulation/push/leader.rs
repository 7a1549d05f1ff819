//! The edge of a leader. It carries out the actions of the real machine, a request at a time.

use std::collections::VecDeque;

use broker_mirroring::source::reader::{Reach, Read};
use broker_mirroring::to_kafka::prepare::sighting::{Sighting, repair_epoch};
use broker_mirroring::to_kafka::push::{Action, Event, Header, Prepared, Push, Step, Terms, admit};
use common::ids::Offset;
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::ErrorCode;
use protocol::messages::fetch_response::PartitionData;
use protocol::mirror::push_state::{PushRecord, StoredPush};
use protocol::record_batch::{BatchBuilder, BatchHeader, EndTxnMarker};

use super::kafka::{PRODUCER, header};
use super::world::World;
use super::{Mutation, oracle};
use crate::simulation::world::Violation;

pub struct Leader {
    pub terms: Terms,
    pub replica: usize,
    machine: Push,
    pub action: Action,
    /// The requests of a `Send` that Kafka has not read yet.
    pub connection: Option<Connection>,
    /// Until this step of the world.
    pub frozen_until: u64,
}

pub struct Connection {
    kafka_epoch: u32,
    waiting: VecDeque<Step>,
    answers: Vec<Result<i64, ErrorCode>>,
}

impl Leader {
    pub fn new(terms: Terms, replica: usize) -> Leader {
        Leader {
            terms,
            replica,
            machine: Push::new(terms),
            action: Action::Load,
            connection: None,
            frozen_until: 0,
        }
    }

    pub fn take(&mut self, event: Event, now_ms: i64) {
        self.action = self.machine.step(event, now_ms);
    }

    pub fn is_confirmed(&self) -> bool {
        self.machine.is_confirmed()
    }
}

pub fn trouble(why: &str) -> Event {
    Event::Trouble(Reason::new(ReasonCode::SourceSilent, why))
}

impl World {
    /// `None`: the action goes on.
    pub fn carry_out(&mut self, leader: &mut Leader) -> Result<Option<Event>, Violation> {
        let is_hasty = self.is(Mutation::KafkasLeaderAloneConfirms);
        let high_watermark = if is_hasty { self.kafka.log_end() } else { self.kafka.high_watermark };
        Ok(Some(match leader.action.clone() {
            Action::Stop => return Ok(None),
            Action::Wait(_) => Event::Woken,
            Action::Load => Event::Loaded(self.stored.clone()),
            Action::Prepare { earlier } => self.prepare(earlier.as_ref(), leader.terms),
            Action::Store(write) => self.store(write)?,
            Action::Ends => match self.stored.as_ref().filter(|_| self.is(Mutation::PushSendsAgainBlindly)) {
                Some(StoredPush { record: PushRecord { window, .. }, .. }) => {
                    Event::Ends { log_start: 0, log_end: window.kafka_end, high_watermark: window.kafka_end }
                }
                None => Event::Ends { log_start: 0, log_end: self.kafka.log_end(), high_watermark },
            },
            Action::Headers { from } if !self.is_healed && self.random.chance(200) => {
                self.empty_answer(from, high_watermark)
            }
            Action::Headers { from } => {
                let (most, is_blind) = (1 + self.random.below(8), self.is(Mutation::StrayCountsAsMarker));
                let entries = self.kafka.between(from, high_watermark).iter().take(most);
                let seen = entries.map(|one| Header {
                    is_marker: one.header.is_marker || is_blind && one.is_foreign(),
                    ..one.header
                });
                Event::Headers(seen.collect())
            }
            Action::Read { from } => {
                let lag =
                    if self.is_healed || !self.random.chance(100) { 0 } else { self.random.between(1, 9) };
                let most = self.random.between(1, 24);
                let mut read = self.log.read(leader.replica, from, most, (self.log.stable_end - lag).max(0));
                if self.is(Mutation::ExpiredRecordsCountAsHoles) {
                    read.log_start = 0;
                }
                Event::Read(read)
            }
            Action::Send(steps) => {
                let kafka_epoch = self.kafka.leader_epoch;
                let open = || Connection { kafka_epoch, waiting: steps.into(), answers: Vec::new() };
                let mut connection = leader.connection.take().unwrap_or_else(open);
                if connection.kafka_epoch != kafka_epoch {
                    return Ok(Some(trouble("Kafka's leader has gone")));
                }
                if self.deliver(&mut connection)? {
                    leader.connection = Some(connection);
                    return Ok(None);
                }
                Event::Sent { answers: connection.answers, high_watermark }
            }
        }))
    }

    /// As from a Kafka whose remote storage is slow.
    fn empty_answer(&self, from: i64, high_watermark: i64) -> Event {
        if self.is(Mutation::EmptyAnswerProvesAbsence) {
            // A batch behind the end is the true proof of absence.
            return Event::Headers(vec![Header {
                is_marker: true,
                base_offset: high_watermark,
                ..header(PRODUCER, 0, -1, 1)
            }]);
        }
        let answer = PartitionData::default().with_high_watermark(high_watermark);
        Event::of_read(Read::of(answer, Offset(from), Reach::HighWatermark), from)
    }

    /// Kafka reads the next request. False: none is left.
    pub fn deliver(&mut self, connection: &mut Connection) -> Result<bool, Violation> {
        let is_open = connection.kafka_epoch == self.kafka.leader_epoch;
        let Some(step) = connection.waiting.pop_front().filter(|_| is_open) else { return Ok(false) };
        let (answer, awaited) = match step {
            Step::Pads { producer_epoch, count } => {
                let answer = self.kafka.pad(producer_epoch);
                if count > 1 && answer.is_ok() {
                    connection.waiting.push_front(Step::Pads { producer_epoch, count: count - 1 });
                    return Ok(true);
                }
                (answer, Some(1))
            }
            Step::Batch { piece, producer_epoch, sequence, acks_all } => {
                oracle::before_sending(self, piece, producer_epoch, sequence)?;
                let answer = self.kafka.produce(producer_epoch, sequence, piece.count, piece.offset);
                (answer, acks_all.then_some(i64::from(piece.count)))
            }
        };
        self.note(|world| format!("  Kafka takes {step:?}: {answer:?}, {}", world.kafka));
        if let (Ok(base), Some(count), false) =
            (answer, awaited, self.is(Mutation::KafkasLeaderAloneConfirms))
        {
            self.kafka.replicate(base + count);
        }
        connection.answers.push(answer);
        Ok(true)
    }

    pub fn store(&mut self, mut write: StoredPush) -> Result<Event, Violation> {
        let stored = Event::Stored { held_offsets: Vec::new() };
        if self.is(Mutation::WindowIsNotStored) && !write.record.window.runs.is_empty() {
            return Ok(stored);
        }
        if let Some(recorded) = self.stored.as_ref().filter(|_| self.is(Mutation::OldLeaderStoresWindows)) {
            (write.version, write.leader_epoch) =
                (recorded.version, recorded.leader_epoch.max(write.leader_epoch));
        }
        if self.is(Mutation::MapIgnoresSurplusPads) && self.profile.padding && write.record.push_id == 1 {
            let shift = write.record.shift;
            write.record.map.iter_mut().for_each(|stretch| stretch.shift = shift);
        }
        let Ok(admitted) = admit(self.stored.as_ref(), &write) else {
            return Ok(trouble("the coordinator refuses"));
        };
        oracle::before_storing(self, &admitted.record)?;
        self.stored = Some(admitted);
        Ok(stored)
    }

    /// As the product does it for a topic without repairs, with its reading of Kafka's headers.
    fn prepare(&mut self, earlier: Option<&PushRecord>, terms: Terms) -> Event {
        let (epoch, kafka_end) = (repair_epoch(earlier), self.kafka.log_end());
        if self.kafka.high_watermark < kafka_end && !self.is(Mutation::KafkasLeaderAloneConfirms) {
            return trouble("Kafka's replicas lag");
        }
        let mut sighting =
            earlier.map_or(Sighting::new(Some(PRODUCER), epoch), |one| Sighting::after(one, epoch));
        for entry in self.kafka.between(earlier.map_or(0, |one| one.window.kafka_end), kafka_end) {
            sighting.take(&batch_header(&entry.header));
        }
        if sighting.highest_epoch > Some(epoch) {
            return trouble("a later leader has gone on");
        }
        if sighting.last_foreign >= Some(self.previewed_end) {
            self.is_refused |= terms.push_id == self.push_id;
            return trouble("a stray write since the preview");
        }
        if sighting.needs_fence() && !self.is(Mutation::RepeatDoesNotFence) {
            if let Ok(offset) = self.kafka.pad(epoch) {
                self.kafka.replicate(offset + 1);
            }
            return trouble("a pad has shut the old epoch out");
        }
        let first_offset = sighting.behind.max(self.log.start);
        let is_clean = sighting.first_foreign.is_none() && first_offset == sighting.behind;
        Event::Prepared(Prepared {
            first_offset,
            kafka_end,
            shift: earlier.filter(|_| is_clean).map_or(kafka_end - first_offset, |one| one.shift),
            producer_epoch: epoch + 1,
            map: sighting.map,
            ..Prepared::default()
        })
    }
}

fn batch_header(header: &Header) -> BatchHeader {
    let marker = EndTxnMarker { committed: false, coordinator_epoch: 0 };
    let empty = BatchBuilder::new();
    let batch = if header.is_marker { empty.end_txn_marker(0, marker) } else { empty };
    BatchHeader {
        base_offset: header.base_offset,
        last_offset_delta: header.count - 1,
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        ..BatchHeader::parse(&batch.build()).expect("a batch that was just built")
    }
}
