//! The line of progress that the partitions of one pass share. *Work* is time as the plan estimates it, so that
//! fillers, pads and small partitions count beside the bytes.

use std::cell::RefCell;
use std::time::Instant;

use cli_support::terminal::Progress;
use common::words::bytes;

use super::offsets::in_words;
use super::plan::BYTES_A_SECOND;

/// Before this share of the work or these seconds have passed, the start would decide the forecast.
const LEAST_SHARE: f64 = 0.1;
const LEAST_SECONDS: f64 = 60.0;

/// Forecasts from the later part of the time that has passed.
#[derive(Default)]
pub struct Forecast {
    pub all_work: f64,
    done_work: f64,
    /// The seconds since the start, and the work that was done by then. The second is at least twice as late.
    marks: [(f64, f64); 2],
}

impl Forecast {
    /// Returns the seconds that are left, if it is not too early to tell.
    pub fn advance(&mut self, work: f64, seconds: f64) -> Option<f64> {
        self.done_work += work;
        if seconds >= 2.0 * self.marks[1].0 {
            self.marks = [self.marks[1], (seconds, self.done_work)];
        }
        let (since, earlier_work) = self.marks[0];
        let is_settled =
            self.done_work >= LEAST_SHARE * self.all_work || (seconds >= LEAST_SECONDS && since > 0.0);
        let pace = (seconds - since) / (self.done_work - earlier_work);
        (is_settled && pace.is_finite()).then(|| (self.all_work - self.done_work).max(0.0) * pace)
    }
}

pub struct Meter {
    /// Such as "Restored".
    verb: &'static str,
    all_bytes: u64,
    began: Instant,
    state: RefCell<State>,
}

struct State {
    done_bytes: u64,
    /// An earlier run has done these, so they do not count for the rate.
    earlier_bytes: u64,
    forecast: Forecast,
    progress: Progress,
}

fn work(bytes: u64, more_seconds: f64) -> f64 {
    bytes as f64 / BYTES_A_SECOND + more_seconds
}

impl Meter {
    /// Each method takes the work that is not for bytes as `more_seconds`.
    pub fn begin(verb: &'static str, all_bytes: u64, more_seconds: f64) -> Meter {
        let forecast = Forecast { all_work: work(all_bytes, more_seconds), ..Forecast::default() };
        let state = State { done_bytes: 0, earlier_bytes: 0, forecast, progress: Progress::begin() };
        Meter { verb, all_bytes, began: Instant::now(), state: state.into() }
    }

    pub fn skip(&self, skipped: u64, more_seconds: f64) {
        let mut state = self.state.borrow_mut();
        state.earlier_bytes = state.earlier_bytes.saturating_add(skipped);
        state.forecast.all_work -= work(skipped, more_seconds);
    }

    pub fn advance(&self, more: u64, more_seconds: f64) {
        let (mut state, seconds) = (self.state.borrow_mut(), self.began.elapsed().as_secs_f64());
        state.done_bytes = state.done_bytes.saturating_add(more);
        let left = state.forecast.advance(work(more, more_seconds), seconds);
        if more > 0 {
            let line = format!(
                "{} {} of {} at {} a second.{}",
                self.verb,
                bytes(state.done_bytes.saturating_add(state.earlier_bytes)),
                bytes(self.all_bytes),
                bytes((state.done_bytes as f64 / seconds) as u64),
                left.map(|left| format!(" About {} left.", in_words(left))).unwrap_or_default()
            );
            state.progress.show(&line);
        }
    }

    pub fn say(&self, line: &str) {
        self.state.borrow_mut().progress.show(line);
    }
}
