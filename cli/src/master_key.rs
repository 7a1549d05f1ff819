//! `kagami master-key`: manages the file of the keys that encrypt (*seal*) the secrets in the cluster's metadata, such
//! as a mirror's password. No command prints a key.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use cli_support::admin::quorum;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::target::AnyTarget;
use common::security::MasterKeys;
use common::security::sealing::{self, KeyFileError, KeyId};
use protocol::quorum::MasterKeyUse;
use serde_json::{Value, json};

const SPREAD: &str = "Copy the file to all nodes, and restart them one by one.";

#[derive(Subcommand)]
pub enum MasterKeyCommand {
    /// Make a key and add it as the last line of a key file. A missing file is created.
    #[command(after_help = examples!(
        "kagami master-key new --file master.keys --dry-run",
        "kagami master-key new --file master.keys",
    ))]
    New {
        /// The key file.
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    /// Show the ids of the keys in a key file.
    #[command(after_help = examples!(
        "kagami master-key list --file master.keys",
        "kagami master-key list --file master.keys -o json",
    ))]
    List {
        /// The key file.
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
    },
    /// Make a key the first key of a key file. All nodes must have that key already.
    #[command(after_help = examples!(
        "kagami master-key promote 7ea65c1cc2f77a08 --file master.keys --dry-run",
        "kagami master-key promote 7ea65c1cc2f77a08 --file master.keys",
    ))]
    Promote {
        /// The key that encrypts secrets from now on.
        #[arg(value_name = "ID")]
        id: KeyId,
        /// The key file.
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    /// Take a key out of a key file, if the cluster says that it no longer needs the key.
    #[command(after_help = examples!(
        "kagami master-key remove de9cba95afb4baaa --file master.keys --cluster berlin --dry-run",
        "kagami master-key remove de9cba95afb4baaa --file master.keys --cluster berlin",
    ))]
    Remove {
        /// The old key.
        #[arg(value_name = "ID")]
        id: KeyId,
        /// The key file.
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        target: AnyTarget,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
}

pub async fn run(command: MasterKeyCommand) -> Result<(), Failure> {
    match command {
        MasterKeyCommand::New { file, dry_run } => new(&file, dry_run),
        MasterKeyCommand::List { file } => {
            let listed = show(&read(&file)?);
            if output::is_json() { output::print_json(&listed) } else { Ok(()) }
        }
        MasterKeyCommand::Promote { id, file, dry_run } => promote(id, &file, dry_run),
        MasterKeyCommand::Remove { id, file, target, dry_run } => remove(id, &file, target, dry_run).await,
    }
}

fn new(file: &Path, dry_run: bool) -> Result<(), Failure> {
    if !dry_run {
        let keys = ids(file, sealing::add_key(file))?;
        show(&keys);
        // Scripts read the table, so the next step goes to standard error.
        match &keys[..] {
            [_, .., added] => eprintln!(
                "{SPREAD} To encrypt with the new key, then run: kagami master-key promote {added} {}",
                common::words::flag("--file", &file.display().to_string())
            ),
            _ => eprintln!(
                "This key encrypts the cluster's secrets. Copy the file to all nodes, set secret.keys.file to its path, \
                 and restart them.\nTo encrypt a backup instead, give the file to `kagami backup run` as --key-file."
            ),
        }
        return Ok(());
    }
    show(&if matches!(file.try_exists(), Ok(false)) { Vec::new() } else { read(file)? });
    cli_support::dry_run::done(&format!("{} would get a new key.", file.display()), Value::Null)
}

fn promote(id: KeyId, file: &Path, dry_run: bool) -> Result<(), Failure> {
    let (keys, name) = (read(file)?, file.display());
    if !keys.contains(&id) {
        return Err(Failure::refused(format!(
            "{name} has no key {id}. `kagami master-key list` shows the ids"
        )));
    }
    if dry_run {
        show(&keys);
        return cli_support::dry_run::done(
            &format!("Key {id} would be the first key of {name}."),
            Value::Null,
        );
    }
    show(&ids(file, sealing::promote_key(file, id))?);
    output::done(&format!("Key {id} is the first key of {name}. {SPREAD}"), Value::Null)
}

