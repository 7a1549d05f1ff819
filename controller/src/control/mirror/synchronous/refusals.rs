//! Refuses changes, such as a pause or a drill, that would block the producers of a source that waits for this copy, or
//! would end its hold unnoticed. A failover ends the refusals at the copy, because a lost source never accepts `off`.

use std::collections::HashSet;

use common::config::mirror::synchronous::{MODE, TOPICS, configs_for_off, mode_in};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::record::ConfigMap;
use common::metadata::synchronous::SyncMode;
use kagami_mirror::synchronous::copies;
use protocol::ErrorCode;

use crate::control::result::{ControlError, refuse};

fn invalid(why: String) -> Result<(), ControlError> {
    refuse(ErrorCode::InvalidRequest, why)
}

/// The mirror that copies this topic, if its source may wait for the copy.
fn waited_for<'a>(image: &MetadataImage, topic: &'a TopicImage) -> Option<&'a str> {
    image.sync_request_of(topic)?;
    topic.mirror.as_ref().filter(|of| !of.removed && of.source_gone.is_none()).map(|of| &*of.mirror)
}

/// For a change that ends the copying of these topics. `what` names it, as in "a drill".
pub fn require_not_waited_for<'a>(
    image: &MetadataImage,
    topics: impl IntoIterator<Item = &'a TopicImage>,
    what: &str,
) -> Result<(), ControlError> {
    if image.synchronous.requests.is_empty() {
        return Ok(());
    }
    let Some(mirror) = topics.into_iter().find_map(|topic| waited_for(image, topic)) else { return Ok(()) };
    let off = configs_for_off(image, mirror, " --config ");
    invalid(format!(
        "{what} would stop the producers at the source, because it waits for the synchronous topics of mirror \
         '{mirror}'. First run `kagami mirror alter --mirror {mirror} --config {off}`, and wait until the source \
         has accepted that. A failover can then lose acknowledged records, so set the mode again afterwards"
    ))
}

/// A drill can leave the synchronous topics out.
pub fn require_no_wait_in_drill<'a>(
    image: &MetadataImage,
    topics: impl IntoIterator<Item = &'a TopicImage>,
) -> Result<(), ControlError> {
    require_not_waited_for(image, topics, "a drill").map_err(|mut error| {
        error.message +=
            ". It is safer to name only the asynchronous topics in the drill, which needs no change";
        error
    })
}

/// For a failover or a switchover of these topics. The client may not see the others, so the text does not name them.
pub fn require_together<'a>(
    image: &MetadataImage,
    mirror: &str,
    topics: impl Iterator<Item = &'a str>,
) -> Result<(), ControlError> {
    let Some(request) = image.synchronous.requests.get(mirror) else { return Ok(()) };
    let named: HashSet<&str> = topics.collect();
    let (taken, left): (Vec<_>, Vec<_>) =
        copies(image, &request.topics).partition(|topic| named.contains(&*topic.name));
    if taken.is_empty() || left.is_empty() {
        return Ok(());
    }
    invalid(format!(
        "the synchronous topics of mirror '{mirror}' change sides together, and this takes only {} of {}. Give a \
         failover --all. Repeat a switchover, as a user with permissions on all of them. Or first take these topics \
         out of {TOPICS}",
        taken.len(),
        taken.len() + left.len()
    ))
}

/// For a change of a mirror's configs, which exists or is being created.
pub fn require_able_to_confirm(
    image: &MetadataImage,
    mirror: &str,
    before: &ConfigMap,
    after: &ConfigMap,
) -> Result<(), ControlError> {
    let may_take_topics = mode_in(after) != SyncMode::Off
        && (mode_in(before) != mode_in(after) || before.get(TOPICS) != after.get(TOPICS));
    let Some(known) = image.mirrors.get(mirror).filter(|_| may_take_topics) else { return Ok(()) };
    let obstacle = if image.is_detached(mirror) {
        "is detached, so its source must not wait for it"
    } else if known.mode.pause.is_some() {
        "is paused. Resume it first"
    } else if known.mode.drill.is_some() {
        "is in a drill. End the drill first"
    } else if image.pushes_of(mirror).any(|(_, push)| push.is_running()) {
        "pushes to Apache Kafka, which waits for no copy"
    } else {
        return Ok(());
    };
    refuse(ErrorCode::InvalidConfig, format!("{MODE}: mirror '{mirror}' {obstacle}"))
}

/// At the source, before a topic becomes a copy of `peer`. That ends the topic's hold, and only the copy of the hold
/// may learn of it by taking part. `None`: the peer is no Kagami cluster.
pub fn require_held_only_for(
    image: &MetadataImage,
    topic: &TopicImage,
    peer: Option<&str>,
) -> Result<(), ControlError> {
    let mut holds = image.synchronous.holds.values().filter(|hold| hold.lift.is_none());
    let other =
        holds.find(|hold| hold.topics.contains_key(&topic.id) && Some(&*hold.copy_cluster_id) != peer);
    other.map_or(Ok(()), |hold| {
        invalid(format!(
            "topic '{}' has a synchronous copy in mirror '{}' of cluster {}, and so cannot follow another cluster. \
             Turn that mode off. If that cluster is lost, run `kagami mirror unsync --force --delete` here",
            topic.name, hold.mirror, hold.copy_cluster_id
        ))
    })
}

/// As `require_held_only_for`, with the source of a mirror. Before first contact that source may be the right one, so
/// the PREPARING cut asks again.
pub fn require_held_only_for_source(
    image: &MetadataImage,
    topic: &TopicImage,
    mirror: &str,
) -> Result<(), ControlError> {
    let source = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    source.map_or(Ok(()), |source| require_held_only_for(image, topic, Some(source)))
}
