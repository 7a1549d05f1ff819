//! What the controller does for each kind of *operation*: a request, such as a failback, that is stored in the metadata
//! so that it finishes although its client or a node dies. A broker, its *driver*, checks the other cluster and
//! proposes each step. Each module implements `Procedure`, which returns the records of the start, a step or a cancel.
//!
//! A mirror keeps read-only *copies* of a *source* cluster's topics. In a *switchover*, the two swap roles without
//! loss, while a *fence* stops the writes at the source. Apache Kafka cannot mirror, so a *push* produces records back
//! to it.

mod add;
mod alter;
mod cancel_push;
mod change_source;
mod drill;
mod failback;
mod failback_to_kafka;
mod failover;
mod resume;
mod switchover_copy;
pub mod switchover_from_kafka;
mod switchover_source;
mod switchover_to_kafka;
mod undo;
mod unfence;

use common::config::mirror::mirror_config_def;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, State, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::{Next, Observed, next};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::ErrorCode;
use protocol::mirror::operations::StepProposal;

use super::context::Deciding;
use super::joining_topics::listed;
use crate::control::mirror::lookup::{INTERNAL_TOPICS, every_partition_writable};
use crate::control::mirror::permissions::May;
use crate::control::mirror::state_topic::needed_state_topic;
use crate::control::result::ControlError;

/// What a kind of operation does in the controller. The defaults fit a kind that checks first, and then makes one change.
/// The caller stores the operation.
pub(super) trait Procedure {
    /// Chooses the topics for a request that names none.
    fn select_all(&self, _image: &MetadataImage, _operation: &mut MirrorOperation) {}

    /// Drops the options that the metadata level or the mirror does not support, and returns a warning for the client.
    fn drop_unsupported(&self, _image: &MetadataImage, _operation: &mut MirrorOperation) -> Option<Reason> {
        None
    }

    /// If false, the operation also runs when the log cannot store it. Only the history has it then.
    fn must_be_stored(&self) -> bool {
        true
    }

    /// Validates the request, and takes the first step if that step needs no source.
    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        may: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        // What the controller would refuse after the checks, it refuses now.
        let changes = self.apply(deciding, operation, may)?;
        start_checks(deciding, operation, changes)
    }

    /// Returns an operation to store in place of the proposed step. It tells the driver what to leave out.
    fn reject_step(
        &self,
        _deciding: &Deciding<'_>,
        _current: &MirrorOperation,
        _proposal: &StepProposal,
    ) -> Option<MirrorOperation> {
        None
    }

    /// Adds the controller's part to a step. `operation` already has the progress and the topics of the proposal.
    fn step(
        &self,
        _deciding: &Deciding<'_>,
        _before: &MirrorOperation,
        _operation: &mut MirrorOperation,
        _proposal: &mut StepProposal,
    ) -> Result<Vec<MetadataRecord>, ControlError> {
        Ok(Vec::new())
    }

    /// The change that the operation makes when its checks have passed.
    fn apply(
        &self,
        _deciding: &mut Deciding<'_>,
        _operation: &MirrorOperation,
        _may: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        Ok(Vec::new())
    }

    /// Takes back what the operation has done so far, or refuses if it is too late.
    fn cancel(
        &self,
        _deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let way_out = match operation.progress.step {
            Step::Checking => {
                (operation.progress.state, operation.progress.reason) = (State::Cancelled, None);
                return Ok(Vec::new());
            }
            Step::Releasing => "when the topics take writes, an undo makes them copies again",
            _ => "the topics are read-only already. A failover makes them writable again",
        };
        Err(Reason::new(ReasonCode::TooLateToCancel, way_out).into())
    }

    /// Cleans up when a newer operation, such as a failover, replaces this one.
    fn give_way(
        &self,
        _deciding: &mut Deciding<'_>,
        _operation: &mut MirrorOperation,
    ) -> Vec<MetadataRecord> {
        Vec::new()
    }
}

pub(super) fn procedure(kind: Kind) -> &'static dyn Procedure {
    match kind {
        Kind::Add => &add::Add,
        Kind::Alter => &alter::Alter,
        Kind::CancelPush => &cancel_push::CancelPush,
        Kind::ChangeSource => &change_source::ChangeSource,
        Kind::Drill => &drill::Drill,
        Kind::Failback => &failback::Failback,
        Kind::FailbackToKafka => &failback_to_kafka::FailbackToKafka,
        Kind::Failover => &failover::Failover,
        Kind::Resume => &resume::Resume,
        Kind::SwitchoverCopy => &switchover_copy::SwitchoverCopy,
        Kind::SwitchoverFromKafka => &switchover_from_kafka::SwitchoverFromKafka,
        Kind::SwitchoverSource => &switchover_source::SwitchoverSource,
        Kind::SwitchoverToKafka => &switchover_to_kafka::SwitchoverToKafka,
        Kind::Undo => &undo::Undo,
        Kind::Unfence => &unfence::Unfence,
    }
}

/// Returns `changes` if the image alone lets the checks pass. Checks that need the source are left to the driver.
fn start_checks(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
    changes: Vec<MetadataRecord>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let image = deciding.image;
    if let Next::Propose(proposal) = next(operation, image, &Observed::default()) {
        let is_applied = proposal.apply && !operation.validate_only;
        operation.progress = proposal.progress;
        return Ok(if is_applied { changes } else { Vec::new() });
    }
    if operation.configs.keys().any(|key| mirror_config_def(key).is_some_and(|def| def.sensitive)) {
        let why = "the brokers must first check what this change would delete, and the cluster stores no secret for \
                   that wait. Change the secrets in a separate request";
        return Err(Refusal::new(ErrorCode::InvalidRequest, why));
    }
    // Without that topic, no broker coordinates the mirror.
    Ok(needed_state_topic(image, deciding.settings, deciding.random)?)
}

fn topics_where(image: &MetadataImage, is_meant: impl Fn(&TopicImage) -> bool) -> Vec<OperationTopic> {
    let topics = image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id));
    topics.filter(|topic| is_meant(topic)).map(|topic| listed(topic)).collect()
}

/// The topics that the mirror has yet to create.
fn pending_topics(image: &MetadataImage, mirror: &str) -> Vec<OperationTopic> {
    let pending = image.pending_mirror_topics.iter().filter(|(_, of)| ***of == *mirror);
    pending.map(|(name, _)| OperationTopic { name: name.to_string().into(), ..Default::default() }).collect()
}

fn can_be_added(topic: &TopicImage, mirror: &str) -> bool {
    topic.is_copy_in(mirror) || (every_partition_writable(topic) && !INTERNAL_TOPICS.contains(&&*topic.name))
}
