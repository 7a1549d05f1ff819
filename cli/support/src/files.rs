//! Writes the files that the command leaves for nodes and clients.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use common::config::Properties;

use crate::failure::Failure;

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

/// The text of a properties file. No value can add a line.
pub fn properties_text(heading: &str, keys: &Properties) -> String {
    let escaped = |value: &str| value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r");
    let lines = keys.iter().map(|(key, value)| format!("{key}={}\n", escaped(value)));
    format!("# {heading}\n{}", String::from_iter(lines))
}
