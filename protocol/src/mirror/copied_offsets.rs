//! The tagged fields that a mirror adds to OffsetCommit, OffsetFetch and AlterShareGroupOffsets when it copies group
//! offsets. They let a group coordinator tell copied offsets from a consumer's commits, and newer ones from older ones.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};

use super::commits::OffsetStamp;
use crate::error::DecodeError;
use crate::wire::Reader;

/// Kafka counts its tags from 0, so this number stays free.
pub(crate) const TAG: u8 = 127;

/// For `SourceIsAhead`, `LogStart` and `GoneAtSource`. An older broker passes over this tag.
pub(crate) const SECOND_TAG: u8 = 126;

pub type TaggedFields = BTreeMap<i32, Bytes>;

fn tagged(content: Bytes) -> TaggedFields {
    BTreeMap::from([(TAG.into(), content)])
}

fn find<T>(
    tagged_fields: &TaggedFields,
    read: fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    let content = tagged_fields.get(&i32::from(TAG));
    content.map(|content| read(&mut Reader::over_slice(content, 0, true))).transpose()
}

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
    pub fn tagged_fields(&self) -> TaggedFields {
        let mut out = BytesMut::new();
        out.put_i64(self.association);
        out.put_i64(self.metadata_offset);
        out.put_i64(self.idle_ms);
        tagged(out.freeze())
    }

    /// `None`: an ordinary client sent the topic.
    pub fn find(tagged_fields: &TaggedFields) -> Result<Option<CopiedOffsets>, DecodeError> {
        find(tagged_fields, CopiedOffsets::read)
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<CopiedOffsets, DecodeError> {
        Ok(CopiedOffsets {
            association: reader.i64()?,
            metadata_offset: reader.i64()?,
            idle_ms: reader.i64()?,
        })
    }
}

/// On a marked topic: the source has a higher offset of this group than the copy.
pub struct SourceIsAhead;

impl SourceIsAhead {
    pub fn tagged_fields() -> TaggedFields {
        BTreeMap::from([(SECOND_TAG.into(), Bytes::new())])
    }

    pub fn is_in(tagged_fields: &TaggedFields) -> bool {
        tagged_fields.contains_key(&i32::from(SECOND_TAG))
    }
}

/// On a partition of a marked OffsetCommit: the copy's log begins here, above the committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogStart(pub i64);

impl LogStart {
    pub fn tagged_fields(self) -> TaggedFields {
        BTreeMap::from([(SECOND_TAG.into(), Bytes::copy_from_slice(&self.0.to_be_bytes()))])
    }

    pub fn find(tagged_fields: &TaggedFields) -> Result<Option<LogStart>, DecodeError> {
        let content = tagged_fields.get(&i32::from(SECOND_TAG));
        content.map(|content| Reader::over_slice(content, 0, true).i64().map(LogStart)).transpose()
    }
}

/// On a partition of a marked OffsetCommit: the source no longer has this offset, and the request sets no other.
/// On a partition of an answer to `WantedStamps::Copied`: the coordinator has stored that.
pub struct GoneAtSource;

impl GoneAtSource {
    pub fn tagged_fields() -> TaggedFields {
        BTreeMap::from([(SECOND_TAG.into(), Bytes::new())])
    }

    pub fn is_in(tagged_fields: &TaggedFields) -> bool {
        tagged_fields.get(&i32::from(SECOND_TAG)).is_some_and(Bytes::is_empty)
    }
}

/// The content of `SECOND_TAG`, wherever it stands.
pub(crate) fn read_second_tag(reader: &mut Reader<'_>) -> Result<TaggedFields, DecodeError> {
    match reader.left() {
        0 => Ok(SourceIsAhead::tagged_fields()),
        _ => Ok(LogStart(reader.i64()?).tagged_fields()),
    }
}

/// On a partition of a marked OffsetCommit, and on a partition of an answer to `WantedStamps`.
impl OffsetStamp {
    pub fn tagged_fields(&self) -> TaggedFields {
        let mut out = BytesMut::new();
        out.put_i64(self.topic_created_at);
        out.put_i32(self.leader_epoch);
        out.put_i64(self.offset);
        tagged(out.freeze())
    }

    pub fn find(tagged_fields: &TaggedFields) -> Result<Option<OffsetStamp>, DecodeError> {
        find(tagged_fields, OffsetStamp::read_tag)
    }

