//! Two clusters with a synchronous mirror in each direction (docs/development/testing.md#simulation).
//!
//! `replica.rs`, `copy.rs`, `stream.rs`, `control.rs` and `journal.rs` stand around the real machines. `producers.rs`,
//! `finisher.rs`, `groups.rs` and `shards.rs` model transactions. `faults.rs` and `scenes.rs` have the faults and the
//! operator, and `switchover.rs` drives a switchover. `oracle.rs` has the invariants of records, and `outcome.rs` those
//! of transactions.

mod control;
mod copy;
mod faults;
mod finisher;
mod groups;
mod journal;
mod log;
mod oracle;
mod outcome;
mod producers;
mod replica;
mod scenes;
mod shards;
mod stream;
mod switchover;
mod world;

use std::collections::BTreeSet;

use super::Outcome;
use super::mutation::mutations;
use world::World;

const FAULTY_STEPS: u64 = 3_000;
const HEALING_STEPS: u64 = 8_000;

/// How the records reach the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transfer {
    /// As from a source of an older version.
    Fetch,
    Stream,
}

mutations! {
    /// rules.md#held-high-watermark: a restarted leader knows the hold before its first advance
    LeaderLearnsHoldLate,
    /// rules.md#held-high-watermark: a follower joins the ISR at the replicated mark
    JoinsAtHighWatermark,
    /// rules.md#held-high-watermark: the copy reads up to the replicated mark
    CopyReadsToHighWatermark,
    /// rules.md#stream-continues: a partition takes no answer to a request from before it was named
    StreamHearsOldAnswers,
    /// rules.md#stream-continues: after an answer that the copy has not taken, it names the partition again
    StreamGoesOnAfterDrop,
    /// rules.md#confirmations: the copy confirms its high watermark, and not its log end
    ConfirmsLogEnd,
    /// rules.md#confirmations: the copy confirms only what it has checked under the source's epoch
    ConfirmsUncheckedLog,
    /// rules.md#confirmations: a failover ends the confirmations
    ConfirmsAfterFailover,
    /// rules.md#confirmations: a leader names only a request whose metadata its replica has applied
    DeposedLeaderNamesNewRequest,
    /// rules.md#confirmations: a confirmation counts only under the source's present leader epoch
    OldEpochConfirms,
    /// rules.md#confirmations: a confirmation needs at least the id of the hold
    OldRequestConfirms,
    /// rules.md#confirmations: a new id of the hold resets the confirmed offset
    ConfirmationOutlivesHold,
    /// rules.md#in-sync-is-proven: an unclean election at the copy ends the proof
    UncleanElectionKeepsProof,
    /// rules.md#in-sync-is-proven: a change of the mode ends the proof
    ModeChangeKeepsProof,
    /// rules.md#in-sync-is-proven: a lift that the copy has seen ends the proof
    LiftKeepsProof,
    /// rules.md#in-sync-is-proven: a recovery of the copy's quorum ends the proof
    RecoveryKeepsProof,
    /// rules.md#in-sync-is-proven: a hold that the source has forgotten ends the proof
    LostHoldKeepsProof,
    /// rules.md#in-sync-is-proven: the copy has reached the log end at which the leader began to hold
    AnyConfirmationCatchesUp,
    /// rules.md#in-sync-is-proven: each commit from before the hold is complete
    OlderCommitsAreNotAwaited,
    /// rules.md#in-sync-is-proven: an unclean election of the journal's shard ends the proof
    JournalLossKeepsProof,
    /// rules.md#in-sync-is-proven: an unclean election of the copy's group offsets ends the proof
    OffsetLossKeepsProof,
    /// rules.md#in-sync-is-proven: only a strict proof says that nothing is lost
    FallbackClaims,
    /// rules.md#only-a-person-lifts: the source accepts only a higher id
    LateRequestCounts,
    /// rules.md#only-a-person-lifts: a request ends only the lift that it names
    RequestIgnoresLift,
    /// rules.md#only-a-person-lifts: a time-out lifts only the hold that the leader has meant
    LateLiftCounts,
    /// rules.md#only-a-person-lifts: each forced lift has a new id
    SecondLiftKeepsId,
    /// rules.md#only-a-person-lifts: a topic that was failed over does not outlast a lift
    FailedOverTopicsRejoin,
    /// rules.md#synchronous-failover: the STOPPING cut lies at the log end
    StopsAtHighWatermark,
    /// rules.md#synchronous-failover: the high watermark of a former source stands until its PREPARING cut
    HoldEndsBeforeCut,
    /// rules.md#synchronous-failover: the journal does not replace the last round of a switchover
    TakesOverWithoutRound,
    /// rules.md#decision-first: a leader refuses the question of a deposed coordinator
    GatherIsNotFenced,
    /// rules.md#decision-first: each member of the ISR vouches for the leader that answers
    GatherTrustsDeposedLeader,
    /// rules.md#decision-first: a leader that sees the hold otherwise refuses
    GatherIgnoresView,
    /// rules.md#decision-first: a leader tells only records that the copy has confirmed
    GatherTakesUnconfirmed,
    /// rules.md#decision-first: under a lift the coordinator still asks the groups
    LiftSkipsGroups,
    /// rules.md#decision-first: markers leave only when the copy has stored the commit
    MarkersBeforeStore,
    /// rules.md#decision-first: a COMMIT marker is answered at the high watermark
    CommitMarkerAtReplicatedMark,
    /// rules.md#decision-first: EndTxn succeeds only when the commit is complete
    CommitSucceedsAtPrepare,
    /// rules.md#decision-first: no EndTxn succeeds after a failback
    CommitSucceedsAfterFailback,
    /// rules.md#journal: the copy says "stored" only after the commit of its shard
    StoredBeforeCommit,
    /// rules.md#journal: the copy names only a request from metadata in which it leads the shard
    JournalNamesNewRequest,
    /// rules.md#journal: "stored" needs at least the id of the hold
    OldRequestStores,
    /// rules.md#journal: a failover ends the stores
    StoresAfterFailover,
    /// rules.md#journal: only a later commit replaces an entry
    LateCommitReplaces,
    /// rules.md#journal: a part stays until the last stable offset has passed it
    SweepsAtHighWatermark,
    /// rules.md#journal: the sweep believes only the leaders of its image
    SweepTrustsDeposedLeader,
    /// rules.md#journal: a group offset stays until a round has copied it
    SweepsUncopiedOffset,
    /// rules.md#settling: settling precedes every release
    ReleasedBeforeSettling,
    /// rules.md#settling: only an entry with exactly its last offset commits a transaction
    AnyEntryCommits,
    /// rules.md#settling: the first offset of a transaction need not match
    FirstOffsetMustMatch,
    /// rules.md#settling: the commits are in the metadata before a group offset is written
    OffsetsBeforeCommits,
    /// rules.md#settling: the offsets of the journal need the proof
    OffsetsWithoutProof,
    /// rules.md#settling: an offset with a higher stamp stays
    OffsetsIgnoreStamps,
}

