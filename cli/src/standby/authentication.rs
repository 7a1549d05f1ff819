//! The tables `[authentication.*]`: how applications can authenticate beside SCRAM (ADR 155).
//!
//! Clients with certificates get a listener of their own, which alone trusts the company's CA. PLAIN and OAuth join
//! SCRAM at the brokers' ordinary listener. The controllers get none of them.

use std::path::{Path, PathBuf};

use cli_support::failure::Failure;
use common::config::Properties;
use common::config::definition::split_list;
use common::process::properties_file;
use common::security::sasl::{Jaas, Mechanism};
use common::text::require_decoded;
use serde::Deserialize;

use super::keys::read_truststore;

pub const MECHANISMS: &str = "sasl.enabled.mechanisms";
pub const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
/// The keys of `[authentication.oauth]`, and the broker's keys that they give.
pub const OAUTH_KEYS: [(&str, &str); 4] = [
    ("jwks_url", "sasl.oauthbearer.jwks.endpoint.url"),
    ("issuer", "sasl.oauthbearer.expected.issuer"),
    ("audience", "sasl.oauthbearer.expected.audience"),
    ("subject_claim", "sasl.oauthbearer.sub.claim.name"),
];
const OF_CERTIFICATE_LISTENER: &str = "listener.name.certs.";

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as [authentication.certificates]")]
pub struct Authentication {
    pub certificates: Option<Certificates>,
    plain: Option<Plain>,
    oauth: Option<OAuth>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [authentication.certificates]")]
pub struct Certificates {
    /// The CAs that sign the applications' certificates.
    ca: PathBuf,
    mapping_rules: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [authentication.plain]")]
struct Plain {
    /// A file with the entry of Kafka's `sasl.jaas.config`.
    users: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [authentication.oauth]")]
struct OAuth {
    jwks_url: String,
    issuer: Option<String>,
    audience: Option<String>,
    subject_claim: Option<String>,
    /// The private CA of `jwks_url`.
    ca: Option<PathBuf>,
}

/// What the files that the tables name hold. Has no `Debug`, because it holds passwords.
pub struct Contents {
    pub client_ca: String,
    plain_entry: String,
    issuer_ca: Option<String>,
}

impl Contents {
    /// For the check of the standby's file, which reads no other file.
    pub fn unread() -> Contents {
        let plain_entry = Jaas::write(Jaas::module_of(Mechanism::Plain), std::iter::empty());
        Contents { client_ca: "unread".to_owned(), plain_entry, issuer_ca: None }
    }
}

impl Certificates {
    pub fn mapping_rules(&self) -> &str {
        self.mapping_rules.as_deref().unwrap_or("DEFAULT")
    }

    /// With the CA in the keys, a node's folder has the same files as without this listener.
    pub fn listener_keys(&self, contents: &Contents) -> Properties {
        let keys = [
            ("ssl.client.auth", "required"),
            (MAPPING_RULES, self.mapping_rules()),
            ("ssl.truststore.certificates", contents.client_ca.as_str()),
            // The listener would otherwise inherit the truststore of the nodes.
            ("ssl.truststore.location", ""),
        ];
        keys.into_iter().map(|(key, value)| (format!("{OF_CERTIFICATE_LISTENER}{key}"), value)).collect()
    }
}

impl Authentication {
    pub fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let client_ca = self.certificates.as_mut().map(|table| &mut table.ca);
        let users = self.plain.as_mut().map(|table| &mut table.users);
        let issuer_ca = self.oauth.as_mut().and_then(|table| table.ca.as_mut());
        [client_ca, users, issuer_ca].into_iter().flatten()
    }

