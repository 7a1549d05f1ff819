//! PURE: this cluster's bootstrap addresses by listener, to tell operators where applications connect after a failover.

use std::collections::BTreeMap;

use common::config::HostPort;
use common::metadata::MetadataImage;
use protocol::mirror::roles::ClientListener;

/// So many brokers are enough for a bootstrap list.
const NAMED_BROKERS: usize = 3;
/// A listener with one of Kafka's default names usually serves everybody, also if the brokers use it.
const DEFAULT_NAMES: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// Leaves out a listener that was set up for the brokers alone.
pub fn described(image: &MetadataImage, listener_of_request: &str) -> Vec<ClientListener> {
    let mut brokers = Vec::from_iter(image.brokers.values());
    brokers.sort_by_key(|broker| !broker.is_active());
    let mut addresses = BTreeMap::<&str, Vec<String>>::new();
    for broker in brokers.into_iter().take(NAMED_BROKERS) {
        for (index, endpoint) in (0_u32..).zip(&broker.endpoints) {
            let is_for_all = broker.endpoints.len() == 1 || DEFAULT_NAMES.contains(&endpoint.name.as_str());
            if is_for_all || index != broker.inter_broker_endpoint {
                let address = HostPort::new(endpoint.host.clone(), endpoint.port).to_string();
                addresses.entry(endpoint.name.as_str()).or_default().push(address);
            }
        }
    }
    let listeners = addresses.into_iter().map(|(name, addresses)| ClientListener {
        name: name.to_owned().into(),
        bootstrap_servers: addresses.join(",").into(),
        is_of_request: name == listener_of_request,
    });
    listeners.collect()
}
