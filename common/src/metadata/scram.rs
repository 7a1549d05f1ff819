//! PURE: the users who log in with SCRAM.

use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use imbl::OrdMap;
use uuid::Uuid;

use super::fields::{codes, fields};
use super::record::MetadataRecord;
use crate::security::sasl::scram::{DEFAULT_ITERATIONS, MAX_SALT_BYTES, STORED_ITERATIONS, decoy_salt};
use crate::security::sasl::{SaltedPassword, ScramHash, Stretch};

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
        if !STORED_ITERATIONS.contains(&stretch.iterations) {
            return Err(Unacceptable::Iterations);
        }
        if stretch.salt.len() > MAX_SALT_BYTES {
            return Err(Unacceptable::Salt);
        }
        let keys = BASE64_STANDARD.encode(salted(&stretch).keys(stretch.hash).expose());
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
            None => self.credentials.remove(&key),
        };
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
}