macro_rules! situations {
    ($($name:ident,)*) => {
        /// What the seeds must reach, or they show nothing.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Situation {
            $($name,)*
        }

        impl Situation {
            pub const ALL: &[Situation] = &[$(Situation::$name,)*];
        }
    };
}

situations! {
    ShownUnderProof,
    ShownInNewPartition,
    TopicJoinsProof,
    OlderCommitDelaysProof,
    LeaderChangesUnderProof,
    UncleanCopyUnderProof,
    UncleanSourceUnderProof,
    CopyIsAheadOfNewLeader,
    CopyDiverges,
    ConfirmationOfOldEpoch,
    ConfirmationOfOldRequest,
    StrictBlocks,
    FallbackLifts,
    LiftComesLate,
    RequestComesLate,
    ForcedLiftEnds,
    DeletedHoldReturns,
    SourceForgetsHold,
    CopyForgetsRequest,
    FailoverWhileJoining,
    ReleasedWithNothingLost,
    UndoIsProven,
    FailbackWithWaitingRecords,
    MirrorBackIsProven,
    MixedCommitIsStored,
    CommitUnderLift,
    DeposedFinisherIsFenced,
    JournalIsLostUnderProof,
    PartIsSwept,
    OffsetIsSwept,
    ResetOutlivesJournal,
    SettlingCommits,
    SettlingAborts,
    SettlingMovesGroup,
    SettlerIsDeposed,
    SettlingIsSkipped,
    FailbackRefusesCommit,
    SwitchoverDrainsUnderProof,
    SwitchoverGoesBack,
    SwitchoverIsGivenUp,
    SwitchedSourceIsLostUnderProof,
}

pub fn run(
    seed: u64,
    transfer: Transfer,
    mutation: Option<Mutation>,
    trace: bool,
) -> (Outcome, BTreeSet<Situation>) {
    let mut world = World::new(seed, transfer, mutation, trace);
    while world.steps < FAULTY_STEPS && world.violation.is_none() {
        world.step();
    }
    world.heal();
    let mut last_copy = None;
    while world.violation.is_none() {
        if world.is_healed() {
            // One more switchover must succeed, and end in sync.
            if !world.plan.switches || *last_copy.get_or_insert(world.plan.copy) != world.plan.copy {
                break;
            }
            world.begin_switchover();
        }
        world.step();
        if world.steps > FAULTY_STEPS + HEALING_STEPS {
            world.never_heals();
        }
    }
    let World { steps, now_ms, violation, trace, situations, .. } = world;
    (Outcome { seed, steps, simulated_ms: now_ms, violation, trace }, situations)
}
