//! Finds *slips*: security keys that have no effect because of a typing error, a wrong listener prefix or a `${...}`
//! variable. They are errors, because the operator relies on a protection that the node would lack.

use super::{KEYS, NodeFile, acl, quorum, secrets};
use crate::config::error::nearest_key;
use crate::config::misplaced::without_secret;
use crate::config::reader::find;
use crate::config::{ConfigError, SecurityProtocol, Warning};
use crate::security::{LISTENER_PREFIX, Settings, is_secret_key};

const CLIENT_AUTH: &str = "ssl.client.auth";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
/// The first words of security keys.
const FAMILIES: &[&str] = &["ssl", "tls", "sasl", "authorizer", "secret"];
/// Many files of Kafka's brokers hold these keys of clients and of container images. Kafka ignores them too.
const OF_OTHERS: &[&str] = &[
    "sasl.mechanism",
    "security.protocol",
    "ssl.key.credentials",
    "ssl.keystore.credentials",
    "ssl.keystore.filename",
    "ssl.truststore.credentials",
    "ssl.truststore.filename",
];

/// `warnings` already holds the unknown keys of the file.
pub(super) fn find_all(node: &NodeFile<'_>, warnings: &mut Vec<Warning>) -> Vec<ConfigError> {
    let mut slips = Vec::new();
    for warning in warnings.iter() {
        if let Warning::UnknownKey { key, nearest, line } = warning {
            slips.extend(check_unknown(key, nearest.as_deref(), *line).err());
        }
    }
    for (key, value) in node.properties.iter() {
        slips.extend(
            check_variables(key, value).and_then(|()| check_prefix(node, key, value, warnings)).err(),
        );
    }
    slips
}

/// Kafka's config providers replace `${provider:name}`. Here that text itself would become the password.
fn check_variables(key: &str, value: &str) -> Result<(), ConfigError> {
    let mut variables = value.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
    if is_secret_key(key) && variables.any(|(variable, _)| variable.contains(':')) {
        let cure = "a node has no config providers, and does not replace ${...}; write the secret itself";
        return Err(ConfigError::invalid(key, "[hidden]", cure));
    }
    Ok(())
}

fn split_listener(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix(LISTENER_PREFIX)?.split_once('.')
}

/// The value may be a password.
fn unread(key: &str, cure: &str) -> ConfigError {
    ConfigError::invalid(key, "[hidden]", format!("nothing reads this security key; {cure}"))
}

fn check_unknown(key: &str, nearest: Option<&str>, line: Option<usize>) -> Result<(), ConfigError> {
    let lower = key.to_ascii_lowercase();
    let words: Vec<&str> = lower.split(['.', '_', '-']).collect();
    // Keys of other programs, such as `zookeeper.ssl.protocol`, guard nothing here.
    let has_prefix = nearest_key(words[0], ["listener", "quorum"].into_iter()).is_some();
    let is_of_a_family =
        words.iter().take(if has_prefix { words.len() } else { 1 }).any(|word| FAMILIES.contains(word));
    let is_near = nearest.is_some_and(|nearest| nearest == PROTOCOL_MAP || find(KEYS, nearest).is_some());
    if OF_OTHERS.contains(&key) || !(is_of_a_family || is_near) {
        return Ok(());
    }
    let shown = without_secret(key, line);
    Err(match nearest {
        Some(nearest) => unread(&shown, &format!("write {nearest}, or remove the line")),
        None if key.starts_with(LISTENER_PREFIX) => unread(
            &shown,
            "write listener.name.NAME.KEY, with the listener's name in lower case and a whole key",
        ),
        None => unread(&shown, "correct the spelling, or remove the line"),
    })
}

fn check_prefix(
    node: &NodeFile<'_>,
    key: &str,
    value: &str,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    let Some((name, rest)) = split_listener(key) else { return Ok(()) };
    if [acl::KEYS, quorum::KEYS, secrets::KEYS].into_iter().any(|keys| find(keys, rest).is_some()) {
        return Err(unread(key, &format!("write {rest}, which holds for all listeners")));
    }
    let is_read = node.listeners.iter().any(|listener| {
        listener.name.eq_ignore_ascii_case(name) && listener.security_protocol != SecurityProtocol::Plaintext
    });
    if is_read || !rest.split('.').any(|word| FAMILIES.contains(&word)) {
        return Ok(());
    }
    // One file may serve several nodes. So the key is an error only if a listener here seems to miss the key.
    let open = node.listeners.iter().find(|listener| {
        listener.security_protocol == SecurityProtocol::Ssl
            && Settings::of_listener(node.properties, &listener.name).text(CLIENT_AUTH).is_none()
    });
    let text = format!("this node has no listener {name} with TLS or SASL");
    if let Some(open) =
        open.filter(|_| rest.ends_with(CLIENT_AUTH) && value.trim().eq_ignore_ascii_case("required"))
    {
        let own = Settings::of_listener(node.properties, &open.name).full_key(CLIENT_AUTH);
        return Err(unread(key, &format!("{text}. Set {own} to required or to none")));
    }
    let text = format!("the key has no effect, because {text}; check listeners and {PROTOCOL_MAP}");
    warnings.push(Warning::About { key: key.to_owned(), text });
    Ok(())
}
