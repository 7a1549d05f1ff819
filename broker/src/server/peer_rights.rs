//! Keeps asking the other brokers whether they grant this one CLUSTER_ACTION, so that the status can warn before a
//! failover needs it. Each broker has its own `super.users`, so only a request can tell (ADR 164).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::BrokerId;
use common::process::concurrent::join_all;
use protocol::Response;
use protocol::mirror::DescribeMirrorsRequest;

use broker_metadata::own_rights::OwnRights;
use broker_mirroring::Mirroring;

const PAUSE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);

/// Only the readiness check of a mirror shows the result, so a cluster without a mirror asks nothing.
pub(super) async fn watch(own: Arc<OwnRights>, mirroring: Arc<Mirroring>) {
    loop {
        let image = mirroring.cache.image();
        let is_wanted = !image.mirrors.is_empty();
        let mut asking = Vec::new();
        for (id, broker) in image.brokers.iter() {
            if is_wanted && *id != mirroring.broker && broker.is_active() {
                asking.push(ask(&mirroring, *id));
            }
        }
        let mut refusing = BTreeSet::new();
        for (id, accepts) in join_all(asking).await {
            // A broker that does not answer has not changed its mind.
            if !accepts.unwrap_or_else(|| !own.refused_by.lock().contains(&id)) {
                refusing.insert(id);
            }
        }
        *own.refused_by.lock() = refusing;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Only a client with CLUSTER_ACTION gets a version. Any other gets the empty list of topics, and no denial is logged.
async fn ask(mirroring: &Mirroring, broker: BrokerId) -> (BrokerId, Option<bool>) {
    let request =
        DescribeMirrorsRequest { version_only: true, tiered_topics: Some(Vec::new()), ..Default::default() };
    match mirroring.peers.call(broker, request.into(), TIMEOUT).await {
        Ok(Response::DescribeMirrors(answer)) => (broker, Some(!answer.version.is_empty())),
        _ => (broker, None),
    }
}
