//! PURE: the partitions of a mirror and the reports of its sync jobs as JSON, for the command and the HTTP API.

use common::words::rfc3339;
use protocol::mirror::describe_mirrors::{AclReport, GroupOffsets};
use protocol::mirror::push_state::DescribedPush;
use serde_json::{Value, json};

use super::{DescribedPartition, not_negative};

pub fn partition_value(row: &DescribedPartition) -> Value {
    json!({
        "mirror": row.mirror, "topic": row.topic, "partition": row.partition,
        "source_offset": row.source_offset, "destination_offset": row.destination_offset,
        "lag": row.lag, "state": row.state, "reason": row.reason, "writable": row.writable,
        "source_silent": row.source_silent, "source_answered_ms_ago": row.source_answered_ms_ago,
        "complete_ms_ago": row.complete_ms_ago, "since": row.since_ms.map(rfc3339), "attempt": row.attempt,
        "next_retry": row.next_retry_ms.map(rfc3339),
        "reason_codes": row.reason_codes.iter().map(|code| code.name()).collect::<Value>(),
        "push": row.push.as_ref().map(push_value),
    })
}

fn push_value(push: &DescribedPush) -> Value {
    json!({
        "shared_offset": not_negative(push.shared_offset), "pushed_offset": not_negative(push.pushed_offset),
        "shift": known_shift(push), "lag": not_negative(push.lag),
    })
}

pub fn known_shift(push: &DescribedPush) -> Option<i64> {
    not_negative(push.pushed_offset).map(|_| push.shift)
}

pub fn group_offsets_value(told: &GroupOffsets) -> Value {
    let left_alone = told
        .left_alone
        .iter()
        .map(|group| json!({ "group": &*group.group_id, "cause": &*group.cause, "reason": &*group.reason }));
    let open_transaction = told.open_transaction.as_ref().map(|open| {
        json!({
            "topic": &*open.topic, "partition": open.partition_index, "first_offset": open.first_offset,
            "producer_id": not_negative(open.producer_id), "transactional_id": open.transactional_id.as_deref(),
        })
    });
    json!({
        "full_round_began_ms_ago": not_negative(told.full_round_began_ms_ago),
        "full_round_ended_ms_ago": not_negative(told.full_round_ended_ms_ago),
        "obstacle": told.obstacle.as_deref(),
        "open_transaction": open_transaction,
        "groups_copied": not_negative(told.groups_copied.into()),
        "groups_in_turn": told.groups_in_turn,
        "raised_to_log_start": not_negative(told.raised_to_log_start.into()),
        "left_alone": left_alone.collect::<Value>(),
        "more_left_alone": told.more_left_alone,
        "not_waited_for": told.not_waited_for.iter().map(|name| name.as_str()).collect::<Value>(),
    })
}

pub fn acls_value(told: &AclReport) -> Value {
    let round = told.round.as_ref().map(|round| {
        json!({
            "ended_ms_ago": round.ended_ms_ago, "copied": round.copied, "skipped": round.skipped,
            "came_from_here": round.came_from_here, "only_here": round.only_here,
            "left_for_later": round.left_for_later, "to_delete": round.to_delete,
            "named_to_delete": round.named_to_delete.iter().map(|acl| acl.as_str()).collect::<Value>(),
        })
    });
    json!({ "obstacle": told.obstacle.as_deref(), "round": round })
}

#[cfg(test)]
mod tests {
    use protocol::mirror::describe_mirrors::AclRound;

    use super::*;

    #[test]
    fn case_14_acls_keep_the_fields_of_version_0_1() {
        let value = acls_value(&AclReport { round: Some(AclRound::default()), ..Default::default() });
        assert!(value.get("obstacle").is_some(), "{value}");
        let names =
            "ended_ms_ago copied skipped came_from_here only_here left_for_later to_delete named_to_delete";
        for name in names.split_whitespace() {
            assert!(value["round"].get(name).is_some(), "no {name} in {value}");
        }
    }
}
