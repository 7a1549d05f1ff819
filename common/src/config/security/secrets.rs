//! The key that names the file of master keys, with which a node encrypts and decrypts the secrets in the metadata log.

use crate::config::definition::{ConfigDef, ValueType};
use crate::security::sealing::KEYS_FILE;

pub(super) const KEYS: &[ConfigDef] = &[ConfigDef::new(
    KEYS_FILE,
    ValueType::String,
    None,
    "File of the master keys that seal secrets in the metadata log. The first key seals, and all keys open.",
)];
