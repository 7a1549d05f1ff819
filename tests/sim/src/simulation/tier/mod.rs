//! Logs with a tier in a bucket (docs/development/testing.md#simulation, ADR 105).
//!
//! A seed runs several small models. `partition` has the replicas of one log, `points` has whole clusters that share a
//! bucket, and `compaction` has cleaners. `ranges.rs` is the metadata of a log in all of them.
//! `moment` has the writer of the restore points, and `rebuild` a cluster that comes back from one.
//! `chains` has the backup of a compacted log, and `packs` the objects that the small uploads of a backup share.

mod chains;
mod compaction;
mod moment;
mod packs;
mod partition;
mod points;
mod ranges;
mod rebuild;

use super::Outcome;
use super::mutation::mutations;
use super::random::Random;
use super::world::Violation;

mutations! {
    /// rules.md#tier-upload: a leader checks its epoch after each read of the batches
    UploadIsNotChecked,
    /// rules.md#tier-upload: only batches below the last stable offset are uploaded
    UploadsUnstableRecords,
    /// rules.md#tier-upload: uploads stop at a missing range
    UploadPassesHole,
    /// rules.md#tier-upload: a broker without a valid owner object uploads nothing
    UploadsToWrongBucket,
    /// rules.md#tier-upload: the leader flushes before it commits
    CommitsUnflushed,
    /// rules.md#tier-upload: the flush covers the markers above the object
    FlushEndsWithObject,
    /// rules.md#tier-upload: a commit names the current leader epoch
    CommitOfDeposedLeader,
    /// rules.md#tier-upload: a commit names the old remote end
    CommitIgnoresOldEnd,
    /// rules.md#tier-cuts: a cut closes the open run
    CutKeepsRunOpen,
    /// rules.md#tier-cuts: a cut shortens the ranges
    CutKeepsRanges,
    /// rules.md#tier-cuts: a LOSS leaves the ranges alone
    LossShortensRanges,
    /// rules.md#tier-cuts: a cut inside the ranges brings the new mark
    CutNeedsNoMark,
    /// rules.md#tier-cuts: a failover does not cut into the bucket
    FailoverCutsIntoBucket,
    /// rules.md#tier-eviction: a replica evicts only if it holds the marked batch
    EvictsWithoutMark,
    /// rules.md#tier-eviction: a replica evicts by its synced snapshot
    EvictsByLiveImage,
    /// rules.md#tier-eviction: the snapshot has the newest cut
    EvictsBySnapshotBeforeCut,
    /// rules.md#tier-eviction: the producer state at the new local start is durable
    EvictionForgetsProducers,
    /// rules.md#tier-eviction: the base note leads to the objects of forgotten commits
    GapNeedsSharedBatch,
    /// rules.md#tier-eviction: forgotten commits count only if they continue the marked batch
    GapIsClosedUnchecked,
    /// rules.md#tier-eviction: a replica confirms the objects before it evicts
    EvictsUnconfirmed,
    /// rules.md#tier-eviction: each eviction has a confirmation of its own
    EvictsByOldConfirmation,
    /// rules.md#tier-eviction: a confirmation covers each object
    ConfirmsOnlyLastObject,
    /// rules.md#tier-eviction: a store that does not answer confirms nothing
    NotNowConfirms,
    /// rules.md#tier-attach: a follower keeps the records that the bucket has lost
    FollowerAttachesUnconfirmed,
    /// rules.md#tier-attach: a new leader saves the records that the bucket has lost
    LeaderAttachesUnsaved,
    /// rules.md#tier-attach: a new leader compares its log with the mark
    LeaderIgnoresMark,
    /// rules.md#tier-attach: a replica that has evicted the marked batch keeps its log
    EvictedBatchDiffers,
    /// rules.md#tier-attach: the base note tells which batch was evicted
    EvictedBatchIsBelieved,
    /// rules.md#tier-attach: the producer state is replayed to the remote end
    AttachTakesObjectsEnd,
    /// rules.md#tier-attach: a mirror checks the mark if its log is empty
    EmptyCopyIsNotChecked,
    /// rules.md#tier-attach: a report tells the log as it will be after attaching
    ReportIgnoresBucket,
    /// rules.md#tier-lost-markers: a new leader aborts the transactions that are open in the bucket
    LostMarkerStaysLost,
    /// rules.md#tier-lost-markers: it does so before it takes a write
    WritesBeforeAborts,
    /// rules.md#tier-lost-markers: a transaction from below the log start may still run
    AbortsBelowLogStart,
    /// rules.md#tier-log-start: eviction moves no log start
    EvictionMovesLogStart,
    /// rules.md#tier-log-start: a gap is no new log start
    GapBecomesLogStart,
    /// rules.md#tier-log-start: DeleteRecords answers after the commit
    DeletionIsAnsweredEarly,
    /// rules.md#tier-log-start: a leader that has proposed a run deletes only by commits
    FirstRunUndoesDeletion,
    /// rules.md#tier-log-start: a leader commits a start up to which it has deleted
    OwnStartIsIgnored,
    /// rules.md#tier-log-start: the log start stays in the metadata for ever
    TierStateIsDropped,
    /// rules.md#tier-log-start: the ranges stay when tiering is turned off
    TurningOffDropsRanges,
    /// rules.md#tier-reader: a reader is never told that unreadable records are gone
    NotNowIsNoRecords,
    /// rules.md#tier-reader: a comparison waits for the store
    NotNowTruncates,
    /// rules.md#tier-reader: a cut waits until its records can be saved
    NotNowLetsCutPass,
    /// rules.md#tier-reader: aborts come from the following objects too
    AbortsOfOneObject,
    /// rules.md#tier-reader: markers beyond a range do not count
    MarkersBeyondRangeCount,
    /// rules.md#tier-reader: an unreadable trailer gives no records
    LostTrailerHasNoAborts,
    /// rules.md#tier-mend: a source must match the neighbouring batch
    MendTrustsSource,
    /// rules.md#tier-mend: a follower outside the ISR is a donor too
    MendAsksOnlyIsr,
    /// rules.md#tier-mend: a follower with another history is no donor
    MendTrustsFollower,
    /// rules.md#tier-mend: a mend names the log start that it saw
    MendIgnoresLogStart,
    /// rules.md#tier-mend: older records come with the markers of their transactions
    OlderRecordsLackMarkers,
    /// rules.md#tier-mend: after a cut of such a marker every replica attaches
    CutKeepsIgnorantState,

    /// rules.md#tier-upload: a run belongs to one leader epoch
    RunOutlivesItsLeader,
    /// rules.md#tier-upload: the name of a run has the metadata term
    RunNameLacksTerm,
    /// rules.md#tier-sweep: the ranges of all listed points stay
    SweepIgnoresListedPoints,
    /// rules.md#tier-sweep: open runs stay
    SweepTakesOpenRuns,
    /// rules.md#tier-sweep: newer runs stay
    SweepTakesNewerRuns,
    /// rules.md#tier-sweep: the run of a mend stays whole
    SweepTrimsMend,
    /// rules.md#tier-sweep: an unreadable point stops the sweep
    SweepSkipsUnreadablePoint,
    /// rules.md#tier-sweep: the oldest point says what is open or newer
    SweepJudgesByNewestPoint,
    /// rules.md#tier-sweep: nothing is deleted while the first point is kept
    YoungClusterSweeps,
    /// rules.md#tier-sweep: a point of another history stops the sweep
    SweepIgnoresOtherHistory,
    /// rules.md#tier-sweep: the uploads that disks may have forgotten at a change of the term stay
    SweepTakesForgottenUploads,
    /// rules.md#tier-sweep: after a change of the term, the sweep waits for three intervals between points
    SweepOutrunsOriginal,
    /// rules.md#tier-sweep: an adopted folder waits until the oldest point has passed the adoption's check
    SweepPrecedesCheck,
    /// rules.md#tier-sweep: a later point of another owner voids an adoption
    SweepIgnoresLaterPoints,
    /// rules.md#tier-owners: a recovery draws a new owner
    RecoveryKeepsOwner,
    /// rules.md#tier-owners: a new owner has adopted nothing
    NewOwnerKeepsAdoptions,
    /// rules.md#tier-owners: a recent point of any other owner refuses an adoption
    AdoptionAsksOneOwner,
    /// rules.md#tier-owners: a missing range refuses an adoption
    AdoptsDespiteGap,
    /// rules.md#tier-owners: the time without a point that an adoption needs grows with the owner's interval
    QuietTimeIsFixed,
    /// rules.md#tier-owners: forgotten records refuse an adoption
    AdoptsForgottenRecords,
    /// rules.md#tier-owners: the ranges of a point of a forgotten history count
    AuditIgnoresPoints,
    /// rules.md#tier-owners: the newest point of each history counts
    AuditReadsOneHistory,
    /// rules.md#tier-owners: later objects in the open runs of a point count
    AuditIgnoresOpenRuns,
    /// rules.md#tier-owners: runs that no point knows count
    AuditIgnoresNewRuns,
    /// rules.md#tier-owners: the uploads before a change of the term count
    AuditIgnoresTermChanges,
    /// rules.md#tier-owners: a change of the term counts also in a forgotten history
    AuditIgnoresForgottenTerms,
    /// rules.md#tier-owners: an earlier adoption stands for the check only if the metadata or a point shows it
    ForgottenAdoptionCounts,
    /// rules.md#tier-owners: only an equal batch in another run stands for a forgotten one
    AuditComparesOffsets,
    /// rules.md#tier-points: a point is listed only if its snapshot lists the newest point
    StalePointIsListed,
    /// rules.md#tier-points: an accepted point drops at most two points
    WrongClockDropsAllPoints,
    /// rules.md#tier-points: a point that is dated in the future is dropped too
    FuturePointStays,
    /// rules.md#tier-points: an unlisted point is restored only under an anchor
    RestoresUnlistedPoint,
    /// rules.md#tier-points: no restore uses the folder of another cluster that may still run
    RestoresFromRunningRehearsal,
    /// rules.md#tier-points: a restored topic writes into new runs
    RestoreContinuesRun,
    /// rules.md#tier-points: a restored topic begins above the point's leader epochs
    RestoreBeginsAtEpochZero,
    /// rules.md#tier-points: an earlier end gets its own mark
    RestoreKeepsMark,
    /// rules.md#tier-points: a restored offset is lowered to the restored end
    GroupIsLoweredToLogEnd,
    /// rules.md#tier-points: a restored offset is lowered to the cuts since the point
    GroupIgnoresLaterCuts,

    /// rules.md#tier-moment: a point leaves out what was uploaded after its moment
    PointEndsWithUploads,
    /// rules.md#tier-moment: a partition whose uploads fall short is late
    LateUploadIsNotNamed,
    /// rules.md#tier-moment: the time of a copy counts its lag
    TimeIgnoresLag,
    /// rules.md#tier-moment: the records behind an open transaction count
    TimeIgnoresTransactions,
    /// rules.md#tier-moment: each time is compared with the moment, and not with the other times
    TimesAreOnlyCompared,
    /// rules.md#tier-moment: a note counts only under its leader epoch
    NoteOutlivesItsLeader,
    /// rules.md#tier-moment: a cut voids the time of an earlier point
    TimeOutlivesCut,
    /// rules.md#tier-moment: a transaction whose COMMIT lies beyond the end is committed
    RestoreAbortsAllOpen,
    /// rules.md#tier-moment: each other open transaction is aborted
    RestoreCommitsAllOpen,
    /// rules.md#tier-moment: without an answer, the outcomes of the previous point stay
    SilentLeaderLosesOutcomes,
    /// rules.md#tier-moment: the group offsets are read before the moment
    GroupsFollowMoment,
    /// rules.md#tier-moment: the results of the group offsets are stable at the moment
    ResultsNeedNoMarker,
    /// rules.md#tier-moment: a deadline as long as the interval waits a little for the next point
    DeadlineRacesPoint,
    /// rules.md#tier-moment: the upload deadline stays in force
    PointsReplaceDeadline,
    /// rules.md#tier-moment: a partition keeps a deadline that is longer than the interval
    PointHurriesLongDeadline,

    /// rules.md#rebuild-choice: an owner that ran beside another is not the default
    RebuildTakesLatestOwner,
    /// rules.md#rebuild-choice: an owner with records of its own is no rehearsal
    RebuildOverlooksOwnRecords,
    /// rules.md#rebuild-groups: no coordinator answers before the saved offsets are committed
    CoordinatorAnswersBeforeRebuild,
    /// rules.md#rebuild-groups: a saved offset is lowered to the rebuilt end
    RebuiltOffsetFollowsLogEnd,
    /// rules.md#rebuild-groups: no saved offset is written once clients are admitted
    LateRebuildOverwritesCommit,

    /// rules.md#tier-compaction: a log with ranges is never cleaned
    CleansLogWithRanges,
    /// rules.md#tier-compaction: the controller refuses the first commit of a compacted topic
    CompactedTopicCommits,
    /// rules.md#tier-compaction: the first upload waits for what any replica may have cleaned
    OnlyCleanedReplicaWaits,
    /// rules.md#tier-compaction: a cleaned log is no donor
    MendTakesCleanedBatches,

    /// rules.md#tier-chains: an upload reads one state of the segments
    ChainReadsLiveLog,
    /// rules.md#tier-chains: an upload ends at the high watermark
    ChainEndsAtStableOffset,
    /// rules.md#tier-chains: a leader continues a chain only if its log has the last batch
    ChainIgnoresMark,
    /// rules.md#tier-chains: each later offset must still have its record
    ChainPassesGaps,
    /// rules.md#tier-chains: only the leader that began a chain may rely on its compacted end instead
    ChainTrustsCompactedEnd,
    /// rules.md#tier-chains: a truncation below its end closes a chain
    ChainOutlivesCut,
    /// rules.md#tier-chains: a log that was copied anew begins a new chain
    ChainOutlivesRefill,
    /// rules.md#tier-chains: older records begin a new chain too
    ChainLacksOlderRecords,
    /// rules.md#tier-chains: a stale or damaged log uploads nothing
    ChainOfDamagedLog,
    /// rules.md#tier-chains: an emptied copy waits until it has the shared offsets again
    EmptiedCopyReplacesChain,
    /// rules.md#tier-chains: a chain ends above all that a cleaner has relied on
    ChainEndsInCleanedPart,
    /// rules.md#tier-chains: that includes the cleaners of other replicas
    ChainIgnoresOtherCleaners,
    /// rules.md#tier-chains: a chain follows the log start
    ChainKeepsLogStart,
    /// rules.md#tier-chains: a restore aborts the open transactions
    LoadKeepsOpenTransactions,
    /// rules.md#tier-chains: the sweep keeps the chain that is being written
    SweepTakesUnfinishedChain,
    /// rules.md#tier-chains: the sweep keeps the chains of all points
    SweepTakesReplacedChain,

    /// rules.md#tier-packs: a pack goes only after its members were copied
    RepackDeletesFirst,
    /// rules.md#tier-packs: the members of an open run stay, also before their commit
    RepackDropsUncommitted,
    /// rules.md#tier-packs: a member that nothing needs is not copied
    RepackCopiesAll,
    /// rules.md#tier-packs: a merge does not cross the log start
    MergeCrossesLogStart,
    /// rules.md#tier-packs: a reader lists the packs before the run's folder
    ReaderListsFolderFirst,
    /// rules.md#tier-packs: only a listing from the run's start proves a gap
    ResumedListingProvesGap,
    /// rules.md#tier-packs: a reader that misses an object looks for its offsets anew
    MovedObjectIsLost,
}

