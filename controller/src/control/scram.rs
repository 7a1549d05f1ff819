//! SCRAM users are added, changed and deleted.

use std::collections::BTreeMap;

use common::metadata::MetadataRecord;
use common::metadata::scram::{ScramCredential, ScramUsers, Unacceptable, check_name};
use common::security::sasl::{SaltedPassword, ScramHash, Stretch};
use protocol::ErrorCode;
use protocol::messages::AlterUserScramCredentialsRequest;
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;

use super::result::refuse;
use super::topic::Randomness;
use super::{ControlError, ControllerResult};

const MAX_CHANGES: usize = 10_000;
/// Every node holds all credentials in memory.
const MAX_CREDENTIALS: usize = 100_000;

struct Change<'a> {
    user: &'a str,
    mechanism: i8,
    /// `None`: a deletion.
    new: Option<&'a ScramCredentialUpsertion>,
}

/// The response holds the users whose change is refused.
pub fn alter(
    users: &ScramUsers,
    request: &AlterUserScramCredentialsRequest,
    random: &mut dyn Randomness,
) -> Result<ControllerResult<BTreeMap<String, ControlError>>, ControlError> {
    if request.deletions.len() + request.upsertions.len() > MAX_CHANGES {
        return refuse(
            ErrorCode::PolicyViolation,
            format!("a request may change at most {MAX_CHANGES} users"),
        );
    }
    let deletions =
        request.deletions.iter().map(|old| Change { user: &old.name, mechanism: old.mechanism, new: None });
    let upsertions = request.upsertions.iter().map(|new| Change {
        user: &new.name,
        mechanism: new.mechanism,
        new: Some(new),
    });
    let mut by_user = BTreeMap::<&str, Vec<Change<'_>>>::new();
    for change in deletions.chain(upsertions) {
        by_user.entry(change.user).or_default().push(change);
    }
    let (mut accepted, mut refusals) = (Changes::new(users, None), BTreeMap::new());
    for (user, changes) in by_user {
        let decided = match &changes[..] {
            [change] => {
                decide(users, change).and_then(|(hash, credential)| accepted.set(user, hash, credential))
            }
            // As in Kafka, an error of the user's first change goes before the repetition.
            _ => decide(users, &changes[0])
                .and(refuse(ErrorCode::DuplicateResource, "a request may change each user only once")),
        };
        if let Err(error) = decided {
            refusals.insert(user.to_owned(), error);
        }
    }
    Ok(ControllerResult::new(accepted.into_records(random), refusals))
}

/// The records of one request. Each credential enters the metadata this way, whoever has made it.
pub(super) struct Changes<'a> {
    users: &'a ScramUsers,
    /// `None`: an operator.
    mirror: Option<&'a str>,
    room: usize,
    records: Vec<MetadataRecord>,
}

impl<'a> Changes<'a> {
    pub(super) fn new(users: &'a ScramUsers, mirror: Option<&'a str>) -> Changes<'a> {
        // The last tenth stays free, so that no source can keep an operator from creating a user.
        let most = if mirror.is_some() { MAX_CREDENTIALS / 10 * 9 } else { MAX_CREDENTIALS };
        Changes { users, mirror, room: most.saturating_sub(users.count()), records: Vec::new() }
    }

    /// `None` deletes the credential.
    pub(super) fn set(
        &mut self,
        user: &str,
        hash: ScramHash,
        credential: Option<ScramCredential>,
    ) -> Result<(), ControlError> {
        if credential.is_some() && self.users.get(hash, user).is_none() {
            let Some(room) = self.room.checked_sub(1) else {
                let why = format!(
                    "a cluster may have at most {MAX_CREDENTIALS} SCRAM credentials, and mirrors may fill nine tenths \
                     of that; delete some first"
                );
                return refuse(ErrorCode::PolicyViolation, why);
            };
            self.room = room;
        }
        let changes_owner = credential.is_some() && self.users.copied_by(hash, user) != self.mirror;
        self.records.push(MetadataRecord::ScramUser { user: user.into(), hash, credential });
        if changes_owner {
            let mirror = self.mirror.map(Into::into);
            self.records.push(MetadataRecord::CopiedScramUser { user: user.into(), hash, mirror });
        }
        Ok(())
    }

    pub(super) fn into_records(mut self, random: &mut dyn Randomness) -> Vec<MetadataRecord> {
        if self.users.decoy_key.is_none() && !self.records.is_empty() {
            self.records.push(MetadataRecord::ScramDecoyKey { key: random.topic_id().0 });
        }
        self.records
    }
}

