//! PURE: the users who log in with SCRAM.

use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use imbl::OrdMap;
use protocol::mirror::credentials::StoredCredential;
use uuid::Uuid;

use super::fields::{codes, fields};
use super::record::MetadataRecord;
use crate::security::sasl::scram::{DEFAULT_ITERATIONS, MAX_SALT_BYTES, STORED_ITERATIONS, decoy_salt};
use crate::security::sasl::{SaltedPassword, ScramHash, ScramKeys, Stretch};

const MAX_NAME_BYTES: usize = 1024;

codes!(ScramHash { 1 Sha256, 2 Sha512 });

#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub iterations: u32,
    /// `ScramKeys` in base64. If the cluster has a master key, the active controller seals this text.
    pub keys: String,
}

fields!(ScramCredential { salt, iterations, keys });

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unacceptable {
    #[error("a user name must have 1 to {MAX_NAME_BYTES} bytes")]
    Name,
    #[error("the iterations must be {} to {}", STORED_ITERATIONS.start(), STORED_ITERATIONS.end())]
    Iterations,
    #[error("a salt may have at most {MAX_SALT_BYTES} bytes")]
    Salt,
    #[error("allowed are SCRAM-SHA-256 and SCRAM-SHA-512")]
    Mechanism,
    #[error("the length of the keys does not fit the mechanism")]
    Keys,
}

pub fn check_name(user: &str) -> Result<(), Unacceptable> {
    if (1..=MAX_NAME_BYTES).contains(&user.len()) { Ok(()) } else { Err(Unacceptable::Name) }
}

impl ScramCredential {
    /// Calls `salted` only after the checks, because the iterations decide how long that call takes.
    pub fn new(
        stretch: Stretch,
        salted: impl FnOnce(&Stretch) -> SaltedPassword,
    ) -> Result<ScramCredential, Unacceptable> {
        ScramCredential::with_keys(stretch, |stretch| salted(stretch).keys(stretch.hash))
    }

    /// A credential that another cluster has made.
    pub fn of_stored(stored: &StoredCredential) -> Result<(ScramHash, ScramCredential), Unacceptable> {
        check_name(&stored.user)?;
        let hash = ScramHash::from_wire_code(stored.mechanism).ok_or(Unacceptable::Mechanism)?;
        let keys = ScramKeys::new(hash, &stored.keys.0).ok_or(Unacceptable::Keys)?;
        let iterations = u32::try_from(stored.iterations).unwrap_or(0);
        let stretch = Stretch { hash, salt: stored.salt.0.to_vec(), iterations };
        Ok((hash, ScramCredential::with_keys(stretch, |_| keys)?))
    }

    fn with_keys(
        stretch: Stretch,
        keys: impl FnOnce(&Stretch) -> ScramKeys,
    ) -> Result<ScramCredential, Unacceptable> {
        if !STORED_ITERATIONS.contains(&stretch.iterations) {
            return Err(Unacceptable::Iterations);
        }
        if stretch.salt.len() > MAX_SALT_BYTES {
            return Err(Unacceptable::Salt);
        }
        let keys = BASE64_STANDARD.encode(keys(&stretch).expose());
        Ok(ScramCredential { salt: stretch.salt, iterations: stretch.iterations, keys })
    }
}

/// With salt and keys from a log line, a reader could guess the password.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScramUsers {
    credentials: OrdMap<(ScramHash, Arc<str>), ScramCredential>,
    /// The mirror of each copied credential. It stands apart, so that a new seal does not change it.
    copies: OrdMap<(ScramHash, Arc<str>), Arc<str>>,
    /// `None` until the cluster gets its first user.
    pub decoy_key: Option<Uuid>,
}

impl ScramUsers {
    pub fn get(&self, hash: ScramHash, user: &str) -> Option<&ScramCredential> {
        self.credentials.get(&(hash, Arc::<str>::from(user)))
    }

    pub fn iter(&self) -> impl Iterator<Item = (ScramHash, &Arc<str>, &ScramCredential)> {
        self.credentials.iter().map(|((hash, user), credential)| (*hash, user, credential))
    }

    /// A user with both mechanisms counts twice.
    pub fn count(&self) -> usize {
        self.credentials.len()
    }

    pub fn set(&mut self, hash: ScramHash, user: &Arc<str>, credential: Option<ScramCredential>) {
        let key = (hash, user.clone());
        match credential {
            Some(credential) => self.credentials.insert(key, credential),
            None => {
                self.copies.remove(&key);
                self.credentials.remove(&key)
            }
        };
    }

    /// `None`: no such credential, or it is an operator's.
    pub fn copied_by(&self, hash: ScramHash, user: &str) -> Option<&str> {
        self.copies.get(&(hash, Arc::<str>::from(user))).map(|mirror| &**mirror)
    }

    pub fn copies_of(&self, mirror: &str) -> impl Iterator<Item = (ScramHash, &Arc<str>)> {
        self.copies.iter().filter(move |(_, of)| ***of == *mirror).map(|((hash, user), _)| (*hash, user))
    }

    pub(super) fn set_copied_by(&mut self, hash: ScramHash, user: &Arc<str>, mirror: Option<Arc<str>>) {
        let key = (hash, user.clone());
        match mirror {
            Some(mirror) => self.copies.insert(key, mirror),
            None => self.copies.remove(&key),
        };
    }

    /// The credentials of a deleted mirror become the operator's: after a failover, the clients here need them.
    pub(super) fn adopt_copies_of(&mut self, mirror: &str) {
        for (hash, user) in self.clone().copies_of(mirror) {
            self.set_copied_by(hash, user, None);
        }
    }

    /// What a client hears before its proof. An unknown user gets a decoy that all nodes agree on (ADR 28).
    pub fn stretch(&self, hash: ScramHash, user: &str) -> Stretch {
        // Also computed for a known user, so that both answers take the same time.
        let decoy =
            std::hint::black_box(decoy_salt(self.decoy_key.unwrap_or_default().as_bytes(), hash, user));
        let first = self.credentials.get_next(&(hash, Arc::<str>::from("")));
        let usual = first.map_or(DEFAULT_ITERATIONS, |(_, credential)| credential.iterations);
        let (salt, iterations) =
            self.get(hash, user).map_or((&decoy, usual), |known| (&known.salt, known.iterations));
        Stretch { hash, salt: salt.clone(), iterations }
    }
}

pub fn restate(users: &ScramUsers, out: &mut impl Extend<MetadataRecord>) {
    out.extend(users.decoy_key.map(|key| MetadataRecord::ScramDecoyKey { key }));
    out.extend(users.iter().map(|(hash, user, credential)| MetadataRecord::ScramUser {
        user: user.clone(),
        hash,
        credential: Some(credential.clone()),
    }));
    out.extend(users.copies.iter().map(|((hash, user), mirror)| MetadataRecord::CopiedScramUser {
        user: user.clone(),
        hash: *hash,
        mirror: Some(mirror.clone()),
    }));
}
