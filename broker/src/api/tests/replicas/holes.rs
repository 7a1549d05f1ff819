//! A log with a hole is refilled, and does not fetch its way into the ISR before that.

use std::os::unix::fs::FileExt as _;

use common::ids::Offset;

use super::cluster::*;
use broker_log::refill::MissedCleaning;
use broker_replica::Partition;

/// Changes the last byte of the batch.
fn rot(partition: &Partition, offset: i64) {
    let log = partition.shared_log();
    let slice = log.read().read(Offset(offset), 1, Offset(i64::MAX), true).unwrap().unwrap();
    let broker_log::SlicePlace::File { file, position } = slice.place else { panic!("it is on the disk") };
    file.write_all_at(&[0xee], position + slice.length as u64 - 1).unwrap();
    log.write().pretend_hole(Offset(offset));
}

fn is_whole(partition: &Partition) -> bool {
    partition.shared_log().read().first_missing_range().is_none()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_fills_its_hole_before_it_joins_the_isr() {
    let cluster = Cluster::start(2, 1).await;
    cluster.create_topic(1);
    cluster.produce_all(1, 3).await;
    cluster.fence(2, true);
    let (leader, follower) = (cluster.partition(1, 0), cluster.partition(2, 0));
    rot(&follower, 0);
    cluster.produce_all(1, 3).await;
    cluster.fence(2, false);
    until(&leader, "the follower joins", |status| status.isr.len() == 2).await;
    assert!(is_whole(&follower));
    assert_eq!(bytes_of(&follower), bytes_of(&leader));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_the_isr_cannot_spare_copies_from_its_follower() {
    let cluster = Cluster::start(2, 2).await;
    cluster.create_topic(1);
    for _ in 0..3 {
        cluster.produce_all(1, 3).await;
    }
    let leader = cluster.partition(1, 0);
    let before = bytes_of(&leader);
    rot(&leader, 3);
    until(&leader, "the refill", |_| is_whole(&leader)).await;
    assert_eq!(bytes_of(&leader), before);
    cluster.produce_all(1, 3).await;
    assert_eq!(bytes_of(&leader), bytes_of(&cluster.partition(2, 0)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_waits_for_the_refill_of_a_stale_log_that_takes_writes() {
    let cluster = Cluster::start(2, 1).await;
    cluster.create_topic(1);
    cluster.produce_all(1, 3).await;
    let stale = MissedCleaning::stale_below(Offset(3));
    let (leader, follower) = (cluster.partition(1, 0), cluster.partition(2, 0));
    leader.note_missed_cleaning(stale).unwrap();
    follower.note_missed_cleaning(stale).unwrap();
    let mended = Some(MissedCleaning { is_stale: false, ..stale });
    until(&follower, "the refill", |_| follower.shared_log().read().missed_cleaning() == mended).await;
    assert_eq!(bytes_of(&follower), bytes_of(&leader));
}
