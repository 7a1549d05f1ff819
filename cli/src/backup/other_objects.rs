//! The part of `backup check --read-data` that only an encrypted store allows. There each object proves itself, so the
//! check also reads those that the newest point does not need: earlier points, their records, and the owner objects.

use std::time::Duration;

use broker_tier::paths::{CLAIM, Place, owner_folder, place_of};
use broker_tier::points::rebuild::FoundPoint;
use broker_tier::points::{Needed, needs_of};
use broker_tier::store::{Entry, Store, StoreError};
use futures::{StreamExt, TryStreamExt, stream};

const AT_ONCE: usize = 8;
const PIECE_BYTES: u64 = 4 << 20;

/// The keys of the damaged ones. `throttle` is in bytes a second.
pub(super) async fn damaged(
    store: &Store,
    newest: &FoundPoint,
    throttle: Option<u64>,
) -> Result<Vec<String>, StoreError> {
    let mut verified = Needed::default();
    verified.add(needs_of(&newest.snapshot));
    let mut damaged = Vec::from_iter(key_if_damaged(store, CLAIM, 0).await?);
    for owner in newest.other_owners.iter().chain([&newest.name.owner]) {
        let is_other = |entry: &&Entry| !matches!(place_of(owner, &entry.key), Some(Place::Log(run, name)) if verified.touches(&run, name.offsets()));
        let read = async |entry: &Entry| {
            if let Some(rate) = throttle {
                let share = rate as f64 / AT_ONCE as f64;
                tokio::time::sleep(Duration::from_secs_f64(entry.size_bytes as f64 / share)).await;
            }
            key_if_damaged(store, &entry.key, entry.size_bytes).await
        };
        let mut listing = store.list(&owner_folder(owner));
        while let Some(page) = listing.next_page().await? {
            let reads = Vec::from_iter(page.objects.iter().filter(is_other).map(|it| Box::pin(read(it))));
            let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
            damaged.extend(found.into_iter().flatten());
        }
    }
    Ok(damaged)
}

async fn key_if_damaged(store: &Store, key: &str, size_bytes: u64) -> Result<Option<String>, StoreError> {
    let read = async {
        // Some small objects are replaced all the time, so their listed size may be out of date.
        if size_bytes < PIECE_BYTES {
            return store.get(key, 2 * PIECE_BYTES as usize).await.map(drop);
        }
        for start in (0..size_bytes).step_by(PIECE_BYTES as usize) {
            store.get_range(key, start..size_bytes.min(start + PIECE_BYTES)).await?;
        }
        Ok(())
    };
    match read.await {
        // A sweep can have deleted it since the listing.
        Ok(()) | Err(StoreError::Missing(_)) => Ok(None),
        Err(StoreError::Damaged { .. } | StoreError::TooShort(_)) => Ok(Some(key.to_owned())),
        Err(error) => Err(error),
    }
}
