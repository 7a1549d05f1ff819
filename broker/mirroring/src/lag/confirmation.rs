//! A deposed leader of the source answers fetches as if nothing had happened. So reports and restore points claim only
//! a time that the source's other brokers have confirmed (ADR 168). `source::confirmation` judges their answers.

use std::sync::Arc;

use super::{Known, Lag};

/// The status may be so far ahead of the last confirmation.
const AHEAD_MS: i64 = 15_000;
/// A broker that has crashed leaves the ISR within 30 s, and the last confirmation may be 5 s older than the crash.
const AHEAD_OF_RIVALS_MS: i64 = 35_000;

/// Why a round has confirmed nothing, and for how long the status overlooks that.
#[derive(Clone, Debug)]
pub struct Doubt {
    pub(super) why: Arc<str>,
    patience_ms: i64,
}

impl From<&str> for Doubt {
    fn from(why: &str) -> Doubt {
        Doubt { why: why.into(), patience_ms: AHEAD_MS }
    }
}

impl Doubt {
    pub fn of_rivals(why: &str) -> Doubt {
        Doubt { why: why.into(), patience_ms: AHEAD_OF_RIVALS_MS }
    }
}

#[derive(Debug, Default)]
pub(super) struct Confirmation {
    /// The newest fetch, and when it began.
    fetch: Option<(u32, i64)>,
    /// The claim for what earlier fetches have brought. Nobody can confirm their leaders any more.
    of_earlier_fetches: Option<i64>,
    at_ms: Option<i64>,
    /// Stands in for `at_ms` after a time without a fetch, which does not count.
    awaited_ms: Option<i64>,
    /// Of the last round.
    pub doubt: Option<Doubt>,
}

impl Confirmation {
    /// For a time that an earlier fetch has reached, or that an earlier leader of the copy has stored.
    pub fn restore(&mut self, at_ms: Option<i64>) {
        (self.at_ms, self.of_earlier_fetches) = (at_ms, at_ms);
    }

    pub fn is_overdue(&self, now_ms: i64) -> bool {
        let patience_ms = self.doubt.as_ref().map_or(AHEAD_MS, |doubt| doubt.patience_ms);
        self.awaited_ms.or(self.at_ms).is_some_and(|since_ms| now_ms > since_ms + patience_ms)
    }

    fn is_of_earlier_fetch(&self, complete_ms: Option<i64>) -> bool {
        complete_ms < self.fetch.map(|(_, began_ms)| began_ms)
    }
}

impl Known {
    pub(super) fn confirmed_ms(&self) -> Option<i64> {
        let (complete_ms, it) = (self.complete_ms(), &self.confirmation);
        complete_ms.min(if it.is_of_earlier_fetch(complete_ms) { it.of_earlier_fetches } else { it.at_ms })
    }

    /// For the status and the metrics.
    pub(super) fn shown_ms(&self, now_ms: i64) -> Option<i64> {
        let (complete_ms, it) = (self.complete_ms(), &self.confirmation);
        if it.is_overdue(now_ms) || it.is_of_earlier_fetch(complete_ms) {
            self.confirmed_ms()
        } else {
            complete_ms
        }
    }
}

impl Lag {
    /// The previous fetch has ended. The next one may have another leader.
    pub fn fetch_begins(&self, step: u32, now_ms: i64) {
        let mut known = self.change();
        // A new fetch must not end a doubt under which the earlier one has gone on for long.
        let doubted_ms =
            known.confirmation.at_ms.zip(known.answered_ms()).filter(|_| known.confirmation.doubt.is_some());
        let doubted_ms = doubted_ms.map_or(0, |(at_ms, answered_ms)| (answered_ms - at_ms).max(0));
        // That one may even be a deposed leader, for which no earlier round vouches.
        let confirmed_ms = known.confirmed_ms();
        known.confirmation.restore(confirmed_ms);
        known.confirmation.fetch = Some((step, now_ms));
        known.confirmation.awaited_ms.get_or_insert(now_ms - doubted_ms);
    }

    /// The result of a round of questions about this fetch. While all is well it rings no alarm.
    pub fn note_confirmation(&self, step: u32, result: Result<i64, Doubt>) {
        let mut known = self.known.lock();
        let it = &mut known.confirmation;
        if it.fetch.is_none_or(|(newest, _)| newest != step) {
            return;
        }
        if let Ok(at_ms) = result {
            (it.at_ms, it.awaited_ms) = (it.at_ms.max(Some(at_ms)), None);
        }
        let had_doubt = std::mem::replace(&mut it.doubt, result.err()).is_some();
        let is_news = had_doubt != it.doubt.is_some();
        drop(known);
        if is_news {
            drop(self.change());
        }
    }
}
