//! The keys of a mirror that are about the SCRAM users of its source (ADR 93).

use std::collections::BTreeMap;

use super::compiled;
use crate::config::definition::{ConfigDef, ValueType};

pub const EXCLUDE: &str = "mirror.users.exclude";

pub(super) const EXCLUDE_KEY: ConfigDef = ConfigDef::new(
    EXCLUDE,
    ValueType::List,
    Some(""),
    "SCRAM users of the source that this cluster does not need: regular expressions that must match a whole name. The \
     mirror neither checks nor copies them.",
);

/// `values` are the configs of a mirror, and may be sealed. `user` has no prefix `User:`.
pub fn is_excluded(values: &BTreeMap<String, String>, user: &str) -> bool {
    values.get(EXCLUDE).is_some_and(|list| compiled::is_match(EXCLUDE, list, user))
}
