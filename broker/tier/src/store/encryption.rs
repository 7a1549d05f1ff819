//! Encrypts the objects of a store that has a key file (ADR 190). Callers see only plain bytes, positions and sizes.
//!
//! A store with a key makes no call before it knows that the key fits. One without a key behaves as it always has, so
//! whoever begins to use a store calls `check_key`. After a refusal, all its calls are refused too.

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use common::config::ConfigError;
use common::config::remote_store::{KEY_FILE, StoreConfig};
use common::process::concurrent::spawn_blocking;
use common::security::sealing::stream::{self, HEADER_BYTES, ObjectKey, Unopened};
use common::security::sealing::{self, MasterKeys};
use futures::future::{BoxFuture, try_join};

use super::marker::{MARKER, Marker, Sample, choose};
use super::{Page, Store, StoreError};
use crate::paths::{CLAIM, owner_key, points_folder};
use crate::points::folders::{cluster_ids, owners_of};

pub(super) struct Keys {
    given: Vec<ObjectKey>,
    /// The place of the store's key in `given`, or `None` for a plain store. An empty store has not decided yet.
    chosen: OnceLock<Option<usize>>,
    is_marked: AtomicBool,
    /// Each call must first find out whether the key fits.
    is_guarded: AtomicBool,
}

impl Keys {
    pub fn load(config: &StoreConfig) -> Result<Keys, ConfigError> {
        let read = config.key_file.as_deref().map(|path| {
            sealing::read_file(path).map_err(|error| {
                let name = path.to_string_lossy();
                // The user may have given the key in place of its file.
                let is_secret = !path.exists() && MasterKeys::may_be_in(&name);
                ConfigError::invalid(KEY_FILE, if is_secret { "[hidden]" } else { &name }, error.to_string())
            })
        });
        let given = ObjectKey::all_of(&read.transpose()?.unwrap_or_default());
        let is_guarded = AtomicBool::new(!given.is_empty());
        Ok(Keys { given, chosen: OnceLock::new(), is_marked: AtomicBool::new(false), is_guarded })
    }
}

impl Store {
    /// Fails with `StoreError::Key` unless the store is empty, or is encrypted exactly as the config says. It only reads.
    pub async fn check_key(&self) -> Result<(), StoreError> {
        self.choose_key(false).await.map(drop)
    }

    /// A view of the bytes as they are stored.
    pub(super) fn raw(&self) -> Store {
        Store { is_raw: true, ..self.clone() }
    }

    /// `None`: the objects are plain.
    pub(super) async fn key(&self, will_write: bool) -> Result<Option<&ObjectKey>, StoreError> {
        if self.is_raw || !self.shared.keys.is_guarded.load(Relaxed) {
            return Ok(None);
        }
        self.choose_key(will_write).await
    }

