//! The command's private folder, from which a repetition continues. It holds no records and no credentials.
//!
//! `job.json` names the point and the target. Each topic has a folder with `topic.json`, and with the stored window of
//! each partition. A file is replaced as a whole. A finished restore leaves only a *receipt*, in a folder beside that one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use bytes::BytesMut;
use cli_support::failure::Failure;
use common::process::concurrent::spawn_blocking;
use common::security::acl::{Acl, Operation, Resource, ResourceType};
use protocol::mirror::push_state::StoredPush;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::backup::Choice;
use super::progress::TopicState;
use super::receipt::Receipt;

/// Inside `--directory`, so that the command removes nothing else there.
const FOLDER: &str = "kagami-restore";
const RECEIPTS: &str = "kagami-receipts";
const JOB: &str = "job.json";
const LENT: &str = "lent.json";
const TOPICS: &str = "topics";
const TOPIC: &str = "topic.json";

#[derive(PartialEq, Serialize, Deserialize)]
pub struct Job {
    /// Of the target.
    pub cluster_id: String,
    pub choice: Choice,
    pub owner: String,
    pub point: i64,
    pub began_empty: bool,
    pub producer_id: i64,
    /// The topics whose offsets shift. `None`: version 0.7.0 or an earlier one has begun the restore.
    pub shifted: Option<BTreeSet<String>>,
    /// It has chosen the point, and may choose another one by now.
    pub at_ms: Option<i64>,
}

pub struct Directory {
    folder: PathBuf,
    receipts: PathBuf,
}

fn failed(path: &Path, error: impl ToString) -> Failure {
    Failure::refused(format!("{}: {}", path.display(), error.to_string()))
}

fn read(path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(path, error)),
    }
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Failure> {
    read(path)?.map(|bytes| serde_json::from_slice(&bytes).map_err(|error| failed(path, error))).transpose()
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let written = path.with_extension("new");
    let mut file = File::create(&written)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&written, path)?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Failure> {
    let bytes = serde_json::to_vec_pretty(value).map_err(|error| failed(path, error))?;
    replace(path, &bytes).map_err(|error| failed(path, error))
}

fn create(folder: &Path) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(|error| failed(folder, error))
}

impl Directory {
    /// By default each target and each first topic has its own, so that several restores can run at a time.
    pub fn new(given: Option<&Path>, cluster_id: &str, choice: &Choice) -> Directory {
        if let Some(given) = given {
            return Directory { folder: given.join(FOLDER), receipts: given.join(RECEIPTS) };
        }
        let variable =
            |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let home = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
        let cluster: String = cluster_id.chars().filter(char::is_ascii_alphanumeric).take(64).collect();
        let of_target = home.unwrap_or_default().join("kagami").join(format!("restore-{cluster}"));
        // No topic has a name with @.
        let name = choice.new_name.as_ref().or(choice.topics.first()).map_or("@all", String::as_str);
        Directory { folder: of_target.join(name), receipts: of_target.join("@receipts") }
    }

    /// It leaves the topics alone, which may have records that the bucket has lost.
    pub fn how_to_give_up(&self) -> String {
        format!("To give it up, delete {}", self.folder.display())
    }

    /// The newest first.
    pub fn receipts(&self) -> Result<Vec<Receipt>, Failure> {
        let (mut all, mut paths) = (Vec::new(), Vec::new());
        for entry in fs::read_dir(&self.receipts).into_iter().flatten() {
            paths.push(entry.map_err(|error| failed(&self.receipts, error))?.path());
        }
        paths.sort_by_cached_key(|path| Reverse(path.metadata().and_then(|it| it.modified()).ok()));
        for path in paths.iter().filter(|path| path.extension().is_some_and(|extension| extension == "json"))
        {
            all.extend(read_json::<Vec<Receipt>>(path)?.unwrap_or_default());
        }
        Ok(all)
    }

