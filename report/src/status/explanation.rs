//! PURE: for each reason code, what is wrong, what follows from it, and what to do.

use kagami_mirror::reason::ReasonCode;

const NOT_COPYING: &str =
    "These partitions keep their records and copy nothing, so a failover would lose newer records.";
const KEPT_READ_ONLY: &str = "The copy keeps its records and stays read-only. Nothing new is copied into it.";
const KEEP_OR_DELETE: &str =
    "to keep the records, fail the topic over. If nobody needs them, delete the topic in this cluster.";
const NOTHING_ARRIVES: &str =
    "No records, group offsets or ACLs are copied, so a failover would lose all newer ones.";
const PUSH_STOPPED: &str =
    "Kafka receives no newer records of these partitions, so you cannot switch back to it yet.";
const REPEAT_FAILBACK: &str =
    "remove the cause, and run the failback again. Its dry run shows how the push would go on.";
const ONLY_COPY: &str =
    "This cluster may hold the only copy of these records. It keeps them, and copies nothing newer.";
const READ_AGAIN: &str = "After a failover, consumers would read records again.";

/// The problem, its consequence and the advice, worded as the fields of a finding say. The problem is the code's own
/// text, unless that text is stored and so cannot change. The reasons with which an operation waits or ends explain
/// themselves in their details.
pub fn explanation(code: ReasonCode) -> [&'static str; 3] {
    use ReasonCode::*;
    match code {
        SourceShorter => [
            "the source's log is shorter than the copy",
            ONLY_COPY,
            "to keep these records, fail the topic over and move its producers, because both clusters then \
             accept writes. To follow the source again, see the runbook.",
        ],
        SourceCut => [
            "the source has truncated records that were already copied",
            ONLY_COPY,
            "if production has moved to another cluster, follow it with `kagami mirror change-source`. Otherwise, to \
             keep these records, fail the topic over and move its producers, because both clusters then accept writes. \
             To follow the source again, see the runbook.",
        ],
        SourceDiffers => [
            "the source log differs from the copy",
            "After a failover, consumers would read other records than at the source.",
            "do what the details say, or wait for the new copy. If the partition is FAILED, follow the runbook.",
        ],
        SourceReplaced => [
            "the source has deleted a topic, and has created a new one with the same name",
            "The copy keeps the old records and stays read-only. The new topic is not copied.",
            KEEP_OR_DELETE,
        ],
        SourceDeleted => ["the source has deleted a topic", KEPT_READ_ONLY, KEEP_OR_DELETE],
        ContinuityUnproven => {
            ["the source may have deleted a topic and created it again", KEPT_READ_ONLY, KEEP_OR_DELETE]
        }
        TopicIdMismatch => {
            ["a topic has another id at the source than its copy", KEPT_READ_ONLY, KEEP_OR_DELETE]
        }
        FewerPartitions => {
            ["a topic has fewer partitions at the source than its copy", NOT_COPYING, KEEP_OR_DELETE]
        }
        SourceLacksRequest => [
            "the source does not support a request that the mirror needs",
            NOT_COPYING,
            "upgrade the source.",
        ],
        OtherSourceCluster | OwnCluster => [
            if code == OwnCluster {
                "the mirror's address leads to this cluster itself"
            } else {
                "the mirror's address leads to another cluster than its source"
            },
            NOTHING_ARRIVES,
            if code == OwnCluster {
                "correct bootstrap.servers of the mirror, or the DNS name that it uses."
            } else {
                "correct bootstrap.servers of the mirror, or the DNS name that it uses. If that cluster has taken over \
                 from the source, follow it with `kagami mirror change-source`."
            },
        ],
        CorruptBatch | UnexpectedOffset | BatchEpochAboveSource | EpochJump => [
            "the source has sent a batch that is damaged or out of order",
            NOT_COPYING,
            "check the partition's log at the source, or move its leader there to another replica.",
        ],
        AnswerRefused => [
            "the source has sent an answer that is too large or cannot be read",
            NOT_COPYING,
            "if it is too large, raise mirror.fetch.memory.bytes. Otherwise check the source's broker and any proxy.",
        ],
        OldMessageFormat => [
            "the source has records in a message format from before Kafka 0.11",
            "No mirror can copy these records, and the partitions stop at them.",
            "wait until the source has deleted them. If the topic is not compacted, the copy can begin after them.",
        ],
        GapBeforeSource => [
            "the source has deleted records before they were copied, and only this cluster has the older ones",
            "A log cannot have a gap, so these partitions keep their older records and copy nothing. Other topics go on.",
            "let this cluster save and delete the older records: fail the topic over, and then undo that with \
             --delete-older-records. Leave the clients at the source.",
        ],
        TieredStorage => [
            "the source does not serve records that it has moved to tiered storage",
            NOT_COPYING,
            "check the remote storage of the source.",
        ],
        LocalStorage => [
            "a broker of this cluster cannot use its log",
            NOT_COPYING,
            "check the broker's disk and its log messages. The mirror retries by itself.",
        ],
        ProducerIdRange => [
            "the source uses producer ids of this cluster's own range",
            "The mirror does not copy their batches, because it could mix up two producers.",
            "check that the mirror points at the right cluster.",
        ],
        FirstContact => [
            "the controller has not recorded the source's cluster id",
            "Copying cannot begin until it has.",
            "check that this cluster has an active controller.",
        ],
        Authentication => [
            "the mirror cannot authenticate to the source",
            NOTHING_ARRIVES,
            "correct the credentials or certificates of the mirror. It retries by itself.",
        ],
        ForbiddenAddress => [
            "the brokers may not connect to an address of the source",
            NOTHING_ARRIVES,
            "correct the address, or allow it in the configuration of the brokers.",
        ],
        Configuration => [
            "the brokers cannot use the mirror's configuration",
            NOTHING_ARRIVES,
            "correct the key or file that is named above. The mirror retries by itself.",
        ],
        NoWritableSide => [
            "both clusters copy these topics from each other",
            "Producers can write to neither cluster.",
            "fail the topics over at the cluster where production should run.",
        ],
        Coordinator => [
            "the brokers cannot use the internal topic __mirror_state",
            "Partitions cannot change their state, so copying can stop and a failover cannot finish.",
            "bring back the brokers that hold the replicas of this topic.",
        ],
        ReadOnlySource => [
            "a topic is not writable at the source",
            "Producers cannot write to it there.",
            "find out where production should run, and make the topic writable only in that cluster.",
        ],
        SourceInDrill => [
            code.text(),
            "The source gives this cluster no test records, so these partitions stand still. A failover here would \
             lack all that production has accepted since then.",
            "end the drill at the source. The copy then goes on by itself.",
        ],
        Paused => ["the mirror is paused", NOTHING_ARRIVES, "resume the mirror."],
        Drill => [
            "a drill (a test failover) has not ended",
            "Its topics are writable in this cluster and are not copied, so a real failover would lack newer records.",
            "end the drill with an undo, which truncates the test records.",
        ],
        SourceSilent => [
            "the source is unreachable",
            "Nothing is copied. A failover would lose whatever the source has accepted since its last answer.",
            "if the source still runs, restore the network link. If it is lost, fail over.",
        ],
        Preparing => [
            "copying has not begun",
            "A failover now would lack the records of these topics.",
            "wait. If this lasts, remove the obstacle named above.",
        ],
        FailingOver => [
            "a failover has not finished",
            "These partitions do not accept writes yet.",
            "wait. The cluster finishes the failover by itself once their replicas are available.",
        ],
        NotKnown => [
            "part of the state is not known",
            "Something may be missing that this check cannot see.",
            "this is normal for some seconds after a change or a restart. If it lasts, remove the cause named above.",
        ],
        CatchingUp => [
            "the copy has not caught up with the source yet",
            "A failover now would lose the records that are still to be copied.",
            "wait. This is normal for a new topic, and for a moment after a leader has changed.",
        ],
        Behind => [
            "the copy is more than a minute behind the source",
            "A failover now would lose the records of that time.",
            "check the network link, throttles and quotas, and look for a long transaction at the source.",
        ],
        Stalled => [
            "the source has more records, but none has arrived for 30 seconds",
            "The copy falls behind, and a failover would lose the newer records.",
            "check the source's brokers, and its remote storage if it uses tiered storage.",
        ],
        AwaitsEviction => [
            "the mirror has paused partitions, because a replica's disk is at least 85 % full",
            "The copy falls behind until the broker has uploaded tiered records and removed them from its disk.",
            "if this lasts for more than a few minutes, check the object store, and what else fills the disk.",
        ],

        KafkaRightMissing => [code.text(), "", "grant the permission at Kafka."],
        GroupHasMembers => [
            code.text(),
            "Kafka does not accept new offsets for a group that has members.",
            "stop these consumers at Kafka.",
        ],
        ConsumersRun => [code.text(), "", ""],
        NotPushing => {
            [code.text(), PUSH_STOPPED, "remove the cause named above. If no push has begun, run a failback."]
        }
        PushBehind => [
            code.text(),
            "A switchover would have to pause the writes for long.",
            "wait, and check the network link and the quotas at Kafka.",
        ],
        GroupNotPushed => [
            code.text(),
            "After a switchover, these consumers would read records again.",
            "remove the cause named above. The mirror retries by itself.",
        ],
        PushStray | PushOutOfSequence | PushLost | PushRecordsGone | PushTooLate | PushRefused => {
            [code.text(), PUSH_STOPPED, REPEAT_FAILBACK]
        }
        KafkaNotChanged => [
            code.text(),
            "The fence or the push that needs this config is not in force, or is not lifted yet.",
            "remove the cause named above. The mirror retries by itself.",
        ],
        WorkMayRepeat => [code.text(), "Applications can process these records again.", ""],

        SyncJoining => [
            code.text(),
            "A failover can still lose acknowledged records.",
            "wait until the copy has caught up. If another finding stops the records or the offset sync, \
             fix that first.",
        ],
        SyncRefused => [
            code.text(),
            "A failover can lose acknowledged records.",
            "remove the cause named above, or copy asynchronously.",
        ],
        SyncUnknown => [
            code.text(),
            "Producers at the source may be blocked, or a failover can lose acknowledged records.",
            "check whether the source still runs, and look at its status.",
        ],
        SyncLeaving => [
            code.text(),
            "Until it has, its producers can wait for this copy.",
            "restore the network link, or run `kagami mirror unsync` at the source.",
        ],
        NoSyncTopic => [
            code.text(),
            "A failover can lose acknowledged records of every topic.",
            "correct mirror.sync.topics.",
        ],
        SyncTopicMissing => [
            code.text(),
            "If the name is mistyped, a failover can lose acknowledged records of the real topic.",
            "give the corrected list in place of LIST, and leave out --dry-run.",
        ],

        LogDamaged => [
            code.text(),
            "Consumers cannot read these records from this replica.",
            "check the disk or the bucket. The records are copied again if a running replica has them, or the source \
             while the topic is a copy.",
        ],
        StartsAboveSource => [
            code.text(),
            "After a failover, consumers could not read these records.",
            "wait while this cluster copies them, or remove the obstacle named above.",
        ],
        ShorterRetention => [
            code.text(),
            "After a failover, consumers could not read the older records.",
            "if they need them, raise the retention in this cluster.",
        ],
        StartPoint => [code.text(), "After a failover, consumers could not read the older records.", ""],
        OlderRecordsKept => {
            [code.text(), "This may be their only copy, and the retention of this cluster deletes them.", ""]
        }
        DeletedRecordsKept => [
            "this cluster still has records that a client has deleted at the source",
            "Consumers can read them in this cluster, also after a failover. A switchover to this cluster refuses.",
            "delete them in this cluster too. That also deletes all older records, and no other copy of those exists.",
        ],
        StaleCompaction => [
            code.text(),
            "After a failover, these keys would come back.",
            "wait while this cluster copies the log again, or remove the obstacle named above.",
        ],
        NotCompacted => [
            code.text(),
            "Consumers get each key's latest value, but the log grows, and deleted values stay in the bucket.",
            "to compact the copy, delete it in this cluster, and add the topic to the mirror again.",
        ],
        NeedsConsent => [
            code.text(),
            "Nothing is deleted, and the step does not run, until you consent.",
            "look at the loss in a dry run, and consent only if nobody needs these records.",
        ],
        SourceNotReady => [
            code.text(),
            "What the source lacks is missing in this cluster too.",
            "check the status of the source.",
        ],
        SourceTakesWrites => [
            code.text(),
            "These records are not copied to this cluster, so its consumers never see them.",
            "if production runs in this cluster, move the remaining producers to it. The dry run of a failback shows \
             what becomes of their records.",
        ],
        TakenBack => [
            code.text(),
            "Production runs in the other cluster. This cluster still accepts writes, but production never sees them.",
            "keep all clients away from this cluster, and make it a copy again with a failback.",
        ],
        Superseded => [
            code.text(),
            "Clients that are connected to this cluster can still write, but production never sees their records.",
            "move these clients to production, and make this cluster a copy with a failback.",
        ],
        TwoProductionSites => [
            code.text(),
            "Clients can write to both, and the records of one of them will be truncated.",
            "decide where production runs. At the other cluster, undo its failover or fail back. If that cluster no \
             longer exists, run `kagami mirror unfence --force`.",
        ],
        SourceSuperseded => [
            code.text(),
            "This copy gets nothing that production writes, so a failover to it would lose all those records.",
            "change the source of this mirror to that cluster. If the command shows an address, first make sure that \
             it is yours. A cluster that needs credentials needs its name there.",
        ],
        FailoverForgotten => [
            code.text(),
            "They were restored or recovered to an earlier state, so the topics are read-only again. Waiting does not \
             change that.",
            "repeat the failover, which keeps the records of this cluster. If production should run at the source, as \
             after a drill, then run `kagami mirror add --topic TOPIC --delete-local-records` in this cluster for each \
             topic, first with --dry-run. That deletes the records that only this cluster has. After the last topic, \
             the source is production and this cluster is its standby.",
        ],
        ListenerFollowsNothing => [
            code.text(),
            "That listener would stay closed after a failover or a switchover, so clients could not move here.",
            "correct the name in mirror.bootstrap.listeners, and restart the brokers. If the name is right, create that \
             mirror.",
        ],
        SourceListenerClosed => [
            code.text(),
            "Clients that list the bootstrap listeners find no cluster.",
            "if this cluster is production, set mirror.bootstrap.first.cluster.id to its id, and restart the brokers. \
             If it has lost its data, fail over at the copy.",
        ],
        SourceStaysOpen => [
            code.text(),
            "If the source returned after a failover, new clients could write there.",
            "remove the cause named above.",
        ],
        OldSourceNotTold => [
            code.text(),
            "Its status does not show that production has moved, and its bootstrap listener can be open.",
            "grant that permission. Until then, keep the clients away from the old source.",
        ],
        Detached => [
            code.text(),
            "This cluster is no standby. A failover does not notify or fence the source, and opens no bootstrap listener.",
            "none for a staging cluster or a clone. To reverse `failover --detach`, undo that failover.",
        ],
        MirrorNameShared => [
            code.text(),
            "Below metadata level 5, the old source can ignore the notice of a failover, and keep accepting writes. A \
             switchover or a failback of these mirrors is refused.",
            "when all nodes run the new version, raise the metadata level at both clusters.",
        ],
        PairsMerged => [
            code.text(),
            "A failover or a switchover of one pair would also act on the other, or would miss it. A topic in the wrong \
             mirror also lacks its patterns and its synchronous mode.",
            "take the step that this finding names. Then check the status again, which shows the next step.",
        ],
        TopicOffRole => [
            code.text(),
            "Clients that use a bootstrap listener cannot write to such a topic.",
            "if that is not intended, move the topic with a switchover, or with an undo of its failover.",
        ],
        LeftAtSource => [
            code.text(),
            "Consumers of this cluster do not see them.",
            "if you need these records, read them at the old source before a failback.",
        ],
        OnlyAtOldSource => [
            code.text(),
            "Clients of this cluster do not see its records, and a failback does not move it.",
            "if you need the topic, add it to this mirror, and move it with a switchover after the failback. \
             Otherwise delete it at the old source, or name it in mirror.topics.exclude.",
        ],
        LeftBehind => [
            code.text(),
            "Production does not have its records, and they are lost if the old site is lost.",
            "at the production site, add the topic to the mirror that copied the old site, and then move it with a \
             switchover. If production does not need it, delete it at the old site, or name it in \
             mirror.topics.exclude.",
        ],
        OtherAtOldSource | NameClash => [
            code.text(),
            "Each cluster has created its own topic, and Kagami never merges two topics. Neither has the records of \
             the other, and neither gets a copy.",
            "keep the topic in this cluster, because it has the records of production. At the old site, read the \
             records that you still need, and then delete the topic there. After the failback, the old site copies \
             the topic of production. To keep both topics without a copy, name them in mirror.topics.exclude.",
        ],

        ListingFails => [
            code.text(),
            "New topics and partitions are not copied, so a failover would lack them.",
            "check the network link, and the DESCRIBE permission of the mirror's user at the source.",
        ],
        PatternsStopped => [
            code.text(),
            "New topics of the source are not copied.",
            "remove the patterns, and then set them again.",
        ],
        TopicSkipped => [
            code.text(),
            "A failover would lack this topic.",
            "remove the cause named above, and the mirror copies the topic. If this cluster has too few brokers, start \
             the missing broker or add one. Only if another topic has its name here, and production uses the source's \
             topic: read the records that you still need, and then delete the topic in this cluster. If you want no \
             copy, add the name to mirror.topics.exclude.",
        ],
        PartitionsMissing => [
            code.text(),
            "A failover would lack all records of these partitions. With a strict mirror, their producers wait.",
            "remove the cause named above. If this cluster has too few brokers, start the missing broker or add one. \
             The mirror then creates the partitions and copies their records.",
        ],
        TopicNotFound => [
            code.text(),
            "If the name is mistyped, the real topic is not copied.",
            "correct the name, or let the mirror's user describe the topic at the source.",
        ],
        PatternFitsNothing => [
            code.text(),
            "If it is mistyped, the topics that it was meant for are left out.",
            "check the list, and that the mirror's user may describe the topics. To correct it, \
             give the whole list in place of LIST, and leave out --dry-run.",
        ],
        PatternTooWide => [
            code.text(),
            "The source hides such topics without an error, so the mirror would neither copy nor report them.",
            "at the source, grant READ and DESCRIBE_CONFIGS on all names that the pattern matches. Or narrow the pattern.",
        ],
        PatternsOverlap => [
            code.text(),
            "The topic has the other mirror's synchronous mode, and fails over only with that mirror.",
            "name the topic in mirror.topics.exclude of the mirror that should not have it. To move it to this mirror, \
             then fail over only that topic, and add it here.",
        ],
        TopicLeftOut => [
            code.text(),
            "A failover would lack this topic.",
            "add the topic by its name, or name it in mirror.topics.exclude.",
        ],
        ConfigsUnreadable => [
            code.text(),
            "The copy may keep, compact or refuse records differently from the source.",
            "give the mirror's user DESCRIBE and DESCRIBE_CONFIGS on these topics at the source.",
        ],
        ConfigNotCopied => [
            code.text(),
            "After a failover, the topic could delete or refuse other records than at the source.",
            "set a value at the source that both clusters accept, or exclude the key.",
        ],
        ConfigDiffers => [
            code.text(),
            "After a failover, the value of this cluster applies.",
            "if the difference is not intended, set the same value in both clusters.",
        ],
        SourceKeepsLess => [
            code.text(),
            "The mirror does not apply that config by itself, so the copy can grow larger than the source.",
            "set the config only if no consumer needs the older records, because it deletes them.",
        ],
        FewerReplicas => [
            code.text(),
            "After a failover, it would survive fewer broker failures.",
            "reassign its partitions to more brokers.",
        ],
        CopyExpires => [
            "the source has deleted a topic",
            "Its copy stays read-only until mirror.deleted.topics.retention.ms has passed, and is then deleted.",
            "if you need the records, fail the topic over before that.",
        ],
        RemovedAtSource => [
            code.text(),
            "They stay in force after a change of sides. Clients of this cluster may need them.",
            "keep what a client still needs. Remove an ACL or an offset only after you have checked that nobody uses it.",
        ],

        GroupOffsetsAwaited => [
            code.text(),
            "After a failover, consumers would begin at their auto.offset.reset.",
            "remove the obstacle if one is named above, such as a missing permission at the source. Otherwise wait.",
        ],
        GroupOffsetsOld => [
            code.text(),
            READ_AGAIN,
            "remove the obstacle named above, or look at the offset sync with `kagami mirror describe`.",
        ],
        GroupOffsetsAhead => [
            code.text(),
            "After a failover, applications could skip work whose results were not copied.",
            "wait until these partitions have caught up.",
        ],
        GroupHeldBack => [
            code.text(),
            "These groups have their own, older offsets in this cluster. After a failover they would read records again.",
            "stop these consumers in this cluster, or give them their own group ids. If they have stopped already, \
             this ends by itself.",
        ],
        GroupOffsetsDiffer => [
            code.text(),
            "After a failover, consumers may not continue where they stopped.",
            "if groups have their own offsets, stop their consumers in this cluster. The mirror's description lists \
             them as left alone. If a setting is named above, change it unless it is intended.",
        ],
        NoAuthorizer => [
            code.text(),
            "After a failover, every client could read and write every topic.",
            "turn the authorizer on, or set mirror.acl.include=NONE on the mirror.",
        ],
        AclsNotCopied => [
            code.text(),
            "After a failover, clients could be refused, or keep a permission that the source has revoked.",
            "remove the cause named above. If the source does not answer, check that it runs, and the network link.",
        ],
        SourceClusterHidden => [
            code.text(),
            "No offset sync is complete, no ACLs can be copied, and a synchronous mirror cannot get in sync.",
            "give that user DESCRIBE on the cluster at the source. The mirror notices it at its next refresh.",
        ],
        ResourceOpen => [
            code.text(),
            "The mirror skips an ACL that restricts them, so they keep that access after a failover.",
            "let the mirror copy the ACL, or add one yourself. First check that no client here needs the access.",
        ],
        AclsDiffer => [
            code.text(),
            "After a change of sides, clients can have other permissions than before.",
            "check that each client has the permissions that it needs in both clusters.",
        ],
        PasswordsNotCopied => [
            code.text(),
            "After a failover, clients could be refused, or authenticate with a password that the source has changed.",
            "remove the cause named above, or take these users out of mirror.users.include.",
        ],
        PasswordsDiffer => [
            code.text(),
            "After a change of sides, these users may need another password than before.",
            "set the password with `kagami user` in this cluster, and name the user in mirror.users.exclude. If the \
             source is Apache Kafka, you can instead repeat `kagami user import` with --allow-user NAME.",
        ],
        NotChecked => [code.text(), "", ""],
        UsersMissing => [
            code.text(),
            "After a failover, the applications of these users could not authenticate.",
            "import the users from Kafka's metadata files, copy them from a Kagami source with mirror.users.include, or \
             create them. Name those that no application needs in mirror.users.exclude.",
        ],
        UsersDiffer => [
            code.text(),
            "This matters only if a client of this cluster needs one of them.",
            "add them with `kagami user create` or `kagami user import`, or name them in mirror.users.exclude. To import \
             a super user of this cluster, add --allow-user NAME.",
        ],
        QuotasDiffer => [
            code.text(),
            "After a failover, the quotas of this cluster apply.",
            "correct them with `kagami quota`, or copy the missing ones with mirror.quotas.include. A mirror never \
             copies quotas of IP addresses, and changes none that an operator has set.",
        ],
        MirrorThrottled => [
            code.text(),
            "Producers at the source wait for this copy. Above that rate, a strict mirror blocks them, and a fallback \
             mirror falls out of sync.",
            "at the source, give the mirror's user a quota that it never reaches.",
        ],
        MechanismMissing => [
            code.text(),
            "After a failover, clients that use this mechanism could not authenticate.",
            "add it to sasl.enabled.mechanisms of this cluster, or move these clients to another mechanism.",
        ],
        StreamsGroups => [
            code.text(),
            "After a failover, these Kafka Streams applications could not join their groups.",
            "run them with group.protocol=classic.",
        ],
        DelegationTokens => [
            code.text(),
            "After a failover, clients that use such a token could not authenticate.",
            "give these clients credentials of their own.",
        ],
        SourceAccessHidden => [code.text(), "", "grant that permission at the source."],
        DiskFull => [
            code.text(),
            "The broker refuses writes to the partitions on this disk, and mirrors cannot copy to them.",
            "add disk space, or shorten the retention of large topics. With tiered topics, first check the object \
             store.",
        ],
        CannotFence => [
            code.text(),
            "If it returns after a failover, it accepts records that never reach this cluster.",
            "ask the source's administrator to grant the missing permission, or to upgrade the source. Nobody can do \
             that once the source is lost.",
        ],
        FenceDue => [
            code.text(),
            "The mirror fences it as soon as it answers and has these topics. Until then it may accept writes.",
            "",
        ],
        SourceNotFenced => [
            code.text(),
            "Producers can write to the old source, and their records do not reach this cluster.",
            "remove the cause named above, and keep the clients away from the old source until then.",
        ],
        FenceAwaitsOrder => [
            code.text(),
            "This cluster was restored, or all its brokers were down. Production may have gone back to the old source \
             meanwhile, so the mirror does not fence it.",
            "if production still runs in this cluster, repeat the failover with --fence-source. Otherwise undo it.",
        ],
        FencedByFailover => [
            code.text(),
            "This cluster refuses all writes to these topics.",
            "move the clients to the other cluster, and fail back. If production must stay here, undo that failover.",
        ],
        FenceLost => [
            code.text(),
            "Producers can write to the old source again, and their records do not reach this cluster.",
            "check who has changed the topic's configs at the old source, and stop its producers there.",
        ],
        NoTransactionCoordinator => [
            code.text(),
            "The mirrored topics contain transactions, and their producers would hang in this cluster.",
            "add brokers. Or lower transaction.state.log.replication.factor and transaction.state.log.min.isr in \
             the properties files of all brokers, and restart them.",
        ],
        NoLeader => [
            code.text(),
            "Clients can neither read nor write these partitions, and mirrors do not copy them.",
            "start a broker that holds one of their in-sync replicas.",
        ],
        TooFewReplicas => [
            code.text(),
            "A failover cannot finish, and producers with acks=all could not write after it.",
            "bring back the brokers named above. If you cannot, fail over with --accept-fewer-replicas.",
        ],
        LeaderImpaired => [
            code.text(),
            "A failover cannot finish, and producers could not write after it.",
            "remove the cause named above, or bring back another replica.",
        ],
        BrokerImpaired => [
            code.text(),
            "Other in-sync replicas lead in its place where possible, so the cluster has less redundancy.",
            "make room on its disk, or restore its network link. The broker then returns by itself.",
        ],
        BelowMinIsr => [
            code.text(),
            "Producers with acks=all cannot write to them. If an internal topic is named, commits fail too.",
            "bring back the brokers named above. If you cannot, repeat the failover with --accept-fewer-replicas. For \
             a topic outside the mirror, lower its min.insync.replicas instead.",
        ],
        MinIsrLowered => [
            code.text(),
            "An operator has accepted that in a failover. If one more broker fails, acknowledged records can be lost.",
            "bring back the missing brokers. The configured minimum holds again as soon as they are in sync.",
        ],
        RemoteUnreachable => [
            code.text(),
            "Producers and failovers go on while the disks have room. But consumers may not get the records that only \
             the bucket has, and the disks or the bucket can grow.",
            "remove the cause named above. `kagami-broker --config FILE --check` tries a broker's settings.",
        ],
        UploadBehind => [
            code.text(),
            "These records stay on the brokers' disks, and no restore point has them.",
            "remove the cause named above. If none is named, check the speed of the store and \
             remote.log.manager.copy.max.bytes.per.second.",
        ],
        UploadsOff => [
            code.text(),
            "Their newer records stay on the brokers' disks. If those are deleted or lost, you cannot restore them.",
            "turn the uploads on again. If you have turned them off on purpose, this warning ends when the retention \
             has removed the records in the bucket.",
        ],
        RestorePointOld => [
            code.text(),
            "If newer records are deleted by mistake, you cannot restore them.",
            "remove the cause named above. The unfenced broker with the lowest id writes the points.",
        ],
        RestoreWindowTooLong => [
            code.text(),
            "While the list is full, the cluster accepts no new point. You could not restore the records of that time.",
            "raise remote.log.restore.interval.ms or lower remote.log.restore.window.ms at each broker, and restart it.",
        ],
        RecordsForgotten => [
            code.text(),
            "The metadata or the disks went back to an older state. The bucket may have the only copy of these \
             records, and keeps them for now.",
            "restore them as a new topic. Do that before you adopt their owner.",
        ],
        SweepStopped => [
            code.text(),
            "Objects that no log uses stay in the bucket, and cost money.",
            "remove the cause named above.",
        ],
        _ => [code.text(), "", ""],
    }
}
