//! What `describe` says of the group offsets of one mirror.

use protocol::mirror::describe_mirrors::GroupOffsets;
use serde_json::{Value, json};

use super::change::plural;
use super::gather::not_negative;

/// Groups and partitions that the text names. JSON has all that the broker has told.
const MOST_NAMED: usize = 20;

/// `None`: the broker that copies the offsets was not asked, or did not answer.
pub fn lines(mirror: &str, told: Option<&GroupOffsets>) -> Vec<String> {
    let head = format!("Group offsets of mirror {mirror}");
    let Some(told) = told else { return vec![format!("{head}: not known, no broker has told of them.")] };
    let seconds = |milliseconds: i64| format!("{:.1} s ago", milliseconds as f64 / 1_000.0);
    let mut lines = vec![match not_negative(told.full_round_ended_ms_ago) {
        Some(ended) => {
            let (began, ended) = (seconds(told.full_round_began_ms_ago), seconds(ended));
            format!("{head}: the last full round began {began} and ended {ended}.")
        }
        None => format!("{head}: no full round has ended yet."),
    }];
    lines.extend(told.obstacle.as_deref().map(|obstacle| format!("  in the way: {}", printable(obstacle))));
    if let Ok(copied) = usize::try_from(told.groups_copied) {
        lines.push(format!("  copied: {copied} group{}", plural(copied)));
    }
    for group in told.left_alone.iter().take(MOST_NAMED) {
        lines.push(format!("  left alone: {}: {}", printable(&group.group_id), &*group.reason));
    }
    let more =
        told.left_alone.len().saturating_sub(MOST_NAMED) + usize::try_from(told.more_left_alone).unwrap_or(0);
    if more > 0 {
        lines.push(format!("  left alone: {more} more group{} (see --json)", plural(more)));
    }
    if let Ok(raised @ 1..) = usize::try_from(told.raised_to_log_start) {
        let what = format!("{raised} offset{}", plural(raised));
        lines.push(format!("  raised to the log start, because unread records are not here: {what}"));
    }
    if !told.not_waited_for.is_empty() {
        let named: Vec<&str> =
            told.not_waited_for.iter().take(MOST_NAMED).map(|name| name.as_str()).collect();
        let more = if told.not_waited_for.len() > MOST_NAMED { " and more (see --json)" } else { "" };
        lines
            .push(format!("  lagging, so offsets may be ahead of their records: {}{more}", named.join(", ")));
    }
    lines
}

/// Any client of the source chooses group ids, and a terminal obeys control characters.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

pub fn as_value(told: &GroupOffsets) -> Value {
    let left_alone = told
        .left_alone
        .iter()
        .map(|group| json!({ "group": &*group.group_id, "cause": &*group.cause, "reason": &*group.reason }));
    json!({
        "full_round_began_ms_ago": not_negative(told.full_round_began_ms_ago),
        "full_round_ended_ms_ago": not_negative(told.full_round_ended_ms_ago),
        "obstacle": told.obstacle.as_deref(),
        "groups_copied": not_negative(told.groups_copied.into()),
        "raised_to_log_start": not_negative(told.raised_to_log_start.into()),
        "left_alone": left_alone.collect::<Value>(),
        "more_left_alone": told.more_left_alone,
        "not_waited_for": told.not_waited_for.iter().map(|name| name.as_str()).collect::<Value>(),
    })
}

#[cfg(test)]
mod tests {
    use protocol::mirror::describe_mirrors::GroupLeftAlone;

    use super::*;

    #[test]
    fn what_is_not_known_is_not_shown_as_a_number() {
        assert_eq!(lines("m", None), ["Group offsets of mirror m: not known, no broker has told of them."]);
        let fresh = GroupOffsets::default();
        assert_eq!(lines("m", Some(&fresh)), ["Group offsets of mirror m: no full round has ended yet."]);
        assert!(
            as_value(&fresh)["full_round_ended_ms_ago"].is_null()
                && as_value(&fresh)["groups_copied"].is_null()
        );
    }

    #[test]
    fn a_long_list_is_cut_short_and_group_ids_cannot_steer_the_terminal() {
        let group =
            GroupLeftAlone { group_id: "a\u{1b}[2J".into(), cause: "in_use".into(), reason: "why".into() };
        let told = GroupOffsets {
            left_alone: vec![group; MOST_NAMED + 1],
            more_left_alone: 2,
            ..Default::default()
        };
        let lines = lines("m", Some(&told));
        assert_eq!(
            lines[MOST_NAMED..],
            ["  left alone: a?[2J: why", "  left alone: 3 more groups (see --json)"]
        );
    }
}
