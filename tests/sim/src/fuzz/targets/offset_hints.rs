//! Batches of a source's `__consumer_offsets`, as a mirror reads them to learn which groups have changed.

use broker_mirroring::metadata_sync::offsets::hints::{Cursor, Hints};
use protocol::consumer_offsets::Key;
use protocol::record_batch::BatchBuilder;

use crate::fuzz::{Target, Trail, bound};

const ROOM_BYTES: usize = 64 << 10;

pub struct OffsetHints;

impl Target for OffsetHints {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let key = Key::Offset { group: "g", topic: "t", partition: 0 }.encode().expect("a key");
        let plain =
            BatchBuilder::new().record(0, Some(&key), Some(b"value")).record(0, Some(&key), None).build();
        let open = BatchBuilder::new()
            .producer(7, 0, 0)
            .transactional()
            .record(0, Some(&key), Some(b"value"))
            .build();
        vec![plain.to_vec(), [open, plain].concat()]
    }

    /// A decompressor has buffers of its own.
    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(32 << 20, 64, input)
    }

    fn longest_input_bytes(&self) -> usize {
        400
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, mut hints, mut room_bytes) = (Trail::default(), Hints::default(), ROOM_BYTES);
        if Cursor::at(0).read(input, &mut room_bytes, &mut hints).is_ok() && room_bytes < ROOM_BYTES {
            trail.accept();
            trail.size(hints.groups.len());
        }
        trail
    }
}
