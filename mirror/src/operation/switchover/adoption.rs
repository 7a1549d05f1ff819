//! PURE: a new switchover goes on with a fence that no operation owns. An operation whose last step has failed leaves
//! such a fence, and so did the command of an earlier release, which could take the steps itself.
//!
//! The controller runs only one switchover for each topic. So a fence that a new operation finds has no owner. The
//! source adopts it first, and only then does the copy leave out its checks. So no fence is ever set without them.

use std::collections::BTreeSet;

use common::metadata::fences::FAILOVER_TICKET;
use common::metadata::operations::{State, Step};
use common::metadata::roles::RoleChange;
use protocol::mirror::alter_fence::{FenceStage, TopicStanding};
use protocol::mirror::describe_drain::SwitchoverView;
use protocol::mirror::operations::StepProposal;

use super::source::Held;
use super::{AtCopy, Half, Turn, fence_for, wait};
use crate::reason::ReasonCode;

/// At the copy, during its checks. Without an adoption, the source would wait for these checks before it fences.
pub(super) fn has_adopted(source: &SwitchoverView) -> bool {
    source.progress.as_ref().is_some_and(|source| matches!(source.step, Step::Fenced | Step::Sealed))
}

impl Half<'_> {
    /// At the source, in its first step. `None`: there is no fence to adopt.
    pub(super) fn adopt(&self, copy: &SwitchoverView) -> Turn<Option<StepProposal>> {
        if self.peer_id.is_empty() && self.topics.iter().any(|it| fence_for(it, &copy.cluster_id).is_some()) {
            return Err(wait(ReasonCode::FirstContact, ""));
        }
        // After a failover the source may have records that the copy lacks. That needs a failback.
        let Some(Held { fence, topics }) = self.held().filter(|held| held.fence.ticket != FAILOVER_TICKET)
        else {
            return Ok(None);
        };
        let step = match fence.stage {
            FenceStage::Closing | FenceStage::Closed => Step::Fenced,
            FenceStage::Permanent => Step::Sealed,
            _ => return Ok(None),
        };
        let mut proposal = if copy.progress.is_some() {
            let chosen = self.choose_topics(copy);
            let fenced = BTreeSet::from_iter(topics.iter().map(|topic| topic.topic_id));
            let is_fenced = chosen.topics.iter().flatten().all(|topic| fenced.contains(&topic.topic_id))
                && copy.moved.iter().all(|id| fenced.contains(id));
            if chosen.progress.state != State::Running || !is_fenced || fence.mirror_name != copy.mirror_name
            {
                return Ok(None);
            }
            chosen
        } else {
            // A copy that has taken over has no step left, and so needs no operation.
            let is_taken = |topic: &TopicStanding| AtCopy::of(topic, &self.cluster_id) == AtCopy::TakenOver;
            if step != Step::Sealed
                || topics.len() < self.topics.len()
                || !self.there(copy)?.iter().all(is_taken)
            {
                return Ok(None);
            }
            // The first seal has changed the role already, if the whole mirror was meant.
            let mut proposal = self.go_to(step, None);
            proposal.progress.role_change = RoleChange::Stays;
            proposal
        };
        // Only a new fence also stops the other topics that fit the patterns.
        let progress = &mut proposal.progress;
        (progress.step, progress.coverage) = (step, None);
        if step == Step::Sealed {
            (progress.fence_version, progress.ticket) = (fence.version, fence.ticket);
        }
        Ok(Some(proposal))
    }
}
