//! PURE: which groups of a source the mirror asks for their configs, and what it keeps of the answer.

use std::collections::{BTreeMap, BTreeSet};

use common::config::ConfigSource;
use common::config::groups::group_config_def;
use common::config::mirror::settings::is_excluded;
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::metadata::setting_gaps::SettingGaps;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse, ListConfigResourcesRequest};
use protocol::{ErrorCode, StrBytes};

use super::values::is_key;
use crate::compatibility::access::{NAMED, counted, shown};

/// One record of the metadata log holds the configs of all these groups.
const MOST_GROUPS: usize = 500;
/// The limit for a group id, and for a value.
const LONGEST_TEXT: usize = 255;
/// For each group. One such key is enough to warn of that group.
const MOST_UNKNOWN_KEYS: usize = 3;
/// In the time of so many surveys, an opposite mirror has surveyed this cluster too.
const SURVEYS_AFTER_AN_EDIT: u8 = 2;

/// Kafka lists the groups that have configs, also those that have never had a member.
pub fn listing_request() -> ListConfigResourcesRequest {
    ListConfigResourcesRequest::default().with_resource_types(vec![ConfigResourceType::Group.code()])
}

/// The groups that one survey asks for.
pub struct Choice<'a> {
    asked: Vec<&'a str>,
    left_out: usize,
}

impl<'a> Choice<'a> {
    /// A known group keeps its place. If it dropped out, that would look like the removal of its configs.
    pub fn of(listed: &BTreeSet<&'a str>, known: &SettingGaps) -> Choice<'a> {
        let mut asked =
            Vec::from_iter(listed.iter().copied().filter(|id| (1..=LONGEST_TEXT).contains(&id.len())));
        asked.sort_by_key(|id| !known.groups.contains_key(*id));
        asked.truncate(MOST_GROUPS);
        Choice { left_out: listed.len() - asked.len(), asked }
    }

    /// `None`: there is nothing to ask.
    pub fn request(&self) -> Option<DescribeConfigsRequest> {
        let resource = |id: &&str| {
            DescribeConfigsResource::default()
                .with_resource_type(ConfigResourceType::Group.code())
                .with_resource_name(StrBytes::from_string((*id).to_owned()))
                .with_configuration_keys(None)
        };
        let resources = Vec::from_iter(self.asked.iter().map(resource));
        (!resources.is_empty()).then(|| DescribeConfigsRequest::default().with_resources(resources))
    }

    /// A group that the answer does not describe keeps its earlier configs. `configs` are those of the mirror.
    pub fn note(&self, answer: &DescribeConfigsResponse, configs: &ConfigMap, gaps: &mut SettingGaps) {
        let results = BTreeMap::from_iter(answer.results.iter().map(|one| (one.resource_name.as_str(), one)));
        let mut earlier = std::mem::take(&mut gaps.groups);
        let (mut denied, mut unread) = (Vec::new(), self.left_out);
        for &id in &self.asked {
            let values = match results.get(id) {
                Some(result) if result.error_code == 0 => Some(own_values(result, configs)),
                Some(result) if result.error_code == ErrorCode::GroupAuthorizationFailed.code() => {
                    denied.push(id);
                    earlier.remove(id)
                }
                _ => {
                    unread += 1;
                    earlier.remove(id)
                }
            };
            gaps.groups
                .extend(values.filter(|values| !values.is_empty()).map(|values| (id.to_owned(), values)));
        }
        gaps.denied_groups = denied.into_iter().take(NAMED).map(shown).collect();
        gaps.unread_groups = counted(unread);
    }
}

/// The groups whose configs somebody has just changed in this cluster, with the surveys that they still sit out.
///
/// The source may copy this cluster too. If an operator sets a value here and soon takes it back, the source has that
/// value until its next survey. This cluster would then copy its own old value, and undo the operator's change.
#[derive(Debug, Default)]
pub struct EditedGroups(BTreeMap<String, u8>);

impl EditedGroups {
    /// For a group whose configs have changed between the images. The mirror's own changes come with new gaps.
    pub fn note(&mut self, mirror: &str, group: &str, before: &MetadataImage, after: &MetadataImage) {
        let (old, new) = (before.access.gaps(mirror), after.access.gaps(mirror));
        let has_room = self.0.len() < MOST_GROUPS || self.0.contains_key(group);
        if has_room && old.settings.groups.get(group) == new.settings.groups.get(group) {
            self.0.insert(group.to_owned(), SURVEYS_AFTER_AN_EDIT);
        }
    }

    /// After a survey, gives these groups their `earlier` values again.
    pub fn hold_back(
        &mut self,
        earlier: &BTreeMap<String, ConfigMap>,
        found: &mut BTreeMap<String, ConfigMap>,
    ) {
        self.0.retain(|group, surveys| {
            found.remove(group);
            found.extend(earlier.get(group).map(|values| (group.clone(), values.clone())));
            *surveys -= 1;
            *surveys > 0
        });
    }
}

/// Without the defaults that the group has from its broker.
fn own_values(result: &DescribeConfigsResult, configs: &ConfigMap) -> ConfigMap {
    let (mut values, mut unknown_keys) = (ConfigMap::new(), 0);
    for entry in result.configs.iter().filter(|entry| entry.config_source == ConfigSource::Group.code()) {
        let (key, value) = (entry.name.as_str(), entry.value.as_deref().unwrap_or_default().trim());
        if !is_key(key) || is_excluded(configs, key) {
            continue;
        }
        if group_config_def(key).is_some() {
            values.extend((value.len() <= LONGEST_TEXT).then(|| (key.to_owned(), value.to_owned())));
        } else if unknown_keys < MOST_UNKNOWN_KEYS {
            unknown_keys += 1;
            values.insert(shown(key), shown(value));
        }
    }
    values
}
