//! PURE: names that no outside issuer can hand out (ADR 155).
//!
//! A company's CA or token server chooses the names of its clients, and could also choose that of a broker or of the
//! administrator. So a broker accepts a reserved principal only with SCRAM, whose users the cluster stores itself, or
//! at the listener between brokers.

use std::collections::BTreeMap;

use super::NodeFile;
use crate::config::{ConfigError, Properties};
use crate::security::Settings;

/// A release that lacks this key refuses to start with it, because the key begins with a word of the security keys.
pub const KEY: &str = "authorizer.reserved.principals";
const ANY_NUMBER: &str = "{id}";

/// The names that one listener refuses, without `User:`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReservedUsers(Vec<String>);

impl ReservedUsers {
    pub(super) fn read(node: &NodeFile<'_>, listener: &str) -> Result<ReservedUsers, ConfigError> {
        let settings = Settings::bare(node.properties);
        let mut names = Vec::new();
        let principals = settings.text(KEY).unwrap_or_default().split(';').map(str::trim);
        for principal in principals.filter(|principal| !principal.is_empty()) {
            // A mistyped entry would reserve nothing, and nobody would notice.
            let name = principal
                .strip_prefix("User:")
                .filter(|name| !name.is_empty() && !name.starts_with(' ') && !name.contains(",User:"));
            let allowed = "allowed is a list such as User:admin;User:CN=broker-{id}";
            names.push(name.ok_or_else(|| settings.invalid(KEY, allowed))?.to_owned());
        }
        let is_for_clients = node.inter_broker_listener.is_some_and(|name| name != listener);
        Ok(ReservedUsers(if is_for_clients { names } else { Vec::new() }))
    }

    /// What the listeners for clients refuse, from configs that a broker has accepted.
    pub fn of_file(file: &Properties) -> ReservedUsers {
        let principals = Settings::bare(file).text(KEY).unwrap_or_default().split(';');
        ReservedUsers(
            principals.filter_map(|it| it.trim().strip_prefix("User:")).map(str::to_owned).collect(),
        )
    }

    pub fn contains(&self, user: &str) -> bool {
        self.0.iter().any(|name| match name.split_once(ANY_NUMBER) {
            None => name == user,
            Some((before, after)) => user
                .strip_prefix(before)
                .and_then(|rest| rest.strip_suffix(after))
                .is_some_and(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit())),
        })
    }
}

/// Of all listeners, by name.
pub(super) fn read(node: &NodeFile<'_>) -> Result<BTreeMap<String, ReservedUsers>, ConfigError> {
    let names = node.listeners.iter().map(|listener| &listener.name);
    names.map(|name| Ok((name.clone(), ReservedUsers::read(node, name)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    fn reserved(list: &str) -> Result<BTreeMap<String, ReservedUsers>, ConfigError> {
        let file = format!(
            "node.id=1\nlog.dirs=/data\ncontroller.quorum.voters=9@127.0.0.1:1\n\
             listeners=PLAINTEXT://h:2,APPS://h:3\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT\n{KEY}={list}"
        );
        Ok(BrokerConfig::from_properties(&Properties::parse(&file).unwrap())?.0.security.reserved)
    }

    #[test]
    fn only_the_listeners_for_clients_refuse_a_reserved_name() {
        let listeners = reserved("User:admin; User:CN=broker-{id};").unwrap();
        for user in ["admin", "CN=broker-1", "CN=broker-100"] {
            assert!(listeners["APPS"].contains(user) && !listeners["PLAINTEXT"].contains(user), "{user}");
        }
        for user in ["admins", "CN=broker-", "CN=broker-service", "CN=broker-1,O=Shop"] {
            assert!(!listeners["APPS"].contains(user), "{user}");
        }
    }

    #[test]
    fn an_entry_that_would_reserve_nothing_stops_the_start() {
        for list in ["admin", "user:admin", "User:", "User: admin", "User:a,User:b"] {
            assert_eq!(reserved(list).unwrap_err().key(), KEY, "{list}");
        }
    }
}
