//! A voter without a log may found a quorum. Beside data of another layout, that would hide a whole cluster.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::config::quorum_directory;
use crate::error::OpenError;
use crate::first_release::{KEPT, NESTED};
use crate::store::disk::{CREATED_MARK, STORE, WATERMARK};

/// An error: the log directory holds more than a voter without a log has written.
pub fn refuse(data_dir: &Path) -> Result<(), OpenError> {
    match find(data_dir) {
        Ok(None) => Ok(()),
        Ok(Some(path)) => Err(OpenError::UnknownData { path }),
        Err(source) => Err(OpenError::Io { path: data_dir.to_owned(), source }),
    }
}

fn find(data_dir: &Path) -> io::Result<Option<PathBuf>> {
    let quorum = quorum_directory(data_dir);
    for (name, path) in list(&quorum)? {
        let is_known = match name.as_str() {
            STORE | CREATED_MARK | WATERMARK | "lost+found" => true,
            NESTED => path.is_file(),
            "snapshots" => list(&path)?.iter().all(|(name, _)| name.ends_with(".tmp")),
            _ => false,
        };
        if !is_known {
            return Ok(Some(path));
        }
    }
    for (name, path) in list(data_dir)? {
        if name == KEPT && quorum.join(NESTED).is_file() {
            // The migration has read that store, and it had no log.
            continue;
        }
        // Folders of the file system, and the log directory of another node.
        let is_foreign =
            name.starts_with('.') || name == "lost+found" || path.join("meta.properties").exists();
        if path != quorum && !is_foreign && path.is_dir() && !list(&path)?.is_empty() {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

fn list(folder: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let named = |entry: fs::DirEntry| (entry.file_name().to_string_lossy().into_owned(), entry.path());
    match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| entry.map(named)).collect(),
    }
}
