//! Records of `__consumer_offsets` for offsets, classic groups and consumer groups, as the coordinator loads them. Each
//! value is also read as the subscription and as the assignment of a classic consumer.
//!
//! An input is the length of the key, the key, and the value.

use broker_coordinator::{Replayed, Shard, StoredRecord};
use broker_groups::group::GroupShard;
use common::ids::{LeaderEpoch, Offset};
use protocol::consumer_offsets::applied_cuts::AppliedCuts;
use protocol::consumer_offsets::classic_consumer::{Assignment, NamedPartitions, Subscription};
use protocol::consumer_offsets::consumer_group::*;
use protocol::consumer_offsets::{CopiedStamp, GroupValue, Key, OffsetValue};
use uuid::Uuid;

use crate::fuzz::{Target, Trail, bound};

pub struct GroupRecords;

impl Target for GroupRecords {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let key = |part| ConsumerKey { group: "g".into(), part }.encode();
        let held = || {
            vec![TopicPartitions { topic_id: Uuid::max(), partitions: vec![0, 2], epochs: Some(vec![1, 3]) }]
        };
        let named = || vec![NamedPartitions { topic: "t".into(), partitions: vec![0, 2] }];
        let topics = || vec!["t".into()];
        let speaks = Speaks::Classic(ClassicMember {
            session_timeout_ms: 9,
            protocols: vec![ClassicProtocol::default()],
        });
        let offset = Key::Offset { group: "g", topic: "t", partition: 0 };
        let group = || Key::Group("g").encode();
        let stamped = OffsetValue {
            copied_stamp: Some(CopiedStamp::default()),
            client_use: Some(Default::default()),
            log_start: 9,
            is_copied: true,
            is_gone_at_source: true,
            ..Default::default()
        };
        let records = [
            (offset.encode(), stamped.encode(None)),
            (offset.encode(), OffsetValue::default().encode(None)),
            (Ok(AppliedCuts::key()), Ok(AppliedCuts { newest_cut_id: 7 }.encode())),
            (group(), GroupValue { members: vec![Default::default()], ..Default::default() }.encode()),
            (group(), Subscription { topics: topics(), owned: named(), ..Default::default() }.encode()),
            (group(), Assignment { topics: named(), ..Default::default() }.encode(1)),
            (key(Part::Group), EpochValue { epoch: 3, metadata_hash: 7 }.encode()),
            (key(Part::Target), TargetValue { epoch: 3, assigned_ms: 7 }.encode()),
            (
                key(Part::Member("m".into())),
                MemberValue { topics: topics(), speaks, ..Default::default() }.encode(),
            ),
            (key(Part::MemberTarget("m".into())), MemberTargetValue { topics: held() }.encode()),
            (
                key(Part::Current("m".into())),
                CurrentValue { assigned: held(), ..Default::default() }.encode(),
            ),
            (
                key(Part::Expression("t.*".into())),
                ExpressionValue { topics: topics(), ..Default::default() }.encode(),
            ),
        ];
        let records = records.into_iter().map(|(key, value)| (key.expect("a key"), value.expect("a value")));
        records.map(|(key, value)| [&[key.len() as u8], &key[..], &value[..]].concat()).collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(32 << 10, 64, input)
    }

    fn longest_input_bytes(&self) -> usize {
        400
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        let Some((&key_bytes, rest)) = input.split_first() else { return trail };
        let (key, value) = rest.split_at(rest.len().min(key_bytes.into()));
        trail.result(Subscription::decode(value));
        trail.result(Assignment::decode(value));
        let mut shard = GroupShard::default();
        let record = StoredRecord {
            offset: Offset(0),
            leader_epoch: LeaderEpoch(0),
            time_ms: 0,
            producer: None,
            key,
            value: Some(value),
        };
        if trail.result(shard.replay(&record)) == Some(Replayed::Taken) {
            trail.accept();
            trail.size(value.len());
            assert_eq!(
                shard.replay(&StoredRecord { value: None, ..record }),
                Ok(Replayed::Taken),
                "its tombstone"
            );
        }
        trail
    }
}
