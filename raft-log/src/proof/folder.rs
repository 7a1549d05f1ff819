//! The files of a store. sled removes replaced blobs on its own threads, even after the store is closed. So a file may
//! be gone a moment after it was listed, and the store then no longer needs it.

use std::path::{Path, PathBuf};
use std::{fs, io};

fn unless_removed<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Each with its length, in the order of their paths.
pub fn files(directory: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match unless_removed(entry.metadata())? {
            Some(metadata) if metadata.is_dir() => found.extend(files(&entry.path())?),
            Some(metadata) => found.push((entry.path(), metadata.len())),
            None => {}
        }
    }
    found.sort();
    Ok(found)
}

pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            copy(&source, &target)?;
        } else {
            unless_removed(fs::copy(source, target))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_gone_after_the_listing_does_not_fail_the_copy() -> io::Result<()> {
        let (store, copied) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let blobs = store.path().join("blobs");
        fs::create_dir(&blobs)?;
        fs::write(blobs.join("2"), "page")?;
        // Like a removed blob, this is listed but cannot be opened.
        std::os::unix::fs::symlink("removed", blobs.join("1"))?;
        copy(store.path(), copied.path())?;
        assert_eq!(files(copied.path())?, [(copied.path().join("blobs/2"), 4)]);
        Ok(())
    }
}
