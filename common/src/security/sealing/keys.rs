//! PURE: master keys, and the form of a sealed value.
//!
//! A sealed value is `sealed:` and the base64 of: version (1 byte), key id (8), salt (32), AES-256-GCM text and tag.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::{digest, hkdf};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::metadata::record::ConfigResourceType;
use crate::security::Secret;

const PREFIX: &str = "sealed:";
const VERSION: u8 = 1;
const KEY_BYTES: usize = 32;
/// No type of config resource has this code.
const SCRAM_USER: i8 = -1;
/// Each data key seals a single value, so the nonce can be constant.
const NONCE: [u8; 12] = [0; 12];

/// Random bytes that are used for a single value.
pub type Salt = [u8; 32];

/// The public name of a master key: the first 8 bytes of the key's SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub u64);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for KeyId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<KeyId, Self::Err> {
        let id = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
        id.map(KeyId).ok_or("the id of a master key has 16 hexadecimal digits")
    }
}

/// Where a value is stored. A value that was copied to another place does not open.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    cluster_id: &'a str,
    resource_type: i8,
    name: &'a str,
    key: &'a str,
}

impl<'a> Place<'a> {
    pub fn config(
        cluster_id: &'a str,
        resource_type: ConfigResourceType,
        name: &'a str,
        key: &'a str,
    ) -> Place<'a> {
        Place { cluster_id, resource_type: resource_type.code(), name, key }
    }

    /// `mechanism` is the name on the wire, such as `SCRAM-SHA-256`.
    pub fn scram(cluster_id: &'a str, user: &'a str, mechanism: &'a str) -> Place<'a> {
        Place { cluster_id, resource_type: SCRAM_USER, name: user, key: mechanism }
    }

    /// Each part has its length in front, so that two places never give the same bytes.
    fn associated_data(&self) -> Aad<Vec<u8>> {
        let mut bytes = self.resource_type.to_be_bytes().to_vec();
        for part in [self.cluster_id, self.name, self.key] {
            bytes.extend_from_slice(&(part.len() as u64).to_be_bytes());
            bytes.extend_from_slice(part.as_bytes());
        }
        Aad::from(bytes)
    }
}

/// What a stored value tells without a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sealing {
    Under(KeyId),
    /// A cluster without a master key stores the keys of SCRAM users in clear.
    Clear,
    Damaged,
}

