//! PURE: counts the keys of a compacted log that have a value. Only that number tells a mass deletion from ordinary
//! compaction, once a cleaner has removed the tombstones too.
//!
//! Up to `MOST_KEYS` the count is exact. Of a larger table, only the keys with the lowest hashes are followed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::ops::ControlFlow;

use broker_log::{UNPACKED_CEILING_BYTES, unpacked, walk_records};
use common::ids::Offset;
use protocol::record_batch::{Compression, batches};

/// The count of a large table is then within about a tenth.
const MOST_KEYS: usize = 2_048;

#[derive(Default)]
pub struct LiveKeys {
    /// The offset of each key's last value, by the key's hash.
    offsets: BTreeMap<u64, Offset>,
    /// Only hashes with so many leading zeros count.
    halvings: u32,
}

impl LiveKeys {
    /// Takes the next batches of the log. One that cannot be read counts as far as it can.
    pub fn add(&mut self, bytes: &[u8]) {
        for batch in batches(bytes).map_while(Result::ok).filter(|batch| !batch.header.is_control()) {
            let (header, body) = (&batch.header, batch.body());
            let codec = header.compression().ok();
            let Some(Ok(records)) = codec.map(|codec| unpacked(codec, body, UNPACKED_CEILING_BYTES)) else {
                continue;
            };
            let _ =
                walk_records(Compression::None, &records, header.records_count, records.len(), |record| {
                    let key =
                        record.key_bytes.and_then(|length| records.get(record.key_start..)?.get(..length));
                    if let Some(key) = key {
                        let offset = Offset(header.base_offset).plus(record.offset_delta.into());
                        self.note(key, (!record.value_is_null).then_some(offset));
                    }
                    ControlFlow::Continue(())
                });
        }
    }

    fn note(&mut self, key: &[u8], value_at: Option<Offset>) {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let hash = hasher.finish();
        if hash.leading_zeros() < self.halvings {
            return;
        }
        match value_at {
            Some(offset) => self.offsets.insert(hash, offset),
            None => self.offsets.remove(&hash),
        };
        while self.offsets.len() > MOST_KEYS {
            self.halvings += 1;
            self.offsets.retain(|hash, _| hash.leading_zeros() >= self.halvings);
        }
    }

    /// An estimate errs on the low side. Otherwise a later, exact count would look like a loss.
    pub fn count_from(&self, log_start: Offset) -> u64 {
        let followed = self.offsets.values().filter(|offset| **offset >= log_start).count() as u64;
        match self.halvings {
            0 => followed,
            halvings => followed.saturating_sub(3 * followed.isqrt()) << halvings,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(keys: &mut LiveKeys, numbers: std::ops::Range<i64>, has_value: bool) {
        numbers.for_each(|it| keys.note(format!("key-{it}").as_bytes(), has_value.then_some(Offset(it))));
    }

    #[test]
    fn overwritten_values_count_once_and_deleted_or_expired_keys_not_at_all() {
        let mut keys = LiveKeys::default();
        (0..3).for_each(|_| write(&mut keys, 0..100, true));
        write(&mut keys, 90..120, false);
        assert_eq!([Offset(0), Offset(50)].map(|start| keys.count_from(start)), [90, 40]);
    }

    #[test]
    fn a_large_table_needs_little_memory_and_still_shows_that_half_of_it_was_deleted() {
        let mut keys = LiveKeys::default();
        write(&mut keys, 0..100_000, true);
        let before = keys.count_from(Offset(0));
        assert!((85_000..=100_000).contains(&before) && keys.offsets.len() <= MOST_KEYS, "{before}");
        write(&mut keys, 0..50_000, false);
        assert!((before * 4 / 10..before * 55 / 100).contains(&keys.count_from(Offset(0))));
    }
}
