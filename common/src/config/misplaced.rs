//! Secrets that a typing error has put into another key's value, or into a key's name.
//!
//! [`Properties`](super::Properties) refuses such a value where the value enters, so messages can quote values. A name
//! cannot be refused there, because only a reader knows its keys. So messages take unknown names from [`shown_key`].

use super::known_keys::KNOWN_UNUSED;
use crate::security::{SECRET_ENDINGS, is_secret_key};

/// Unlike an ending such as `.secret`, these names do not end the name of a host, a file or a topic.
const WHOLE_NAMES: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.password",
    "ssl.truststore.password",
    "ssl.keystore.key",
    "sasl.jaas.config",
    "private.key.passphrase",
    "credentials.client.secret",
    "delegation.token.secret.key",
    "store.secret.access.key",
];

/// What follows each of the names in the text.
fn behind<'a>(text: &'a str, names: &'static [&'static str]) -> impl Iterator<Item = &'a str> {
    names
        .iter()
        .flat_map(move |name| text.match_indices(*name).map(move |(at, name)| &text[at + name.len()..]))
}

/// Whether the value of a public key holds a private key, or the line of a secret because a line break is missing.
pub(super) fn is_misplaced(key: &str, value: &str) -> bool {
    let is_a_value = |rest: &str| match rest.trim_start().chars().next() {
        Some('=' | ':') => true,
        None | Some(',' | ';') => false,
        Some(_) => rest.starts_with(char::is_whitespace),
    };
    !is_secret_key(key)
        && (value.contains("PRIVATE KEY")
            || behind(value, SECRET_ENDINGS).any(|rest| rest.trim_start().starts_with('='))
            || behind(value, WHOLE_NAMES).any(is_a_value))
}

/// Whether the text holds a private key in PEM, or sets a password.
pub(super) fn has_key_or_password(text: &str) -> bool {
    text.contains("PRIVATE KEY") || text.contains("password=")
}

/// Whether a secret may stand in this word of a command line, or in the next word.
pub fn names_a_secret(word: &str) -> bool {
    has_key_or_password(word) || behind(word, SECRET_ENDINGS).next().is_some()
}

/// If a separator is missing, the secret is the end of the key. `line` is from `Properties::doubtful_line`.
pub(super) fn without_secret(key: &str, line: Option<usize>) -> String {
    let is_honest = KNOWN_UNUSED.binary_search(&key).is_ok() || key.starts_with("config.providers.");
    // `ssl.keystore.key.location` names a file, and `.secret.access.key` begins with another ending.
    let rests = behind(key, SECRET_ENDINGS).filter(|rest| ![".location", ".access.key"].contains(rest));
    match (line, rests.map(str::len).max().filter(|_| !is_honest)) {
        (Some(line), _) => format!("[hidden: line {line} may be part of a secret]"),
        (None, None | Some(0)) => key.to_owned(),
        (None, Some(rest)) => format!("{}[hidden]", &key[..key.len() - rest]),
    }
}

/// What a message may show of an unknown key. If the backslashes are missing in an inline private key, each line of the
/// private key reads as a key. The last line can be as short as a word, but base64 has no dots, and mixes the cases.
pub(super) fn shown_key(key: &str, line: Option<usize>) -> String {
    let is_word =
        key.len() < 32 && key.bytes().all(|byte| byte.is_ascii_lowercase() || b"_-".contains(&byte));
    if line.is_some() || key.contains('.') || is_word {
        without_secret(key, line)
    } else {
        "[hidden: it may be part of a secret, if the line before it lacks a backslash]".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker_keys::BROKER_CONFIGS;
    use crate::config::reader::find;
    use crate::config::{BrokerConfig, Properties, PropertiesError, in_force};

    const FILE: &str =
        "node.id=1\nlog.dirs=/data\ncontroller.quorum.voters=9@127.0.0.1:1\nlisteners=PLAINTEXT://h:1\n";
    /// Each slip is tried as the end of a file and as an argument. `@` stands for the key of a secret.
    const SLIPS: &[&str] = &[
        "broker.rack=r1@=canary",
        "broker.rack=r1@ = canary",
        "broker.rack=r1@:canary",
        "broker.rack=r1@ canary",
        "broker.rack=r1\r@=canary",
        "broker.rack=r1\\\n@=canary",
        "broker.rack=r1@=M required user_a=\"canary\";",
        "broker.rack=-----BEGIN PRIVATE KEY----- canary",
        "num.partitions=8@=canary",
        "ssl.client.auth=required@=canary",
        "@\"canary\"",
        "@-canary",
        "@canary",
        "@.canary=x",
        "@-canary horse",
        "@:canary",
        "@:canary=x",
        "@ canary",
        "@=\n  canary-horse",
        "@=\n  my.canary",
        "@=\n  secret-canary",
        "@=\n  canary horse",
        "@\n  canary=x",
    ];

    /// All that a broker says about its input, and the public values that the broker takes.
    fn told(input: Result<Properties, PropertiesError>) -> String {
        let properties = match input {
            Ok(properties) => properties,
            Err(error) => return error.to_string(),
        };
        let mut told = match BrokerConfig::from_properties(&properties) {
            Ok((_, warnings)) => warnings.iter().map(ToString::to_string).collect(),
            Err(error) => vec![error.to_string()],
        };
        told.push(in_force(BROKER_CONFIGS, &properties));
        let is_public = |key: &str| find(BROKER_CONFIGS, key).is_some() && !is_secret_key(key);
        told.extend(properties.iter().filter(|(key, _)| is_public(key)).map(|(_, value)| value.to_owned()));
        told.join("\n")
    }

    #[test]
    fn threat_no_slip_shows_a_secret() {
        let others = [
            "listener.name.a.plain.sasl.jaas.config",
            "quorum.ssl.key.password",
            "delegation.token.secret.key",
            "sasl.oauthbearer.assertion.private.key.passphrase",
            "sasl.oauthbearer.client.credentials.client.secret",
        ];
        for key in BROKER_CONFIGS.iter().map(|def| def.name).filter(|key| is_secret_key(key)).chain(others) {
            for slip in SLIPS.iter().map(|slip| slip.replace('@', key)) {
                let mut file = Properties::parse(FILE).unwrap();
                let as_argument = file.set_override(&slip).map(|()| file);
                for text in [told(Properties::parse(&format!("{FILE}{slip}"))), told(as_argument)] {
                    assert!(!text.contains("canary"), "{slip}: {text}");
                }
            }
        }
    }

    #[test]
    fn honest_keys_are_shown_whole() {
        for key in ["config.providers.secrets.class", "delegation.token.secret.key"] {
            assert_eq!(shown_key(key, None), key);
        }
        assert!(is_secret_key("delegation.token.secret.key"));
        assert!(!is_secret_key("secret.keys.file"));
    }

    #[test]
    fn honest_values_are_taken() {
        for line in [
            "bootstrap.servers=kafka.secret:9092,client.secret:9092",
            "mirror.topics.include=top.secret , .*[.]password, ssl.key.password , a",
            "ssl.principal.mapping.rules=RULE:^CN=(.*).secret,OU=(.*)$/$1/L,DEFAULT",
            "super.users=User:CN=top.secret;User:b",
            "ssl.keystore.location=${file:/etc/db.password:ssl.keystore.key}",
            "config.providers.secrets.class=a.B",
            "listener.name.a.plain.sasl.jaas.config=M required client.secret=\"x\";",
        ] {
            assert!(Properties::parse(line).is_ok(), "{line}");
        }
    }
}
