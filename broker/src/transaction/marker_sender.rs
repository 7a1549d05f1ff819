//! Brings the markers of decided transactions to the leaders of their partitions.
//!
//! Each broker has one queue, which all shards share. A request takes all markers that wait in the queue. So a single
//! marker waits for no timer, and under load many transactions share a request.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{BrokerId, LeaderEpoch};
use common::process::task::TaskGroup;
use futures::StreamExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use protocol::messages::WriteTxnMarkersRequest;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::write_txn_markers_response::WritableTxnMarkerResult;
use protocol::{ErrorCode, Response};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tracing::warn;

use super::partitions::by_leader;
use super::shard::Entry;
use super::state::{Ending, Partitions, Status, by_topic};
use crate::coordinator::Peers;
use crate::metadata::MetadataCache;

/// So many of the largest transactions still fit into a request of the default size.
const REQUEST_MARKERS: usize = 128;
/// To one broker. A partition whose followers are slow holds up its own request, and the other requests go on.
const REQUESTS_AT_ONCE: usize = 16;
const QUEUE_MARKERS: usize = 4_096;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// An election of a leader takes less time, and is not worth a warning.
const WARN_AFTER: Duration = Duration::from_secs(30);

pub struct MarkerSender {
    peers: Arc<Peers>,
    metadata: Arc<MetadataCache>,
    tasks: TaskGroup,
    queues: Mutex<HashMap<BrokerId, mpsc::Sender<Queued>>>,
}

struct Queued {
    marker: WritableTxnMarker,
    result: oneshot::Sender<Result<WritableTxnMarkerResult, String>>,
}

impl MarkerSender {
    pub fn new(peers: Arc<Peers>, metadata: Arc<MetadataCache>, tasks: TaskGroup) -> MarkerSender {
        MarkerSender { peers, metadata, tasks, queues: Mutex::default() }
    }

    /// Returns when every partition has its marker. No error ends the attempts: the producer may have heard
    /// "committed", and a partition without its marker holds up all its readers.
    pub async fn write(&self, entry: &Entry, coordinator_epoch: LeaderEpoch) {
        let mut missing = entry.transaction.partitions.clone();
        let (mut pause, mut warn_at) = (FIRST_PAUSE, Instant::now() + WARN_AFTER);
        loop {
            let leaders = by_leader(&self.metadata.image(), std::mem::take(&mut missing));
            let attempts = leaders.into_iter().map(|(leader, mut partitions)| async move {
                let result = self.send(leader, marker(entry, &partitions, coordinator_epoch)).await;
                let why = result.and_then(|result| remove_written(&mut partitions, &result)).err();
                (partitions, why)
            });
            let mut last_error = None;
            for (partitions, why) in join_all(attempts).await {
                missing.extend(partitions);
                last_error = why.or(last_error);
            }
            let Some((topic, partition)) = missing.first() else { return };
            if Instant::now() >= warn_at {
                warn_at = Instant::now() + WARN_AFTER;
                let (transactional_id, topic) = (entry.id.as_str(), topic.as_str());
                warn!(
                    transactional_id,
                    topic, partition, last_error, "a transaction still waits for a marker"
                );
            }
            sleep(pause).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }

    async fn send(
        &self,
        leader: Option<BrokerId>,
        marker: WritableTxnMarker,
    ) -> Result<WritableTxnMarkerResult, String> {
        let leader = leader.ok_or("a partition has no leader")?;
        let queue = self.queues.lock().entry(leader).or_insert_with(|| self.open_queue(leader)).clone();
        let (result, answered) = oneshot::channel();
        queue.send(Queued { marker, result }).await.map_err(|_| "this broker shuts down")?;
        answered.await.map_err(|_| format!("broker {leader} has not answered for this marker"))?
    }

    fn open_queue(&self, leader: BrokerId) -> mpsc::Sender<Queued> {
        let (queue, waiting) = mpsc::channel(QUEUE_MARKERS);
        let (peers, shutdown) = (self.peers.clone(), self.tasks.shutdown_token());
        let requests = ReceiverStream::new(waiting)
            .ready_chunks(REQUEST_MARKERS)
            .for_each_concurrent(REQUESTS_AT_ONCE, move |queued| request(peers.clone(), leader, queued));
        self.tasks.spawn(format!("transaction-markers-{leader}"), async move {
            shutdown.run_until_cancelled(requests).await;
        });
        queue
    }
}

async fn request(peers: Arc<Peers>, leader: BrokerId, mut queued: Vec<Queued>) {
    // The response names a marker by its producer id alone. A second marker of an id comes again after its pause.
    let mut producers = HashSet::new();
    queued.retain(|queued| !queued.result.is_closed() && producers.insert(queued.marker.producer_id));
    let mut callers = HashMap::new();
    let mut markers = Vec::new();
    for Queued { marker, result } in queued {
        callers.insert(marker.producer_id, result);
        markers.push(marker);
    }
    let why = match peers.call(leader, WriteTxnMarkersRequest { markers }.into(), REQUEST_TIMEOUT).await {
        Ok(Response::WriteTxnMarkers(response)) => {
            for result in response.markers {
                if let Some(caller) = callers.remove(&result.producer_id.0) {
                    // A caller that has lost its shard needs no answer.
                    let _ = caller.send(Ok(result));
                }
            }
            return;
        }
        Ok(other) => format!("broker {leader} answered with {}", other.key().name()),
        Err(why) => why,
    };
    for caller in callers.into_values() {
        let _ = caller.send(Err(why.clone()));
    }
}

fn marker(entry: &Entry, partitions: &Partitions, coordinator_epoch: LeaderEpoch) -> WritableTxnMarker {
    let transaction = &entry.transaction;
    WritableTxnMarker {
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        transaction_result: transaction.status == Status::Prepare(Ending::Commit),
        topics: by_topic(partitions, |name, partition_indexes| WritableTxnMarkerTopic {
            name,
            partition_indexes,
        }),
        coordinator_epoch: coordinator_epoch.0,
        transaction_version: i8::try_from(transaction.version).unwrap_or(i8::MAX),
    }
}

/// A partition counts as written only if the result names the partition without an error.
fn remove_written(partitions: &mut Partitions, result: &WritableTxnMarkerResult) -> Result<(), String> {
    let mut refusal = Ok(());
    for topic in &result.topics {
        for partition in &topic.partitions {
            match ErrorCode::from_code(partition.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => _ = partitions.remove(&(topic.name.clone(), partition.partition_index)),
                code => refusal = Err(code.name().to_owned()),
            }
        }
    }
    refusal
}
