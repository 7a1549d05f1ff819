//! PURE: the newest commands that changed a mirror (ADR 38).

use std::collections::HashSet;
use std::sync::Arc;

use uuid::Uuid;

use super::fields::{codes, fields};
use super::record::MetadataRecord;
use crate::ids::TopicId;

pub const KEPT_COMMANDS: usize = 1_000;

/// The verb of a lifted fence. Its entry names the mirror at the other cluster, and no mirror here.
pub const UNFENCE: &str = "unfence";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommandResult {
    /// The change is committed, and the brokers do the rest. The client has not told the end.
    #[default]
    Accepted,
    Done,
    Failed,
    TimedOut,
}

codes!(CommandResult { 0 Accepted, 1 Done, 2 Failed, 3 TimedOut });

impl CommandResult {
    pub fn word(self) -> &'static str {
        match self {
            CommandResult::Accepted => "accepted",
            CommandResult::Done => "done",
            CommandResult::Failed => "failed",
            CommandResult::TimedOut => "timed out",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorCommand {
    /// Counts from 1. A later record with the same number replaces the entry.
    pub number: i64,
    /// The client has chosen this id. Zero: no id.
    pub id: Uuid,
    pub at_ms: i64,
    pub principal: String,
    pub address: String,
    pub from_console: bool,
    pub mirror: String,
    pub verb: String,
    /// Never holds the value of a config, or the name of a topic.
    pub detail: String,
    /// The first few topics.
    pub topics: Vec<String>,
    pub result: CommandResult,
    /// The client tells this field and the next two at its end.
    pub took_ms: Option<i64>,
    pub missing: String,
    pub report: String,
    /// All topics that the command has made writable, unless a later command of the mirror has done so again.
    /// `None`: the entry does not tell.
    pub released: Option<Vec<TopicId>>,
}

fields!(MirrorCommand {
    number,
    id,
    at_ms,
    principal,
    address,
    from_console,
    mirror,
    verb,
    detail,
    topics,
    result,
    took_ms,
    missing,
    report,
    @2 released
});

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Commands(imbl::OrdMap<i64, Arc<MirrorCommand>>);

impl Commands {
    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &MirrorCommand> {
        self.0.values().map(|command| &**command)
    }

    pub fn next_number(&self) -> i64 {
        self.0.get_max().map_or(1, |(number, _)| number.saturating_add(1))
    }

    /// 0: there is no entry.
    pub fn newest_number(&self) -> i64 {
        self.next_number() - 1
    }

    /// How long the newest completed failover took. A drill counts.
    pub fn last_failover_ms(&self, mirror: &str) -> Option<i64> {
        let done = self.iter().rev().filter(|of| of.mirror == mirror && of.result == CommandResult::Done);
        done.filter(|of| matches!(&*of.verb, "failover" | "remove" | "drill")).find_map(|of| of.took_ms)
    }

    /// Cannot fail, so the history never refuses the batch of a failover.
    pub(super) fn set(&mut self, command: &MirrorCommand) {
        self.forget_releases_before(command);
        self.0.insert(command.number, Arc::new(command.clone()));
        if self.0.len() > KEPT_COMMANDS {
            self.0 = self.0.without_min().1;
        }
    }

    /// Only the last release of a topic counts. So daily drills of many topics do not fill the image.
    fn forget_releases_before(&mut self, newer: &MirrorCommand) {
        let again: HashSet<TopicId> = newer.released.iter().flatten().copied().collect();
        if again.is_empty() {
            return;
        }
        let older = self.iter().filter(|older| older.number < newer.number && older.mirror == newer.mirror);
        let older = older.filter(|older| (older.verb == UNFENCE) == (newer.verb == UNFENCE));
        let outdated = older.filter(|older| older.released.iter().flatten().any(|id| again.contains(id)));
        let outdated: Vec<MirrorCommand> = outdated.cloned().collect();
        for mut older in outdated {
            let kept = |ids: Vec<TopicId>| ids.iter().copied().filter(|id| !again.contains(id)).collect();
            older.released = older.released.map(kept);
            self.0.insert(older.number, Arc::new(older));
        }
    }

    pub(super) fn restate(&self, out: &mut Vec<MetadataRecord>) {
        out.extend(self.iter().map(|command| MetadataRecord::MirrorCommand { command: command.clone() }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_stands_only_in_its_last_release_by_each_mirror() {
        let ids = |ids: &[u128]| Some(Vec::from_iter(ids.iter().map(|id| TopicId(Uuid::from_u128(*id)))));
        let mut commands = Commands::default();
        for (mirror, released) in [("dr", ids(&[1, 2])), ("other", ids(&[2])), ("dr", ids(&[2, 3]))] {
            let (number, mirror) = (commands.next_number(), mirror.to_owned());
            commands.set(&MirrorCommand { number, mirror, released, ..Default::default() });
        }
        let kept = Vec::from_iter(commands.iter().map(|command| command.released.clone()));
        assert_eq!(kept, [ids(&[1]), ids(&[2]), ids(&[2, 3])]);
    }
}
