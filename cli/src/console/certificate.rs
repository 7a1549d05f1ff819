//! Loads the console's TLS certificate, and reloads it from its files, so that a renewal needs no restart.

use std::path::Path;
use std::time::Duration;

use cli_support::failure::Failure;
use common::config::Properties;
use common::process::concurrent::spawn_blocking;
use common::security::Settings;
use common::security::tls::{TlsContext, TlsSettings};
use tokio::time::sleep;

use super::read;

const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

pub fn load(certificate: &Path, key: &Path) -> Result<TlsContext, Failure> {
    // No ACL names the console's certificate, so a new one may have other names.
    let mut properties = Properties::from_iter([
        ("ssl.keystore.type", "PEM"),
        ("ssl.allow.dn.changes", "true"),
        ("ssl.allow.san.changes", "true"),
    ]);
    if certificate == key {
        properties.set("ssl.keystore.location", key.to_string_lossy());
    } else if certificate.is_file() && key.is_file() {
        properties.set("ssl.keystore.location", certificate.to_string_lossy());
        properties.set("ssl.keystore.key.location", key.to_string_lossy());
    } else {
        // A pipe can be read only once.
        properties.set("ssl.keystore.certificate.chain", read(certificate)?);
        properties.set("ssl.keystore.key", read(key)?);
    }
    let context = TlsSettings::read(&Settings::bare(&properties)).and_then(TlsContext::server);
    context.map_err(|error| Failure::usage(format!("--certificate and --key: {error}")))
}

/// Never ends.
pub async fn follow_files(tls: Option<TlsContext>) {
    let Some(tls) = tls else { return std::future::pending().await };
    let mut told = None;
    loop {
        sleep(RELOAD_INTERVAL).await;
        let tls = tls.clone();
        let Ok(reloaded) = spawn_blocking(move || tls.reload()).await else { continue };
        let trouble = reloaded.err().map(|error| error.to_string());
        if let Some(why) = trouble.as_ref().filter(|_| trouble != told) {
            eprintln!("warning: the console keeps its old certificate. Check --certificate and --key: {why}");
        }
        told = trouble;
    }
}
