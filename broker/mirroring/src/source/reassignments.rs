//! While the source reassigns a partition, its Metadata answer lists both the old and the new replicas. Only its
//! controller tells how many will stay.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use protocol::{Request, Response};
use tokio::time::timeout;

use super::client::SourceClient;
use super::metadata::{self, SourceMetadata, SourceTopic};

/// The producers of a strict source may be waiting for the new copy.
const PATIENCE: Duration = Duration::from_secs(2);

/// Lowers the replica counts of these topics to what their reassignments will leave. If the source does not tell that,
/// the listed counts stay, because too many replicas do less harm than too few.
pub async fn count_staying_replicas(
    client: &SourceClient,
    listing: &mut SourceMetadata,
    mut names: Vec<Arc<str>>,
) {
    names.retain(|name| listing.topics.get(name).is_some_and(may_be_moving));
    if names.is_empty() {
        return;
    }
    let Ok(Some((running, later))) = timeout(PATIENCE, Box::pin(ask(client, &names))).await else { return };
    let mut lower = |topic: &str, index: i32, replicas: usize| {
        let listed = listing.topics.get_mut(topic).and_then(|topic| topic.partitions.get_mut(&index));
        if let Some(partition) = listed.filter(|_| replicas > 0) {
            partition.replicas = partition.replicas.min(replicas);
        }
    };
    for topic in &running.topics {
        for one in &topic.partitions {
            let staying = one.replicas.len().saturating_sub(one.removing_replicas.len());
            lower(topic.name.as_str(), one.partition_index, staying);
        }
    }
    for topic in later.topics.values() {
        for (index, partition) in &topic.partitions {
            lower(&topic.name, *index, partition.replicas);
        }
    }
}

/// A reassignment ends when its new replicas are in sync. So a partition with a full ISR shows the true count.
fn may_be_moving(topic: &SourceTopic) -> bool {
    let fewest = topic.replication_factor();
    fewest > 1 && !topic.partitions.values().any(|one| one.replicas == fewest && one.in_sync.len() >= fewest)
}

/// The second answer shows the reassignments that have ended since the listing.
async fn ask(
    client: &SourceClient,
    names: &[Arc<str>],
) -> Option<(ListPartitionReassignmentsResponse, SourceMetadata)> {
    let (Response::Metadata(cluster), _) =
        client.call(Request::Metadata(metadata::request(Some(&[])))).await.ok()?
    else {
        return None;
    };
    // With ZooKeeper, the other brokers do not forward the request.
    let (host, port) = metadata::parse_brokers(&cluster).ok()?.brokers.remove(&cluster.controller_id.0)?;
    let controller = format!("{host}:{port}");
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let (Response::ListPartitionReassignments(running), _) =
        client.call_at(&controller, request.into()).await.ok()?
    else {
        return None;
    };
    Some((running, client.metadata_at(&controller, Some(names)).await.unwrap_or_default()))
}
