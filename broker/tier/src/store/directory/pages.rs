//! Lists the files of a folder in the order of their keys. A file system gives names in no order, so each folder must
//! be read whole. The names of many pages are therefore read at once, and only the folders that hold them are opened.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::io;
use std::time::UNIX_EPOCH;

use super::{Directory, is_absent, is_name};
use crate::store::{Call, Entry, Page, StoreError};

/// A listing holds at most so many keys, and so many names for each level of folders.
const KEYS_AHEAD: usize = if cfg!(test) { 4 } else { 20_000 };

pub(in crate::store) struct Cursor {
    folder: String,
    is_shallow: bool,
    /// The last key that a page has covered.
    after: String,
    ahead: VecDeque<String>,
    /// No key follows those that are ahead.
    has_all: bool,
}

impl Cursor {
    pub fn new(folder: &str, after: &str, is_shallow: bool) -> Cursor {
        let (folder, after) = (folder.to_owned(), after.to_owned());
        Cursor { folder, is_shallow, after, ahead: VecDeque::new(), has_all: false }
    }

    pub fn after(&self) -> &str {
        &self.after
    }

    pub fn is_over(&self) -> bool {
        self.has_all && self.ahead.is_empty()
    }
}

impl Directory {
    pub fn page(&self, mut cursor: Cursor, most_entries: usize) -> Result<(Page, Cursor), StoreError> {
        let path = match cursor.folder.strip_suffix('/') {
            Some(key) => self.path(key)?,
            None => self.root.clone(),
        };
        let failed = |error: io::Error| self.failed(&path, &error);
        if cursor.ahead.is_empty() {
            let mut keys = Vec::new();
            self.walk(&cursor, &cursor.folder, &mut keys).map_err(failed)?;
            (cursor.has_all, cursor.ahead) = (keys.len() < KEYS_AHEAD, keys.into());
        }
        let mut page = Page::default();
        for key in cursor.ahead.drain(..most_entries.min(cursor.ahead.len())) {
            cursor.after.clone_from(&key);
            if key.ends_with('/') {
                // A bucket has no empty folders. One that cannot be read fails only those who enter it.
                let is_listed = match self.has_object(&key) {
                    Err(error) if error.kind() == io::ErrorKind::PermissionDenied => true,
                    found => found.map_err(failed)?,
                };
                page.folders.extend(is_listed.then_some(key));
            } else if let Some(found) = if_present(fs::metadata(self.root.join(&key))).map_err(failed)? {
                let age = found.modified().map_err(failed)?.duration_since(UNIX_EPOCH).unwrap_or_default();
                let modified_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                page.objects.push(Entry { key, size_bytes: found.len(), modified_ms });
            }
            self.moved(Call::List);
        }
        Ok((page, cursor))
    }

    /// With its slash, a folder's key sorts among the files as all keys in it do.
    fn walk(&self, cursor: &Cursor, folder: &str, keys: &mut Vec<String>) -> io::Result<()> {
        let is_entered = |key: &str| !cursor.is_shallow && key.ends_with('/');
        let is_due =
            |key: &str| key > cursor.after.as_str() || (is_entered(key) && cursor.after.starts_with(key));
        let mut passed = String::new();
        loop {
            let mut next = BTreeSet::new();
            for key in self.keys_in(folder)? {
                next.extend(Some(key?).filter(|key| *key > passed && is_due(key)));
                if next.len() > KEYS_AHEAD {
                    next.pop_last();
                }
            }
            let has_all = next.len() < KEYS_AHEAD;
            for key in next {
                if is_entered(&key) {
                    self.walk(cursor, &key, keys)?;
                } else {
                    keys.push(key.clone());
                }
                if keys.len() >= KEYS_AHEAD {
                    return Ok(());
                }
                passed = key;
            }
            if has_all {
                return Ok(());
            }
        }
    }

    fn has_object(&self, folder: &str) -> io::Result<bool> {
        for key in self.keys_in(folder)? {
            let key = key?;
            if !key.ends_with('/') || self.has_object(&key)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The files and the folders, in no order. As a read does, it follows symbolic links.
    fn keys_in(&self, folder: &str) -> io::Result<impl Iterator<Item = io::Result<String>>> {
        let key_of = move |entry: io::Result<fs::DirEntry>| -> io::Result<Option<String>> {
            self.moved(Call::List);
            let entry = entry?;
            let Some(name) = entry.file_name().into_string().ok().filter(|name| is_name(name)) else {
                return Ok(None);
            };
            let kind = entry.file_type().and_then(|kind| {
                if kind.is_symlink() { Ok(fs::metadata(entry.path())?.file_type()) } else { Ok(kind) }
            });
            let kind = if_present(kind)?.filter(|kind| kind.is_dir() || kind.is_file());
            Ok(kind.map(|kind| format!("{folder}{name}{}", if kind.is_dir() { "/" } else { "" })))
        };
        let entries = if_present(fs::read_dir(self.root.join(folder)))?;
        Ok(entries.into_iter().flatten().filter_map(move |entry| key_of(entry).transpose()))
    }
}

fn if_present<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if is_absent(&error) => Ok(None),
        other => other.map(Some),
    }
}
