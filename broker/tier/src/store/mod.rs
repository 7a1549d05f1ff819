//! The calls of a store, which is a `bucket` at an S3 server or at `azure`, or a `directory`. All behave alike.
//!
//! Each call has a time limit, and is one try unless the store was opened with `Patience`. It runs on the tier's
//! runtime, whoever awaits it, and ends when its future is dropped. Keys are relative to the prefix of the store's URL.
//! With a key file, all objects pass through `encryption`.

mod azure;
mod bucket;
mod check;
mod connection;
mod connector;
mod counters;
mod credentials;
mod deletion;
mod directory;
mod encryption;
mod error;
mod listing;
mod marker;
mod patience;
mod proxy;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::config::ConfigError;
use common::config::remote_store::{PutHeaders, StoreConfig, StoreKind};
use common::pauses::Pauses;
use common::process::runtime::SideRuntime;
use thiserror::Error;
use tokio::runtime::Handle;

use self::bucket::Bucket;
use self::directory::Directory;
use self::encryption::Keys;

pub use check::{Unusable, check};
pub use counters::Counters;
pub use error::{Call, Refusal, Said, StoreError};
pub use listing::{Entry, Listing, Page};
pub use marker::{ENCRYPTION_LEVEL, KeyProblem, MARKER, Marker};
pub use patience::Patience;

pub const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// So many calls run at once, and further ones wait. Slow uploads cannot take the turns of the other calls.
const PUTS_AT_ONCE: usize = 32;
const OTHERS_AT_ONCE: usize = 96;

#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("cannot start threads: {0}")]
    Threads(io::Error),
}

/// Clones share the connections and the runtime. The runtime ends with the last clone.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
    patience: Option<Arc<Patience>>,
    /// It neither encrypts nor asks whether the key fits.
    is_raw: bool,
}

struct Shared {
    config: StoreConfig,
    backend: Backend,
    keys: Keys,
    counters: Arc<Counters>,
    runtime: SideRuntime,
}

enum Backend {
    Bucket(Bucket),
    Directory(Arc<Directory>),
}

impl Store {
    /// Reads the truststore and the key file, and starts the runtime. Connects to nothing.
    pub fn open(config: &StoreConfig) -> Result<Store, OpenError> {
        let keys = Keys::load(config)?;
        let threads = std::thread::available_parallelism().map_or(2, usize::from).clamp(2, 4);
        let runtime = SideRuntime::new("tier", threads).map_err(OpenError::Threads)?;
        let (handle, counters) = (runtime.handle().clone(), Arc::<Counters>::default());
        let backend = match config.url.kind {
            StoreKind::S3 | StoreKind::Azure => {
                Backend::Bucket(Bucket::new(config, handle, counters.clone())?)
            }
            StoreKind::Directory => {
                Backend::Directory(Arc::new(Directory::new(config, handle, counters.clone())))
            }
        };
        Ok(Store {
            shared: Arc::new(Shared { config: config.clone(), backend, keys, counters, runtime }),
            patience: None,
            is_raw: false,
        })
    }

    pub fn open_with(config: &StoreConfig, patience: Option<Patience>) -> Result<Store, OpenError> {
        let store = Store::open(config)?;
        if let (Backend::Bucket(bucket), Some(_)) = (&store.shared.backend, &patience) {
            // A command serves no clients beside its reads, so it gets twice the turns.
            bucket.other_turns.add_permits(OTHERS_AT_ONCE);
        }
        Ok(Store { patience: patience.map(Arc::new), ..store })
    }

    /// For a caller whose call must not arrive late.
    pub fn without_retries(&self) -> Store {
        Store { patience: None, ..self.clone() }
    }

    /// While `has_begun` holds, a directory without a backup is a share that is not mounted, and no empty store.
    pub fn expect_backup_if(&self, has_begun: impl Fn() -> bool + Send + Sync + 'static) {
        if let Backend::Directory(directory) = &self.shared.backend {
            let _ = directory.has_begun.set(Box::new(has_begun));
        }
    }

    pub fn config(&self) -> &StoreConfig {
        &self.shared.config
    }

    /// For all work of the tier, so that a slow store holds up nothing else.
    pub fn runtime(&self) -> &Handle {
        self.shared.runtime.handle()
    }

    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// For a loop of tries. The longest pause is the time-out of a call.
    pub fn pauses(&self) -> Pauses {
        Pauses::between(FIRST_PAUSE, self.shared.config.timeout).with_jitter()
    }

    /// Repeats a call with growing pauses while its error is passing. The caller sets the time limit.
    pub async fn repeated<T, F>(&self, mut call: impl FnMut() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let mut pauses = self.pauses();
        loop {
            match call().await {
                Err(error) if error.is_passing() => {}
                other => return other,
            }
            pauses.wait().await;
        }
    }

