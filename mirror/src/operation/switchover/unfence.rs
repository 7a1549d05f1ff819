//! PURE: `kagami mirror unfence` makes the source writable again after a switchover that cannot end. It refuses if the
//! copy has taken over. If the copy may have done so, the operator must force it, and accepts the risk of two writers.

use common::ids::TopicId;
use common::metadata::commands::UNFENCE;
use common::metadata::operations::{State, Step};
use common::metadata::synchronous::{SyncHold, SyncMode};
use protocol::mirror::alter_fence::{FenceAction, FenceStage};

use super::{Answers, Half, Next, SETTLES_MS, Turn};
use crate::reason::{Reason, ReasonCode};
use crate::sides::direction::Force;

/// The copy is probably lost, and the producers wait.
const FORCED_PATIENCE_MS: i64 = 3_000;

impl Half<'_> {
    /// `force` accepts that two sides may take writes, but not that they surely do.
    pub(super) fn unfence(&self, answers: &Answers, checked_for_ms: i64) -> Turn {
        let taken_over = || Ok(self.end(State::Failed, Reason::new(ReasonCode::TakenOver, "")));
        let Some(held) = self.held() else {
            let is_copy = self.topics.iter().any(|topic| topic.copied_from.is_some());
            return if is_copy {
                taken_over()
            } else {
                Ok(self.end(State::Done, self.wait_for_lost_copy(answers)?))
            };
        };
        let is_dry = self.operation.validate_only;
        let doubt = match self.peer(answers).and_then(|copy| self.fates(held.fence, copy)) {
            Ok(fates) if !fates.taken_over.is_empty() => return taken_over(),
            Ok(fates) if !fates.lost.is_empty() => Some(Reason::new(
                ReasonCode::NotKnown,
                "the copy no longer has a topic, and may have taken writes",
            )),
            // Only a real run asks the copy to withdraw.
            Ok(fates) => (fates.is_open && !is_dry)
                .then(|| Reason::new(ReasonCode::WaitsForPeer, "the copy has not withdrawn its ticket")),
            // Nobody can seal any other fence after it is lifted.
            Err(Next::Wait(reason)) => (held.fence.stage == FenceStage::Permanent).then_some(reason),
            Err(question) => return Err(question),
        };
        let mut lift = self.change(FenceAction::Lift, &held);
        match doubt {
            None => {}
            Some(_)
                if Force::from_code(self.operation.options.force) == Force::Always
                    && checked_for_ms > FORCED_PATIENCE_MS =>
            {
                lift.command.verb = UNFENCE.into();
            }
            Some(reason) => return self.within(checked_for_ms, SETTLES_MS, Err(Next::Wait(reason))),
        }
        // The next turn finds the next fence, or ends.
        Ok(if is_dry { self.done() } else { self.go_to(Step::Checking, Some(lift)) })
    }

    /// An unfence lifts no hold, so producers still wait for a strict copy that is lost.
    fn wait_for_lost_copy(&self, answers: &Answers) -> Turn<Option<Reason>> {
        let blocks = |hold: &SyncHold| {
            *hold.copy_cluster_id == *self.peer_id
                && hold.mode == SyncMode::Strict
                && hold.lift.is_none()
                && self.topics.iter().any(|topic| hold.topics.contains_key(&TopicId(topic.topic_id)))
        };
        let hold = self.image.and_then(|image| image.synchronous.holds.values().find(|hold| blocks(hold)));
        let Some(hold) = hold else { return Ok(None) };
        match self.peer(answers) {
            Ok(_) => Ok(None),
            Err(Next::Wait(_)) => {
                let advice = format!(
                    "to continue without it, set `force` and `despite_failover` in POST /v1/holds/{}/unsync",
                    hold.mirror
                );
                Ok(Some(Reason::new(ReasonCode::SyncBlocked, advice)))
            }
            Err(question) => Err(question),
        }
    }
}
