//! The simulation, tested: each mutation takes one safety rule out, by forging what a machine is told (`forgery.rs`) or
//! by leaving out what it says. The run must then find a violation.

macro_rules! mutations {
    ($($(#[doc = $doc:literal])* $name:ident,)*) => {
        /// A rule that is taken out.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutation {
            $($(#[doc = $doc])* $name,)*
        }

        impl Mutation {
            pub const ALL: &[Mutation] = &[$(Mutation::$name,)*];

            pub fn name(self) -> &'static str {
                match self { $(Mutation::$name => stringify!($name),)* }
            }

            /// What is no longer done.
            pub fn rule(self) -> &'static str {
                match self { $(Mutation::$name => concat!($($doc),*),)* }
            }
        }
    };
}
pub(super) use mutations;

mutations! {
    /// rules.md#records-then-replay: a batch computed on another predecessor is ignored
    StrayEntryApplies,
    /// rules.md#kafkas-format: a directory of a deleted topic whose id came back is never live
    StrayDirectoryIsLive,
    /// KIP-101: a follower truncates by leader epoch, not to its high watermark
    TruncatesToHighWatermark,
    /// KIP-595: a leader compares the epoch of the follower's last batch before it sends or counts
    DivergenceIsNotSeen,
    /// only the answer to the fetch under way is applied
    LateAnswerIsApplied,
    /// KIP-320: a fetch under another leader epoch is refused
    FetchEpochIsNotChecked,
    /// rules.md#connections: only the registered process of a follower counts, on a connection that was meant for this
    /// leader
    StrangersCount,
    /// the high watermark waits for every member of the maximal ISR
    HighWatermarkDoesNotWait,
    /// the leader counts a proposed ISR until its fate is known
    ProposedIsrIsAssumed,
    /// acks=all waits for min.insync.replicas
    AcksAllBelowMinimum,
    /// the controller takes an ISR only from the leader under the current leader epoch
    IsrOfDeposedLeader,
    /// KIP-903: a member that registered anew since it fetched is not eligible
    IsrOfEarlierProcess,
    /// rules.md#loss-is-compared: a leader elected uncleanly serves nothing before its cut
    RecoveringLeaderServes,
    /// rules.md#loss-is-compared: a replica cuts only what its leader does not have
    LossCutsAtHighWatermark,
    /// rules.md#loss-is-compared: where nobody safe is left, the replica that has most is elected
    ShortestIsElected,
    /// rules.md#copied-tails-are-compared: a fetch counts only if the leader has the follower's last batch
    CopiedTailIsNotCompared,
    /// rules.md#cut-is-a-record: a cut only under exactly the current leader epoch
    CutOfDeposedLeader,
    /// rules.md#cut-is-a-record: PREPARING at most once per association
    PreparingTwice,
    /// rules.md#cut-is-a-record: PREPARING never once the suffix stands
    PreparingAfterRemove,
    /// rules.md#cut-is-a-record: STOPPING at most once per association
    StoppingTwice,
    /// rules.md#cut-is-a-record: STOPPING only when the suffix stands
    StoppingBeforeRemove,
    /// rules.md#loss-is-compared: an unclean election stays unsettled through later ones
    RecoveringIsForgotten,
    /// rules.md#cut-after-the-fetcher: waiting produces are answered READ_ONLY_TOPIC
    WaitingProducesStay,
    /// rules.md#stopping-cut: before STOPPING the high watermark has reached the log end
    StoppingDoesNotWait,
    /// rules.md#stopping-cut: without a PREPARING cut of the association nothing is cut and nothing recorded
    StopsWithoutPreparing,
    /// rules.md#stopping-cut: STOPPING reopens no transaction
    StopsAtLastStableOffset,
    /// rules.md#copied-transactions-end: the leader aborts what a failover has left open
    CopiedTransactionsStayOpen,
    /// rules.md#copied-transactions-end: the leader aborts no transaction that began after the failover
    OwnTransactionsAreAborted,
    /// rules.md#commit-before-truncation: nobody truncates before the cut is committed
    TruncatesBeforeCommit,
    /// rules.md#cut-before-fetch: a replica applies a cut before it fetches or leads
    CutIsNotApplied,
    /// rules.md#cut-before-fetch: a cut that was applied is not applied again
    CutIsAppliedTwice,
    /// rules.md#cut-before-fetch: a cut is noted once it is durable
    CutNotedBeforeDurable,
    /// rules.md#cut-before-fetch: the lowest of the missed cuts counts
    NewestMissedCutCounts,
    /// rules.md#cut-is-done: done only when each member has fetched under the cut's epoch
    ReplicasAreNotAwaited,
    /// rules.md#preparing-cut: the cut comes before the first fetch
    FetchesBeforePreparing,
    /// rules.md#preparing-cut: nothing is cut while the source could not be asked
    CouldNotAskCuts,
    /// rules.md#preparing-cut: a log that shares nothing recorded with its source is not emptied
    SharesNothingIsCut,
    /// rules.md#preparing-cut: what was recorded is only where the comparison of both logs begins
    RecordedIsNotCompared,
    /// rules.md#preparing-cut: records that only this cluster has go with a permission alone
    LocalRecordsGoUnseen,
    /// rules.md#saved-before-the-cut: records that could not be saved are not cut
    UnsavedRecordsAreCut,
    /// rules.md#undo: an undo cuts nothing below the offset of the release
    UndoCutsCopiedRecords,
    /// rules.md#last-mirrored-offsets: while the topic is not writable at the source, the asker waits
    ReadOnlySourceAnswers,
    /// rules.md#last-mirrored-offsets: a deposed controller does not answer
    DeposedControllerAnswers,
    /// rules.md#last-mirrored-offsets: an empty source never empties the last copy
    EmptySourceIsFollowed,
    /// rules.md#release: a release only for the current association and leader epoch
    ReleaseOfDeposedLeader,
    /// rules.md#release: a client writes only where a release is in the image
    ReadOnlyIsWritable,
    /// rules.md#release: what was released is never stopped again
    ReleasedIsStoppedAgain,
    /// rules.md#state-before-action: a state is durable before its action
    ActionBeforeState,
    /// rules.md#state-before-action: state writes are fenced by epoch and association
    StateWritesAreNotFenced,
    /// rules.md#add-and-remove: a remove is refused for no state that a partition is in
    RemoveIsRefused,
    /// rules.md#add-and-remove: a second add waits until every partition is released
    AddBeforeReleased,
    /// rules.md#byte-identical: a batch above the own leader epoch is not appended
    EpochMayLieAboveOwn,
    /// rules.md#byte-identical: a copy is appended only under the current leader epoch
    MirrorAppendIsNotFenced,
    /// rules.md#byte-identical: a mirror's leader answers for epochs that it does not know
    UnknownEpochsAreUndefined,
    /// I-M2: nothing above the source's last stable offset is copied
    MirrorsUndecidedData,
    /// rules.md#cut-after-the-fetcher: the fetcher is gone before a cut
    FetcherOutlivesItsStop,
    /// rules.md#source-epochs: the source shows that it has our last batch before anything is appended behind it
    LastBatchIsNotCompared,
    /// rules.md#source-epochs: a source that lost its history stays FAILED until an operator removes the topic
    FailedIsRetried,
    /// rules.md#source-epochs: a source that was cut below our end is FAILED
    SourceCutIsNotSeen,
    /// rules.md#source-epochs: the id of the newest cut that was seen advances only when the check passes
    SeenAdvancesUnchecked,
    /// rules.md#source-identity: an id that comes back starts above the epochs of the deleted topic
    EpochsStartAnew,
    /// rules.md#steady-time: pauses and retries of mirrors count steady time
    MirrorsCountWallClock,
    /// ADR 11: a copy takes note of its source's cuts with a cut of its own
    SourceCutIsNotNoted,
    /// rules.md#one-writable-side: the fence is permanent before the copy takes over
    FenceIsNotSealed,
    /// rules.md#one-writable-side: the copy takes over only with its present ticket
    OldTicketTakesOver,
    /// rules.md#one-writable-side: a cancel lifts only a fence whose ticket it has withdrawn
    CancelIgnoresNewTicket,
    /// rules.md#switchover-loses-nothing: a closed fence lets nothing pass
    TransactionsPassClosedFence,
    /// rules.md#switchover-loses-nothing: only a leader that has acted on the fence tells the end
    DrainTrustsUnfencedLeader,
    /// rules.md#switchover-loses-nothing: the drain goes to the source's log end
    DrainEndsAtHighWatermark,
    /// rules.md#switchover-loses-nothing: the copy has committed all records
    DrainIgnoresCopy,
    /// rules.md#switchover-loses-nothing: only the fence of the drain becomes permanent
    SealsAnotherFence,
    /// rules.md#pauses-and-drills: a leader that knows of a pause starts no fetcher
    PauseIsIgnored,
    /// rules.md#pauses-and-drills: the batch that fails a drill's topics over also marks the drill
    DrillIsNotMarked,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulation::{patterns, site_role, synchronous, third_site, tier};

    #[test]
    fn the_list_of_rules_names_every_mutation_of_a_rule_and_no_other() {
        let rules = include_str!("../../../../docs/development/rules.md");
        let quoted = |name: &str| rules.contains(&format!("`{name}`"));
        // In two parts, because tests/it/structure.rs would take the whole text for a citation.
        let cites_a_rule = |(_, rule): &&(&str, &str)| rule.contains(concat!("rules.md", "#"));
        let mut all = Vec::from_iter(Mutation::ALL.iter().map(|one| (one.name(), one.rule())));
        all.extend(synchronous::Mutation::ALL.iter().map(|one| (one.name(), one.rule())));
        all.extend(patterns::Mutation::ALL.iter().map(|one| (one.name(), one.rule())));
        all.extend(site_role::Mutation::ALL.iter().map(|one| (one.name(), one.rule())));
        all.extend(third_site::Mutation::ALL.iter().map(|one| (one.name(), one.rule())));
        all.extend(tier::Mutation::ALL.iter().map(|one| (one.name(), one.rule())));
        let of_rules = Vec::from_iter(all.iter().filter(cites_a_rule));
        assert!(!of_rules.is_empty(), "no mutation cites a rule");
        for (name, _) in of_rules {
            assert!(quoted(name), "{name} is not in docs/development/rules.md");
        }
        let names = rules.split('`').skip(1).step_by(2);
        let names = names.filter(|name| name.chars().next().is_some_and(char::is_uppercase));
        for name in names.filter(|name| *name != "CamelCase") {
            assert!(all.iter().any(|(known, _)| *known == name), "docs/development/rules.md names {name}");
        }
    }
}
