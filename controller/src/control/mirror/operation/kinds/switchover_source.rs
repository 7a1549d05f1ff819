//! A switchover at the source. It fences its topics, and makes them copies when the other cluster has taken over.

use common::config::mirror::topics::has_active_patterns;
use common::metadata::mirror_mode::MirrorMode;
use common::metadata::operations::{MirrorOperation, State, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::Refusal;
use protocol::mirror::operations::StepProposal;

use super::{Procedure, topics_where};
use crate::control::mirror::lookup::{copied, known};
use crate::control::mirror::operation::changes::make_copies;
use crate::control::mirror::operation::conflicts::require_fitting_sync;
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::operation::switchover::{self, can_be_fenced};
use crate::control::mirror::operation::{joining_topics, salvage_waiver};
use crate::control::mirror::permissions::May;
use crate::control::mirror::topics::pause_and_drill::changed;
use crate::control::result::ControlError;

pub struct SwitchoverSource;

impl Procedure for SwitchoverSource {
    /// The driver narrows this list when it has read the list of the copy.
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| can_be_fenced(image, topic));
        salvage_waiver::prefer_waiting(image, operation);
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, name) = (deciding.image, operation.mirror.clone());
        if salvage_waiver::is_meant(image, operation) {
            return salvage_waiver::consent(deciding, operation);
        }
        let mut records =
            switchover::start(deciding, operation, "writable here", |topic| can_be_fenced(image, topic))?;
        // Until the sides have changed, the patterns of the reverse mirror would take topics of the copy.
        if !operation.validate_only
            && has_active_patterns(image, &name)
            && copied(image, &name).next().is_none()
        {
            let mirror = known(image, &name)?;
            operation.has_stopped_patterns = true;
            records.extend(changed(mirror, MirrorMode { patterns_stopped: true, ..mirror.mode.clone() }));
        }
        Ok(records)
    }

    fn step(
        &self,
        deciding: &Deciding<'_>,
        before: &MirrorOperation,
        operation: &mut MirrorOperation,
        proposal: &mut StepProposal,
    ) -> Result<Vec<MetadataRecord>, ControlError> {
        let (image, settings) = (deciding.image, deciding.settings);
        if operation.progress.step == Step::Ready
            && operation.is_running()
            && let Err(refusal) = require_fitting_sync(image, operation, &|_, _| true)
        {
            let progress = &mut operation.progress;
            progress.state = State::Failed;
            (progress.error_code, progress.reason) = (refusal.code.code(), Some(refusal.reason.described()));
        }
        joining_topics::widen_fence(image, settings, operation, proposal.fence.as_mut());
        if proposal.apply {
            joining_topics::name_staying(image, settings, operation);
        }
        Ok(joining_topics::free_unsealed(image, before, operation))
    }

    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        make_copies(deciding, operation)
    }

    fn cancel(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        switchover::cancel(deciding.image, operation, deciding.wall_ms)
    }
}
