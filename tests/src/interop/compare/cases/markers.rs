//! Markers, and offsets of producers that no transaction coordinator knows.

use protocol::ApiKey;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::*;

use crate::client::{text, topic_name};
use crate::interop::compare::{Case, all, case};

const PRODUCER: i64 = 7_100;

fn marker(name: &'static str, topic: &'static str, producer_epoch: i16, coordinator_epoch: i32) -> Case {
    case(name, all(ApiKey::WriteTxnMarkers), move |_, _| {
        let marker = WritableTxnMarker {
            producer_id: PRODUCER,
            producer_epoch,
            transaction_result: true,
            topics: vec![WritableTxnMarkerTopic { name: topic_name(topic), partition_indexes: vec![0] }],
            coordinator_epoch,
            transaction_version: 2,
        };
        WriteTxnMarkersRequest { markers: vec![marker] }
    })
}

fn commit(name: &'static str, group: &'static str, topic: &'static str, partitions: &'static [i32]) -> Case {
    case(name, all(ApiKey::TxnOffsetCommit), move |server, _| {
        let partition = |index: &i32| OffsetCommitRequestPartition::default().with_partition_index(*index);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_topic_id(server.id(topic))
            .with_partitions(partitions.iter().map(partition).collect());
        TxnOffsetCommitRequest {
            transactional_id: text("stranger"),
            group_id: GroupId(text(group)),
            producer_id: PRODUCER + 1,
            topics: vec![topic],
            ..Default::default()
        }
    })
}

pub fn cases() -> Vec<Case> {
    let mut cases = vec![
        marker("an unknown topic", "nowhere", 3, 3),
        commit("a foreign transactional id", "readers", "t", &[0]),
        commit("an unknown topic", "readers", "nowhere", &[0]),
        commit("an unknown partition", "readers", "t", &[0, 99]),
        commit("an empty group id", "", "t", &[0]),
    ];
    for topic in ["t", common::names::OFFSETS_TOPIC] {
        cases.push(marker("no open transaction", topic, 3, 3));
        cases.push(marker("an old producer epoch", topic, 2, 3));
        cases.push(marker("an old coordinator epoch", topic, 4, 2));
    }
    cases
}
