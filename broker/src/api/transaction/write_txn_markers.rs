//! WriteTxnMarkers. Transaction coordinators send this request, and so does an operator who aborts a transaction that
//! hangs (KIP-664).

use std::time::Duration;

use common::ids::*;
use common::names::OFFSETS_TOPIC;
use common::process::fault;
use common::service::Call;
use futures::{StreamExt as _, stream};
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use protocol::record_batch::EndTxnMarker;
use protocol::{ErrorCode, outcome};
use tokio::time::{Instant, timeout_at};

use crate::api::BrokerContext;
use crate::api::topic_names::is_internal;
use broker_replica::permits::{Marker, Producer};

/// For the replication of all markers of a request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Bounds the memory for a request that names very many partitions.
const MARKERS_AT_ONCE: usize = 4_096;

/// The log that takes a marker.
#[derive(Clone, Copy)]
enum Target {
    Partition(TopicIdPartition),
    /// The group coordinator is the only writer of its log.
    Offsets(i32),
}

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let deadline = Instant::now() + TIMEOUT;
    let mut wanted = Vec::new();
    for sent in &request.markers {
        for topic in &sent.topics {
            let targets = topic.partition_indexes.iter().map(|index| target(call, &topic.name, *index));
            wanted.extend(targets.map(|target| (target, marker(sent))));
        }
    }
    let writes = stream::iter(wanted).map(|(target, marker)| async move {
        let written = timeout_at(deadline, write(broker, target?, marker)).await;
        written.unwrap_or(Err(ErrorCode::RequestTimedOut))
    });
    let results: Vec<Result<(), ErrorCode>> = writes.buffered(MARKERS_AT_ONCE).collect().await;
    let mut codes = results.into_iter().map(|result| result.err().unwrap_or(ErrorCode::None));
    outcome::written_markers(&request, || codes.next().unwrap_or(ErrorCode::UnknownServerError).code())
}

fn marker(sent: &WritableTxnMarker) -> Marker {
    Marker {
        producer: Producer { id: ProducerId(sent.producer_id), epoch: ProducerEpoch(sent.producer_epoch) },
        end: EndTxnMarker { committed: sent.transaction_result, coordinator_epoch: sent.coordinator_epoch },
        raises_epoch: sent.transaction_version >= 2,
    }
}

fn target(call: &Call, topic: &str, index: i32) -> Result<Target, ErrorCode> {
    let id = call.image.topic(topic).map(|topic| TopicIdPartition::new(topic.id, index));
    let id = id.filter(|id| call.image.partition(*id).is_some()).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    match topic {
        OFFSETS_TOPIC => Ok(Target::Offsets(index)),
        _ if is_internal(topic) => Err(ErrorCode::InvalidTopicException),
        _ => Ok(Target::Partition(id)),
    }
}

async fn write(broker: &BrokerContext, target: Target, marker: Marker) -> Result<(), ErrorCode> {
    match target {
        Target::Offsets(index) => broker.groups.end_transaction(index, marker).await,
        Target::Partition(id) => {
            fault::point("transaction.marker", id).await;
            let partition = broker.replicas.local_partition(id).map_err(|error| error.code())?;
            partition.end_transaction(marker).await.map_err(|failure| failure.code())
        }
    }
}
