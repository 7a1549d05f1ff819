//! `--command-config`: a client properties file with Kafka's names.

use std::fmt::Display;
use std::path::Path;

use common::client::Security;
use common::process::properties_file;

use crate::failure::Failure;

/// Without a file the command speaks PLAINTEXT.
pub fn security(path: Option<&Path>) -> Result<Security, Failure> {
    let Some(path) = path else { return Ok(Security::default()) };
    let usage = |error: &dyn Display| Failure::usage(format!("--command-config: {error}"));
    let properties = properties_file::load(path).map_err(|error| usage(&error))?;
    require_protocol(properties.keys()).map_err(|error| usage(&error))?;
    Security::of_client(&properties).map_err(|error| usage(&error))
}

/// Kafka's default is PLAINTEXT. With that default, a forgotten line would send secrets and records in clear.
pub fn require_protocol<'a>(keys: impl Iterator<Item = &'a str>) -> Result<(), &'static str> {
    const SIGNS: [&str; 4] = ["ssl.keystore.", "ssl.truststore.", "sasl.mechanism", "security."];
    let signs: Vec<&str> = keys.filter(|key| SIGNS.iter().any(|sign| key.starts_with(sign))).collect();
    if signs.is_empty() || signs.contains(&"security.protocol") {
        return Ok(());
    }
    Err("the file has security keys, but no security.protocol. \
         Set that key to SSL, SASL_SSL, SASL_PLAINTEXT or PLAINTEXT")
}
