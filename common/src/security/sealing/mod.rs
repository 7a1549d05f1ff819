//! Secrets at rest (ADR 30). The active controller seals a secret before the secret enters the metadata log. A node
//! opens the secret in memory when the node needs it.

mod key_file;
mod keys;
mod stored;

pub use key_file::{
    KEYS_FILE, KEYS_VARIABLE, KeyFileError, add_key, load, new_key, new_salt, promote_key, read_file,
    remove_key,
};
pub use keys::{KeyId, KeysError, MasterKeys, OpenError, Place, Salt, SealError, Sealing};
pub use stored::{ConfigOpenError, sealings, sealings_of_users};

#[cfg(test)]
mod tests;
