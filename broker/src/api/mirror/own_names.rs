//! Notices that a name which this broker advertises was deleted. The nodes remember its address and keep their
//! connections, so only new clients would find out (ADR 159). A name that never resolved here may be for clients only.

use std::collections::BTreeMap;
use std::time::Duration;

use common::metadata::MetadataImage;
use common::network::resolver::{has_vanished, look_up};
use kagami_mirror::reason::{Reason, ReasonCode};
use tokio::time::sleep;

use crate::api::BrokerContext;

const PAUSE: Duration = Duration::from_secs(5);

/// Each with one of its listeners.
fn hosts(broker: &BrokerContext, image: &MetadataImage) -> BTreeMap<String, String> {
    let endpoints = image.brokers.get(&broker.mirroring.broker).into_iter().flat_map(|own| &own.endpoints);
    endpoints.map(|endpoint| (endpoint.host.clone(), endpoint.name.clone())).collect()
}

/// Never ends.
pub async fn keep_looking_up(broker: &BrokerContext) {
    loop {
        let hosts = hosts(broker, &broker.metadata.image());
        for host in hosts.keys() {
            // The resolver keeps the result.
            let _ = look_up(&format!("{host}:0")).await;
        }
        sleep(if hosts.is_empty() { PAUSE / 10 } else { PAUSE }).await;
    }
}

pub(super) fn reasons(broker: &BrokerContext, image: &MetadataImage) -> impl Iterator<Item = Reason> {
    let (id, vanished) =
        (broker.node.id, hosts(broker, image).into_iter().filter(|(host, _)| has_vanished(host)));
    vanished.map(move |(host, listener)| {
        Reason::new(ReasonCode::NameNotFound, format!("{host}, for the listener {listener} of broker {id}"))
    })
}
