//! The partitions of a mirror: their states, how the copying of group offsets and ACLs goes, and the result of
//! comparing their records with the source.

use common::words::rfc3339;
use kagami_mirror::status::verification::{Compared, Id};
use kagami_mirror::topics::partitions::DescribedPartition;
use protocol::mirror::describe_mirrors as wire;
use protocol::mirror::push_state::DescribedPush;
use protocol::mirror::transactions::AwaitedTransaction;

use super::Synchronous;
use super::shape::{known, shapes, text, texts};

shapes! {
    /// Only the first row of a mirror has `warning`, `group_offsets`, `sync` and `acls`.
    PartitionRow(row: &DescribedPartition) {
        mirror: String = row.mirror.clone(),
        topic: String = row.topic.clone(),
        /// -1: this cluster does not have the topic yet.
        partition: i32 = row.partition,
        /// As last reported. -1: not known.
        source_offset: i64 = row.source_offset,
        /// -1: not known.
        destination_offset: i64 = row.destination_offset,
        /// In records. -1: not known.
        lag: i64 = row.lag,
        state: String = row.state.clone(),
        reason_codes: Vec<String> = row.reason_codes.iter().map(|code| code.name().to_owned()).collect(),
        reason: Option<String> = row.reason.clone(),
        writable: bool = row.writable,
        source_silent: bool = row.source_silent,
        source_answered_ms_ago: Option<i64> = row.source_answered_ms_ago,
        complete_ms_ago: Option<i64> = row.complete_ms_ago,
        /// When the state began.
        since: Option<String> = row.since_ms.map(rfc3339),
        /// Failures in a row.
        attempt: i32 = row.attempt,
        next_retry: Option<String> = row.next_retry_ms.map(rfc3339),
        /// Null: the partition has no push to Apache Kafka.
        push: Option<Push> = row.push.as_ref().map(Push::of),
    } + optional {
        warning: Option<String> = None,
        group_offsets: Option<OffsetSync> = None,
        sync: Option<Synchronous> = None,
        acls: Option<AclSync> = None,
    }
    Push(push: &DescribedPush) {
        /// Both logs had the same records below it.
        shared_offset: Option<i64> = known(push.shared_offset),
        /// Kafka has each committed record below it.
        pushed_offset: Option<i64> = known(push.pushed_offset),
        /// Kafka's offset minus the offset in this cluster.
        shift: Option<i64> = known(push.pushed_offset).map(|_| push.shift),
        /// Offsets from `pushed_offset` to the log end in this cluster.
        lag: Option<i64> = known(push.lag),
    }
    OffsetSync(sync: &wire::GroupOffsets) {
        full_round_began_ms_ago: Option<i64> = known(sync.full_round_began_ms_ago),
        full_round_ended_ms_ago: Option<i64> = known(sync.full_round_ended_ms_ago),
        obstacle: Option<String> = text(&sync.obstacle),
        open_transaction: Option<OpenTransaction> = sync.open_transaction.as_ref().map(OpenTransaction::of),
        groups_copied: Option<i64> = known(sync.groups_copied),
        groups_in_turn: i32 = sync.groups_in_turn,
        raised_to_log_start: Option<i64> = known(sync.raised_to_log_start),
        left_alone: Vec<GroupLeftAlone> = sync.left_alone.iter().map(GroupLeftAlone::of).collect(),
        more_left_alone: i32 = sync.more_left_alone,
        not_waited_for: Vec<String> = texts(&sync.not_waited_for),
    }
    /// The transaction at the source for which newer group offsets wait.
    OpenTransaction(open: &AwaitedTransaction) {
        topic: String = open.topic.to_string(),
        partition: i32 = open.partition_index,
        first_offset: i64 = open.first_offset,
        producer_id: Option<i64> = known(open.producer_id),
        transactional_id: Option<String> = text(&open.transactional_id),
    }
    GroupLeftAlone(group: &wire::GroupLeftAlone) {
        group: String = group.group_id.to_string(),
        cause: String = group.cause.to_string(),
        reason: String = group.reason.to_string(),
    }
    AclSync(sync: &wire::AclReport) {
        obstacle: Option<String> = text(&sync.obstacle),
        round: Option<AclRound> = sync.round.as_ref().map(AclRound::of),
    }
    AclRound(round: &wire::AclRound) {
        ended_ms_ago: i64 = round.ended_ms_ago,
        copied: i32 = round.copied,
        skipped: i32 = round.skipped,
        came_from_here: i32 = round.came_from_here,
        only_here: i32 = round.only_here,
        left_for_later: i32 = round.left_for_later,
        to_delete: i32 = round.to_delete,
        named_to_delete: Vec<String> = texts(&round.named_to_delete),
    }
    /// If the comparison has failed, each count covers only the compared part, and is null in place of 0.
    VerifiedRow(id: &Id, compared: &Compared) {
        topic: String = id.0.clone(),
        partition: i32 = id.1,
        /// -1, as in `to`: nothing was compared.
        from: i64 = compared.span().0,
        to: i64 = compared.span().1,
        equal: Option<i64> = compared.known(compared.result.equal),
        compacted: Option<i64> = compared.known(compared.result.compacted),
        differing: Option<i64> = compared.known(compared.result.differing),
        missing: Option<i64> = compared.known(compared.missing()),
        /// The part of `missing` below the copy's log start.
        missing_at_start: Option<i64> = compared.known(compared.result.missing_at_start),
        /// Offsets below the copy's log start that only the source's retention keeps. They are no part of `missing`.
        expired_here: Option<i64> = compared.known(compared.result.expired_here),
        /// Offsets that the source has below the copy's start point. They are no part of `missing`.
        before_start_point: Option<i64> = compared.known(compared.result.before_start_point),
        /// Offsets outside the compared range, such as the lag. Null: not known.
        not_compared_at_source: Option<i64> = known(compared.result.not_compared_at_source),
        /// As `not_compared_at_source`, for this cluster.
        not_compared_here: Option<i64> = known(compared.result.not_compared_here),
        /// An offset, or -1.
        first_difference: i64 = compared.result.first_difference,
        /// `equal`, `DIFFERENT`, or why nothing could be compared. `equal` holds only for the compared range, so that
        /// the ordinary lag does not disturb a script.
        result: String =
            compared.failure.as_deref().unwrap_or(if compared.is_equal() { "equal" } else { "DIFFERENT" }).to_owned(),
    }
}
