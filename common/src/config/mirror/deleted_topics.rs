//! PURE: how long a mirror keeps the copy of a topic that its source has deleted (ADR 81).

use std::collections::BTreeMap;

use crate::config::definition::{ConfigDef, types};
use crate::metadata::MetadataImage;
use crate::metadata::record::ConfigResourceType;

pub const RETENTION: &str = "mirror.deleted.topics.retention.ms";

pub(super) const RETENTION_KEY: ConfigDef = ConfigDef::new(
    RETENTION,
    types::long_from(-1),
    Some("-1"),
    "If the source deletes a topic, its copy only warns, and is deleted after this time. With -1 the copy stays, and \
     the mirror is not ready until an operator decides.",
);

/// `None`: copies stay.
pub fn retention_in(values: &BTreeMap<String, String>) -> Option<i64> {
    values.get(RETENTION)?.trim().parse().ok().filter(|ms| *ms >= 0)
}

pub fn retention_ms(image: &MetadataImage, mirror: &str) -> Option<i64> {
    retention_in(image.config(ConfigResourceType::Mirror, mirror)?)
}
