//! Checks that a mirror has the secrets that its protocol needs, and that nobody can lead a stored password to another
//! machine by changing an address. The rules never look into a secret, so a secret may be sealed.

use std::collections::BTreeMap;

use super::{BOOTSTRAP_SERVERS, MIRROR_CONFIGS};
use crate::config::security::issued::{
    CLIENT_ID, CLIENT_SECRET, IAM_AS_BEARER, LOGIN_HANDLER, OAUTHBEARER, SCOPE, TOKEN_URL,
};
use crate::config::{ConfigError, Properties};

type Values = BTreeMap<String, String>;

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";

/// These keys decide who receives a mirror's login, and in which form.
pub const ROUTE: [&str; 9] = [
    BOOTSTRAP_SERVERS,
    PROTOCOL,
    MECHANISM,
    "ssl.truststore.certificates",
    "ssl.endpoint.identification.algorithm",
    TOKEN_URL,
    LOGIN_HANDLER,
    CLIENT_ID,
    SCOPE,
];

/// The values of a mirror as a client's file, with the defaults of mirrors.
pub fn client_properties(values: &Values) -> Properties {
    let value = |key: &str, default| values.get(key).map(String::as_str).or(default);
    MIRROR_CONFIGS.iter().filter_map(|def| Some((def.name, value(def.name, def.default)?))).collect()
}

/// Whether the values hold a password or a private key. Certificates are sealed too, but nobody can log in with them.
pub fn has_login_secret(values: &Values) -> bool {
    [JAAS, KEY, CLIENT_SECRET, "ssl.key.password"].into_iter().any(|key| values.contains_key(key))
}

fn is(values: &Values, key: &str, value: &str) -> bool {
    values.get(key).is_some_and(|found| found.trim() == value)
}

fn asks_token_server(values: &Values) -> bool {
    is(values, MECHANISM, OAUTHBEARER) && !is(values, LOGIN_HANDLER, IAM_AS_BEARER)
}

/// Checks the keys that need each other.
pub fn check_secrets(values: &Values) -> Result<(), ConfigError> {
    let has_sasl = values.get(PROTOCOL).is_some_and(|protocol| protocol.trim().starts_with("SASL_"));
    let asks_for_tokens = has_sasl && asks_token_server(values);
    let has_client_secret = asks_for_tokens && values.contains_key(CLIENT_SECRET);
    for (is_needed, key, why) in [
        (
            has_sasl && !has_client_secret,
            JAAS,
            "this security.protocol needs a login module with its options",
        ),
        (has_sasl, MECHANISM, "this security.protocol needs a SASL mechanism"),
        (asks_for_tokens, TOKEN_URL, "OAUTHBEARER needs the URL of the token server"),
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
    let is_kept = |key: &&str| stored.contains_key(*key) && stored.get(*key) == next.get(*key);
    let kept = [JAAS, KEY, CLIENT_SECRET].into_iter().find(is_kept);
    // The options of the login module say which certificates of the token server are trusted.
    let new_options =
        (stored.get(JAAS) != next.get(JAAS) && is_kept(&CLIENT_SECRET)).then_some((JAAS, CLIENT_SECRET));
    let Some((key, secret)) = redirecting_key(stored, next).zip(kept).or(new_options) else { return Ok(()) };
    let reason = format!(
        "the stored {secret} could reach somebody else; give {secret} again in the same request, or remove it"
    );
    Err(ConfigError::NotChangeable { key: key.to_owned(), reason })
}

/// What everybody who describes the mirror is told.
pub fn security_warning(values: &Values) -> Option<&'static str> {
    let is_in_clear = is(values, PROTOCOL, "SASL_PLAINTEXT");
    let has_plain_url =
        values.get(TOKEN_URL).is_some_and(|url| url.trim().to_ascii_lowercase().starts_with("http:"));
    if is_in_clear && is(values, MECHANISM, "PLAIN") {
        Some("the password travels in clear; use SASL_SSL if the source offers it")
    } else if has_plain_url && asks_token_server(values) {
        Some("the client's secret travels in clear; use https if the token server offers it")
    } else if is_in_clear && is(values, MECHANISM, OAUTHBEARER) {
        Some("the token travels in clear; use SASL_SSL if the source offers it")
    } else {
        None
    }
}
