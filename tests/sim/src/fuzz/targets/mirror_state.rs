//! Records of `__mirror_state`: a key and a value, as the coordinator loads them.
//!
//! An input is the length of the key, the key, and the value.

use broker_mirroring::coordinator::{StateEpoch, StateKey, StateRecord, journals, pushes};
use broker_mirroring::record::{decode_key, decode_value, encode_key, encode_value};
use broker_mirroring::to_kafka::push::{Event, LocalRead, Piece, Push, Terms};
use common::ids::{Association, CutId, LeaderEpoch, Offset, TopicId, TopicIdPartition};
use common::mirror_state::MirrorState;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::synchronous::journal::{Change, GroupOffset, Part};
use protocol::mirror::push_state::{PushRecord, Run, StoredPush, Stretch, Window, translate};
use uuid::Uuid;

use crate::fuzz::{Target, Trail, bound};

pub struct MirrorStates;

impl Target for MirrorStates {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let key =
            StateKey { mirror: "m1".into(), topic_id: TopicId(Uuid::from_bytes([0xab; 16])), partition: 3 };
        let key = encode_key(&key);
        let states = [
            MirrorState::Preparing,
            MirrorState::Mirroring,
            MirrorState::Stopping,
            MirrorState::Stopped,
            MirrorState::Failed,
        ];
        states
            .into_iter()
            .map(|state| {
                let record = StateRecord {
                    topic: "orders".into(),
                    partition: 3,
                    state,
                    association: Association(7),
                    leader_epoch: LeaderEpoch(5),
                    state_epoch: StateEpoch(2),
                    last_mirrored_offset: (state == MirrorState::Stopped).then_some(Offset(9)),
                    reason: "the source is away".into(),
                    reason_code: (state == MirrorState::Failed).then_some(ReasonCode::SourceCut),
                    since_ms: 1,
                    attempt: 4,
                    next_retry_ms: 9,
                    failed_state: (state == MirrorState::Failed).then_some(MirrorState::Mirroring),
                    heard: None,
                    checked_cut_id: Some(CutId(6)),
                };
                [&[key.len() as u8], &key[..], &encode_value(&record)].concat()
            })
            .chain([[&[key.len() as u8], &key[..], &push_value()].concat()])
            .chain(journal_records())
            .collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(4 << 10, 8, input)
    }

    fn longest_input_bytes(&self) -> usize {
        300
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        let Some((&key_bytes, rest)) = input.split_first() else { return trail };
        let (key, value) = rest.split_at(rest.len().min(key_bytes.into()));
        if let Some(key) = trail.result(decode_key(key)) {
            trail.size(key.coordinator_key().len());
            assert_eq!(decode_key(&encode_key(&key)), Ok(key), "a key that was read, written");
        }
        if let Some(record) = trail.result(decode_value(value)) {
            trail.accept();
            trail.note(record.state.code());
            trail.size(value.len());
            // A reason may be shortened.
            decode_value(&encode_value(&record))
                .unwrap_or_else(|error| panic!("a value that was read, written: {error}"));
        }
        if let Some(stored) = pushes::decode(value) {
            trail.accept();
            trail.size(stored.record.map.len() + stored.record.window.runs.len());
            resume(stored);
        }
        if let Some((mirror, change)) = trail.result(journals::decode(key, Some(value))) {
            trail.accept();
            let written = journals::encode(&mirror, &change);
            let read = journals::decode(&written.key, written.value.as_deref());
            assert_eq!(read, Ok((mirror, change)), "an entry of a journal that was read, written");
        }
        trail
    }
}

fn journal_records() -> [Vec<u8>; 3] {
    let (partition, association) = (TopicIdPartition::new(TopicId(Uuid::max()), 3), Association(7));
    let offset = GroupOffset {
        association,
        offset: 9,
        metadata: "note".into(),
        stamp: Default::default(),
        written_topics: [partition.topic_id].into(),
        stored_ms: 1,
    };
    let changes = [
        Change::Part {
            partition,
            producer_id: 5,
            part: Some(Part { association, first_offset: 2, last_offset: 4 }),
        },
        Change::Offset { group: "g".into(), partition, offset: Some(offset) },
        Change::MixedTopic { name: "orders".into(), seen_ms: Some(1) },
    ];
    changes.map(|change| {
        let record = journals::encode("m1", &change);
        [&[record.key.len() as u8], &record.key[..], &record.value.unwrap_or_default()[..]].concat()
    })
}

fn push_value() -> Vec<u8> {
    let runs = vec![Run { from: 10, to: 14 }, Run { from: 15, to: 17 }];
    let window = Window { producer_epoch: 1, first_sequence: 3, kafka_end: 12, from: 10, to: 18, runs };
    let map = vec![Stretch { from: 7, to: 10, shift: 2 }];
    let record = PushRecord { shift: 2, window, map, ..Default::default() };
    pushes::encode(&StoredPush { record, held_offsets: vec![8], ..Default::default() })
        .unwrap_or_default()
        .to_vec()
}

/// A leader reckons with whatever the coordinator can read.
fn resume(stored: StoredPush) {
    let PushRecord { push_id, producer_id, ref map, ref window, .. } = stored.record;
    let (end, to) = (window.kafka_end, window.to);
    translate(map, to);
    let pieces = vec![Piece { offset: window.from, count: 4 }];
    let leader_epoch = LeaderEpoch(stored.leader_epoch);
    let mut push = Push::new(Terms { push_id, producer_id, leader_epoch, padding: true });
    for event in [
        Event::Loaded(Some(stored)),
        Event::Ends { log_start: 0, log_end: end, high_watermark: end },
        Event::Stored { held_offsets: Vec::new() },
        Event::Read(LocalRead { pieces, end: to, stable_end: to, log_end: to, ..Default::default() }),
    ] {
        push.step(event, 0);
    }
}
