//! PURE: the ACLs that a mirror copies from its source, and which person may set up such a mirror.

use std::collections::BTreeSet;

use common::config::mirror::acls::{INCLUDE, MirrorAcls};
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::wire::NO_AUTHORIZER;
use common::security::acl::{Acl, Allowance, Include, Origin, Permission};
use kagami_mirror::compatibility::access::siblings::Siblings;
use protocol::ErrorCode;

use crate::control::config::{AlterResource, AlterResults};
use crate::control::mirror::create::NewMirror;
use crate::control::result::{ControlError, ControllerResult, refuse};
use crate::control::settings::ControlSettings;

/// These keys decide neither which source is believed nor which ACLs are copied.
const HARMLESS_KEYS: &[&str] = &[
    "mirror.fetch.",
    "mirror.groups.",
    "mirror.quotas.",
    "mirror.topic.",
    "mirror.topics.",
    "request.",
    "socket.",
    "sasl.jaas.config",
    "sasl.oauthbearer.client.credentials.client.secret",
    "ssl.key",
];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclChanges {
    pub mirror: String,
    /// The source has these ACLs.
    pub copy: Vec<Acl>,
    /// The source no longer has these ACLs.
    pub withdraw: Vec<Acl>,
    /// The same, but their delay still runs.
    pub revoke: Vec<Acl>,
}

