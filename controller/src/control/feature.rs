//! PURE: feature levels: what a new cluster starts with, and when a level may change.

use std::collections::BTreeMap;

use common::ids::ControllerId;
use common::metadata::features::FLOOR_LEVEL;
use common::metadata::features::{FEATURES, KnownLevels, METADATA_FEATURE, known_levels, not_supported};
use common::metadata::{MetadataImage, MetadataRecord, snapshot};
use protocol::error_code::ErrorCode;

use super::result::{ControlError, ControllerResult, refuse};

/// The newest levels, for a new cluster. If a later program brings a new feature, an existing cluster gets it by
/// UpdateFeatures: until then nodes with older programs may be there.
pub fn bootstrap(image: &MetadataImage) -> Vec<MetadataRecord> {
    if !image.features.is_empty() {
        return Vec::new();
    }
    let records = FEATURES.iter().map(|feature| MetadataRecord::FeatureLevel {
        name: feature.name.to_owned(),
        level: feature.highest,
    });
    records.collect()
}

/// A level in the image that this program does not know: it must not lead. A level below the floor is raised.
pub fn unsupported(image: &MetadataImage) -> Option<String> {
    let known = known_levels();
    let mut staying =
        image.features.iter().filter(|(name, level)| *name != METADATA_FEATURE || **level > FLOOR_LEVEL);
    staying.find_map(|(name, level)| {
        let reason = not_supported(&known, name, *level)?;
        Some(format!("feature {name} is at level {level}, and this program {reason}: upgrade it"))
    })
}

/// What the other controllers of the quorum know; `None`: they could not be asked.
pub type Controllers = BTreeMap<ControllerId, Option<KnownLevels>>;