    pub fn read_files(&self) -> Result<Contents, Failure> {
        let wrong = |key: &str, table: &str, why: String| {
            Failure::usage(format!("`{key}` in [authentication.{table}]: {why}"))
        };
        let mut contents = Contents::unread();
        if let Some(table) = &self.certificates {
            contents.client_ca =
                read_truststore(&table.ca).map_err(|why| wrong("ca", "certificates", why))?;
        }
        if let Some(table) = &self.plain {
            contents.plain_entry =
                read_plain_users(&table.users).map_err(|why| wrong("users", "plain", why))?;
        }
        if let Some(path) = self.oauth.as_ref().and_then(|table| table.ca.as_deref()) {
            contents.issuer_ca = Some(read_truststore(path).map_err(|why| wrong("ca", "oauth", why))?);
        }
        Ok(contents)
    }

    pub fn is_empty(&self) -> bool {
        self.certificates.is_none() && self.plain.is_none() && self.oauth.is_none()
    }

    /// The keys for PLAIN and OAuth at these listeners. They replace the mechanisms in a broker's `other` keys.
    pub fn sasl_keys(
        &self,
        contents: &Contents,
        other: &Properties,
        listeners: &[&str],
    ) -> Option<Properties> {
        let (mut keys, mut entries) = (Properties::new(), Vec::new());
        if self.plain.is_some() {
            entries.push((Mechanism::Plain, contents.plain_entry.clone()));
        }
        if let Some(oauth) = &self.oauth {
            let values = [
                Some(&oauth.jwks_url),
                oauth.issuer.as_ref(),
                oauth.audience.as_ref(),
                oauth.subject_claim.as_ref(),
            ];
            let given = OAUTH_KEYS.into_iter().zip(values);
            keys.overlay(given.filter_map(|((_, key), value)| Some((key, value?))).collect());
            let options = contents.issuer_ca.as_deref().map(|ca| ("ssl.truststore.certificates", ca));
            entries.push((Mechanism::OAuthBearer, Jaas::write(Jaas::OAUTH, options.into_iter())));
        }
        let mut mechanisms = Vec::from_iter(split_list(other.get(MECHANISMS).unwrap_or_default()));
        for (mechanism, entry) in &entries {
            let name = mechanism.name();
            if !mechanisms.contains(&name) {
                mechanisms.push(name);
            }
            for listener in listeners {
                keys.set(format!("listener.name.{listener}.{}.sasl.jaas.config", name.to_lowercase()), entry);
            }
        }
        keys.set(MECHANISMS, mechanisms.join(","));
        (!entries.is_empty()).then_some(keys)
    }

    /// The tables and the key of the standby's file that give this key of a broker.
    pub fn place_of(&self, key: &str) -> Option<[&'static str; 3]> {
        if self.certificates.is_some() && key.strip_prefix(OF_CERTIFICATE_LISTENER) == Some(MAPPING_RULES) {
            return Some(["authentication", "certificates", "mapping_rules"]);
        }
        let (name, _) = OAUTH_KEYS.into_iter().find(|(_, own)| self.oauth.is_some() && key.ends_with(own))?;
        Some(["authentication", "oauth", name])
    }
}

/// Keeps only the users. The entry at Kafka often has the password of Kafka's own brokers too.
fn read_plain_users(path: &Path) -> Result<String, String> {
    let text = properties_file::read_text(path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let module = Jaas::module_of(Mechanism::Plain);
    // The entry may come from a properties file, in which a backslash joins two lines.
    let entry = Jaas::parse(&text.replace("\\\n", "\n")).ok();
    let entry = entry.filter(|entry| entry.module() == module && entry.users().next().is_some()).ok_or_else(
        || {
            format!(
                "{} must hold one entry such as: {module} required user_NAME=\"PASSWORD\";",
                path.display()
            )
        },
    )?;
    if entry.users().any(|(user, password)| require_decoded(&format!("{user}{password}"), 1).is_err()) {
        // Only the whole text tells a line.
        require_decoded(&text, 1).map_err(|why| format!("{}: {why}", path.display()))?;
    }
    if entry.users().any(|(_, password)| password.contains("${")) {
        return Err(format!(
            "a broker does not replace ${{...}}. Write the passwords into {}",
            path.display()
        ));
    }
    Ok(Jaas::write(module, entry.options().filter(|(name, _)| name.starts_with("user_"))))
}
