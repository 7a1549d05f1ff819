//! An operator lists the *restore points*, which are backups in a bucket (ours, ADR 109), restores a topic or group
//! offsets, or *adopts* the folder of an earlier cluster, so that its unneeded objects get deleted. Any broker with the
//! store's settings answers, within `timeout_ms` or with REQUEST_TIMED_OUT.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::wire::structure;

structure! {
    pub struct DescribeRestorePointsRequest {
        /// Tell what each point has of this topic.
        topic: Option<StrBytes>,
        timeout_ms: i32,
    }

    pub struct DescribeRestorePointsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// The broker's `remote.log.restore.window.ms`.
        window_ms: i64,
        owners: Vec<DescribedOwner>,
        /// Oldest first.
        points: Vec<DescribedPoint>,
    }

    pub struct DescribedOwner {
        cluster_id: StrBytes,
        id: Uuid,
        is_present: bool,
        adopted_ms: i64 = -1,
    }

    pub struct DescribedPoint {
        id: i64,
        owner: Uuid,
        time_ms: i64,
        /// Why the point cannot be read. Then the later fields say nothing.
        trouble: Option<StrBytes>,
        tiered_topics: i32,
        /// The point lacks the groups of these brokers. -1 stands for groups that had no coordinator.
        silent_coordinators: Vec<i32>,
        /// Null: the request names no topic, or the point does not have it.
        topic: Option<TopicInPoint>,
    }
    tagged {
        /// 0: the metadata does not list the point, but the bucket has it. -1: not known.
        0 => listed: i8 = -1,
        /// Null: the point was written below metadata level 5.
        1 => moment: Option<Box<DescribedMoment>>,
    }

    pub struct DescribedMoment {
        late: i32,
        lack_results: i32,
        /// Those of both kinds, up to a limit. The partitions of the request's topic come first.
        partitions: Vec<LackingPartition>,
    }

    pub struct LackingPartition {
        topic: StrBytes,
        partition_index: i32,
        is_late: bool,
        /// The point's group offsets may be ahead of this partition's records.
        lacks_results: bool,
        /// The point has the partition's records up to this time. -1: not known.
        complete_ms: i64 = -1,
    }

    pub struct TopicInPoint {
        topic_id: Uuid,
        /// The sum over the partitions.
        offsets: i64,
        /// So many of them are gone in the next point, or now. -1: nothing newer is known.
        deleted_afterwards: i64 = -1,
        /// The point to restore: the last whole one before the newest wipe, or else the last one before the largest
        /// deletion.
        is_suggested: bool,
        /// Null in a long answer, except for the suggested point.
        partitions: Option<Vec<Span>>,
    }
    tagged {
        /// The next point, or the cluster now, has so many new tombstones. -1: not counted.
        0 => tombstones_afterwards: i64 = -1,
        /// The topic has lost most of its records after this point.
        1 => is_last_whole: bool,
        /// The source has deleted the topic, and this point is the newest one of its copy.
        2 => is_deleted_at_source: bool,
    }

    /// Offsets of one partition. `end` is exclusive.
    pub struct Span {
        start: i64,
        end: i64,
    }

    pub struct RestoreTopicRequest {
        topic: StrBytes,
        new_name: StrBytes,
        /// The client draws it, so a repeated request does nothing.
        new_topic_id: Uuid,
        /// -1: the newest point that has the topic, which must be deleted.
        point: i64 = -1,
        /// End each partition before its first batch that reaches this time. -1: take all.
        before_ms: i64 = -1,
        validate_only: bool,
        timeout_ms: i32,
    }
    tagged {
        /// For these partitions in place of `before_ms`. An older broker ignores them, which its preview shows.
        10 => end_offsets: Vec<EndOffset>,
    }

    pub struct EndOffset {
        partition_index: i32,
        /// Exclusive.
        end: i64,
    }

    pub struct RestoreTopicResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        point: i64,
        time_ms: i64,
        partitions: Vec<Span>,
        size_bytes: i64,
        missing: Vec<MissingOffsets>,
        /// Those beyond the limit of the list.
        more_missing: i32,
        /// They have no marker below the partitions' ends, so the leaders abort them. -1: not counted.
        open_transactions: i32 = -1,
    }
    tagged {
        /// Only the partitions that have such records, or may have them. Null: the broker is older.
        10 => older: Option<Vec<OlderRecords>>,
        /// The ACLs that the restore creates. Null: the broker is older.
        11 => acls: Option<Vec<StrBytes>>,
        12 => warnings: Vec<StrBytes>,
        /// The topic is compacted, so each leader downloads its log before it serves.
        13 => loads: bool,
        /// So many offsets were not compared with the bucket. Neither `missing` nor `size_bytes` covers them.
        14 => unchecked_offsets: i64,
    }

    /// Records from before `before_ms` that lie behind the restored end of a partition.
    pub struct OlderRecords {
        partition_index: i32,
        records: i64,
        /// The first few stretches of them.
        offsets: Vec<Span>,
        /// The end offset that includes all that were found. -1: none was found.
        end: i64 = -1,
        /// So many offsets behind the restored end were not read, so `records` may be too low.
        unread_offsets: i64,
    }

    /// No object in the folder has these offsets.
    pub struct MissingOffsets {
        partition_index: i32,
        offsets: Span,
        folder: StrBytes,
    }

    pub struct RestoreGroupsRequest {
        point: i64,
        /// Null: all tiered topics.
        topic: Option<StrBytes>,
        /// The topic that gets the offsets of `topic`. Null: the topic of the same name.
        new_name: Option<StrBytes>,
        validate_only: bool,
        timeout_ms: i32,
    }

    pub struct RestoreGroupsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        time_ms: i64,
        restored_groups: i32,
        /// They have members.
        skipped_groups: i32,
        failed_groups: i32,
        /// Up to a limit. Those with an error come first.
        groups: Vec<RestoredGroup>,
        /// The point has offsets for these topics, but they are deleted, read-only, or without the point's records.
        skipped_topics: Vec<StrBytes>,
        /// The point has offsets for these partitions, but nothing of them was ever uploaded.
        skipped_partitions: Vec<SkippedPartitions>,
        /// As in `DescribedPoint`.
        silent_coordinators: Vec<i32>,
    }

    pub struct SkippedPartitions {
        topic: StrBytes,
        partitions: Vec<i32>,
    }

    pub struct RestoredGroup {
        id: StrBytes,
        /// NON_EMPTY_GROUP: it has members.
        error_code: i16,
        partitions: i32,
        /// In so many partitions the saved offset lay above the records that the topic has of the point.
        lowered: i32,
        /// In so many it lay below the log start.
        raised: i32,
    }

    pub struct AdoptOwnerRequest {
        owner: Uuid,
        validate_only: bool,
        timeout_ms: i32,
    }
    tagged {
        /// Go on although the sweep will delete records that no log has.
        0 => accepts_loss: bool,
    }

    pub struct AdoptOwnerResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        was_adopted: bool,
        /// The sweep covers the folder after this time.
        window_ms: i64,
        /// Only with `validate_only`.
        unnamed: Option<UnnamedObjects>,
    }
    tagged {
        /// Null: the broker is too old to look for it.
        0 => loss: Option<Box<AdoptionLoss>>,
        /// The request has named the present owner.
        1 => is_present_owner: bool,
        /// Its object `owner` was lost or damaged.
        2 => writes_owner_object: bool,
    }

    /// What an earlier state of the cluster still had, and no log has now.
    pub struct AdoptionLoss {
        forgotten: Vec<ForgottenOffsets>,
        /// Those beyond the limit of the list.
        more: i32,
        /// The keys of points that may name further records.
        unreadable_points: Vec<StrBytes>,
    }

    pub struct ForgottenOffsets {
        /// Null, and the partition -1: no point tells whose objects these are.
        topic: Option<StrBytes>,
        partition_index: i32,
        offsets: Span,
        /// -1: they were uploaded after the last point.
        point: i64,
        folder: StrBytes,
    }

    /// The objects of an owner's logs that no range names.
    pub struct UnnamedObjects {
        objects: i64,
        size_bytes: i64,
        /// Otherwise the time has run out, and there may be more.
        is_complete: bool,
    }

    /// A broker asks another for its part of a restore point, a group restore or an adoption. Groups travel in the
    /// format that a restore point stores.
    pub struct AssistRestoreRequest {
        /// The receiver first waits for this metadata.
        metadata_offset: i64,
        read: Option<GroupPage>,
        /// Groups whose offsets the receiver commits.
        commit: Bytes,
        validate_only: bool,
        counts_incomplete: bool,
    }
    tagged {
        /// Tell where the logs end that the receiver leads, and that restore points hold.
        0 => notes_ends: bool,
        /// Upload up to these ends, and tell at once how far that has come.
        1 => save: Vec<NotedEnd>,
        /// The writer waits no longer, so the answers must also describe the ends that fall short.
        2 => is_last: bool,
        /// The writer's pause between two points.
        3 => interval_ms: i64,
    }

    pub struct NotedEnd {
        topic_id: Uuid,
        partition_index: i32,
        leader_epoch: i32,
        log_end: i64,
        last_stable_offset: i64,
        /// So long ago, the source of a copy had no record beyond the log end. 0 for other logs. -1: not known.
        complete_ms_ago: i64 = -1,
        /// The leader uploads for this point, so it is worth waiting for.
        uploads: bool,
    }

    /// Where a restore point can end a partition.
    pub struct SavedEnd {
        topic_id: Uuid,
        partition_index: i32,
        end: i64,
        /// The bucket has all batches below the noted log end.
        is_reached: bool,
        /// The last batch below `end`. Empty: there is none.
        mark: Bytes,
        /// The first offsets of the transactions that are open at `end`, and have a COMMIT below the noted log end.
        committed: Vec<i64>,
    }

    pub struct GroupPage {
        /// Of `__consumer_offsets`.
        partition_index: i32,
        /// Only the groups whose ids sort behind this one.
        after: Option<StrBytes>,
    }

    pub struct AssistRestoreResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// The groups and the ends know of no later metadata.
        metadata_offset: i64,
        groups: Bytes,
        /// Null: this was the last page.
        continues_after: Option<StrBytes>,
        /// An error code for each group of `commit`.
        results: Vec<i16>,
        /// Tiered partitions that the receiver leads, and that lack offsets.
        incomplete_partitions: i32,
    }
    tagged {
        0 => noted: Vec<NotedEnd>,
        /// Without the partitions that the receiver no longer leads under the noted epoch.
        1 => saved: Vec<SavedEnd>,
    }
}
