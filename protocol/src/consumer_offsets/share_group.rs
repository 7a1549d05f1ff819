//! The records of share groups (KIP-932). The target assignment has the same values as in the consumer protocol.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

pub use super::consumer_group::{MemberTargetValue, TargetValue, TopicPartitions};
use crate::error::{DecodeError, EncodeError};
use crate::share_state::{decode_value, encode_value};
use crate::wire::{Field, Reader, Writer, structure};

const MEMBER: i16 = 10;
const EPOCH: i16 = 11;
const TARGET: i16 = 12;
const MEMBER_TARGET: i16 = 13;
const CURRENT: i16 = 14;
const PARTITIONS: i16 = 15;

/// The texts are member ids. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareRecord {
    Member(StrBytes, Option<MemberValue>),
    Epoch(Option<EpochValue>),
    Target(Option<TargetValue>),
    MemberTarget(StrBytes, Option<MemberTargetValue>),
    Current(StrBytes, Option<CurrentValue>),
    Partitions(Option<PartitionsValue>),
}

structure! {
    /// What a member has told about itself.
    pub struct MemberValue {
        rack_id: Option<StrBytes>,
        client_id: StrBytes,
        client_host: StrBytes,
        /// Sorted.
        topics: Vec<StrBytes>,
    }

    pub struct EpochValue {
        epoch: i32,
        /// Of the partitions that can be assigned.
        metadata_hash: i64,
    }

    /// The partitions that a member reads.
    pub struct CurrentValue {
        epoch: i32,
        previous_epoch: i32,
        /// Always 0, stable: a member of a share group never has to give up a partition first.
        state: i8,
        assigned: Vec<TopicPartitions>,
    }

    /// The partitions for which share coordinators may hold a state.
    pub struct PartitionsValue {
        initializing: Vec<NamedPartitions>,
        initialized: Vec<NamedPartitions>,
        deleting: Vec<NamedTopic>,
    }

    pub struct NamedPartitions {
        topic_id: Uuid,
        name: StrBytes,
        partitions: Vec<i32>,
    }

    pub struct NamedTopic {
        topic_id: Uuid,
        name: StrBytes,
    }
}

impl ShareRecord {
    pub fn has_type(record_type: i16) -> bool {
        (MEMBER..=PARTITIONS).contains(&record_type)
    }

    /// The key and the value.
    pub fn encode(&self, group: &StrBytes) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let (record_type, member, value) = match self {
            ShareRecord::Member(id, value) => (MEMBER, Some(id), value.as_ref().map(encode_value)),
            ShareRecord::Epoch(value) => (EPOCH, None, value.as_ref().map(encode_value)),
            ShareRecord::Target(value) => (TARGET, None, value.as_ref().map(encode_value)),
            ShareRecord::MemberTarget(id, value) => {
                (MEMBER_TARGET, Some(id), value.as_ref().map(encode_value))
            }
            ShareRecord::Current(id, value) => (CURRENT, Some(id), value.as_ref().map(encode_value)),
            ShareRecord::Partitions(value) => (PARTITIONS, None, value.as_ref().map(encode_value)),
        };
        let mut key = BytesMut::new();
        key.put_i16(record_type);
        for text in std::iter::once(group).chain(member) {
            Writer::new(&mut key, 0, false).string(text)?;
        }
        Ok((key.freeze(), value.transpose()?))
    }

    /// The group id and the record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<(StrBytes, ShareRecord), DecodeError> {
        let mut key = Reader::over_slice(key, 0, false);
        let (record_type, group) = (key.i16()?, key.string()?);
        let record = match record_type {
            MEMBER => ShareRecord::Member(key.string()?, decoded(value)?),
            EPOCH => ShareRecord::Epoch(decoded(value)?),
            TARGET => ShareRecord::Target(decoded(value)?),
            MEMBER_TARGET => ShareRecord::MemberTarget(key.string()?, decoded(value)?),
            CURRENT => ShareRecord::Current(key.string()?, decoded(value)?),
            PARTITIONS => ShareRecord::Partitions(decoded(value)?),
            other => return Err(DecodeError::Malformed(format!("type {other} is not of a share group"))),
        };
        Ok((group, record))
    }
}

fn decoded<T: Field>(value: Option<&[u8]>) -> Result<Option<T>, DecodeError> {
    value.map(decode_value).transpose()
}
