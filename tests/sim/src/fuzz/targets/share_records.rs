//! Records of share groups, in `__consumer_offsets` and in `__share_group_state`.
//!
//! An input is the length of the key, the key, and the value. An empty value is a tombstone.

use broker_coordinator::{CoordinatorRecord, Shard};
use broker_groups::group::GroupShard;
use broker_groups::share::state::StateShard;
use bytes::Bytes;
use common::ids::Offset;
use protocol::consumer_offsets::share_group::*;
use protocol::share_state::{Snapshot, StateBatch, StateKey, StateRecord, Update};

use crate::fuzz::{Target, Trail, bound};

pub struct ShareRecords;

fn batches(first_offset: i64) -> Vec<StateBatch> {
    vec![StateBatch { first_offset, last_offset: first_offset + 5, delivery_state: 2, delivery_count: 1 }]
}

fn snapshot() -> StateRecord {
    StateRecord::Snapshot(Snapshot { batches: batches(3), delivery_complete_count: 6, ..Snapshot::default() })
}

fn replay(shard: &mut impl Shard, (key, value): (Bytes, Option<Bytes>)) {
    shard.replay(&CoordinatorRecord { key, value }.stored(Offset::ZERO, 0)).expect("a record that was read");
}

impl Target for ShareRecords {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let topics = vec![TopicPartitions { partitions: vec![0, 1], ..Default::default() }];
        let named = vec![NamedPartitions { name: "jobs".into(), partitions: vec![2], ..Default::default() }];
        let deleting = vec![NamedTopic::default()];
        let of_group = [
            ShareRecord::Member(
                "m".into(),
                Some(MemberValue { topics: vec!["jobs".into()], ..Default::default() }),
            ),
            ShareRecord::Epoch(Some(EpochValue::default())),
            ShareRecord::Target(Some(TargetValue { epoch: 2, assigned_ms: 9 })),
            ShareRecord::MemberTarget("m".into(), Some(MemberTargetValue { topics: topics.clone() })),
            ShareRecord::Current("m".into(), Some(CurrentValue { assigned: topics, ..Default::default() })),
            ShareRecord::Partitions(Some(PartitionsValue {
                initializing: named.clone(),
                initialized: named,
                deleting,
            })),
        ];
        let update =
            StateRecord::Update(Update { batches: [batches(0), batches(7)].concat(), ..Update::default() });
        let of_state =
            [snapshot(), update, StateRecord::Tombstone].map(|record| record.encode(&StateKey::default()));
        let encoded = of_group.iter().map(|record| record.encode(&"g".into())).chain(of_state).flatten();
        encoded
            .map(|(key, value)| [&[key.len() as u8], &key[..], &value.unwrap_or_default()[..]].concat())
            .collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(64 << 10, 256, input)
    }

    fn longest_input_bytes(&self) -> usize {
        300
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        let Some((&key_bytes, rest)) = input.split_first() else { return trail };
        let (key, value) = rest.split_at(rest.len().min(key_bytes.into()));
        let value = Some(value).filter(|value| !value.is_empty());
        if let Some((group, record)) = trail.result(ShareRecord::decode(key, value)) {
            trail.accept();
            trail.size(input.len());
            let written = record.encode(&group).expect("a record that was read");
            assert_eq!(ShareRecord::decode(&written.0, written.1.as_deref()).ok(), Some((group, record)));
            replay(&mut GroupShard::default(), written);
        }
        if let Some(Some((key, record))) = trail.result(StateRecord::decode(key, value)) {
            trail.accept();
            trail.size(input.len());
            // An update counts only after a snapshot.
            let mut shard = StateShard::default();
            for record in [snapshot(), record] {
                replay(&mut shard, record.encode(&key).expect("a record that was read"));
            }
        }
        trail
    }
}
