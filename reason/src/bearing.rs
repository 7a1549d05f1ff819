//! PURE: what each reason means for a backup (ADR 176). A restore point is whole only on evidence, so the `match` has
//! no wildcard: whoever adds a reason must say what it affects, or that it is harmless.

use crate::ReasonCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bearing {
    /// It matters only if applications move to this cluster, so the status of a backup leaves it out.
    OnlyForFailover,
    Harmless,
    /// It can make a point late, and the point's times show that.
    Hinders(Place),
    /// The point lacks something that neither its times nor its objects show.
    Marks(Lack),
    /// The copy cannot go on. The process sets it aside, and copies the topic anew.
    Renews(Renewal),
    /// The process reads the objects, uploads them again, and marks what it cannot repair.
    Damage,
}

/// Where the operator has to look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Kafka,
    Store,
    Directory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lack {
    Topic,
    Records,
    Configs,
    Acls,
    GroupOffsets,
    /// The operator has named a topic that Kafka has never shown.
    Unmatched,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    Recreated,
    MaybeRecreated,
    Gap,
    /// Kafka's log is shorter than the copy, or has other records.
    Diverged,
    /// Somebody has made the copy writable.
    NoCopy,
    /// The store has lost records that Kafka still has, and no repair has brought them back.
    Unrepaired,
}

/// Something that a restore point lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark {
    pub lack: Lack,
    /// `None`: it can affect any topic.
    pub topic: Option<String>,
    /// A sentence for the operator. No program decides by its words.
    pub text: String,
}

impl Lack {
    pub const ALL: [Lack; 6] =
        [Lack::Topic, Lack::Records, Lack::Configs, Lack::Acls, Lack::GroupOffsets, Lack::Unmatched];

    /// Restore points store it.
    pub fn name(self) -> &'static str {
        ["topic", "records", "configs", "acls", "group_offsets", "unmatched"][self as usize]
    }

    pub fn from_name(name: &str) -> Option<Lack> {
        Lack::ALL.into_iter().find(|lack| lack.name() == name)
    }
}

