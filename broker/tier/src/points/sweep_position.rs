//! The key behind which the next sweep lists. The object `sweep` holds it, so that it outlasts restarts. It never decides
//! what may be deleted, so a wrong key only changes the order of the work.

use bytes::Bytes;
use common::metadata::tier::Owner;
use tracing::warn;

use crate::paths::{owner_folder, place_of};
use crate::store::{Store, StoreError};

/// S3 allows no longer key.
const MOST_BYTES: usize = 1_024;

#[derive(Default)]
pub(super) struct SweepPosition(Option<String>);

fn object_key(owner: &Owner) -> String {
    format!("{}sweep", owner_folder(owner))
}

impl SweepPosition {
    /// `None`: the listing begins with the first of the folders.
    pub async fn load(
        &mut self,
        store: &Store,
        owner: &Owner,
        folders: &[Owner],
    ) -> Result<Option<String>, StoreError> {
        if self.0.is_none() {
            let stored = match store.get(&object_key(owner), MOST_BYTES).await {
                Err(error) if error.is_passing() => return Err(error),
                other => other.ok().and_then(|bytes| String::from_utf8(bytes.to_vec()).ok()),
            };
            self.0 = stored.filter(|key| folders.iter().any(|folder| place_of(folder, key).is_some()));
        }
        Ok(self.0.clone())
    }

    /// A full bucket refuses the object, and needs the sweep all the more. So that is no error.
    pub async fn save(&mut self, store: &Store, owner: &Owner, key: String) {
        self.0 = Some(key.clone());
        if let Err(error) = store.put(&object_key(owner), vec![Bytes::from(key)]).await {
            warn!(%error, "cannot save the position of the sweep, so a restart would repeat some listings");
        }
    }

    pub async fn clear(&mut self, store: &Store, owner: &Owner) -> Result<(), StoreError> {
        if self.0.take().is_some() {
            store.delete(&[object_key(owner)]).await?;
        }
        Ok(())
    }
}
