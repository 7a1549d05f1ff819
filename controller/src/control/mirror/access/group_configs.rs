//! PURE: copies the configs of a source's groups (ADR 153).
//!
//! The metadata holds the source's values of the last survey. A value of this cluster follows the source only if it
//! equals that earlier value. So a mirror never changes what an operator or a mirror of another source has set.

use std::collections::BTreeSet;

use common::config::groups::{group_config_def, validate_group_configs};
use common::config::mirror::settings::is_excluded;
use common::config::mirror::{MirrorGroups, acls};
use common::metadata::image::ConfigMap;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::setting_gaps::SettingGaps;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::Include;

use crate::control::limits::Room;
use crate::control::settings::ControlSettings;

/// A key, and its new value at the source.
type Change<'a> = (&'a String, Option<&'a String>);

/// `configs` are those of the mirror. The readiness check names each value that is left out.
pub fn follow(
    image: &MetadataImage,
    settings: &ControlSettings,
    configs: &ConfigMap,
    before: &SettingGaps,
    now: &SettingGaps,
) -> Vec<MetadataRecord> {
    // Only a person who may grant each permission can let a mirror copy ACLs. Any other person could otherwise use a
    // source of their own to configure the groups of this cluster (ADR 33).
    let skips_acls = configs.get(acls::INCLUDE).is_some_and(|rules| Include::turns_off(rules));
    if before.groups == now.groups || (skips_acls && settings.acl.policy.is_some()) {
        return Vec::new();
    }
    let Ok(filter) = MirrorGroups::from_values(configs) else { return Vec::new() };
    let (mut records, mut room, nothing) = (Vec::new(), Room::default(), ConfigMap::new());
    let groups = BTreeSet::from_iter(before.groups.keys().chain(now.groups.keys()));
    for group in groups.into_iter().filter(|group| filter.is_chosen(group)) {
        let (old, new) =
            (before.groups.get(group).unwrap_or(&nothing), now.groups.get(group).unwrap_or(&nothing));
        let own = image.config(ConfigResourceType::Group, group).map_or(&nothing, |own| &**own);
        let mut keys = BTreeSet::from_iter(old.keys().chain(new.keys()));
        keys.retain(|key| old.get(*key) != new.get(*key) && own.get(*key) == old.get(*key));
        keys.retain(|key| group_config_def(key).is_some() && !is_excluded(configs, key));
        let changes = Vec::from_iter(keys.into_iter().map(|key| (key, new.get(key))));
        let next = with_valid_changes(settings, own, &changes);
        let resource =
            ConfigResource { resource_type: ConfigResourceType::Group, name: group.as_str().into() };
        if room.take_for_configs(image, &resource, own, &next).is_err() {
            continue;
        }
        for (key, _) in changes.into_iter().filter(|(key, _)| next.get(*key) != own.get(*key)) {
            let (key, value) = (key.clone(), next.get(key).cloned());
            records.push(MetadataRecord::Config { resource: resource.clone(), key, value });
        }
    }
    records
}

/// Some values are valid only together. If the changes are not, one refused value must not hold up the others.
fn with_valid_changes(settings: &ControlSettings, own: &ConfigMap, changes: &[Change<'_>]) -> ConfigMap {
    let changed = |from: &ConfigMap, changes: &[Change<'_>]| {
        let mut next = from.clone();
        for &(key, value) in changes {
            match value {
                Some(value) => next.insert(key.clone(), value.clone()),
                None => next.remove(key),
            };
        }
        (changes.is_empty() || validate_group_configs(&settings.properties, &next).is_ok()).then_some(next)
    };
    changed(own, changes).unwrap_or_else(|| {
        changes.chunks(1).fold(own.clone(), |next, one| changed(&next, one).unwrap_or(next))
    })
}

#[cfg(test)]
mod tests {
    use common::config::mirror::GROUPS_EXCLUDE;
    use common::config::mirror::settings::EXCLUDE;
    use common::security::acl::Policy;

    use super::*;
    use crate::control::testing::{replay, settings, with_brokers};

    const RESET: &str = "share.auto.offset.reset";
    const SESSION: &str = "consumer.session.timeout.ms";

    fn map(pairs: &[(&str, &str)]) -> ConfigMap {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// The configs of the group in this cluster, after the source has gone from `old` to `new`.
    fn followed(configs: &[(&str, &str)], [own, old, new]: [&[(&str, &str)]; 3]) -> ConfigMap {
        let (mut image, mut settings) = (with_brokers(&[1]), settings());
        settings.acl.policy = Some(Policy::default());
        let resource = ConfigResource { resource_type: ConfigResourceType::Group, name: "g".into() };
        image.configs.insert(resource, map(own).into());
        let gaps = |pairs: &[(&str, &str)]| SettingGaps {
            groups: [("g".to_owned(), map(pairs))].into(),
            ..SettingGaps::default()
        };
        let records = follow(&image, &settings, &map(configs), &gaps(old), &gaps(new));
        replay(&mut image, records);
        image.config(ConfigResourceType::Group, "g").map(|own| (**own).clone()).unwrap_or_default()
    }

    #[test]
    fn a_value_follows_the_source_unless_this_cluster_has_its_own() {
        let [first, second, third] = ["46000", "47000", "48000"].map(|value| [(SESSION, value)]);
        assert_eq!(followed(&[], [&[], &[], &first]), map(&first));
        assert_eq!(followed(&[], [&first, &first, &second]), map(&second));
        assert_eq!(followed(&[], [&first, &first, &[]]), map(&[]));
        assert_eq!(followed(&[], [&third, &first, &second]), map(&third));
        assert_eq!(followed(&[], [&third, &[], &second]), map(&third));
        assert_eq!(followed(&[], [&third, &first, &[]]), map(&third));
    }

    #[test]
    fn a_refused_or_unknown_key_holds_up_no_other_key() {
        let new = [(SESSION, "999999"), (RESET, "earliest"), ("streams.num.standby.replicas", "1")];
        assert_eq!(followed(&[], [&[], &[], &new]), map(&[(RESET, "earliest")]));
    }

    #[test]
    fn an_exclusion_removes_nothing_and_a_mirror_without_acls_sets_nothing() {
        let set = [(RESET, "earliest")];
        for config in [(EXCLUDE, "share.*"), (GROUPS_EXCLUDE, "g"), (acls::INCLUDE, "NONE")] {
            assert_eq!(followed(&[config], [&set, &set, &[]]), map(&set), "{config:?}");
            assert_eq!(followed(&[config], [&[], &[], &set]), map(&[]), "{config:?}");
        }
    }
}
