//! The working directory. Apart from the client file and the lock, all of it lies in one private folder.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use cli_support::failure::Failure;
use cli_support::files::write_private;
use cli_support::store_name::look_at;
use common::config::remote_store::{StoreConfig, StoreKind};
use common::process::storage::{DirectoryLock, StorageError};
use common::process_user::is_root;
use rustix::fs::{FsWord, statfs};
use serde::{Deserialize, Serialize};

use super::claim::Claim;
use super::refused;
use crate::embedded::Setup;

/// A start can delete this folder, so no other program may use its name.
const NODES: &str = "kagami-nodes";
const STATE: &str = "backup.json";
const CLIENT_FILE: &str = "client.properties";
const FUSE_SUPER_MAGIC: FsWord = 0x6573_5546;

/// Until this file exists, the directory counts as empty.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State {
    pub store: String,
    pub kafka_cluster_id: String,
    /// That of the last start.
    pub claim: Claim,
    /// The user has been told what the points up to this one lack.
    pub reported_point: Option<i64>,
    /// This start has a shorter `--keep` than the last one.
    #[serde(skip)]
    pub has_shortened: bool,
}

pub struct Directory {
    pub path: PathBuf,
    _lock: DirectoryLock,
}

fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// For a store that is a directory. The working directory may not exist yet.
pub fn check_store(directory: &Path, store: &Path) -> Result<(), Failure> {
    let (resolved, kind) =
        look_at(store, |store| (store.canonicalize().ok(), statfs(store).map(|it| it.f_type)))?;
    let absolute = std::path::absolute(directory).unwrap_or_default();
    let existing = look_at(&absolute, |path| path.ancestors().find_map(|folder| folder.canonicalize().ok()))?;
    if existing.zip(resolved).is_some_and(|(existing, store)| existing.starts_with(store)) {
        return Err(Failure::usage(
            "--directory lies inside the store, but it holds the key to the backup's secrets. Choose a folder on a \
             local disk",
        ));
    }
    let Some((kind, danger)) = kind.ok().and_then(|kind| Some((kind, danger_of(kind)?))) else {
        return Ok(());
    };
    let words = format!("the store {} lies {danger}", store.display());
    // A container ends with its first process, so nobody could restore from there. In a shell it may be a trial.
    if std::process::id() == 1 && kind != FUSE_SUPER_MAGIC {
        return Err(Failure::usage(words));
    }
    eprintln!("warning: {words}.");
    Ok(())
}

/// A key file that is missing is reported when the store opens.
pub fn check_key_file(directory: &Path, store: &StoreConfig) -> Result<(), Failure> {
    let resolved = |path: &Path| look_at(path, |path| path.canonicalize().ok());
    let Some(file) = store.key_file.as_deref().map(resolved).transpose()?.flatten() else { return Ok(()) };
    let has_file = |folder: &Path| resolved(folder).map(|it| it.is_some_and(|it| file.starts_with(it)));
    let problem = if store.url.kind == StoreKind::Directory && has_file(Path::new(&store.url.bucket))? {
        "the store, so whoever can read the store could decrypt the backup"
    } else if has_file(directory)? {
        "the working directory, so the backup would be lost with that directory"
    } else {
        return Ok(());
    };
    Err(Failure::usage(format!("the key file {} lies inside {problem}. Move the file", file.display())))
}

/// Each check of a backup passes on these file systems, until the backup is gone.
fn danger_of(file_system: FsWord) -> Option<&'static str> {
    const OVERLAYFS_SUPER_MAGIC: FsWord = 0x794c_7630;
    const TMPFS_MAGIC: FsWord = 0x0102_1994;
    Some(match file_system {
        OVERLAYFS_SUPER_MAGIC => {
            "on an overlay, such as a container's own files. The backup is lost when the container is removed. Mount a \
             disk or a share there"
        }
        TMPFS_MAGIC => {
            "in memory (tmpfs). The backup is lost when the machine or the container restarts. Mount a disk or a share \
             there"
        }
        FUSE_SUPER_MAGIC => {
            "on a FUSE mount. If that has a write cache, as rclone's does, the backup can be lost with this machine. \
             For a bucket, give its URL as --to. Otherwise run `kagami backup check` on another machine"
        }
        _ => return None,
    })
}

/// Root's files would lock the directory's user out. Some mounts give all files one owner, so a new file decides.
fn require_owner(directory: &Path) -> Result<(), Failure> {
    let Ok(found) = fs::metadata(directory.join(NODES)).or_else(|_| fs::metadata(directory)) else {
        return Ok(());
    };
    let (owner, new_file) = (found.uid(), || tempfile::tempfile_in(directory)?.metadata());
    if !is_root() || owner == 0 || new_file().is_ok_and(|new| new.uid() == owner) {
        return Ok(());
    }
    Err(refused(format!(
        "the directory {} belongs to the user with the id {owner}, who could not use it after a run as root. Nothing \
         was changed. Run the command as that user, with: sudo -u '#{owner}'",
        directory.display()
    )))
}

impl Directory {
    pub fn lock(path: &Path) -> Result<Directory, Failure> {
        let failed = |error: io::Error| crate::embedded::unusable_directory(path, error);
        look_at(path, require_owner)??;
        create_private(path).map_err(failed)?;
        let lock = DirectoryLock::acquire(path).map_err(|error| match error {
            StorageError::Locked(_) => {
                refused(format!("another process uses the directory {}", path.display()))
            }
            other => refused(other),
        })?;
        Ok(Directory { path: std::path::absolute(path).map_err(failed)?, _lock: lock })
    }

    pub fn nodes(&self) -> PathBuf {
        self.path.join(NODES)
    }

    pub fn client_file(&self) -> PathBuf {
        self.path.join(CLIENT_FILE)
    }

    /// `None`: the directory is empty, or has lost a node or this file. The backup then continues from the store.
    pub fn load(&self) -> Result<Option<State>, Failure> {
        if !Setup::data_directories(&self.nodes()).iter().all(|data| data.exists()) {
            return Ok(None);
        }
        let path = self.nodes().join(STATE);
        match fs::read(&path) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(refused(format!("cannot read {}: {error}", path.display()))),
        }
    }

    pub fn save(&self, state: &State) -> Result<(), Failure> {
        write_private(&self.nodes().join(STATE), &format!("{:#}\n", serde_json::json!(state)))
    }

    /// Removes what is left in a directory that counts as empty.
    pub fn clear(&self) -> Result<(), Failure> {
        let nodes = self.nodes();
        let removed = if nodes.exists() { fs::remove_dir_all(&nodes) } else { Ok(()) };
        removed
            .and_then(|()| create_private(&nodes))
            .map_err(|error| refused(format!("{}: {error}", nodes.display())))
    }

    /// The free bytes of the disk. A disk that the backup itself has filled counts with a tenth of its size.
    pub fn room_bytes(&self) -> Result<u64, Failure> {
        let disk = rustix::fs::statvfs(&self.path)
            .map_err(|error| refused(format!("{}: {error}", self.path.display())))?;
        Ok(disk.f_bavail.max(disk.f_blocks / 10).saturating_mul(disk.f_frsize))
    }
}
