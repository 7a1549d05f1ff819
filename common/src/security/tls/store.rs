//! PURE: keys and certificates from the bytes of a store.
//!
//! The first bytes tell the format, and `ssl.keystore.type` does not: most files "of type JKS" are PKCS12 today.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use thiserror::Error;
use x509_parser::oid_registry::OID_KEY_TYPE_EC_PUBLIC_KEY;
use x509_parser::x509::X509Version;
use zeroize::Zeroizing;

use super::failure::VERSION_1_CURE;
use super::{crypto, der, jks};

/// An encrypted key can arrive in a request, and the key itself says how much work opens it.
const MOST_ITERATIONS: u32 = 1_000_000;

/// No text shows a byte of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum StoreError {
    #[error("the store is damaged, or its format is none of PEM, PKCS12 and JKS")]
    Damaged,
    #[error("the password of the store is wrong or missing")]
    Password,
    #[error(
        "the PKCS12 store cannot be read. Its key must have the password of the store. Or convert it to PEM"
    )]
    Pkcs12,
    #[error("ssl.key.password is missing or does not open the private key")]
    KeyPassword,
    #[error(
        "the encryption of the key is not supported. Convert the key with `openssl pkcs8 -topk8 -v2 aes256`"
    )]
    Encryption,
    #[error("the store holds {0} private keys, and must hold exactly one")]
    Keys(usize),
    #[error("the store holds no certificate")]
    NoCertificate,
    #[error("the private key does not belong to the first certificate of the chain")]
    OtherKey,
    #[error(
        "the private key does not belong to the certificate, or its kind is not supported. Use RSA with 2048 to 4096 \
         bits, or ECDSA with P-256 or P-384"
    )]
    KeyKind,
    #[error("the certificate has X.509 version 1. {VERSION_1_CURE}")]
    Version1,
}

type Chain = Vec<CertificateDer<'static>>;
type SecretBytes = Zeroizing<Vec<u8>>;