    /// The object appears whole or not at all. Without encryption, none of the parts is copied.
    pub async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let parts = self.sealed(key, parts).await?;
        self.patiently(|| self.write(key, parts.clone(), true)).await
    }

    /// In a bucket, one PUT with `If-None-Match: *`. The store's refusal to replace an object is `Exists`, which
    /// after a retry may be about the caller's own object.
    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        let parts = self.sealed(key, vec![bytes]).await?;
        self.patiently(|| self.write(key, parts.clone(), false)).await
    }

    /// With other headers than the configured ones. Only for the probes of `check`, which are never encrypted.
    async fn put_with(&self, headers: &PutHeaders, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        match &self.shared.backend {
            Backend::Bucket(bucket) => self.patiently(|| bucket.put_with(headers, key, bytes.clone())).await,
            Backend::Directory(_) => self.put(key, vec![bytes]).await,
        }
    }

    async fn write(&self, key: &str, parts: Vec<Bytes>, may_replace: bool) -> Result<(), StoreError> {
        match &self.shared.backend {
            Backend::Bucket(bucket) => bucket.write(key, parts, may_replace).await,
            Backend::Directory(directory) => {
                let key = key.to_owned();
                directory.run(Call::Put, move |it| it.write(&key, &parts, may_replace)).await
            }
        }
    }

    /// A missing object is no error. After an error, any of the objects may be gone.
    pub async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        self.key(false).await?;
        self.patiently(|| self.delete_once(keys)).await
    }

    async fn delete_once(&self, keys: &[String]) -> Result<(), StoreError> {
        match &self.shared.backend {
            _ if keys.is_empty() => Ok(()),
            Backend::Bucket(bucket) => bucket.delete(keys).await,
            Backend::Directory(directory) => {
                let keys = keys.to_vec();
                directory.run(Call::Delete, move |it| it.delete(&keys)).await
            }
        }
    }

    /// An object that is longer than `most_bytes` is `Unexpected`.
    pub async fn get(&self, key: &str, most_bytes: usize) -> Result<Bytes, StoreError> {
        match self.key(false).await? {
            Some(cipher) => Box::pin(self.get_sealed(cipher, key, most_bytes)).await,
            None => self.read(key, None, most_bytes).await,
        }
    }

    /// Gives exactly these bytes.
    pub async fn get_range(&self, key: &str, positions: Range<u64>) -> Result<Bytes, StoreError> {
        let length = positions.end.saturating_sub(positions.start);
        if length == 0 {
            return Ok(Bytes::new());
        }
        let bytes = self.get_up_to(key, positions).await?;
        if (bytes.len() as u64) < length {
            return Err(StoreError::TooShort(self.full_name(key)));
        }
        Ok(bytes)
    }

    /// Gives fewer bytes if the object ends earlier.
    pub(crate) async fn get_up_to(&self, key: &str, positions: Range<u64>) -> Result<Bytes, StoreError> {
        match self.key(false).await? {
            Some(cipher) => Box::pin(self.get_sealed_range(cipher, key, positions)).await,
            None => self.read_up_to(key, positions).await,
        }
    }

    fn full_name(&self, key: &str) -> String {
        let url = &self.shared.config.url;
        format!("{}/{}{key}", url.bucket, url.prefix)
    }

    async fn read_up_to(&self, key: &str, positions: Range<u64>) -> Result<Bytes, StoreError> {
        let length = usize::try_from(positions.end.saturating_sub(positions.start)).unwrap_or(usize::MAX);
        self.read(key, Some(positions), length).await
    }

    /// All objects below `folder`, which ends with a slash, in the order of their keys.
    pub fn list(&self, folder: &str) -> Listing {
        Listing::new(self.clone(), folder)
    }

    async fn read(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        most_bytes: usize,
    ) -> Result<Bytes, StoreError> {
        self.patiently(|| self.read_once(key, range.clone(), most_bytes)).await
    }

    async fn read_once(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        most_bytes: usize,
    ) -> Result<Bytes, StoreError> {
        match &self.shared.backend {
            Backend::Bucket(bucket) => bucket.read(key, range, most_bytes).await,
            Backend::Directory(directory) => {
                let key = key.to_owned();
                directory.run(Call::Get, move |it| it.read(&key, range, most_bytes)).await
            }
        }
    }

    async fn patiently<T, F>(&self, mut call: impl FnMut() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let (mut pauses, mut tries, began) = (self.pauses(), 0, Instant::now());
        loop {
            let result = call().await;
            tries += 1;
            if !self.patience.as_ref().is_some_and(|it| it.tries_again(result.as_ref().err(), tries, began)) {
                return result;
            }
            drop(result);
            pauses.wait().await;
        }
    }
}
