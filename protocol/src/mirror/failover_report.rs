//! What a failover has lost, as the cluster stores and tells it (ADR 88). Each list has a limit, and the counts are
//! always those of the whole failover. -1: not known.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::alter_fence::coded;
use super::describe_mirrors::{AclReport, GroupOffsets};
use super::operations::named;
use super::synchronous::FailoverClaim;
use super::transactions::{AwaitedTransaction, CopiedCommit};
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

named! {
    Doubt {
        /// The cluster cannot show that the source has waited for the copy until the end.
        #[default]
        NotWaitedFor = 0 "not_waited_for",
        Fallback = 1 "fallback",
        NotSettled = 2 "not_settled",
        /// Only in a preview: the mirror's coordinator has not told what the settling would do.
        SettlingUnknown = 3 "settling_unknown",
        GroupInUse = 4 "group_in_use",
    }
}

structure! {
    pub struct FailoverReport {
        /// The numbers of the failover's entries in the history.
        entries: Vec<i64>,
        mirror_name: StrBytes,
        source_bootstrap: Option<StrBytes>,
        accepted_ms: i64,
        topics: Names,
        partitions: i32,
        /// Topics of the failover that the mirror had not created yet.
        absent_topics: Names,
        /// Null: the failover has moved no synchronous topic.
        claim: Option<FailoverClaim>,
        /// Why the claim is false.
        doubt: Doubt,
        records: CopiedRecords,
        metadata: CopiedMetadata,
        truncation: Truncation,
        /// The partitions that were truncated, that lack records, or of which that is not known. In this order.
        affected: Vec<AffectedPartition>,
        more_affected: i32,
        /// Null: not known.
        torn: Option<Vec<TornPartition>>,
        /// The commits that `torn` does not list.
        more_torn: i64,
        /// What the tests of a drill have written and committed is now part of production.
        made_drill_final: bool,
    }
    tagged {
        /// The topics that accepted writes below their `min.insync.replicas` at the end, with those of coordinators.
        96 => fewer_replicas: Names,
        /// No operator has started the failover. The witness has granted it.
        149 => is_automatic: bool,
    }

    pub struct Names {
        named: Vec<StrBytes>,
        /// Those beyond the limit of the list, and those that the client may not see.
        more: i32,
    }

    /// Of the topics that no true claim covers.
    pub struct CopiedRecords {
        topics: Names,
        partitions: i32,
        /// The copy has all that the source had at this time, except in the undated partitions.
        complete_ms: i64 = -1,
        /// Includes those that stopped long before the others. `affected` has their times.
        undated_partitions: i32,
        /// The offsets that the source had reported and the copy lacks, except in the uncounted partitions.
        missing: i64,
        uncounted_partitions: i32,
    }

    pub struct CopiedMetadata {
        /// The copy has each offset that groups had committed by this time.
        offsets_ms: i64 = -1,
        /// In the newest offset sync, which may have been incomplete.
        groups_copied: i32 = -1,
        /// The sync had stopped waiting for the records of some partitions.
        offsets_may_be_ahead: bool,
        /// The groups that were in use at the copy, and did not get the source's offsets.
        own_offsets: Names,
        /// What newer offsets were waiting for.
        awaited: Option<AwaitedTransaction>,
        copies_no_acls: bool,
        acls_ms: i64 = -1,
        /// The changes of that time that were not made yet.
        acls_left: i32,
    }

    /// The sums leave out the unknown partitions.
    pub struct Truncation {
        unknown_partitions: i32,
        /// Without markers of transactions.
        records: i64,
        /// The records and markers are never more than this.
        offsets: i64,
        bytes: i64,
        /// The unfinished transactions among these records.
        truncated: Unfinished,
        /// The unfinished transactions that stay in the log.
        aborted: Unfinished,
        /// Their leaders could not write a salvage file.
        unsaved_partitions: i32,
        directories: Vec<SalvageDirectory>,
    }

    pub struct Unfinished {
        transactions: i32,
        records: i64,
    }

    pub struct SalvageDirectory {
        broker_id: i32 = -1,
        path: StrBytes,
    }

    pub struct AffectedPartition {
        topic: StrBytes,
        partition_index: i32,
        /// The leader, which has the file.
        broker_id: i32 = -1,
        /// The first offset that the copy does not have from its source.
        end_offset: i64 = -1,
        complete_ms: i64 = -1,
        missing: i64 = -1,
        /// With `not_saved`: the records that stay in the log for that reason.
        truncated: i64 = -1,
        file: Option<StrBytes>,
        not_saved: Option<StrBytes>,
    }

    pub struct TornPartition {
        topic: StrBytes,
        partition_index: i32,
        commits: Vec<CopiedCommit>,
    }

    /// How the sync jobs of a mirror stood when these topics left it. The ages count from that moment.
    pub struct SyncsAtFailover {
        topic_ids: Vec<Uuid>,
        noted_ms_ago: i64,
        group_offsets: GroupOffsets,
        acls: AclReport,
    }
}
