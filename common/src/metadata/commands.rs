//! PURE: the history of mirrors that operators read: the newest 1,000 commands that changed a mirror, with who sent
//! each, when, and how it ended (ADR 38).

use std::collections::HashSet;
use std::sync::Arc;

use uuid::Uuid;

use super::fields::{codes, fields};
use super::record::MetadataRecord;
use crate::ids::TopicId;

pub const KEPT_COMMANDS: usize = 1_000;

/// The verb of a lifted fence. Its entry names the mirror at the other cluster, and no mirror here.
pub const UNFENCE: &str = "unfence";

/// Ends the detail of a failover whose topics had a failback that did not end. That failover may only give it up.
pub const DURING_FAILBACK: &str = ", during a failback";

/// The verbs that make topics writable without a fence at the source.
pub fn is_failover(verb: &str) -> bool {
    matches!(verb, "failover" | "remove" | "drill")
}

/// Whether an entry has made topics of its mirror writable. Step 5 of a switchover has the same verb as the take-over,
/// but releases nothing.
pub fn is_release<T>(verb: &str, released: Option<&[T]>) -> bool {
    (is_failover(verb) || verb == "switchover") && released.is_none_or(|released| !released.is_empty())
}

/// What the verb of an entry does not tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    #[default]
    Plain,
    /// The command has found the mirror, or its topics, as the command wants them.
    Confirms,
    /// An Add that may cut records.
    MayCut,
    /// The Add with which a drill ends itself. It may cut records too.
    EndsDrill,
    /// The resume with which the timer ends a pause.
    EndsPause,
    /// A failover that has made a drill final.
    MakesDrillFinal,
}

codes!(Effect { 0 Plain, 1 Confirms, 2 MayCut, 3 EndsDrill, 4 EndsPause, @4 5 MakesDrillFinal });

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
    pub effect: Effect,
    /// The cluster for which a fence was set or lifted. Empty in all other entries.
    pub peer_cluster_id: String,
    /// The existing topics that the command has made copies or found copied, unless a later command of the mirror has
    /// done so again. An undo has no such topics, because an undo only takes a failover back.
    pub copied: Vec<TopicId>,
    /// A failover whose report the active controller has not stored yet.
    pub awaits_report: bool,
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
    @2 released,
    @2 effect,
    @2 peer_cluster_id,
    @2 copied,
    @4 awaits_report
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
        done.filter(|of| is_failover(&of.verb)).find_map(|of| of.took_ms)
    }

    /// Cannot fail, so the history never refuses the batch of a failover.
    pub(super) fn set(&mut self, command: &MirrorCommand) {
        self.forget_topics_before(command);
        if let Some(number) = self.repeated_by(command) {
            self.0.remove(&number);
        }
        self.0.insert(command.number, Arc::new(command.clone()));
        if self.0.len() > KEPT_COMMANDS {
            self.0 = self.0.without_min().1;
        }
    }

    pub(super) fn note_report(&mut self, numbers: &[i64]) {
        for number in numbers {
            if let Some(entry) = self.0.get_mut(number) {
                Arc::make_mut(entry).awaits_report = false;
            }
        }
    }

    /// The entry that says the same as `newer`, with no real change of the mirror between them. `newer` replaces that
    /// entry, so a script in a loop does not push out the releases. `newer` stops the same late requests.
    fn repeated_by(&self, newer: &MirrorCommand) -> Option<i64> {
        if newer.effect != Effect::Confirms {
            return None;
        }
        let is_same = |older: &MirrorCommand| {
            (&older.verb, &older.principal, &older.detail, &older.topics)
                == (&newer.verb, &newer.principal, &newer.detail, &newer.topics)
        };
        self.iter()
            .rev()
            .filter(|older| older.number < newer.number && older.mirror == newer.mirror)
            .take_while(|older| older.effect == Effect::Confirms)
            .find(|older| is_same(older) && older.copied.is_empty())
            .map(|older| older.number)
    }

    /// Only the last release of a topic counts, and only its last copy. So daily drills of many topics do not fill the
    /// image.
    fn forget_topics_before(&mut self, newer: &MirrorCommand) {
        let released: HashSet<&TopicId> = newer.released.iter().flatten().collect();
        let copied: HashSet<&TopicId> = newer.copied.iter().collect();
        if released.is_empty() && copied.is_empty() {
            return;
        }
        let older = self.iter().filter(|older| older.number < newer.number && older.mirror == newer.mirror);
        let older = older.filter(|older| (older.verb == UNFENCE) == (newer.verb == UNFENCE));
        let older = older.filter(|older| older.peer_cluster_id == newer.peer_cluster_id);
        let outdated = older.filter(|older| {
            older.released.iter().flatten().any(|id| released.contains(id))
                || older.copied.iter().any(|id| copied.contains(id))
        });
        for mut older in Vec::from_iter(outdated.cloned()) {
            if let Some(ids) = &mut older.released {
                ids.retain(|id| !released.contains(id));
            }
            older.copied.retain(|id| !copied.contains(id));
            self.0.insert(older.number, Arc::new(older));
        }
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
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

    #[test]
    fn a_confirmation_replaces_only_its_own_repetition() {
        let mut commands = Commands::default();
        for (mirror, verb, principal, effect) in [
            ("dr", "pause", "job", Effect::Confirms),
            ("dr", "pause", "job", Effect::Plain),
            ("dr", "pause", "job", Effect::Confirms),
            ("dr", "pause", "anna", Effect::Confirms),
            ("dr", "undo", "job", Effect::Confirms),
            ("other", "pause", "job", Effect::Plain),
            ("dr", "pause", "job", Effect::Confirms),
        ] {
            let (mirror, verb, principal) = (mirror.to_owned(), verb.to_owned(), principal.to_owned());
            let number = commands.next_number();
            commands.set(&MirrorCommand { number, mirror, verb, principal, effect, ..Default::default() });
        }
        assert_eq!(Vec::from_iter(commands.iter().map(|command| command.number)), [1, 2, 4, 5, 6, 7]);
    }
}
