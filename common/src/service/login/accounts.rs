//! Where a listener finds its users: in the node's file, in the metadata, and at a token issuer.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;

use super::key_server::KeyServer;
use crate::config::ConfigError;
use crate::config::security::sasl::{KeySource, Tokens};
use crate::metadata::MetadataImage;
use crate::security::MasterKeys;
use crate::security::sasl::{
    Accounts, Identity, KeySet, PlainUsers, ScramHash, ScramKeys, Stretch, TokenError,
};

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
        let opened = self.master_keys.open_scram_keys(self.image, hash, user);
        opened.inspect_err(|reason| tracing::error!(user, %reason, "SCRAM keys cannot be opened")).ok()?
    }

    fn bearer(&self, token: &str) -> Result<Identity, TokenError> {
        let issuer = self.issuer.ok_or(TokenError::Signature)?;
        let identity = issuer.config.rules.check(token, &issuer.keys.load(), self.now_ms)?;
        if issuer.config.reserved.contains(&identity.user) { Err(TokenError::Reserved) } else { Ok(identity) }
    }
}

#[derive(Debug)]
pub(super) struct Issuer {
    config: Tokens,
    keys: Arc<ArcSwap<KeySet>>,
    origin: Origin,
}

#[derive(Debug)]
enum Origin {
    /// The lock is held during a read, so that no login uses keys that are out of date.
    File {
        path: PathBuf,
        last_read: tokio::sync::Mutex<Instant>,
    },
    Server(KeyServer),
}

impl Issuer {
    pub fn load(config: &Tokens) -> Result<Issuer, ConfigError> {
        let keys = Arc::<ArcSwap<KeySet>>::default();
        let origin = match &config.key_set {
            KeySource::Server { endpoint, refresh } => {
                Origin::Server(KeyServer::follow(endpoint, *refresh, keys.clone())?)
            }
            KeySource::Path(path) => {
                let unusable =
                    |why: String| ConfigError::invalid(&config.named_by, &path.to_string_lossy(), why);
                keys.store(Arc::new(read(path).map_err(unusable)?));
                if keys.load().is_empty() {
                    return Err(unusable(
                        "the file holds no signing key of type RSA, P-256, P-384 or Ed25519".into(),
                    ));
                }
                Origin::File { path: path.clone(), last_read: Instant::now().into() }
            }
        };
        Ok(Issuer { config: config.clone(), keys, origin })
    }

    pub fn has_no_keys(&self) -> bool {
        self.keys.load().is_empty()
    }

    /// Before the check of a token. False: the token's key is unknown, and the issuer cannot be asked.
    pub async fn refresh(&self, token: Option<&str>) -> bool {
        match &self.origin {
            Origin::Server(server) => {
                let is_unknown = token.is_some_and(|token| self.keys.load().lacks_key_of(token));
                !is_unknown || server.ask_again().await
            }
            Origin::File { path, last_read } => {
                self.read_again(path.clone(), &mut *last_read.lock().await).await;
                true
            }
        }
    }

    /// If the file cannot be read, the old keys stay: a tool may be writing the file at this moment.
    async fn read_again(&self, path: PathBuf, last_read: &mut Instant) {
        if last_read.elapsed() < READ_INTERVAL {
            return;
        }
        let reading = tokio::task::spawn_blocking(move || read(&path));
        match reading.await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(keys) => self.keys.store(Arc::new(keys)),
            Err(reason) => tracing::warn!(
                key = self.config.named_by,
                reason,
                "the old keys of the token issuer stay in use"
            ),
        }
        *last_read = Instant::now();
    }
}

fn read(path: &Path) -> Result<KeySet, String> {
    let mut json = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_KEY_SET_BYTES).read_to_end(&mut json))
        .map_err(|error| error.to_string())?;
    KeySet::parse(&json).map_err(|error| error.to_string())
}
