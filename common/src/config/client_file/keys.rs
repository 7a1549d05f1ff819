//! Sorts the keys of a client's file that a mirror does not take. Those of applications, such as `acks`, can be
//! skipped, but a security key that would be ignored is a problem. `MIRROR_CONFIGS` decides first, so its keys need no
//! line here.

use super::{ClientFile, MECHANISM, librdkafka};
use crate::config::broker_keys::BROKER_CONFIGS;
use crate::config::error::nearest_key;
use crate::config::mirror::{MIRROR_CONFIGS, mirror_config_def, validate_mirror_config};
use crate::config::misplaced::shown_key;
use crate::config::reader::find;
use crate::config::security::check_java_keys;
use crate::config::{ConfigError, Properties};

/// The first words of security keys.
const FAMILIES: [&str; 4] = ["ssl", "tls", "sasl", "security"];
/// The command reads these keys, and a mirror gets their content.
const OF_STORES: [&str; 5] = [
    "ssl.keystore.location",
    "ssl.keystore.key.location",
    "ssl.keystore.password",
    "ssl.truststore.location",
    "ssl.truststore.password",
];
/// Beginnings of keys of a client's library or of a container image. They decide neither who is trusted nor who logs in.
const HARMLESS: &[&str] = &[
    "sasl.kerberos.kinit.cmd",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "sasl.mechanism.controller.protocol",
    "sasl.oauthbearer.jwks.",
    "sasl.oauthbearer.scope.claim.name",
    "security.providers",
    "ssl.ca.certificate.stores",
    "ssl.key.credentials",
    "ssl.keymanager.algorithm",
    "ssl.keystore.credentials",
    "ssl.keystore.filename",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.credentials",
    "ssl.truststore.filename",
];

/// librdkafka has `enable.ssl.*` and `enable.sasl.*`.
fn first_word(key: &str) -> String {
    let key = key.strip_prefix("enable.").unwrap_or(key);
    key.split(['.', '_', '-']).next().unwrap_or_default().to_ascii_lowercase()
}

fn nearest(key: &str) -> Option<String> {
    nearest_key(key, MIRROR_CONFIGS.iter().map(|def| def.name).chain(OF_STORES))
}

/// Also if the first word has a typing error.
fn begins_with_one_of(key: &str, words: &[&str]) -> bool {
    let first = first_word(key);
    let is_meant = |word: &&str| {
        nearest_key(&first, [*word].into_iter()).is_some()
            && nearest(key).is_some_and(|meant| meant.starts_with(word))
    };
    words.contains(&first.as_str()) || words.iter().any(is_meant)
}

pub(super) fn is_about_security(key: &str) -> bool {
    begins_with_one_of(key, &FAMILIES)
}

/// Such as `acks`. No list could hold the keys of all serializers and frameworks.
pub(super) fn is_of_an_application(key: &str) -> bool {
    mirror_config_def(key).is_none()
        && ![librdkafka::BROKER_LIST, librdkafka::ISSUER_CA].contains(&key)
        && !is_about_security(key)
        && !begins_with_one_of(key, &["mirror"])
}

/// Without a protocol every key is needed: the file may change a mirror that has one.
pub(super) fn is_needed(file: &ClientFile, key: &str) -> bool {
    match first_word(key).as_str() {
        "ssl" => file.protocol().is_none_or(|protocol| protocol.uses_tls()),
        "sasl" => {
            file.protocol().is_none_or(|protocol| protocol.uses_sasl()) && !is_of_another_login(file, key)
        }
        _ => true,
    }
}

fn is_of_another_login(file: &ClientFile, key: &str) -> bool {
    let has_no_sasl = file.protocol().is_some_and(|protocol| !protocol.uses_sasl());
    [("sasl.kerberos.", "GSSAPI"), ("sasl.oauthbearer.", "OAUTHBEARER")].into_iter().any(
        |(start, mechanism)| {
            key.starts_with(start)
                && (has_no_sasl || file.text(MECHANISM).is_some_and(|chosen| chosen != mechanism))
        },
    )
}

/// A mirror keeps a valid password or certificate that it does not need yet.
pub(super) fn is_unused(file: &ClientFile, key: &str) -> bool {
    let is_invalid = || validate_mirror_config(key, file.values.get(key).unwrap_or_default()).is_err();
    !is_needed(file, key) && (is_of_another_login(file, key) || is_invalid())
}

fn check_class(key: &str, value: &str) -> Result<(), ConfigError> {
    check_java_keys(&Properties::from_iter([(key, value)]), &mut Vec::new())
}

/// Many files of clients hold keys of brokers, such as `ssl.client.auth`. Java's clients ignore them too.
pub(super) fn is_harmless(key: &str, value: &str) -> bool {
    mirror_config_def(key).is_none()
        && is_about_security(key)
        && (value.trim().is_empty()
            || HARMLESS.iter().any(|start| key.starts_with(start))
            || find(BROKER_CONFIGS, key).is_some()
            || (key.ends_with(".class") && check_class(key, value).is_ok()))
}

pub(super) fn not_honoured(values: &Properties, key: &str) -> ConfigError {
    check_class(key, values.get(key).unwrap_or_default()).err().unwrap_or_else(|| {
        let cure = nearest(key).map(|nearest| format!("write {nearest}, or ")).unwrap_or_default();
        // The value may be a password.
        ConfigError::invalid(
            &shown_key(key, values.doubtful_line(key)),
            "[hidden]",
            format!("Kagami cannot honour this security key; {cure}remove the line"),
        )
    })
}
