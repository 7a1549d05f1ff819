//! PURE: the quotas that a mirror copies, what its coordinator has found at the source, and who may turn the copying on
//! (ADR 93).

use std::collections::BTreeSet;
use std::sync::Arc;

use common::config::mirror::quotas::{INCLUDE, QuotaFilter, copies_quotas};
use common::metadata::access::{AccessChanges, SourceQuota};
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Operation, Resource};
use kagami_mirror::compatibility::access::quotas::{MOST_CHANGES, MOST_COPIED, admits};
use protocol::ErrorCode;

use super::group_configs;
use crate::control::limits::Room;
use crate::control::mirror::permissions::May;
use crate::control::quota::is_valid;
use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;

/// The broker has decided on an older image, so the controller checks again. The remark says why some quotas were left
/// out.
pub fn sync(
    image: &MetadataImage,
    settings: &ControlSettings,
    mirror: &str,
    changes: &AccessChanges,
) -> Result<(Vec<MetadataRecord>, Option<String>), ControlError> {
    let mut topics = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
    let copies = topics.any(|topic| &*topic.mirror == mirror && !topic.removed);
    let values = image.config(ConfigResourceType::Mirror, mirror);
    let Some(values) = values.filter(|_| copies) else {
        return refuse(ErrorCode::InvalidRequest, format!("mirror '{mirror}' copies no topic"));
    };
    let news = changes.gaps.clone().filter(|gaps| *gaps != *image.access.gaps(mirror));
    let mut records = Vec::new();
    if let Some(gaps) = news {
        let stored = image.access.gaps(mirror);
        records = group_configs::follow(image, settings, values, &stored.settings, &gaps.settings);
        records.push(MetadataRecord::AccessGaps { mirror: mirror.into(), gaps: Arc::new(gaps) });
    }
    if changes.quotas.is_empty() || image.is_paused(mirror) {
        return Ok((records, None));
    }
    let Some(filter) = QuotaFilter::of(values) else { return Ok((records, None)) };
    let policy = settings.acl.policy.clone().unwrap_or_default();
    let (mut room, mut copied, mut seen) = (Room::default(), image.access.copied_quotas(), BTreeSet::new());
    let mut remark = None;
    for SourceQuota { entity, quota, per_second } in changes.quotas.iter().take(MOST_CHANGES) {
        let (quota, per_second, stored) = (*quota, *per_second, image.quota(entity, *quota));
        let is_foreign = stored.is_some() && image.access.copier(entity, quota) != Some(mirror);
        if is_foreign || stored == per_second || !seen.insert((entity, quota)) {
            continue;
        }
        if !admits(&filter, &policy, entity) || !is_valid(entity, quota, per_second) {
            remark = Some("some quotas are not valid, or belong to super users");
            continue;
        }
        if stored.is_none() {
            if copied >= MOST_COPIED || room.take_for_quota(image, entity).is_err() {
                remark = Some("this cluster has no room for more copied quotas");
                continue;
            }
            copied += 1;
        }
        records.push(MetadataRecord::ClientQuota { entity: entity.clone(), quota, per_second });
        if per_second.is_some() {
            records.push(MetadataRecord::CopiedQuota {
                entity: entity.clone(),
                quota,
                mirror: mirror.into(),
            });
        }
    }
    Ok((records, remark.map(str::to_owned)))
}

/// A person who chooses the quotas to copy, or the source that they come from, sets quotas.
pub fn check_configs(
    (before, after): (&ConfigMap, &ConfigMap),
    redirects: bool,
    may: May<'_>,
) -> Result<(), ControlError> {
    let steers = copies_quotas(after) && (redirects || before.get(INCLUDE) != after.get(INCLUDE));
    if !steers || may(Operation::AlterConfigs, Resource::Cluster) {
        return Ok(());
    }
    let why = format!("with {INCLUDE} the mirror sets quotas, so this needs ALTER_CONFIGS on the cluster");
    refuse(ErrorCode::ClusterAuthorizationFailed, why)
}

#[cfg(test)]
mod tests {
    use common::metadata::features::{FLOOR_LEVEL, METADATA_FEATURE};
    use common::metadata::quotas::{Entity, Name, Quota};
    use common::metadata::snapshot;
    use common::security::acl::Policy;

    use super::*;
    use crate::control::testing::*;

    const BYTES: Quota = Quota::ProducedBytes;

    fn user(name: &str) -> Entity {
        Entity { user: Some(Name::Given(name.into())), ..Entity::default() }
    }

    fn copy(image: &mut MetadataImage, quotas: &[(&str, Option<f64>)]) -> Option<String> {
        let mut settings = settings();
        settings.acl.policy = Some(Policy { super_users: vec!["User:admin".into()], allow_if_no_acl: false });
        let quota = |(name, per_second): &(&str, Option<f64>)| SourceQuota {
            entity: user(name),
            quota: BYTES,
            per_second: *per_second,
        };
        let changes = AccessChanges { gaps: None, quotas: quotas.iter().map(quota).collect() };
        let (records, remark) = sync(image, &settings, "dr", &changes).unwrap();
        replay(image, records);
        remark
    }

    #[test]
    fn a_copied_quota_is_the_mirrors_until_an_operator_sets_it_or_deletes_the_mirror() {
        let mut image = with_brokers(&[1]);
        image.features.insert(METADATA_FEATURE.to_owned(), FLOOR_LEVEL);
        add_mirror(&mut image, "dr", None);
        set_config(&mut image, ConfigResourceType::Mirror, "dr", INCLUDE, Some("*"));
        add_topic(&mut image, "t", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
        set_mirror_name(&mut image, "t", "dr");
        let first =
            [("a", Some(5.0)), ("b", Some(5.0)), ("c", Some(5.0)), ("admin", Some(5.0)), ("d", Some(0.5))];
        assert!(copy(&mut image, &first).is_some());
        assert_eq!(image.quotas.len(), 3);
        let mut image = snapshot::read(&snapshot::write(&image)).unwrap();
        let own = MetadataRecord::ClientQuota { entity: user("a"), quota: BYTES, per_second: Some(7.0) };
        replay(&mut image, vec![own]);
        assert_eq!(copy(&mut image, &[("a", None), ("b", None), ("c", Some(6.0))]), None);
        assert_eq!(["a", "b", "c"].map(|name| image.quota(&user(name), BYTES)), [Some(7.0), None, Some(6.0)]);
        replay(&mut image, vec![MetadataRecord::RemoveMirror { name: "dr".into() }]);
        assert_eq!((image.quotas.len(), image.access.copied_quotas()), (2, 0));
    }

    #[test]
    fn who_may_not_set_quotas_neither_chooses_them_nor_their_source() {
        let with = |value: &str| ConfigMap::from([(INCLUDE.to_owned(), value.to_owned())]);
        let passes = |before: &str, after: &str, redirects: bool| {
            check_configs((&with(before), &with(after)), redirects, &|_, _| false).is_ok()
        };
        assert!(!passes("NONE", "*", false) && !passes("*", "*", true));
        assert!(passes("*", "NONE", true) && passes("*", "*", false));
    }
}
