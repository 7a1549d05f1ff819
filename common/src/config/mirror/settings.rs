//! `mirror.settings.exclude`: the broker and group configs that a mirror neither compares with its source's nor copies,
//! for differences that the operator accepts (ADR 153).

use std::collections::BTreeMap;

use super::compiled;
use crate::config::definition::{ConfigDef, ValueType};

pub const EXCLUDE: &str = "mirror.settings.exclude";

pub(super) const EXCLUDE_KEY: ConfigDef = ConfigDef::new(
    EXCLUDE,
    ValueType::List,
    Some(""),
    "Keys of brokers and of groups that the mirror neither compares nor copies: regular expressions that must match a \
     whole key.",
);

/// `values` are the configs of a mirror, and may be sealed.
pub fn is_excluded(values: &BTreeMap<String, String>, key: &str) -> bool {
    values.get(EXCLUDE).is_some_and(|list| compiled::is_match(EXCLUDE, list, key))
}
