//! PURE: the records of `__mirror_state` as bytes.
//!
//! Coordinator records as Kafka writes them: the key begins with its record type, the value with its
//! version. Keyed by mirror, topic id and partition, since a key of the mirror's name alone (KIP-1279)
//! would make all partitions of a mirror overwrite each other in a compacted topic (rules.md#state-records).

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::ids::*;
use common::mirror_state::MirrorState;
use kagami_mirror::reason::ReasonCode;
use thiserror::Error;
use uuid::Uuid;

/// Counts the records of one key; a write names the one it was computed from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StateEpoch(pub i32);

impl StateEpoch {
    /// Nothing is recorded.
    pub const NONE: StateEpoch = StateEpoch(0);

    pub fn next(self) -> StateEpoch {
        StateEpoch(self.0.wrapping_add(1).max(1))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StateKey {
    pub mirror: Arc<str>,
    pub topic_id: TopicId,
    pub partition: i32,
}

impl StateKey {
    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic_id, self.partition)
    }

    /// The string whose hash picks the coordinator. A mirror name holds no colon, so it can be taken
    /// apart again.
    pub fn coordinator_key(&self) -> String {
        format!("{}:{}:{}", self.mirror, self.topic_id, self.partition)
    }
}

/// What is recorded of one partition of a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRecord {
    pub topic: Arc<str>,
    pub partition: i32,
    pub state: MirrorState,
    pub association: Association,
    /// Of the leader that wrote it.
    pub leader_epoch: LeaderEpoch,
    pub state_epoch: StateEpoch,
    /// Exclusive; only with STOPPED, `None` where nothing is recorded (rules.md#last-mirrored-offset).
    pub last_mirrored_offset: Option<Offset>,
    /// Why it failed, or what an operator should know of it; empty if all is well.
    pub reason: String,
    /// Only with FAILED. The record of an older broker has only the sentence.
    pub reason_code: Option<ReasonCode>,
    pub since_ms: i64,
    pub attempt: u32,
    /// -1: no retry is planned.
    pub next_retry_ms: i64,
    /// Only with FAILED: the state that failed, to which a retry returns.
    pub failed_state: Option<MirrorState>,
    /// The newest of the source's cut ids that was checked (rules.md#source-epochs).
    pub checked_cut_id: Option<CutId>,
    /// Only while nothing is fetched, so that the value is never out of date.
    pub heard: Option<Heard>,
}

/// What the leader last heard from the source. Times are of the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    pub answered_ms: i64,
    /// The copy has everything that the source had then. `None`: the first copy has not ended.
    pub complete_ms: Option<i64>,
    pub source_end: Offset,
    /// A log that ends below it has lost records of that time. `None`: stored before version 0.7.0.
    pub copied_end: Option<Offset>,
}

/// Longest stored reason; what a source says in an error is untrusted and may be long.
pub const REASON_BYTES: usize = 512;

const KEY_TYPE: i16 = 2;
const PUSH_KEY_TYPE: i16 = 3;
const VALUE_VERSION: i16 = 0;
const NO_STATE: i8 = 16;
const HEARD_TAG: u8 = 0;
const HEARD_BYTES: u8 = 24;
const REASON_CODE_TAG: u8 = 1;

