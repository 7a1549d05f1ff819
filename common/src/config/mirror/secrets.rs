//! Rules about the secrets of a mirror. The rules never look into a secret, so a secret may be sealed.

use std::collections::BTreeMap;

use super::{BOOTSTRAP_SERVERS, MIRROR_CONFIGS};
use crate::config::{ConfigError, Properties};

type Values = BTreeMap<String, String>;

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";

/// These keys decide who receives a mirror's login, and in which form.
pub const ROUTE: [&str; 5] = [
    BOOTSTRAP_SERVERS,
    PROTOCOL,
    MECHANISM,
    "ssl.truststore.certificates",
    "ssl.endpoint.identification.algorithm",
];

/// The values of a mirror as a client's file, with the defaults of mirrors.
pub fn client_properties(values: &Values) -> Properties {
    let value = |key: &str, default| values.get(key).map(String::as_str).or(default);
    MIRROR_CONFIGS.iter().filter_map(|def| Some((def.name, value(def.name, def.default)?))).collect()
}

/// Whether the values hold a password or a private key. Certificates are sealed too, but nobody can log in with them.
pub fn has_login_secret(values: &Values) -> bool {
    [JAAS, KEY, "ssl.key.password"].into_iter().any(|key| values.contains_key(key))
}

/// Checks the keys that need each other.
pub fn check_secrets(values: &Values) -> Result<(), ConfigError> {
    let has_sasl = values.get(PROTOCOL).is_some_and(|protocol| protocol.trim().starts_with("SASL_"));
    for (is_needed, key, why) in [
        (has_sasl, JAAS, "this security.protocol needs a user name and a password"),
        (has_sasl, MECHANISM, "this security.protocol needs PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"),
        (values.contains_key(KEY), CHAIN, "a private key needs its certificate"),
        (values.contains_key(CHAIN), KEY, "a certificate needs its private key"),
    ] {
        if is_needed && !values.contains_key(key) {
            return Err(ConfigError::Missing { key: key.to_owned(), allowed: why.to_owned() });
        }
    }
    Ok(())
}

/// A changed key that can lead the mirror to another machine.
pub fn redirecting_key(stored: &Values, next: &Values) -> Option<&'static str> {
    let (before, after) = (client_properties(stored), client_properties(next));
    ROUTE.into_iter().find(|key| before.get(key).map(str::trim) != after.get(key).map(str::trim))
}

/// Without this rule, a person who may change a mirror could lead the mirror to another machine and collect the
/// password there. `stored` holds sealed secrets, so a secret that the request brings differs from the stored secret.
pub fn check_redirection(stored: &Values, next: &Values) -> Result<(), ConfigError> {
    let changed = redirecting_key(stored, next);
    let kept =
        [JAAS, KEY].into_iter().find(|key| stored.contains_key(*key) && stored.get(*key) == next.get(*key));
    let Some((key, secret)) = changed.zip(kept) else { return Ok(()) };
    let reason =
        format!("the stored {secret} could reach somebody else; give {secret} again in the same request");
    Err(ConfigError::NotChangeable { key: key.to_owned(), reason })
}

/// What everybody who describes the mirror is told.
pub fn security_warning(values: &Values) -> Option<&'static str> {
    let is = |key: &str, value: &str| values.get(key).is_some_and(|found| found.trim() == value);
    (is(PROTOCOL, "SASL_PLAINTEXT") && is(MECHANISM, "PLAIN"))
        .then_some("the password travels in clear; use SASL_SSL if the source offers it")
}
