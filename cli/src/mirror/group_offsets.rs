//! What `describe` and a failover say of the group offsets of one mirror.

use cli_support::admin::printable;
use common::words;
use kagami_mirror::topics::partitions::not_negative;
use kagami_report::status::verdict;
use protocol::mirror::describe_mirrors::GroupOffsets;
use serde_json::{Value, json};

use super::change::plural;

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
            format!("{head}: the last complete sync began {began} and ended {ended}.")
        }
        None => format!("{head}: no sync has been complete yet."),
    }];
    lines.extend(told.obstacle.as_deref().map(|obstacle| format!("  held up by: {}", printable(obstacle))));
    lines.extend(told.open_transaction.as_ref().map(|open| format!("  {}", verdict::open_transaction(open))));
    if let Ok(copied) = usize::try_from(told.groups_copied) {
        lines.push(format!("  copied: {copied} group{}", plural(copied)));
    }
    if let Ok(idle @ 1..) = usize::try_from(told.groups_in_turn) {
        lines.push(format!(
            "  asked in turn, so their next commit comes late: {idle} idle group{}",
            plural(idle)
        ));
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

/// Where the consumers go on after a failover.
#[derive(Clone, Copy)]
enum Copied {
    /// All commits from before this time are here.
    UpTo(i64),
    /// No round was full, but the newest round has copied some groups.
    InPart,
    /// A broker keeps its report in memory, so an earlier broker may have copied offsets.
    Never,
    NotKnown,
}

impl Copied {
    fn of(told: Option<&GroupOffsets>, at_ms: i64) -> Copied {
        let Some(told) = told else { return Copied::NotKnown };
        match (told.full_round_began_ms_ago, told.groups_copied) {
            (ms_ago @ 0.., _) => Copied::UpTo(at_ms - ms_ago),
            (_, 1..) => Copied::InPart,
            _ => Copied::Never,
        }
    }
}

/// The ages in `told` count from `at_ms`.
pub fn failover_value(told: Option<&GroupOffsets>, at_ms: i64) -> Value {
    let (copied, up_to) = match Copied::of(told, at_ms) {
        Copied::UpTo(time_ms) => (Some("in_full"), Some(words::rfc3339(time_ms))),
        Copied::InPart => (Some("in_part"), None),
        Copied::Never => (Some("never"), None),
        Copied::NotKnown => (None, None),
    };
    json!({ "copied": copied, "up_to": up_to, "obstacle": told.and_then(|told| told.obstacle.as_deref()) })
}

#[cfg(test)]
mod tests {
    use kagami_report::json::OffsetSync;
    use protocol::mirror::describe_mirrors::GroupLeftAlone;

    use super::*;

    fn as_value(offsets: &GroupOffsets) -> serde_json::Value {
        OffsetSync::of(offsets).into()
    }

    #[test]
    fn what_is_not_known_is_not_shown_as_a_number() {
        assert_eq!(lines("m", None), ["Group offsets of mirror m: not known, no broker has told of them."]);
        let fresh = GroupOffsets::default();
        assert_eq!(lines("m", Some(&fresh)), ["Group offsets of mirror m: no sync has been complete yet."]);
        assert!(
            as_value(&fresh)["full_round_ended_ms_ago"].is_null()
                && as_value(&fresh)["groups_copied"].is_null()
        );
    }

    #[test]
    fn case_14_group_offsets_keep_the_fields_of_version_0_1() {
        let value =
            as_value(&GroupOffsets { left_alone: vec![GroupLeftAlone::default()], ..Default::default() });
        let paths = "full_round_began_ms_ago full_round_ended_ms_ago obstacle groups_copied raised_to_log_start \
            more_left_alone not_waited_for left_alone/0/group left_alone/0/cause left_alone/0/reason";
        for path in paths.split_whitespace() {
            assert!(value.pointer(&format!("/{path}")).is_some(), "no {path} in {value}");
        }
    }

    #[test]
    fn a_failover_tells_how_far_the_offsets_are_copied() {
        let round = |full_round_began_ms_ago, groups_copied| {
            Some(GroupOffsets { full_round_began_ms_ago, groups_copied, ..Default::default() })
        };
        for (told, copied) in [
            (None, Value::Null),
            (round(-1, -1), json!("never")),
            (round(-1, 0), json!("never")),
            (round(-1, 2), json!("in_part")),
            (round(3_000, 0), json!("in_full")),
        ] {
            assert_eq!(failover_value(told.as_ref(), 10_000)["copied"], copied);
        }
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
