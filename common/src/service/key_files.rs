//! For a daemon's `--check`: the files with keys, certificates and accounts.

use super::Logins;
use crate::config::{ConfigError, ListenerEndpoint, Properties, SecurityConfig};
use crate::network::Entrances;
use crate::process::telemetry::Metrics;
use crate::security::sealing;

/// Reads the files as a start does, and keeps nothing.
pub fn check_key_files(
    properties: &Properties,
    listeners: &[ListenerEndpoint],
    security: &SecurityConfig,
) -> Result<(), ConfigError> {
    sealing::load(properties)?;
    Logins::load(security, &Metrics::new())?;
    Entrances::load(listeners, security).map(drop)
}
