//! Secrets at rest (ADR 30). The active controller *seals* (encrypts) a secret before it enters the metadata log, with
//! a *master key* that each node keeps outside its data. A node *opens* (decrypts) it in memory when needed.

mod key_file;
mod keys;
mod stored;
pub mod stream;

pub use key_file::{
    KEYS_FILE, KEYS_VARIABLE, KeyFileError, add_key, load, new_key, new_salt, new_seed, promote_key,
    read_file, remove_key,
};
pub use keys::{KeyId, KeysError, MasterKeys, OpenError, Place, Salt, SealError, Sealing};
pub use stored::{ConfigOpenError, sealings, sealings_of_users};

#[cfg(test)]
mod tests;
