//! `kagami storage format --add-scram`: the users who can log in before any request has added a user.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use common::config::Properties;
use common::config::broker::node_id_and_log_dirs;
use common::metadata::scram::ScramUsers;
use common::process::properties_file;
use common::process::storage::{self, StorageError, first_users};
use common::security::{MasterKeys, sealing};
use protocol::mirror::credentials::{Hidden, StoredCredential};

use crate::failure::Failure;

#[derive(Args, Default)]
pub struct FirstUsers {
    /// A user of the new cluster, as SCRAM-SHA-256=[name=NAME,password=PASSWORD]. Give all controllers the same users.
    /// Other people on this machine can see arguments, so prefer --add-scram-file.
    #[arg(long, short = 'S', value_name = "ENTRY")]
    add_scram: Vec<String>,
    /// A file with one entry of --add-scram in each line.
    #[arg(long, value_name = "FILE")]
    add_scram_file: Option<PathBuf>,
}

impl FirstUsers {
    pub fn in_file(path: PathBuf) -> FirstUsers {
        FirstUsers { add_scram: Vec::new(), add_scram_file: Some(path) }
    }

    /// Returns a line for the operator, if there are any users.
    pub fn store(
        &self,
        properties: &Properties,
        cluster_id: &str,
        dry_run: bool,
    ) -> Result<Option<String>, Failure> {
        let entries = self.entries()?;
        if entries.is_empty() {
            return Ok(None);
        }
        storage::check_cluster_id(cluster_id).map_err(refused)?;
        if properties.get("quorum.listener").is_none() {
            return Ok(Some(
                "No SCRAM user was stored: a broker learns its users from the controllers.".to_owned(),
            ));
        }
        let keys = sealing::load(properties).map_err(refused)?;
        let users = sealed(&entries, cluster_id, &keys)?;
        for dir in node_id_and_log_dirs(properties).map_err(refused)?.1 {
            if !matches!(storage::load(&dir), Err(StorageError::NotFormatted(_))) {
                return Ok(Some("No SCRAM user was stored: only a new directory takes users.".to_owned()));
            }
            if !dry_run {
                first_users::store(&dir, users.clone()).map_err(refused)?;
            }
        }
        let stored = if dry_run { "to store" } else { "stored" };
        Ok(Some(format!("SCRAM credentials {stored} for the cluster's first start: {}.", users.count())))
    }

    pub fn sealed(&self, cluster_id: &str, keys: &MasterKeys) -> Result<ScramUsers, Failure> {
        sealed(&self.entries()?, cluster_id, keys)
    }

    /// Each entry with the words that name its place in an error.
    fn entries(&self) -> Result<Vec<(String, String)>, Failure> {
        let arguments = (1..).zip(self.add_scram.iter().cloned());
        let mut entries: Vec<_> =
            arguments.map(|(at, entry)| (format!("--add-scram number {at}"), entry)).collect();
        let Some(file) = &self.add_scram_file else { return Ok(entries) };
        let name = file.display();
        let text = properties_file::read_text(file).map_err(|error| refused(format!("{name}: {error}")))?;
        let lines =
            (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty() && !line.starts_with('#'));
        for (at, line) in lines {
            let line = common::text::require_decoded(line, at)
                .map_err(|why| Failure::usage(format!("{name}: {why}")))?;
            entries.push((format!("{name}, line {at}"), line.to_owned()));
        }
        if entries.len() == self.add_scram.len() {
            return Err(Failure::usage(format!("{name} holds no entry")));
        }
        Ok(entries)
    }
}

/// The users of a file for `--add-scram-file`, as a running cluster imports them.
pub fn for_import(file: &Path) -> Result<Vec<StoredCredential>, Failure> {
    let entries = FirstUsers { add_scram: Vec::new(), add_scram_file: Some(file.to_owned()) }.entries()?;
    // Without a master key, the credentials stay open.
    let users = sealed(&entries, "", &MasterKeys::default())?;
    let credentials = users.iter().map(|(hash, user, credential)| {
        Ok(StoredCredential {
            user: user.to_string().into(),
            mechanism: hash.wire_code(),
            iterations: i32::try_from(credential.iterations).map_err(refused)?,
            salt: Hidden(credential.salt.clone().into()),
            keys: Hidden(BASE64_STANDARD.decode(&credential.keys).map_err(refused)?.into()),
        })
    });
    credentials.collect()
}

fn sealed(entries: &[(String, String)], cluster_id: &str, keys: &MasterKeys) -> Result<ScramUsers, Failure> {
    let mut users = ScramUsers::default();
    for (place, entry) in entries {
        first_users::add(&mut users, entry, cluster_id, keys)
            .map_err(|error| Failure::usage(format!("{place}: {error}")))?;
    }
    Ok(users)
}

fn refused(error: impl Display) -> Failure {
    Failure::refused(error.to_string())
}
