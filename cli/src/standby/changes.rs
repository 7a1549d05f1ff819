//! Brings a folder to the wanted state, without losing a key or an edit. A record of checksums tells which files are
//! still as the last run wrote them.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cli_support::failure::Failure;
use cli_support::files::write_private;
use common::config::broker::BROKER_CONFIGS;
use common::config::controller::CONTROLLER_CONFIGS;
use common::config::mirror::MIRROR_CONFIGS;
use common::config::names_a_secret;
use common::process::properties_file;
use ring::digest::{SHA256, digest};
use serde::Serialize;

pub const RECORD: &str = ".rendered";
pub const REPLACED: &str = "replaced";
/// Only the first lines of a difference are shown.
const MOST_LINES: usize = 20;

/// Texts by their paths in the folder. The cluster file is elsewhere, and has an absolute path.
pub type Files = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Create,
    Update,
    /// As `Update`, but no run could make the old text again, so it is saved.
    Replace,
    /// Somebody has edited the file, and the run has nothing new for it.
    Keep,
    /// Somebody has edited or written the file, and the run has another text for it.
    Conflict,
    /// An earlier run wrote the file. It stays.
    Unused,
}

#[derive(Serialize)]
pub struct Change {
    #[serde(skip)]
    pub name: String,
    pub file: String,
    pub action: Action,
    /// The lines that would go and come, without secrets.
    pub lines: Vec<String>,
}

pub struct Plan {
    folder: PathBuf,
    texts: Files,
    checksums: Files,
    pub changes: Vec<Change>,
}

impl Plan {
    /// `new_keys` are written once, and belong to the operator from then on. Each run derives `outputs` from them.
    pub fn make(folder: &Path, new_keys: Files, outputs: Files, overwrite: bool) -> Result<Plan, Failure> {
        let recorded = read_record(folder)?;
        let mut plan = Plan {
            folder: folder.to_owned(),
            texts: Files::new(),
            checksums: Files::new(),
            changes: Vec::new(),
        };
        for name in new_keys.keys() {
            plan.add(
                name,
                if folder.join(name).exists() { Action::Replace } else { Action::Create },
                Vec::new(),
            );
        }
        let mut edited = Files::new();
        for (name, wanted) in &outputs {
            let found = read(&folder.join(name))?;
            // A colleague's folder has no record of the cluster file that an earlier run or a copy has left.
            let is_inherited = !recorded.contains_key(name)
                && found.as_deref().is_some_and(|found| is_same_administrator(found, wanted));
            if let Some(action) =
                decide(found.as_deref(), recorded.get(name), wanted, overwrite || is_inherited)
            {
                edited.extend(
                    found.clone().filter(|_| action == Action::Keep).map(|text| (name.clone(), text)),
                );
                let found = found.filter(|_| action != Action::Keep);
                plan.add(
                    name,
                    action,
                    found.map(|found| difference(name, &found, wanted)).unwrap_or_default(),
                );
            }
            plan.checksums.insert(name.clone(), checksum(wanted));
        }
        for (name, checksum) in recorded {
            if !outputs.contains_key(&name) && folder.join(&name).exists() {
                plan.add(&name, Action::Unused, Vec::new());
                plan.checksums.insert(name, checksum);
            }
        }
        plan.texts = new_keys.into_iter().chain(outputs).chain(edited).collect();
        Ok(plan)
    }

    fn add(&mut self, name: &str, action: Action, lines: Vec<String>) {
        let file = self.folder.join(name).display().to_string();
        self.changes.push(Change { name: name.to_owned(), file, action, lines });
    }

    /// The names and texts of the files that a directory of the folder has after the run.
    pub fn files_in(&self, directory: &str) -> Vec<(&str, &str)> {
        let start = format!("{directory}/");
        self.texts
            .iter()
            .filter_map(|(name, text)| Some((name.strip_prefix(&start)?, text.as_str())))
            .collect()
    }

    pub fn makes_new_cluster(&self) -> bool {
        self.texts.contains_key("keys/cluster.id")
    }

    pub fn writes(&self) -> impl Iterator<Item = &Change> {
        self.changes
            .iter()
            .filter(|change| matches!(change.action, Action::Create | Action::Update | Action::Replace))
    }

    /// The keys come first and the record last, so the next run completes one that was interrupted after the
    /// keys. Gives the folder with the replaced files.
    pub fn carry_out(&self) -> Result<Option<PathBuf>, Failure> {
        let time = humantime::format_rfc3339_millis(SystemTime::now()).to_string().replace(':', "");
        let saved = self.folder.join(REPLACED).join(time);
        for Change { name, action, .. } in self.writes() {
            let path = self.folder.join(name);
            if let (Action::Replace, Some(old)) = (action, read(&path)?) {
                write_private(&saved.join(name.trim_start_matches('/')), &old)?;
            }
            write_private(&path, &self.texts[name])?;
        }
        write_private(&self.folder.join(RECORD), &format!("{:#}\n", serde_json::json!(self.checksums)))?;
        Ok(saved.exists().then_some(saved))
    }
}

