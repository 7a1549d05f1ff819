//! PURE: the time by which a backup deletes. One run with a clock that is a year ahead must not delete a history.
//!
//! While the process runs, the believed time advances with the steady clock, and never passes the wall clock. A pause
//! between two runs cannot be measured, so it counts only when the next run's clock confirms it, and only up to a limit.

use serde::{Deserialize, Serialize};

const DAY_MS: i64 = 24 * 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct BelievedTime {
    believed_ms: i64,
    /// The last reading of the wall clock.
    wall_ms: i64,
    /// Before the last start, by that clock.
    pause_ms: i64,
}

impl BelievedTime {
    pub fn new(time_ms: i64) -> BelievedTime {
        BelievedTime { believed_ms: time_ms, wall_ms: time_ms, pause_ms: 0 }
    }

    pub fn now_ms(self) -> i64 {
        self.believed_ms.min(self.wall_ms)
    }

    /// Regular pauses count in full, however long they are. A single one counts up to a window.
    pub fn at_start(self, wall_ms: i64, window_ms: i64) -> BelievedTime {
        let pause_ms = wall_ms.saturating_sub(self.wall_ms).max(0);
        let regular_ms = pause_ms.min(self.pause_ms).saturating_mul(2);
        let credit_ms = self.pause_ms.min(window_ms.max(DAY_MS)).saturating_add(regular_ms);
        let confirmed_ms = self.believed_ms.saturating_add(credit_ms).min(self.wall_ms).min(wall_ms);
        // It goes back only if two readings say so.
        let believed_ms = self.believed_ms.max(confirmed_ms).min(self.wall_ms.max(wall_ms));
        BelievedTime { believed_ms, wall_ms, pause_ms }
    }

    /// It runs a tenth faster, so that a process that never restarts makes up for its last pause.
    pub fn after(self, steady_ms: i64, wall_ms: i64) -> BelievedTime {
        let measured_ms = self.believed_ms.saturating_add(steady_ms + steady_ms / 10).min(wall_ms);
        BelievedTime { believed_ms: self.believed_ms.max(measured_ms), wall_ms, ..self }
    }

    /// How many of the oldest points have left the window. `None` stands for an unreadable point.
    ///
    /// A point is the newest state until the next one, so its window counts from then. A time in the future, or before
    /// that of an earlier point, is from a wrong clock and proves nothing.
    pub fn expired(self, times_ms: impl Iterator<Item = Option<i64>>, window_ms: i64) -> usize {
        let (mut expired, mut latest_ms) = (0, i64::MIN);
        for (place, time_ms) in times_ms.enumerate() {
            let Some(time_ms) = time_ms.filter(|it| (latest_ms..=self.wall_ms).contains(it)) else {
                continue;
            };
            latest_ms = time_ms;
            if self.now_ms().saturating_sub(time_ms) > window_ms {
                expired = place;
            }
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEEK_MS: i64 = 7 * DAY_MS;

    /// The believed day of each run.
    fn runs(days: &[i64]) -> Vec<i64> {
        let mut time = BelievedTime::new(0);
        let run = |day: &i64| {
            time = time.at_start(day * DAY_MS, WEEK_MS).after(1_000, day * DAY_MS);
            time.now_ms() / DAY_MS
        };
        days.iter().map(run).collect()
    }

    #[test]
    fn regular_runs_believe_the_previous_run_however_rare_they_are() {
        assert_eq!(runs(&[1, 2, 3, 4]), [0, 1, 2, 3]);
        assert_eq!(runs(&[30, 60, 90]), [0, 30, 60]);
    }

    #[test]
    fn one_wrong_clock_costs_nothing_and_many_quick_runs_with_it_cost_one_window() {
        assert_eq!(runs(&[1, 2, 368, 4, 5]), [0, 1, 2, 4, 4]);
        assert_eq!(runs(&[1, 2, -362, 4, 5]), [0, 1, -362, 1, 4]);
        assert_eq!(runs(&[1, 2, 368, 368, 368, 368, 368]), [0, 1, 2, 9, 9, 9, 9]);
    }

    #[test]
    fn a_point_expires_a_window_after_its_successor_whatever_wrong_times_lie_between() {
        let expired = |days: &[i64]| {
            BelievedTime::new(20 * DAY_MS).expired(days.iter().map(|day| Some(day * DAY_MS)), WEEK_MS)
        };
        assert_eq!(expired(&[1, 2, 12, 13, 19]), 2);
        assert_eq!(expired(&[1, 19]), 0);
        assert_eq!(expired(&[1, 400, 3, 19]), 2);
        assert_eq!(expired(&[1, 15, -350, 19]), 0);
    }
}