    /// The box ends the recursion, because this makes calls of the store itself.
    fn choose_key(&self, will_write: bool) -> BoxFuture<'_, Result<Option<&ObjectKey>, StoreError>> {
        Box::pin(async move {
            let keys = &self.shared.keys;
            let chosen = match keys.chosen.get() {
                Some(chosen) => *chosen,
                None => self.raw().survey().await?,
            };
            let Some(place) = chosen else { return Ok(None) };
            if will_write && !keys.is_marked.load(Relaxed) {
                self.raw().mark(&keys.given[place]).await?;
                keys.chosen.get_or_init(|| chosen);
                keys.is_marked.store(true, Relaxed);
            }
            Ok(Some(&keys.given[place]))
        })
    }

    async fn marker(&self) -> Result<Marker, StoreError> {
        match self.get(MARKER, Marker::MOST_BYTES).await {
            Err(StoreError::Missing(_)) => Ok(Marker::Lost),
            other => other.map(|bytes| Marker::decode(&bytes)),
        }
    }

    async fn survey(&self) -> Result<Option<usize>, StoreError> {
        let (keys, marker, mut sample) = (&self.shared.keys, self.marker().await?, Sample::None);
        if matches!(marker, Marker::Lost | Marker::Damaged) {
            match self.sample_backups(&mut sample).await {
                // A plain store may have archived objects, or folders that this user may not read.
                Err(error) if keys.given.is_empty() && !error.is_passing() => {}
                other => other?,
            }
        }
        let ids = Vec::from_iter(keys.given.iter().map(ObjectKey::id));
        let chosen = choose(&ids, marker, sample).inspect_err(|_| keys.is_guarded.store(true, Relaxed))?;
        if matches!(marker, Marker::Of(_)) {
            keys.is_marked.store(true, Relaxed);
        } else if sample < Sample::Plain {
            return Ok(chosen);
        }
        Ok(*keys.chosen.get_or_init(|| chosen))
    }

    /// Looks at the claim, and at the owner object and the first point of each owner, until one of them decides.
    async fn sample_backups(&self, found: &mut Sample) -> Result<(), StoreError> {
        if self.sample(CLAIM, found).await? {
            return Ok(());
        }
        for cluster_id in cluster_ids(self).await? {
            for owner in owners_of(self, &cluster_id).await? {
                if self.sample(&owner_key(&owner), found).await? {
                    return Ok(());
                }
                let points = self.list(&points_folder(&owner)).next_page().await?.unwrap_or_default();
                if let Some(point) = points.objects.first()
                    && self.sample(&point.key, found).await?
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Whether the object decides. With a key, a plain object does not, because anybody can have put it there.
    async fn sample(&self, name: &str, found: &mut Sample) -> Result<bool, StoreError> {
        let given = &self.shared.keys.given;
        let sample = match self.read_up_to(name, stream::span(&(0..1))).await {
            Ok(beginning) => Sample::of(given, name, &beginning),
            Err(StoreError::Missing(_) | StoreError::TooShort(_)) => Sample::None,
            Err(error) => return Err(error),
        };
        *found = sample.max(*found);
        Ok(matches!(sample, Sample::Opens(_)) || (sample == Sample::Plain && given.is_empty()))
    }

    /// Of two processes that begin with different keys, only one may go on. Some stores have no conditional write, and
    /// a failed one may have taken effect, so only reading the marker tells what has happened.
    async fn mark(&self, key: &ObjectKey) -> Result<(), StoreError> {
        let text = Bytes::from(Marker::encode(key.id()));
        let _ = self.without_retries().create(MARKER, text.clone()).await;
        let mut marker = self.marker().await?;
        if matches!(marker, Marker::Lost | Marker::Damaged) {
            self.put(MARKER, vec![text]).await?;
            marker = self.marker().await?;
        }
        if matches!(marker, Marker::Lost | Marker::Damaged) {
            return Err(StoreError::Unexpected(format!("it does not return the new object {MARKER}")));
        }
        Ok(choose(&[key.id()], marker, Sample::None).map(drop)?)
    }

    /// All tries of a write send the same bytes.
    pub(super) async fn sealed(&self, name: &str, parts: Vec<Bytes>) -> Result<Vec<Bytes>, StoreError> {
        let Some(key) = self.key(true).await? else { return Ok(parts) };
        let (key, owned_name) = (key.clone(), name.to_owned());
        let sealed = spawn_blocking(move || key.seal(&owned_name, &parts, &sealing::new_seed().ok()?)).await;
        let failed = || StoreError::Unavailable(format!("this machine could not encrypt {name}"));
        Ok(vec![sealed.ok().flatten().ok_or_else(failed)?])
    }

    fn damaged(&self, name: &str, Unopened { position }: Unopened) -> StoreError {
        StoreError::Damaged { object: self.full_name(name), position }
    }

    pub(super) async fn get_sealed(
        &self,
        key: &ObjectKey,
        name: &str,
        most_bytes: usize,
    ) -> Result<Bytes, StoreError> {
        let most_bytes = usize::try_from(stream::stored_bytes(most_bytes as u64)).unwrap_or(usize::MAX);
        let stored = self.read(name, None, most_bytes).await?;
        key.open_start(name, stored, &(0..u64::MAX)).map_err(|it| self.damaged(name, it))
    }

    /// No header is cached, because a check must see what the store has now.
    pub(super) async fn get_sealed_range(
        &self,
        key: &ObjectKey,
        name: &str,
        positions: Range<u64>,
    ) -> Result<Bytes, StoreError> {
        let span = stream::span(&positions);
        let read_body = || self.read_up_to(name, span.clone());
        if span.start == 0 {
            return key.open_start(name, read_body().await?, &positions).map_err(|it| self.damaged(name, it));
        }
        let read_header = || self.read_up_to(name, 0..HEADER_BYTES as u64);
        let (header, body) = try_join(read_header(), read_body()).await?;
        if body.is_empty() {
            return Ok(body);
        }
        if let Ok(plain) = key.open(name, &header, body, &positions) {
            return Ok(plain);
        }
        // A repeated upload has another header, and may have arrived between the two requests.
        let header = read_header().await?;
        let opened = key.open(name, &header, read_body().await?, &positions);
        if opened.is_err() && read_header().await? != header {
            return Err(StoreError::Unavailable(format!("{name} was replaced while it was read")));
        }
        opened.map_err(|it| self.damaged(name, it))
    }
}

/// An object with an impossible size looks empty, which counts as lost.
pub(super) fn show_plain(page: &mut Page) {
    page.objects.retain(|entry| entry.key != MARKER);
    for entry in &mut page.objects {
        entry.size_bytes = stream::plain_bytes(entry.size_bytes).unwrap_or(0);
    }
}
