//! Waits after a drill until the mirror has copied the source's group offsets again. The undo only lowers offsets to
//! the new log end, and a group that kept the offsets of the test would skip records after a real failover.

use std::time::Duration;

use cli_support::admin::gather::look_at;
use cli_support::admin::history::milliseconds;
use cli_support::admin::printable;
use cli_support::session::Session;
use common::words;
use kagami_mirror::operation::switchover::checks::has_round_of_offsets;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::describe_mirrors::GroupOffsets;
use tokio::time::{Instant, sleep};

use super::report::Groups;
use crate::mirror::pair::copies_groups;

const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// A broker names so many groups, and the excluded groups last. A shorter list with a rest hides groups from this user.
const MOST_NAMED: usize = 1_000;

pub async fn after_undo(session: &mut Session, mirror: &str, undone: Instant) -> Groups {
    session.renew();
    if matches!(copies_groups(session, mirror).await, Ok(false)) {
        return Groups::NotWanted;
    }
    let mut found = Groups::Unknown;
    while !session.time_left().is_zero() {
        let passed_ms = milliseconds(undone.elapsed());
        if let Ok(look) = look_at(session, mirror, NO_CUTS).await
            && let Some(round) = &look.head.group_offsets
            && round.obstacle.is_none()
            && has_round_of_offsets(round, passed_ms)
        {
            let own = look.groups_in_use();
            if own.is_empty() {
                let hides_groups = round.more_left_alone > 0 && round.left_alone.len() < MOST_NAMED;
                return if hides_groups { Groups::Unknown } else { Groups::Copied(round.groups_copied) };
            }
            // No round replaces such an offset.
            let lasts = round.left_alone.iter().any(|group| group.cause.as_str() == "only_here");
            if found == Groups::Unknown || lasts {
                eprintln!("{}", advice(round, &session.site().broker_flags()).join("\n"));
            }
            found = Groups::Own(own.len());
            if lasts {
                break;
            }
        }
        sleep(LOOK_AGAIN).await;
    }
    found
}

/// What to do about the groups that keep their own offsets.
fn advice(round: &GroupOffsets, cluster_flags: &str) -> Vec<String> {
    let groups = |cause: &str| -> Vec<String> {
        let found = round.left_alone.iter().filter(|group| group.cause.as_str() == cause);
        found.map(|group| printable(&group.group_id)).collect()
    };
    let (in_use, only_here) = (groups("in_use"), groups("only_here"));
    let mut lines = Vec::new();
    if !in_use.is_empty() {
        let names = words::some_of(&in_use);
        lines.push(format!("These groups still have their own offsets. Stop their consumers here: {names}"));
    }
    if !only_here.is_empty() {
        let names = words::some_of(&only_here);
        lines.push(format!("These groups have an offset here that the source does not have: {names}"));
        lines.push(
            "Delete the groups here. Then the mirror writes the offsets of the source again:".to_owned(),
        );
        let flags: Vec<String> = only_here.iter().map(|id| words::flag("--group", id)).collect();
        lines.push(format!("  kagami group delete {cluster_flags} {}", flags.join(" ")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use protocol::mirror::describe_mirrors::GroupLeftAlone;

    use super::*;

    #[test]
    fn the_advice_follows_the_cause() {
        let said = |cause: &'static str| {
            let group = GroupLeftAlone { group_id: "a b".into(), cause: cause.into(), reason: "".into() };
            advice(&GroupOffsets { left_alone: vec![group], ..Default::default() }, "--cluster b").join("\n")
        };
        let (in_use, only_here) = (said("in_use"), said("only_here"));
        assert!(in_use.ends_with("Stop their consumers here: a b") && !in_use.contains("delete"), "{in_use}");
        assert!(only_here.ends_with("kagami group delete --cluster b --group 'a b'"), "{only_here}");
        assert!(!only_here.contains("Stop"), "{only_here}");
    }
}