#[derive(Debug, Error, PartialEq, Eq)]
pub enum RecordError {
    #[error("record type {0} of __mirror_state is not known")]
    UnknownType(i16),
    #[error("version {0} of a mirror state value is not known")]
    UnknownVersion(i16),
    #[error("mirror state record is damaged: {0}")]
    Damaged(&'static str),
}

pub fn encode_key(key: &StateKey) -> Bytes {
    encode_key_of(KEY_TYPE, key)
}

pub fn encode_push_key(key: &StateKey) -> Bytes {
    encode_key_of(PUSH_KEY_TYPE, key)
}

fn encode_key_of(key_type: i16, key: &StateKey) -> Bytes {
    let mut out = BytesMut::with_capacity(2 + 2 + key.mirror.len() + 16 + 4);
    out.put_i16(key_type);
    out.put_i16(key.mirror.len().min(i16::MAX as usize) as i16);
    out.put_slice(key.mirror.as_bytes());
    out.put_slice(key.topic_id.0.as_bytes());
    out.put_i32(key.partition);
    out.freeze()
}

pub fn decode_key(bytes: &[u8]) -> Result<StateKey, RecordError> {
    decode_key_of(KEY_TYPE, bytes)
}

pub fn decode_push_key(bytes: &[u8]) -> Result<StateKey, RecordError> {
    decode_key_of(PUSH_KEY_TYPE, bytes)
}

fn decode_key_of(expected_type: i16, bytes: &[u8]) -> Result<StateKey, RecordError> {
    let mut input = Input(bytes);
    let key_type = input.i16()?;
    if key_type != expected_type {
        return Err(RecordError::UnknownType(key_type));
    }
    let length = usize::try_from(input.i16()?).map_err(|_| RecordError::Damaged("negative name length"))?;
    let mirror = input.text(length)?.into();
    let topic_id = TopicId(Uuid::from_slice(input.take(16)?).map_err(|_| RecordError::Damaged("topic id"))?);
    let partition = input.i32()?;
    input.end()?;
    Ok(StateKey { mirror, topic_id, partition })
}

pub fn encode_value(record: &StateRecord) -> Bytes {
    let mut out = BytesMut::with_capacity(80 + record.topic.len() + record.reason.len());
    out.put_i16(VALUE_VERSION);
    put_compact_text(&mut out, &record.topic);
    out.put_i32(record.partition);
    out.put_i8(record.state.code());
    out.put_i64(record.association.0);
    out.put_i32(record.leader_epoch.0);
    out.put_i32(record.state_epoch.0);
    out.put_i64(record.last_mirrored_offset.map_or(-1, |offset| offset.0));
    put_compact_text(&mut out, shortened(&record.reason));
    out.put_i64(record.since_ms);
    out.put_i32(i32::try_from(record.attempt).unwrap_or(i32::MAX));
    out.put_i64(record.next_retry_ms);
    out.put_i8(record.failed_state.map_or(NO_STATE, MirrorState::code));
    out.put_i64(record.checked_cut_id.map_or(-1, |id| id.0));
    let tagged_fields = u8::from(record.heard.is_some()) + u8::from(record.reason_code.is_some());
    out.put_u8(tagged_fields);
    if let Some(heard) = record.heard {
        out.put_slice(&[HEARD_TAG, HEARD_BYTES + if heard.copied_end.is_some() { 8 } else { 0 }]);
        out.put_i64(heard.answered_ms);
        out.put_i64(heard.complete_ms.unwrap_or(-1));
        out.put_i64(heard.source_end.0);
        if let Some(end) = heard.copied_end {
            out.put_i64(end.0);
        }
    }
    if let Some(name) = record.reason_code.map(ReasonCode::name) {
        out.put_slice(&[REASON_CODE_TAG, name.len() as u8]);
        out.put_slice(name.as_bytes());
    }
    out.freeze()
}

pub fn decode_value(bytes: &[u8]) -> Result<StateRecord, RecordError> {
    let mut input = Input(bytes);
    let version = input.i16()?;
    if version != VALUE_VERSION {
        return Err(RecordError::UnknownVersion(version));
    }
    let mut record = StateRecord {
        topic: input.compact_text()?.into(),
        partition: input.i32()?,
        state: state(input.i8()?)?,
        association: Association(input.i64()?),
        leader_epoch: LeaderEpoch(input.i32()?),
        state_epoch: StateEpoch(input.i32()?),
        last_mirrored_offset: not_negative(input.i64()?).map(Offset),
        reason: input.compact_text()?.to_owned(),
        reason_code: None,
        since_ms: input.i64()?,
        attempt: u32::try_from(input.i32()?).map_err(|_| RecordError::Damaged("negative attempt"))?,
        next_retry_ms: input.i64()?,
        failed_state: match input.i8()? {
            NO_STATE => None,
            code => Some(state(code)?),
        },
        checked_cut_id: not_negative(input.i64()?).map(CutId),
        heard: None,
    };
    // Later minor additions are tagged; unknown tags are skipped, as Kafka skips them.
    for _ in 0..input.varint()? {
        let tag = input.varint()?;
        let length = input.varint()? as usize;
        let mut field = Input(input.take(length)?);
        if tag == u32::from(HEARD_TAG) {
            let (answered_ms, complete_ms) = (field.i64()?, not_negative(field.i64()?));
            let (source_end, copied_end) =
                (Offset(field.i64()?), field.i64().ok().and_then(not_negative).map(Offset));
            record.heard = Some(Heard { answered_ms, complete_ms, source_end, copied_end });
        } else if tag == u32::from(REASON_CODE_TAG) {
            record.reason_code = ReasonCode::from_name(field.text(length)?);
        }
    }
    input.end()?;
    Ok(record)
}

fn state(code: i8) -> Result<MirrorState, RecordError> {
    MirrorState::from_code(code).ok_or(RecordError::Damaged("unknown state"))
}

fn not_negative(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}

pub fn shortened(text: &str) -> &str {
    let mut end = text.len().min(REASON_BYTES);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

pub(super) fn put_compact_text(out: &mut BytesMut, text: &str) {
    let mut length = text.len() as u64 + 1;
    while length >= 0x80 {
        out.put_u8((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    out.put_u8(length as u8);
    out.put_slice(text.as_bytes());
}

/// Reads from a slice; every shortage is an error.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], RecordError> {
        let (head, tail) = self.0.split_at_checked(length).ok_or(RecordError::Damaged("ends early"))?;
        self.0 = tail;
        Ok(head)
    }

    fn i8(&mut self) -> Result<i8, RecordError> {
        Ok(self.take(1)?.get_i8())
    }

    pub(super) fn i16(&mut self) -> Result<i16, RecordError> {
        Ok(self.take(2)?.get_i16())
    }

    pub(super) fn i32(&mut self) -> Result<i32, RecordError> {
        Ok(self.take(4)?.get_i32())
    }

    pub(super) fn i64(&mut self) -> Result<i64, RecordError> {
        Ok(self.take(8)?.get_i64())
    }

    fn varint(&mut self) -> Result<u32, RecordError> {
        let mut value = 0u64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.take(1)?.get_u8();
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| RecordError::Damaged("varint too large"));
            }
        }
        Err(RecordError::Damaged("varint too long"))
    }

