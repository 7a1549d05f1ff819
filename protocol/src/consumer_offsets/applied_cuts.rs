//! Records up to which log truncation (*cut*) the group offsets were lowered, so that none is lowered twice. It is the
//! only record of `__consumer_offsets` that Kafka does not have, and Kafka skips record types that it does not know.

use bytes::{BufMut, Bytes, BytesMut};

use super::value_reader;
use crate::error::DecodeError;

const VERSION: i16 = 0;

/// The offsets in this partition of `__consumer_offsets` were lowered for all cuts up to this cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedCuts {
    pub newest_cut_id: i64,
}

impl AppliedCuts {
    pub const TYPE: i16 = 12790;

    /// The key is only the type, so compaction leaves one record in each partition.
    pub fn key() -> Bytes {
        Bytes::copy_from_slice(&AppliedCuts::TYPE.to_be_bytes())
    }

    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(VERSION);
        out.put_i64(self.newest_cut_id);
        out.freeze()
    }

    pub fn decode(bytes: &[u8]) -> Result<AppliedCuts, DecodeError> {
        Ok(AppliedCuts { newest_cut_id: value_reader(bytes, VERSION)?.i64()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_stay_as_they_are() {
        let (record, value) = (AppliedCuts { newest_cut_id: 0x0102 }, [0_u8, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(AppliedCuts::key()[..], [0x31, 0xf6]);
        assert_eq!(record.encode()[..], value);
        assert_eq!(AppliedCuts::decode(&value).ok(), Some(record));
        assert!((0..value.len()).all(|length| AppliedCuts::decode(&value[..length]).is_err()));
        assert!(AppliedCuts::decode(&[0, 1, 0, 0, 0, 0, 0, 0, 1, 2]).is_err(), "a later version");
    }
}
