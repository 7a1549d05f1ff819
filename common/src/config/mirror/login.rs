//! PURE: the identity with which a mirror authenticates at its source. It gives the principal for advice about ACLs,
//! and tells whether two configurations send the same secrets to the same addresses. The secrets must be open.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::{BOOTSTRAP_SERVERS, MIRROR_CONFIGS, client_properties};
use crate::config::Properties;
use crate::security::sasl::Jaas;
use crate::security::tls::Certificate;

const JAAS: &str = "sasl.jaas.config";
/// Stands for a name that an issuer of tokens chooses.
pub const UNKNOWN_USER: &str = "NAME_AT_THE_SOURCE";

/// Has no `Debug`, because it holds secrets.
pub struct Login(Properties);

impl Login {
    pub fn of(values: &BTreeMap<String, String>) -> Login {
        Login(client_properties(values))
    }

    fn protocol(&self) -> &str {
        self.0.get("security.protocol").unwrap_or_default().trim()
    }

    pub fn is_secured(&self) -> bool {
        self.protocol() != "PLAINTEXT"
    }

    /// As a source without mapping rules calls the mirror.
    pub fn principal(&self) -> String {
        let subject = |chain: &str| {
            Some(Certificate::parse(&CertificateDer::from_pem_slice(chain.as_bytes()).ok()?)?.subject)
        };
        let name = match self.protocol() {
            "PLAINTEXT" => None,
            "SSL" => self.0.get("ssl.keystore.certificate.chain").and_then(subject),
            _ => Some(self.sasl_user().unwrap_or_else(|| UNKNOWN_USER.to_owned())),
        };
        format!("User:{}", name.as_deref().unwrap_or("ANONYMOUS"))
    }

    /// `None`: an issuer chooses the name.
    fn sasl_user(&self) -> Option<String> {
        let jaas = Jaas::parse(self.0.get(JAAS)?).ok()?;
        let name = match jaas.module() {
            Jaas::KERBEROS => jaas.text("principal")?.split(['/', '@']).next(),
            _ => jaas.text("username").filter(|_| jaas.has_password()),
        };
        name.map(str::to_owned)
    }

    /// Whether both logins show the same secrets to the same addresses. A password that the protocol does not use is
    /// not compared: no source would stop a client that guesses such a password.
    pub fn is_same(&self, other: &Login) -> bool {
        let counts = |key: &&str| match key.split('.').next() {
            Some("sasl") => self.protocol().starts_with("SASL_"),
            Some("ssl") => self.protocol().ends_with("SSL"),
            first => first == Some("security") || *key == BOOTSTRAP_SERVERS,
        };
        // The addresses come first, so the time of a comparison tells another source nothing about a secret.
        MIRROR_CONFIGS
            .iter()
            .map(|def| def.name)
            .filter(counts)
            .all(|key| self.0.get(key) == other.0.get(key))
    }
}
