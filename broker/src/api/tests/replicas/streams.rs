//! The source of a stream, and who may read what a copy has not confirmed.

use std::sync::Arc;
use std::time::Duration;

use common::client::Connection;
use common::ids::*;
use common::metadata::MetadataRecord;
use common::metadata::synchronous::SyncMode;
use common::security::acl::{Acl, Operation, Origin, Policy, Resource};
use common::service::{Authorizer, Call};
use protocol::fetch::{ask_for_stream, is_streamed};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ApiKey, ErrorCode};
use tokio::time::Instant;

use super::cluster::*;
use super::fetching::{fetch, fetch_request, summary};
use super::holds::{confirm, hold};
use crate::api::testing::call;
use broker_replica::fetch::{FetchParams, SessionMetadata};
use broker_replica::fetch_session::{FetchPartition, FetchReader, PartitionKey};
use broker_replica::read::Isolation;

/// For one batch of partition 0, under leader epoch 0.
fn streamed(session: (i32, i32), offset: Option<i64>, spacing: Duration) -> FetchRequest {
    let named = Vec::from_iter(offset.map(|offset| (0, offset)));
    let mut request = fetch_request(session, &named, 300).with_max_bytes(1);
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.current_leader_epoch = 0;
    }
    ask_for_stream(request, spacing)
}

async fn receive(connection: &mut Connection) -> FetchResponse {
    let answer = FetchResponse::try_from(connection.receive(0).await.expect("answer"));
    answer.ok().filter(is_streamed).expect("an answer of the stream")
}

fn first_offset(answer: &FetchResponse) -> Option<i64> {
    let records = answer.responses.first()?.partitions[0].records.as_ref()?;
    Some(protocol::record_batch::batches(records).next()?.ok()?.header.base_offset)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_continues_by_itself_until_it_is_named_again_or_its_epoch_ends() {
    let cluster = Cluster::start(2, 1).await;
    cluster.create_topic(1);
    for _ in 0..3 {
        cluster.produce_all(1, 3).await;
    }
    let mut copy = cluster.client(1).await;
    let without_session = fetch(&mut copy, 17, streamed((0, -1), Some(0), Duration::ZERO)).await;
    assert!(!is_streamed(&without_session));
    let first = fetch(&mut copy, 17, streamed((0, 0), Some(0), Duration::ZERO)).await;
    assert_eq!((is_streamed(&first), first_offset(&first)), (true, Some(0)));

    let session = first.session_id;
    let steps = [(None, Some(3)), (None, Some(6)), (None, None), (Some(3), Some(3)), (None, Some(6))];
    let before = Instant::now();
    for (epoch, (named, _)) in (1..).zip(steps) {
        copy.send(&streamed((session, epoch), named, Duration::ZERO).into(), 17).await.expect("sent");
    }
    for (_, expected) in steps {
        assert_eq!(first_offset(&receive(&mut copy).await), expected);
    }

    // The third request has waited for 300 ms, and the last answer has left nothing behind.
    cluster.produce_all(1, 3).await;
    let spaced = fetch(&mut copy, 17, streamed((session, 6), None, Duration::from_millis(200))).await;
    assert_eq!(first_offset(&spaced), Some(9));
    assert!(before.elapsed() >= Duration::from_millis(500), "{:?}", before.elapsed());

    cluster.commit(vec![Cluster::elect(2)]);
    let fenced = fetch(&mut copy, 17, streamed((session, 7), None, Duration::ZERO)).await;
    assert_eq!(summary(&fenced), [(0, ErrorCode::FencedLeaderEpoch.code(), -1, 0)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_user_who_may_confirm_reads_unconfirmed_records() {
    let cluster = Cluster::start(1, 1).await;
    cluster.create_topic(1);
    hold(&cluster, SyncMode::Strict, 60_000);
    for _ in 0..2 {
        cluster.produce(1, 3, 1).expect("append");
    }
    confirm(&cluster, 1, 3);
    let (mut session_id, mut session_epoch) = (0, 0);
    // The right that the user gains, and where the records of the next answer end.
    for (gained, end) in [(Some(Operation::Read), Some(3)), (None, None), (Some(Operation::Alter), Some(6))] {
        if let Some(operation) = gained {
            let acl = Acl::allow("User:ANONYMOUS", operation, Resource::Topic(TOPIC));
            let origin = Origin { operator: true, mirrors: Vec::new(), revoked: Vec::new() };
            cluster.commit(vec![MetadataRecord::Acl { acl, origin }]);
        }
        let authorizer = Some(Arc::new(Authorizer::new(Policy::default())));
        let call = Call { authorizer, image: cluster.image(), ..call(ApiKey::Fetch, 17) };
        let params = FetchParams {
            call: &call,
            reader: FetchReader::Consumer(Isolation::Replicated),
            is_refill: false,
            rack: None,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_wait: Duration::ZERO,
            remote_wait: Duration::ZERO,
            request_bytes: 0,
            stream_spacing: Some(Duration::ZERO),
        };
        let wanted = (session_epoch == 0).then(|| FetchPartition {
            key: PartitionKey { topic_id: topic_id(), topic: None, partition: 0 },
            fetch_offset: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            leader_epoch: None,
            last_fetched_epoch: None,
            last_batch: None,
            max_bytes: 1 << 20,
        });
        let session = SessionMetadata { session_id, session_epoch };
        let answer =
            cluster.broker(1).replicas.fetch(params, session, Vec::from_iter(wanted), Vec::new()).await;
        (session_id, session_epoch) = (answer.session_id, session_epoch + 1);
        let read = answer.partitions.into_iter().next().map(|fetched| fetched.result.expect("read"));
        assert!(read.as_ref().is_none_or(|read| read.high_watermark == Offset(6)), "{read:?}");
        assert_eq!(read.and_then(|read| read.records).map(|records| records.end_offset.0), end, "{gained:?}");
    }
}