/// `partition` checks it for the steps of replicas, and `points` for sweeps.
const LAST_COPY_STAYS: &str =
    "no step deletes the last readable copy of a record inside its retention without consent";

type Checked = Result<(), Violation>;

fn require(holds: bool, rule: &'static str, detail: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(Violation { rule, detail: detail() }) }
}

/// What the models of one seed share.
struct Play {
    random: Random,
    mutation: Option<Mutation>,
    steps: u64,
    trace: Option<Vec<String>>,
}

impl Play {
    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>4} {}", self.steps, line()));
        }
    }

    /// Each event as often as its weight says. Each fault is left out of half of the seeds, so that the others go deep.
    fn deck<E: Copy>(&mut self, always: &[(E, usize)], faults: &[(E, usize)]) -> Vec<E> {
        let drawn = always.iter().chain(faults.iter().filter(|_| self.random.chance(500)));
        Vec::from_iter(drawn.flat_map(|(event, weight)| std::iter::repeat_n(*event, *weight)))
    }

    /// Which of the waiting messages arrives: mostly the newest, so some come very late.
    fn soon(&mut self, waiting: usize) -> usize {
        if self.random.chance(700) { waiting - 1 } else { self.random.below(waiting) }
    }

    fn draw<E: Copy>(&mut self, deck: &[E]) -> E {
        self.steps += 1;
        deck[self.random.below(deck.len())]
    }
}