async fn remove(id: KeyId, file: &Path, target: AnyTarget, dry_run: bool) -> Result<(), Failure> {
    let (keys, name) = (read(file)?, file.display());
    let secrets = quorum::secrets(&quorum::ask(&mut target.session()?).await?)?;
    let uses = secrets.map(|secrets| secrets.keys).unwrap_or_default();
    check_removal(id, &keys, &uses).map_err(|why| Failure::refused(format!("key {id} must stay: {why}")))?;
    if !keys.contains(&id) {
        show(&keys);
        return output::done(&format!("{name} has no key {id}. Nothing was changed."), Value::Null);
    }
    if dry_run {
        show(&keys);
        return cli_support::dry_run::done(&format!("Key {id} would be removed from {name}."), Value::Null);
    }
    show(&ids(file, sealing::remove_key(file, id))?);
    output::done(&format!("Removed key {id} from {name}. {SPREAD}"), Value::Null)
}

/// `uses` comes from the active controller.
fn check_removal(id: KeyId, of_file: &[KeyId], uses: &[MasterKeyUse]) -> Result<(), String> {
    let is = |key: &MasterKeyUse, id: &KeyId| *key.id == id.to_string();
    if of_file.first() == Some(&id) {
        return Err("it is the first key of the file. Promote another key first".to_owned());
    }
    // Another cluster, or a controller without keys, would count no value under any key of this file.
    if !uses.iter().any(|key| key.seals && of_file.first().is_some_and(|first| is(key, first))) {
        return Err(
            "the active controller does not seal with the first key of the file. Check that you ask the \
                    right cluster, copy the file to all nodes, and restart them"
                .to_owned(),
        );
    }
    match uses.iter().find(|key| is(key, &id) && key.values > 0) {
        Some(key) => Err(format!(
            "secrets are still sealed with it: {}. Try again later. The log of the active controller names the \
             nodes that it waits for",
            key.values
        )),
        None => Ok(()),
    }
}

fn read(file: &Path) -> Result<Vec<KeyId>, Failure> {
    ids(file, sealing::read_file(file))
}

fn ids(file: &Path, keys: Result<MasterKeys, KeyFileError>) -> Result<Vec<KeyId>, Failure> {
    let keys = keys.map_err(|error| Failure::refused(format!("{}: {error}", file.display())))?;
    Ok(keys.ids().collect())
}

/// Prints the table, and gives the same list for JSON.
fn show(keys: &[KeyId]) -> Value {
    let rows: Vec<Vec<String>> = keys
        .iter()
        .enumerate()
        .map(|(index, id)| vec![id.to_string(), role(index == 0).to_owned()])
        .collect();
    let listed: Value = rows.iter().map(|row| json!({ "id": row[0], "role": row[1] })).collect();
    output::print_table(&["master-key", "role"], rows);
    output::fields(json!({ "keys": listed }));
    listed
}

pub fn role(seals: bool) -> &'static str {
    if seals { "seals" } else { "opens" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threat_a_rotation_removes_no_key_that_the_cluster_needs() {
        let (old, new, other) = (KeyId(1), KeyId(2), KeyId(3));
        let used = |id: KeyId, seals, values| MasterKeyUse {
            id: id.to_string().into(),
            seals,
            values,
            missing_on: Vec::new(),
        };
        let finished = vec![used(new, true, 1), used(old, false, 0)];
        for (case, id, uses, is_allowed) in [
            ("all values have moved", old, finished.clone(), true),
            ("the nodes have dropped the key", old, vec![used(new, true, 1)], true),
            ("the new key", new, finished, false),
            ("values are left", old, vec![used(new, true, 1), used(old, false, 1)], false),
            ("the controller was not restarted", old, vec![used(old, true, 0), used(new, false, 0)], false),
            ("another cluster", old, vec![used(other, true, 1)], false),
            ("the controller tells nothing", old, Vec::new(), false),
        ] {
            assert_eq!(check_removal(id, &[new, old], &uses).is_ok(), is_allowed, "{case}");
        }
    }
}
