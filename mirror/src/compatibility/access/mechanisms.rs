//! PURE: reads from a source's broker configs which SASL mechanisms its clients may use, and so need after a failover.

use std::collections::BTreeSet;

use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// Leaves out the listeners between the source's own nodes. If the mirror uses one of them, its handshake tells.
pub fn mechanisms_for_clients(configs: &[DescribeConfigsResourceResult]) -> Vec<String> {
    fn items(entry: &DescribeConfigsResourceResult) -> impl Iterator<Item = &str> {
        entry.value.as_deref().unwrap_or_default().split(',').map(str::trim)
    }
    let names_inner = |entry: &&DescribeConfigsResourceResult| {
        matches!(entry.name.as_str(), "controller.listener.names" | "inter.broker.listener.name")
    };
    let inner = configs.iter().filter(names_inner).flat_map(items);
    let inner =
        BTreeSet::from_iter(inner.map(|name| format!("listener.name.{}.{MECHANISMS}", name.to_lowercase())));
    let is_for_clients = |entry: &&DescribeConfigsResourceResult| {
        entry.name.ends_with(MECHANISMS) && !inner.contains(&entry.name.to_lowercase())
    };
    configs.iter().filter(is_for_clients).flat_map(items).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listeners_between_nodes_offer_nothing_to_clients() {
        let configs = [
            ("controller.listener.names", "CONTROLLER"),
            ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.apps.sasl.enabled.mechanisms", "OAUTHBEARER, GSSAPI"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ];
        let configs = configs.map(|(name, value)| {
            DescribeConfigsResourceResult::default().with_name(name.into()).with_value(Some(value.into()))
        });
        assert_eq!(mechanisms_for_clients(&configs), ["OAUTHBEARER", "GSSAPI", "SCRAM-SHA-512"]);
    }
}