    pub(crate) fn read_tag(reader: &mut Reader<'_>) -> Result<OffsetStamp, DecodeError> {
        Ok(OffsetStamp {
            topic_created_at: reader.i64()?,
            leader_epoch: reader.i32()?,
            offset: reader.i64()?,
        })
    }
}

/// On a group of OffsetFetch: which stamps the answer has to tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WantedStamps {
    /// Those of the records in the cluster that is asked.
    Own = 0,
    /// Those that a mirror has brought from its source.
    Copied = 1,
}

impl WantedStamps {
    pub fn tagged_fields(self) -> TaggedFields {
        tagged(Bytes::from(vec![self as u8]))
    }

    pub fn find(tagged_fields: &TaggedFields) -> Result<Option<WantedStamps>, DecodeError> {
        find(tagged_fields, WantedStamps::read)
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<WantedStamps, DecodeError> {
        match reader.u8()? {
            0 => Ok(WantedStamps::Own),
            1 => Ok(WantedStamps::Copied),
            other => Err(DecodeError::Malformed(format!("stamps of kind {other} are not known"))),
        }
    }
}

/// On an OffsetCommit whose topics are all marked: a failover writes these offsets from its journal (ADR 75).
pub struct Settling;

impl Settling {
    pub fn tagged_fields() -> TaggedFields {
        tagged(Bytes::new())
    }

    /// The coordinator only tells whether the group is in use, also before the failover.
    pub fn of_dry_run() -> TaggedFields {
        tagged(Bytes::from_static(&[1]))
    }

    pub fn is_dry_run(tagged_fields: &TaggedFields) -> bool {
        tagged_fields.get(&i32::from(TAG)).is_some_and(|content| !content.is_empty())
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<TaggedFields, DecodeError> {
        if reader.left() == 0 {
            Ok(Settling::tagged_fields())
        } else {
            reader.u8().map(|_| Settling::of_dry_run())
        }
    }

    pub fn is_in(tagged_fields: &TaggedFields) -> bool {
        tagged_fields.contains_key(&i32::from(TAG))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::offset_commit_request::{
        OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
    use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};

    use super::*;
    use crate::message::Codec;
    use crate::messages::offsets_by_topic_id::{CommitCodec, FetchCodec};

    fn sent<R, C: Codec<R>>(request: &R, version: i16) -> R {
        let mut out = BytesMut::new();
        C::encode(request, &mut out, version, true).unwrap();
        C::decode(out.freeze(), version, true).unwrap().0
    }

    #[test]
    fn the_fields_of_a_mirror_survive_both_codecs() {
        let stamp = OffsetStamp { topic_created_at: 1, leader_epoch: 2, offset: 3 };
        let mark = CopiedOffsets { association: 4, metadata_offset: 5, idle_ms: 6 };
        let mut partition =
            OffsetCommitRequestPartition::default().with_unknown_tagged_fields(stamp.tagged_fields());
        partition.unknown_tagged_fields.extend(LogStart(7).tagged_fields());
        assert_eq!(LogStart::find(&partition.unknown_tagged_fields), Ok(Some(LogStart(7))));
        let mut topic = OffsetCommitRequestTopic::default()
            .with_partitions(vec![partition])
            .with_unknown_tagged_fields(mark.tagged_fields());
        topic.unknown_tagged_fields.extend(SourceIsAhead::tagged_fields());
        let commit = OffsetCommitRequest::default()
            .with_topics(vec![topic])
            .with_unknown_tagged_fields(Settling::tagged_fields());
        let group = OffsetFetchRequestGroup::default()
            .with_unknown_tagged_fields(WantedStamps::Copied.tagged_fields());
        let fetch = OffsetFetchRequest::default().with_groups(vec![group]);
        for version in [9, 10] {
            assert_eq!(sent::<_, CommitCodec>(&commit, version), commit);
            let dry_run = commit.clone().with_unknown_tagged_fields(Settling::of_dry_run());
            assert!(Settling::is_dry_run(&sent::<_, CommitCodec>(&dry_run, version).unknown_tagged_fields));
            assert_eq!(sent::<_, FetchCodec>(&fetch, version), fetch);
        }
        assert_eq!(OffsetStamp::find(&stamp.tagged_fields()), Ok(Some(stamp)));
        assert!(OffsetStamp::find(&Settling::tagged_fields()).is_err());
    }
}