/// A node that could not read the metadata log at this level, with the reason.
fn hindrance(image: &MetadataImage, controllers: &Controllers, name: &str, level: i16) -> Option<String> {
    let brokers = image.brokers.iter().find_map(|(id, broker)| {
        let reason = not_supported(&broker.features, name, level)?;
        Some(format!("Broker {id} {reason}."))
    });
    brokers.or_else(|| {
        controllers.iter().find_map(|(id, known)| match known {
            Some(known) => Some(format!("Controller {id} {}.", not_supported(known, name, level)?)),
            None => Some(format!(
                "Controller {id} does not answer, so it is not known which versions it supports. If it is gone for \
                 good, run `kagami quorum remove --node-id {id}`."
            )),
        })
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateKind {
    Upgrade,
    /// Only where nothing is lost by it.
    SafeDowngrade,
    UnsafeDowngrade,
}

/// A level that somebody wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    pub name: String,
    pub level: i16,
    pub kind: UpdateKind,
}

/// All of them or none. A level changes only if every node knows the new one.
pub fn update(
    image: &MetadataImage,
    controllers: &Controllers,
    updates: &[Update],
    validate_only: bool,
) -> Result<ControllerResult<()>, ControlError> {
    let known = known_levels();
    let mut records = Vec::new();
    for update in updates {
        let Update { name, level, kind } = update;
        if updates.iter().filter(|other| other.name == *name).count() > 1 {
            return refuse(ErrorCode::InvalidRequest, format!("feature {name} is named twice"));
        }
        let invalid = |reason: String| {
            refuse(
                ErrorCode::InvalidUpdateVersion,
                format!("Invalid update version {level} for feature {name}. {reason}"),
            )
        };
        if let Some(reason) = not_supported(&known, name, *level) {
            return invalid(format!("This controller {reason}."));
        }
        let current = image.feature_level(name);
        match kind {
            UpdateKind::Upgrade if *level < current => {
                return invalid("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.".to_owned());
            }
            UpdateKind::SafeDowngrade | UpdateKind::UnsafeDowngrade if *level > current => {
                return invalid("Can't downgrade to a newer version.".to_owned());
            }
            _ if *level == current => continue,
            UpdateKind::SafeDowngrade if name == METADATA_FEATURE => {
                return invalid("The logs may hold records that an older program cannot read.".to_owned());
            }
            UpdateKind::UnsafeDowngrade
                if name == METADATA_FEATURE && !snapshot::fits_level(image, *level) =>
            {
                return invalid("The metadata holds facts that need the current level.".to_owned());
            }
            _ => {}
        }
        if let Some(reason) = hindrance(image, controllers, name, *level) {
            return invalid(reason);
        }
        records.push(MetadataRecord::FeatureLevel { name: name.clone(), level: *level });
    }
    if validate_only {
        records.clear();
    }
    Ok(ControllerResult::new(records, ()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::testing::*;
    use common::ids::BrokerId;
    use common::metadata::features::METADATA_LEVEL;

    #[test]
    fn levels_that_this_software_does_not_know_are_refused() {
        let mut image = MetadataImage::default();
        let records = bootstrap(&image);
        replay(&mut image, records);
        let ask = |name: &str, level, kind| {
            let update = Update { name: name.to_owned(), level, kind };
            super::update(&image, &Controllers::new(), &[update], false)
                .map(|result| result.records)
                .map_err(|error| error.code)
        };
        assert_eq!(ask("metadata.version", 33, UpdateKind::Upgrade), Ok(vec![]));
        assert_eq!(ask(METADATA_FEATURE, METADATA_LEVEL, UpdateKind::Upgrade), Ok(vec![]));
        for (name, level, kind) in [
            ("metadata.version", 34, UpdateKind::Upgrade),
            ("metadata.version", 32, UpdateKind::UnsafeDowngrade),
            ("metadata.version", 0, UpdateKind::SafeDowngrade),
            (METADATA_FEATURE, METADATA_LEVEL + 1, UpdateKind::Upgrade),
            (METADATA_FEATURE, FLOOR_LEVEL, UpdateKind::SafeDowngrade),
            (METADATA_FEATURE, FLOOR_LEVEL - 1, UpdateKind::UnsafeDowngrade),
            ("group.version", 2, UpdateKind::Upgrade),
            ("streams.version", 1, UpdateKind::Upgrade),
            ("unknown.version", 1, UpdateKind::Upgrade),
        ] {
            assert_eq!(ask(name, level, kind), Err(ErrorCode::InvalidUpdateVersion), "{name} {level}");
        }
        let twice = Update { name: "metadata.version".to_owned(), level: 33, kind: UpdateKind::Upgrade };
        assert_eq!(
            super::update(&image, &Controllers::new(), &[twice.clone(), twice], true).unwrap_err().code,
            ErrorCode::InvalidRequest
        );
    }

    /// A node with an older program could not read the metadata log any more.
    #[test]
    fn a_level_that_one_node_does_not_know_is_refused() {
        let name = METADATA_FEATURE;
        let update = |image: &MetadataImage, controllers: &[(i32, Option<KnownLevels>)]| {
            let controllers =
                controllers.iter().map(|(id, known)| (ControllerId(*id), known.clone())).collect();
            let update = Update { name: name.to_owned(), level: FLOOR_LEVEL, kind: UpdateKind::Upgrade };
            let result = super::update(image, &controllers, &[update], false);
            result.map(|result| result.records.len()).map_err(|error| error.message)
        };
        // The brokers of this image know the levels of this program, and the feature has no level yet.
        let image = with_brokers(&[1, 2]);
        assert_eq!(update(&image, &[(101, Some(known_levels()))]), Ok(1));

        let older = KnownLevels::from([(name.to_owned(), (0, 0))]);
        let refused = update(&image, &[(101, Some(known_levels())), (102, Some(older.clone()))]);
        assert!(refused.unwrap_err().contains("Controller 102 only supports versions 0-0"));
        let refused = update(&image, &[(102, None)]);
        assert!(refused.unwrap_err().contains("Controller 102 does not answer"));

        let mut image = image;
        let mut broker = (*image.brokers[&BrokerId(2)]).clone();
        broker.features = older;
        image.brokers.insert(BrokerId(2), broker.into());
        assert!(update(&image, &[]).unwrap_err().contains("Broker 2 only supports versions 0-0"));
    }

    #[test]
    fn a_cluster_from_before_a_feature_gets_the_feature_only_by_an_upgrade() {
        let mut image = with_brokers(&[1]);
        replay(
            &mut image,
            vec![MetadataRecord::FeatureLevel { name: METADATA_FEATURE.to_owned(), level: 1 }],
        );
        assert_eq!(bootstrap(&image), vec![]);
        for (level, kind) in [(2, UpdateKind::Upgrade), (0, UpdateKind::SafeDowngrade)] {
            let wanted = Update { name: "share.version".to_owned(), level, kind };
            let records = update(&image, &Controllers::new(), &[wanted], false).unwrap().records;
            replay(&mut image, records);
            assert_eq!(image.feature_level("share.version"), level);
        }
        assert_eq!(image.features.len(), 1, "a feature that is off is not listed");
    }

    #[test]
    fn a_new_cluster_gets_its_levels_once() {
        let mut image = MetadataImage::default();
        let records = bootstrap(&image);
        assert_eq!(records.len(), FEATURES.len());
        replay(&mut image, records);
        assert_eq!(bootstrap(&image), vec![]);
        assert_eq!(unsupported(&image), None);
        replay(
            &mut image,
            vec![MetadataRecord::FeatureLevel { name: "metadata.version".to_owned(), level: 34 }],
        );
        assert!(unsupported(&image).unwrap().contains("34"));
    }
}
