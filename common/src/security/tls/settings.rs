//! PURE: Kafka's `ssl.*` keys as checked values.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use rustls::{CipherSuite, SupportedCipherSuite};

use super::{KEY_FILE, KEYSTORE, MappingRules, crypto};
use crate::config::{ConfigError, Warning};
use crate::security::{Secret, Settings};

/// Whether a server asks its clients for a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    Requested,
    Required,
}

impl ClientAuth {
    pub fn read(settings: &Settings<'_>) -> Result<ClientAuth, ConfigError> {
        match settings.text("ssl.client.auth").map(str::to_ascii_lowercase).as_deref() {
            None | Some("none") => Ok(ClientAuth::None),
            Some("requested") => Ok(ClientAuth::Requested),
            Some("required") => Ok(ClientAuth::Required),
            Some(_) => {
                Err(settings.invalid("ssl.client.auth", "allowed is one of required, requested, none"))
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    pub client_auth: ClientAuth,
    /// Counts when this side is the client. The client always checks the chain.
    pub checks_host_name: bool,
    pub rules: MappingRules,
    pub alpn: Vec<Vec<u8>>,
    pub resumes_sessions: bool,
    /// Other nodes have the same stores. So new stores must work with themselves and with the old stores.
    pub between_nodes: bool,
    /// What the settings name and Kagami lacks.
    pub warnings: Vec<Warning>,
    pub(super) keystore: Store,
    /// The private key, if the keystore holds only certificates.
    pub(super) key_file: Store,
    pub(super) key_password: Option<Secret>,
    pub(super) truststore: Store,
    /// Only suites of the enabled versions of TLS.
    pub(super) suites: Vec<CipherSuite>,
    pub(super) allows_dn_changes: bool,
    pub(super) allows_san_changes: bool,
    pub(super) reload_interval: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Store {
    /// The key that messages name.
    key: String,
    pub source: Option<Source>,
    pub password: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Location(PathBuf),
    Inline(Secret),
}

impl TlsSettings {
    pub fn read(settings: &Settings<'_>) -> Result<TlsSettings, ConfigError> {
        const RULES: &str = "ssl.principal.mapping.rules";
        let certificates = settings.text("ssl.truststore.certificates").map(Secret::new);
        let reload_ms = settings.number::<u32>("ssl.reload.interval.ms")?.unwrap_or(60_000).max(10);
        let mut warnings = Vec::new();
        Ok(TlsSettings {
            client_auth: ClientAuth::read(settings)?,
            checks_host_name: checks_host_name(settings)?,
            rules: MappingRules::parse(settings.text(RULES).unwrap_or("DEFAULT"))
                .map_err(|allowed| settings.invalid(RULES, allowed))?,
            alpn: Vec::new(),
            resumes_sessions: true,
            between_nodes: false,
            keystore: Store::read(settings, "ssl.keystore", "key", inline_keystore(settings)?)?,
            key_file: key_file(settings)?,
            key_password: password(settings, "ssl.key.password"),
            truststore: Store::read(settings, "ssl.truststore", "certificates", certificates)?,
            suites: suites(settings, &mut warnings)?,
            allows_dn_changes: settings.boolean("ssl.allow.dn.changes")?.unwrap_or(false),
            allows_san_changes: settings.boolean("ssl.allow.san.changes")?.unwrap_or(false),
            reload_interval: Duration::from_millis(reload_ms.into()),
            warnings,
        })
    }

    pub fn has_keystore(&self) -> bool {
        self.keystore.source.is_some()
    }

    pub fn has_truststore(&self) -> bool {
        self.truststore.source.is_some()
    }

    pub fn check_for_server(&self) -> Result<(), ConfigError> {
        let (store, allowed) = if !self.has_keystore() {
            (&self.keystore, "a listener with TLS needs a key and a certificate")
        } else if self.client_auth != ClientAuth::None && !self.has_truststore() {
            (
                &self.truststore,
                "name the CAs of your clients. Else every owner of a public certificate could enter",
            )
        } else {
            return Ok(());
        };
        Err(ConfigError::Missing { key: store.key.clone(), allowed: allowed.to_owned() })
    }
}

impl Store {
    fn read(
        settings: &Settings<'_>,
        family: &str,
        inline_name: &str,
        inline: Option<Secret>,
    ) -> Result<Store, ConfigError> {
        let [inline_key, location_key, password_key, type_key] =
            [inline_name, "location", "password", "type"].map(|name| format!("{family}.{name}"));
        let password = password(settings, &password_key);
        if password.is_some() && (inline.is_some() || is_pem(settings, &type_key)) {
            let allowed = "a PEM store has no password. ssl.key.password opens an encrypted key";
            return Err(settings.invalid_secret(&password_key, allowed));
        }
        let (key, source) = match (inline, settings.text(&location_key)) {
            (Some(_), Some(_)) => {
                let allowed = format!("set either this key or {}", settings.full_key(&location_key));
                return Err(settings.invalid_secret(&inline_key, allowed));
            }
            (Some(text), None) => (inline_key, Some(Source::Inline(text))),
            (None, path) => (location_key, path.map(|path| Source::Location(path.into()))),
        };
        Ok(Store { key: settings.full_key(&key), source, password })
    }

    /// The error may go to a client, so it shows neither the path nor the content.
    pub fn refuse(&self, reason: impl Display) -> ConfigError {
        ConfigError::inconsistent(&self.key, "[hidden]", reason.to_string())
    }
}

fn password(settings: &Settings<'_>, key: &str) -> Option<Secret> {
    settings.text(key).map(Secret::new)
}

fn is_pem(settings: &Settings<'_>, key: &str) -> bool {
    settings.text(key).is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"))
}

fn key_file(settings: &Settings<'_>) -> Result<Store, ConfigError> {
    let path = settings.text(KEY_FILE);
    if path.is_some() && settings.text(KEYSTORE).is_none() {
        let allowed = format!("{} needs the file with its certificates", settings.full_key(KEY_FILE));
        return Err(settings.missing(KEYSTORE, allowed));
    }
    let source = path.map(|path| Source::Location(path.into()));
    Ok(Store { key: settings.full_key(KEY_FILE), source, password: None })
}

fn inline_keystore(settings: &Settings<'_>) -> Result<Option<Secret>, ConfigError> {
    let [key, chain, kind] = ["ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.keystore.type"];
    match (settings.text(key), settings.text(chain)) {
        (None, None) => Ok(None),
        (Some(_), None) => Err(settings.missing(chain, format!("{key} needs its certificates"))),
        (None, Some(_)) => Err(settings.missing(key, format!("{chain} needs its private key"))),
        _ if !is_pem(settings, kind) => Err(settings.missing(kind, format!("{key} needs the type PEM"))),
        (Some(key), Some(chain)) => Ok(Some(Secret::new([key, chain].concat()))),
    }
}

fn checks_host_name(settings: &Settings<'_>) -> Result<bool, ConfigError> {
    const KEY: &str = "ssl.endpoint.identification.algorithm";
    match settings.get(KEY).map_or("https", str::trim) {
        "" => Ok(false),
        name if name.eq_ignore_ascii_case("https") => Ok(true),
        _ => {
            Err(settings
                .invalid(KEY, "allowed is https, or an empty value to skip the check of the host name"))
        }
    }
}

fn suites(settings: &Settings<'_>, warnings: &mut Vec<Warning>) -> Result<Vec<CipherSuite>, ConfigError> {
    let mut suites = crypto::DEFAULT_CIPHER_SUITES.to_vec();
    let mut keep_named = |key: &str, java_name: fn(&SupportedCipherSuite) -> String| {
        let wanted = settings.list(key);
        let mut known: Vec<String> = suites.iter().map(java_name).collect();
        known.dedup();
        for name in wanted.iter().filter(|name| !known.iter().any(|known| known.as_str() == **name)) {
            warnings.push(Warning::About {
                key: settings.full_key(key),
                text: format!("{name} is not available"),
            });
        }
        suites.retain(|suite| wanted.is_empty() || wanted.contains(&java_name(suite).as_str()));
        if suites.is_empty() {
            return Err(settings.invalid(key, format!("name at least one of {}", known.join(", "))));
        }
        Ok(())
    };
    keep_named("ssl.enabled.protocols", |suite| format!("{:?}", suite.version().version).replace('_', "."))?;
    keep_named("ssl.cipher.suites", |suite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_"))?;
    Ok(suites.iter().map(SupportedCipherSuite::suite).collect())
}
