//! Commits a leader's order to truncate (rules.md#cut-is-a-record), and raises a partition's leader epoch before it
//! copies batches of a higher one (rules.md#byte-identical).

use common::ids::*;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::{CutKind, LeaderRecoveryState, PartitionChange, TopicMirror};
use common::metadata::tier::Mark;
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use crate::control::mirror::lookup::is_released;
use crate::control::mirror::synchronous::refusals::require_held_only_for_source;
use crate::control::partition::led_partition;
use crate::control::result::{ControlError, refuse};
use crate::control::tier::partition::after_cut;

/// An epoch that lies further ahead is a source that lies (rules.md#byte-identical).
pub const MAX_EPOCH_JUMP: i32 = 1_000_000;

/// A leader asks for a cut.
#[derive(Clone, Debug, PartialEq)]
pub struct CutRequest {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub kind: CutKind,
    pub association: Option<Association>,
    pub offset: Offset,
    /// In its log; the raised epoch is above it.
    pub highest_batch_epoch: LeaderEpoch,
    pub directory: DirectoryId,
    /// STOPPING without a PREPARING cut: nothing is cut or recorded, only the epoch rises if it must.
    pub only_release: bool,
    /// PREPARING and SOURCE: the newest of the source's cuts that this one takes note of.
    pub source_cut_id: Option<CutId>,
    /// LOSS: the leader's log end.
    pub log_end: Option<Offset>,
    /// The last batch below the offset. A cut inside the ranges of a tier needs it, and other cuts ignore it.
    pub mark: Option<Mark>,
}

/// The record of a cut, if the sender may make it.
pub fn cut(
    image: &MetadataImage,
    broker: BrokerId,
    request: &CutRequest,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (topic, partition) = led_partition(image, request.id, broker, request.leader_epoch)?;
    if request.only_release && request.kind != CutKind::Stopping {
        return refuse(ErrorCode::InvalidRequest, "only STOPPING may leave the log uncut");
    }
    if request.offset < Offset::ZERO && !request.only_release {
        return refuse(ErrorCode::InvalidRequest, format!("{} is no offset", request.offset));
    }
    let current = partition.registration.leader_epoch;
    let raised = raised_epoch(current, request.highest_batch_epoch.0.saturating_add(1))?;
    let recovering = partition.registration.leader_recovery_state == LeaderRecoveryState::Recovering;
    let association = match request.kind {
        CutKind::Loss => {
            if !recovering {
                return refuse(ErrorCode::InvalidRequest, "the partition is not recovering");
            }
            None
        }
        CutKind::Preparing | CutKind::Stopping | CutKind::Source if recovering => {
            return refuse(ErrorCode::InvalidRequest, "the recovering leader's own cut comes first");
        }
        CutKind::Preparing => Some(check_preparing(image, topic, partition, request)?),
        CutKind::Source => Some(check_source(topic, partition, request)?),
        CutKind::Stopping => {
            let association = check_stopping(image, topic, partition, request)?;
            if request.only_release {
                // Nothing to cut: the copy never began. The epoch alone may have to rise.
                let rises = request.highest_batch_epoch >= current;
                let change = PartitionChange { leader_epoch: Some(raised), ..PartitionChange::default() };
                let record = MetadataRecord::PartitionChange {
                    topic_id: topic.id,
                    partition: request.id.partition,
                    change,
                };
                return Ok(if rises { vec![record] } else { Vec::new() });
            }
            Some(association)
        }
    };
    let mut records = vec![MetadataRecord::Cut {
        topic_id: topic.id,
        partition: request.id.partition,
        kind: request.kind,
        association,
        offset: request.offset,
        leader_epoch: raised,
        broker_id: broker,
        directory: request.directory,
        log_end: request.log_end,
    }];
    records.extend(after_cut(image, request.id, request.kind, request.offset, request.mark)?);
    if let (CutKind::Preparing | CutKind::Source, Some(association), Some(cut_id)) =
        (request.kind, association, request.source_cut_id)
    {
        let (topic_id, partition) = (topic.id, request.id.partition);
        records.push(MetadataRecord::SourceCutChecked { topic_id, partition, association, cut_id });
    }
    Ok(records)
}

/// The association of a request must be the newest, unreleased one.
pub fn current_association<'a>(
    topic: &'a TopicImage,
    partition: &PartitionImage,
    association: Option<Association>,
) -> Result<&'a TopicMirror, ControlError> {
    let Some(mirror) = &topic.mirror else {
        return refuse(ErrorCode::InvalidRequest, format!("topic '{}' belongs to no mirror", topic.name));
    };
    if association != Some(mirror.association) {
        return refuse(
            ErrorCode::InvalidRequest,
            format!("the newest association of topic '{}' is {}", topic.name, mirror.association),
        );
    }
    if is_released(partition, mirror) {
        return refuse(ErrorCode::InvalidRequest, format!("association {} is released", mirror.association));
    }
    Ok(mirror)
}

