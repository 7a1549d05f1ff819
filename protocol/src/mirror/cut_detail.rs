//! The records that a truncation takes from one partition, and where they are saved. Leaders report this in
//! DescribeMirrors and PlanMirror, so that an operator sees what a failover or a failback deletes.

use kafka_protocol::protocol::StrBytes;

use crate::wire::structure;

/// The values of `include_cuts` in DescribeMirrors.
pub const NO_CUTS: i8 = 0;
/// What a failover has cut, or would cut now.
pub const FAILOVER_PREVIEW: i8 = 1;
/// What a failover has cut. The broker reads no log for this answer.
pub const FAILOVER_CUTS: i8 = 2;
/// What was cut before the copying began.
pub const PREPARING_CUTS: i8 = 3;

structure! {
    pub struct CutDetail {
        /// The counts are of the batches from this offset to the end of the log.
        first_offset: i64,
        /// Without markers of transactions. -1: the leader has not counted the records.
        records: i64,
        /// The records and markers are never more than this.
        offsets: i64,
        bytes: i64,
        /// By the records' own timestamps. -1: not known.
        oldest_ms: i64 = -1,
        newest_ms: i64 = -1,
        open_transactions: Vec<OpenTransaction>,
        /// The batches stay in the log, and the leader aborts the open transactions after the release.
        stays: bool,
        /// The leader's salvage directory. Null if nothing has to be saved.
        directory: Option<StrBytes>,
        /// The file that holds the batches.
        file: Option<StrBytes>,
        /// Why the leader could not save the batches.
        not_saved: Option<StrBytes>,
    }
    tagged {
        /// Null if the leader had no older records to save.
        0 => older: Option<SavedOlder>,
        /// Committed records below `first_offset` whose commit marker the cut removes. The file holds these records
        /// too. -1: the leader has not counted them.
        1 => reopened_records: i64,
    }

    /// The batches below the source's log start. The copy deletes them after the cut.
    pub struct SavedOlder {
        /// Without markers of transactions. -1: the leader has not counted the records.
        records: i64 = -1,
        file: Option<StrBytes>,
        /// Why the leader could not save the batches.
        not_saved: Option<StrBytes>,
    }

    pub struct OpenTransaction {
        producer_id: i64,
        records: i64,
        /// The timestamp of the transaction's first batch. -1: not known.
        began_ms: i64 = -1,
    }
}
