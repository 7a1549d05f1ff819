//! PURE: ImportScramCredentials. An operator or a mirror brings credentials that another cluster has made (ADR 94).

use std::cell::LazyCell;
use std::collections::BTreeSet;

use common::config::mirror::users;
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::metadata::scram::ScramCredential;
use common::security::sasl::ScramHash;
use protocol::ErrorCode;
use protocol::mirror::credentials::{
    CREDENTIALS_IN_A_REQUEST, ImportOutcome, ImportResult, ImportScramCredentialsRequest, StoredCredential,
};

use super::limits::at_most;
use super::result::refuse;
use super::scram::Changes;
use super::topic::Randomness;
use super::{ControlError, ControlSettings, ControllerResult};

/// The caller has made sure that only a broker names a mirror.
pub fn import(
    image: &MetadataImage,
    settings: &ControlSettings,
    request: &ImportScramCredentialsRequest,
    random: &mut dyn Randomness,
) -> Result<ControllerResult<Vec<ImportResult>>, ControlError> {
    let count = request.credentials.len() + request.deletions.len();
    at_most(count, CREDENTIALS_IN_A_REQUEST, "credentials in one request")?;
    let names = request.allowed_users.len().max(request.privileged_users.len());
    at_most(names, 10 * CREDENTIALS_IN_A_REQUEST, "allowed or privileged users")?;
    let mirror = request.mirror_name.as_deref();
    let configs = mirror.map(|mirror| configs_of_copying(image, settings, mirror)).transpose()?;
    let is_chosen = |user: &str| configs.is_none_or(|configs| users::is_copied(configs, user));
    let mut privileged = image.acls.privileged_users(settings.acl.policy.as_ref());
    privileged.extend(request.privileged_users.iter().map(|user| user.as_str()));
    let allowed = BTreeSet::from_iter(request.allowed_users.iter().map(|user| user.as_str()));
    let in_other_acls = LazyCell::new(|| users_in_other_acls(image, mirror.unwrap_or_default()));

    let obstacle = |user: &str, hash: ScramHash| {
        let exists = |hash: ScramHash| image.scram.get(hash, user).is_some();
        let is_foreign = |hash: ScramHash| exists(hash) && image.scram.copied_by(hash, user) != mirror;
        match mirror {
            None if allowed.contains(user) => None,
            _ if privileged.contains(user) => Some(ImportOutcome::Privileged),
            None => exists(hash).then_some(ImportOutcome::Exists),
            Some(_) if is_foreign(hash) => Some(ImportOutcome::Exists),
            Some(_) if exists(hash) => None,
            // With a second mechanism, the source could act as a user of this cluster.
            Some(_) if ScramHash::ALL.into_iter().any(is_foreign) => Some(ImportOutcome::Exists),
            Some(_) => in_other_acls.contains(user).then_some(ImportOutcome::NamedByAcl),
        }
    };

    let (mut changes, mut seen) = (Changes::new(&image.scram, mirror), BTreeSet::new());
    let mut decide = |stored: &StoredCredential| -> Result<ImportOutcome, String> {
        let user = stored.user.as_str();
        let (hash, credential) = ScramCredential::of_stored(stored).map_err(|why| why.to_string())?;
        if !seen.insert((user.to_owned(), hash)) {
            return Err("the request has this credential twice".to_owned());
        }
        if !is_chosen(user) {
            return Err(format!("{} does not choose the user", users::INCLUDE));
        }
        if settings.master_keys.finds_credential(image, stored) {
            return Ok(ImportOutcome::Unchanged);
        }
        if let Some(outcome) = obstacle(user, hash) {
            return Ok(outcome);
        }
        changes.set(user, hash, Some(credential)).map_err(|error| error.message)?;
        Ok(image.scram.get(hash, user).map_or(ImportOutcome::Added, |_| ImportOutcome::Replaced))
    };
    let results = Vec::from_iter(request.credentials.iter().map(|stored| match decide(stored) {
        Ok(outcome) => ImportResult { outcome, message: None },
        Err(why) => ImportResult { outcome: ImportOutcome::Refused, message: Some(why.into()) },
    }));
    for deleted in request.deletions.iter().filter(|_| mirror.is_some()) {
        let user = deleted.user.as_str();
        if let Some(hash) = ScramHash::from_wire_code(deleted.mechanism)
            && image.scram.copied_by(hash, user) == mirror
            && is_chosen(user)
            && !privileged.contains(user)
            && seen.insert((user.to_owned(), hash))
        {
            changes.set(user, hash, None)?;
        }
    }
    let records = if request.validate_only { Vec::new() } else { changes.into_records(random) };
    Ok(ControllerResult::new(records, results))
}

/// The broker has decided on an older image. After a failover, the old source must change no password here.
fn configs_of_copying<'a>(
    image: &'a MetadataImage,
    settings: &ControlSettings,
    mirror: &str,
) -> Result<&'a ConfigMap, ControlError> {
    if settings.master_keys.is_empty() {
        return refuse(
            ErrorCode::InvalidConfig,
            "copied keys must be encrypted: set secret.keys.file on all nodes",
        );
    }
    let mut copies = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
    match image.config(ConfigResourceType::Mirror, mirror) {
        Some(configs) if copies.any(|copy| &*copy.mirror == mirror && !copy.removed) => Ok(&**configs),
        _ => refuse(ErrorCode::InvalidRequest, format!("mirror '{mirror}' copies no topic")),
    }
}

/// These users have permissions that the mirror's source has not given.
fn users_in_other_acls<'a>(image: &'a MetadataImage, mirror: &str) -> BTreeSet<&'a str> {
    let others = image.acls.iter().filter(|(_, origin)| origin.operator || !origin.has_mirror(mirror));
    others.filter_map(|(acl, _)| acl.principal.strip_prefix("User:")).collect()
}
