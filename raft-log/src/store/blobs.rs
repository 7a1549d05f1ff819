//! sled moves each page above 128 KiB to a file of its own, and never syncs that file. A page holds up to 16 values, so
//! small values do not prevent that.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::store::disk::sync_directory;

pub struct Blobs {
    folder: PathBuf,
    /// sled names a blob by its position in sled's log, so each new blob has a higher number.
    newest_synced: Option<u64>,
}

impl Blobs {
    /// No blob counts as synced: the process that wrote it may have been killed.
    pub fn of(store: &Path) -> Blobs {
        Blobs { folder: store.join("blobs"), newest_synced: None }
    }

    /// All blobs and their names are durable on return. No call of sled may be under way.
    pub fn sync_new(&mut self) -> io::Result<()> {
        let mut newest = self.newest_synced;
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
            if number > self.newest_synced {
                match File::open(entry.path()) {
                    // sled removes the blobs of replaced pages on its own threads.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    blob => blob?.sync_data()?,
                }
                newest = newest.max(number);
            }
        }
        if newest > self.newest_synced {
            sync_directory(&self.folder)?;
            self.newest_synced = newest;
        }
        Ok(())
    }
}
