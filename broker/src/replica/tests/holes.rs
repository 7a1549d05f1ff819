//! A log with a hole does not fetch its way into the ISR.

use std::sync::Arc;

use common::ids::Offset;
use common::metadata::record::PartitionChange;

use super::cluster::*;
use crate::replica::{Partition, PartitionRole};

/// Broker 2 follows, is in the ISR, and has a hole.
async fn with_hole() -> (Arc<Cluster>, Arc<Partition>) {
    let cluster = Cluster::start(2, 1).await;
    cluster.create_topic(1);
    cluster.produce_all(1, 3).await;
    let damaged = cluster.partition(2, 0);
    damaged.lock().log.write().pretend_hole(Offset(1));
    (cluster, damaged)
}

fn lose_leader(cluster: &Cluster) {
    let change = PartitionChange { leader: Some(None), ..PartitionChange::default() };
    cluster.commit(vec![Cluster::change(0, change)]);
}

async fn copies_anew_after_an_election(cluster: &Cluster, damaged: &Arc<Partition>) {
    assert!(Arc::ptr_eq(damaged, &cluster.partition(2, 0)), "the log must stay until now");
    cluster.commit(vec![Cluster::elect(1)]);
    let follower = cluster.partition(2, 0);
    until(&follower, "the new copy", |status| status.log_end_offset == Offset(3)).await;
    assert_eq!(follower.lock().log.read().hole(), None);
    assert_eq!(bytes_of(&follower), bytes_of(&cluster.partition(1, 0)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d12_a_log_with_a_hole_is_copied_anew_when_a_leader_comes() {
    let (cluster, damaged) = with_hole().await;
    lose_leader(&cluster);
    cluster.fence(2, true);
    copies_anew_after_an_election(&cluster, &damaged).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d12_a_log_with_a_hole_stops_fetching_when_it_leaves_the_isr() {
    let (cluster, damaged) = with_hole().await;
    lose_leader(&cluster);
    cluster.commit(vec![Cluster::elect(1)]);
    assert_eq!(damaged.status().role, PartitionRole::Follower, "others count on a member of the ISR");
    cluster.fence(2, true);
    assert_eq!(damaged.status().role, PartitionRole::None);
    lose_leader(&cluster);
    copies_anew_after_an_election(&cluster, &damaged).await;
}
