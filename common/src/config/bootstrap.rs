//! Reads `mirror.bootstrap.listeners`. Such a listener only tells clients the addresses of an ordinary listener, and is
//! open only at the production site of a mirror. So clients that list both sites find the writable one (ADR 69).

use super::error::ConfigError;
use super::listener::ListenerEndpoint;
use super::reader::Reader;
use crate::names::is_valid_topic_name;

pub(super) const LISTENERS: &str = "mirror.bootstrap.listeners";
pub(super) const FIRST_CLUSTER: &str = "mirror.bootstrap.first.cluster.id";
pub(super) const WAIT: &str = "mirror.bootstrap.wait.ms";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapListener {
    pub name: String,
    /// The ordinary listener whose addresses the clients are told.
    pub hands_out: String,
    pub mirror: String,
    /// The cluster that is production until it stores another role.
    pub first_cluster_id: Option<String>,
    /// The listener's own entry names that cluster, and not the key that holds for all listeners.
    pub names_first_cluster: bool,
}

pub(super) fn read(
    reader: &Reader<'_>,
    bound: &[ListenerEndpoint],
) -> Result<Vec<BootstrapListener>, ConfigError> {
    let first_cluster_id = reader.non_empty_text(FIRST_CLUSTER)?.map(str::to_owned);
    let mut all: Vec<BootstrapListener> = Vec::new();
    for item in reader.list(LISTENERS)? {
        let parts: Vec<&str> = item.split(':').map(str::trim).collect();
        let (name, hands_out, mirror, own_first) = match parts[..] {
            [name, hands_out, mirror] if is_valid_topic_name(mirror) => (name, hands_out, mirror, None),
            [name, hands_out, mirror, first] if is_valid_topic_name(mirror) && !first.is_empty() => {
                (name, hands_out, mirror, Some(first))
            }
            _ => {
                let allowed =
                    "allowed is a list of BOOTSTRAP_LISTENER:ORDINARY_LISTENER:MIRROR[:FIRST_CLUSTER_ID]";
                return Err(ConfigError::invalid(LISTENERS, item, allowed));
            }
        };
        let refused = |reason: &str| ConfigError::inconsistent(LISTENERS, item, reason);
        let find = |name: &str| {
            let found = bound.iter().find(|listener| listener.name.eq_ignore_ascii_case(name));
            found.ok_or_else(|| refused(&format!("listeners has none of the name {name}")))
        };
        let (own, ordinary) = (find(name)?, find(hands_out)?);
        if own.security_protocol != ordinary.security_protocol {
            return Err(refused("a client has one security protocol, so both listeners need the same"));
        }
        let is_taken = |other: &BootstrapListener| {
            [&other.name, &other.hands_out].iter().any(|name| **name == own.name || **name == ordinary.name)
        };
        if own.name == ordinary.name || all.iter().any(is_taken) {
            return Err(refused("a listener is named twice"));
        }
        if all.iter().any(|other| other.mirror == mirror && other.names_first_cluster != own_first.is_some())
        {
            return Err(refused(
                "of the listeners with one mirror name, all or none must name their first cluster",
            ));
        }
        all.push(BootstrapListener {
            name: own.name.clone(),
            hands_out: ordinary.name.clone(),
            mirror: mirror.to_owned(),
            first_cluster_id: own_first.map(str::to_owned).or_else(|| first_cluster_id.clone()),
            names_first_cluster: own_first.is_some(),
        });
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, Properties};

    fn read(more: &[(&str, &str)]) -> Result<BrokerConfig, String> {
        let file = [
            ("node.id", "1"),
            ("controller.quorum.voters", "10@c:1"),
            ("log.dirs", "/data"),
            ("listeners", "PLAINTEXT://a:1,APPS://a:2,BOOT://0.0.0.0:3"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT,BOOT:PLAINTEXT"),
            ("mirror.bootstrap.listeners", "boot:apps:dr"),
        ];
        let mut properties: Properties = file.into_iter().collect();
        for (key, value) in more {
            properties.set(*key, *value);
        }
        BrokerConfig::from_properties(&properties)
            .map(|(config, _)| config)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_bootstrap_listener_is_never_advertised() {
        let config = read(&[]).unwrap();
        let advertised: Vec<_> = config.advertised_listeners.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(advertised, ["PLAINTEXT", "APPS"]);
        assert_eq!(config.bootstrap_listeners[0].hands_out, "APPS");
    }

    #[test]
    fn a_bootstrap_listener_that_no_client_could_use_is_refused() {
        let key = "mirror.bootstrap.listeners";
        for (setting, reason) in [
            ((key, "BOOT:APPS"), "allowed is a list"),
            ((key, "BOOT:APPS:"), "allowed is a list"),
            ((key, "BOOT:APPS:dr:"), "allowed is a list"),
            ((key, "BOOT:OTHER:dr"), "none of the name OTHER"),
            ((key, "BOOT:BOOT:dr"), "named twice"),
            ((key, "BOOT:APPS:dr,PLAINTEXT:APPS:other"), "named twice"),
            (("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT,BOOT:SSL"), "protocol"),
            (("advertised.listeners", "PLAINTEXT://a:1"), "lacks the ordinary listener"),
            (("inter.broker.listener.name", "BOOT"), "inter.broker.listener.name"),
        ] {
            let error = read(&[setting]).unwrap_err();
            assert!(error.contains(reason), "{setting:?}: {error}");
        }
    }
}
