//! PURE: feature levels. A record or field that was added later is written only when the cluster's level of
//! `kagami.metadata.version` allows it, so that every node can read the log.

use std::collections::BTreeMap;

use protocol::proto::controller::KnownFeature;

use super::delta::MetadataDelta;
use super::image::MetadataImage;
use super::record::MetadataRecord;

/// The feature whose level tells which records the metadata log may hold.
pub const METADATA_FEATURE: &str = "kagami.metadata.version";
/// The newest level of it that this program knows. A new cluster starts with it.
pub const METADATA_LEVEL: i16 = 8;
/// The level of the last release, below which no cluster runs (`floor`). Each new record or field has a higher one.
pub const FLOOR_LEVEL: i16 = 7;
/// Level 1 allows the consumer protocol (KIP-848).
pub const GROUP_FEATURE: &str = "group.version";
/// Level 1 brings flexible records. From level 2 on, each end of a transaction raises the epoch (KIP-890).
pub const TRANSACTION_FEATURE: &str = "transaction.version";
/// Level 1 allows share groups (KIP-932), level 2 their dead-letter topics (KIP-1191).
pub const SHARE_FEATURE: &str = "share.version";

/// A feature, and the levels of it that this program can work at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    pub lowest: i16,
    pub highest: i16,
}

/// All features of brokers and controllers. `metadata.version` 33 is that of Kafka 4.4; its clients ask for it.
pub const FEATURES: &[Feature] = &[
    Feature { name: "metadata.version", lowest: 33, highest: 33 },
    Feature { name: METADATA_FEATURE, lowest: FLOOR_LEVEL, highest: METADATA_LEVEL },
    Feature { name: GROUP_FEATURE, lowest: 0, highest: 1 },
    Feature { name: TRANSACTION_FEATURE, lowest: 0, highest: 2 },
    Feature { name: SHARE_FEATURE, lowest: 0, highest: 2 },
    // Streams groups are not served. Kafka Streams uses classic groups instead.
    Feature { name: "streams.version", lowest: 0, highest: 0 },
];

/// What a node says of its program: the lowest and the highest level of each feature that it knows.
pub type KnownLevels = BTreeMap<String, (i16, i16)>;

/// What this program knows.
pub fn known_levels() -> KnownLevels {
    FEATURES.iter().map(|feature| (feature.name.to_owned(), (feature.lowest, feature.highest))).collect()
}

/// For another node.
pub fn to_wire(known: KnownLevels) -> Vec<KnownFeature> {
    let features = known.into_iter();
    features
        .map(|(name, (lowest, highest))| KnownFeature {
            name,
            lowest: lowest.into(),
            highest: highest.into(),
        })
        .collect()
}

/// What another node says. A level that is no level counts as not known.
pub fn from_wire(features: Vec<KnownFeature>) -> KnownLevels {
    let known = features.into_iter().filter_map(|KnownFeature { name, lowest, highest }| {
        Some((name, (lowest.try_into().ok()?, highest.try_into().ok()?)))
    });
    known.collect()
}

/// Why a node cannot work at a level of a feature; `None`: it can.
pub fn not_supported(known: &KnownLevels, name: &str, level: i16) -> Option<String> {
    match known.get(name) {
        Some((lowest, highest)) if (*lowest..=*highest).contains(&level) => None,
        Some((lowest, highest)) => Some(format!("only supports versions {lowest}-{highest}")),
        None => Some("does not support this feature".to_owned()),
    }
}

pub type FeatureLevels = imbl::OrdMap<String, i16>;

impl MetadataImage {
    /// What the metadata log may hold. Before a level is set, the first one holds.
    pub fn metadata_level(&self) -> i16 {
        self.features.get(METADATA_FEATURE).copied().unwrap_or(1)
    }

    /// 0: the feature is off.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The image does not list a feature that is off, so a node need not know that feature.
    pub(super) fn set_feature_level(&mut self, name: &str, level: i16, delta: &mut MetadataDelta) {
        if level == 0 {
            self.features.remove(name);
        } else {
            self.features.insert(name.to_owned(), level);
        }
        delta.features = true;
    }
}

pub(super) fn restate(features: &FeatureLevels, out: &mut impl Extend<MetadataRecord>) {
    let records = features.iter();
    out.extend(
        records.map(|(name, level)| MetadataRecord::FeatureLevel { name: name.clone(), level: *level }),
    );
}
