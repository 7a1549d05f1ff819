//! Writes and deletes the files of objects, so that a crash at any step leaves each object whole or absent.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, lchown};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use uuid::Uuid;

use super::{Directory, STEP_BYTES, is_absent};
use crate::store::{Call, StoreError};

/// The folder in the root that has the unfinished files.
pub(super) const PARTIAL: &str = ".kagami-partial";
/// An unfinished file of this age is left from a crash. If its writer still lives, it repeats the upload.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);
/// A deletion may remove an empty folder just before an object arrives in it.
const TRIES_TO_PLACE: usize = 4;
/// The files hold records, so only the user and the group may read them. The umask can narrow that.
const FILE_MODE: u32 = 0o660;
const FOLDER_MODE: u32 = 0o770;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Write,
    Sync,
    Place,
    SyncFolder,
    Remove,
}

impl Directory {
    pub fn write(&self, key: &str, parts: &[Bytes], may_replace: bool) -> Result<(), StoreError> {
        let (path, partial) = (self.path(key)?, self.root.join(PARTIAL).join(Uuid::new_v4().to_string()));
        let filled = self.fill(&partial, parts).map_err(|error| self.failed(&self.root, &error));
        let placed = filled.and_then(|()| self.place(&partial, &path, may_replace));
        if placed.is_err() || !may_replace {
            let _ = self.step(Call::Put, Step::Remove).and_then(|()| fs::remove_file(&partial));
        }
        placed?;
        // Another call may have made one of these folders, and not synced it yet.
        for folder in self.folders_above(&path) {
            self.sync_folder(Call::Put, folder).map_err(|error| self.failed(folder, &error))?;
        }
        self.counters.count_bytes(Call::Put, parts.iter().map(Bytes::len).sum());
        Ok(())
    }

    fn fill(&self, partial: &Path, parts: &[Bytes]) -> io::Result<()> {
        self.make_folders_above(partial)?;
        let mut file = File::options().write(true).create_new(true).mode(FILE_MODE).open(partial)?;
        self.hand_over(partial);
        self.remove_abandoned(file.metadata()?.modified()?);
        let mut unsynced_bytes = 0;
        for bytes in parts.iter().flat_map(|part| part.chunks(STEP_BYTES)) {
            // One sync of a large object could take longer than the time-out.
            if unsynced_bytes >= STEP_BYTES {
                file.sync_data()?;
                unsynced_bytes = 0;
            }
            self.step(Call::Put, Step::Write)?;
            file.write_all(bytes)?;
            unsynced_bytes += bytes.len();
        }
        self.step(Call::Put, Step::Sync)?;
        file.sync_all()
    }

    /// `now` is by the share's clock, like the times of its files.
    fn remove_abandoned(&self, now: SystemTime) {
        {
            let mut cleaned = self.cleaned.lock();
            if cleaned.is_some_and(|at| at.elapsed() < ABANDONED_AFTER) {
                return;
            }
            *cleaned = Some(Instant::now());
        }
        for entry in fs::read_dir(self.root.join(PARTIAL)).into_iter().flatten().flatten() {
            let modified = entry.metadata().and_then(|found| found.modified());
            if modified.is_ok_and(|at| now.duration_since(at).is_ok_and(|age| age > ABANDONED_AFTER)) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    fn place(&self, partial: &Path, path: &Path, may_replace: bool) -> Result<(), StoreError> {
        let mut tries = 0;
        loop {
            // An owner's folder below the mount point of a share that has just gone would pass for the store.
            fs::metadata(partial).map_err(|error| self.failed(&self.root, &error))?;
            let placed = self.make_folders_above(path).and_then(|()| {
                self.step(Call::Put, Step::Place)?;
                if may_replace { fs::rename(partial, path) } else { fs::hard_link(partial, path) }
            });
            tries += 1;
            match placed {
                Err(error) if error.kind() == ErrorKind::NotFound && tries < TRIES_TO_PLACE => {}
                Err(error) if error.kind() == ErrorKind::AlreadyExists && !may_replace => {
                    return Err(StoreError::Exists(path.display().to_string()));
                }
                outcome => return outcome.map_err(|error| self.failed(path, &error)),
            }
        }
    }

    /// It never makes the root.
    fn make_folders_above(&self, path: &Path) -> io::Result<()> {
        for folder in self.folders_above(path).rev().skip(1) {
            match DirBuilder::new().mode(FOLDER_MODE).create(folder) {
                Ok(()) => self.hand_over(folder),
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// What root adds to another user's backup must stay usable for that user. A share may refuse this.
    fn hand_over(&self, path: &Path) {
        let backup = self.proof.lock().clone().filter(|_| common::process_user::is_root());
        if let Some(found) = backup.and_then(|folder| fs::metadata(folder).ok()) {
            let _ = lchown(path, Some(found.uid()), Some(found.gid()));
        }
    }

    /// A restore point that came back after a power cut would lack the objects that were deleted after it. So each
    /// deletion is synced too.
    pub fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        let mut folders = BTreeSet::new();
        for key in keys {
            let path = self.path(key)?;
            match self.step(Call::Delete, Step::Remove).and_then(|()| fs::remove_file(&path)) {
                Err(error) if !is_absent(&error) => return Err(self.failed(&path, &error)),
                _ => folders.extend(path.parent().map(Path::to_owned)),
            }
        }
        for folder in folders {
            match self.sync_folder(Call::Delete, &folder) {
                Err(error) if !is_absent(&error) => return Err(self.failed(&folder, &error)),
                _ => {}
            }
            // Only an empty folder can be removed.
            for folder in folder.ancestors().take_while(|folder| *folder != self.root) {
                if fs::remove_dir(folder).is_err() {
                    break;
                }
            }
        }
        Ok(())
    }

    fn sync_folder(&self, call: Call, folder: &Path) -> io::Result<()> {
        self.step(call, Step::SyncFolder)?;
        match File::open(folder)?.sync_all() {
            // Some clients of SMB refuse this. Their server has the name already.
            Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
            outcome => outcome,
        }
    }

    /// Before each change of the disk. A test can fail it.
    fn step(&self, call: Call, _step: Step) -> io::Result<()> {
        self.moved(call);
        #[cfg(test)]
        self.faults.before(_step)?;
        Ok(())
    }
}
