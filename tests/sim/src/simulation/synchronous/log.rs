//! Records, and the real producer state of a log. Each batch has one record.

use broker_log::{BatchContent, ProducerBatch, ProducerState};
use broker_replica::cut::open_ranges;
use common::ids::*;
use protocol::mirror::commits::TransactionRange;

use super::producers::PRODUCERS;
use super::world::SITES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Transactional { producer: i64, epoch: i16 },
    Marker { producer: i64, epoch: i16, coordinator_epoch: i32, commits: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// No other record has it. So two logs with the same record are equal up to there.
    pub value: u64,
    /// Where it was written.
    pub site: usize,
    pub epoch: LeaderEpoch,
    pub kind: Kind,
}

pub fn end(log: &[Record]) -> Offset {
    Offset(log.len() as i64)
}

pub fn shared(one: &[Record], two: &[Record]) -> usize {
    one.iter().zip(two).rposition(|(one, two)| one == two).map_or(0, |last| last + 1)
}

/// Of the records from `from` on.
pub fn producers(log: &[Record], from: Offset) -> ProducerState {
    let mut state = ProducerState::at(Offset::ZERO);
    for (offset, record) in (from.0..).map(Offset).zip(&log[from.0 as usize..]) {
        let (producer, epoch, content) = match record.kind {
            Kind::Plain => continue,
            Kind::Transactional { producer, epoch } => (producer, epoch, BatchContent::Data),
            Kind::Marker { producer, epoch, coordinator_epoch, commits } => {
                (producer, epoch, BatchContent::Marker { commit: commits, coordinator_epoch })
            }
        };
        state.apply(&ProducerBatch {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: 0,
            first_offset: offset,
            last_offset: offset,
            timestamp_ms: 0,
            transactional: true,
            content,
        });
    }
    state
}

pub fn last_stable_offset(log: &[Record], high_watermark: Offset) -> Offset {
    let mut firsts = [high_watermark; SITES.len() * PRODUCERS];
    for (offset, record) in (0..high_watermark.0).map(Offset).zip(log) {
        match record.kind {
            Kind::Plain => {}
            Kind::Transactional { producer, .. } => {
                firsts[producer as usize] = firsts[producer as usize].min(offset)
            }
            Kind::Marker { producer, .. } => firsts[producer as usize] = high_watermark,
        }
    }
    firsts.into_iter().fold(high_watermark, Offset::min)
}

pub fn open_transactions(log: &[Record]) -> Vec<TransactionRange> {
    open_ranges(&producers(log, last_stable_offset(log, end(log)))).collect()
}

/// Whether a newer coordinator has written a marker of the producer.
pub fn is_fenced(log: &[Record], asked: i64, asker: LeaderEpoch) -> bool {
    let newest = log.iter().rev().find_map(|record| match record.kind {
        Kind::Marker { producer, coordinator_epoch, .. } if producer == asked => Some(coordinator_epoch),
        _ => None,
    });
    newest > Some(asker.0)
}
