//! A listing of a folder, page by page.

use super::directory::Cursor;
use super::encryption::show_plain;
use super::{Backend, Call, Store, StoreError};

pub(super) const PAGE_ENTRIES: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    /// As a reader sees it, so without what the encryption adds.
    pub size_bytes: u64,
    /// By the store's clock.
    pub modified_ms: i64,
}

/// At most a thousand entries. A page may be empty although more pages follow.
#[derive(Debug, Default)]
pub struct Page {
    pub objects: Vec<Entry>,
    /// Only of a shallow listing. Each key ends with a slash.
    pub folders: Vec<String>,
}

#[derive(Default)]
pub(super) struct Wanted {
    pub folder: String,
    pub after: Option<String>,
    pub is_shallow: bool,
    pub page_entries: Option<usize>,
}

pub struct Listing {
    store: Store,
    wanted: Wanted,
    /// Where a bucket continues.
    token: Option<String>,
    /// Where a directory continues. A call that fails loses it, and the next one begins behind `wanted.after`.
    cursor: Option<Cursor>,
    is_over: bool,
}

impl Listing {
    pub(super) fn new(store: Store, folder: &str) -> Listing {
        let wanted = Wanted { folder: folder.to_owned(), ..Wanted::default() };
        Listing { store, wanted, token: None, cursor: None, is_over: false }
    }

    /// Only the keys that sort behind this one.
    pub fn after(mut self, key: &str) -> Listing {
        self.wanted.after = Some(key.to_owned());
        self
    }

    /// Gives the folders in the folder, and not their objects.
    pub fn shallow(mut self) -> Listing {
        self.wanted.is_shallow = true;
        self
    }

    pub(super) fn in_pages_of(mut self, entries: usize) -> Listing {
        self.wanted.page_entries = Some(entries);
        self
    }

    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// `None` after the last page. After an error, the next call asks for the same page.
    pub async fn next_page(&mut self) -> Result<Option<Page>, StoreError> {
        if self.is_over {
            return Ok(None);
        }
        let is_encrypted = self.store.key(false).await?.is_some();
        let mut page = self.stored_page().await?;
        if is_encrypted {
            show_plain(&mut page);
        }
        Ok(Some(page))
    }

    async fn stored_page(&mut self) -> Result<Page, StoreError> {
        let Listing { store, wanted, token, cursor, is_over } = self;
        match &store.shared.backend {
            Backend::Bucket(bucket) => {
                let (wanted, asked) = (&*wanted, &*token);
                let (page, next) = store.patiently(|| bucket.page(wanted, asked.clone())).await?;
                (*is_over, *token) = (next.is_none(), next);
                Ok(page)
            }
            Backend::Directory(directory) => {
                let Wanted { folder, after, is_shallow, page_entries } = &*wanted;
                let anew = || Cursor::new(folder, after.as_deref().unwrap_or_default(), *is_shallow);
                let entries = page_entries.unwrap_or(PAGE_ENTRIES);
                let listing = store.patiently(|| {
                    let cursor = cursor.take().unwrap_or_else(anew);
                    directory.run(Call::List, move |it| it.page(cursor, entries))
                });
                let (page, next) = listing.await?;
                (*is_over, wanted.after) = (next.is_over(), Some(next.after().to_owned()));
                *cursor = Some(next);
                Ok(page)
            }
        }
    }
}
