//! Rewrites `sasl.jaas.config` of a client's file so that a mirror can store it. A mirror's configuration must not name
//! a file, so the token server's TLS stores become inline PEM, and other paths are dropped.

use crate::config::security::issued::GSSAPI;
use crate::config::{ConfigError, Properties};
use crate::security::sasl::Jaas;
use crate::security::tls::inline_stores;

const JAAS: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";

/// Reads the stores of the token server. Leaves out the keytab, because a broker takes its own.
pub fn portable_login(properties: &mut Properties) -> Result<(), ConfigError> {
    let jaas = properties.get(JAAS).and_then(|text| Jaas::parse(text).ok());
    if let Some(jaas) = jaas.filter(|jaas| !jaas.has_password()) {
        if jaas.module() == Jaas::KERBEROS && properties.get(MECHANISM).is_none() {
            properties.set(MECHANISM, GSSAPI);
        }
        let tls = inline_stores(jaas.tls_options())?;
        let others =
            jaas.options().filter(|(name, _)| !name.starts_with("ssl.") && !Jaas::names_a_file(name));
        properties.set(JAAS, Jaas::write(jaas.module(), others.chain(tls.iter())));
    }
    Ok(())
}
