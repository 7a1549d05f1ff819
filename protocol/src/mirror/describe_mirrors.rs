//! DescribeMirrors: each partition's state, offsets and lag.

use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::reason::DescribedReason;
use crate::wire::structure;

structure! {
    pub struct DescribeMirrorsRequest {
        /// Null or empty: all.
        mirror_names: Option<Vec<StrBytes>>,
        include_authorized_operations: bool,
    }
    tagged {
        /// A broker names the partitions that it does not lead as well, without state and offsets.
        0 => include_led_elsewhere: bool,
        /// The answer has `summary` in place of `topics`.
        1 => summary_only: bool,
        /// Which cuts the leaders tell: a constant of `cut_detail`.
        2 => include_cuts: i8,
        /// The answer has `readiness` and `log_damage`.
        3 => include_readiness: bool,
        /// The answer has `refused_commits`.
        35 => include_refused_commits: bool,
        /// The mirror's coordinator tells the horizon of each partition in its answer.
        36 => include_horizons: bool,
        /// The leaders of these partitions tell `possibly_torn`.
        37 => horizons: Vec<super::transactions::Horizon>,
        /// At a controller: the answer has `cluster`, and `mirrors` has only refusals.
        50 => ask_brokers: bool,
        /// Each `push` has its map of offsets.
        60 => include_push_maps: bool,
        /// Each mirror has `consumers`.
        61 => include_consumers: bool,
        /// Each `sync` has its `progress`.
        70 => include_sync_progress: bool,
        /// The mirror's coordinator tells in `sync.failover` what a failover would do with the open transactions.
        71 => include_settling: bool,
        /// Each mirror has `inheritable`.
        86 => include_inheritable: bool,
        /// Each mirror has `syncs_at_failovers`.
        90 => include_syncs_at_failovers: bool,
        /// For a client with CLUSTER_ACTION, a broker answers with nothing but `version`.
        113 => version_only: bool,
        /// The answer has `tier` and `not_tiered`.
        120 => include_tier: bool,
        /// A broker answers with nothing but `tier.topics`, for the topics of these names.
        121 => tiered_topics: Option<Vec<StrBytes>>,
        /// For a client with CLUSTER_ACTION, a broker answers only with `source_answered_ms_ago` and `handover`.
        149 => source_contact_of: Option<StrBytes>,
        /// With `source_contact_of`: the broker that asks. -1: the sender is older, or is no broker.
        150 => asking_broker: i32 = -1,
        /// The sync request under which that broker could take over with its last handover. -1: it could not.
        151 => handover_receipt: i64 = -1,
        /// Each mirror has `past_retention`.
        153 => include_past_retention: bool,
        /// Each hold has `served`, and its copy is asked for news of that.
        169 => include_served: bool,
    }

    pub struct DescribeMirrorsResponse {
        throttle_time_ms: i32,
        mirrors: Vec<DescribedMirror>,
    }
    tagged {
        /// The partitions, as `topic-index`, that this broker's coordinators cannot load. Null: not told, because the
        /// node is older or a controller, or because the client lacks DESCRIBE on the cluster.
        0 => failing_coordinator_partitions: Option<Vec<StrBytes>>,
        /// The reasons that belong to no mirror, such as replicas of this broker that have lost records.
        1 => log_damage: Vec<DescribedReason>,
        /// Why a listener of this broker can log no client in.
        2 => login_trouble: Option<StrBytes>,
        /// When the first certificate of this broker's listeners expires. -1: none, or not told.
        84 => certificate_ends_ms: i64 = -1,
        /// Of this broker's transaction coordinator. Null: not asked for, or not known.
        35 => refused_commits: Option<super::transactions::RefusedCommits>,
        /// Null: not asked for, refused, or the node is older or a broker.
        50 => cluster: Option<super::cluster_report::ClusterReport>,
        /// The synchronous copies for which this cluster waits. Only for a request that names no mirror.
        70 => holds: Vec<super::synchronous::DescribedHold>,
        /// Roles and bootstrap listeners. Null: the request names a mirror, or the node is older or a controller.
        89 => site: Option<super::roles::DescribedSite>,
        /// While it stays the same, so do the states, epochs and bounds of the copies that this broker leads. Empty: not
        /// told.
        113 => version: Vec<i64>,
        /// Null: not asked for, or the cluster has no tiered log.
        120 => tier: Option<Box<super::tier::DescribedTier>>,
        /// The topics that could be tiered, of those that the client may see. Null: not asked for, or there is none.
        122 => not_tiered: Option<Box<super::failover_report::Names>>,
        /// What belongs to no single mirror. Null: no readiness was asked for, or the node is older or a controller.
        128 => evidence: Option<Vec<super::evidence::DescribedEvidence>>,
        /// Since any broker of the source last answered this broker. -1: never, or not asked for.
        149 => source_answered_ms_ago: i64 = -1,
        /// For `source_contact_of`. Null: the broker has none, or is older.
        150 => handover: Option<Box<super::synchronous::DescribedHandover>>,
    }

    pub struct DescribedMirror {
        error_code: i16,
        mirror_name: StrBytes,
        topics: Vec<TopicPartitions>,
        /// A bit field; the lowest number where it was not asked for.
        authorized_operations: i32 = i32::MIN,
    }
    tagged {
        0 => error_message: Option<StrBytes>,
        1 => source_bootstrap: Option<StrBytes>,
        /// Null before the first contact.
        2 => source_cluster_id: Option<StrBytes>,
        /// Only the broker that copies the mirror's group offsets tells this.
        3 => group_offsets: Option<GroupOffsets>,
        /// What is unsafe about the connections to the source.
        4 => warning: Option<StrBytes>,
        /// Only the broker that copies the mirror's ACLs tells this.
        5 => acls: Option<AclReport>,
        /// How many topics of the mirror the client may not see.
        6 => hidden_topics: i32,
        /// Only for `summary_only`.
        7 => summary: Vec<PartitionGroup>,
        /// The error of this broker's newest question to the source. Null: the source has answered, or was not asked.
        8 => source_error: Option<StrBytes>,
        9 => pause: Option<super::mirror_commands::Pause>,
        10 => drill: Option<super::mirror_commands::Drill>,
        /// The mirror has `mirror.topics.include`, and no failover has stopped these patterns.
        11 => patterns_active: bool,
        /// The value of `mirror.topics.include`, if a failover has stopped these patterns. Empty: the client may not
        /// read the mirror's configs.
        12 => stopped_patterns: Option<StrBytes>,
        /// Only the broker that lists the source's topics tells this. The list has a limit.
        13 => skipped_topics: Vec<SkippedTopic>,
        /// This broker lists the source's topics, and its questions have failed for some time. See `source_error`.
        14 => listing_fails: bool,
        /// For `CommandNote::history_seen`, so that a failover needs no further request. -1: not told.
        15 => newest_number: i64 = -1,
        /// This broker's part of the verdict. Null: not asked for, or the node is older or a controller.
        16 => readiness: Option<Vec<DescribedReason>>,
        /// The topic configs that the mirror has changed at Apache Kafka.
        60 => borrowed: Vec<super::borrowed::DescribedBorrowed>,
        /// Of each pushed topic. Null: not asked for, not known, or the client is no broker.
        61 => consumers: Option<Vec<super::push_state::TopicConsumers>>,
        /// Null: the mirror has never been synchronous, or the node is older.
        70 => sync: Option<super::synchronous::DescribedSync>,
        /// The keys that are set, of those that a reverse mirror inherits. Null: not asked for, or the node is older.
        86 => inheritable: Option<Vec<super::create_mirror::MirrorConfig>>,
        /// The mirror was created with `way_back`, and nobody has added a topic to it yet.
        87 => inherits: bool,
        /// The topics that this cluster has restored since it became the standby. Only with `inheritable`.
        118 => restored_topics: Vec<uuid::Uuid>,
        /// Only for a client with CLUSTER_ACTION.
        90 => syncs_at_failovers: Vec<super::failover_report::SyncsAtFailover>,
        /// Comes with `readiness`. Null: the node is older.
        128 => evidence: Option<Vec<super::evidence::DescribedEvidence>>,
        /// Comes with `source_error`, unless the node is older.
        129 => source_error_parts: Option<Box<super::reason::SourceErrorParts>>,
        /// Null: the mirror does not stem from a restore point.
        134 => rebuilt: Option<Box<RebuiltMirror>>,
        /// The copies whose retention a failover would start. Null: not asked for, or the node is older or a controller.
        153 => past_retention: Option<Vec<TopicPastRetention>>,
        /// Comes with `readiness`. Null: the mirror is judged as a standby.
        172 => backup: Option<Box<super::tier::DescribedBackup>>,
        /// The mirror's lists that are set, for advice. Comes with `readiness`. Null: the client may not read the
        /// mirror's configs, or the node is older.
        176 => lists: Option<Vec<super::create_mirror::MirrorConfig>>,
    }

    /// Sums over the partitions that this broker leads.
    pub struct TopicPastRetention {
        name: StrBytes,
        /// What the retention would delete now. -1: a partition has no leader, or its log could not be read in time.
        offsets: i64,
        all_offsets: i64,
    }

    pub struct RebuiltMirror {
        point_ms: i64,
        /// -1: the point has left the restore window.
        point_id: i64 = -1,
        /// The pause that the rebuild has begun still lasts.
        is_waiting: bool,
        /// One of the copies whose records are in the bucket, and that the client may see.
        tiered_topic: Option<StrBytes>,
    }

    /// A topic of the source that fits the mirror's patterns, and that the mirror does not copy.
    pub struct SkippedTopic {
        name: StrBytes,
        reason: StrBytes,
    }

    /// Partitions with the same leader, state and reason, of which the same things are known.
    pub struct PartitionGroup {
        count: i32,
        /// The first few partitions, as `topic-index`.
        names: Vec<StrBytes>,
        /// The sum of what the source has told of and the copy lacks. -1: not known.
        missing_records: i64 = -1,
        newest_answer_ms_ago: i64 = -1,
        /// The first partition, with the group's largest lag, ages and attempt, and with its earliest times.
        like: PartitionDetail,
    }

    pub struct AclReport {
        /// Why no round runs, or why the newest round failed.
        obstacle: Option<StrBytes>,
        /// The newest round that succeeded.
        round: Option<AclRound>,
    }
    tagged {
        /// No round will run under the present settings.
        0 => is_off: bool,
        /// When the newest round began that has ended, with or without success. -1: no round has ended.
        1 => tried_ms_ago: i64 = -1,
    }

    pub struct AclRound {
        ended_ms_ago: i64,
        copied: i32,
        /// `mirror.acl.include` chooses these ACLs, but they are protected or not valid.
        skipped: i32,
        /// The source has copied these ACLs from this cluster.
        came_from_here: i32,
        /// The mirror did not make these ACLs, and does not delete them.
        only_here: i32,
        /// Changes beyond the limit of a round.
        left_for_later: i32,
        /// The source no longer has these ACLs, and their delay runs.
        to_delete: i32,
        named_to_delete: Vec<StrBytes>,
        /// Counted from the end of the round. -1: no deletion waits.
        next_deletion_in_ms: i64 = -1,
    }
    tagged {
        /// The round has listed the source's ACLs at its beginning.
        90 => took_ms: i64,
        /// Of `to_delete`: the revocations that the metadata has, and those that need another listing for that.
        184 => revoked: i32,
        185 => unconfirmed: i32,
    }

    /// How the copying of group offsets stands. A full round has dealt with every group of the source.
    pub struct GroupOffsets {
        /// -1: this broker has not ended a full round yet.
        full_round_began_ms_ago: i64 = -1,
        full_round_ended_ms_ago: i64 = -1,
        /// Why the newest round was not full, or what the present round waits for.
        obstacle: Option<StrBytes>,
        /// Groups that have the source's offsets after the newest round. -1: no round has ended yet.
        groups_copied: i32 = -1,
        /// Offsets of the newest round that lay below the log start here. -1: no round has ended yet.
        raised_to_log_start: i32 = -1,
        left_alone: Vec<GroupLeftAlone>,
        /// `left_alone` has a limit. So many more groups were left alone.
        more_left_alone: i32,
        /// Partitions, as `topic-index`, that lag so far that rounds do not wait for them.
        not_waited_for: Vec<StrBytes>,
    }
    tagged {
        /// Since the newest full round began, or else the first round. -1: no round has begun.
        0 => without_full_round_ms: i64 = -1,
        /// The reason code of `obstacle`. Older brokers tell none.
        1 => obstacle_code: Option<StrBytes>,
        /// Idle groups that the newest round has not asked for, and whose commits the mirror would not have noticed.
        /// `full_round_began_ms_ago` is then the age of the oldest of them.
        2 => groups_in_turn: i32,
        /// What the present round waits for. Null: no transaction, or not known.
        51 => open_transaction: Option<super::transactions::AwaitedTransaction>,
        /// The mirror is set to copy no group. Older brokers tell that only in `obstacle`.
        129 => is_off: bool,
    }

    pub struct GroupLeftAlone {
        group_id: StrBytes,
        /// One word for programs.
        cause: StrBytes,
        /// The cause for people.
        reason: StrBytes,
    }

    pub struct TopicPartitions {
        topic_name: TopicName,
        partitions: Vec<PartitionDetail>,
    }
    tagged {
        /// Zero while the topic is not here yet.
        0 => topic_id: Uuid,
    }

    pub struct PartitionDetail {
        partition_index: i32,
        source_offset: i64 = -1,
        destination_offset: i64 = -1,
        lag: i64 = -1,
        state: StrBytes,
    }
    tagged {
        /// Why it is FAILED, or what it waits for.
        0 => reason: Option<StrBytes>,
        1 => since_ms: i64 = -1,
        2 => attempt: i32,
        3 => next_retry_ms: i64 = -1,
        4 => last_mirrored_offset: i64 = -1,
        5 => leader_id: BrokerId = BrokerId(-1),
        /// Clients may write: the release of the newest association is in the metadata image.
        6 => writable: bool,
        /// The age of the source's last answer for this partition; -1: it never answered, or not told. An age,
        /// since the clocks of two machines may differ.
        7 => source_answered_ms_ago: i64 = -1,
        /// How long ago the copy had everything that the source had; -1: never, or not told.
        8 => complete_ms_ago: i64 = -1,
        /// The source was asked and does not answer. The offsets are as last known, and `lag` is not known.
        9 => source_silent: bool,
        /// The leader reads these three fields at one moment, and only while the partition is MIRRORING.
        10 => leader_epoch: i32 = -1,
        11 => log_start_offset: i64 = -1,
        12 => last_stable_offset: i64 = -1,
        /// Null: not asked for, or not known.
        13 => cut: Option<super::cut_detail::CutDetail>,
        /// The controllers have accepted a failover of the topic. `state` may not tell of that failover yet.
        14 => failover_accepted: bool,
        /// The codes of `reason`. Null: no reason, or the node is older.
        15 => reason_codes: Option<Vec<StrBytes>>,
        /// Read together with `last_stable_offset`.
        35 => high_watermark: i64 = -1,
        /// The two offsets of a `Horizon`. -1: not asked for, or this broker knows no horizon.
        36 => horizon: i64 = -1,
        37 => horizon_stable_offset: i64 = -1,
        /// The copied commits at or above the horizon of the request. Null: not asked for, or not known.
        38 => possibly_torn: Option<Vec<super::transactions::CopiedCommit>>,
        /// Null: the partition has no push to Apache Kafka.
        60 => push: Option<super::push_state::DescribedPush>,
        /// The source has deleted the topic. Unlike `reason_codes`, this stays after a failover.
        153 => is_source_gone: bool,
        /// The time that the source's brokers have confirmed is so much older than `complete_ms_ago`. -1: they have
        /// confirmed none.
        154 => unconfirmed_ms: i64,
    }
}
