//! Has the controller record which offsets a DeleteRecords request deletes. A mirror with its own retention repeats
//! such deletions, and must tell them from the source's expiry (ADR 76, ADR 138).

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use common::ids::*;
use protocol::proto::controller::{ProposeMirrorRequest, propose_mirror_request as wire};
use tracing::warn;

use crate::api::BrokerContext;
use broker_mirroring::local::MirrorController;

const PATIENCE: Duration = Duration::from_secs(5);

/// To be called before the log starts move, so that a copy which sees the move also finds its cause. DeleteRecords
/// goes on without the controllers. A copy with a separate retention then keeps the records, and shows that.
pub(super) async fn announce(broker: &BrokerContext, deletions: Vec<(TopicIdPartition, Range<Offset>)>) {
    let image = broker.mirroring.cache.image();
    let announced = deletions.into_iter().filter_map(|(id, offsets)| {
        let partition = image.partition(id).filter(|_| !offsets.is_empty())?;
        Some(wire::Deletion {
            topic_id: Bytes::copy_from_slice(id.topic_id.0.as_bytes()),
            partition: id.partition,
            leader_epoch: partition.registration.leader_epoch.0,
            from: offsets.start.0,
            end: offsets.end.0,
        })
    });
    let request = ProposeMirrorRequest { deletions: announced.collect(), ..Default::default() };
    if request.deletions.is_empty() {
        return;
    }
    let controller = MirrorController(broker.controller.clone());
    let is_recorded = match tokio::time::timeout(PATIENCE, controller.propose(request)).await {
        Ok(Ok(answer)) => answer.error_code == 0 && answer.results.iter().all(|one| one.error_code == 0),
        _ => false,
    };
    if !is_recorded {
        warn!(
            "could not record a DeleteRecords request, so a copy with its own retention keeps those records"
        );
    }
}
