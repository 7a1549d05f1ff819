//! The records of `__consumer_offsets`, byte for byte as Kafka 4.4 writes them. A key begins with its record type, a
//! value with its version. Only the offsets of a mirror's topics can have more tagged fields.

pub mod classic_consumer;
pub mod consumer_group;
pub mod share_group;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::error::{DecodeError, EncodeError};
use crate::mirror::commits::OffsetStamp;
use crate::wire::{Field, Reader, Writer, structure};

pub mod applied_cuts;

/// Written before Kafka 0.9, and read like the type after it.
const OLD_OFFSET: i16 = 0;
const OFFSET: i16 = 1;
const GROUP: i16 = 2;
/// Up to this type, the last of Kafka's streams groups, each key begins with the group id.
const LAST_OF_A_GROUP: i16 = 23;

const OFFSET_VERSION: i16 = 4;
/// The only version with a time at which the offset expires.
const OFFSET_VERSION_THAT_EXPIRES: i16 = 1;
const GROUP_VERSION: i16 = 3;
/// In this version both kinds of values became flexible.
const FIRST_FLEXIBLE: i16 = 4;
/// Without the names, and without the metadata. A buffer of the exact size needs a single allocation.
const OFFSET_KEY_BYTES: usize = 10;
const OFFSET_VALUE_BYTES: usize = 42;

/// A key borrows its names, because a coordinator reads millions of keys when it loads a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Key<'a> {
    Offset {
        group: &'a str,
        topic: &'a str,
        partition: i32,
    },
    Group(&'a str),
    /// A record of another group protocol, by its type.
    Other(i16),
}

structure! {
    /// A committed offset.
    pub struct OffsetValue {
        offset: i64,
        /// -1: the client did not tell it.
        leader_epoch: i32 [since 3] = -1,
        metadata: StrBytes,
        committed_ms: i64,
    } tagged {
        0 => topic_id: Uuid,
        /// This tag and the next are ours. Kafka and older releases pass over a tag that they do not know.
        /// Not zero: the group got its first offset in this drill, and this offset is of that drill too.
        122 => created_in_drill: Uuid,
        /// The mirror has seen that its source no longer has this copied offset.
        123 => is_gone_at_source: bool,
        /// A mirror wrote the offset.
        124 => is_copied: bool,
        125 => client_use: Option<ClientUse>,
        /// Above 0: the copy's log began here, above the copied offset. It counts while no leader tells a newer one.
        126 => log_start: i64,
        127 => copied_stamp: Option<CopiedStamp>,
    }

    /// A client has committed the offset while its topic was a read-only copy.
    #[derive(Copy, Eq)]
    pub struct ClientUse {
        /// Under another association the use means nothing.
        association: i64,
        /// The metadata offset when clients began to use the group without a longer break.
        began: i64,
    }

    /// The stamp that an offset has at the source of a mirror.
    #[derive(Copy, Eq)]
    pub struct CopiedStamp {
        /// Under another association the stamp means nothing.
        association: i64,
        stamp: OffsetStamp,
    }

    /// A group of the classic protocol.
    pub struct GroupValue {
        protocol_type: StrBytes,
        generation: i32,
        protocol: Option<StrBytes>,
        leader: Option<StrBytes>,
        /// -1: a version before 2 does not tell it.
        state_since_ms: i64 [since 2] = -1,
        members: Vec<GroupMember>,
    }

    pub struct GroupMember {
        member_id: StrBytes,
        group_instance_id: Option<StrBytes> [since 3],
        client_id: StrBytes,
        client_host: StrBytes,
        rebalance_timeout_ms: i32 [since 1] = -1,
        session_timeout_ms: i32,
        subscription: Bytes,
        assignment: Bytes,
    }
}

