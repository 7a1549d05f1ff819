//! The keys that choose which SCRAM users of its source a mirror copies, and which it does not even check (ADR 93).

use std::collections::BTreeMap;

use super::compiled;
use crate::config::definition::{ConfigDef, ValueType, split_list};
use crate::config::error::ConfigError;

pub const EXCLUDE: &str = "mirror.users.exclude";
pub const INCLUDE: &str = "mirror.users.include";
/// These keys decide which credentials a mirror copies and deletes.
pub const STEERING: [&str; 3] = [INCLUDE, EXCLUDE, super::acls::DELETE_DELAY_KEY.name];

pub(super) const EXCLUDE_KEY: ConfigDef = ConfigDef::new(
    EXCLUDE,
    ValueType::List,
    Some(""),
    "Users of the source that this cluster does not need: regular expressions that must match a whole name. The \
     mirror neither checks nor copies them.",
);

pub(super) const INCLUDE_KEY: ConfigDef = ConfigDef::new(
    INCLUDE,
    ValueType::List,
    Some(""),
    "SCRAM users whose credentials are copied from a Kagami source: regular expressions that must match a whole name. \
     Empty means none. Needs TLS.",
);

pub fn copies_any(values: &BTreeMap<String, String>) -> bool {
    values.get(INCLUDE).is_some_and(|list| split_list(list).next().is_some())
}

pub fn is_copied(values: &BTreeMap<String, String>, user: &str) -> bool {
    values.get(INCLUDE).is_some_and(|list| compiled::is_match(INCLUDE, list, user))
        && !is_excluded(values, user)
}

/// Whoever reads a user's keys on the network can guess the password, and can pose as a broker to that user.
pub(super) fn require_tls(values: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    const PROTOCOL: &str = "security.protocol";
    let protocol = super::value_or_default(values, PROTOCOL);
    if copies_any(values) && !protocol.ends_with("SSL") {
        return Err(ConfigError::invalid(PROTOCOL, protocol, format!("{INCLUDE} needs SSL or SASL_SSL")));
    }
    Ok(())
}

/// `values` are the configs of a mirror, and may be sealed. `user` has no prefix `User:`.
pub fn is_excluded(values: &BTreeMap<String, String>, user: &str) -> bool {
    values.get(EXCLUDE).is_some_and(|list| compiled::is_match(EXCLUDE, list, user))
}
