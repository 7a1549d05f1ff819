//! PURE: for how long a backup keeps its restore points, from the command line and from what the store remembers.

use std::time::Duration;

use cli_support::failure::Failure;
use common::words::count;
use kagami_mirror::reason::evidence::ms;

pub const DEFAULT_MS: i64 = 7 * 24 * 3_600_000;
/// The cluster lists 10,000. The rest is room for the points until the next expiry.
pub const MOST_POINTS: usize = 9_500;
/// A start, an accident and a renewed topic add points to these.
const MOST_REGULAR_POINTS: i64 = 9_000;
const UNITS: [(i64, &str, &str); 5] = [
    (86_400_000, "d", "day"),
    (3_600_000, "h", "hour"),
    (60_000, "m", "minute"),
    (1_000, "s", "second"),
    (1, "ms", "millisecond"),
];

#[derive(Default)]
pub struct Wish {
    pub window: Option<Duration>,
    /// From `--override remote.log.restore.window.ms`, which holds only for this run.
    pub overridden_ms: Option<i64>,
    /// `None` with `--once`.
    pub every: Option<Duration>,
    pub may_shorten: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Window {
    pub ms: i64,
    /// The last `--window`.
    pub chosen_ms: Option<i64>,
}

impl Window {
    /// `earlier` is that of the last run.
    pub fn choose(wish: &Wish, earlier: Option<Window>) -> Result<Window, Failure> {
        let (asked_ms, known) = (wish.window.map(ms), earlier.unwrap_or_default());
        let chosen_ms = asked_ms.or(known.chosen_ms);
        let window_ms = asked_ms.or(wish.overridden_ms).or(chosen_ms).unwrap_or(DEFAULT_MS.max(known.ms));
        let window = Window { ms: window_ms, chosen_ms };
        let (kept_ms, every) =
            (window.kept_ms(wish.every), flag_value(window_ms / MOST_REGULAR_POINTS / 1_000 * 1_000 + 1_000));
        if kept_ms < window_ms && asked_ms.is_some() {
            return Err(Failure::usage(format!(
                "--window {} would need too many restore points. Give --every {every} or more",
                flag_value(window_ms)
            )));
        }
        let promised_ms = if asked_ms.is_some() { known.ms } else { known.chosen_ms.unwrap_or(0) };
        if kept_ms < promised_ms && !wish.may_shorten {
            let remedy = match kept_ms < window_ms {
                true => format!("Give --every {every} or more"),
                false => format!("Give --window {}", flag_value(promised_ms)),
            };
            return Err(Failure::refused(format!(
                "this backup keeps its restore points for {}, and this run would delete them after {}. {remedy}, or \
                 accept the loss with --delete-older-records",
                in_words(promised_ms),
                in_words(kept_ms)
            )));
        }
        Ok(Window { chosen_ms: chosen_ms.filter(|it| *it <= kept_ms), ..window })
    }

    /// With a short `--every`, the number of the points ends the window earlier.
    pub fn kept_ms(self, every: Option<Duration>) -> i64 {
        every.map_or(self.ms, |every| self.ms.min(ms(every).saturating_mul(MOST_REGULAR_POINTS)))
    }
}

/// In the largest unit that divides it, so that the user can copy it. `--keep` takes no minutes.
pub fn flag_value(length_ms: i64) -> String {
    let fitting = UNITS.into_iter().find(|(unit_ms, unit, _)| length_ms % unit_ms == 0 && *unit != "m");
    fitting.map(|(unit_ms, unit, _)| format!("{}{unit}", length_ms / unit_ms)).unwrap_or_default()
}

/// Such as `90 days`, or `about 182 days`.
pub fn in_words(length_ms: i64) -> String {
    let fitting =
        UNITS.into_iter().find(|(unit_ms, ..)| length_ms % unit_ms == 0 || length_ms >= 10 * unit_ms);
    let (unit_ms, _, noun) = fitting.unwrap_or(UNITS[4]);
    format!("{}{}", if length_ms % unit_ms == 0 { "" } else { "about " }, count(length_ms / unit_ms, noun))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn choose(
        days: Option<u32>,
        every_seconds: Option<u64>,
        earlier: Option<Window>,
    ) -> Result<Window, String> {
        let wish = Wish {
            window: days.map(|days| DAY * days),
            every: every_seconds.map(Duration::from_secs),
            ..Wish::default()
        };
        Window::choose(&wish, earlier).map_err(|failure| failure.to_string())
    }

    #[test]
    fn the_store_remembers_a_window_and_only_consent_shortens_it() {
        let long = choose(Some(400), None, None).unwrap();
        assert_eq!(choose(None, None, Some(long)), Ok(long));
        assert!(choose(Some(7), None, Some(long)).unwrap_err().contains("Give --window 400d, or"));
        assert!(choose(None, Some(300), Some(long)).unwrap_err().contains("Give --every 3841s or more, or"));
        assert_eq!(choose(None, Some(3_841), Some(long)), Ok(long));
        let wish = Wish { window: Some(DAY), may_shorten: true, ..Wish::default() };
        assert_eq!(Window::choose(&wish, Some(long)).unwrap().ms, ms(DAY));
    }

    #[test]
    fn a_short_interval_shortens_only_a_window_that_nobody_has_chosen() {
        let usual = choose(None, Some(300), None).unwrap();
        assert_eq!(usual.kept_ms(Some(Duration::from_secs(300))), DEFAULT_MS);
        let fitted = choose(None, Some(30), Some(usual)).unwrap().kept_ms(Some(Duration::from_secs(30)));
        assert_eq!(in_words(fitted), "75 hours");
        assert!(choose(Some(7), Some(30), None).unwrap_err().contains("too many restore points"));
    }
}
