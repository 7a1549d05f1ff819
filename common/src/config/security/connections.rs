//! How many connections a listener takes, and how fast (KIP-402, KIP-612).

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::NodeFile;
use crate::config::ConfigError;
use crate::config::definition::{ConfigDef, ValueType, types};
use crate::security::Settings;

const RATE: &str = "max.connection.creation.rate";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

pub(super) const KEYS: &[ConfigDef] = &[
    ConfigDef::new(
        RATE,
        types::NATURAL_INT,
        Some("2147483647"),
        "New connections of one listener in a second.",
    ),
    ConfigDef::new(
        OVERRIDES,
        ValueType::String,
        Some(""),
        "Other limits for single addresses, as ADDRESS:COUNT.",
    ),
];

/// The limits of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    pub total: usize,
    pub per_ip: usize,
    pub per_ip_overrides: BTreeMap<IpAddr, usize>,
    pub per_second: usize,
}

impl Default for ConnectionLimits {
    fn default() -> ConnectionLimits {
        let any = usize::MAX;
        ConnectionLimits { total: any, per_ip: any, per_ip_overrides: BTreeMap::new(), per_second: any }
    }
}

pub(super) fn read(node: &NodeFile<'_>) -> Result<BTreeMap<String, ConnectionLimits>, ConfigError> {
    let limit =
        |settings: &Settings<'_>, key| settings.number(key).map(|number| number.unwrap_or(usize::MAX));
    let mut all = BTreeMap::new();
    for listener in node.listeners {
        let settings = Settings::of_listener(node.properties, &listener.name);
        // A limit that is meant for clients must not stop replication.
        let is_spared =
            node.listeners.len() > 1 && node.inter_broker_listener == Some(listener.name.as_str());
        let own = if is_spared { settings.without_fallback() } else { settings.clone() };
        let overrides = settings.list(OVERRIDES).into_iter().map(address_and_count).collect::<Option<_>>();
        let limits = ConnectionLimits {
            total: limit(&own, "max.connections")?,
            per_ip: limit(&settings, "max.connections.per.ip")?,
            per_ip_overrides: overrides.ok_or_else(|| {
                settings.invalid(OVERRIDES, "allowed is a list of ADDRESS:COUNT, without host names")
            })?,
            per_second: limit(&own, RATE)?,
        };
        all.insert(listener.name.clone(), limits);
    }
    Ok(all)
}

fn address_and_count(text: &str) -> Option<(IpAddr, usize)> {
    let (address, count) = text.rsplit_once(':')?;
    let address: IpAddr = address.trim_matches([' ', '[', ']']).parse().ok()?;
    Some((address.to_canonical(), count.trim().parse().ok()?))
}
