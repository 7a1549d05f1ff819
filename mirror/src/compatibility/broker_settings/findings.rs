//! PURE: tells the operator which broker and group configs differ from the source's, and what to set in this cluster.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use common::config::broker::broker_config_def;
use common::config::groups::group_config_def;
use common::config::mirror::settings::is_excluded;
use common::metadata::MetadataImage;
use common::metadata::access::Hidden;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::metadata::setting_gaps::{GROUPS_UNLISTED, SettingGaps, SourceSetting};
use common::security::acl::{Operation, Resource};
use common::words::{number, some_of};

use super::values::{Setting, Settings};
use super::{Class, carried_keys, class_of, is_read_by_controllers};
use crate::compatibility::access::shown;
use crate::reason::ReasonCode::{LimitNarrower, SettingDiffers, SettingMayDiffer};
use crate::reason::kafka_tools::KafkaTools;
use crate::reason::{Reason, ReasonCode};

const NEEDS_CLUSTER: &str =
    "the broker settings were not checked, because its user needs DESCRIBE_CONFIGS on the source cluster";
const NOT_DESCRIBED: &str = "the broker settings were not checked, because the source does not describe them";

/// How a difference is worded. All keys with one code and one wording share a reason, because a broker can refuse to
/// start with only some of the lines, and a status shows only a few reasons of each code.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wording {
    /// As a line for the properties file.
    Line,
    /// Without such a line, because a default also applies to the existing topics.
    WouldDelete,
    Unsupported,
    Unknown,
}

impl Wording {
    fn detail(self, items: &[String]) -> String {
        let all = items.join(", ");
        match self {
            Wording::Line => format!("the source has {all}"),
            Wording::WouldDelete => format!(
                "{all}. Such a default also applies to the existing topics of this cluster, so the source's value \
                 could delete records"
            ),
            Wording::Unsupported => format!("Kagami does not support the source's value of {all}"),
            Wording::Unknown => format!("Kagami does not know these keys of the source: {}", some_of(items)),
        }
    }
}

/// One broker's part, for a mirror that copies topics. `configs` are those of the mirror.
pub fn of_broker(gaps: &SettingGaps, own: &Settings, configs: &ConfigMap) -> Vec<Reason> {
    let mut found = BTreeMap::<(ReasonCode, Wording), Vec<String>>::new();
    for (key, source) in gaps.brokers.iter().filter(|(key, _)| !is_excluded(configs, key)) {
        let difference = match class_of(key) {
            None => Some((SettingMayDiffer, Wording::Unknown, key.clone())),
            Some(Class::Lacking) => {
                Some((SettingDiffers, Wording::Unsupported, format!("{key} ({})", source.value)))
            }
            Some(class) => {
                own.0.get(key.as_str()).and_then(|own| compare(key, class, source, own, "this cluster"))
            }
        };
        if let Some((code, wording, item)) = difference {
            found.entry((code, wording)).or_default().push(item);
        }
    }
    found.into_iter().map(|((code, wording), items)| Reason::new(code, wording.detail(&items))).collect()
}

/// One controller's part. The brokers report all that needs no line in the file of a controller.
pub fn of_controller(gaps: &SettingGaps, own: &Settings, configs: &ConfigMap, id: i32) -> Option<Reason> {
    let holder = format!("controller {id}");
    let read =
        gaps.brokers.iter().filter(|(key, _)| is_read_by_controllers(key) && !is_excluded(configs, key));
    let lines = Vec::from_iter(read.filter_map(|(key, source)| {
        let (code, wording, line) = compare(key, class_of(key)?, source, own.0.get(key.as_str())?, &holder)?;
        (code == SettingDiffers && wording == Wording::Line).then_some(line)
    }));
    (!lines.is_empty()).then(|| Reason::new(SettingDiffers, Wording::Line.detail(&lines)))
}

/// Leaves out the limits that this cluster exceeds, if the source of another mirror exceeds them too. The advice to
/// narrow such a limit would make this cluster refuse the applications of that other source.
pub fn beside_other_sources(gaps: &SettingGaps, others: &[SettingGaps], own: &Settings) -> SettingGaps {
    let mut kept = gaps.clone();
    kept.brokers.retain(|key, source| {
        let Some(Class::Limit(generous)) = class_of(key) else { return true };
        let is_wider = |value: &str| generous.compare(value, &source.value) == Some(Ordering::Greater);
        // A survey stores no gap for a limit that has Kagami's default.
        let default = broker_config_def(key).and_then(|def| def.default);
        let is_needed = others.iter().any(|other| {
            other.brokers.get(key).map(|setting| setting.value.as_str()).or(default).is_some_and(is_wider)
        });
        !(is_needed && own.0.get(key.as_str()).is_some_and(|own| is_wider(own.value.as_str())))
    });
    kept
}

/// After a failover there is nothing left to be ready for, but an application still needs its limit.
pub fn after_failover(gaps: &SettingGaps, own: &Settings, configs: &ConfigMap) -> Vec<Reason> {
    let limits = of_broker(gaps, own, configs).into_iter().filter(|reason| reason.code == LimitNarrower);
    limits.map(|reason| Reason { code: SettingDiffers, ..reason }).collect()
}

