//! PURE: the table `[listeners]`: further listeners for applications that use no TLS or no credentials (ADR 185).
//!
//! Each has the name of its protocol. The controllers get none of them.

use common::config::security::acl::ANONYMOUS_ADMIN;
use common::config::{Properties, SecurityProtocol};
use serde::Deserialize;

/// The order gives the ports.
pub const PROTOCOLS: [SecurityProtocol; 3] =
    [SecurityProtocol::SaslPlaintext, SecurityProtocol::Plaintext, SecurityProtocol::Ssl];
pub const FIRST_PORT: u16 = 9082;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "the table [listeners]")]
pub struct Listeners {
    sasl_plaintext: bool,
    plaintext: bool,
    /// TLS without a client certificate.
    ssl: bool,
}

impl Listeners {
    /// In the order of [`PROTOCOLS`].
    pub fn chosen(&self) -> [bool; 3] {
        [self.sasl_plaintext, self.plaintext, self.ssl]
    }

    pub fn accepts_anonymous(&self) -> bool {
        self.plaintext || self.ssl
    }

    /// The listeners at which clients use SASL, in small letters.
    pub fn with_sasl(&self) -> &'static [&'static str] {
        if self.sasl_plaintext { &["clients", "sasl_plaintext"] } else { &["clients"] }
    }

    /// What a broker needs beside the addresses. These keys win over `[broker]`.
    pub fn keys(&self) -> Properties {
        let keys = [
            self.accepts_anonymous().then_some((ANONYMOUS_ADMIN, "false")),
            // The listener would otherwise accept the certificates of the nodes.
            self.ssl.then_some(("listener.name.ssl.ssl.client.auth", "none")),
        ];
        keys.into_iter().flatten().collect()
    }
}
