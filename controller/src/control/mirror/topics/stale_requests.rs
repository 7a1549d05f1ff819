//! PURE: a request can arrive long after its command has ended. It must not take back a later command (ADR 43).

use std::collections::HashSet;

use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::commands::{Effect, MirrorCommand, UNFENCE, is_failover, is_release};
use protocol::ErrorCode;

use super::membership::TopicState;
use crate::control::mirror::history::{Asker, NAMED_TOPICS};
use crate::control::mirror::lookup::copied;
use crate::control::result::{ControlError, refuse};

/// What a request does. A `&str` is the name of its mirror.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    Copy(&'a [TopicState]),
    Release(&'a str, &'a [TopicState]),
    /// Also a pause that brings the end of the running pause forward.
    Resume(&'a str),
    Pause(&'a str),
    Delete(&'a str),
}

/// A failover counts even if it had nothing to do.
fn releases(entry: &MirrorCommand) -> bool {
    is_failover(&entry.verb) || is_release(&entry.verb, entry.released.as_deref())
}

/// A plain add does not count, because it must never stop a failover.
fn copies_again(entry: &MirrorCommand) -> bool {
    match entry.verb.as_str() {
        "undo" | "failback" | "switchover" => !releases(entry),
        "add" => entry.effect == Effect::MayCut,
        _ => false,
    }
}

/// An entry has only its first topics.
fn may_name(entry: &MirrorCommand, topics: &[TopicState]) -> bool {
    entry.topics.len() >= NAMED_TOPICS || topics.iter().any(|topic| entry.topics.contains(&topic.name))
}

/// The writable topics among `topics`, and the mirrors whose failover can mean these topics.
fn writable<'a>(image: &'a MetadataImage, topics: &'a [TopicState]) -> (HashSet<TopicId>, HashSet<&'a str>) {
    let mut ids: HashSet<TopicId> = HashSet::new();
    let mut mirrors: HashSet<&str> = HashSet::new();
    for asked in topics {
        let Some(topic) = image.topic(&asked.name) else { continue };
        if topic.mirror.as_ref().is_none_or(|last| last.removed) {
            ids.insert(topic.id);
            mirrors.extend(asked.mirror.as_deref());
            // A failback can take the topic into another mirror than that of its failover.
            mirrors.extend(topic.mirror.as_ref().map(|last| &*last.mirror));
        }
    }
    (ids, mirrors)
}

/// Refuses if an opposing command has a later entry than the newest entry that the asker saw.
pub fn require_unopposed(
    image: &MetadataImage,
    asker: &Asker,
    change: Change<'_>,
) -> Result<(), ControlError> {
    let note = &asker.note;
    if note.history_seen < 0 {
        return Ok(());
    }
    let later = image.commands.iter().rev().take_while(|entry| entry.number > note.history_seen);
    let mut others = later.filter(|entry| note.id.is_nil() || entry.id != note.id);
    let opposing = match change {
        Change::Copy(topics) => {
            let (ids, mirrors) = writable(image, topics);
            others.find(|entry| {
                // The entry of a lifted fence names the mirror at the other cluster, so only its topics tell.
                if entry.verb == UNFENCE {
                    return entry.released.iter().flatten().any(|id| ids.contains(id));
                }
                releases(entry) && mirrors.contains(entry.mirror.as_str())
            })
        }
        Change::Release(mirror, topics) => {
            // A drill ends by its timer. That is no decision against a real failover.
            others
                .filter(|entry| note.drill_ms != 0 || entry.effect != Effect::EndsDrill)
                .find(|entry| entry.mirror == mirror && copies_again(entry) && may_name(entry, topics))
        }
        Change::Resume(mirror) => others.find(|entry| entry.mirror == mirror && entry.verb == "pause"),
        Change::Pause(mirror) => {
            // The release of the last copied topic ends a pause, as a resume does.
            let copies_nothing = copied(image, mirror).next().is_none();
            others.filter(|entry| entry.mirror == mirror).find(|entry| {
                // The timer makes no decision against a new pause.
                let resumes = entry.verb == "resume" && entry.effect != Effect::EndsPause;
                resumes || (copies_nothing && releases(entry))
            })
        }
        Change::Delete(mirror) => others.find(|entry| {
            entry.mirror == mirror && (copies_again(entry) || matches!(entry.verb.as_str(), "create" | "add"))
        }),
    };
    let Some(entry) = opposing else { return Ok(()) };
    let why = format!(
        "another command (`{}`) came after this command began, and this request may take it back. If you \
         still want this, run the command again. To see the other command, run `kagami mirror history`",
        entry.verb
    );
    refuse(ErrorCode::InvalidRequest, why)
}