/// With a mutation, only the model that has this rule runs.
pub fn run(seed: u64, mutation: Option<Mutation>, trace: bool) -> Outcome {
    let mut play = Play { random: Random::new(seed), mutation, steps: 0, trace: trace.then(Vec::new) };
    let is_from = |first: Mutation| mutation.is_some_and(|mutation| mutation as usize >= first as usize);
    let checked = if is_from(Mutation::RepackDeletesFirst) {
        packs::play(&mut play)
    } else if is_from(Mutation::ChainReadsLiveLog) {
        chains::play(&mut play)
    } else if is_from(Mutation::CleansLogWithRanges) {
        compaction::play(&mut play)
    } else if is_from(Mutation::RebuildTakesLatestOwner) {
        rebuild::play(&mut play)
    } else if is_from(Mutation::PointEndsWithUploads) {
        moment::play(&mut play)
    } else if is_from(Mutation::RunOutlivesItsLeader) {
        points::play(&mut play)
    } else if mutation.is_some() {
        partition::play(&mut play)
    } else {
        [
            partition::play,
            points::play,
            moment::play,
            rebuild::play,
            compaction::play,
            chains::play,
            packs::play,
        ]
        .iter()
        .try_for_each(|model| {
            // As with a mutation. Otherwise a seed could seem to catch one, although it fails anyway.
            play.random = Random::new(seed);
            model(&mut play)
        })
    };
    let trace = play.trace.unwrap_or_default();
    Outcome { seed, steps: play.steps, simulated_ms: 0, violation: checked.err(), trace }
}
