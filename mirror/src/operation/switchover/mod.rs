//! PURE: a planned switchover between two Kagami clusters, which loses no record (ADR 59).
//!
//! The clusters share no transaction and no clock. So a switchover is two operations with one id. Each *side* changes
//! only its own cluster, and reads the other. The source *fences* its topics, so that they refuse writes. When logs,
//! configs and group offsets are equal, the copy stores a *ticket*, which allows one takeover. The source then *seals*
//! the fence: it makes the fence permanent, and names that ticket. The copy reads the seal, and takes over.
//!
//! The *driver*, which is the mirror's coordinator, calls [`Half::next`] for one side. So does the simulation.
//!
//! - `source` and `copy` have the steps of the two sides. `standing` is what each side shows to the other.
//! - `checks` must pass before the sides change, and `drain` compares the logs behind the fence.
//! - `late` handles topics that appear meanwhile. `adoption` goes on with a fence that no operation owns, and
//!   `unfence` reopens a source whose switchover cannot end.
//!
//! Invariant: at most one cluster accepts writes, unless an operator forces an unfence. What a side has read may be
//! old, so each step that cannot be taken back names the fence or the ticket on which it was decided.

mod adoption;
pub mod checks;
mod copy;
mod drain;
mod late;
mod source;
mod standing;
#[cfg(test)]
mod tests;
mod unfence;

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, TopicStanding};
use protocol::mirror::describe_drain::SwitchoverView;
use protocol::mirror::operations::StepProposal;
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::reason::DescribedReason;
use protocol::{ErrorCode, StrBytes};

pub use self::drain::{Ends, Hindrance, partition_end};
pub use self::standing::{AtCopy, fence_for, listed, named, peer_name, standing, standings, view};
use crate::reason::{Reason, ReasonCode};

pub const DEFAULT_PAUSE_MS: i64 = 30_000;
/// How long the old source sends its clients to their bootstrap address.
pub const MOVE_CLIENTS_MS: i64 = 600_000;
/// After an election or a restart, a healthy cluster needs a moment until it passes a check.
const SETTLES_MS: i64 = 15_000;
/// How long a side waits for the other side to begin. Repairing a network link days later must not move production.
const ALONE_MS: i64 = 600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source,
    Copy,
}

pub fn runs(kind: Kind) -> bool {
    matches!(kind, Kind::SwitchoverSource | Kind::SwitchoverCopy | Kind::Unfence)
}

/// Each question has its field in [`Answers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    Peer,
    Ends(Side),
    /// Are the configs equal, and have full rounds of group offsets and of ACLs begun within this time?
    Rounds {
        within_ms: i64,
    },
    Verdict,
    /// What the source deletes as a copy.
    WayBack,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    Ask(Question),
    Propose(Box<StepProposal>),
    Wait(Reason),
}

/// An error is a sentence that says what is missing.
#[derive(Debug, Default)]
pub struct Answers {
    pub peer: Option<Result<SwitchoverView, String>>,
    pub source_ends: Option<Ends>,
    pub copy_ends: Option<Ends>,
    pub rounds: Option<Result<(), String>>,
    pub verdict: Option<Vec<DescribedReason>>,
    pub way_back: Option<Result<Vec<PlannedTopic>, String>>,
}

/// What one driver remembers. A new driver begins without it, and compares again.
#[derive(Debug, Default)]
pub struct Memory {
    checks_since_ms: Option<i64>,
    ready_since_ms: Option<i64>,
    alone_since_ms: Option<i64>,
    fenced_since_ms: Option<i64>,
    comparison: Option<copy::Comparison>,
}

impl Memory {
    fn checked_for_ms(&mut self, now_ms: i64) -> i64 {
        now_ms - *self.checks_since_ms.get_or_insert(now_ms)
    }
}

/// One side of a switchover: its operation, and its own cluster at one moment.
pub struct Half<'a> {
    pub operation: &'a MirrorOperation,
    pub topics: Vec<TopicStanding>,
    pub cluster_id: StrBytes,
    /// Empty until the mirror has had its first contact.
    pub peer_id: StrBytes,
    /// `None`: this side covers no patterns.
    pub image: Option<&'a MetadataImage>,
}

/// An error stands for a question or a wait, so `?` ends the turn.
type Turn<T = StepProposal> = Result<T, Next>;

fn answer<T>(known: &Option<T>, question: Question) -> Turn<&T> {
    known.as_ref().ok_or(Next::Ask(question))
}

fn wait(code: ReasonCode, detail: impl ToString) -> Next {
    Next::Wait(Reason::new(code, detail.to_string()))
}

/// `None`: the other side goes on, or has not begun.
fn given_up(peer: &SwitchoverView) -> Option<State> {
    match peer.progress.as_ref().map(|progress| (progress.state, progress.step))? {
        (State::Cancelled, _) | (_, Step::Cancelling) => Some(State::Cancelled),
        (State::Running, _) => None,
        _ => Some(State::Failed),
    }
}

