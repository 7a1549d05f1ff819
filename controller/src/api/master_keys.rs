//! The rotation of master keys: which node has which key, and the task that seals old values again (ADR 30).

use std::sync::Arc;
use std::time::Duration;

use common::security::sealing::KeyId;
use protocol::quorum::SealedValues;

use super::ApiContext;
use crate::control::ControllerResult;
use crate::control::secrets::{self, NodeKeys};

const PAUSE: Duration = Duration::from_millis(250);
/// If the writer is overwhelmed, the keys of the brokers count as not known.
const LOOK_TIMEOUT: Duration = Duration::from_millis(500);

/// For DescribeQuorum. `None`: this controller has no key, and the cluster has no secret.
pub async fn report(context: &ApiContext) -> Option<SealedValues> {
    let keys = &context.settings.master_keys;
    let census = secrets::census(&context.image());
    if keys.is_empty() && census.is_empty() {
        return None;
    }
    Some(secrets::report(&census, keys, &node_keys(context).await))
}

async fn node_keys(context: &ApiContext) -> NodeKeys {
    let members = context.members();
    let mut peers = context.peers.ask(&members).await;
    let mut nodes: NodeKeys =
        members.iter().map(|(id, _)| (*id, peers.remove(id).map(|peer| peer.master_keys))).collect();
    nodes.insert(context.node.id, Some(context.settings.master_keys.ids().collect()));
    nodes.extend(context.image().brokers.keys().map(|id| (id.0, None)));
    let look = context.controller.read("master keys", |op| {
        op.image.brokers.keys().map(|id| (id.0, op.heartbeats.master_keys(*id))).collect::<NodeKeys>()
    });
    if let Ok(Some(brokers)) = tokio::time::timeout(LOOK_TIMEOUT, look).await {
        nodes.extend(brokers);
    }
    nodes
}

/// While this controller is active, the task brings all secrets under the controller's first key.
pub async fn rotate(context: Arc<ApiContext>) {
    let Some(first) = context.settings.master_keys.ids().next() else { return };
    let work = async {
        // A controller seals new values with its first key, so only another active controller can make new work.
        let mut finished_term = None;
        let mut awaited = Vec::new();
        loop {
            tokio::time::sleep(PAUSE).await;
            let status = *context.controller.status().borrow();
            if status.active
                && finished_term != Some(status.term)
                && step(&context, first, &mut awaited).await
            {
                finished_term = Some(status.term);
            }
        }
    };
    tokio::select! {
        () = context.shutdown.cancelled() => {}
        () = work => {}
    }
}

/// Seals some values again. `true`: no value is left that this controller could seal again.
async fn step(context: &ApiContext, first: KeyId, awaited: &mut Vec<i32>) -> bool {
    let look = context
        .controller
        .read("master keys", |op| secrets::outdated(op.image, op.settings).next().is_some());
    match look.await {
        Some(true) => {}
        Some(false) => return true,
        None => return false,
    }
    let controllers: Vec<i32> = context.members().iter().map(|(id, _)| *id).collect();
    let waits_for = secrets::awaited_by_rotation(&node_keys(context).await, &controllers, first);
    if !waits_for.is_empty() {
        if waits_for != *awaited {
            tracing::info!(
                "the rotation to master key {first} waits until the nodes {waits_for:?} have the key. A \
                 controller must have it as its first key"
            );
            *awaited = waits_for;
        }
        return false;
    }
    let written = context.controller.write("master key rotation", |op| {
        let records: Vec<_> =
            secrets::outdated(op.image, op.settings).take(secrets::VALUES_IN_A_STEP).collect();
        let count = records.len();
        Ok(ControllerResult::new(records, count))
    });
    match written.await {
        Ok(committed) => {
            tracing::info!(values = committed.response, "secrets sealed with master key {first}")
        }
        Err(error) => tracing::warn!("secrets not yet sealed with master key {first}: {error}"),
    }
    false
}
