//! PURE: which topics a backup holds beyond its window, and which it lets go (ADR 176).

use std::collections::BTreeMap;

use common::metadata::tier::LossCause;

use crate::points::judge::{Incident, Verdict};

pub struct Rules<'a> {
    /// The believed time.
    pub now_ms: i64,
    pub keep_ms: Option<i64>,
    /// `--delete-older-records` has taken this topic out of the backup.
    pub is_given_up: &'a dyn Fn(&str) -> bool,
}

#[derive(Default)]
pub struct Changes<'a> {
    pub hold: Vec<&'a Incident>,
    pub release: Vec<&'a Incident>,
}

/// Of the incidents of one name, the oldest has the state before all trouble, and the newest the most recent records.
pub fn decide<'a>(verdict: &'a Verdict, rules: &Rules<'_>) -> Changes<'a> {
    let mut ends = BTreeMap::<&str, (i64, i64)>::new();
    for incident in verdict.open().filter(|it| it.has_records) {
        ends.entry(&incident.topic).or_insert((incident.point, incident.point)).1 = incident.point;
    }
    let mut changes = Changes::default();
    for incident in verdict.incidents.iter().chain(&verdict.set_aside).filter(|it| it.has_records) {
        let age_ms = rules.now_ms.saturating_sub(incident.seen_ms.unwrap_or(incident.point_ms));
        let is_kept = rules.keep_ms.is_some_and(|keep_ms| age_ms <= keep_ms);
        let is_due = match incident.cause {
            LossCause::SetAside => age_ms <= verdict.window_ms,
            _ => ends
                .get(incident.topic.as_str())
                .is_some_and(|&(first, last)| [first, last].contains(&incident.point)),
        };
        let is_wanted = (is_due || is_kept) && !incident.is_accepted && !(rules.is_given_up)(&incident.topic);
        match (is_wanted, incident.is_held) {
            (true, false) => changes.hold.push(incident),
            (false, true) => changes.release.push(incident),
            _ => {}
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::points::acceptances::Acceptance;
    use crate::points::judge::tests::{WINDOW_MS, held, verdict};

    fn changes(verdict: &Verdict, now_ms: i64, keep_ms: Option<i64>) -> [Vec<i64>; 2] {
        let Changes { hold, release } = decide(verdict, &Rules { now_ms, keep_ms, is_given_up: &|_| false });
        [hold, release].map(|all| all.iter().map(|it| it.point).collect())
    }

    #[test]
    fn the_oldest_and_the_newest_incident_stay_for_ever_and_the_others_for_the_time_of_keep() {
        let held = held(&[(LossCause::RemovedEarly, 5), (LossCause::KeysDeleted, 9)]);
        let verdict = verdict(&[None, Some(false)], &held, Acceptance::default());
        assert_eq!(changes(&verdict, i64::MAX, None), [vec![999], vec![9]]);
        assert_eq!(changes(&verdict, 1_000, Some(990)), [vec![999], vec![]]);
    }

    #[test]
    fn an_accepted_incident_goes_and_so_does_a_topic_that_was_set_aside_when_its_time_is_over() {
        let held = held(&[(LossCause::RemovedEarly, 5), (LossCause::SetAside, 9)]);
        let verdict = verdict(
            &[None],
            &held,
            Acceptance { always: vec!["orders".to_owned()], ..Acceptance::default() },
        );
        assert_eq!(changes(&verdict, 10 + WINDOW_MS, None), [vec![], vec![5]]);
        assert_eq!(changes(&verdict, 11 + WINDOW_MS, None), [vec![], vec![5, 9]]);
        assert_eq!(changes(&verdict, 11 + WINDOW_MS, Some(500)), [vec![], vec![5]]);
    }
}
