//! Turns the stores that a client's file names into inline PEM. A mirror's configuration must not name a file.

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::store::{StoreError, key_and_chain, read_keystore, read_truststore};
use crate::config::{ConfigError, Properties};

const KEYSTORE: &str = "ssl.keystore.location";
const TRUSTSTORE: &str = "ssl.truststore.location";

/// The passwords of the stores are used up here, and are not in the result.
pub fn inline_stores(mut properties: Properties) -> Result<Properties, ConfigError> {
    let mut take = |key: &str| properties.remove(key).map(|value| value.trim().to_owned());
    let mut inline = Vec::new();
    if let Some(path) = take(TRUSTSTORE) {
        let password = take("ssl.truststore.password");
        let trusted = read(TRUSTSTORE, &path, |store| read_truststore(store, password.as_deref()))?;
        inline.push(("ssl.truststore.type", "PEM".to_owned()));
        inline.push(("ssl.truststore.certificates", certificates(&trusted)));
    }
    if let Some(path) = take(KEYSTORE) {
        let (password, key_password) = (take("ssl.keystore.password"), take("ssl.key.password"));
        let (key, chain) = read(KEYSTORE, &path, |store| {
            // A key that no broker could use is refused now, while the operator looks.
            read_keystore(store, password.as_deref(), key_password.as_deref())?;
            key_and_chain(store, password.as_deref(), key_password.as_deref())
        })?;
        inline.push(("ssl.keystore.type", "PEM".to_owned()));
        inline.push(("ssl.keystore.key", pem("PRIVATE KEY", &key)));
        inline.push(("ssl.keystore.certificate.chain", certificates(&chain)));
    }
    inline.into_iter().for_each(|(key, value)| properties.set(key, value));
    Ok(properties)
}

fn read<T>(
    key: &str,
    path: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, StoreError>,
) -> Result<T, ConfigError> {
    let store = std::fs::read(path).map_err(|error| ConfigError::invalid(key, path, error.to_string()))?;
    parse(&Zeroizing::new(store)).map_err(|error| ConfigError::invalid(key, path, error.to_string()))
}

fn certificates(chain: &[CertificateDer<'_>]) -> String {
    chain.iter().map(|certificate| pem("CERTIFICATE", certificate)).collect()
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}
