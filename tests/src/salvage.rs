//! Reads the salvage directory of a broker.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The complete salvage files below `directory`, sorted by name. A broker makes the directory with the first file.
pub fn files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    if !directory.is_dir() {
        return Ok(found);
    }
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "log") {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// The batches of all salvage files of a partition.
pub fn batches(directory: &Path, topic: &str, partition: i32) -> io::Result<Vec<u8>> {
    let files = files(&directory.join(format!("{topic}-{partition}")))?;
    Ok(files.iter().map(fs::read).collect::<io::Result<Vec<_>>>()?.concat())
}
