//! Batches of Apache Kafka, as a leader reads them before a push: for their headers, and for their keys.

use broker_mirroring::to_kafka::prepare::chunk::{Aborted, Chunk};
use broker_mirroring::to_kafka::prepare::keys::{Repairs, Share, Table, Waiting};
use broker_mirroring::to_kafka::prepare::sighting::{Confirmed, Sighting};
use bytes::Bytes;
use protocol::mirror::push_state::{PushRecord, Run, Stretch, Window};
use protocol::record_batch::{BatchBuilder, EndTxnMarker, batches, set_crc};

use crate::fuzz::{Target, Trail, bound};

pub struct KafkaTails;

fn earlier() -> PushRecord {
    let runs = vec![Run { from: 15, to: 18 }, Run { from: 20, to: 21 }];
    let window = Window { producer_epoch: 1, first_sequence: 4, kafka_end: 20, from: 15, to: 22, runs };
    let map = vec![Stretch { from: 10, to: 15, shift: 5 }];
    PushRecord { producer_id: 7, shared_offset: 10, shift: 5, window, map, ..Default::default() }
}

impl Target for KafkaTails {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let at = |offset| BatchBuilder::new().base_offset(offset);
        let plain = at(20).record(0, Some(b"a"), Some(b"1")).record(0, Some(b"b"), None).build();
        let pushed = at(22).producer(7, 1, 4).record(0, Some(b"a"), Some(b"2")).build();
        let aborted = at(23).producer(9, 0, 0).transactional().record(0, Some(b"c"), Some(b"3")).build();
        let marker = EndTxnMarker { committed: false, coordinator_epoch: 0 };
        let marker = at(24).producer(9, 0, -1).end_txn_marker(0, marker).build();
        vec![plain.to_vec(), [plain, pushed, aborted, marker].concat()]
    }

    /// A decompressor has buffers of its own.
    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(32 << 20, 64, input)
    }

    fn longest_input_bytes(&self) -> usize {
        500
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, mut bytes) = (Trail::default(), input.to_vec());
        // A changed byte would end at the CRC.
        for batch in batches(input).map_while(Result::ok) {
            set_crc(&mut bytes[batch.position..][..batch.bytes.len()]);
        }
        let aborted = vec![Aborted { first_offset: 23, producer_id: 9 }];
        let Ok(chunk) = Chunk::new(Bytes::from(bytes), 20..i64::MAX, aborted) else { return trail };
        trail.accept();
        let earlier = earlier();
        let (mut sighting, mut confirmed) = (Sighting::after(&earlier, 3), Confirmed::new(&earlier));
        for batch in chunk.batches() {
            sighting.take(&batch.header);
            confirmed.take(&batch.header);
        }
        trail.size(sighting.map.len() + usize::from(chunk.is_thinned()));
        let (mut table, mut repairs) =
            (Table::new(Share { index: 0, of: 1 }, Waiting::unprotected(i64::MAX), true), Repairs::default());
        if table.take_there(&chunk).and_then(|()| table.take_here(&chunk)).is_ok() {
            table.add_to(&mut repairs);
            assert_eq!(repairs, Repairs::default(), "equal logs need no repair");
            trail.size(chunk.committed().len());
        }
        trail
    }
}