fn decide(
    users: &ScramUsers,
    change: &Change<'_>,
) -> Result<(ScramHash, Option<ScramCredential>), ControlError> {
    let unacceptable =
        |why: Unacceptable| ControlError::new(ErrorCode::UnacceptableCredential, why.to_string());
    check_name(change.user).map_err(unacceptable)?;
    let Some(hash) = ScramHash::from_wire_code(change.mechanism) else {
        return refuse(ErrorCode::UnsupportedSaslMechanism, "allowed are SCRAM-SHA-256 and SCRAM-SHA-512");
    };
    // No password gives such a value. With an empty value, anybody could log in.
    if change.new.is_some_and(|new| new.salted_password.len() != hash.output_bytes()) {
        let why = format!("a salted password of {} has {} bytes", hash.mechanism(), hash.output_bytes());
        return refuse(ErrorCode::UnacceptableCredential, why);
    }
    let credential = change.new.map(|new| {
        let stretch =
            Stretch { hash, salt: new.salt.to_vec(), iterations: u32::try_from(new.iterations).unwrap_or(0) };
        ScramCredential::new(stretch, |_| SaltedPassword::new(&new.salted_password))
    });
    let credential = credential.transpose().map_err(unacceptable)?;
    if credential.is_none() && users.get(hash, change.user).is_none() {
        return refuse(
            ErrorCode::ResourceNotFound,
            format!("the user has no {} credential", hash.mechanism()),
        );
    }
    Ok((hash, credential))
}

#[cfg(test)]
mod tests {
    use protocol::StrBytes;

    use super::*;
    use crate::quorum::operation::SystemRandomness;

    fn adding(names: impl IntoIterator<Item = String>) -> AlterUserScramCredentialsRequest {
        let new = ScramCredentialUpsertion::default().with_mechanism(1).with_iterations(4096);
        let new = new.with_salted_password(vec![7; 32].into());
        let named = names.into_iter().map(|name| new.clone().with_name(StrBytes::from_string(name)));
        AlterUserScramCredentialsRequest::default().with_upsertions(named.collect())
    }

    #[test]
    fn an_empty_salted_password_is_refused() {
        let mut request = adding(["a".to_owned()]);
        request.upsertions[0].salted_password.clear();
        let refusals = alter(&ScramUsers::default(), &request, &mut SystemRandomness).unwrap().response;
        assert_eq!(refusals["a"].code, ErrorCode::UnacceptableCredential);
    }

    #[test]
    fn threat_a_client_creates_scram_users_without_end() {
        let mut users = ScramUsers::default();
        let too_many = adding((0..=MAX_CHANGES).map(|number| number.to_string()));
        assert_eq!(
            alter(&users, &too_many, &mut SystemRandomness).unwrap_err().code,
            ErrorCode::PolicyViolation
        );

        let credential = ScramCredential { salt: Vec::new(), iterations: 4096, keys: String::new() };
        for number in 1..MAX_CREDENTIALS {
            users.set(ScramHash::Sha256, &format!("old-{number}").into(), Some(credential.clone()));
        }
        // "a" takes the last place. A user who exists can still get a new password.
        let request = adding(["a", "b", "old-1"].map(String::from));
        let refusals = alter(&users, &request, &mut SystemRandomness).unwrap().response;
        assert_eq!(refusals.keys().collect::<Vec<_>>(), ["b"]);
        assert_eq!(refusals["b"].code, ErrorCode::PolicyViolation);
    }
}
