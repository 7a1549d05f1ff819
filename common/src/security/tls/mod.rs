//! TLS with Kafka's `ssl.*` keys, for listeners and for clients.
//!
//! [`TlsSettings`] holds the checked values of the keys. [`TlsContext`] reads the stores that these values name, runs
//! handshakes, and changes its certificates while the process runs.

mod certificate;
mod context;
mod der;
mod failure;
mod handshake;
mod inline;
mod jks;
mod loaded;
mod mapping;
mod settings;
mod store;
mod verifier;

pub use certificate::Certificate;
pub use context::TlsContext;
pub use failure::{HandshakeError, is_server_trusted, refusal};
pub use inline::{KEY_FILE, KEYSTORE, TRUSTSTORE, inline_keystore, inline_stores, inline_truststore};
pub use mapping::MappingRules;
pub use settings::{ClientAuth, TlsSettings};
pub use store::{StoreError, read_keystore, read_truststore};

/// The only place that chooses the library of the ciphers.
use rustls::crypto::ring as crypto;

#[cfg(test)]
mod tests;