pub fn read_keystore(
    store: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<CertifiedKey, StoreError> {
    let (key, chain) = key_and_chain(store, password, key_password)?;
    certified(&key, chain)
}

/// One PEM store from the content of a keystore and of its separate key file, if there is one.
pub(super) fn with_key(store: &[u8], key: Option<&SecretBytes>) -> SecretBytes {
    Zeroizing::new(
        key.map_or_else(|| store.to_vec(), |key| [key.as_slice(), b"\n".as_slice(), store].concat()),
    )
}

pub(super) fn key_and_chain(
    store: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<(SecretBytes, Chain), StoreError> {
    if store.starts_with(jks::MAGIC) {
        let entries = jks::entries(store, password)?;
        let (key, chain) =
            only_key(entries.into_iter().filter_map(|entry| Some((entry.encrypted_key?, entry.chain))))?;
        Ok((jks::decrypt(key, key_password.or(password).unwrap_or_default())?, chain))
    } else if is_pkcs12(store) {
        let store = pkcs12(store, password, Pkcs12ImportPolicy::Strict)?;
        let entry = only_key(store.entries().filter_map(|(_, entry)| match entry {
            KeyStoreEntry::PrivateKeyChain(entry) => Some(entry),
            _ => None,
        }))?;
        Ok((entry.key().as_der().to_vec().into(), entry.certs().iter().map(from_pkcs12).collect()))
    } else {
        let blocks = pem_blocks(store)?;
        let (label, key) = only_key(blocks.iter().filter(|(label, _)| label.ends_with("PRIVATE KEY")))?;
        let key = if label.starts_with("ENCRYPTED") { &decrypt(key, key_password)? } else { key };
        Ok((key.clone(), pem_certificates(&blocks)))
    }
}

/// As in Java, an entry with a private key makes only the first certificate of its chain trusted.
pub fn read_truststore(store: &[u8], password: Option<&str>) -> Result<Chain, StoreError> {
    let trusted: Chain = if store.starts_with(jks::MAGIC) {
        jks::entries(store, password)?
            .into_iter()
            .filter_map(|entry| entry.chain.into_iter().next())
            .collect()
    } else if is_pkcs12(store) {
        let mut opened = pkcs12(store, password, Pkcs12ImportPolicy::Strict)?;
        // openssl does not mark certificates as trusted.
        if opened.entries_len() == 0 {
            opened = pkcs12(store, password, Pkcs12ImportPolicy::Raw)?;
        }
        let certificates = opened.entries().filter_map(|(_, entry)| match entry {
            KeyStoreEntry::Certificate(certificate) => Some(certificate),
            KeyStoreEntry::PrivateKeyChain(entry) => entry.certs().first(),
            KeyStoreEntry::Secret(_) => None,
        });
        certificates.map(from_pkcs12).collect()
    } else {
        pem_certificates(&pem_blocks(store)?)
    };
    if trusted.is_empty() { Err(StoreError::NoCertificate) } else { Ok(trusted) }
}

fn only_key<T>(mut keys: impl Iterator<Item = T>) -> Result<T, StoreError> {
    match (keys.next(), keys.count()) {
        (Some(key), 0) => Ok(key),
        (first, more) => Err(StoreError::Keys(usize::from(first.is_some()) + more)),
    }
}

/// A long ASN.1 sequence. No UTF-8 text begins with these bytes, so the value of a key is never taken for PKCS12.
fn is_pkcs12(store: &[u8]) -> bool {
    matches!(store, [0x30, 0x80..=0x84, ..])
}

fn pkcs12(store: &[u8], password: Option<&str>, policy: Pkcs12ImportPolicy) -> Result<KeyStore, StoreError> {
    KeyStore::from_pkcs12(store, password.unwrap_or_default(), policy).map_err(|error| match error {
        p12_keystore::error::Error::MacError(_) => StoreError::Password,
        _ => StoreError::Pkcs12,
    })
}

fn from_pkcs12(certificate: &p12_keystore::Certificate) -> CertificateDer<'static> {
    certificate.as_der().to_vec().into()
}

/// Labels and contents. Line ends are not needed, because a properties file joins the lines of a value.
fn pem_blocks(store: &[u8]) -> Result<Vec<(String, SecretBytes)>, StoreError> {
    let text = Zeroizing::new(crate::text::decode(store));
    let mut blocks = Vec::new();
    for block in text.split("-----BEGIN ").skip(1) {
        let (label, rest) = block.split_once("-----").ok_or(StoreError::Damaged)?;
        let (content, _) = rest.split_once("-----END ").ok_or(StoreError::Damaged)?;
        if content.contains("DEK-Info:") {
            return Err(StoreError::Encryption);
        }
        let letters = Zeroizing::new(content.split_whitespace().collect::<String>());
        blocks.push((
            label.to_owned(),
            Zeroizing::new(STANDARD.decode(letters.as_bytes()).map_err(|_| StoreError::Damaged)?),
        ));
    }
    if blocks.is_empty() { Err(StoreError::Damaged) } else { Ok(blocks) }
}

fn pem_certificates(blocks: &[(String, SecretBytes)]) -> Chain {
    blocks.iter().filter(|(label, _)| label == "CERTIFICATE").map(|(_, der)| der.to_vec().into()).collect()
}

fn decrypt(key: &[u8], password: Option<&str>) -> Result<SecretBytes, StoreError> {
    let key = EncryptedPrivateKeyInfoRef::try_from(key).map_err(|_| StoreError::Encryption)?;
    let derivation = key.encryption_algorithm.pbes2().and_then(|scheme| scheme.kdf.pbkdf2());
    if derivation.is_none_or(|derivation| derivation.iteration_count > MOST_ITERATIONS) {
        return Err(StoreError::Encryption);
    }
    let opened = password.and_then(|password| key.decrypt(password).ok()).ok_or(StoreError::KeyPassword)?;
    Ok(Zeroizing::new(opened.as_bytes().to_vec()))
}

fn certified(key: &[u8], chain: Chain) -> Result<CertifiedKey, StoreError> {
    let first = chain.first().ok_or(StoreError::NoCertificate)?;
    let (_, certificate) = x509_parser::parse_x509_certificate(first).map_err(|_| StoreError::Damaged)?;
    if certificate.version() == X509Version::V1 {
        return Err(StoreError::Version1);
    }
    let signer = |key: &[u8]| crypto::sign::any_supported_type(&PrivateKeyDer::try_from(key).ok()?).ok();
    let public = certificate.public_key();
    let mut signing = signer(key);
    if signing.is_none() && public.algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY {
        signing = with_public_part(key, &public.subject_public_key.data).and_then(|key| signer(&key));
    }
    let certified = CertifiedKey::new(chain.clone(), signing.ok_or(StoreError::KeyKind)?);
    certified.keys_match().map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => StoreError::OtherKey,
        _ => StoreError::Damaged,
    })?;
    Ok(certified)
}

/// Java stores an ECDSA key without its public part, and `ring` needs both parts. Returns the key in SEC1 form.
fn with_public_part(pkcs8: &[u8], public: &[u8]) -> Option<SecretBytes> {
    let private = Zeroizing::new(der::encode(0x04, der::field(der::field(pkcs8, 2)?, 1)?));
    let public = der::encode(0xa1, &der::encode(0x03, &[&[0][..], public].concat()));
    let fields = Zeroizing::new([&der::encode(0x02, &[1])[..], &private[..], &public[..]].concat());
    Some(Zeroizing::new(der::encode(0x30, &fields)))
}
