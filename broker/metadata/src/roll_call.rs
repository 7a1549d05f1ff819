//! While no active controller answers, the broker tells every controller whether it has metadata, so that controllers
//! with empty disks do not found a new quorum over an existing cluster (ADR 98). It also redials outdated addresses.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::ids::BrokerEpoch;
use common::metadata::floor::{OldPeer, reads_floor};
use common::metadata::{MetadataImage, features};
use common::network::grpc::{BROKER_WITH_METADATA_KEY, EMPTY_BROKER_KEY};
use common::process::concurrent::join_all;
use protocol::proto::controller::IdentifyRequest;
use protocol::proto::controller::peers_client::PeersClient;
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataValue;

use super::controller_channel::ControllerChannel;
use super::controllers::{Controller, is_stranger};

const INTERVAL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than an ordinary election.
const SILENCE: Duration = Duration::from_secs(2);

pub struct RollCall {
    pub channel: Arc<ControllerChannel>,
    /// Where the broker keeps its metadata.
    pub snapshot: PathBuf,
    /// Whether the broker has found partitions at its start. They count as metadata, also if the snapshot is gone.
    pub has_logs: bool,
}

/// A broker with metadata below the floor leaves its logs untouched while a controller of an old release runs
/// (ADR 189).
pub async fn require_no_old_controller(
    channel: &ControllerChannel,
    stored: &MetadataImage,
) -> Result<(), OldPeer> {
    if !stored.is_below_floor() {
        return Ok(());
    }
    for controller in channel.controllers().iter() {
        let request = IdentifyRequest { cluster_id: channel.cluster_id().to_owned(), wants_reasons: false };
        let answer = timeout(TIMEOUT, PeersClient::new(controller.channel.clone()).identify(request)).await;
        if let Ok(Ok(answer)) = answer
            && !reads_floor(&features::from_wire(answer.into_inner().features))
        {
            let peer = format!("controller {}", controller.node_id);
            return Err(OldPeer { level: stored.metadata_level(), peer });
        }
    }
    Ok(())
}

impl RollCall {
    /// Never ends.
    pub async fn run(self) {
        // A file that cannot be examined may be there.
        let had_metadata = self.has_logs || self.snapshot.try_exists().unwrap_or(true);
        loop {
            let is_registered = self.channel.broker_epoch() != BrokerEpoch(-1);
            if !is_registered || self.channel.pulses.silence() >= SILENCE {
                let key =
                    if had_metadata || is_registered { BROKER_WITH_METADATA_KEY } else { EMPTY_BROKER_KEY };
                let controllers = self.channel.controllers();
                let mut calls = Vec::new();
                for controller in controllers.iter() {
                    calls.push(self.call(controller, key));
                }
                join_all(calls).await;
            }
            sleep(INTERVAL).await;
        }
    }

    async fn call(&self, controller: &Controller, key: &'static str) {
        let cluster_id = self.channel.cluster_id().to_owned();
        let mut request = tonic::Request::new(IdentifyRequest { cluster_id, wants_reasons: false });
        request.metadata_mut().insert(key, MetadataValue::from(self.channel.broker_id().0));
        let mut client = PeersClient::new(controller.channel.clone());
        let is_another = match timeout(TIMEOUT, client.identify(request)).await {
            Ok(Ok(answer)) => answer.get_ref().node_id != controller.node_id,
            Ok(Err(status)) => is_stranger(&status),
            Err(_) => false,
        };
        if is_another {
            self.channel.redial(&controller.address);
        }
    }
}
