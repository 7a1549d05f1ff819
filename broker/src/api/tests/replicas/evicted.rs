//! Readers of offsets that only the remote tier has.

use common::ids::Offset;

use super::cluster::*;
use super::fetching::{fetch, fetch_request, summary};
use broker_log::testing::Bucket;
use broker_replica::ReadFailure;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_waits_for_evicted_records_and_other_readers_hear_not_now() {
    let cluster = Cluster::start(1, 1).await;
    cluster.create_topic(1);
    cluster.produce_all(1, 3).await;
    let partition = cluster.partition(1, 0);
    let log = partition.shared_log();
    let bucket = Bucket::of(&log.read());
    log.write().set_tier(bucket.tier(3)).unwrap();
    log.write().set_remote(Some(bucket.clone()));
    assert_eq!(log.evict(bucket.eviction(3), 0).unwrap(), 1);

    assert!(matches!(partition.replicated_batches(Offset(0), 1000), Err(ReadFailure::NotNow(_))));
    let mut connection = cluster.client(1).await;
    let empty = fetch(&mut connection, 12, fetch_request((0, -1), &[(0, 0)], 20)).await;
    assert_eq!(summary(&empty), [(0, 0, 3, 0)]);

    let opening = async {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        bucket.opened.cancel();
    };
    let (answer, ()) =
        tokio::join!(fetch(&mut connection, 12, fetch_request((0, -1), &[(0, 0)], 20_000)), opening);
    assert_eq!(answer.responses[0].partitions[0].records.as_deref(), Some(&bucket.records[..]));
}
