//! `hosted-logs`: the replicas that this broker has hosted, one a line (ADR 186). A missing log was lost only if
//! the broker ever had it. The checkpoints cannot tell that, because they learn of a log after its first records.

use std::collections::HashSet;
use std::path::Path;
use std::sync::atomic::Ordering;

use common::ids::TopicIdPartition;

use super::LogManager;
use crate::checkpoint::{Durability, replace_file};
use crate::disk;
use crate::error::LogError;

const HOSTED_LOGS: &str = "hosted-logs";
/// An emptied file must not say that the broker has hosted nothing.
const VERSION: &str = "0\n";

/// `None`: it is not known, as on a new disk.
#[derive(Default)]
pub struct HostedLogs(Option<HashSet<String>>);

impl HostedLogs {
    pub fn may_have(&self, id: TopicIdPartition) -> bool {
        self.0.as_ref().is_none_or(|lines| lines.contains(&id.to_string()))
    }
}

impl LogManager {
    /// Each directory has the whole list, but one that was offline has missed a part.
    pub fn hosted_logs(&self) -> HostedLogs {
        let read =
            |directory: &Path| String::from_utf8(disk::read_file(&directory.join(HOSTED_LOGS)).ok()??).ok();
        let mut lines = HashSet::new();
        for directory in &self.directories {
            let text = read(directory.path()).filter(|_| !self.has_lost_a_directory());
            let Some(list) = text.as_deref().and_then(|text| text.strip_prefix(VERSION)) else {
                return HostedLogs(None);
            };
            lines.extend(list.lines().map(str::to_owned));
        }
        HostedLogs(Some(lines))
    }

    /// After the logs are made, and before they take records. The first call names all replicas of the broker.
    pub fn note_hosted(&self, ids: impl Iterator<Item = TopicIdPartition>) {
        let lines = String::from_iter(ids.map(|id| format!("{id}\n")));
        let is_first = !self.has_noted_hosted.swap(true, Ordering::Relaxed);
        for directory in
            self.directories.iter().filter(|it| it.is_online() && (is_first || !lines.is_empty()))
        {
            let path = directory.path().join(HOSTED_LOGS);
            let written = match is_first {
                true => replace_file(&path, format!("{VERSION}{lines}").as_bytes(), Durability::Power),
                false => append(&path, &lines),
            };
            // Without the file, each missing log counts as lost.
            if let Err(error) = written.or_else(|_| disk::remove(&path)) {
                directory.report(&error);
            }
        }
    }
}

fn append(path: &Path, lines: &str) -> Result<(), LogError> {
    let file = disk::open_existing(path)?;
    let end = file.metadata().map_err(|error| LogError::io("stat", path, error))?.len();
    disk::append_at(&file, path, lines.as_bytes(), end)
}
