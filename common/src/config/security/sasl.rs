//! The keys of listeners that ask for a login.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use protocol::frame::MAX_UNAUTHENTICATED_REQUEST_BYTES;

use super::NodeFile;
use super::reserved::ReservedUsers;
use crate::config::definition::{ConfigDef, ValueType, types};
use crate::config::error::{ConfigError, Warning};
use crate::config::listener::ListenerEndpoint;
use crate::security::Settings;
use crate::security::endpoint::{Endpoint, Url};
use crate::security::sasl::{Jaas, Mechanism, PlainUsers, TokenRules};

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const JAAS: &str = "sasl.jaas.config";
const MAX_SESSION: &str = "connections.max.reauth.ms";
const MAX_FRAME: &str = "sasl.server.max.receive.size";
const FAILURE_DELAY: &str = "connection.failed.authentication.delay.ms";
const KEY_SET: &str = "sasl.oauthbearer.jwks.endpoint.url";
const KEY_REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const CLOCK_SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";
const SUBJECT_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";

pub(super) const KEYS: &[ConfigDef] = &[
    ConfigDef::new(
        FAILURE_DELAY,
        types::NATURAL_INT,
        Some("100"),
        "A client hears of a failed authentication only after this time.",
    ),
    ConfigDef::new(
        MAX_SESSION,
        types::NATURAL_LONG,
        Some("0"),
        "A connection must log in again within this time. 0: never.",
    ),
    ConfigDef::new(MECHANISMS, ValueType::List, None, "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER."),
    ConfigDef::new(JAAS, ValueType::Password, None, "Counts only after listener.name.NAME.MECHANISM."),
    ConfigDef::new(
        ANY_AUDIENCE,
        ValueType::Boolean,
        Some("false"),
        "Allows a start without an expected audience.",
    ),
    ConfigDef::new(
        ANY_ISSUER,
        ValueType::Boolean,
        Some("false"),
        "Allows a start without an expected issuer.",
    ),
    ConfigDef::new(
        CLOCK_SKEW,
        types::NATURAL_INT,
        Some("30"),
        "How far the clock of a token's issuer may differ.",
    ),
    ConfigDef::new(AUDIENCE, ValueType::List, None, "A token must name one of these audiences."),
    ConfigDef::new(ISSUER, ValueType::String, None, "A token must name this issuer."),
    ConfigDef::new(
        KEY_REFRESH,
        types::NATURAL_LONG,
        Some("3600000"),
        "Time between two fetches of the issuer's keys.",
    ),
    ConfigDef::new(
        KEY_SET,
        ValueType::String,
        None,
        "The issuer's public keys: an https or http URL, or file:/PATH.",
    ),
    ConfigDef::new(SUBJECT_CLAIM, ValueType::String, Some("sub"), "The claim that holds the user's name."),
    ConfigDef::new(
        MAX_FRAME,
        types::NATURAL_INT,
        Some("65536"),
        "The largest request during authentication.",
    ),
];

