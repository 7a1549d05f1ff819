//! WriteTxnMarkers: 2 tells the version of the transaction protocol (KIP-1228).

use kafka_protocol::messages::TopicName;

use crate::wire::structure;

structure! {
    pub struct WriteTxnMarkersRequest {
        markers: Vec<WritableTxnMarker>,
    }

    pub struct WritableTxnMarker {
        producer_id: i64,
        producer_epoch: i16,
        /// `true`: commit.
        transaction_result: bool,
        topics: Vec<WritableTxnMarkerTopic>,
        coordinator_epoch: i32,
        transaction_version: i8 [since 2],
    }

    pub struct WritableTxnMarkerTopic {
        name: TopicName,
        partition_indexes: Vec<i32>,
    }
}
