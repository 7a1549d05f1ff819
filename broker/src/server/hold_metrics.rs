//! Metrics at the source of a synchronous mirror, which *holds* acknowledgements until the copy has the records: how
//! long writes wait, how many partitions are blocked, and whether the source has stopped waiting.

use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncHold;
use common::process::telemetry::{Metrics, Page};

use broker_groups::transaction::TransactionCoordinator;
use broker_replica::ReplicaManager;

pub(super) fn register(metrics: &Metrics, replicas: &ReplicaManager) {
    let help = "Seconds that replicated records have waited here for their synchronous copy";
    metrics.register("mirror_sync_wait_seconds", help, replicas.copy_waits());
}

pub(super) fn write(page: &mut Page<'_>, transactions: &TransactionCoordinator, image: &MetadataImage) {
    let holds = || image.synchronous.holds.values().filter(|hold| !hold.topics.is_empty());
    let help = "Partitions in which a record or commit here has waited for its copy longer than the time-out";
    let mut samples = page.gauge("mirror_sync_blocked_partitions", help);
    holds().for_each(|hold| samples.add(&labels(hold), transactions.blocked_partitions(hold).len() as f64));
    let help = "1 while this cluster goes on without its synchronous copy, else 0";
    let mut samples = page.gauge("mirror_sync_lifted", help);
    holds().for_each(|hold| samples.add(&labels(hold), f64::from(hold.lift.is_some())));
}

pub(super) fn labels(hold: &SyncHold) -> [(&str, &str); 2] {
    [("mirror", &hold.mirror), ("copy_cluster_id", &hold.copy_cluster_id)]
}
