//! Properties files on disk. Every error names the file.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::config::{Properties, PropertiesError};
use crate::text::decode;

const LARGEST_BYTES: u64 = 4 << 20;

#[derive(Debug, Error)]
pub enum PropertiesFileError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot read {}: {reason}", path.display())]
    Syntax { path: PathBuf, reason: PropertiesError },
}

/// A file that a person wrote, for a node or for a client.
pub fn load(path: &Path) -> Result<Properties, PropertiesFileError> {
    parse(path, read_text(path))
}

/// A file that Kagami wrote. Bytes that are no UTF-8 mean a damaged disk.
pub(super) fn load_own(path: &Path) -> Result<Properties, PropertiesFileError> {
    parse(path, fs::read_to_string(path))
}

/// The text of a file that a person wrote, with `\n` at the end of each line. The file may be a pipe.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(LARGEST_BYTES + 1).read_to_end(&mut bytes)? as u64 > LARGEST_BYTES {
        return Err(io::Error::other("the file is larger than 4 MiB"));
    }
    Ok(decode(&bytes).replace("\r\n", "\n").replace('\r', "\n"))
}

fn parse(path: &Path, text: io::Result<String>) -> Result<Properties, PropertiesFileError> {
    let text = text.map_err(crate::process_user::named_in);
    let text = text.map_err(|source| PropertiesFileError::Read { path: path.to_owned(), source })?;
    Properties::parse(&text).map_err(|reason| PropertiesFileError::Syntax { path: path.to_owned(), reason })
}
