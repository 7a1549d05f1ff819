//! The keys of a mirror that steer the copying of ACLs (users-and-acls.md#acls).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::config::definition::{ConfigDef, ValueType, parse_boolean, types};
use crate::config::error::ConfigError;
use crate::security::acl::{EVERYBODY, Include};

pub const INCLUDE: &str = "mirror.acl.include";

pub(super) const INCLUDE_KEY: ConfigDef = ConfigDef::new(
    INCLUDE,
    ValueType::List,
    Some("*"),
    "The ACLs that are copied: rules TYPE;NAME;OPERATION;PERMISSION;PRINCIPAL. NONE turns the copying off.",
);
pub(super) const DELETE_DELAY_KEY: ConfigDef = ConfigDef::new(
    "mirror.acl.sync.delete.delay.ms",
    types::NATURAL_INT,
    Some("300000"),
    "If the source no longer has an ACL, the mirror waits so long before it deletes the copy.",
);

/// Kafka hides the value, so `kagami standby connect` finds it out with a new user, and stores it here (ADR 154).
pub const SOURCE_ALLOWS_EVERYONE: &str = "mirror.acl.source.allows.everyone";
pub(super) const SOURCE_ALLOWS_EVERYONE_KEY: ConfigDef = ConfigDef::new(
    SOURCE_ALLOWS_EVERYONE,
    ValueType::Boolean,
    None,
    "The source's allow.everyone.if.no.acl.found, for the readiness check. It counts only while the source hides it.",
);

pub fn source_allows_everyone(values: &BTreeMap<String, String>) -> Option<bool> {
    parse_boolean(values.get(SOURCE_ALLOWS_EVERYONE)?.trim())
}

/// Kafka hides its super users, and nothing can find them out. So the operator names them here (ADR 185).
pub const SOURCE_SUPER_USERS: &str = "mirror.acl.source.super.users";
pub const SOURCE_SUPER_USERS_LEVEL: i16 = 8;
pub(super) const SOURCE_SUPER_USERS_KEY: ConfigDef = ConfigDef::new(
    SOURCE_SUPER_USERS,
    ValueType::String,
    None,
    "The source's super.users, with ; between them, or none. It is for the readiness check, and counts only while the \
     source hides them.",
);

/// For a value of [`SOURCE_SUPER_USERS`].
pub fn parse_super_users(value: &str) -> Result<Vec<Arc<str>>, ConfigError> {
    // The other lists of a mirror have commas, and so has the subject of a certificate.
    let separated = value.replace(",User:", ";User:").replace(", User:", ";User:");
    let mut items = BTreeSet::from_iter(separated.split(';').map(str::trim).filter(|item| !item.is_empty()));
    let has_answer = !items.is_empty();
    items.retain(|item| !item.eq_ignore_ascii_case("none"));
    let is_user = |item: &&str| {
        *item != EVERYBODY
            && item.strip_prefix("User:").is_some_and(|name| !name.is_empty() && name.trim() == name)
    };
    if has_answer && items.iter().all(is_user) {
        return Ok(items.into_iter().map(Arc::from).collect());
    }
    let allowed = "allowed is none, or a list such as User:admin;User:connect. Each item names one user";
    Err(ConfigError::invalid(SOURCE_SUPER_USERS, value, allowed))
}

/// `None`: the operator has not answered.
pub fn source_super_users(values: &BTreeMap<String, String>) -> Option<Vec<Arc<str>>> {
    parse_super_users(values.get(SOURCE_SUPER_USERS)?).ok()
}

pub const CHECK_EXCLUDE: &str = "mirror.acl.check.exclude";
pub(super) const CHECK_EXCLUDE_KEY: ConfigDef = ConfigDef::new(
    CHECK_EXCLUDE,
    ValueType::List,
    Some(""),
    "Topics, groups and transactional ids that this cluster may close to the clients that need no ACL at the source: \
     regular expressions that must match a whole name. They are still copied.",
);

/// For the name of a topic, a group or a transactional id. `values` are the configs of a mirror, and may be sealed.
pub fn needs_no_acl(values: &BTreeMap<String, String>, name: &str) -> bool {
    values.get(CHECK_EXCLUDE).is_some_and(|list| super::compiled::is_match(CHECK_EXCLUDE, list, name))
}

#[derive(Clone, Debug)]
pub struct MirrorAcls {
    pub include: Include,
    pub delete_delay_ms: i64,
}

pub(super) fn include(value: &str) -> Result<Include, ConfigError> {
    Include::parse(value).map_err(|why| ConfigError::invalid(INCLUDE, value, why))
}

impl MirrorAcls {
    /// Reads no secret, so the values may be sealed.
    pub fn of(values: &BTreeMap<String, String>) -> Result<MirrorAcls, ConfigError> {
        let value =
            |key: &ConfigDef| values.get(key.name).map(|value| value.trim()).or(key.default).unwrap_or("");
        let delay = value(&DELETE_DELAY_KEY);
        Ok(MirrorAcls {
            include: include(value(&INCLUDE_KEY))?,
            delete_delay_ms: delay.parse().map_err(|_| DELETE_DELAY_KEY.invalid(delay))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_super_users_are_principals_or_none() {
        let parsed = |value| parse_super_users(value).ok().map(|users| users.join("|"));
        assert_eq!(parsed("None").as_deref(), Some(""));
        assert_eq!(parsed("User:b; User:CN=a,O=x,User:c;").as_deref(), Some("User:CN=a,O=x|User:b|User:c"));
        for wrong in ["", " ; ", "PRINCIPAL;PRINCIPAL", "admin", "User:", "User: a", "User:a;User:*"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
