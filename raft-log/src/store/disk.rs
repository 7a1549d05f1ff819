//! The database on a real disk: sled writes, and we sync.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::crash;
use crate::error::OpenError;
use crate::store::blobs::Blobs;
use crate::store::damaged;
use crate::store::database::{Batch, Database, Visit};
use crate::store::guard::{self, UNREADABLE, caught, guarded};
use crate::store::manifest::Watermark;

const CACHE_BYTES: u64 = 16 << 20;
/// A store of this process that was just closed may hold its lock a moment longer.
const LOCK_PATIENCE: Duration = Duration::from_secs(2);
/// This file says that the store was created. sled takes a file that it cannot read for an empty one. If this file is
/// there and the store is empty, the store has lost everything, and the voter must not start.
pub(crate) const CREATED_MARK: &str = "store.created";
/// The number of the last durable batch.
pub(crate) const WATERMARK: &str = "store.watermark";
pub(crate) const STORE: &str = "store";

pub struct Disk {
    /// `None` only while it is dropped.
    database: Option<sled::Db>,
    /// sled's own file, opened a second time: its `flush` does not reach the disk on Linux.
    file: File,
    /// Locked during each call of sled.
    blobs: Mutex<Blobs>,
    watermark: Watermark,
}

impl Disk {
    pub fn open(directory: &Path) -> Result<Disk, OpenError> {
        let path = store_path(directory);
        let io_error = |source| OpenError::Io { path: path.clone(), source };
        fs::create_dir_all(&path).map_err(io_error)?;
        let database = open_database(&path)?;
        let file = File::open(path.join("db")).map_err(io_error)?;
        let watermark = Watermark::open(&directory.join(WATERMARK)).map_err(io_error)?;
        Ok(Disk { database: Some(database), file, blobs: Mutex::new(Blobs::of(&path)), watermark })
    }

    fn database(&self) -> io::Result<&sled::Db> {
        self.database.as_ref().ok_or_else(|| damaged(UNREADABLE))
    }

    /// Even a read can rewrite a page. Its blob is synced before a flush writes the pointer to it: if a pointer has no
    /// blob, sled skips that page and keeps the rest of the batch.
    fn with_pages<T>(&self, work: impl FnOnce(&sled::Db) -> io::Result<T>) -> io::Result<T> {
        let mut blobs = self.blobs.lock();
        let result = guarded(|| work(self.database()?));
        blobs.sync_new()?;
        result
    }

    /// Whether the store holds something, or held something before.
    pub fn is_used(&self, directory: &Path) -> io::Result<bool> {
        let was_used =
            directory.join(CREATED_MARK).exists() || matches!(self.watermark.read(), Ok(Some(1..)));
        self.with_pages(|database| Ok(was_used || !database.is_empty()))
    }

    /// The files of the store, their names, and those of their directories are durable on return. Each start syncs
    /// them, because the process before may have been killed before it did.
    pub fn mark_created(
        &self,
        directory: &Path,
        sync: &mut dyn FnMut(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let created = directory.join(CREATED_MARK);
        self.file.sync_all()?;
        for file in [store_path(directory).join("conf"), directory.join(WATERMARK)] {
            File::open(file)?.sync_all()?;
        }
        if !created.exists() {
            // A mark without its store would count as damage.
            store_path(directory).ancestors().take(2).try_for_each(sync_directory)?;
            File::create(&created)?.sync_all()?;
        }
        // `store`, `quorum`, and the log directory, which has the name of `quorum`.
        store_path(directory).ancestors().take(3).try_for_each(sync)
    }
}

pub fn store_path(directory: &Path) -> PathBuf {
    directory.join(STORE)
}

impl Drop for Disk {
    fn drop(&mut self) {
        guard::close(self.database.take());
    }
}

impl Database for Disk {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.with_pages(|database| Ok(database.get(key)?.map(|value| value.to_vec())))
    }

