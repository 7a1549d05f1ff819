//! What a power cut would leave of the files of nodes that were killed. A `syncfs` goes unnoticed.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use tempfile::TempDir;

use crate::structure::root;

pub struct Power {
    scratch: TempDir,
}

impl Power {
    /// The nodes of the new spec note their syncs.
    pub fn watch(spec: ClusterSpec) -> Result<(Power, ClusterSpec)> {
        let scratch = tempfile::tempdir()?;
        let (library, syncs) = (scratch.path().join("note_syncs.so"), scratch.path().join("syncs"));
        let mut compile = Command::new("cc");
        compile
            .args(["-shared", "-fPIC", "-o"])
            .arg(&library)
            .arg(root().join("tests/it/support/note_syncs.c"));
        ensure!(compile.status()?.success(), "{compile:?}");
        let spec = spec
            .with_environment("LD_PRELOAD", &library.to_string_lossy())
            .with_environment("KAGAMI_SYNCS", &syncs.to_string_lossy());
        Ok((Power { scratch }, spec))
    }

    /// Takes away the names and the ends of files that no sync has covered, in a folder or in one file.
    pub fn cut(&self, path: &Path) -> Result<()> {
        cut(path, &fs::read_to_string(self.scratch.path().join("syncs"))?)
    }
}

fn cut(path: &Path, syncs: &str) -> Result<()> {
    let facts = fs::metadata(path)?;
    let inode = format!("{} ", facts.ino());
    let noted: Vec<&str> = syncs.lines().filter_map(|line| line.strip_prefix(inode.as_str())).collect();
    if !facts.is_dir() {
        let synced: u64 = noted.last().map_or(Ok(0), |bytes| bytes.parse())?;
        return Ok(File::options().write(true).open(path)?.set_len(synced.min(facts.len()))?);
    }
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        match (noted.iter().any(|name| path.ends_with(name)), path.is_dir()) {
            (false, true) => fs::remove_dir_all(path)?,
            (false, false) => fs::remove_file(path)?,
            (true, _) => cut(&path, syncs)?,
        }
    }
    Ok(())
}
