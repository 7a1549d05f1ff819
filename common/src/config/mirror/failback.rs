//! PURE: `mirror.failback.truncation.enable`. A failback truncates the records that only this cluster has, which needs
//! an operator's consent. The key gives it in advance, for programs that send only the fields of KIP-1279 (ADR 60).

use crate::config::definition::{ConfigDef, ValueType};
use crate::metadata::MetadataImage;
use crate::metadata::record::ConfigResourceType;

pub const TRUNCATION_ENABLE: &str = "mirror.failback.truncation.enable";

pub(super) const TRUNCATION_ENABLE_KEY: ConfigDef = ConfigDef::new(
    TRUNCATION_ENABLE,
    ValueType::Boolean,
    Some("false"),
    "Standing consent for a program that sends only the fields of KIP-1279. If the source took over last, its \
     AddTopicsToMirror may cut the records that only this cluster has. The brokers first save them in salvage files.",
);

pub fn has_standing_consent(image: &MetadataImage, mirror: &str) -> bool {
    let value =
        image.config(ConfigResourceType::Mirror, mirror).and_then(|values| values.get(TRUNCATION_ENABLE));
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