    /// Notes these ACLs before the target gets them, and returns those of all runs.
    pub fn lend<'a>(&self, more: impl Iterator<Item = &'a Acl>) -> Result<Vec<Acl>, Failure> {
        let path = self.folder.join(LENT);
        let mut all: BTreeSet<(String, bool, String)> = read_json(&path)?.unwrap_or_default();
        all.extend(more.map(|acl| {
            (acl.principal.to_string(), acl.resource_type == ResourceType::Group, acl.name.to_string())
        }));
        write_json(&path, &all)?;
        let acl = |(principal, is_group, name): &(String, bool, String)| {
            Acl::allow(
                principal,
                Operation::All,
                if *is_group { Resource::Group(name) } else { Resource::Topic(name) },
            )
        };
        Ok(all.iter().map(acl).collect())
    }

    pub fn leave_receipt(&self, topics: &[Receipt]) -> Result<(), Failure> {
        let Some(first) = topics.first() else { return Ok(()) };
        create(&self.receipts)?;
        write_json(&self.receipts.join(format!("{}.json", first.id)), &topics)
    }

    pub fn job(&self) -> Result<Option<Job>, Failure> {
        read_json(&self.folder.join(JOB))
    }

    /// The result keeps other commands out while it lives. Only the state of the `abandoned` job may be replaced.
    pub fn begin(&self, job: &Job, abandoned: Option<&Job>) -> Result<File, Failure> {
        create(&self.folder)?;
        let lock = File::create(self.folder.join("lock")).map_err(|error| failed(&self.folder, error))?;
        let (is_locked, other) = (lock.try_lock().is_ok(), self.job()?.filter(|other| other != job));
        if !is_locked || (other.is_some() && other.as_ref() != abandoned) {
            return Err(failed(&self.folder, "another restore uses this directory"));
        }
        write_json(&self.folder.join(JOB), job)?;
        if other.is_some() {
            fs::remove_dir_all(self.folder.join(TOPICS)).map_err(|error| failed(&self.folder, error))?;
        }
        Ok(lock)
    }

    /// The topics that an earlier run has begun. The folder is missing until the first one.
    pub fn topics(&self) -> Result<Vec<String>, Failure> {
        let folder = self.folder.join(TOPICS);
        let Ok(entries) = fs::read_dir(&folder) else { return Ok(Vec::new()) };
        let names = entries.map(|entry| entry.map(|it| it.file_name().to_string_lossy().into_owned()));
        names.collect::<io::Result<_>>().map_err(|error| failed(&folder, error))
    }

    fn folder_of(&self, topic: &str) -> PathBuf {
        self.folder.join(TOPICS).join(topic)
    }

    pub fn topic(&self, name: &str) -> Result<Option<TopicState>, Failure> {
        read_json(&self.folder_of(name).join(TOPIC))
    }

    /// Forgets the windows of an earlier topic with this name.
    pub fn forget_windows(&self, name: &str) -> Result<(), Failure> {
        let folder = self.folder_of(name);
        create(&folder)?;
        for entry in fs::read_dir(&folder).map_err(|error| failed(&folder, error))? {
            let path = entry.map_err(|error| failed(&folder, error))?.path();
            if !path.ends_with(TOPIC) {
                fs::remove_file(&path).map_err(|error| failed(&path, error))?;
            }
        }
        Ok(())
    }

    pub async fn store_topic(&self, name: &str, state: &TopicState) -> Result<(), Failure> {
        let (path, state) = (self.folder_of(name).join(TOPIC), state.clone());
        spawn_blocking(move || write_json(&path, &state))
            .await
            .map_err(|error| failed(&self.folder, error))?
    }

    pub fn push(&self, topic: &str, partition: i32) -> Result<Option<StoredPush>, Failure> {
        let path = self.folder_of(topic).join(partition.to_string());
        read(&path)?.map(|bytes| StoredPush::decode(&bytes).map_err(|error| failed(&path, error))).transpose()
    }

    pub async fn store_push(&self, topic: &str, partition: i32, push: &StoredPush) -> Result<(), Failure> {
        let (path, mut bytes) = (self.folder_of(topic).join(partition.to_string()), BytesMut::new());
        push.encode(&mut bytes).map_err(|error| failed(&path, error))?;
        let written = spawn_blocking(move || replace(&path, &bytes).map_err(|error| failed(&path, error)));
        written.await.map_err(|error| failed(&self.folder, error))?
    }

    /// A kill must not leave a part of the state, so the folder first gets a name that no restore reads.
    pub fn remove(&self) -> Result<(), Failure> {
        let aside = self.folder.with_file_name(format!("@finished-{}", std::process::id()));
        fs::rename(&self.folder, &aside).map_err(|error| failed(&self.folder, error))?;
        fs::remove_dir_all(&aside).map_err(|error| failed(&aside, error))
    }
}
