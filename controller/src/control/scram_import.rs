//! PURE: ImportScramCredentials. An operator or a mirror brings credentials that another cluster has made (ADR 94).

use std::cell::LazyCell;
use std::collections::BTreeSet;

use common::config::mirror::users;
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::metadata::scram::ScramCredential;
use common::security::sasl::ScramHash;
use kagami_mirror::compatibility::access::siblings::Siblings;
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
    let siblings =
        mirror.map(|mirror| Siblings::of(image, mirror, settings.acl.policy.as_ref())).unwrap_or_default();
    let follows_source = |user: &str, hash: ScramHash| {
        image
            .scram
            .copied_by(hash, user)
            .is_some_and(|copier| Some(copier) == mirror || siblings.has_stopped(copier))
            && !siblings.may_need_user(user)
    };

    let obstacle = |user: &str, hash: ScramHash| {
        let exists = |hash: ScramHash| image.scram.get(hash, user).is_some();
        let is_foreign = |hash: ScramHash| exists(hash) && !follows_source(user, hash);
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
            && follows_source(user, hash)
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

#[cfg(test)]
mod tests {
    use common::metadata::{MetadataRecord, snapshot};
    use common::security::MasterKeys;
    use common::security::acl::{Acl, Operation, Origin, Policy, Resource};
    use protocol::mirror::credentials::ImportOutcome::*;
    use protocol::mirror::credentials::{CredentialName, Hidden};

    use super::*;
    use crate::control::testing::*;
    use crate::quorum::operation::SystemRandomness;

    fn credential(user: &'static str, key: u8) -> StoredCredential {
        let (salt, keys) = (Hidden(vec![1].into()), Hidden(vec![key; 64].into()));
        StoredCredential { user: user.into(), mechanism: 1, iterations: 8192, salt, keys }
    }

    fn request(
        users: &[&'static str],
        key: u8,
        mirror: Option<&'static str>,
    ) -> ImportScramCredentialsRequest {
        ImportScramCredentialsRequest {
            credentials: users.iter().map(|user| credential(user, key)).collect(),
            privileged_users: vec!["broker".into()],
            mirror_name: mirror.map(Into::into),
            ..Default::default()
        }
    }

    fn run(image: &mut MetadataImage, request: &ImportScramCredentialsRequest) -> Option<Vec<ImportOutcome>> {
        let mut settings = settings();
        settings.master_keys = MasterKeys::parse(&format!("{:A<43}=", "a")).unwrap();
        settings.acl.policy = Some(Policy { super_users: vec!["User:admin".into()], allow_if_no_acl: false });
        let decided = import(image, &settings, request, &mut SystemRandomness).ok()?;
        replay(image, decided.records);
        Some(decided.response.iter().map(|result| result.outcome).collect())
    }

    #[test]
    fn an_import_replaces_a_credential_or_adds_a_privileged_user_only_by_name() {
        let mut image = with_brokers(&[1]);
        image
            .acls
            .set(Acl::allow("User:node", Operation::ClusterAction, Resource::Cluster), Origin::operator());
        let all = ["shop", "admin", "broker", "node", ""];
        let outcomes = run(&mut image, &request(&all, 1, None)).unwrap();
        assert_eq!(outcomes, [Added, Privileged, Privileged, Privileged, Refused]);
        assert_eq!(run(&mut image, &request(&["shop"], 1, None)).unwrap(), [Unchanged]);
        let mut other = request(&all[..3], 2, None);
        assert_eq!(run(&mut image, &other).unwrap(), [Exists, Privileged, Privileged]);
        other.allowed_users = vec!["shop".into(), "admin".into()];
        assert_eq!(run(&mut image, &other).unwrap(), [Replaced, Added, Privileged]);
        assert_eq!(image.scram.get(ScramHash::Sha256, "shop").unwrap().iterations, 8192);
    }

    #[test]
    fn a_mirror_changes_only_its_own_copies_and_nothing_after_a_failover() {
        let mut image = with_brokers(&[1]);
        add_mirror(&mut image, "m", None);
        set_config(&mut image, ConfigResourceType::Mirror, "m", users::INCLUDE, Some(".*"));
        set_config(&mut image, ConfigResourceType::Mirror, "m", users::EXCLUDE, Some("left"));
        add_topic(&mut image, "t", topic_id(1), vec![registration(&[1], &[1], Some(1))]);
        set_mirror_name(&mut image, "t", "m");
        let reader = |user: &str| Acl::allow(user, Operation::Read, Resource::Topic("t"));
        image.acls.set(reader("User:named"), Origin::operator());
        image.acls.set(
            reader("User:shop"),
            Origin { operator: false, mirrors: vec!["m".into()], revoked: Vec::new() },
        );
        run(&mut image, &request(&["own"], 1, None)).unwrap();

        let mut copying = request(&["shop", "taken", "own", "named", "admin", "left"], 2, Some("m"));
        copying.allowed_users = vec!["admin".into()];
        copying.credentials.push(StoredCredential {
            mechanism: 2,
            keys: Hidden(vec![0; 128].into()),
            ..credential("own", 0)
        });
        let outcomes = run(&mut image, &copying).unwrap();
        assert_eq!(outcomes, [Added, Added, Exists, NamedByAcl, Privileged, Refused, Exists]);

        let by_name = ImportScramCredentialsRequest {
            allowed_users: vec!["taken".into()],
            ..request(&["taken"], 3, None)
        };
        assert_eq!(run(&mut image, &by_name).unwrap(), [Replaced]);
        image = snapshot::read(&snapshot::write(&image)).unwrap();
        let mut later = request(&["shop", "taken"], 4, Some("m"));
        later.deletions = vec![CredentialName { user: "own".into(), mechanism: 1 }];
        assert_eq!(run(&mut image, &later).unwrap(), [Replaced, Exists]);
        assert_eq!(image.scram.count(), 3);

        set_mirror_name(&mut image, "t", "m.removed");
        assert_eq!(run(&mut image, &request(&["shop"], 5, Some("m"))), None);
        replay(&mut image, vec![MetadataRecord::RemoveMirror { name: "m".into() }]);
        assert_eq!((image.scram.count(), image.scram.copied_by(ScramHash::Sha256, "shop")), (3, None));
    }
}
