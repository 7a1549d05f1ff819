//! Which site is production (ADR 89). The images, the controller's records, the questions, the answers and the state of
//! each listener are the product's. The network, the drivers of operations and the wait's timer are models.
//!
//! A seed is a row of episodes. Each begins and ends with one production site and its standby, and late messages live
//! on into later episodes. So the oracle always knows which site the operator means to be production.

mod episodes;
mod fencing;
mod forgery;
mod network;
mod oracle;
mod rebuilding;
mod site;

use super::Outcome;
use super::mutation::mutations;
use super::random::Random;
use super::world::Violation;
use network::{Link, Message};
use site::Site;

mutations! {
    /// rules.md#only-a-change-of-sides: a listener reads the role, and not the state of single topics
    ListenerInfersRole,
    /// rules.md#only-a-change-of-sides: a failover makes the site production without its source
    FailoverNeedsSource,
    /// rules.md#only-a-change-of-sides: an undo of the last topic makes the site standby
    UndoKeepsRole,
    /// rules.md#only-a-change-of-sides: a failback makes the site standby
    FailbackKeepsRole,
    /// rules.md#only-a-change-of-sides: a drill changes no role
    DrillChangesRole,
    /// rules.md#only-a-change-of-sides: a recovery takes the brokers' newer snapshots
    RecoveryForgetsRoles,
    /// rules.md#halves-agree: a topic that arrives during a switchover does not count
    HalvesDoNotAgree,
    /// rules.md#halves-agree: a switchover of some topics changes no role
    PartMovesRoles,
    /// rules.md#halves-agree: the source is standby from its seal on
    SealKeepsRole,
    /// rules.md#halves-agree: the source is production again if its fence is lifted
    LiftKeepsStandby,
    /// rules.md#generations: a seal keeps the generation
    SealTakesGeneration,
    /// rules.md#generations: an undo takes a new generation
    UndoKeepsGeneration,
    /// rules.md#generations: a forced unfence takes a new generation
    UnfenceKeepsGeneration,
    /// rules.md#generations: a copy keeps the generation that its source has shown
    CopyIgnoresGeneration,
    /// rules.md#generations: a production site takes the generation of its standby
    SourceIgnoresGeneration,
    /// rules.md#notices: a site that has taken over tells its old source
    NoticeIsNotSent,
    /// rules.md#notices: a notice counts only with a higher generation
    LateNoticeWins,
    /// rules.md#notices: only the sender withdraws a notice
    AnyStandbyWithdraws,
    /// rules.md#notices: an undo ends only after its notice is withdrawn
    UndoEndsUnheard,
    /// rules.md#notices: an overruling needs consent while the sender claims production
    OverrulingIgnoresClaim,
    /// rules.md#notices: an answer that shows a second production site fails the status
    SecondClaimIsSilent,
    /// rules.md#notices: a site that answers as superseded is no rival any more
    RivalOutlivesClaim,
    /// rules.md#listeners-follow-the-role: a listener opens with the first release
    OpensBeforeRelease,
    /// rules.md#listeners-follow-the-role: a superseded site closes only when the sender's listener is open
    NoticeClosesEarly,
    /// rules.md#listeners-follow-the-role: a notice opens no listener
    NoticeOpensListener,
    /// rules.md#wait-after-a-start: a site that was down keeps its listener closed
    StartDoesNotWait,
    /// rules.md#wait-after-a-start: a notice does not end the wait
    NoticeEndsWait,
    /// rules.md#wait-after-a-start: a confirmation ends the wait
    ConfirmationKeepsWait,
    /// ADR 90: the old source is fenced as soon as it answers, also after a restore
    SourceIsNotFenced,
    /// ADR 90: an undo ends the fence
    UndoKeepsFence,
    /// ADR 90: a Kagami source judges the fence by its generation
    LateFenceWins,
    /// rules.md#rebuilt-claims-nothing: the role of a restore point opens no listener
    RebuildLeavesNoMark,
    /// rules.md#rebuilt-claims-nothing: each mirror starts paused
    RebuildPausesNothing,
    /// rules.md#rebuilt-claims-nothing: unfinished operations fail
    RebuildKeepsOperations,
    /// rules.md#rebuilt-claims-nothing: the request to wait and its proof are dropped
    RebuildKeepsProof,
    /// rules.md#rebuilt-claims-nothing: an order to fence the source is dropped
    RebuildKeepsFenceOrder,
    /// rules.md#rebuilt-claims-nothing: each rebuild needs a step of its own
    RebuildKeepsEarlierStep,
    /// rules.md#rebuilt-claims-nothing: a resume makes no site production
    ResumeAffirmsRole,
    /// rules.md#rebuilt-claims-nothing: a failover or a forced unfence opens the listener
    StepAffirmsNothing,
}

type Checked<T = ()> = Result<T, Violation>;

struct World {
    random: Random,
    mutation: Option<Mutation>,
    outcome: Outcome,
    traces: bool,
    sites: Vec<Site>,
    /// The site that the operator means to be production. The other of the first two is its standby.
    production: usize,
    made_topics: u32,
    link: Link,
    late: Vec<Message>,
    /// No two listeners may be open, not even for one step.
    is_exclusive: bool,
    /// The listener of this site must be open after each step.
    stays_open: Option<usize>,
}

impl World {
    fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn standby(&self) -> usize {
        1 - self.production
    }
}

pub fn run(seed: u64, mutation: Option<Mutation>, traces: bool) -> Outcome {
    let mut world = World {
        random: Random::new(seed),
        mutation,
        outcome: Outcome { seed, steps: 0, simulated_ms: 0, violation: None, trace: Vec::new() },
        traces,
        sites: Vec::new(),
        production: 0,
        made_topics: 0,
        link: Link::Up,
        late: Vec::new(),
        is_exclusive: true,
        stays_open: None,
    };
    let violation = world.play().err();
    Outcome { violation, ..world.outcome }
}