    fn text(&mut self, length: usize) -> Result<&'a str, RecordError> {
        std::str::from_utf8(self.take(length)?).map_err(|_| RecordError::Damaged("text is not UTF-8"))
    }

    pub(super) fn compact_text(&mut self) -> Result<&'a str, RecordError> {
        let length = self.varint()?.checked_sub(1).ok_or(RecordError::Damaged("null text"))?;
        self.text(length as usize)
    }

    pub(super) fn end(&self) -> Result<(), RecordError> {
        if self.0.is_empty() { Ok(()) } else { Err(RecordError::Damaged("bytes left over")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn record() -> StateRecord {
        StateRecord {
            topic: "t".into(),
            partition: 3,
            state: MirrorState::Failed,
            association: Association(7),
            leader_epoch: LeaderEpoch(5),
            state_epoch: StateEpoch(2),
            last_mirrored_offset: None,
            reason: "x".into(),
            reason_code: None,
            since_ms: 1,
            attempt: 4,
            next_retry_ms: 9,
            failed_state: Some(MirrorState::Mirroring),
            checked_cut_id: Some(CutId(6)),
            heard: None,
        }
    }

    #[test]
    fn golden_key() {
        let key =
            StateKey { mirror: "m1".into(), topic_id: TopicId(Uuid::from_bytes([0xab; 16])), partition: 3 };
        let mut expected = vec![0, 2, 0, 2, b'm', b'1'];
        expected.extend([0xab; 16]);
        expected.extend([0, 0, 0, 3]);
        assert_eq!(encode_key(&key), expected);
        assert_eq!(decode_key(&expected), Ok(key));
    }

    #[test]
    fn golden_value() {
        #[rustfmt::skip]
        let expected = [
            0, 0,                             // version
            2, b't',                          // topic
            0, 0, 0, 3,                       // partition
            8,                                // FAILED
            0, 0, 0, 0, 0, 0, 0, 7,           // association
            0, 0, 0, 5,                       // leader epoch
            0, 0, 0, 2,                       // state epoch
            255, 255, 255, 255, 255, 255, 255, 255, // no last mirrored offset
            2, b'x',                          // reason
            0, 0, 0, 0, 0, 0, 0, 1,           // since
            0, 0, 0, 4,                       // attempt
            0, 0, 0, 0, 0, 0, 0, 9,           // next retry
            1,                                // MIRRORING failed
            0, 0, 0, 0, 0, 0, 0, 6,           // checked cut id
            0,                                // tags
        ];
        assert_eq!(encode_value(&record())[..], expected);
        assert_eq!(decode_value(&expected), Ok(record()));
    }

    #[test]
    fn what_was_heard_is_a_tagged_field_so_that_older_programs_skip_it() {
        let heard =
            Some(Heard { answered_ms: 2, complete_ms: Some(1), source_end: Offset(3), copied_end: None });
        let mut expected = encode_value(&record()).to_vec();
        expected.pop();
        expected.extend([1, 0, 24].into_iter().chain([2, 1, 3].into_iter().flat_map(i64::to_be_bytes)));
        assert_eq!(encode_value(&StateRecord { heard, ..record() }), expected);
        assert_eq!(decode_value(&expected), Ok(StateRecord { heard, ..record() }));
    }

    #[test]
    fn the_code_of_a_failure_is_a_tagged_field_whatever_the_sentence_says() {
        let with = |code| StateRecord { reason_code: Some(code), ..record() };
        assert!(encode_value(&with(ReasonCode::SourceCut)).ends_with(b"\x01\x01\x0asource_cut"));
        for &code in ReasonCode::ALL {
            assert_eq!(decode_value(&encode_value(&with(code))), Ok(with(code)));
        }
    }

    #[test]
    fn offset_zero_and_nothing_recorded_are_two_things() {
        let zero = StateRecord { last_mirrored_offset: Some(Offset::ZERO), ..record() };
        assert_eq!(decode_value(&encode_value(&zero)), Ok(zero));
    }

    #[test]
    fn an_unknown_version_or_type_is_named() {
        assert_eq!(decode_value(&[0, 1]), Err(RecordError::UnknownVersion(1)));
        assert_eq!(decode_key(&[0, 1]), Err(RecordError::UnknownType(1)));
    }

    #[test]
    fn unknown_tags_are_skipped() {
        let mut bytes = encode_value(&record()).to_vec();
        bytes.pop();
        bytes.extend([1, 9, 2, 0xaa, 0xbb]);
        assert_eq!(decode_value(&bytes), Ok(record()));
    }

    proptest! {
        #[test]
        fn values_round_trip(topic in "[a-z.]{1,30}", reason in ".{0,80}", offset in -1i64.., epoch in any::<i32>()) {
            let record = StateRecord {
                topic: topic.as_str().into(),
                reason,
                last_mirrored_offset: not_negative(offset).map(Offset),
                leader_epoch: LeaderEpoch(epoch),
                ..record()
            };
            prop_assert_eq!(decode_value(&encode_value(&record)), Ok(record));
        }

        #[test]
        fn no_bytes_make_decoding_panic(bytes in proptest::collection::vec(any::<u8>(), 0..120)) {
            let _ = decode_key(&bytes);
            let _ = decode_value(&bytes);
        }
    }
}
