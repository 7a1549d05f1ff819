//! `quorum-created` stands beside `quorum/`, and names the voter that has a store there. Without this file, a voter
//! that has lost the whole folder would look newly formatted. A new format makes another voter.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use crate::config::{VoterId, quorum_directory};
use crate::error::OpenError;
use crate::store::disk::sync_directory;

const FILE: &str = "quorum-created";

fn names(data_dir: &Path, voter: VoterId) -> bool {
    fs::read_to_string(data_dir.join(FILE)).is_ok_and(|text| text.trim_end() == voter.to_string())
}

/// Before a new store is made.
pub fn refuse_second_store(data_dir: &Path, voter: VoterId) -> Result<(), OpenError> {
    if names(data_dir, voter) {
        Err(OpenError::StoreGone { path: quorum_directory(data_dir) })
    } else {
        Ok(())
    }
}

/// The store is durable.
pub fn note(data_dir: &Path, voter: VoterId) -> Result<(), OpenError> {
    if names(data_dir, voter) {
        return Ok(());
    }
    let path = data_dir.join(FILE);
    let written = File::create(&path).and_then(|mut file| {
        writeln!(file, "{voter}")?;
        file.sync_all()?;
        sync_directory(data_dir)
    });
    written.map_err(|source| OpenError::Io { path, source })
}
