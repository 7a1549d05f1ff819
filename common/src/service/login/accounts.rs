//! Where a listener finds its users: in the node's file, in the metadata, and in the key file of a token issuer.

use std::fs::File;
use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use crate::config::ConfigError;
use crate::config::security::sasl::Tokens;
use crate::metadata::MetadataImage;
use crate::security::MasterKeys;
use crate::security::sasl::{
    Accounts, Identity, KeySet, PlainUsers, ScramHash, ScramKeys, Stretch, TokenError,
};
use crate::security::sealing::Place;

/// Logins cannot make the node read the key file more often.
const READ_INTERVAL: Duration = Duration::from_secs(1);
const MAX_KEY_SET_BYTES: u64 = 1 << 20;

pub(super) struct AccountsNow<'a> {
    pub plain_users: &'a PlainUsers,
    pub image: &'a MetadataImage,
    pub master_keys: &'a MasterKeys,
    pub issuer: Option<&'a Issuer>,
    pub now_ms: i64,
}

impl Accounts for AccountsNow<'_> {
    fn plain_users(&self) -> &PlainUsers {
        self.plain_users
    }

    fn scram_stretch(&self, hash: ScramHash, user: &str) -> Stretch {
        self.image.scram.stretch(hash, user)
    }

    fn scram_keys(&self, hash: ScramHash, user: &str) -> Option<ScramKeys> {
        let place = Place::scram(self.image.cluster_id.as_deref()?, user, hash.mechanism().name());
        let opened = self.master_keys.open(place, &self.image.scram.get(hash, user)?.keys);
        let text = opened
            .inspect_err(|reason| tracing::error!(user, %reason, "SCRAM keys cannot be opened"))
            .ok()?;
        ScramKeys::new(hash, &Zeroizing::new(BASE64_STANDARD.decode(text.expose()).ok()?))
    }

    fn bearer(&self, token: &str) -> Result<Identity, TokenError> {
        let issuer = self.issuer.ok_or(TokenError::Signature)?;
        issuer.config.rules.check(token, &issuer.keys.load(), self.now_ms)
    }
}

#[derive(Debug)]
pub(super) struct Issuer {
    config: Tokens,
    keys: ArcSwap<KeySet>,
    /// Locked during a read, so that no login uses keys that are out of date.
    last_read: tokio::sync::Mutex<Instant>,
}

impl Issuer {
    pub fn load(config: &Tokens) -> Result<Issuer, ConfigError> {
        let keys = read(config)?;
        if keys.is_empty() {
            return Err(unusable(
                config,
                "the file holds no signing key of type RSA, P-256, P-384 or Ed25519",
            ));
        }
        Ok(Issuer {
            config: config.clone(),
            keys: ArcSwap::from_pointee(keys),
            last_read: Instant::now().into(),
        })
    }

    /// If the file cannot be read, the old keys stay: a tool may be writing the file at this moment.
    pub async fn refresh(&self) {
        let mut last_read = self.last_read.lock().await;
        if last_read.elapsed() < READ_INTERVAL {
            return;
        }
        let config = self.config.clone();
        let reading = tokio::task::spawn_blocking(move || read(&config));
        match reading.await.unwrap_or_else(|error| Err(unusable(&self.config, error))) {
            Ok(keys) => self.keys.store(Arc::new(keys)),
            Err(reason) => tracing::warn!(%reason, "the old keys of the token issuer stay in use"),
        }
        *last_read = Instant::now();
    }
}

fn read(config: &Tokens) -> Result<KeySet, ConfigError> {
    let mut json = Vec::new();
    File::open(&config.key_set)
        .and_then(|file| file.take(MAX_KEY_SET_BYTES).read_to_end(&mut json))
        .map_err(|error| unusable(config, error))?;
    KeySet::parse(&json).map_err(|error| unusable(config, error))
}

fn unusable(config: &Tokens, why: impl ToString) -> ConfigError {
    ConfigError::invalid(&config.named_by, &config.key_set.to_string_lossy(), why.to_string())
}
