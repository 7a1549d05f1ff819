//! The file that lets the scrub go on after a restart. A pass over large disks takes longer than many brokers run.

use std::path::Path;
use std::sync::atomic::Ordering;

use common::ids::{Offset, TopicId, TopicIdPartition};

use super::scrub::ScrubPlace;
use crate::checkpoint::{Durability, checked_entries, read_text, replace_file, with_crc};
use crate::manager::LogManager;

const FILE: &str = "scrub-checkpoint";

/// The lesser of two checkpoints claims less. In a file, the times are those of the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScrubCheckpoint {
    /// When the last complete pass began. Each newer batch was checked when it was appended.
    pub complete_ms: Option<i64>,
    /// When the unfinished pass began, and how far it is.
    pub running: Option<(i64, ScrubPlace)>,
}

impl ScrubCheckpoint {
    /// Converts the times to another clock. A time in the future proves nothing, and is dropped.
    pub fn on_clock(self, now_ms: i64, other_now_ms: i64) -> ScrubCheckpoint {
        let convert =
            |ms: i64| (ms <= now_ms).then(|| other_now_ms.saturating_sub(now_ms.saturating_sub(ms)));
        ScrubCheckpoint {
            complete_ms: self.complete_ms.and_then(convert),
            running: self.running.and_then(|(began_ms, place)| Some((convert(began_ms)?, place))),
        }
    }

    fn text(&self) -> String {
        let complete = self.complete_ms.map(|began_ms| format!("complete {began_ms}\n"));
        let running = self.running.map(|(began_ms, (id, offset))| {
            format!("running {began_ms} {} {} {offset}\n", id.topic_id.0, id.partition)
        });
        with_crc(&String::from_iter(complete.into_iter().chain(running)))
    }

    fn read(path: &Path) -> Option<ScrubCheckpoint> {
        let (text, mut checkpoint) = (read_text(path).ok()??, ScrubCheckpoint::default());
        for entry in checked_entries(path, &text).ok()? {
            let words = Vec::from_iter(entry.split(' '));
            match words[..] {
                ["complete", began_ms] => checkpoint.complete_ms = Some(began_ms.parse().ok()?),
                ["running", began_ms, topic, partition, offset] => {
                    let id = TopicIdPartition::new(TopicId(topic.parse().ok()?), partition.parse().ok()?);
                    checkpoint.running = Some((began_ms.parse().ok()?, (id, Offset(offset.parse().ok()?))));
                }
                _ => return None,
            }
        }
        Some(checkpoint)
    }
}

impl LogManager {
    /// Blocks. A directory that was offline has an older file, and a lost or damaged file claims nothing.
    pub fn read_scrub_checkpoint(&self) -> ScrubCheckpoint {
        let used =
            self.directories().iter().filter(|it| it.is_online() && it.logs.load(Ordering::Relaxed) > 0);
        used.map(|directory| ScrubCheckpoint::read(&directory.path().join(FILE)))
            .min()
            .flatten()
            .unwrap_or_default()
    }

    /// Blocks. After a failure, the next process only reads some logs again.
    pub fn write_scrub_checkpoint(&self, checkpoint: ScrubCheckpoint) {
        let text = checkpoint.text();
        for directory in self.directories().iter().filter(|directory| directory.is_online()) {
            if let Err(error) =
                replace_file(&directory.path().join(FILE), text.as_bytes(), Durability::Process)
            {
                tracing::debug!(%error, "cannot save the progress of the scrub");
            }
        }
    }
}
