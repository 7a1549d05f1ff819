//! The metadata files of Apache Kafka, as `kagami user import` reads them.

use common::process::kafka_metadata::{ReadError, read};
use protocol::record_batch::{BatchBuilder, batches, set_crc};

use crate::fuzz::scratch::Scratch;
use crate::fuzz::{Target, Trail, bound};

#[derive(Default)]
pub struct KafkaMetadata(Scratch);

impl Target for KafkaMetadata {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let set =
            [&[1, 11, 0, 2, b'u', 1, 2, 9, 33][..], &[7; 32], &[33], &[8; 32], &[0, 0, 16, 0, 0]].concat();
        let [begin, end, abort] = [23, 24, 25].map(|kind: u8| vec![1, kind, 0, 0]);
        let remove = vec![1, 22, 0, 2, b'u', 1, 0];
        let values = [&set, &begin, &remove, &abort, &begin, &set, &end, &remove];
        let records =
            values.iter().fold(BatchBuilder::new(), |batch, value| batch.record(0, None, Some(&value[..])));
        let footer = BatchBuilder::new().base_offset(8).record(0, Some(&[0, 0, 0, 4]), Some(&[0; 3]));
        let mut footer = footer.build().to_vec();
        // The flag of a control batch.
        footer[22] |= 0x20;
        set_crc(&mut footer);
        vec![[records.build().to_vec(), footer].concat()]
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(1 << 20, 64, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, mut bytes) = (Trail::default(), input.to_vec());
        // A changed byte would end at the CRC.
        for batch in batches(input).map_while(Result::ok) {
            set_crc(&mut bytes[batch.position..][..batch.bytes.len()]);
        }
        for name in ["00000000000000000000.log", "00000000000000000009-0000000001.checkpoint"] {
            self.0.clear();
            self.0.write(name, &bytes);
            // The other texts have the name of the directory, which differs from run to run.
            match read(self.0.path()) {
                Ok(users) => {
                    trail.accept();
                    trail.size(users.credentials.len());
                }
                Err(ReadError::Damaged { why, .. }) => trail.refused(why),
                Err(error) => trail.note(error.may_pass()),
            }
        }
        trail
    }
}
