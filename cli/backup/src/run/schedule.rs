//! PURE: when the loop of the running process tends the store, orders a restore point, and gives up. Each `now` is the
//! time since the start of the process.

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::{MetadataOffset, TopicId};
use kagami_mirror::reason::evidence::ms;

/// Between two steps, at the start and later.
pub const SHORT_PAUSE: Duration = Duration::from_millis(250);
pub const LONG_PAUSE: Duration = Duration::from_secs(10);
/// `--once` gives up after so long without progress, or earlier if it knows of a problem.
const LONGEST_STANDSTILL: Duration = Duration::from_secs(3_600);
/// Each tending reads all points, and lists all objects.
const LONGEST_TENDING_PAUSE_MS: i64 = 3_600_000;
/// The pause is at least so many times the length of a tending.
const TENDING_REST: u32 = 10;
/// Longer than the broker tries to write a point.
pub const POINT_PATIENCE: Duration = Duration::from_secs(330);

/// When regular work is due next. The default is due at once.
#[derive(Default)]
pub struct Timer(pub Duration);

impl Timer {
    pub fn is_due(&mut self, now: Duration, pause: Duration) -> bool {
        let is_due = now >= self.0;
        if is_due {
            self.0 = now + pause;
        }
        is_due
    }
}

/// When one of these changes, the store is tended at once.
#[derive(Clone, Default)]
pub struct Signs {
    pub wipes: Vec<(TopicId, MetadataOffset)>,
    /// All topics of the newest point, each with whether Kafka has deleted it and the point has all of it.
    pub topics: Vec<(TopicId, bool)>,
    pub acceptances: Vec<String>,
    pub has_damage: bool,
    pub is_store_failing: bool,
}

impl Signs {
    /// A new topic or the end of a trouble is no reason to tend.
    fn covers(&self, now: &Signs) -> bool {
        let (before, after) = (BTreeSet::from_iter(&self.topics), BTreeSet::from_iter(&now.topics));
        before.is_subset(&after)
            && after.difference(&before).all(|(_, is_deleted)| !is_deleted)
            && now.wipes.iter().all(|wipe| self.wipes.contains(wipe))
            && now.acceptances.iter().all(|key| self.acceptances.contains(key))
            && now.has_damage <= self.has_damage
            && now.is_store_failing <= self.is_store_failing
    }
}

/// What the last tending has seen, and when the next is due anyway.
#[derive(Default)]
pub struct Tendings {
    seen: Option<Signs>,
    due_at: Duration,
}

impl Tendings {
    /// It remembers the signs. So a trouble that ends and returns is a reason to tend again.
    pub fn is_due(&mut self, signs: Signs, now: Duration) -> bool {
        let is_due = now >= self.due_at || self.seen.as_ref().is_none_or(|seen| !seen.covers(&signs));
        self.seen = Some(signs);
        is_due
    }

    /// For `--once`, which tends a full store only once while it catches up.
    pub fn is_first(&mut self, signs: Signs) -> bool {
        self.seen.replace(signs).is_none()
    }

    /// `pause` is `None` after a failure, which needs only the rest.
    pub fn ended(&mut self, (began, now): (Duration, Duration), pause: Option<Duration>) {
        self.due_at = now + pause.unwrap_or_default().max(now.saturating_sub(began) * TENDING_REST);
    }
}

/// `asked_ms` is the operator's own interval.
pub fn tending_pause(asked_ms: Option<i64>, window_ms: i64, every: Duration) -> Duration {
    let longest_ms = (window_ms / 4).min(ms(every).saturating_mul(100));
    Duration::from_millis(asked_ms.unwrap_or(LONGEST_TENDING_PAUSE_MS).min(longest_ms).unsigned_abs())
}

/// An order that does not help must not fill the list of points, so the pauses grow up to `--every`.
pub struct Orders {
    allowed_at: Duration,
    pause: Duration,
}

impl Orders {
    pub fn new(now: Duration) -> Orders {
        Orders { allowed_at: now, pause: SHORT_PAUSE }
    }

    pub fn is_resting(&self, now: Duration) -> bool {
        now < self.allowed_at
    }

    pub fn ended(&mut self, now: Duration, every: Duration) {
        let is_repeated = now.saturating_sub(self.allowed_at) < 2 * POINT_PATIENCE;
        self.pause = if is_repeated { self.pause * 2 } else { SHORT_PAUSE }.min(every);
        self.allowed_at = now + self.pause;
    }
}

/// How long the copy has made no progress.
pub struct Standstill {
    position: i64,
    since: Duration,
}

impl Standstill {
    pub fn new(now: Duration) -> Standstill {
        Standstill { position: 0, since: now }
    }

    /// A negative position is not known.
    pub fn note(&mut self, position: i64, now: Duration) {
        if position >= 0 && position != self.position {
            *self = Standstill { position, since: now };
        }
    }

