//! For `kagami-broker --check`: tries each call that the tier needs, with an object outside the folders of clusters.

use bytes::Bytes;
use thiserror::Error;
use uuid::Uuid;

use super::{Store, StoreError};
use crate::tier::paths::PROBES;

const CONTENT: &[u8] = b"kagami-broker --check wrote this object. You can delete it.\n";

#[derive(Debug, Error)]
#[error("{url} at {server} is not usable: {}", joined(.problems))]
pub struct Unusable {
    url: String,
    server: String,
    problems: Vec<StoreError>,
}

fn joined(problems: &[StoreError]) -> String {
    Vec::from_iter(problems.iter().map(ToString::to_string)).join(". Also, ")
}

impl Unusable {
    pub fn is_passing(&self) -> bool {
        self.problems.iter().all(StoreError::is_passing)
    }
}

/// Names each missing permission. Any other problem ends the check, because the later calls would only repeat it.
pub async fn check(store: &Store) -> Result<(), Unusable> {
    let (key, mut problems) = (format!("{PROBES}{}", Uuid::new_v4()), Vec::new());
    let unusable = |problems: Vec<StoreError>| {
        let config = store.config();
        Unusable { url: config.url.to_string(), server: config.endpoint.url.to_string(), problems }
    };
    let only_permissions = |problems: &[StoreError]| {
        problems.iter().all(|problem| matches!(problem, StoreError::Permission { .. }))
    };
    problems.extend(store.put(&key, vec![Bytes::from_static(CONTENT)]).await.err());
    if !only_permissions(&problems) {
        return Err(unusable(problems));
    }
    let is_written = problems.is_empty();
    if is_written {
        problems.extend(read(store, &key).await.err());
    }
    if only_permissions(&problems) {
        problems.extend(list(store, &key, is_written).await.err());
    }
    let deleted = store.delete(&[key]).await;
    if only_permissions(&problems) {
        problems.extend(deleted.err());
    }
    if problems.is_empty() { Ok(()) } else { Err(unusable(problems)) }
}

async fn read(store: &Store, key: &str) -> Result<(), StoreError> {
    let is_right = store.get_range(key, 3..9).await? == CONTENT[3..9];
    is_right
        .then_some(())
        .ok_or_else(|| StoreError::Unexpected("it returns other bytes than it got".to_owned()))
}

async fn list(store: &Store, key: &str, is_written: bool) -> Result<(), StoreError> {
    let mut listing = store.list(PROBES).after(&key[..key.len() - 1]);
    while let Some(page) = listing.next_page().await? {
        if !is_written || page.objects.iter().any(|object| object.key == key) {
            return Ok(());
        }
    }
    Err(StoreError::Unexpected("its listing lacks an object that it has just stored".to_owned()))
}