/// The association of a request must not be on its way out either.
fn copying_association(
    topic: &TopicImage,
    partition: &PartitionImage,
    request: &CutRequest,
) -> Result<Association, ControlError> {
    let mirror = current_association(topic, partition, request.association)?;
    if mirror.removed {
        return refuse(ErrorCode::InvalidRequest, "the topic was removed from its mirror");
    }
    Ok(mirror.association)
}

fn check_preparing(
    image: &MetadataImage,
    topic: &TopicImage,
    partition: &PartitionImage,
    request: &CutRequest,
) -> Result<Association, ControlError> {
    let association = copying_association(topic, partition, request)?;
    if partition.mirror.preparing_cut.is_some() {
        return refuse(ErrorCode::InvalidRequest, "the association has made its PREPARING cut");
    }
    if let Some(of) = &topic.mirror {
        require_held_only_for_source(image, topic, &of.mirror)?;
    }
    Ok(association)
}

/// A copy takes note of cuts of its source, each once. That its leader's log ends at or below the offset, the
/// leader alone knows (rules.md#source-epochs).
fn check_source(
    topic: &TopicImage,
    partition: &PartitionImage,
    request: &CutRequest,
) -> Result<Association, ControlError> {
    let association = copying_association(topic, partition, request)?;
    if partition.mirror.preparing_cut.is_none() {
        return refuse(ErrorCode::InvalidRequest, "the association has not made its PREPARING cut");
    }
    if request.source_cut_id <= partition.mirror.checked_source_cut {
        return refuse(ErrorCode::InvalidRequest, "the association has taken note of that cut of its source");
    }
    Ok(association)
}

fn check_stopping(
    image: &MetadataImage,
    topic: &TopicImage,
    partition: &PartitionImage,
    request: &CutRequest,
) -> Result<Association, ControlError> {
    let mirror = current_association(topic, partition, request.association)?;
    if !mirror.removed {
        return refuse(ErrorCode::InvalidRequest, "the topic was not removed from its mirror");
    }
    if partition.mirror.stopping_cut.is_some() {
        return refuse(ErrorCode::InvalidRequest, "the association has made its STOPPING cut");
    }
    if request.only_release == holds_copies(image, mirror, partition) {
        return refuse(
            ErrorCode::InvalidRequest,
            "STOPPING cuts exactly where the association made its PREPARING cut",
        );
    }
    Ok(mirror.association)
}

/// Whether the log ends with records of a source. Only then does a failover cut it, and end their transactions.
pub fn holds_copies(image: &MetadataImage, mirror: &TopicMirror, partition: &PartitionImage) -> bool {
    partition.mirror.preparing_cut.is_some() || image.is_source_change(&mirror.mirror, mirror.association)
}

/// Above the current epoch and at least `minimum`.
pub(in crate::control) fn raised_epoch(
    current: LeaderEpoch,
    minimum: i32,
) -> Result<LeaderEpoch, ControlError> {
    let raised = current.0.saturating_add(1).max(minimum);
    if raised.saturating_sub(current.0) > MAX_EPOCH_JUMP || raised == i32::MAX {
        return refuse(
            ErrorCode::InvalidRequest,
            format!("leader epoch {raised} lies more than {MAX_EPOCH_JUMP} above {current}"),
        );
    }
    Ok(LeaderEpoch(raised))
}

/// A leader asks for a leader epoch of at least `minimum` before it appends a batch with that epoch.
#[derive(Clone, Debug, PartialEq)]
pub struct RaiseRequest {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub minimum: LeaderEpoch,
}

/// The record of a raise; none where the epoch is high enough.
pub fn raise(
    image: &MetadataImage,
    broker: BrokerId,
    request: &RaiseRequest,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (topic, partition) = led_partition(image, request.id, broker, request.leader_epoch)?;
    if topic.mirror.as_ref().is_none_or(|mirror| is_released(partition, mirror)) {
        return refuse(ErrorCode::InvalidRequest, format!("topic '{}' is not mirrored", topic.name));
    }
    if request.minimum <= partition.registration.leader_epoch {
        return Ok(Vec::new());
    }
    // A cut has no such ceiling: its epoch comes from the own log, and a failover must work above the ceiling too.
    if request.minimum > LeaderEpoch::HIGHEST_IMPORTED {
        let why = format!("leader epoch {} lies above {}", request.minimum, LeaderEpoch::HIGHEST_IMPORTED);
        return refuse(ErrorCode::InvalidRequest, why);
    }
    let raised = raised_epoch(partition.registration.leader_epoch, request.minimum.0)?;
    Ok(vec![MetadataRecord::PartitionChange {
        topic_id: topic.id,
        partition: request.id.partition,
        change: PartitionChange { leader_epoch: Some(raised), ..PartitionChange::default() },
    }])
}
