//! PURE: a text that no log line and no error may show.

use std::fmt;

use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// A password, a token or a private key. Only [`Secret::expose`] gives the text. A drop zeroes the memory.
#[derive(Clone, Default)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(Zeroizing::new(text.into()))
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Secret {
        Secret::new(text)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Secret {
        Secret::new(text)
    }
}

/// The time of a comparison tells whether the lengths are equal, and nothing else.
impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        self.0.as_bytes().ct_eq(other.0.as_bytes()).into()
    }
}

impl Eq for Secret {}

/// A struct that holds a secret can derive `Debug` safely.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// How the keys of secret values end.
pub const SECRET_ENDINGS: &[&str] = &[
    ".password",
    ".passphrase",
    ".secret",
    ".secret.key",
    ".secret.access.key",
    "sasl.jaas.config",
    "ssl.keystore.key",
    "ssl.key.pem",
];

/// Whether the value of a config is secret. The key may have any prefix. Certificates are public.
pub fn is_secret_key(key: &str) -> bool {
    SECRET_ENDINGS.iter().any(|end| key.ends_with(end))
}
