//! The log of a shard. The log keeps its whole history for the checks, and gives each load a cleaned copy.

use std::collections::BTreeMap;

use broker_coordinator::load::Loaded;
use broker_coordinator::{CoordinatorRecord, Shard};
use broker_log::{BatchContent, ProducerBatch, ProducerState};
use broker_replica::permits::TransactionStep;
use bytes::Bytes;
use common::ids::*;
use protocol::record_batch::{BatchBuilder, batches};

/// One record or one marker.
#[derive(Debug)]
pub struct Line {
    pub record: CoordinatorRecord,
    pub step: Option<TransactionStep>,
    time_ms: i64,
    ends_batch: bool,
}

/// The index is the offset.
#[derive(Default)]
pub struct Log(pub Vec<Line>);

impl Log {
    pub fn end(&self) -> usize {
        self.0.len()
    }

    pub fn append(&mut self, bytes: &[u8], step: Option<TransactionStep>) {
        let batch = batches(bytes).flatten().next().expect("a whole batch");
        for record in batch.records().map(|record| record.expect("a whole record")) {
            let key = Bytes::copy_from_slice(record.key.expect("a key"));
            self.0.push(Line {
                record: CoordinatorRecord { key, value: record.value.map(Bytes::copy_from_slice) },
                step,
                time_ms: batch.header.base_timestamp + record.timestamp_delta,
                ends_batch: record.offset_delta + 1 == batch.header.records_count,
            });
        }
    }

    /// The last border between two batches at or below the offset.
    pub fn border(&self, offset: usize) -> usize {
        self.0[..offset].iter().rposition(|line| line.ends_batch).map_or(0, |last| last + 1)
    }

    /// Whether the record is neither aborted nor a marker. `None`: its transaction is open.
    pub fn counts(&self, offset: usize) -> Option<bool> {
        let Some(TransactionStep::Write(permit)) = self.0[offset].step else {
            return Some(self.0[offset].step.is_none());
        };
        self.0[offset..].iter().find_map(|later| match later.step {
            Some(TransactionStep::End(marker)) if marker.producer.id == permit.producer.id => {
                Some(marker.end.committed)
            }
            _ => None,
        })
    }

    /// The offsets that a load reads if the cleaner overtakes the load at `from`. The cleaner stops at the first open
    /// transaction. A log that is clean from its start has lost its tombstones too.
    pub fn compacted(&self, from: usize, counts: impl Fn(usize) -> Option<bool>) -> Vec<usize> {
        let stable: Vec<bool> = (0..self.end()).map_while(counts).collect();
        let newest: BTreeMap<&[u8], usize> =
            (0..stable.len()).filter(|at| stable[*at]).map(|at| (&self.0[at].record.key[..], at)).collect();
        let stays = |offset: &usize| {
            let Line { record, step, .. } = &self.0[*offset];
            !(from..stable.len()).contains(offset)
                || matches!(step, Some(TransactionStep::End(_)))
                || newest.get(&record.key[..]) == Some(offset) && (from > 0 || record.value.is_some())
        };
        (0..self.end()).filter(stays).collect()
    }

    pub fn load<S: Shard>(&self, offsets: impl IntoIterator<Item = usize>) -> S {
        let mut loaded = Loaded::<S>::default();
        for offset in offsets {
            let Line { record, step, time_ms, .. } = &self.0[offset];
            let mut builder = step.map_or_else(BatchBuilder::new, |step| step.batch(*time_ms));
            if !matches!(step, Some(TransactionStep::End(_))) {
                builder.push(*time_ms, Some(&record.key), record.value.as_deref(), &[]);
            }
            let bytes = builder.base_offset(offset as i64).build();
            batches(&bytes).flatten().for_each(|batch| loaded.replay(&batch).expect("a readable batch"));
        }
        assert_eq!(loaded.left_out, 0, "{:?}", loaded.examples);
        loaded.state
    }

    pub fn producers(&self) -> ProducerState {
        let mut producers = ProducerState::at(Offset(0));
        for (offset, line) in self.0.iter().enumerate() {
            if let Some(step) = &line.step {
                producers.apply(&producer_batch(step, offset));
            }
        }
        producers
    }
}

pub fn producer_batch(step: &TransactionStep, offset: usize) -> ProducerBatch {
    ProducerBatch {
        producer_id: step.producer().id,
        producer_epoch: step.producer().epoch,
        base_sequence: 0,
        first_offset: Offset(offset as i64),
        last_offset: Offset(offset as i64),
        timestamp_ms: 0,
        transactional: true,
        content: match step {
            TransactionStep::Write(_) => BatchContent::Data,
            TransactionStep::End(marker) => BatchContent::Marker {
                commit: marker.end.committed,
                coordinator_epoch: marker.end.coordinator_epoch,
            },
        },
    }
}