fn compare(
    key: &str,
    class: Class,
    source: &SourceSetting,
    own: &Setting,
    holder: &str,
) -> Option<(ReasonCode, Wording, String)> {
    if own.value == source.value {
        return None;
    }
    let order = class.generous()?.compare(&own.value, &source.value);
    let code = match (source.is_set, order) {
        (true, Some(Ordering::Less)) if matches!(class, Class::Limit(_)) => LimitNarrower,
        (true, _) => SettingDiffers,
        (false, Some(Ordering::Greater)) => return None,
        (false, _) if own.is_set => SettingDiffers,
        (false, _) => SettingMayDiffer,
    };
    let (at_source, at_standby) = (&source.value, &own.value);
    Some(if broker_config_def(key).is_none_or(|def| def.validate(at_source).is_err()) {
        (code, Wording::Unsupported, format!("{key} ({at_source})"))
    } else if matches!(class, Class::Retention(_)) && order != Some(Ordering::Less) {
        let both = format!("{key} is {at_source} at the source and {at_standby} in this cluster");
        (code, Wording::WouldDelete, both)
    } else {
        let how = if own.is_dynamic { " as a dynamic config, which overrides the file" } else { "" };
        (code, Wording::Line, format!("{key}={at_source} ({holder} has {at_standby}{how})"))
    })
}

/// The configs of groups that the controller has not copied.
pub fn of_groups(gaps: &SettingGaps, image: &MetadataImage, configs: &ConfigMap) -> Option<Reason> {
    let mut items = Vec::new();
    for (group, values) in &gaps.groups {
        let own = image.config(ConfigResourceType::Group, group);
        for (key, value) in values.iter().filter(|(key, _)| !is_excluded(configs, key)) {
            let at_standby = match own.and_then(|own| own.get(key)).map(|own| own.trim()) {
                Some(own) if own == value.as_str() => continue,
                Some(own) => format!("{} in this cluster", shown(own)),
                None if group_config_def(key).is_some() => "not set in this cluster".to_owned(),
                None => "not supported by Kagami".to_owned(),
            };
            items.push(format!(
                "{key} of group {} is {} at the source and {at_standby}",
                shown(group),
                shown(value)
            ));
        }
    }
    let detail = format!("{}. kafka-configs.sh sets the config of a group", some_of(&items));
    (!items.is_empty()).then(|| Reason::new(SettingDiffers, detail))
}

/// What the source has not shown. `tools` has the mirror's user at the source.
pub fn not_checked(gaps: &SettingGaps, tools: &KafkaTools, configs: &ConfigMap) -> Vec<Reason> {
    if carried_keys().all(|key| is_excluded(configs, key)) {
        return Vec::new();
    }
    let denied = |detail: String, resources: &[Resource<'_>]| {
        let grants = resources.iter().map(|resource| tools.grant(Operation::DescribeConfigs, *resource));
        let command = grants.collect::<Option<Vec<String>>>().map(|lines| lines.join(" && "));
        Reason { command, ..Reason::new(ReasonCode::SourceAccessHidden, detail) }
    };
    let mut reasons = Vec::from_iter(gaps.hidden.map(|hidden| match hidden {
        Hidden::Denied => denied(NEEDS_CLUSTER.to_owned(), &[Resource::Cluster]),
        Hidden::Untold => Reason::new(ReasonCode::SourceAccessHidden, NOT_DESCRIBED),
    }));
    let hidden =
        Vec::from_iter(gaps.hidden_keys.iter().map(String::as_str).filter(|key| !is_excluded(configs, key)));
    if gaps.hidden.is_none() && !hidden.is_empty() {
        let detail = format!(
            "the source hides these broker settings, so they were not checked: {}",
            hidden.join(", ")
        );
        reasons.push(Reason::new(ReasonCode::SourceAccessHidden, detail));
    }
    if !gaps.denied_groups.is_empty() {
        let groups = some_of(&gaps.denied_groups);
        let detail =
            format!("its user needs DESCRIBE_CONFIGS on these groups to copy their configs: {groups}");
        // With allow.everyone.if.no.acl.found, an ACL on all groups would lock the source's consumers out of theirs.
        let each = Vec::from_iter(gaps.denied_groups.iter().map(|group| Resource::Group(group.as_str())));
        reasons.push(denied(detail, &each));
    }
    if gaps.unread_groups == GROUPS_UNLISTED {
        let detail = "the configs of groups, because the source has failed to list them";
        reasons.push(Reason::new(ReasonCode::NotChecked, detail));
    } else if gaps.unread_groups > 0 {
        let detail = format!("the configs of some groups of the source ({})", number(gaps.unread_groups));
        reasons.push(Reason::new(ReasonCode::NotChecked, detail));
    }
    reasons
}

/// Before production goes back to Kafka: the limits that this cluster's operator has set, and that Kafka lacks.
pub fn narrower_at_kafka(kafka: &Settings, own: &Settings, configs: &ConfigMap) -> Option<Reason> {
    let narrower = own.0.iter().filter(|(key, own)| own.is_set && !is_excluded(configs, key)).filter_map(
        |(key, own)| {
            let Class::Limit(generous) = class_of(key)? else { return None };
            let at_kafka = kafka.0.get(key)?;
            (generous.compare(&at_kafka.value, &own.value)? == Ordering::Less)
                .then(|| format!("{key}={} (Kafka has {})", own.value, at_kafka.value))
        },
    );
    let limits = Vec::from_iter(narrower).join(", ");
    let detail =
        format!("the limits {limits}. Set them at Kafka's brokers, or Kafka can refuse applications");
    (!limits.is_empty()).then(|| Reason::new(ReasonCode::StaysHere, detail))
}