    /// The patience of `--once`, if it is used up.
    pub fn exceeded(&self, now: Duration, has_problems: bool, every: Duration) -> Option<Duration> {
        let patience = if has_problems { every.max(2 * LONG_PAUSE) } else { LONGEST_STANDSTILL };
        (now.saturating_sub(self.since) > patience).then_some(patience)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_timer_is_due_once_in_each_pause() {
        let mut timer = Timer::default();
        let due = [0, 4, 5, 9, 30].map(|now| timer.is_due(now * SECOND, 5 * SECOND));
        assert_eq!(due, [true, false, true, false, true]);
    }

    #[test]
    fn only_a_loss_an_acceptance_or_a_new_trouble_brings_a_tending_forward() {
        let [one, other] = [1, 2].map(|id| TopicId(Uuid::from_u128(id)));
        let calm = || Signs { topics: vec![(one, false)], ..Signs::default() };
        for (case, signs, is_due) in [
            ("the same", calm(), false),
            ("a new topic", Signs { topics: vec![(one, false), (other, false)], ..calm() }, false),
            ("a short-lived topic", Signs { topics: vec![(one, false), (other, true)], ..calm() }, true),
            ("deleted", Signs { topics: vec![(one, true)], ..calm() }, true),
            ("gone", Signs::default(), true),
            ("wiped", Signs { wipes: vec![(one, MetadataOffset(7))], ..calm() }, true),
            ("accepted", Signs { acceptances: vec!["key".to_owned()], ..calm() }, true),
            ("damage", Signs { has_damage: true, ..calm() }, true),
            ("a full store", Signs { is_store_failing: true, ..calm() }, true),
        ] {
            let mut tendings = Tendings::default();
            assert!(tendings.is_due(calm(), Duration::ZERO));
            tendings.ended((Duration::ZERO, Duration::ZERO), Some(60 * SECOND));
            assert_eq!(tendings.is_due(signs.clone(), SECOND), is_due, "{case}");
            assert!(!tendings.is_due(signs.clone(), 59 * SECOND), "{case}");
            assert!(tendings.is_due(signs, 60 * SECOND), "{case}");
        }
    }

    #[test]
    fn a_trouble_that_returns_is_tended_again() {
        let mut tendings = Tendings::default();
        tendings.ended((Duration::ZERO, Duration::ZERO), Some(60 * SECOND));
        let signs = [true, false, true].map(|has_damage| Signs { has_damage, ..Signs::default() });
        assert_eq!(signs.map(|signs| tendings.is_due(signs, SECOND)), [true, false, true]);
    }

    #[test]
    fn a_slow_or_failed_tending_is_followed_by_a_rest() {
        for (took, pause, due_at) in [(1, Some(60), 61), (10, Some(60), 110), (1, None, 11)] {
            let mut tendings = Tendings::default();
            tendings.ended((Duration::ZERO, took * SECOND), pause.map(|pause: u32| pause * SECOND));
            assert_eq!(tendings.due_at, due_at * SECOND);
        }
    }

    #[test]
    fn the_store_is_tended_several_times_in_a_window() {
        const DAY_MS: i64 = 86_400_000;
        for (asked_ms, window_ms, every, pause) in [
            (None, DAY_MS, 300, 3_600),
            (Some(5_000), DAY_MS, 300, 5),
            (None, 40_000, 300, 10),
            (None, DAY_MS, 1, 100),
        ] {
            assert_eq!(tending_pause(asked_ms, window_ms, every * SECOND), pause * SECOND);
        }
    }

    #[test]
    fn the_pauses_between_orders_double_up_to_the_interval_and_begin_anew_after_a_calm_time() {
        let (mut orders, every) = (Orders::new(Duration::ZERO), 3 * SECOND);
        assert!(!orders.is_resting(Duration::ZERO));
        for pause_ms in [500, 1_000, 2_000, 3_000, 3_000] {
            let (now, pause) = (orders.allowed_at, Duration::from_millis(pause_ms));
            orders.ended(now, every);
            assert!(orders.is_resting(now + pause / 2) && !orders.is_resting(now + pause));
            assert_eq!(orders.pause, pause);
        }
        orders.ended(3_600 * SECOND, every);
        assert_eq!(orders.pause, SHORT_PAUSE);
    }

    #[test]
    fn a_single_run_gives_up_sooner_with_a_problem_and_only_without_progress() {
        let (mut standstill, every) = (Standstill::new(Duration::ZERO), 300 * SECOND);
        for (position, now) in [(5, 100), (5, 200), (-1, 300)] {
            standstill.note(position, now * SECOND);
        }
        assert_eq!(standstill.exceeded(400 * SECOND, true, every), None);
        assert_eq!(standstill.exceeded(401 * SECOND, true, every), Some(every));
        assert_eq!(standstill.exceeded(121 * SECOND, true, SECOND), Some(20 * SECOND));
        assert_eq!(standstill.exceeded(3_700 * SECOND, false, every), None);
        assert_eq!(standstill.exceeded(3_701 * SECOND, false, every), Some(LONGEST_STANDSTILL));
    }
}