impl ReasonCode {
    #[rustfmt::skip]
    pub fn bearing(self) -> Bearing {
        use self::Bearing::*;
        use ReasonCode::*;
        match self {
            // Users, their access, and what clients notice. A restore into Kafka depends on none of these.
            UsersMissing | UsersDiffer | PasswordsNotCopied | PasswordsDiffer | ClientsLoseAccess | ClientsInDoubt
            | UsedWithoutAcl | AclsSkipped | ProtocolMissing | MechanismMissing | DelegationTokens | StandbyDenies
            | SourceAccessHidden | LimitNarrower | SettingDiffers | SettingMayDiffer | QuotasDiffer | StreamsGroups
            | OlderRequests | NoTransactionCoordinator | CannotFence | SourceStaysOpen | ListenerFaulty
            | ListenerFollowsNothing | FewerReplicas | LessDurable | TooFewReplicas
            | SourceAllowsEveryone | SourceRulesHidden | NameNotFound
            => OnlyForFailover,
            SourceReplaced | TopicIdMismatch | FewerPartitions => Renews(Renewal::Recreated),
            ContinuityUnproven => Renews(Renewal::MaybeRecreated),
            GapBeforeSource => Renews(Renewal::Gap),
            SourceShorter | SourceCut | SourceDiffers | NeedsRecopy | NeedsConsent => Renews(Renewal::Diverged),
            LogDamaged => Damage,
            ListingFails | TopicSkipped | PartitionsMissing | SourceDenies | NotInBackup
            => Marks(Lack::Topic),
            CorruptBatch | OldMessageFormat | UnexpectedOffset | BatchEpochAboveSource | EpochJump | AnswerRefused
            | TieredStorage | ProducerIdRange | StartsAboveSource | StaleCompaction | RestorePointUnreadable
            | UploadsOff => Marks(Lack::Records),
            ConfigsUnreadable => Marks(Lack::Configs),
            AclsNotCopied | SourceClusterHidden | NoAuthorizer | ResourceOpen => Marks(Lack::Acls),
            GroupHeldBack => Marks(Lack::GroupOffsets),
            // The partitions of a point are late for these, and the offset sync marks a point by its own obstacle.
            SourceSilent | SourceUnconfirmed | SourceLacksRequest | OtherSourceCluster | OwnCluster | Authentication
            | ForbiddenAddress | Configuration | UnsafeConnection | ReadOnlySource | SourceInDrill | SourceNotReady
            | Behind | Stalled | PartitionsFailed | GroupOffsetsOld | PatternTooWide | CertificateExpires
            => Hinders(Place::Kafka),
            RemoteUnreachable | UploadBehind | RestorePointOld | SweepStopped => Hinders(Place::Store),
            LocalStorage | DiskOffline | DiskFilling | DiskFull | QuorumCannotWrite | CoordinatorFails | CleaningFailed
            | LeaderImpaired | BrokerImpaired | NoLeader | InvariantViolated | ClusterUnreachable | NoQuorum | NodeDown
            | FirstContact => Hinders(Place::Directory),
            // These pass after a start, or the process ends them itself.
            AwaitsEviction | CatchingUp | Coordinator | GroupOffsetsAwaited | GroupOffsetsAhead | GroupOffsetsWait
            | WaitsForRecords | NewTopic | NotKnown | NotChecked | Preparing | Rebuilding | Loading | Paused
            | PatternsStopped => Harmless,
            // The judge of the points tells these, as incidents or as names that have never matched.
            SourceDeleted | CopyExpires | RecordsWiped | TopicNotFound | PatternFitsNothing => Harmless,
            // A point has the source's values, or the backup keeps more than the source.
            ConfigNotCopied | ConfigDiffers | SourceKeepsLess | SizeLimitsHistory | ShorterRetention | StartPoint
            | OlderRecordsKept | DeletedRecordsKept | NotCompacted | RemovedAtSource | GroupOffsetsDiffer | GroupDeleted
            | AclsDiffer | SourceTakesNoWrites => Harmless,
            // These belong to operations, to other sites, or to clusters of several nodes.
            NoWritableSide | SyncModeDropped | Drill | FailingOver | Refused | OperationConflict | IdInUse | Replaced
            | TooLateToCancel | CopiedFromHere | WaitsForPeer | Draining | PauseOver | PeerGaveUp | NotReady | FenceLost
            | Unconfirmed | LeftOutOfDrill | NotInherited | TestClientFailed | TakenOver | TombstonesExpired
            | OldestNotCopied | OnlyAtSource | NewSourceIsOld | TopicStays | KafkaRightMissing | GroupHasMembers
            | ConsumersRun | NotPushing | PushBehind | PushMayLag | TopicNotPushed | GroupNotPushed | ReadsTail
            | CopiesMustFollow | StaysHere | NotCarriedOver | KafkaHasWriters | KafkaTransactionOpen
            | KafkaHasMorePartitions | RecordsTooOld | TransactionDiffers | CopyIncomplete | PushedRecordsGone
            | RepairRefused | WritersRun | ProbeAccepted | ProbingStopped | KafkaNotChanged | WorkMayRepeat | PushStray
            | PushOutOfSequence | PushLost | PushRecordsGone | PushTooLate | PushRefused | KafkaStaysFenced
            | SyncJoining | SyncRefused | SyncUnknown | SyncLeaving | SyncBlocked | SyncLifted | Settling | NoSyncTopic
            | SyncTopicMissing | TopicIsSynchronous | NotArmed | WitnessUnreachable | NoSuccessor | StandsBack
            | WitnessNotWon | UnderReplicated | UnregisteredBroker | PartitionsMoving | LoginsFail | NodeFilesNotLoaded
            | CommitsRefused | MixedTransactions | SyncUnconfirmed | SyncHolding | NotTiered | TopicsMoved
            | UpgradePossible | WrongDirection | UnknownDirection | SourceTakesWrites | TakenBack | LeftAtSource
            | FailedOverAlone | OnlyAtOldSource | LeftBehind | OtherAtOldSource | NameClash | FenceDue | SourceNotFenced
            | FenceAwaitsOrder | FencedByFailover | Superseded | RebuiltProduction | TwoProductionSites
            | SourceSuperseded | FailoverForgotten | SourceListenerClosed | OldSourceNotTold | PairsMerged
            | TopicOffRole | Detached | PatternsOverlap | ClientsRefused | MirrorThrottled | BrokersRefuse
            | MinIsrLowered | BelowMinIsr | RestoreWindowTooLong | RecordsForgotten | EarlierBackup => Harmless,
        }
    }
}

impl Bearing {
    /// A newer broker may send a code that this program does not know.
    pub fn of(code: &str) -> Bearing {
        ReasonCode::from_name(code).map_or(Bearing::Marks(Lack::Topic), ReasonCode::bearing)
    }
}
