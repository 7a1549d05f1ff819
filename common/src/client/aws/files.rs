//! The files that reqsign reads. It would take an unreadable file of profiles for an empty one, and it knows their
//! keys only in lower case. So it gets both files from here, as they were at one moment.

use std::fmt;
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::sync::Arc;

use reqsign_core::{Context, Error, FileRead, Result};

use crate::config::properties::decode;

/// Each variable, the path that counts without it, and what the name of a profile's section begins with.
const PROFILE_FILES: [(&str, &str, &str); 2] = [
    ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", ""),
    ("AWS_CONFIG_FILE", "~/.aws/config", "profile "),
];

/// Any other file comes from the disk.
#[derive(Clone, Default)]
pub(super) struct Files(Arc<Vec<ProfileFile>>);

struct ProfileFile {
    path: String,
    text: String,
    section_prefix: &'static str,
}

impl Files {
    pub async fn with_profiles(context: &Context) -> Result<Files> {
        let mut files = Vec::new();
        for (variable, usual, section_prefix) in PROFILE_FILES {
            let named = context.env_var(variable);
            let Some(path) = context.expand_home_dir(named.as_deref().unwrap_or(usual)) else { continue };
            let text = match read_text(&path).await {
                Ok(text) => normalised(&text),
                Err(error) if matches!(error.kind(), NotFound | NotADirectory) => String::new(),
                // A service often has a home directory that it may not enter.
                Err(_) if named.is_none() && tokio::fs::metadata(&path).await.is_err() => String::new(),
                Err(error) => return Err(Error::config_invalid(format!("cannot read {path}: {error}"))),
            };
            files.push(ProfileFile { path, text, section_prefix });
        }
        Ok(Files(Arc::new(files)))
    }

    pub fn has_profile(&self, name: &str) -> bool {
        self.0.iter().any(|file| {
            let section = format!("[{}{name}]", if name == "default" { "" } else { file.section_prefix });
            file.text.lines().any(|line| line.trim_start().starts_with(&section))
        })
    }
}

async fn read_text(path: &str) -> io::Result<String> {
    let text = decode(&tokio::fs::read(path).await?);
    // UTF-16 without a byte order mark would look like a file without profiles.
    if text.contains('\0') {
        return Err(io::Error::other("the file has zero bytes in its text. Save it as UTF-8"));
    }
    Ok(text)
}

/// In the one spelling that reqsign knows, of the several that Amazon's tools accept.
fn normalised(text: &str) -> String {
    let mut normal = String::new();
    for line in text.lines() {
        match line.find(['=', ':']) {
            Some(end) if !line.trim_start().starts_with('[') => {
                normal.push_str(&line[..end].to_ascii_lowercase());
                normal.push_str(&line[end..]);
            }
            _ if line.trim() == "[profile default]" => normal.push_str("[default]"),
            _ => normal.push_str(line),
        }
        normal.push('\n');
    }
    normal
}

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        match self.0.iter().find(|file| file.path == path) {
            Some(file) => Ok(file.text.clone().into_bytes()),
            None => Ok(read_text(path).await?.into_bytes()),
        }
    }
}

impl fmt::Debug for Files {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}
