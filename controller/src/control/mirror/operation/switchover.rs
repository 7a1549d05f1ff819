//! The start and the cancel of a switchover's half, and of an unfence (ADR 59). Their driver takes all other steps.

use std::collections::HashSet;

use common::config::mirror::topics::has_active_patterns;
use common::metadata::commands::UNFENCE;
use common::metadata::fences::FenceStage;
use common::metadata::image::TopicImage;
use common::metadata::mirror_mode::MirrorMode;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror::expiry::only_warns;
use common::mirror::operation::switchover::{DEFAULT_PAUSE_MS, Half, peer_name};
use common::mirror::reason::{Reason, ReasonCode, Refusal};
use common::security::acl::{Operation, Resource};
use protocol::ErrorCode;
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::LONGEST_NAME;

use super::{Deciding, asker_of, late_topics, require_rights, store};
use crate::control::mirror::before_add::needed_state_topic;
use crate::control::mirror::every_partition_writable;
use crate::control::mirror::fence::{LONGEST_MS, alter_fence, with_history};
use crate::control::mirror::mode::{changed, copied, known};
use crate::control::mirror::patterns::May;
use crate::control::mirror::topics::INTERNAL_TOPICS;
use crate::control::result::ControlError;

/// Whether the operation can take this topic. The source narrows its list when it has read the list of the copy.
pub(super) fn may_take(image: &MetadataImage, kind: Kind, mirror: &str, topic: &TopicImage) -> bool {
    let fence = image.fences.get(&topic.id);
    let peer_id = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    match kind {
        Kind::SwitchoverCopy | Kind::SwitchoverFromKafka => {
            topic.is_copy_in(mirror) && !only_warns(image, topic)
        }
        Kind::SwitchoverSource => {
            every_partition_writable(topic)
                && !fence.is_some_and(|fence| fence.is_of_failover())
                && !INTERNAL_TOPICS.contains(&&*topic.name)
                && image.running_push(topic.id).is_none()
        }
        Kind::Unfence => fence.is_some_and(|fence| {
            Some(&*fence.peer_cluster_id) == peer_id
                && !matches!(fence.stage, FenceStage::Moved | FenceStage::Expected)
        }),
        _ => false,
    }
}

fn invalid(why: String) -> Refusal {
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

fn validate(image: &MetadataImage, operation: &MirrorOperation) -> Result<(), Refusal> {
    validate_options(operation)?;
    let wanted = match operation.kind {
        Kind::SwitchoverCopy => "a copy in this mirror",
        Kind::SwitchoverSource => "writable here",
        _ => "fenced for the source of this mirror",
    };
    for asked in &operation.topics {
        let topic = image.topic(asked.name.as_str()).filter(|topic| topic.id.0 == asked.topic_id);
        if !topic.is_some_and(|topic| may_take(image, operation.kind, &operation.mirror, topic)) {
            return Err(invalid(format!("topic '{}' is not {wanted}", asked.name.as_str())));
        }
    }
    if operation.topics.is_empty() { Err(invalid(format!("no topic is {wanted}"))) } else { Ok(()) }
}

pub(super) fn begin(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
    may: May<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let (image, name) = (deciding.image, operation.mirror.clone());
    let (mirror, options) = (known(image, &name)?, &mut operation.options);
    if options.duration_ms == 0 {
        options.duration_ms = DEFAULT_PAUSE_MS;
    }
    let configs = image.config(ConfigResourceType::Mirror, &name).filter(|_| options.peer_name.is_empty());
    if let Some(addresses) = configs.and_then(|configs| configs.get("bootstrap.servers")) {
        options.peer_name = peer_name(addresses);
    }
    validate(image, operation)?;
    let mut records = needed_state_topic(image, deciding.settings, deciding.random)?;
    match operation.kind {
        // Until the sides have changed, the patterns of the mirror back would take topics of the copy.
        Kind::SwitchoverSource
            if !operation.validate_only
                && has_active_patterns(image, &name)
                && copied(image, &name).next().is_none() =>
        {
            operation.has_stopped_patterns = true;
            records.extend(changed(mirror, MirrorMode { patterns_stopped: true, ..mirror.mode.clone() }));
        }
        Kind::SwitchoverCopy => operation.progress.coverage = late_topics::coverage(image, operation),
        Kind::Unfence => records.extend(cancel_halves(deciding, operation, may)?),
        _ => {}
    }
    Ok(records)
}

/// The copy withdraws its ticket when it reads that the source gives up. That opens all topics of the switchover, so the
/// unfence needs the rights of a cancel.
fn cancel_halves(
    deciding: &Deciding<'_>,
    unfence: &MirrorOperation,
    may: May<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let (image, mut records) = (deciding.image, Vec::new());
    let ids = HashSet::<_>::from_iter(unfence.topics.iter().map(|topic| topic.topic_id));
    let halves = image.operations.running().filter(|half| {
        half.kind == Kind::SwitchoverSource
            && !half.validate_only
            && half.progress.step != Step::Cancelling
            && half.topics.iter().any(|topic| ids.contains(&topic.topic_id))
    });
    for half in halves {
        let why = |lacking: &str| format!("an unfence cancels the whole switchover {}: {lacking}", half.id);
        if !may(Operation::Alter, Resource::Mirror(&half.mirror)) {
            return Err(Refusal::new(
                ErrorCode::MirrorAuthorizationFailed,
                why("this needs ALTER on its mirror"),
            ));
        }
        require_rights(image, half, may).map_err(|error| Refusal::new(error.code, why(&error.message)))?;
        if !unfence.validate_only {
            let mut half = MirrorOperation::clone(half);
            records.extend(cancel(image, &mut half, deciding.wall_ms)?);
            records.extend(store(image, &mut half, deciding.wall_ms));
        }
    }
    Ok(records)
}

/// At the end of an operation. If the copy may have taken over, the patterns stay stopped until a failback.
pub(super) fn restart_patterns(image: &MetadataImage, ended: &MirrorOperation) -> Option<MetadataRecord> {
    let mirror = image.mirrors.get(&ended.mirror).filter(|_| ended.has_stopped_patterns)?;
    let code = ended.progress.reason.as_ref().and_then(|reason| ReasonCode::from_name(&reason.code));
    let has_kept_sides = match ended.progress.step {
        Step::Checking | Step::Ready | Step::Fenced => code != Some(ReasonCode::TakenOver),
        _ => code == Some(ReasonCode::PeerGaveUp),
    };
    changed(mirror, MirrorMode { patterns_stopped: false, ..mirror.mode.clone() }).filter(|_| has_kept_sides)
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
