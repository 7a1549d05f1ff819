//! For `kagami-broker --check`: makes each kind of call that the tier makes, with objects outside the folders of
//! clusters.

use bytes::Bytes;
use common::config::remote_store::{Encryption, PutHeaders, StoreKind};
use thiserror::Error;
use uuid::Uuid;

use super::{Call, Listing, Store, StoreError};
use crate::paths::PROBES;

const CONTENT: &[u8] = b"kagami-broker --check wrote this object. You can delete it.\n";
/// In the order of a listing.
const NAMES: [&str; 3] = ["a", "b", "c/d"];
/// A store may send empty pages, but not for ever.
const MOST_PAGES: usize = 100;

#[derive(Debug, Error)]
#[error("{place} is not usable: {}", joined(.problems))]
pub struct Unusable {
    place: String,
    problems: Vec<StoreError>,
}

fn joined(problems: &[StoreError]) -> String {
    Vec::from_iter(problems.iter().map(ToString::to_string)).join(". Also, ")
}

impl Unusable {
    /// The machine's identity is no part of the broker's config.
    pub fn is_passing(&self) -> bool {
        self.problems.iter().all(|it| it.is_passing() || matches!(it, StoreError::NoIdentity { .. }))
    }
}

/// Names each missing permission and key. Any other problem ends the check, because later calls would only repeat it.
pub async fn check(store: &Store) -> Result<(), Unusable> {
    let folder = format!("{PROBES}{}/", Uuid::new_v4());
    // The probes hold no secret, and must not decide whether an empty store is encrypted.
    let raw = store.raw();
    let mut check = Check {
        store: &raw,
        keys: NAMES.map(|name| format!("{folder}{name}")),
        folder,
        problems: Vec::new(),
    };
    check.run().await;
    if check.problems.is_empty() {
        check.note(store.check_key().await);
    }
    if check.problems.is_empty() {
        return Ok(());
    }
    let config = store.config();
    let place = match config.url.kind {
        StoreKind::Directory => config.url.to_string(),
        _ => format!("{} at {}", config.url, config.endpoint.url),
    };
    Err(Unusable { place, problems: check.problems })
}

struct Check<'a> {
    store: &'a Store,
    folder: String,
    keys: [String; 3],
    problems: Vec<StoreError>,
}

fn require(is_right: bool, otherwise: &str) -> Result<(), StoreError> {
    is_right.then_some(()).ok_or_else(|| StoreError::Unexpected(otherwise.to_owned()))
}

impl Check<'_> {
    async fn run(&mut self) {
        let headers = self.accepted_headers().await;
        if headers.is_none() && !self.goes_on() {
            return;
        }
        let mut is_written = false;
        if let Some(headers) = headers {
            is_written = self.note(self.write(&headers).await);
        }
        if is_written {
            self.note(self.read().await);
        }
        if self.goes_on() {
            self.note(self.list(is_written).await);
        }
        // Each sweep deletes a key that has no object.
        let deleted = self.store.delete(&[&[format!("{}none", self.folder)], &self.keys[..]].concat()).await;
        if self.goes_on() {
            self.note(deleted);
        }
        if self.problems.is_empty() {
            self.note(self.read_deleted().await);
        }
    }

    /// Whether the step has worked.
    fn note(&mut self, outcome: Result<(), StoreError>) -> bool {
        outcome.map_err(|problem| self.problems.push(problem)).is_ok()
    }

    fn goes_on(&self) -> bool {
        use StoreError::{AzurePermission, KmsKey, NeedsChecksum, NeedsEncryption, Permission};
        let is_of_one_call = |problem: &StoreError| {
            matches!(
                problem,
                Permission { .. } | AzurePermission { .. } | KmsKey(_) | NeedsChecksum | NeedsEncryption(_)
            )
        };
        self.problems.iter().all(is_of_one_call)
    }

    /// A policy does not say which header it misses, so the check tries each one. `None`: nothing is written.
    async fn accepted_headers(&mut self) -> Option<PutHeaders> {
        let mut headers = self.store.config().put_headers.clone();
        let Err(refusal) = self.first_put(&mut headers).await else { return Some(headers) };
        if matches!(refusal, StoreError::Permission { .. }) && headers.encryption.is_none() {
            for encryption in Encryption::ALL {
                headers.encryption = Some(encryption);
                if self.first_put(&mut headers).await.is_ok() {
                    self.problems.push(StoreError::NeedsEncryption(encryption));
                    return Some(headers);
                }
            }
        }
        self.problems.push(refusal);
        None
    }

    async fn first_put(&mut self, headers: &mut PutHeaders) -> Result<(), StoreError> {
        loop {
            match self.store.put_with(headers, &self.keys[0], Bytes::from_static(&CONTENT[..9])).await {
                Err(StoreError::NeedsChecksum) if !headers.has_checksum => {
                    self.problems.push(StoreError::NeedsChecksum);
                    headers.has_checksum = true;
                }
                outcome => return outcome,
            }
        }
    }

    /// It replaces the first object, as an adoption replaces `owner`.
    async fn write(&self, headers: &PutHeaders) -> Result<(), StoreError> {
        for key in &self.keys {
            self.store.put_with(headers, key, Bytes::from_static(CONTENT)).await?;
        }
        Ok(())
    }

    async fn read(&self) -> Result<(), StoreError> {
        let whole = self.store.get(&self.keys[0], CONTENT.len()).await?;
        let part = self.store.get_range(&self.keys[0], 3..9).await?;
        require(whole == CONTENT && part == CONTENT[3..9], "it returns other bytes than it got")
    }

    async fn list(&self, is_written: bool) -> Result<(), StoreError> {
        let later = entries(self.store.list(&self.folder).after(&self.keys[0]).in_pages_of(1)).await?;
        if !is_written {
            return Ok(());
        }
        require(later == self.keys[1..], "its listing differs from the objects that it has just stored")?;
        let shallow = entries(self.store.list(&self.folder).shallow()).await?;
        let expected = ["a", "b", "c/"].map(|name| format!("{}{name}", self.folder));
        require(shallow == expected, "its listing with a delimiter differs from the folders that it has")
    }

    /// The broker must be able to tell a lost object from a refused one.
    async fn read_deleted(&self) -> Result<(), StoreError> {
        match self.store.get(&self.keys[0], CONTENT.len()).await {
            Err(StoreError::Missing(_)) => Ok(()),
            // Amazon tells that an object is missing only to those who may list it.
            Err(StoreError::Permission { said, .. }) => {
                Err(StoreError::Permission { call: Call::List, said })
            }
            Err(other) => Err(other),
            Ok(_) => {
                Err(StoreError::Unexpected("it still has an object that it has just deleted".to_owned()))
            }
        }
    }
}

async fn entries(mut listing: Listing) -> Result<Vec<String>, StoreError> {
    let mut entries = Vec::new();
    for _ in 0..MOST_PAGES {
        let Some(page) = listing.next_page().await? else { return Ok(entries) };
        entries.extend(page.objects.into_iter().map(|object| object.key).chain(page.folders));
    }
    Err(StoreError::Unexpected("its listing does not end".to_owned()))
}