    fn scan(&self, start: &[u8], end: &[u8], visit: &mut Visit<'_>) -> io::Result<()> {
        self.with_pages(|database| {
            for item in database.range(start..end) {
                let (key, value) = item?;
                if !visit(&key, &value)? {
                    break;
                }
            }
            Ok(())
        })
    }

    fn apply(&self, batch: Batch) -> io::Result<()> {
        let mut all = sled::Batch::default();
        for (key, value) in batch.writes {
            match value {
                Some(value) => all.insert(key.as_ref(), value),
                None => all.remove(key.as_ref()),
            }
        }
        crash::point();
        self.with_pages(|database| Ok(database.apply_batch(all)?))
    }

    /// sled's flush alone is safe against a crash of the process, not of the machine.
    fn sync(&self, number: u64) -> io::Result<()> {
        crash::point();
        let blobs = self.blobs.lock();
        guarded(|| Ok(self.database()?.flush().map(drop)?))?;
        drop(blobs);
        crash::point();
        self.file.sync_data()?;
        crash::point();
        self.watermark.write(number)
    }

    fn durable_number(&self) -> io::Result<Option<u64>> {
        self.watermark.read()
    }
}

fn open_database(path: &Path) -> Result<sled::Db, OpenError> {
    let started = Instant::now();
    loop {
        let config = sled::Config::new().path(path).cache_capacity(CACHE_BYTES).flush_every_ms(None);
        let error = match caught(|| config.open()) {
            Some(Ok(database)) => return Ok(database),
            Some(Err(error)) => error,
            None => {
                let reason = UNREADABLE.into();
                return Err(OpenError::Damaged { path: path.to_owned(), reason });
            }
        };
        let locked = matches!(&error, sled::Error::Io(error) if is_locked(error));
        if locked && started.elapsed() < LOCK_PATIENCE {
            thread::sleep(Duration::from_millis(20));
            continue;
        }
        let path = path.to_owned();
        if matches!(error, sled::Error::Corruption { .. }) {
            match remove_unfinished_snapshots(&path) {
                Ok(true) => continue,
                Ok(false) => {}
                Err(source) => return Err(OpenError::Io { path, source }),
            }
        }
        return Err(match error {
            _ if locked => OpenError::InUse { path },
            sled::Error::Io(source) => OpenError::Io { path, source },
            error => OpenError::Damaged { path, reason: error.to_string() },
        });
    }
}

/// A start that is killed or finds the disk full leaves such a file, and sled takes it for the newest snapshot of its
/// page table. The snapshot before it is still there. False: there was none.
fn remove_unfinished_snapshots(store: &Path) -> io::Result<bool> {
    let mut has_removed = false;
    for entry in fs::read_dir(store)? {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "generating") {
            fs::remove_file(file)?;
            has_removed = true;
        }
    }
    Ok(has_removed)
}

fn is_locked(error: &io::Error) -> bool {
    // sled wraps the error of the lock in one of its own making.
    error.kind() == io::ErrorKind::WouldBlock || error.to_string().contains("could not acquire lock")
}

/// Makes the names in it durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{RaftLogConfig, VoterId};

    /// A voter that loses its store in a power cut can vote twice.
    #[test]
    fn each_start_syncs_the_log_directory_too() {
        let data = tempfile::tempdir().unwrap();
        let quorum = RaftLogConfig::new(VoterId::default(), "test", data.path()).quorum_directory();
        let expected = [store_path(&quorum), quorum.clone(), data.path().to_owned()];
        // As if the first start was killed after it had created the mark.
        for start in ["first", "second"] {
            let disk = Disk::open(&quorum).unwrap();
            let mut synced = Vec::new();
            let mut sync = |directory: &Path| {
                synced.push(directory.to_owned());
                Ok(())
            };
            disk.mark_created(&quorum, &mut sync).unwrap();
            assert_eq!(synced, expected, "{start}");
        }
    }
}
