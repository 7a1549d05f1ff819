//! rules.md#copied-transactions-end.

use common::ids::*;
use common::metadata::MetadataRecord;
use common::metadata::record::CutKind;
use protocol::record_batch::{BatchBuilder, EndTxnMarker};

use super::cluster::*;
use broker_replica::cut::owed_markers;

/// Producer 7 has committed once, under coordinator epoch 9. Its next transaction is open from offset 2 on.
fn stop_with_open_transaction(cluster: &Cluster) {
    cluster.create_topic(1);
    cluster.add_to_mirror();
    let at = |offset, sequence| {
        BatchBuilder::new().base_offset(offset).leader_epoch(0).producer(7, 4, sequence).transactional()
    };
    for batch in [
        at(0, 0).record(1, None, Some(b"committed")),
        at(1, -1).end_txn_marker(1, EndTxnMarker { committed: true, coordinator_epoch: 9 }),
        at(2, 1).record(1, None, Some(b"open")),
    ] {
        cluster.partition(1, 0).append_mirrored(LeaderEpoch(0), &batch.build()).expect("mirrored");
    }
    cluster.remove_from_mirror();
    cluster.commit(vec![cluster.cut(CutKind::Stopping, 1, 3, 1)]);
}

fn release(cluster: &Cluster) -> MetadataRecord {
    MetadataRecord::Release {
        topic_id: topic_id(),
        partition: 0,
        association: cluster.association().expect("association"),
        offset: Offset(3),
        source_cluster_id: "source".to_owned(),
        checked_cut_id: -1,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_transaction_is_aborted_once_after_the_release_under_the_sources_epochs() {
    let cluster = Cluster::start(1, 1).await;
    stop_with_open_transaction(&cluster);
    let partition = cluster.partition(1, 0);
    cluster.commit(vec![cluster.cut(CutKind::Loss, 1, 3, 2)]);
    cluster.broker(1).replicas.tick();
    assert_eq!(partition.status().log_end_offset, Offset(3), "nothing is cut or written before the release");
    cluster.commit(vec![release(&cluster)]);
    assert_eq!(partition.status().last_stable_offset, Offset(4));
    cluster.broker(1).replicas.tick();
    assert_eq!(partition.status().log_end_offset, Offset(4));
    let known = partition.shared_log().read().active_producers()[0];
    assert_eq!((known.producer_epoch, known.coordinator_epoch), (ProducerEpoch(4), 9));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_writes_the_marker_that_is_owed() {
    let cluster = Cluster::start(2, 2).await;
    stop_with_open_transaction(&cluster);
    let next = cluster.partition(2, 0);
    until(&next, "the copy", |status| status.log_end_offset == Offset(3)).await;
    cluster.commit(vec![release(&cluster), Cluster::elect(2)]);
    until(&next, "the marker", |status| status.last_stable_offset == Offset(4)).await;
    assert_eq!(bytes_of(&cluster.partition(1, 0)), bytes_of(&next));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_began_after_the_failover_is_left_to_its_coordinator() {
    let cluster = Cluster::start(1, 1).await;
    stop_with_open_transaction(&cluster);
    let producers = cluster.partition(1, 0).shared_log().read().producer_state().clone();
    let mut cuts = cluster.image().partition(id(0)).expect("partition").mirror.cuts.clone();
    for (cut, epoch, owed) in [(3, Some(0), 1), (3, None, 1), (3, Some(1), 0), (2, None, 0)] {
        cuts[0].offset = Offset(cut);
        assert_eq!(
            owed_markers(&cuts, &producers, &[], |_| epoch.map(LeaderEpoch)).len(),
            owed,
            "{cut} {epoch:?}"
        );
    }
}
