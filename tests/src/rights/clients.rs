//! The rows for records, groups and transactions.

use common::security::acl::Operation::*;
use common::security::acl::Resource::{self, Cluster, Group, Topic, TransactionalId as Transaction};
use protocol::messages::*;
use protocol::mirror::CopiedOffsets;

use super::Outcome::{Error, Hides};
use super::requests::{Form, init_producer, name};
use super::stage::{CONSUMERS, IDLE, ORDERS, PAYMENTS, READERS, SHARERS};
use super::{Right, Row, SPARE, row};
use crate::message;

const TOPIC: Resource<'_> = Topic(ORDERS);
const GROUP: Resource<'_> = Group(SPARE);
const TRANSACT: Right = (Write, Transaction(SPARE));
const AS_BROKER: Right = (ClusterAction, Cluster);
const MARK: CopiedOffsets = CopiedOffsets { association: 1, metadata_offset: 1, idle_ms: 0 };

pub(super) fn rows() -> Vec<Row> {
    [records(), groups(), offsets(), share_groups(), transactions()].into_iter().flatten().collect()
}

fn records() -> Vec<Row> {
    let metadata = |topic: &str| message!(MetadataRequest { topics: Some[name: Some(name(topic))] });
    let epoch =
        |_: Form<'_>| message!(OffsetForLeaderEpochRequest { topics: [topic: name(ORDERS), partitions: []] });
    vec![
        row(&[(Write, TOPIC)], |form| form.produce(None)),
        row(&[(Read, TOPIC)], |form| form.fetch(-1)),
        row(&[AS_BROKER], |form| form.fetch(7)).or_else(Error(29)),
        row(
            &[(Describe, TOPIC)],
            |_| message!(ListOffsetsRequest { replica_id: BrokerId(-1), topics: [name: name(ORDERS), partitions: []] }),
        ),
        row(&[(Describe, TOPIC)], move |_| metadata(ORDERS)),
        row(
            &[(Describe, TOPIC)],
            |form| message!(MetadataRequest { topics: Some[name: None, topic_id: form.topic_id] }),
        )
        .since(12),
        row(&[(Describe, TOPIC)], |form| {
            message!(MetadataRequest { topics: (form.version == 0).then(Vec::new) })
        })
        .or_else(Hides(ORDERS)),
        row(&[(Describe, Topic("new")), (Create, Topic("new"))], move |_| metadata("new")),
        row(&[(Describe, Topic("newer")), (Create, Cluster)], move |_| metadata("newer")).or_else(Error(29)),
        row(
            &[(Describe, TOPIC)],
            |_| message!(DescribeTopicPartitionsRequest { topics: [name: name(ORDERS)] }),
        ),
        row(&[(Describe, TOPIC)], |_| DescribeTopicPartitionsRequest::default()).or_else(Hides(ORDERS)),
        row(&[(Describe, TOPIC)], epoch),
        row(&[AS_BROKER], epoch).or_else(Error(29)),
        row(
            &[(Read, TOPIC)],
            |_| message!(DescribeProducersRequest { topics: [name: name(ORDERS), partition_indexes: vec![0]] }),
        ),
        row(
            &[(Delete, TOPIC)],
            |_| message!(DeleteRecordsRequest { topics: [name: name(ORDERS), partitions: []] }),
        ),
    ]
}

fn groups() -> Vec<Row> {
    vec![
        row(&[(Describe, GROUP)], |form| form.find(0, SPARE)),
        row(&[(Read, GROUP)], |_| JoinGroupRequest::default().with_group_id(name(SPARE))),
        row(&[(Read, GROUP)], |_| HeartbeatRequest::default().with_group_id(name(SPARE))),
        row(&[(Read, GROUP)], |_| LeaveGroupRequest::default().with_group_id(name(SPARE))),
        row(&[(Read, GROUP)], |_| {
            message!(SyncGroupRequest {
                group_id: name(SPARE),
                protocol_type: name("a"),
                protocol_name: name("b")
            })
        }),
        row(&[(Read, GROUP), (Describe, TOPIC)], |form| form.join_consumers(SPARE)),
        row(&[(Describe, GROUP)], |_| DescribeGroupsRequest::default().with_groups(vec![name(SPARE)])),
        row(&[(Describe, Group(CONSUMERS)), (Describe, TOPIC)], |_| {
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![name(CONSUMERS)])
        }),
        row(&[(Describe, Group(READERS))], |_| ListGroupsRequest::default()).or_else(Hides(READERS)),
        row(&[(Describe, Cluster)], |_| ListGroupsRequest::default()).or_else(Hides(READERS)),
        row(&[(Delete, GROUP)], |_| DeleteGroupsRequest::default().with_groups_names(vec![name(SPARE)])),
    ]
}

