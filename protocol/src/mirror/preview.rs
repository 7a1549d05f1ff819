//! PreviewMirrorOperation (ours): a broker runs the checks of an operation, such as a failback, without starting it.
//! The operator sees its obstacles, and the records that it would delete, before agreeing (ADR 85).

use kafka_protocol::protocol::StrBytes;

use super::create_mirror::MirrorConfig;
use super::operations::{Kind, OperationConsent, OperationOptions, OperationTopic};
use super::plan_mirror::PlannedTopic;
use super::reason::DescribedReason;
use crate::wire::structure;

structure! {
    /// The first fields are those of StartMirrorOperation.
    pub struct PreviewMirrorOperationRequest {
        mirror_name: StrBytes,
        kind: Kind,
        /// Empty only for a resume, an alter and a change of source.
        topics: Vec<OperationTopic>,
        consent: OperationConsent,
        options: OperationOptions,
        configs: Vec<MirrorConfig>,
        /// The configs of a mirror that does not exist yet, or that changes its source. The broker then counts only the
        /// partitions that it leads.
        new_mirror: Vec<MirrorConfig>,
        /// Another broker has answered for the topics as a whole.
        only_led_here: bool,
    }

    pub struct PreviewMirrorOperationResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        summary: PreviewSummary,
        /// The numbers of each partition.
        plan: Vec<PlannedTopic>,
    }

    /// What a stored operation keeps of its preview.
    pub struct PreviewSummary {
        /// The topics that have a log here, and that the operation changes.
        topics: Vec<TopicCounts>,
        /// The obstacles, at most one for each topic, and the warnings.
        reasons: Vec<PreviewReason>,
        /// So many topics and reasons were not kept.
        left_out: i32,
    }

    /// Sums over the partitions. -1: not known.
    pub struct TopicCounts {
        name: StrBytes,
        partitions: i32,
        /// With the markers of transactions.
        cut_offsets: i64,
        cut_records: i64,
        /// Of the records that are cut, by their own timestamps.
        oldest_ms: i64,
        newest_ms: i64,
        to_copy: i64,
        /// Below the source's log start.
        older_records: i64,
        /// Those of the older records that retention would keep.
        retained_records: i64,
    }

    pub struct PreviewReason {
        reason: DescribedReason,
        /// A later preview may not have this obstacle, for example after an election.
        may_pass: bool,
    }
}
