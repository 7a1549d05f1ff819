//! PURE: reads Java's old store format, JKS.

use bytes::Buf;
use ring::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::der;
use super::store::StoreError;

pub(super) const MAGIC: &[u8] = &[0xfe, 0xed, 0xfe, 0xed];
/// The format mixes these words into the checksum of every store.
const CHECKSUM_WORDS: &[u8] = b"Mighty Aphrodite";

pub(super) struct Entry<'a> {
    /// `None`: the entry is one trusted certificate.
    pub encrypted_key: Option<&'a [u8]>,
    pub chain: Vec<CertificateDer<'static>>,
}

/// The store's password protects only the checksum. As in Java, a reader without a password skips that check.
pub(super) fn entries<'a>(store: &'a [u8], password: Option<&str>) -> Result<Vec<Entry<'a>>, StoreError> {
    let (body, checksum) = store.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(StoreError::Damaged)?;
    let entries = parse(body).ok_or(StoreError::Damaged)?;
    match password {
        Some(password) if hash(password, &[CHECKSUM_WORDS, body]).as_ref() != checksum => {
            Err(StoreError::Password)
        }
        _ => Ok(entries),
    }
}

fn parse(body: &[u8]) -> Option<Vec<Entry<'_>>> {
    let rest = &mut body.strip_prefix(MAGIC)?.strip_prefix(&2u32.to_be_bytes())?;
    let mut entries = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        let (kind, _alias, _date) = (rest.try_get_u32().ok()?, sized(rest, 2)?, rest.try_get_u64().ok()?);
        let (encrypted_key, certificates) = match kind {
            1 => (Some(sized(rest, 4)?), rest.try_get_u32().ok()?),
            2 => (None, 1),
            _ => return None,
        };
        let mut chain = Vec::new();
        for _ in 0..certificates {
            let _format = sized(rest, 2)?;
            chain.push(sized(rest, 4)?.to_vec().into());
        }
        entries.push(Entry { encrypted_key, chain });
    }
    Some(entries)
}

fn sized<'a>(rest: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_uint(length_bytes).ok()?).ok()?;
    rest.split_off(..length)
}

/// Returns the key in PKCS#8 form. The cipher is a chain of hashes that begins with a salt.
pub(super) fn decrypt(encrypted_key: &[u8], password: &str) -> Result<Zeroizing<Vec<u8>>, StoreError> {
    let protected = der::field(encrypted_key, 1).ok_or(StoreError::Damaged)?;
    let (salt, rest) = protected.split_first_chunk::<SHA1_OUTPUT_LEN>().ok_or(StoreError::Damaged)?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(StoreError::Damaged)?;
    let mut key = Zeroizing::new(encrypted.to_vec());
    let mut mask = hash(password, &[salt]);
    for block in key.chunks_mut(SHA1_OUTPUT_LEN) {
        block.iter_mut().zip(mask.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
        mask = hash(password, &[mask.as_ref()]);
    }
    if hash(password, &[key.as_slice()]).as_ref() == checksum {
        Ok(key)
    } else {
        Err(StoreError::KeyPassword)
    }
}

fn hash(password: &str, parts: &[&[u8]]) -> Digest {
    let mut hash = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    password.encode_utf16().for_each(|unit| hash.update(&unit.to_be_bytes()));
    parts.iter().for_each(|part| hash.update(part));
    hash.finish()
}
