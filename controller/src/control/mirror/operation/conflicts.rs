//! Whether a new operation runs beside another on the same topics, replaces it, or is refused. A pause, a drill or
//! synchronous topics can refuse it too.

use std::collections::HashSet;
use std::sync::Arc;

use common::metadata::MetadataImage;
use common::metadata::commands::is_release;
use common::metadata::image::{MirrorImage, TopicImage};
use common::metadata::operations::{Kind, MirrorOperation, Step};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use kagami_mirror::sides::direction::is_copy;

use super::joining_topics::joining;
use crate::control::mirror::lookup::every_partition_writable;
use crate::control::mirror::permissions::May;
use crate::control::mirror::synchronous::refusals::{
    require_held_only_for, require_held_only_for_source, require_no_wait_in_drill, require_together,
};
use crate::control::mirror::topics::pause_and_drill::{require_no_drill, require_no_pause};
use crate::control::result::ControlError;

enum Conflict {
    /// Both run, and the same facts end them.
    Join,
    Refuse,
    Replace,
}

/// For two operations that share a topic.
fn conflict(new: Kind, running: Kind) -> Conflict {
    use Kind::*;
    match (new, running) {
        (Resume | Alter, _) | (_, Resume | Alter) => Conflict::Join,
        // The fence of a source outlasts a failover, and its operation must still lift that fence.
        (Failover, Failover | SwitchoverSource | Unfence) => Conflict::Join,
        // Their topics take writes already, or become copies, which the failover then releases.
        (Failover, FailbackToKafka | SwitchoverToKafka | CancelPush) => Conflict::Join,
        (Failover, _) | (CancelPush, FailbackToKafka) => Conflict::Replace,
        (CancelPush, CancelPush) | (Unfence, SwitchoverToKafka) => Conflict::Join,
        (Add | Undo | Failback, Add | Undo | Failback | SwitchoverSource) => Conflict::Join,
        (Unfence, SwitchoverSource | Unfence) => Conflict::Join,
        // The old source may be lost, and then an operation that waits for it never ends.
        (ChangeSource, Add | ChangeSource) | (Add, ChangeSource) => Conflict::Join,
        _ => Conflict::Refuse,
    }
}

/// Whether the new operation repeats a switchover with `no_salvage`.
fn gives_up_salvage(new: &MirrorOperation, running: &MirrorOperation) -> bool {
    new.consent.no_salvage
        && matches!(new.kind, Kind::SwitchoverSource | Kind::SwitchoverToKafka)
        && (new.kind, &new.mirror) == (running.kind, &running.mirror)
}

/// The running operations that the new operation ends.
pub fn replaced_by<'a>(
    image: &'a MetadataImage,
    new: &MirrorOperation,
) -> Result<Vec<&'a MirrorOperation>, Refusal> {
    let topics: HashSet<&str> = new.topics.iter().map(|topic| topic.name.as_str()).collect();
    let mut replaced = Vec::new();
    for running in image.operations.running().filter(|running| !running.validate_only) {
        let step = running.progress.step;
        // One partition without a leader must not block the topics with which the operation is done.
        let is_done = |topic: &Arc<TopicImage>| match step {
            Step::Releasing => !topic.is_failover_accepted() || every_partition_writable(topic),
            Step::Preparing => is_copy(topic, &running.mirror),
            _ => false,
        };
        let mut shared = running.topics.iter().filter(|topic| topics.contains(topic.name.as_str()));
        let overlaps = (new.is_all
            && new.mirror == running.mirror
            && !matches!(step, Step::Releasing | Step::Preparing))
            || shared.any(|topic| !image.topic(topic.name.as_str()).is_some_and(is_done));
        let gives_up_salvage = gives_up_salvage(new, running);
        let is_to_kafka = new.kind == Kind::SwitchoverToKafka;
        match conflict(new.kind, running.kind) {
            Conflict::Replace if overlaps => replaced.push(&**running),
            // A switchover to Kafka waits here for room to save whole logs. The new one goes on from its seal.
            Conflict::Refuse if overlaps && gives_up_salvage && step == Step::Sealed && is_to_kafka => {
                replaced.push(&**running)
            }
            // The new request only gives its consent to the leaders that wait for room.
            Conflict::Refuse if gives_up_salvage && step == Step::Preparing => {}
            Conflict::Refuse if overlaps => {
                let detail = format!("the {} {} has not ended", running.kind.name(), running.id);
                return Err(Reason::new(ReasonCode::OperationConflict, detail).into());
            }
            _ => {}
        }
    }
    Ok(replaced)
}

/// An undo of "all" has ended the drill. Its repetition must not do more.
fn follows_drill(image: &MetadataImage, mirror: &MirrorImage) -> bool {
    let mut own = image.commands.iter().filter(|entry| *entry.mirror == *mirror.name);
    let last = own.rfind(|entry| is_release(&entry.verb, entry.released.as_deref()));
    mirror.mode.drill.is_none() && last.is_some_and(|entry| entry.verb == Kind::Drill.name())
}

/// Gives the refusals of synchronous topics their code, and comes before any step at another cluster.
pub fn require_fitting_sync(
    image: &MetadataImage,
    new: &MirrorOperation,
    may: May<'_>,
) -> Result<(), Refusal> {
    let names = || new.topics.iter().map(|topic| topic.name.as_str());
    let mut topics = names().filter_map(|name| image.topic(name)).map(Arc::as_ref);
    let checked = match new.kind {
        Kind::Drill => require_no_wait_in_drill(image, topics),
        Kind::Failover => require_together(image, &new.mirror, names()),
        Kind::SwitchoverCopy => require_together(image, &new.mirror, names().chain(joining(image, new, may))),
        Kind::SwitchoverToKafka => topics.try_for_each(|topic| require_held_only_for(image, topic, None)),
        // For "all", the copy still has to name the topics.
        Kind::SwitchoverSource if !new.is_all || new.progress.step == Step::Ready => {
            topics.try_for_each(|topic| require_held_only_for_source(image, topic, &new.mirror))
        }
        _ => Ok(()),
    };
    checked.map_err(|error| Reason::new(ReasonCode::TopicIsSynchronous, error.message).into())
}

/// Gives the refusals of a pause and of a drill their codes.
pub fn require_fitting_mode(
    image: &MetadataImage,
    mirror: &MirrorImage,
    new: &MirrorOperation,
) -> Result<(), Refusal> {
    let coded = |code| move |error: ControlError| Refusal::from(Reason::new(code, error.message));
    let is_there = |name: &str| match image.topic(name) {
        Some(topic) => topic.is_copy_in(&mirror.name),
        None => image.pending_mirror_topics.contains_key(name),
    };
    match new.kind {
        Kind::Undo
            if new.is_all
                && follows_drill(image, mirror)
                && !new.topics.iter().all(|topic| is_there(&topic.name)) =>
        {
            let why = "the drill is over, and other topics had a real failover before it. To undo that failover too, \
                       name its topics";
            return Err(Reason::new(ReasonCode::Refused, why).into());
        }
        Kind::Drill
        | Kind::SwitchoverSource
        | Kind::SwitchoverCopy
        | Kind::SwitchoverFromKafka
        | Kind::FailbackToKafka
        | Kind::SwitchoverToKafka => {
            require_no_drill(mirror).map_err(coded(ReasonCode::Drill))?;
        }
        Kind::Add | Kind::Undo | Kind::Failback if !new.topics.iter().all(|topic| is_there(&topic.name)) => {}
        _ => return Ok(()),
    }
    require_no_pause(mirror).map_err(coded(ReasonCode::Paused))
}
