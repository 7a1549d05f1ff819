//! How far a partition is pushed to Apache Kafka (ADR 71). Its record in `__mirror_state` lets a new leader resume, and
//! maps offsets here to Kafka's, so that group offsets can be translated. DescribeMirrors reports the progress. A
//! *window* is the records that the leader may send next. All ranges exclude their `to`.

use bytes::BytesMut;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

/// The state of a partition whose records go to Kafka. The partition takes writes.
pub const PUSHING: &str = "PUSHING";

structure! {
    pub struct DescribedPush {
        /// Below this offset both logs had the same records. -1: not known yet.
        shared_offset: i64 = -1,
        /// Kafka has confirmed each committed record below this offset, and the map is stored. -1: not known yet.
        pushed_offset: i64 = -1,
        /// What the newest stretch adds to an offset. Has a meaning only with `pushed_offset`.
        shift: i64,
        /// From `pushed_offset` to the log end here. -1: not known.
        lag: i64 = -1,
        /// Kafka's newest answer was as expected.
        is_confirmed: bool,
        /// Confirmed, without lag, and Kafka's log end was checked after the push had begun to drain.
        is_drained: bool,
        /// Of the `PushStart` that this leader works for.
        push_id: i64 = -1,
        /// Kafka's offset that belongs to `pushed_offset`. -1: not known yet.
        kafka_end: i64 = -1,
        /// Only for `include_push_maps`.
        map: Vec<Stretch>,
    }

    /// Who reads a pushed topic, as far as one broker knows.
    pub struct TopicConsumers {
        topic_id: Uuid,
        /// For so long this broker has watched, and has served no application.
        quiet_ms: i64,
        /// Of the newest fetch. Null: the broker has seen none.
        client_id: Option<StrBytes>,
        /// The groups of this coordinator with a member that subscribes to the topic.
        groups: Vec<StrBytes>,
    }
    tagged {
        /// The mirrors of other clusters that have fetched the topic during the push, in words for the operator.
        0 => copies: Vec<StrBytes>,
    }

    /// The records from `from` up to `to` lie `shift` offsets higher at Kafka.
    pub struct Stretch {
        from: i64,
        to: i64,
        shift: i64,
    }

    /// Each of these offsets has a committed record.
    pub struct Run {
        from: i64,
        to: i64,
    }

    /// What a leader may send. The records of `runs` have consecutive sequences.
    pub struct Window {
        producer_epoch: i16,
        first_sequence: i32,
        /// Kafka's log end before the window. All below it is on Kafka's in-sync replicas.
        kafka_end: i64,
        /// Kafka has each committed record below this offset.
        from: i64,
        to: i64,
        runs: Vec<Run>,
    }

    /// Only a repeated failback ends a failure.
    pub struct PushFailure {
        reason_code: StrBytes,
        /// At Kafka, if the cause lies there.
        offset: i64,
        detail: StrBytes,
    }

    pub struct PushRecord {
        /// Of its `PushStart`.
        push_id: i64,
        producer_id: i64,
        /// The producer epoch of the repairs before the first window.
        repair_epoch: i16,
        shared_offset: i64,
        /// Pads keep the records at this shift.
        shift: i64,
        window: Window,
        map: Vec<Stretch>,
        /// By the wall clock. No record that waits for its push was written earlier. 0: not known.
        level_ms: i64,
        /// The leader's cleaner had passed this offset before the repairs, so a gap below it needs no tombstone.
        repaired_below: i64,
        failure: Option<PushFailure>,
    }

    pub struct StoredPush {
        /// Of the leader that wrote the record.
        leader_epoch: i32,
        /// Counts the records of the partition. A write has the version that it follows, or 0.
        version: i64,
        record: PushRecord,
        /// Offsets of groups here. The map keeps their stretches.
        held_offsets: Vec<i64>,
    }

    /// One partition in WriteMirrorStates. With neither `write` nor `hold` it only reads.
    pub struct PushAccess {
        topic_id: Uuid,
        partition_index: i32,
        write: Option<StoredPush>,
        /// Replaces `held_offsets`.
        hold: Option<Vec<i64>>,
    }

    /// In the order of the request.
    pub struct PushAnswer {
        error_code: i16,
        /// Null: nothing is recorded. After a write or a hold, `record` is left empty.
        stored: Option<StoredPush>,
    }
}

/// Where a group goes on at Kafka that would read `offset` next here. An offset that is not pushed yet gives the end
/// of what is pushed.
pub fn translate(map: &[Stretch], offset: i64) -> i64 {
    match map[..map.partition_point(|stretch| stretch.from <= offset)].last() {
        Some(stretch) => offset.min(stretch.to).saturating_add(stretch.shift),
        None => offset,
    }
}

impl StoredPush {
    pub fn encode(&self, out: &mut BytesMut) -> Result<(), EncodeError> {
        self.write(&mut Writer::new(out, 0, true))
    }

    pub fn decode(bytes: &[u8]) -> Result<StoredPush, DecodeError> {
        Field::read(&mut Reader::over_slice(bytes, 0, true))
    }
}
