//! An undo only lowers group offsets to its cut. The mirror's next round brings the source's offsets back, except for
//! the groups that are still in use here. After a real failover such a group skips what the test has read.

use std::time::Duration;

use protocol::mirror::cut_detail::NO_CUTS;
use tokio::time::{Instant, sleep};

use crate::mirror::gather::look_at;
use crate::mirror::history::milliseconds;
use crate::session::Session;
use crate::words;

const PATIENCE: Duration = Duration::from_secs(5);
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// The line for the report. `None`: no full round was seen that began after the undo.
pub async fn after_undo(session: &mut Session, mirror: &str, undone: Instant) -> Option<String> {
    session.go_on_until(Instant::now() + PATIENCE);
    while !session.time_left().is_zero() {
        let passed_ms = milliseconds(undone.elapsed());
        let look = look_at(session, mirror, NO_CUTS).await.ok()?;
        let round = look.head.group_offsets.as_ref();
        if let Some(round) = round.filter(|round| (0..passed_ms).contains(&round.full_round_began_ms_ago)) {
            let copied = format!("{} copied again", words::count(round.groups_copied, "group"));
            let in_use = look.groups_in_use();
            if in_use.is_empty() {
                return Some(copied);
            }
            eprintln!(
                "warning: these groups are in use here, and can skip records after a real failover: {}. Stop their \
                 consumers here. The source's offsets return after mirror.groups.idle.ms",
                words::some_of(&in_use)
            );
            return Some(format!(
                "{copied}; NOT COPIED: {} in use here",
                words::count(in_use.len(), "group")
            ));
        }
        sleep(LOOK_AGAIN).await;
    }
    None
}
