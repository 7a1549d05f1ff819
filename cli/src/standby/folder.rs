//! Where the files of a standby are. The trial has another name, and so another folder and another cluster file.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::file::Standby;
use crate::failure::Failure;
pub use crate::site::TRIAL_SUFFIX;
use crate::site::{self, Site};
use crate::words::quoted;

/// The standby's super user. Kafka often has a user `admin`, who must gain no power here by an import.
pub const ADMIN: &str = "kagami-admin";

pub struct Folder {
    /// The name for `--cluster`.
    pub cluster: String,
    pub path: PathBuf,
    /// The command that writes this folder.
    pub command: String,
}

impl Folder {
    pub fn new(file: &Path, standby: &Standby, is_trial: bool) -> Folder {
        let (suffix, verb) = if is_trial { (TRIAL_SUFFIX, "up") } else { ("", "render") };
        let cluster = format!("{}{suffix}", standby.name);
        let command = format!("kagami standby {verb} {}", quoted(&file.to_string_lossy()));
        Folder { path: file.with_file_name(&cluster), cluster, command }
    }

    /// The cluster, with the credentials of its administrator.
    pub fn site(&self) -> Result<Site, Failure> {
        if !site_path(&self.cluster)?.exists() {
            let Folder { cluster, command, .. } = self;
            return Err(Failure::usage(format!(
                "the cluster {cluster} is not known yet. First run: {command}"
            )));
        }
        Site::named(&self.cluster)
    }
}

/// The file that `--cluster NAME` reads, or else the place for a new one.
pub fn site_path(name: &str) -> Result<PathBuf, Failure> {
    let paths =
        Vec::from_iter(site::directories().iter().map(|path| path.join(format!("{name}.properties"))));
    paths
        .iter()
        .find(|path| path.exists())
        .or(paths.first())
        .cloned()
        .ok_or_else(|| Failure::usage("KAGAMI_CLUSTERS names no directory"))
}

/// Only the owner can read the file. After a crash it has the old text or the new text.
pub fn write_private(path: &Path, text: &str) -> Result<(), Failure> {
    let write = || -> io::Result<()> {
        let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
        let directory = path.parent().unwrap_or(&path);
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let next = directory.join(format!(".{}", uuid::Uuid::new_v4()));
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&next)?;
        let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
        written
            .and_then(|()| fs::rename(&next, &path))
            .inspect_err(|_| fs::remove_file(&next).unwrap_or_default())?;
        File::open(directory)?.sync_all()
    };
    write().map_err(|error| Failure::refused(format!("cannot write {}: {error}", path.display())))
}