fn offsets() -> Vec<Row> {
    let readers = Group(READERS);
    vec![
        row(&[(Read, readers), (Read, TOPIC)], |form| form.commit(READERS)),
        row(&[(Read, readers), AS_BROKER, (Read, TOPIC)], |form| {
            let mut request = form.commit(READERS);
            request.topics[0].unknown_tagged_fields = MARK.tagged_fields();
            request
        })
        .since(8)
        .ours(),
        row(&[(Describe, readers), (Describe, TOPIC)], |form| form.offset(READERS)),
        row(&[(Describe, readers), (Describe, TOPIC)], |form| match form.version {
            8.. => message!(OffsetFetchRequest { groups: [group_id: name(READERS), topics: None] }),
            _ => message!(OffsetFetchRequest { group_id: name(READERS), topics: None }),
        })
        .since(2)
        .until(9)
        .or_else(Hides(ORDERS)),
        row(&[(Delete, Group(CONSUMERS)), (Read, TOPIC)], |_| {
            message!(OffsetDeleteRequest {
                group_id: name(CONSUMERS), topics: [name: name(ORDERS), partitions: []]
            })
        }),
    ]
}

fn share_groups() -> Vec<Row> {
    let (sharers, idle) = (Group(SHARERS), Group(IDLE));
    macro_rules! state {
        ($request:ident) => {
            row(&[AS_BROKER], |form| $request::of(name(SPARE), form.topic_id, Default::default()))
        };
    }
    vec![
        row(&[AS_BROKER], |form| form.find(2, "spare:AAAAAAAAAAAAAAAAAAAAAg:0")).since(6),
        row(&[(Read, sharers), (Describe, TOPIC)], |form| form.join_sharers(SHARERS)),
        row(&[(Describe, sharers), (Describe, TOPIC)], |_| {
            ShareGroupDescribeRequest::default().with_group_ids(vec![name(SHARERS)])
        }),
        row(&[(Read, sharers), (Read, TOPIC)], |form| form.share_fetch(SHARERS, 0)),
        row(&[(Read, sharers), (Read, TOPIC)], |form| form.reject(SHARERS, 1)),
        row(&[(Describe, sharers), (Describe, TOPIC)], |_| {
            message!(DescribeShareGroupOffsetsRequest {
                groups: [group_id: name(SHARERS), topics: Some[topic_name: name(ORDERS), partitions: vec![0]]]
            })
        }),
        row(&[(Describe, sharers), (Describe, TOPIC)], |_| {
            message!(DescribeShareGroupOffsetsRequest { groups: [group_id: name(SHARERS), topics: None] })
        })
        .or_else(Hides(ORDERS)),
        row(&[(Read, idle), (Read, TOPIC)], |form| form.share_from_start(IDLE)),
        row(&[(Read, idle), AS_BROKER, (Read, TOPIC)], |form| {
            let mut request = form.share_from_start(IDLE);
            request.topics[0].unknown_tagged_fields = MARK.tagged_fields();
            request
        })
        .ours(),
        row(&[(Delete, idle), (Read, TOPIC)], |_| {
            message!(DeleteShareGroupOffsetsRequest { group_id: name(IDLE), topics: [topic_name: name(ORDERS)] })
        }),
        state!(InitializeShareGroupStateRequest),
        state!(ReadShareGroupStateRequest),
        state!(WriteShareGroupStateRequest),
        state!(DeleteShareGroupStateRequest),
        state!(ReadShareGroupStateSummaryRequest),
    ]
}

fn transactions() -> Vec<Row> {
    let see_payments = (Describe, Transaction(PAYMENTS));
    let markers = |_: Form<'_>| {
        message!(WriteTxnMarkersRequest {
            markers: [topics: [name: name(SPARE), partition_indexes: vec![0]]]
        })
    };
    vec![
        row(&[(Describe, Transaction(SPARE))], |form| form.find(1, SPARE)).since(1),
        row(&[TRANSACT], |_| init_producer(Some(SPARE))),
        row(&[(IdempotentWrite, Cluster)], |_| init_producer(None)),
        row(&[(Write, TOPIC)], |_| init_producer(None)).or_else(Error(31)),
        row(&[TRANSACT, (Write, TOPIC)], |form| form.produce(Some(SPARE))),
        row(&[TRANSACT, (Write, TOPIC)], |form| form.add_partition(SPARE)).until(3),
        row(&[AS_BROKER], |_| {
            message!(AddPartitionsToTxnRequest {
                transactions: [transactional_id: name(SPARE), topics: [name: name(ORDERS), partitions: vec![0]]]
            })
        })
        .since(4),
        row(&[TRANSACT, (Read, GROUP)], |_| {
            AddOffsetsToTxnRequest::default().with_transactional_id(name(SPARE)).with_group_id(name(SPARE))
        }),
        row(&[TRANSACT], |_| EndTxnRequest::default().with_transactional_id(name(SPARE))),
        row(&[TRANSACT, (Read, GROUP), (Read, TOPIC)], |form| {
            let topics = form.commit(SPARE).topics;
            message!(TxnOffsetCommitRequest { transactional_id: name(SPARE), group_id: name(SPARE), topics: topics })
        }),
        row(&[AS_BROKER], markers),
        row(&[(Alter, Cluster)], markers),
        row(&[see_payments, (Describe, TOPIC)], |_| {
            DescribeTransactionsRequest::default().with_transactional_ids(vec![name(PAYMENTS)])
        })
        .or_else(Hides(ORDERS)),
        row(&[see_payments], |_| ListTransactionsRequest::default()).or_else(Hides(PAYMENTS)),
    ]
}
