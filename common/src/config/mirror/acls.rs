//! The keys of a mirror that steer the copying of ACLs (run/mirror/acl-sync.md).

use std::collections::BTreeMap;

use crate::config::definition::{ConfigDef, ValueType, types};
use crate::config::error::ConfigError;
use crate::security::acl::Include;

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
