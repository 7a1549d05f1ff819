//! Reads from a cluster's history when a command last made topics writable, by a takeover or by a forced `unfence`.

use std::collections::BTreeMap;

use cli_support::admin::history::{Entry, is_release, read_if_kept, surely_released};
use cli_support::failure::Failure;
use cli_support::session::Session;
use common::metadata::commands::{DURING_FAILBACK, UNFENCE};
use protocol::mirror::mirror_commands::HistoryEntry;

/// Such a release gives up a failback, or is a real failover in the middle of a failback. No cluster knows which.
pub(super) fn was_during_failback(told: &HistoryEntry) -> bool {
    told.detail.as_str().ends_with(DURING_FAILBACK)
}

/// Whether `unfence` has taken the writes back from a copy that may have taken over. No mirror here has a part in that.
pub(super) fn is_reopening(entry: &Entry) -> bool {
    &*entry.told.verb == UNFENCE && !surely_released(&entry.told).is_empty()
}

/// When a command last made topics of these entries' mirror writable. `None` also if that may have been no change of
/// sides.
pub fn last_change_of_sides_ms(entries: Vec<Entry>) -> Option<i64> {
    let last = entries.into_iter().rfind(is_release)?.told;
    (!was_during_failback(&last)).then_some(last.at_ms)
}

/// When `unfence` last took the writes back by force, for each name of a mirror at another cluster.
pub async fn last_reopenings_ms(session: &mut Session) -> Result<BTreeMap<String, i64>, Failure> {
    let reopenings = read_if_kept(session, None).await?.into_iter().filter(is_reopening);
    Ok(reopenings.map(|entry| (entry.told.mirror_name.to_string(), entry.told.at_ms)).collect())
}

#[cfg(test)]
mod tests {
    use cli_support::admin::text;

    use super::*;

    #[test]
    fn a_failback_that_was_given_up_dates_no_change_of_sides() {
        let failover = |at_ms, detail: &str| {
            Entry::from(HistoryEntry {
                at_ms,
                verb: text("failover"),
                detail: text(detail),
                ..Default::default()
            })
        };
        let (real, given_up) = (failover(5, "1 topic"), failover(7, "1 topic, during a failback"));
        assert_eq!(last_change_of_sides_ms(vec![real.clone()]), Some(5));
        assert_eq!(last_change_of_sides_ms(vec![real, given_up]), None);
    }
}