/// `None`: the file is as wanted.
fn decide(found: Option<&str>, recorded: Option<&String>, wanted: &str, overwrite: bool) -> Option<Action> {
    Some(match found {
        None => Action::Create,
        Some(found) if found == wanted => return None,
        Some(found) if recorded == Some(&checksum(found)) => Action::Update,
        Some(_) if overwrite => Action::Replace,
        Some(_) if recorded == Some(&checksum(wanted)) => Action::Keep,
        Some(_) => Action::Conflict,
    })
}

/// Both client files have the same heading, and the CA that only this cluster has.
fn is_same_administrator(found: &str, wanted: &str) -> bool {
    let ca = wanted.lines().find(|line| line.starts_with("ssl.truststore.certificates="));
    found.lines().next() == wanted.lines().next() && ca.is_some_and(|ca| found.lines().any(|line| line == ca))
}

/// `None`: there is no such file.
pub fn read(path: &Path) -> Result<Option<String>, Failure> {
    match properties_file::read_text(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::refused(format!("cannot read {}: {error}", path.display()))),
    }
}

/// With a damaged record, each file that differs counts as edited.
fn read_record(folder: &Path) -> Result<Files, Failure> {
    Ok(read(&folder.join(RECORD))?.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
}

pub fn checksum(text: &str) -> String {
    String::from_iter(digest(&SHA256, text.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")))
}

fn difference(name: &str, old: &str, new: &str) -> Vec<String> {
    let shown = match name {
        _ if name.ends_with(".properties") => shown_property,
        super::helm::VALUES => {
            |line: &str| if names_a_secret(line) { "[hidden]" } else { line.trim() }.to_owned()
        }
        _ => return Vec::new(),
    };
    let only_in = |one: &str, other: &str, sign: char| {
        let mut unmatched: BTreeMap<&str, isize> = BTreeMap::new();
        other.lines().for_each(|line| *unmatched.entry(line).or_default() += 1);
        let mut lines = Vec::new();
        for line in one.lines().filter(|line| !line.trim().is_empty()) {
            match unmatched.get_mut(line) {
                Some(count) if *count > 0 => *count -= 1,
                _ => lines.push(format!("{sign} {}", shown(line))),
            }
        }
        if lines.len() > MOST_LINES {
            let more = lines.split_off(MOST_LINES).len();
            lines.push(format!("{sign} and {more} more"));
        }
        lines
    };
    [only_in(old, new, '-'), only_in(new, old, '+')].concat()
}

/// A comment or a mistyped key can hold a password, so only the values of known keys are shown.
fn shown_property(line: &str) -> String {
    let key = line.split('=').next().unwrap_or_default().trim();
    match [BROKER_CONFIGS, CONTROLLER_CONFIGS, MIRROR_CONFIGS]
        .into_iter()
        .flatten()
        .find(|def| def.name == key)
    {
        Some(def) if def.sensitive || names_a_secret(line) => format!("{key}=[hidden]"),
        Some(_) => line.to_owned(),
        None => "[a comment, or another line that may be secret]".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_text_that_a_run_wrote_is_replaced_without_consent() {
        for (found, recorded, usual, with_consent) in [
            ("new", None, None, None),
            ("old", Some("old"), Some(Action::Update), Some(Action::Update)),
            ("edited", Some("new"), Some(Action::Keep), Some(Action::Replace)),
            ("edited", Some("old"), Some(Action::Conflict), Some(Action::Replace)),
            ("foreign", None, Some(Action::Conflict), Some(Action::Replace)),
        ] {
            let decided = [false, true]
                .map(|consent| decide(Some(found), recorded.map(checksum).as_ref(), "new", consent));
            assert_eq!(decided, [usual, with_consent], "{found}, {recorded:?}");
        }
    }

    #[test]
    fn a_difference_shows_no_secret() {
        let old =
            "node.id=1\nnum.partitions=2\n# hunter2\nssl.key.pasword=hunter2\nssl.key.password=hunter2\n";
        let lines = difference("a.properties", old, "node.id=1\nnum.partitions=3\n").join("\n");
        assert!(
            lines.starts_with("- num.partitions=2\n") && lines.ends_with("\n+ num.partitions=3"),
            "{lines}"
        );
        assert!(!lines.contains("hunter2"), "{lines}");
        assert!(difference("master.keys", "old", "new").is_empty());
    }
}