/// The default has no mechanism, and so lets no client in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaslListener {
    pub mechanisms: Vec<Enabled>,
    pub plain_users: PlainUsers,
    pub tokens: Option<Tokens>,
    pub max_frame_bytes: usize,
    pub failure_delay: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Enabled {
    pub mechanism: Mechanism,
    /// `None`: a login lasts as long as its credential.
    pub max_session: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tokens {
    pub rules: TokenRules,
    pub key_set: KeySource,
    /// The configuration key that names `key_set`, for messages.
    pub named_by: String,
    pub reserved: ReservedUsers,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    Path(PathBuf),
    Server { endpoint: Endpoint, refresh: Duration },
}

/// The SASL listeners, by name.
pub(super) fn read(
    node: &NodeFile<'_>,
    warnings: &mut Vec<Warning>,
) -> Result<BTreeMap<String, SaslListener>, ConfigError> {
    let mut listeners = BTreeMap::new();
    for endpoint in node.listeners.iter().filter(|endpoint| endpoint.security_protocol.uses_sasl()) {
        let settings = Settings::of_listener(node.properties, &endpoint.name);
        let listener = SaslListener::read(&settings, &ReservedUsers::read(node, &endpoint.name)?)?;
        warn(endpoint, &settings, &listener, warnings);
        listeners.insert(endpoint.name.clone(), listener);
    }
    Ok(listeners)
}

impl SaslListener {
    pub fn read(settings: &Settings<'_>, reserved: &ReservedUsers) -> Result<SaslListener, ConfigError> {
        let allowed =
            format!("a SASL listener needs a list of {}", Mechanism::ALL.map(Mechanism::name).join(", "));
        let mut listener = SaslListener {
            max_frame_bytes: settings.number(MAX_FRAME)?.unwrap_or(MAX_UNAUTHENTICATED_REQUEST_BYTES),
            failure_delay: Duration::from_millis(
                settings.number::<u32>(FAILURE_DELAY)?.unwrap_or(100).into(),
            ),
            ..SaslListener::default()
        };
        for name in settings.list(MECHANISMS) {
            let mechanism = Mechanism::parse(name).ok_or_else(|| settings.invalid(MECHANISMS, &allowed))?;
            let settings = settings.of_mechanism(name);
            let jaas = jaas(&settings.without_fallback(), mechanism)?;
            match mechanism {
                Mechanism::Plain => {
                    listener.plain_users = plain_users(&settings.without_fallback(), jaas, reserved)?
                }
                Mechanism::OAuthBearer => listener.tokens = Some(tokens(&settings, jaas.as_ref(), reserved)?),
                Mechanism::ScramSha256 | Mechanism::ScramSha512 => {}
            }
            let max_session =
                settings.number::<u64>(MAX_SESSION)?.filter(|ms| *ms > 0).map(Duration::from_millis);
            listener.mechanisms.push(Enabled { mechanism, max_session });
        }
        if listener.mechanisms.is_empty() {
            return Err(settings.missing(MECHANISMS, allowed));
        }
        Ok(listener)
    }
}

fn warn(
    endpoint: &ListenerEndpoint,
    settings: &Settings<'_>,
    listener: &SaslListener,
    warnings: &mut Vec<Warning>,
) {
    let mut about = |key, text| warnings.push(Warning::About { key: settings.full_key(key), text });
    if settings.get(JAAS).is_some() {
        let name = endpoint.name.to_ascii_lowercase();
        about(JAAS, format!("has no effect; write listener.name.{name}.MECHANISM.{JAAS}"));
    }
    if let Some(Tokens { key_set: KeySource::Server { endpoint, .. }, .. }) = &listener.tokens
        && !endpoint.url.uses_tls()
    {
        about(KEY_SET, "with http, everybody on the way can put in a key and log in; use https".to_owned());
    }
    for Enabled { mechanism, .. } in &listener.mechanisms {
        if mechanism.scram_hash().is_none() && !endpoint.security_protocol.uses_tls() {
            about(
                MECHANISMS,
                format!("on {}, {mechanism} sends credentials in clear; use SASL_SSL", endpoint.name),
            );
        }
    }
}

fn jaas(settings: &Settings<'_>, mechanism: Mechanism) -> Result<Option<Jaas>, ConfigError> {
    let Some(text) = settings.text(JAAS) else { return Ok(None) };
    let module = Jaas::module_of(mechanism);
    let jaas = Jaas::parse(text).ok().filter(|jaas| jaas.module() == module);
    let allowed = format!("allowed is exactly one entry `{module} required NAME=\"VALUE\" ...;`");
    jaas.map(Some).ok_or_else(|| settings.invalid_secret(JAAS, allowed))
}

fn plain_users(
    settings: &Settings<'_>,
    jaas: Option<Jaas>,
    reserved: &ReservedUsers,
) -> Result<PlainUsers, ConfigError> {
    let module = Jaas::module_of(Mechanism::Plain);
    let allowed = format!("PLAIN takes its users from `{module} required user_NAME=\"PASSWORD\";`");
    let jaas = jaas.ok_or_else(|| settings.missing(JAAS, allowed))?;
    Ok(PlainUsers::new(jaas.users().filter(|(name, _)| !reserved.contains(name))))
}

fn key_source(settings: &Settings<'_>, jaas: Option<&Jaas>) -> Result<KeySource, ConfigError> {
    let allowed = "OAUTHBEARER needs the issuer's public keys (JWKS): an https or http URL, or file:/PATH";
    let text = settings.text(KEY_SET).ok_or_else(|| settings.missing(KEY_SET, allowed))?;
    if let Some(url) = Url::parse(text) {
        let refresh = Duration::from_millis(settings.number(KEY_REFRESH)?.unwrap_or(3_600_000));
        return Ok(KeySource::Server { endpoint: Endpoint::new(url, jaas)?, refresh });
    }
    let path = text
        .strip_prefix("file://")
        .or_else(|| text.strip_prefix("file:"))
        .filter(|path| path.starts_with('/'));
    Ok(KeySource::Path(path.ok_or_else(|| settings.invalid(KEY_SET, allowed))?.into()))
}

fn tokens(
    settings: &Settings<'_>,
    jaas: Option<&Jaas>,
    reserved: &ReservedUsers,
) -> Result<Tokens, ConfigError> {
    let key_set = key_source(settings, jaas)?;
    for (expected, any) in [(ISSUER, ANY_ISSUER), (AUDIENCE, ANY_AUDIENCE)] {
        if settings.list(expected).is_empty() && settings.boolean(any)? != Some(true) {
            let why = format!(
                "without this key, tokens for other services would pass; to allow that, set {any}=true"
            );
            return Err(settings.missing(expected, why));
        }
    }
    let rules = TokenRules {
        issuer: settings.text(ISSUER).map(str::to_owned),
        audiences: settings.list(AUDIENCE).into_iter().map(str::to_owned).collect(),
        clock_skew_ms: i64::from(settings.number::<u32>(CLOCK_SKEW)?.unwrap_or(30)) * 1000,
        subject_claim: settings.text(SUBJECT_CLAIM).unwrap_or("sub").to_owned(),
    };
    Ok(Tokens { rules, key_set, named_by: settings.full_key(KEY_SET), reserved: reserved.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{BrokerConfig, Properties};

    fn broker(lines: &str) -> Result<Vec<Warning>, ConfigError> {
        let file = "node.id=1\nlog.dirs=/data\ncontroller.quorum.voters=9@127.0.0.1:1\n\
                    listeners=PLAINTEXT://h:2,IN://h:3\n\
                    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,IN:SASL_PLAINTEXT\n";
        Ok(BrokerConfig::from_properties(&Properties::parse(&format!("{file}{lines}")).unwrap())?.1)
    }

    #[test]
    fn case_29_a_listener_that_cannot_check_logins_stops_the_start() {
        let users = format!("{JAAS}={} required user_a=\"canary\"", Jaas::module_of(Mechanism::Plain));
        let oauth = format!("{MECHANISMS}=OAUTHBEARER\n{KEY_SET}=file:///keys");
        let class = "listener.name.in.scram-sha-256.sasl.server.callback.handler.class";
        for (lines, key) in [
            (String::new(), MECHANISMS),
            (format!("{MECHANISMS}=SCRAM-SHA-256,GSSAPI"), MECHANISMS),
            (format!("{MECHANISMS}=SCRAM-SHA-256\n{class}=com.example.Ldap"), class),
            (
                format!("{MECHANISMS}=SCRAM-SHA-256\nlistener.name.in.scram-sha-256.{MAX_SESSION}=-1"),
                MAX_SESSION,
            ),
            (format!("{MECHANISMS}=PLAIN\nlistener.name.in.{users};"), "in.plain.sasl.jaas.config"),
            (format!("{MECHANISMS}=PLAIN\nlistener.name.in.plain.{users}"), "in.plain.sasl.jaas.config"),
            (format!("{MECHANISMS}=OAUTHBEARER"), KEY_SET),
            (format!("{MECHANISMS}=OAUTHBEARER\n{KEY_SET}=ftp://example.com/keys"), KEY_SET),
            (format!("{oauth}\n{AUDIENCE}=a"), ISSUER),
            (format!("{oauth}\n{ANY_ISSUER}=true\n{AUDIENCE}=,"), AUDIENCE),
        ] {
            let error = broker(&lines).unwrap_err();
            assert!(error.key().ends_with(key) && !error.to_string().contains("canary"), "{lines}: {error}");
        }
        broker(&format!("{oauth}\n{ANY_ISSUER}=true\n{ANY_AUDIENCE}=true")).unwrap();
        let warnings =
            broker(&format!("{MECHANISMS}=PLAIN\nlistener.name.in.plain.{users};\n{users};")).unwrap();
        let warnings: Vec<_> = warnings.iter().map(Warning::to_string).collect();
        assert!(
            matches!(&warnings[..], [a, b] if a.contains("no effect") && b.contains("in clear")),
            "{warnings:?}"
        );
    }
}