impl<'a> Half<'a> {
    pub fn of(operation: &'a MirrorOperation, image: &'a MetadataImage) -> Half<'a> {
        let id = |id: Option<&str>| StrBytes::from_string(id.unwrap_or_default().to_owned());
        let mirror = image.mirrors.get(&operation.mirror);
        Half {
            operation,
            topics: standings(image, &operation.topics),
            cluster_id: id(image.cluster_id.as_deref()),
            peer_id: id(mirror.and_then(|mirror| mirror.source_cluster_id.as_deref())),
            image: Some(image),
        }
    }

    /// After a question, call again with its answer. After a proposal or a wait, begin with no answers.
    /// `now_ms` comes from a steady clock, and is read after the last answer.
    pub fn next(&self, answers: &Answers, memory: &mut Memory, now_ms: i64) -> Next {
        let turn = match (self.operation.kind, self.operation.progress.step) {
            // The controller ends these two steps.
            (_, Step::Releasing) => Err(wait(ReasonCode::FailingOver, "")),
            (_, Step::Preparing) => Err(wait(ReasonCode::Preparing, "")),
            (Kind::SwitchoverCopy, _) => self.at_copy(answers, memory, now_ms),
            (Kind::Unfence, _) => self.unfence(answers, memory.checked_for_ms(now_ms)),
            _ => self.at_source(answers, memory, now_ms),
        };
        let is_alone = self.operation.progress.step == Step::Checking && memory.checks_since_ms.is_none();
        let alone_for_ms = now_ms - *memory.alone_since_ms.get_or_insert(now_ms);
        let turn = if is_alone { self.within(alone_for_ms, ALONE_MS, turn) } else { turn };
        turn.map_or_else(|next| next, |proposal| Next::Propose(Box::new(proposal)))
    }

    /// `None`: the copy has taken over.
    pub fn cancel(&self) -> Option<StepProposal> {
        match (self.operation.kind, self.operation.progress.step) {
            (_, Step::Releasing | Step::Preparing) => None,
            (Kind::SwitchoverCopy, _) => Some(self.withdraw(State::Cancelled, None)),
            (_, Step::Checking | Step::Ready) => Some(self.end(State::Cancelled, None)),
            _ => Some(self.give_up_fence(State::Cancelled, None)),
        }
    }

    fn peer<'b>(&self, answers: &'b Answers) -> Turn<&'b SwitchoverView> {
        match answer(&answers.peer, Question::Peer)? {
            Ok(peer) if self.peer_id.is_empty() || peer.cluster_id == self.peer_id => Ok(peer),
            Ok(peer) => Err(wait(ReasonCode::OtherSourceCluster, peer.cluster_id.as_str())),
            Err(why) => Err(wait(ReasonCode::WaitsForPeer, why)),
        }
    }

    /// The other cluster's topics, in the order of `topics`.
    fn there<'b>(&self, peer: &'b SwitchoverView) -> Turn<&'b [TopicStanding]> {
        let id = |topic: &TopicStanding| topic.topic_id;
        if !peer.topics.iter().map(id).eq(self.topics.iter().map(id)) {
            return Err(wait(
                ReasonCode::WaitsForPeer,
                "the mirror's user needs READ on all these topics in the other cluster",
            ));
        }
        Ok(&peer.topics)
    }

    /// A check that waited without end would stop the writes when nobody expects that any more.
    fn within(&self, checked_for_ms: i64, patience_ms: i64, check: Turn) -> Turn {
        match check {
            Err(Next::Wait(reason)) if checked_for_ms > patience_ms => Ok(self.end(State::Failed, reason)),
            other => other,
        }
    }

    fn go_to(&self, step: Step, fence: Option<AlterFenceRequest>) -> StepProposal {
        let mut proposal = StepProposal { fence, ..self.operation.proposal() };
        (proposal.progress.step, proposal.progress.reason) = (step, None);
        proposal
    }

    fn done(&self) -> StepProposal {
        self.end(State::Done, None)
    }

    fn end(&self, state: State, reason: impl Into<Option<Reason>>) -> StepProposal {
        let mut proposal = self.operation.proposal();
        (proposal.progress.state, proposal.progress.reason) =
            (state, reason.into().as_ref().map(Reason::described));
        if state == State::Failed {
            proposal.progress.error_code = ErrorCode::InvalidRequest.code();
        }
        proposal
    }

    fn request(&self, action: FenceAction, topics: &[TopicStanding]) -> AlterFenceRequest {
        AlterFenceRequest {
            action,
            mirror_name: StrBytes::from_string(self.operation.mirror.to_string()),
            peer_cluster_id: self.peer_id.clone(),
            peer_name: self.operation.options.peer_name.clone(),
            topics: named(topics),
            ..Default::default()
        }
    }
}