impl Sealing {
    pub fn of(stored: &str) -> Sealing {
        let Some(text) = stored.strip_prefix(PREFIX) else { return Sealing::Clear };
        // Twelve letters hold the version and the key id.
        let head = text.get(..12).and_then(|head| BASE64.decode(head).ok());
        match head.and_then(|head| <[u8; 9]>::try_from(head).ok()) {
            Some([VERSION, id @ ..]) => Sealing::Under(KeyId(u64::from_be_bytes(id))),
            _ => Sealing::Damaged,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeysError {
    #[error("line {0} is not a key of 32 bytes in base64")]
    Line(usize),
    #[error("no line holds a key")]
    Empty,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SealError {
    #[error(
        "the active controller has no master key to seal secrets. Make a key with `kagami master-key new --file FILE`, \
         copy the file to all nodes, set secret.keys.file=FILE, and restart the nodes"
    )]
    NoKey,
    #[error("the system gives no random numbers")]
    NoRandom,
    #[error("the cipher refuses the value")]
    Cipher,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OpenError {
    #[error("this node lacks the master key {0}. Add the key to secret.keys.file and restart the node")]
    UnknownKey(KeyId),
    #[error("the sealed value is damaged, or was sealed for another place. Set the value again")]
    Damaged,
}

struct MasterKey {
    id: KeyId,
    bytes: Zeroizing<Vec<u8>>,
}

impl MasterKey {
    fn parse(text: &str) -> Option<MasterKey> {
        let bytes = BASE64.decode(text).ok().map(Zeroizing::new).filter(|bytes| bytes.len() == KEY_BYTES)?;
        let hash = digest::digest(&digest::SHA256, &bytes);
        Some(MasterKey { id: KeyId(u64::from_be_bytes(*hash.as_ref().first_chunk()?)), bytes })
    }

    fn data_key(&self, salt: &[u8]) -> Option<LessSafeKey> {
        self.derive(salt, b"kagami sealed value")
    }

    fn derive(&self, salt: &[u8], purpose: &[u8]) -> Option<LessSafeKey> {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.bytes);
        let key = UnboundKey::from(extracted.expand(&[purpose], &AES_256_GCM).ok()?);
        Some(LessSafeKey::new(key))
    }

    fn open(&self, place: Place<'_>, stored: &str) -> Option<Secret> {
        let mut bytes = Zeroizing::new(BASE64.decode(stored.strip_prefix(PREFIX)?).ok()?);
        let (salt, text) = bytes.get_mut(1 + size_of::<KeyId>()..)?.split_at_mut_checked(size_of::<Salt>())?;
        let nonce = Nonce::assume_unique_for_key(NONCE);
        let clear = self.data_key(salt)?.open_in_place(nonce, place.associated_data(), text).ok()?;
        std::str::from_utf8(clear).ok().map(Secret::new)
    }
}

/// The keys in a line of a key file, and the comment behind them.
fn split_line(line: &str) -> (impl Iterator<Item = &str>, &str) {
    let (keys, comment) = line.split_at(line.find('#').unwrap_or(line.len()));
    (keys.split(',').map(str::trim).filter(|key| !key.is_empty()), comment)
}

/// Splits the text of a key file into the lines of this key, and all other lines. Comments stay with their keys.
pub(super) fn take_key(text: &str, id: KeyId) -> [Zeroizing<String>; 2] {
    let [mut taken, mut rest] = [(); 2].map(|()| Zeroizing::new(String::with_capacity(2 * text.len())));
    for line in text.lines() {
        let (keys, comment) = split_line(line);
        let (own, others): (Vec<&str>, Vec<&str>) =
            keys.partition(|key| MasterKey::parse(key).is_some_and(|key| key.id == id));
        match own.first() {
            None => rest.extend([line, "\n"]),
            Some(_) if others.is_empty() => taken.extend([line, "\n"]),
            Some(key) => {
                taken.extend([*key, "\n"]);
                rest.extend([Zeroizing::new(others.join(",")).as_str(), comment, "\n"]);
            }
        }
    }
    [taken, rest]
}

/// The master keys of a node. The first key seals, and all keys open. The default has no key. Clones share the keys.
#[derive(Clone, Default)]
pub struct MasterKeys(Arc<Vec<MasterKey>>);

impl MasterKeys {
    /// Reads keys in base64, separated by line ends or commas. A `#` begins a comment.
    pub fn parse(text: &str) -> Result<MasterKeys, KeysError> {
        let mut keys = Vec::new();
        for (index, line) in text.lines().enumerate() {
            for key in split_line(line).0 {
                keys.push(MasterKey::parse(key).ok_or(KeysError::Line(index + 1))?);
            }
        }
        if keys.is_empty() { Err(KeysError::Empty) } else { Ok(MasterKeys(Arc::new(keys))) }
    }

    /// Whether the text may hold a key, also a key that has lost its end. A few paths look like that too.
    pub fn may_be_in(text: &str) -> bool {
        let mut runs = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"+/".contains(letter));
        runs.any(|run| run.len() >= 36 && run.contains(char::is_uppercase))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The key that seals comes first.
    pub fn ids(&self) -> impl Iterator<Item = KeyId> + '_ {
        self.0.iter().map(|key| key.id)
    }

    pub(super) fn derive(&self, id: KeyId, salt: &[u8], purpose: &[u8]) -> Option<LessSafeKey> {
        self.0.iter().find(|key| key.id == id)?.derive(salt, purpose)
    }

    pub fn seal(&self, place: Place<'_>, secret: &Secret, salt: Salt) -> Result<String, SealError> {
        let key = self.0.first().ok_or(SealError::NoKey)?;
        let data_key = key.data_key(&salt).ok_or(SealError::Cipher)?;
        let mut text = secret.expose().as_bytes().to_vec();
        let tag = data_key
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(NONCE),
                place.associated_data(),
                &mut text,
            )
            .map_err(|_| SealError::Cipher)?;
        let parts: [&[u8]; 5] = [&[VERSION], &key.id.0.to_be_bytes(), &salt, &text, tag.as_ref()];
        Ok(format!("{PREFIX}{}", BASE64.encode(parts.concat())))
    }

    /// A value that was stored in clear comes back as it is.
    pub fn open(&self, place: Place<'_>, stored: &str) -> Result<Secret, OpenError> {
        match Sealing::of(stored) {
            Sealing::Clear => Ok(Secret::new(stored)),
            Sealing::Damaged => Err(OpenError::Damaged),
            Sealing::Under(id) => {
                let key = self.0.iter().find(|key| key.id == id).ok_or(OpenError::UnknownKey(id))?;
                key.open(place, stored).ok_or(OpenError::Damaged)
            }
        }
    }
}

impl PartialEq for MasterKeys {
    fn eq(&self, other: &MasterKeys) -> bool {
        self.ids().eq(other.ids())
    }
}

impl Eq for MasterKeys {}

impl fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ids().map(|id| id.to_string())).finish()
    }
}
