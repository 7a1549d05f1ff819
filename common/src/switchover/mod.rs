//! PURE: the steps of a switchover (ADR 37). The command and the simulation send the requests.
//!
//! Any time may pass between two steps, and other commands may run meanwhile. So each step that cannot be taken back
//! names the fence or the ticket on which it was decided.

mod drain;

use protocol::StrBytes;
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{DescribedFence, FenceAction, FenceStage, TopicStanding, TopicToFence};

pub use self::drain::{Ends, Hindrance, partition_end};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source,
    Copy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send `request()` to that side, and give the answer to `answered`.
    Ask(Side, FenceAction),
    /// Ask the leaders of both sides, and give their answers to `drained`.
    Drain,
    /// Wait for a round of group offsets, and call `offsets_copied`.
    CopyOffsets,
    /// The copy is being released. Afterwards the source may copy back.
    TakenOver,
}

#[derive(Clone, Debug)]
pub struct Switchover {
    pub step: Step,
    /// As the source's controller told last.
    pub topics: Vec<TopicStanding>,
    pub fence: DescribedFence,
    ticket: i64,
}

/// The fence is not there any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifted;

/// A fence at the source that holds writes back for the cluster `copy_id`.
pub fn fence_for<'a>(topic: &'a TopicStanding, copy_id: &StrBytes) -> Option<&'a DescribedFence> {
    topic.fence.as_ref().filter(|fence| topic.released && fence.peer_cluster_id == *copy_id)
}

pub fn named(topics: &[TopicStanding]) -> Vec<TopicToFence> {
    let name = |topic: &TopicStanding| TopicToFence {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        leader_epoch: topic.highest_leader_epoch,
    };
    topics.iter().map(name).collect()
}

impl Switchover {
    /// Also goes on with a switchover that was interrupted before the copy took over.
    pub fn new(topics: Vec<TopicStanding>) -> Switchover {
        let step = Step::Ask(Side::Source, FenceAction::Set);
        Switchover { step, topics, fence: DescribedFence::default(), ticket: -1 }
    }

    /// The caller adds the names and the duration.
    pub fn request(&self, action: FenceAction) -> AlterFenceRequest {
        let (version, ticket) = (self.fence.version, self.ticket);
        AlterFenceRequest { action, topics: named(&self.topics), version, ticket, ..Default::default() }
    }

    /// The controller has accepted the request of the present step.
    pub fn answered(&mut self, topics: Vec<TopicStanding>) -> Result<(), Lifted> {
        let Step::Ask(side, action) = self.step else { return Ok(()) };
        if action == FenceAction::TakeOver {
            self.step = Step::TakenOver;
            return Ok(());
        }
        let first = topics.first().filter(|topic| side == Side::Copy || topic.released);
        let fence = first.and_then(|topic| topic.fence.clone()).ok_or(Lifted)?;
        match side {
            Side::Source => (self.topics, self.fence) = (topics, fence),
            Side::Copy => self.ticket = fence.version,
        }
        self.step = match action {
            FenceAction::Expect => Step::Ask(Side::Source, FenceAction::Seal),
            FenceAction::Seal => Step::Ask(Side::Copy, FenceAction::TakeOver),
            _ => Step::Drain,
        };
        Ok(())
    }

    /// An error says what the drain waits for. Then the caller pauses before the next step.
    pub fn drained(&mut self, source: &Ends, copy: &Ends) -> Result<(), Hindrance> {
        let (stage, version) = (self.fence.stage, self.fence.version);
        let verdict = match stage {
            FenceStage::Closing => source.transactions_have_ended(&self.topics, version),
            _ => source.stand_still(&self.topics, version).and_then(|()| copy.equal(source, &self.topics)),
        };
        self.step = match (stage, &verdict) {
            (FenceStage::Closing, Ok(())) => Step::Ask(Side::Source, FenceAction::Close),
            (_, Ok(())) => Step::CopyOffsets,
            (FenceStage::Closed, Err(Hindrance::OpenTransaction(_))) => {
                Step::Ask(Side::Source, FenceAction::Reopen)
            }
            _ => Step::Ask(Side::Source, FenceAction::Look),
        };
        verdict
    }

    pub fn offsets_copied(&mut self) {
        self.step = Step::Ask(Side::Copy, FenceAction::Expect);
    }
}
