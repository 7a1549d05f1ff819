//! The SCRAM users that a cluster is founded with (KIP-900). `kagami storage format` leaves them in a controller's
//! directory, as a snapshot with nothing else in it.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use thiserror::Error;
use uuid::Uuid;

use super::{StorageError, create_dir_durably};
use crate::metadata::scram::{ScramCredential, ScramUsers, Unacceptable, check_name};
use crate::metadata::{MetadataImage, snapshot};
use crate::security::sasl::scram::DEFAULT_ITERATIONS;
use crate::security::sasl::{Credentials, Mechanism, SaltedPassword, ScramHash, Stretch, fresh_nonce};
use crate::security::sealing::{Place, SealError, new_salt};
use crate::security::{MasterKeys, Secret};

const FILE: &str = "first-users";
const OPTIONS: [&str; 5] = ["name", "password", "salt", "iterations", "saltedpassword"];

/// A text never quotes the entry, because the entry holds a password.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum EntryError {
    #[error("allowed is SCRAM-SHA-256=[name=NAME,password=PASSWORD], or the same with SCRAM-SHA-512")]
    Form,
    #[error("allowed are the options {}, once each; put a value with a comma in double quotes", OPTIONS.join(", "))]
    Options,
    #[error("give either a password, or a saltedpassword of the hash's length with its salt")]
    Password,
    #[error("{0} must be in base64")]
    Base64(&'static str),
    #[error("an earlier entry has the same name and mechanism")]
    Repeated,
    #[error("the operating system gives no random numbers")]
    Random,
    #[error(transparent)]
    Unacceptable(#[from] Unacceptable),
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// Adds an entry of `--add-scram`.
pub fn add(
    users: &mut ScramUsers,
    entry: &str,
    cluster_id: &str,
    keys: &MasterKeys,
) -> Result<(), EntryError> {
    let (hash, user, mut credential) = parse(entry)?;
    if users.get(hash, user).is_some() {
        return Err(EntryError::Repeated);
    }
    if !keys.is_empty() {
        let place = Place::scram(cluster_id, user, hash.mechanism().name());
        credential.keys = keys.seal(place, &Secret::new(credential.keys), new_salt()?)?;
    }
    users.decoy_key.get_or_insert_with(Uuid::new_v4);
    users.set(hash, &user.into(), Some(credential));
    Ok(())
}

fn parse(entry: &str) -> Result<(ScramHash, &str, ScramCredential), EntryError> {
    let parts = entry.trim().strip_suffix(']').and_then(|entry| entry.split_once("=["));
    let (mechanism, list) = parts.ok_or(EntryError::Form)?;
    let hash = Mechanism::parse(mechanism).and_then(Mechanism::scram_hash).ok_or(EntryError::Form)?;
    let options = options(list).ok_or(EntryError::Options)?;
    let user = *options.get("name").ok_or(EntryError::Form)?;
    check_name(user)?;
    let bytes = |name: &'static str| {
        options
            .get(name)
            .map(|text| BASE64_STANDARD.decode(text).map_err(|_| EntryError::Base64(name)))
            .transpose()
    };
    let iterations = options.get("iterations").map_or(Ok(DEFAULT_ITERATIONS), |text| text.parse());
    let iterations = iterations.map_err(|_| Unacceptable::Iterations)?;
    let credential = match (options.get("password"), bytes("saltedpassword")?, bytes("salt")?) {
        (Some(password), None, salt) if !password.is_empty() => {
            let salt = salt.or_else(|| fresh_nonce().map(String::into_bytes)).ok_or(EntryError::Random)?;
            let credentials = Credentials::new(user, password);
            ScramCredential::new(Stretch { hash, salt, iterations }, |stretch| stretch.run(&credentials))?
        }
        (None, Some(salted), Some(salt)) if salted.len() == hash.output_bytes() => {
            ScramCredential::new(Stretch { hash, salt, iterations }, |_| SaltedPassword::new(&salted))?
        }
        _ => return Err(EntryError::Password),
    };
    Ok((hash, user, credential))
}

fn options(mut list: &str) -> Option<BTreeMap<&str, &str>> {
    let mut options = BTreeMap::new();
    while !list.is_empty() {
        let (name, rest) = list.trim_start().split_once('=')?;
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once("\",").or_else(|| Some((quoted.strip_suffix('"')?, "")))?,
            None => rest.split_once(',').unwrap_or((rest, "")),
        };
        if !OPTIONS.contains(&name) || options.insert(name, value).is_some() {
            return None;
        }
        list = rest;
    }
    Some(options)
}

/// Must come before the directory is formatted. Then a crash cannot leave a formatted directory without its users.
pub fn store(dir: &Path, scram: ScramUsers) -> Result<(), StorageError> {
    create_dir_durably(dir)?;
    let path = dir.join(FILE);
    let bytes = snapshot::write(&MetadataImage { scram, ..MetadataImage::default() });
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()))
        .map_err(StorageError::io(&path))?;
    super::sync_dir(dir)
}

pub fn load(dir: &Path) -> Result<ScramUsers, StorageError> {
    let path = dir.join(FILE);
    match fs::read(&path).map(|bytes| snapshot::read(&bytes)) {
        Ok(Ok(image)) => Ok(image.scram),
        Ok(Err(error)) => Err(StorageError::Damaged { path, reason: error.to_string() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ScramUsers::default()),
        Err(source) => Err(StorageError::Io { path, source }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_and_its_salted_form_give_the_same_credential() {
        let stretch = Stretch { hash: ScramHash::Sha256, salt: b"salt".to_vec(), iterations: 4100 };
        let salted = BASE64_STANDARD.encode(stretch.run(&Credentials::new("a", "b,=]")).expose());
        let salted =
            format!("SCRAM-SHA-256=[name=a,iterations=4100,salt=\"c2FsdA==\",saltedpassword=\"{salted}\"]");
        let plain = "SCRAM-SHA-256=[name=a,password=\"b,=]\", iterations=4100,salt=c2FsdA==]";
        assert_eq!(parse(plain).unwrap(), parse(&salted).unwrap());
    }

    #[test]
    fn bad_entries_are_refused() {
        assert_eq!(parse("PLAIN=[name=a,password=b]").unwrap_err(), EntryError::Form);
        assert_eq!(parse("SCRAM-SHA-256=[name=a,password=b").unwrap_err(), EntryError::Form);
        for (list, error) in [
            ("password=b", EntryError::Form),
            ("name=,password=b", Unacceptable::Name.into()),
            ("name=a", EntryError::Password),
            ("name=a,password=", EntryError::Password),
            ("name=a,password=b,c", EntryError::Options),
            ("name=a,password=\"b", EntryError::Options),
            ("name=a,name=c,password=b", EntryError::Options),
            ("name=a,password=b,salt=?", EntryError::Base64("salt")),
            ("name=a,salt=AAAA,saltedpassword=AAAA", EntryError::Password),
            ("name=a,password=b,iterations=100", Unacceptable::Iterations.into()),
            ("name=a,password=b,iterations=4000000000", Unacceptable::Iterations.into()),
        ] {
            assert_eq!(parse(&format!("SCRAM-SHA-512=[{list}]")).unwrap_err(), error, "{list}");
        }
    }
}
