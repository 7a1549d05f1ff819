//! Turns the stores that a client's file names into inline PEM. A mirror's configuration must not name a file.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::loaded::read_file;
use super::store::{StoreError, key_and_chain, read_keystore, read_truststore, with_key};
use crate::config::{ConfigError, Properties};

pub const KEYSTORE: &str = "ssl.keystore.location";
pub const KEY_FILE: &str = "ssl.keystore.key.location";
pub const TRUSTSTORE: &str = "ssl.truststore.location";
const MOST_FILES_OF_A_DIRECTORY: usize = 2_000;

/// Stops at the first problem.
pub fn inline_stores(mut properties: Properties) -> Result<Properties, ConfigError> {
    inline_truststore(&mut properties)?;
    inline_keystore(&mut properties)?;
    Ok(properties)
}

/// The password of the store is used up here.
pub fn inline_truststore(properties: &mut Properties) -> Result<(), ConfigError> {
    const INLINE: &str = "ssl.truststore.certificates";
    let Some(path) = take(properties, TRUSTSTORE) else { return Ok(()) };
    let password = take(properties, "ssl.truststore.password");
    properties.set("ssl.truststore.type", "PEM");
    require_absent(properties, INLINE, TRUSTSTORE)?;
    let trusted = match Path::new(&path).is_dir() {
        true => read_directory(&path)?,
        false => read(TRUSTSTORE, &path, |store| read_truststore(store, password.as_deref()))?,
    };
    properties.set(INLINE, certificates(&trusted));
    Ok(())
}

/// The passwords of the store and of its key are used up here.
pub fn inline_keystore(properties: &mut Properties) -> Result<(), ConfigError> {
    const INLINE: &str = "ssl.keystore.key";
    let key_path = take(properties, KEY_FILE);
    let Some(path) = take(properties, KEYSTORE) else {
        let alone = |path: String| ConfigError::invalid(KEY_FILE, &path, format!("set {KEYSTORE} too"));
        return key_path.map(alone).map_or(Ok(()), Err);
    };
    let [password, key_password] =
        ["ssl.keystore.password", "ssl.key.password"].map(|key| take(properties, key));
    properties.set("ssl.keystore.type", "PEM");
    require_absent(properties, INLINE, KEYSTORE)?;
    let read_key = |path: String| read(KEY_FILE, &path, |key| Ok(Zeroizing::new(key.to_vec())));
    let separate = key_path.map(read_key).transpose()?;
    let (key, chain) = read(KEYSTORE, &path, |store| {
        let whole = with_key(store, separate.as_ref());
        let store = whole.as_slice();
        // A key that no broker could use is refused now, while the operator looks.
        read_keystore(store, password.as_deref(), key_password.as_deref())?;
        key_and_chain(store, password.as_deref(), key_password.as_deref())
    })?;
    properties.set(INLINE, pem("PRIVATE KEY", &key));
    properties.set("ssl.keystore.certificate.chain", certificates(&chain));
    Ok(())
}

fn take(properties: &mut Properties, key: &str) -> Option<String> {
    properties.remove(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn require_absent(properties: &Properties, inline: &str, location: &str) -> Result<(), ConfigError> {
    if properties.get(inline).is_none_or(|value| value.trim().is_empty()) {
        return Ok(());
    }
    Err(ConfigError::invalid(inline, "[hidden]", format!("set either this key or {location}")))
}

fn read<T>(
    key: &str,
    path: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, StoreError>,
) -> Result<T, ConfigError> {
    let store =
        read_file(Path::new(path)).map_err(|error| ConfigError::invalid(key, path, error.to_string()))?;
    parse(&store).map_err(|error| ConfigError::invalid(key, path, error.to_string()))
}

/// As OpenSSL keeps CAs, and as librdkafka takes them: each certificate only under a name such as `5ed36f99.0`. Other
/// certificates in the directory are not trusted.
fn read_directory(path: &str) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let invalid = |why: String| ConfigError::invalid(TRUSTSTORE, path, why);
    let is_hash = |name: &str| {
        name.split_once('.').is_some_and(|(hash, number)| {
            hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && number.parse::<u8>().is_ok()
        })
    };
    let entries = std::fs::read_dir(path).map_err(|error| invalid(error.to_string()))?.flatten();
    let hashed = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_hash));
    let mut files = Vec::from_iter(hashed.take(MOST_FILES_OF_A_DIRECTORY + 1).map(|entry| entry.path()));
    if files.is_empty() || files.len() > MOST_FILES_OF_A_DIRECTORY {
        return Err(invalid(format!(
            "a directory must hold 1 to {MOST_FILES_OF_A_DIRECTORY} certificates, named as by `openssl rehash`"
        )));
    }
    files.sort();
    let mut trusted = Vec::new();
    for file in files {
        trusted.extend(read(TRUSTSTORE, &file.to_string_lossy(), |store| read_truststore(store, None))?);
    }
    Ok(trusted)
}

fn certificates(chain: &[CertificateDer<'_>]) -> String {
    chain.iter().map(|certificate| pem("CERTIFICATE", certificate)).collect()
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}
