//! Each mutation takes one rule out: the simulation forges what a shard is told, or leaves out what a shard says.

use super::Workload;
use crate::simulation::mutation::mutations;

mutations! {
    /// C10: an answer waits until all that its operation has seen is committed
    AnswerDoesNotWait,
    /// C1: a new leader loads its log to the end
    LoadStopsEarly,
    /// C2: after a refused append the state goes back
    RefusedRecordsStay,
    /// C2: only a record that counts replaces an older record of its key
    CleanerIgnoresTransactions,
    /// C8: a caller hears an error if its records are not replicated in time
    WritesNeverTimeOut,
    /// C3: a partition moves only after its owner has given the partition up
    RevocationIsAssumed,
    /// C4: the epoch of a group is stored with the epochs of its members
    GroupEpochIsNotStored,
    /// C5: the assignment of a generation is stored before members hear the assignment
    AssignmentIsNotStored,
    /// C6: a commit under an old generation or epoch is refused
    CommitEpochIsNotChecked,
    /// C7: a member is stored only when the member has changed
    EveryHeartbeatIsNews,
    /// C9: a group that changes its protocol deletes its former record
    UpgradeKeepsClassicGroup,
    /// progress: a new coordinator starts the sessions of the stored members
    LoadStartsNoSessions,
    /// C11: InitProducerId stores the epoch that the client gets
    NewEpochIsNotStored,
    /// C12: a marker leaves only after its decision is committed
    MarkerLeavesEarly,
    /// C12: in version 2 a partition refuses the marker of the transaction before (KIP-1228)
    LateMarkerIsTaken,
    /// C12: a partition refuses the marker of a former coordinator
    DeposedCoordinatorMarks,
    /// C12: in version 2 each ending raises the epoch (KIP-890)
    EndKeepsEpoch,
    /// C13: a partition asks the coordinator before a write opens a transaction
    WriteIsNotVerified,
    /// C13: a marker ends the permits of its transaction
    PermitOutlivesMarker,
    /// C13: a transaction is complete only when every partition has confirmed its marker
    MarkerIsSentOnce,
    /// C13: a new coordinator sends the markers of the decisions in its log
    LoadForgetsDecisions,
    /// C13: the coordinator aborts the transaction of a silent producer
    TransactionsNeverTimeOut,
    /// C14: `require_stable` refuses while a transaction may change the offset
    FetchIgnoresPending,
    /// C15: the offsets of a transaction count only after its commit marker
    OffsetsCountAtOnce,
    /// C16: members get a partition only after its state is initialised
    FailedStateCountsAsReady,
    /// C16: the share coordinator refuses the writes of a former leader
    DeposedLeaderStoresState,
    /// C16: an acknowledgement is confirmed only after its write
    FailedWriteIsConfirmed,
    /// C16: a record stays with its member until the lock ends
    LocksEndEarly,
    /// C16: a record is delivered a limited number of times
    DeliveriesHaveNoLimit,
    /// C2: pruning leaves the newest snapshot of each share-partition
    PruningTakesSnapshot,
    /// C17: the ledger counts every byte of a client
    BytesGoUncounted,
    /// C17: a mute ends when the debt is paid
    MuteLastsWholeWindows,
    /// C18: a mirrored offset is refused if the log was cut since the round looked
    MirroredOffsetIgnoresCut,
    /// C18: an offset below the log start is stored as the source has it
    MirrorRaisesOffset,
    /// C18: an offset below the log start is stored with that log start
    MirrorOmitsLogStart,
    /// C19: a new coordinator reads whether a client or the mirror wrote a group last
    LoadIgnoresWriter,
    /// C19: a mirror leaves a group alone that is in use here
    MirrorOverwritesUsedGroup,
    /// C19: a mirror writes no offset after the failover
    MirrorWritesAfterFailover,
    /// C20: a cut lowers the offsets above the cut
    CutLowersNoOffset,
    /// C21: after the logs stand still, the drain waits for transactions that have begun under old metadata
    DrainIgnoresLateTransaction,
    /// C21: the drain waits for an answer of each transaction coordinator
    DrainIgnoresSilentCoordinator,
    /// C21: a coordinator refuses a round that began before the ticket
    LateRoundPassesTicket,
    /// C21: the last round reads only from coordinators that know the ticket
    LastRoundTrustsOldMetadata,
    /// C21: a fence that was open again gets a new ticket
    TicketOutlivesReopening,
}

impl Mutation {
    /// Only a violation of this invariant counts as a finding. So the mutations show that each check can fail.
    pub fn invariant(self) -> &'static str {
        self.rule().split(':').next().unwrap_or_default().trim()
    }

    pub(super) fn workload(self) -> Workload {
        use Mutation::*;
        match self {
            AnswerDoesNotWait
            | LoadStopsEarly
            | RefusedRecordsStay
            | CleanerIgnoresTransactions
            | WritesNeverTimeOut => Workload::Offsets,
            RevocationIsAssumed
            | GroupEpochIsNotStored
            | AssignmentIsNotStored
            | CommitEpochIsNotChecked
            | EveryHeartbeatIsNews
            | UpgradeKeepsClassicGroup
            | LoadStartsNoSessions => Workload::Groups,
            NewEpochIsNotStored
            | MarkerLeavesEarly
            | LateMarkerIsTaken
            | DeposedCoordinatorMarks
            | EndKeepsEpoch
            | WriteIsNotVerified
            | PermitOutlivesMarker
            | MarkerIsSentOnce
            | LoadForgetsDecisions
            | TransactionsNeverTimeOut
            | FetchIgnoresPending
            | OffsetsCountAtOnce => Workload::Transactions,
            FailedStateCountsAsReady => Workload::ShareMembers,
            DeposedLeaderStoresState
            | FailedWriteIsConfirmed
            | LocksEndEarly
            | DeliveriesHaveNoLimit
            | PruningTakesSnapshot => Workload::ShareRecords,
            BytesGoUncounted | MuteLastsWholeWindows => Workload::Quotas,
            MirroredOffsetIgnoresCut
            | MirrorRaisesOffset
            | MirrorOmitsLogStart
            | LoadIgnoresWriter
            | MirrorOverwritesUsedGroup
            | MirrorWritesAfterFailover
            | CutLowersNoOffset => Workload::Mirrored,
            DrainIgnoresLateTransaction
            | DrainIgnoresSilentCoordinator
            | LateRoundPassesTicket
            | LastRoundTrustsOldMetadata
            | TicketOutlivesReopening => Workload::Switchover,
        }
    }
}
