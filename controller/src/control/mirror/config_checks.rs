//! PURE: checks a change of a mirror's configs against the metadata level and the client's permissions.
//!
//! An Add needs ALTER on the mirror and ALTER_CONFIGS on its topics.
//! A pattern adds topics later, so its author needs these rights for every name that the pattern can fit (ADR 38).
//! A person who leads the mirror to another machine decides on the same topics, and so needs the same rights.

use std::collections::BTreeSet;

use common::config::mirror::acls::{SOURCE_SUPER_USERS, SOURCE_SUPER_USERS_LEVEL};
use common::config::mirror::synchronous::{self, SyncSettings};
use common::config::mirror::topics::{EXCLUDE, INCLUDE, expressions};
use common::config::mirror::{own_retention, redirecting_key};
use common::metadata::mirror_mode::MirrorMode;
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Operation, Resource};
use protocol::ErrorCode;

use super::access::acls::change_of;
use super::access::{credentials, quotas};
use super::lookup::copied_or_pending;
use super::permissions::{May, literal_start, may_add_all, may_read, names_in_acls};
use super::synchronous::refusals::require_able_to_confirm;
use super::synchronous::terms::require_eligible;
use super::topics::{orphan_expiry, pause_and_drill};
use crate::control::config::{AlterResource, AlterResults};
use crate::control::result::{ControlError, ControllerResult, refuse};

/// Checks what the records do to the patterns of a mirror, and to where it connects. True: the patterns change.
pub fn check(
    image: &MetadataImage,
    mirror: &str,
    records: &[MetadataRecord],
    may: May<'_>,
) -> Result<bool, ControlError> {
    let before = image.config(ConfigResourceType::Mirror, mirror).cloned().unwrap_or_default();
    let mut after = (*before).clone();
    for (key, value) in records.iter().filter_map(|record| change_of(record, mirror)) {
        match value {
            Some(value) => after.insert(key.to_owned(), value.clone()),
            None => after.remove(key),
        };
    }
    // A broker of the last release cannot use a mirror that has a key which the broker does not know.
    if image.metadata_level() < SOURCE_SUPER_USERS_LEVEL && after.contains_key(SOURCE_SUPER_USERS) {
        let why = format!("{SOURCE_SUPER_USERS}: this key needs `kagami quorum upgrade` first");
        return refuse(ErrorCode::UnsupportedVersion, why);
    }
    require_able_to_confirm(image, mirror, &before, &after)?;
    if synchronous::KEYS.into_iter().any(|key| before.get(key) != after.get(key)) {
        require_eligible(image, mirror, &SyncSettings::from_values(&after))?;
    }
    credentials::check_configs(&before, &after, may)?;
    let changes = [INCLUDE, EXCLUDE].into_iter().any(|key| before.get(key) != after.get(key));
    let redirects = redirecting_key(&before, &after).filter(|_| image.mirrors.contains_key(mirror));
    quotas::check_configs((before.as_ref(), &after), redirects.is_some(), may)?;
    orphan_expiry::check_configs(
        image,
        mirror,
        (before.as_ref(), &after),
        changes || redirects.is_some(),
        may,
    )?;
    let Some(key) = redirects.or(changes.then_some(INCLUDE)) else { return Ok(false) };
    if !may(Operation::Alter, Resource::Mirror(mirror)) {
        return refuse(ErrorCode::MirrorAuthorizationFailed, format!("{key} needs ALTER on the mirror"));
    }
    let may_alter = |topic: &str| may(Operation::AlterConfigs, Resource::Topic(topic));
    if redirects.is_some() && !copied_or_pending(image, mirror).all(may_alter) {
        // The person may not even see the topic, so the text does not name it.
        let why = format!("a change of {key} needs ALTER_CONFIGS on all topics of the mirror");
        return refuse(ErrorCode::TopicAuthorizationFailed, why);
    }
    let include = after.get(INCLUDE);
    let exports = || image.pushes_of(mirror).any(|(_, push)| push.is_running() && push.takes_new_topics);
    if changes && exports() && include.is_some_and(|include| !may_read(image, include, may)) {
        let why = "the mirror pushes the topics that fit its patterns, so this needs READ on all of them";
        return refuse(ErrorCode::TopicAuthorizationFailed, why);
    }
    let acl_names = names_in_acls(image);
    let starts: BTreeSet<_> =
        include.into_iter().flat_map(|value| expressions(value)).map(literal_start).collect();
    for (start, is_whole) in starts {
        let lacking = match is_whole {
            true if may(Operation::AlterConfigs, Resource::Topic(&start)) => continue,
            true => format!("the topic '{start}'"),
            false if may_add_all(&acl_names, &start, may) => continue,
            false if start.is_empty() => "all topics".to_owned(),
            false => format!("all topics whose name begins with '{start}'"),
        };
        let why = match redirects {
            Some(key) => {
                format!("with this mirror's {INCLUDE}, a change of {key} needs ALTER_CONFIGS on {lacking}")
            }
            None => format!("this value of {INCLUDE} needs ALTER_CONFIGS on {lacking}"),
        };
        return refuse(ErrorCode::TopicAuthorizationFailed, why);
    }
    Ok(changes)
}

/// Takes out the changes that `check` refuses. If the operator removes the patterns, their stop goes with them.
pub fn guard_change<C>(
    image: &MetadataImage,
    resources: &[AlterResource<C>],
    mut decided: ControllerResult<AlterResults>,
    may: May<'_>,
) -> ControllerResult<AlterResults> {
    for (resource, result) in resources.iter().zip(&mut decided.response) {
        let is_mirror = resource.resource_type == ConfigResourceType::Mirror.code() && result.is_ok();
        let Some(mirror) = image.mirrors.get(resource.name.as_str()).filter(|_| is_mirror) else { continue };
        let removes = |record: &MetadataRecord| change_of(record, &mirror.name) == Some((INCLUDE, None));
        match check(image, &mirror.name, &decided.records, may) {
            Ok(true) if decided.records.iter().any(removes) => {
                let without = MirrorMode { patterns_stopped: false, ..mirror.mode.clone() };
                decided.records.extend(pause_and_drill::changed(mirror, without));
            }
            Ok(_) => {}
            Err(refusal) => {
                decided.records.retain(|record| change_of(record, &mirror.name).is_none());
                *result = Err(refusal);
            }
        }
    }
    decided
}

/// Takes out all changes of a mirror if one of its copies would lose its own retention. Kafka's requests for configs
/// carry no consent, so only the operation `alter` may do that (ADR 138).
pub fn guard_own_retention<C>(
    image: &MetadataImage,
    resources: &[AlterResource<C>],
    mut decided: ControllerResult<AlterResults>,
) -> ControllerResult<AlterResults> {
    for (resource, result) in resources.iter().zip(&mut decided.response) {
        if resource.resource_type != ConfigResourceType::Mirror.code() || result.is_err() {
            continue;
        }
        let mirror = resource.name.as_str();
        let drops_a_copy =
            decided.records.iter().filter_map(|record| change_of(record, mirror)).any(|(key, new)| {
                key == own_retention::TOPICS
                    && !own_retention::leaving(image, mirror, new.map_or("", String::as_str)).is_empty()
            });
        if drops_a_copy {
            decided.records.retain(|record| change_of(record, mirror).is_none());
            // The client may not even see the topic, so the text does not name it.
            let why = format!(
                "this change takes a copy out of {}, so the copy would delete the records that its source no \
                 longer has. Use `kagami mirror alter`, which counts these records and asks for consent",
                own_retention::TOPICS
            );
            *result = refuse(ErrorCode::PolicyViolation, why);
        }
    }
    decided
}
