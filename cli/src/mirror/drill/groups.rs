//! An undo only lowers group offsets to its cut. The mirror's next rounds bring the source's offsets back. A group that
//! kept the offsets of the test would skip records after a real failover, so a drill waits for these rounds.

use std::time::Duration;

use protocol::mirror::cut_detail::NO_CUTS;
use tokio::time::{Instant, sleep};

use super::report::Groups;
use crate::mirror::gather::look_at;
use crate::mirror::history::milliseconds;
use crate::mirror::switchover::copies_groups;
use crate::session::Session;
use crate::words;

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
            && (0..passed_ms).contains(&round.full_round_began_ms_ago)
        {
            let own = look.groups_in_use();
            if own.is_empty() {
                let hides_groups = round.more_left_alone > 0 && round.left_alone.len() < MOST_NAMED;
                return if hides_groups { Groups::Unknown } else { Groups::Copied(round.groups_copied) };
            }
            if found == Groups::Unknown {
                let names = words::some_of(&own);
                eprintln!("These groups still have their own offsets. Stop their consumers here: {names}");
            }
            found = Groups::Own(own.len());
            // No round replaces such an offset.
            if round.left_alone.iter().any(|group| group.cause.as_str() == "only_here") {
                break;
            }
        }
        sleep(LOOK_AGAIN).await;
    }
    found
}
