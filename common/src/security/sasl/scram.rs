//! PURE: what both sides of SCRAM compute (RFC 5802). As in Kafka, a password is its UTF-8 bytes, without SASLprep.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::{Credentials, Mechanism};

pub const DEFAULT_ITERATIONS: u32 = 4096;
/// What Kafka allows for a stored credential.
pub const STORED_ITERATIONS: RangeInclusive<u32> = DEFAULT_ITERATIONS..=16_384;
pub const MAX_SALT_BYTES: usize = 1024;
pub(super) const NONCE_BYTES: usize = 17;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ScramHash {
    Sha256,
    Sha512,
}

impl ScramHash {
    pub const ALL: [ScramHash; 2] = [ScramHash::Sha256, ScramHash::Sha512];

    pub fn mechanism(self) -> Mechanism {
        match self {
            ScramHash::Sha256 => Mechanism::ScramSha256,
            ScramHash::Sha512 => Mechanism::ScramSha512,
        }
    }

    /// The number in Kafka's requests.
    pub fn wire_code(self) -> i8 {
        match self {
            ScramHash::Sha256 => 1,
            ScramHash::Sha512 => 2,
        }
    }

    pub fn from_wire_code(code: i8) -> Option<ScramHash> {
        ScramHash::ALL.into_iter().find(|hash| hash.wire_code() == code)
    }

    pub fn output_bytes(self) -> usize {
        self.algorithms().0.digest_algorithm().output_len()
    }

    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            ScramHash::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            ScramHash::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    fn sign(self, key: &[u8], text: &str) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.algorithms().0, key), text.as_bytes())
    }

    fn digest(self, bytes: &[u8]) -> digest::Digest {
        digest::digest(self.algorithms().0.digest_algorithm(), bytes)
    }
}

/// How a password becomes a salted password.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stretch {
    pub hash: ScramHash,
    pub salt: Vec<u8>,
    pub iterations: u32,
}

impl Stretch {
    /// PBKDF2 is slow on purpose, so this function must not run on a thread that serves sockets.
    pub fn run(&self, credentials: &Credentials) -> SaltedPassword {
        let mut salted = Zeroizing::new(vec![0; self.hash.output_bytes()]);
        let iterations = NonZeroU32::new(self.iterations).unwrap_or(NonZeroU32::MIN);
        let password = credentials.password().as_bytes();
        pbkdf2::derive(self.hash.algorithms().1, iterations, &self.salt, password, &mut salted);
        SaltedPassword(salted)
    }
}

/// Enough to log in, and so as secret as the password.
#[derive(Clone)]
pub struct SaltedPassword(Zeroizing<Vec<u8>>);

impl SaltedPassword {
    pub fn new(bytes: &[u8]) -> SaltedPassword {
        SaltedPassword(Zeroizing::new(bytes.to_vec()))
    }

    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    pub fn keys(&self, hash: ScramHash) -> ScramKeys {
        let stored = hash.digest(hash.sign(&self.0, "Client Key").as_ref());
        let server = hash.sign(&self.0, "Server Key");
        ScramKeys { hash, both: Zeroizing::new([stored.as_ref(), server.as_ref()].concat()) }
    }

    /// `exchange` is the RFC's AuthMessage: all that both sides have said before the proof.
    pub fn proof(&self, hash: ScramHash, exchange: &str) -> Vec<u8> {
        self.keys(hash).mask(hash.sign(&self.0, "Client Key").as_ref(), exchange)
    }
}

/// What a server keeps of a password: the stored key, then the server key.
#[derive(Clone)]
pub struct ScramKeys {
    hash: ScramHash,
    both: Zeroizing<Vec<u8>>,
}

impl ScramKeys {
    /// `None`: the length does not fit the hash.
    pub fn new(hash: ScramHash, both: &[u8]) -> Option<ScramKeys> {
        (both.len() == 2 * hash.output_bytes())
            .then(|| ScramKeys { hash, both: Zeroizing::new(both.to_vec()) })
    }

    pub fn expose(&self) -> &[u8] {
        &self.both
    }

    pub fn are_of(&self, password: &SaltedPassword) -> bool {
        password.keys(self.hash).expose().ct_eq(self.expose()).into()
    }

    pub(super) fn accepts(&self, proof: &[u8], exchange: &str) -> bool {
        let client_key = Zeroizing::new(self.mask(proof, exchange));
        proof.len() == self.hash.output_bytes()
            && bool::from(self.hash.digest(&client_key).as_ref().ct_eq(self.halves().0))
    }

    pub(super) fn server_signature(&self, exchange: &str) -> Vec<u8> {
        self.hash.sign(self.halves().1, exchange).as_ref().to_vec()
    }

    /// Makes the proof from the client key, and the client key from the proof.
    fn mask(&self, bytes: &[u8], exchange: &str) -> Vec<u8> {
        let signature = self.hash.sign(self.halves().0, exchange);
        bytes.iter().zip(signature.as_ref()).map(|(byte, mask)| byte ^ mask).collect()
    }

    fn halves(&self) -> (&[u8], &[u8]) {
        self.both.split_at(self.hash.output_bytes())
    }
}

/// The salt that a server shows for a user who does not exist. Equal arguments give an equal salt.
pub fn decoy_salt(key: &[u8], hash: ScramHash, user: &str) -> Vec<u8> {
    nonce_text(hash.sign(key, user).as_ref()).into_bytes()
}

/// 130 of the bits as a number in base 36. The salts of Kafka's tools have this form, so a decoy looks like them.
pub(super) fn nonce_text(random: &[u8]) -> String {
    let mut number: Vec<u32> = random.iter().take(NONCE_BYTES).map(|byte| u32::from(*byte)).collect();
    if let Some(highest) = number.first_mut() {
        *highest &= 0b11;
    }
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in &mut number {
            let value = rest * 256 + *byte;
            (*byte, rest) = (value / 36, value % 36);
        }
        digits.extend(char::from_digit(rest, 36));
    }
    digits.into_iter().rev().collect()
}

pub(super) fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// `None`: the name is empty, or holds a `=` that begins no escape.
pub(super) fn unescape_name(text: &str) -> Option<String> {
    let name = text.replace("=2C", ",").replace("=3D", "=");
    (!name.is_empty() && escape_name(&name) == text).then_some(name)
}

pub(super) fn is_nonce(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}
