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
    /// Ask the leaders of the copy, and give their answers to `confirmed`.
    Confirm,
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
    /// What the leaders of the copy told in the last comparison of the logs.
    compared: Ends,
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
        Switchover { step, topics, fence: DescribedFence::default(), ticket: -1, compared: Ends::default() }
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
            FenceAction::Expect => Step::Confirm,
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
            (_, Ok(())) => {
                self.compared = copy.clone();
                Step::CopyOffsets
            }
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

    /// If the copy has changed before it made the ticket, the drain begins anew. An error names the hindrance.
    pub fn confirmed(&mut self, copy: &Ends) -> Result<(), Hindrance> {
        let verdict = copy.unchanged(&self.compared, &self.topics, self.ticket);
        self.step = match verdict {
            Ok(()) => Step::Ask(Side::Source, FenceAction::Seal),
            // Another command may have ended the ticket. Otherwise the copy answers with the same ticket.
            Err(Hindrance::TicketUnconfirmed(_)) => Step::Ask(Side::Copy, FenceAction::Expect),
            Err(_) => Step::Ask(Side::Source, FenceAction::Look),
        };
        verdict
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::DescribeDrainResponse;
    use protocol::mirror::describe_drain::PartitionEnd;

    use super::*;

    #[test]
    fn a_copy_with_an_open_transaction_is_not_said_to_lack_records() {
        let ends = |high_watermark, last_stable_offset| {
            let end = PartitionEnd {
                is_prepared: true,
                log_end_offset: 100,
                high_watermark,
                last_stable_offset,
                ..Default::default()
            };
            let mut ends = Ends::default();
            ends.add(DescribeDrainResponse { partitions: vec![end], ..Default::default() });
            ends
        };
        let topics = [TopicStanding { partitions: 1, ..Default::default() }];
        assert!(matches!(ends(100, 10).equal(&ends(100, 100), &topics), Err(Hindrance::OpenAtCopy(_))));
        assert!(matches!(ends(97, 10).equal(&ends(100, 100), &topics), Err(Hindrance::Behind(_, 3))));
    }

    #[test]
    fn the_fence_is_sealed_only_if_the_copy_under_the_ticket_is_the_copy_that_was_compared() {
        let (fence, ticket) = (7, 20);
        let topics = |stage, version| {
            let fence = Some(DescribedFence { stage, version, ..Default::default() });
            vec![TopicStanding { partitions: 1, released: true, fence, ..Default::default() }]
        };
        let ends = |fence_version, leader_epoch, offset| {
            let end = PartitionEnd {
                fence_version,
                leader_epoch,
                is_prepared: true,
                log_end_offset: offset,
                high_watermark: offset,
                last_stable_offset: offset,
                ..Default::default()
            };
            let mut ends = Ends::default();
            ends.add(DescribeDrainResponse { partitions: vec![end], ..Default::default() });
            ends
        };
        // A repeated command finds the fence permanent.
        for stage in [FenceStage::Closed, FenceStage::Permanent] {
            for (case, copy, side, action) in [
                ("unchanged", ends(ticket, 3, 100), Side::Source, FenceAction::Seal),
                ("no leader answers", Ends::default(), Side::Copy, FenceAction::Expect),
                ("the leader is behind in the metadata", ends(-1, 3, 100), Side::Copy, FenceAction::Expect),
                ("added again, and empty", ends(ticket, 4, 0), Side::Source, FenceAction::Look),
                ("added again, and caught up", ends(ticket, 4, 100), Side::Source, FenceAction::Look),
            ] {
                let mut machine = Switchover::new(topics(stage, fence));
                machine.answered(topics(stage, fence)).unwrap();
                machine.drained(&ends(fence, 0, 100), &ends(-1, 3, 100)).unwrap();
                machine.offsets_copied();
                machine.answered(topics(FenceStage::Expected, ticket)).unwrap();
                assert_eq!(machine.step, Step::Confirm);
                assert_eq!(machine.confirmed(&copy).is_ok(), action == FenceAction::Seal, "{case}");
                assert_eq!(machine.step, Step::Ask(side, action), "{case}");
            }
        }
    }
}