impl<'a> Key<'a> {
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        let mut out = BytesMut::with_capacity(match self {
            Key::Offset { group, topic, .. } => OFFSET_KEY_BYTES + group.len() + topic.len(),
            Key::Group(_) | Key::Other(_) => 0,
        });
        let mut writer = Writer::new(&mut out, 0, false);
        match self {
            Key::Offset { group, topic, partition } => {
                writer.out.put_i16(OFFSET);
                writer.string(group)?;
                writer.string(topic)?;
                writer.out.put_i32(*partition);
            }
            Key::Group(group) => {
                writer.out.put_i16(GROUP);
                writer.string(group)?;
            }
            Key::Other(record_type) => writer.out.put_i16(*record_type),
        }
        Ok(out.freeze())
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Key<'a>, DecodeError> {
        let mut reader = Reader::over_slice(bytes, 0, false);
        Ok(match reader.i16()? {
            OLD_OFFSET | OFFSET => {
                let (group, topic) = (reader.borrowed_string()?, reader.borrowed_string()?);
                Key::Offset { group, topic, partition: reader.i32()? }
            }
            GROUP => Key::Group(reader.borrowed_string()?),
            other => Key::Other(other),
        })
    }
}

/// The group whose record has this key. `None`: the record belongs to no group. An unknown type is an error.
pub fn group_of(key: &[u8]) -> Result<Option<&str>, DecodeError> {
    let mut reader = Reader::over_slice(key, 0, false);
    match reader.i16()? {
        OLD_OFFSET..=LAST_OF_A_GROUP => reader.borrowed_string().map(Some),
        applied_cuts::AppliedCuts::TYPE => Ok(None),
        other => Err(DecodeError::Malformed(format!("record type {other} is not known"))),
    }
}

impl OffsetValue {
    /// `expires_ms`: the client asked for a time of its own.
    pub fn encode(&self, expires_ms: Option<i64>) -> Result<Bytes, EncodeError> {
        let version = if expires_ms.is_some() { OFFSET_VERSION_THAT_EXPIRES } else { OFFSET_VERSION };
        let mut out =
            encoded_into(BytesMut::with_capacity(OFFSET_VALUE_BYTES + self.metadata.len()), self, version)?;
        if let Some(expires_ms) = expires_ms {
            out.put_i64(expires_ms);
        }
        Ok(out.freeze())
    }

    /// The value, and when it expires if the client asked for a time of its own.
    pub fn decode(bytes: &[u8]) -> Result<(OffsetValue, Option<i64>), DecodeError> {
        let mut reader = value_reader(bytes, OFFSET_VERSION)?;
        let value = OffsetValue::read(&mut reader)?;
        let expires_ms =
            if reader.version == OFFSET_VERSION_THAT_EXPIRES { Some(reader.i64()?) } else { None };
        Ok((value, expires_ms.filter(|expires_ms| *expires_ms >= 0)))
    }
}

impl GroupValue {
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        encoded(self, GROUP_VERSION).map(BytesMut::freeze)
    }

    pub fn decode(bytes: &[u8]) -> Result<GroupValue, DecodeError> {
        GroupValue::read(&mut value_reader(bytes, FIRST_FLEXIBLE)?)
    }
}

fn encoded(value: &impl Field, version: i16) -> Result<BytesMut, EncodeError> {
    encoded_into(BytesMut::new(), value, version)
}

fn encoded_into(mut out: BytesMut, value: &impl Field, version: i16) -> Result<BytesMut, EncodeError> {
    out.put_i16(version);
    value.write(&mut Writer::new(&mut out, version, version >= FIRST_FLEXIBLE))?;
    Ok(out)
}

fn value_reader(bytes: &[u8], newest: i16) -> Result<Reader<'_>, DecodeError> {
    let (version, fields) =
        bytes.split_first_chunk().ok_or(DecodeError::Truncated { needed: 2, left: bytes.len() })?;
    let version = i16::from_be_bytes(*version);
    if !(0..=newest).contains(&version) {
        return Err(DecodeError::Malformed(format!("version {version} of the value is not known")));
    }
    Ok(Reader::over_slice(fields, version, version >= FIRST_FLEXIBLE))
}

/// The topics that a member of the protocol type `consumer` subscribes to, read from the metadata that it joined with.
pub fn subscribed_topics(metadata: &[u8]) -> Result<Vec<StrBytes>, DecodeError> {
    let mut reader = Reader::over_slice(metadata, 0, false);
    let version = reader.i16()?;
    if version < 0 {
        return Err(DecodeError::Malformed(format!("version {version} of the subscription is not known")));
    }
    // They come first in every version.
    reader.array(2, |reader| reader.string())
}

#[cfg(test)]
mod tests;
