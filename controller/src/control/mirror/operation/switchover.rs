//! What all switchovers share: their options, their topics and their fences (ADR 59).

use common::metadata::commands::UNFENCE;
use common::metadata::image::TopicImage;
use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::switchover::{DEFAULT_PAUSE_MS, Half, peer_name};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use kagami_mirror::sides::borrowed_configs::bootstrap_of;
use kagami_mirror::topics::expiry::only_warns;
use protocol::ErrorCode;
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::LONGEST_NAME;

use super::context::{Deciding, asker_of};
use crate::control::mirror::lookup::{INTERNAL_TOPICS, every_partition_writable};
use crate::control::mirror::sides::fence::{LONGEST_MS, alter_fence, with_history};
use crate::control::mirror::state_topic::needed_state_topic;
use crate::control::result::ControlError;

/// At the copy.
pub(super) fn can_take_over(image: &MetadataImage, mirror: &str, topic: &TopicImage) -> bool {
    topic.is_copy_in(mirror) && !only_warns(image, topic)
}

/// At the source.
pub(super) fn can_be_fenced(image: &MetadataImage, topic: &TopicImage) -> bool {
    every_partition_writable(topic)
        && !image.fences.get(&topic.id).is_some_and(|fence| fence.is_of_failover())
        && !INTERNAL_TOPICS.contains(&&*topic.name)
        && image.running_push(topic.id).is_none()
}

pub(super) fn set_default_options(image: &MetadataImage, operation: &mut MirrorOperation) {
    let options = &mut operation.options;
    if options.duration_ms == 0 {
        options.duration_ms = DEFAULT_PAUSE_MS;
    }
    if options.peer_name.is_empty() {
        options.peer_name = peer_name(bootstrap_of(image, &operation.mirror));
    }
}

pub(super) fn invalid(why: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, why)
}

pub(super) fn validate_options(operation: &MirrorOperation) -> Result<(), Refusal> {
    let options = &operation.options;
    let mistakes = [
        (
            operation.consent.delete_local_records,
            "a switchover truncates nothing: leave out delete_local_records",
        ),
        (options.duration_ms > LONGEST_MS, "a fence lasts at most one hour"),
        (
            options.peer_name.len() > LONGEST_NAME || options.peer_name.contains(char::is_control),
            "the name of the other cluster is too long, or is not printable",
        ),
    ];
    mistakes.into_iter().find(|(is_made, _)| *is_made).map_or(Ok(()), |(_, why)| Err(invalid(why.to_owned())))
}

/// Starts an operation between two Kagami clusters. Each topic must pass `is_wanted`, which `wanted` says in words.
pub(super) fn start(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
    wanted: &str,
    is_wanted: impl Fn(&TopicImage) -> bool,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let image = deciding.image;
    set_default_options(image, operation);
    validate_options(operation)?;
    for asked in &operation.topics {
        let topic = image.topic(asked.name.as_str()).filter(|topic| topic.id.0 == asked.topic_id);
        if !topic.is_some_and(|topic| is_wanted(topic)) {
            return Err(invalid(format!("topic '{}' is not {wanted}", asked.name.as_str())));
        }
    }
    if operation.topics.is_empty() {
        return Err(invalid(format!("no topic is {wanted}")));
    }
    Ok(needed_state_topic(image, deciding.settings, deciding.random)?)
}

/// The caller stores the operation.
pub(super) fn cancel(
    image: &MetadataImage,
    operation: &mut MirrorOperation,
    wall_ms: i64,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let too_late =
        || Reason::new(ReasonCode::TooLateToCancel, "the copy has taken over. Switch back afterwards");
    let proposal = Half::of(operation, image).cancel().ok_or_else(too_late)?;
    let records =
        proposal.fence.map(|request| change_fence(image, operation, &request, wall_ms)).transpose()?;
    operation.progress = proposal.progress;
    Ok(records.unwrap_or_default())
}

/// Only the driver knows whether a lifting is forced, and so is a change of sides.
pub(super) fn change_fence(
    image: &MetadataImage,
    operation: &MirrorOperation,
    request: &AlterFenceRequest,
    wall_ms: i64,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let mut asker = asker_of(operation);
    asker.note.verb = if *request.command.verb == *UNFENCE { UNFENCE } else { "switchover" }.into();
    with_history(image, &asker, wall_ms, request, alter_fence(image, request, wall_ms)?.records)
}
