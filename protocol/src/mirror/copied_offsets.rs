//! The tagged field with which a mirror marks the topics of its OffsetCommit and AlterShareGroupOffsets requests.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};

use crate::error::DecodeError;
use crate::wire::Reader;

/// Kafka counts its tags from 0, so this number stays free.
pub(crate) const TAG: u8 = 127;

/// Says that the offsets of a topic come from the source of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopiedOffsets {
    pub association: i64,
    /// The sender knew the metadata up to this offset when it compared the offsets with the logs.
    pub metadata_offset: i64,
    /// `mirror.groups.idle.ms`.
    pub idle_ms: i64,
}

impl CopiedOffsets {
    pub fn tagged_fields(&self) -> BTreeMap<i32, Bytes> {
        let mut out = BytesMut::new();
        out.put_i64(self.association);
        out.put_i64(self.metadata_offset);
        out.put_i64(self.idle_ms);
        BTreeMap::from([(TAG.into(), out.freeze())])
    }

    /// `None`: an ordinary client sent the topic.
    pub fn find(tagged_fields: &BTreeMap<i32, Bytes>) -> Result<Option<CopiedOffsets>, DecodeError> {
        let content = tagged_fields.get(&i32::from(TAG));
        content.map(|content| CopiedOffsets::read(&mut Reader::over_slice(content, 0, true))).transpose()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<CopiedOffsets, DecodeError> {
        Ok(CopiedOffsets {
            association: reader.i64()?,
            metadata_offset: reader.i64()?,
            idle_ms: reader.i64()?,
        })
    }
}