/// The broker has decided on an older image and with its own list of super users, so the controller checks again.
/// The remark says why some changes were left out.
pub fn sync(
    image: &MetadataImage,
    settings: &ControlSettings,
    changes: &AclChanges,
) -> Result<(Vec<MetadataRecord>, Option<String>), ControlError> {
    let Some(policy) = &settings.acl.policy else {
        return refuse(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    };
    let mirror = changes.mirror.as_str();
    let mut topics = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
    let values = image.config(ConfigResourceType::Mirror, mirror);
    let Some(values) = values.filter(|_| topics.any(|topic| &*topic.mirror == mirror && !topic.removed))
    else {
        return refuse(ErrorCode::InvalidRequest, format!("mirror '{mirror}' copies no topic"));
    };
    let config = MirrorAcls::of(values)
        .map_err(|error| ControlError::new(ErrorCode::InvalidConfig, error.to_string()))?;
    // The last tenth stays free, so that no source can keep an operator from creating an ACL.
    let mut room = (settings.acl.max_acls - settings.acl.max_acls / 10).saturating_sub(image.acls.count());
    let (mut records, mut remark) = (Vec::new(), None);
    let (mut allowance, mut seen) = (Allowance::default(), BTreeSet::new());
    let is_copied = |name: &str| {
        let copy = image.topic(name).and_then(|topic| topic.mirror.as_ref());
        copy.is_some_and(|copy| &*copy.mirror == mirror && !copy.removed)
    };
    let siblings = Siblings::of(image, mirror, Some(policy));
    let mut lacks_a_denial = false;
    let all =
        changes.copy.iter().map(|acl| (acl, true)).chain(changes.withdraw.iter().map(|acl| (acl, false)));
    for (acl, is_wanted) in all.take_while(|(acl, _)| allowance.take(acl)) {
        let mut origin = image.acls.origin(acl).cloned().unwrap_or_default();
        // A mirror that has stopped would never withdraw its own name.
        let is_meant = |name: &str| {
            name == mirror || (!is_wanted && !acl.is_placeholder() && siblings.has_stopped(name))
        };
        let is_back = is_wanted && origin.is_revoked_for(mirror);
        if (origin.mirrors.iter().any(|name| is_meant(name)) == is_wanted && !is_back) || !seen.insert(acl) {
            continue;
        }
        // The ACL stays anyway. Without its mirror it would look new, and a switchover would add it at Kafka again.
        if !is_wanted && origin.operator {
            continue;
        }
        if !is_wanted && siblings.may_need_acl(acl) {
            continue;
        }
        if !config.include.admits_or_closes(acl, policy, is_copied) {
            remark = Some("the controller protects some ACLs: give all nodes the same super.users");
            continue;
        }
        // The DENY that found no room may be the replacement of this DENY.
        if lacks_a_denial && !is_wanted && acl.permission == Permission::Deny {
            continue;
        }
        if origin == Origin::default() {
            if room == 0 {
                lacks_a_denial |= acl.permission == Permission::Deny;
                remark =
                    Some("mirrors may fill only nine tenths of max.acls: raise that key on the controllers");
                continue;
            }
            room -= 1;
        }
        origin.mirrors.retain(|name| !is_meant(name));
        origin.revoked.retain(|name| !is_meant(name));
        origin.mirrors.extend(is_wanted.then(|| mirror.into()));
        records.push(match origin == Origin::default() {
            true => MetadataRecord::RemoveAcl { acl: acl.clone() },
            false => MetadataRecord::Acl { acl: acl.clone(), origin },
        });
    }
    for acl in changes.revoke.iter().take_while(|acl| allowance.take(acl)).filter(|acl| seen.insert(acl)) {
        let origin = image.acls.origin(acl).filter(|it| it.has_mirror(mirror) && !it.is_revoked_for(mirror));
        if let Some(mut origin) = origin.cloned() {
            origin.revoked.push(mirror.into());
            records.push(MetadataRecord::Acl { acl: acl.clone(), origin });
        }
    }
    Ok((records, remark.map(str::to_owned)))
}

fn needs_the_right_to_create_acls<T>() -> Result<T, ControlError> {
    let why = format!(
        "a mirror that copies ACLs can grant permissions at this cluster, so get ALTER on the cluster, or set \
         {INCLUDE}=NONE"
    );
    refuse(ErrorCode::ClusterAuthorizationFailed, why)
}

fn is_off(include: Option<&String>) -> bool {
    include.is_some_and(|value| Include::turns_off(value))
}

/// If a person may not create ACLs, then the mirror of that person copies no ACLs.
pub fn guard_creation(mut mirror: NewMirror, may_create_acls: bool) -> Result<NewMirror, ControlError> {
    if !may_create_acls {
        match mirror.configs.iter().find(|(key, _)| key == INCLUDE) {
            Some((_, value)) if is_off(value.as_ref()) => {}
            Some(_) => return needs_the_right_to_create_acls(),
            None => mirror.configs.push((INCLUDE.to_owned(), Some(Include::NONE.to_owned()))),
        }
    }
    Ok(mirror)
}

/// If a person may not create ACLs, then that person neither turns the copying on nor leads it to another source.
/// Looks at the records of a change, so that each way to set or remove a key is covered.
pub fn guard_change<C>(
    image: &MetadataImage,
    resources: &[AlterResource<C>],
    mut decided: ControllerResult<AlterResults>,
    may_create_acls: bool,
) -> ControllerResult<AlterResults> {
    let kind = ConfigResourceType::Mirror;
    for (resource, result) in resources.iter().zip(&mut decided.response) {
        if may_create_acls || resource.resource_type != kind.code() || result.is_err() {
            continue;
        }
        let before = |key: &str| image.config(kind, &resource.name).and_then(|values| values.get(key));
        let (mut include, mut steers) = (before(INCLUDE), false);
        for (key, value) in decided.records.iter().filter_map(|record| change_of(record, &resource.name)) {
            include = if key == INCLUDE { value } else { include };
            steers |= value != before(key) && !HARMLESS_KEYS.iter().any(|harmless| key.starts_with(harmless));
        }
        if steers && !is_off(include) {
            decided.records.retain(|record| change_of(record, &resource.name).is_none());
            *result = needs_the_right_to_create_acls();
        }
    }
    decided
}

pub fn change_of<'a>(record: &'a MetadataRecord, mirror: &str) -> Option<(&'a str, Option<&'a String>)> {
    let MetadataRecord::Config { resource, key, value } = record else { return None };
    let is_meant = resource.resource_type == ConfigResourceType::Mirror && &*resource.name == mirror;
    is_meant.then_some((key.as_str(), value.as_ref()))
}

#[cfg(test)]
#[path = "acls_tests.rs"]
mod tests;
