//! The line of progress that the partitions of one pass share.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use common::words::{bytes, duration};

use crate::terminal::Progress;

pub struct Meter {
    /// Such as "Restored".
    verb: &'static str,
    all_bytes: u64,
    done_bytes: Cell<u64>,
    /// An earlier run has done these, so they do not count for the rate.
    earlier_bytes: Cell<u64>,
    began: Instant,
    progress: RefCell<Progress>,
}

impl Meter {
    pub fn begin(verb: &'static str, all_bytes: u64) -> Meter {
        let (began, progress) = (Instant::now(), Progress::begin().into());
        Meter { verb, all_bytes, done_bytes: Cell::new(0), earlier_bytes: Cell::new(0), began, progress }
    }

    pub fn skip(&self, skipped: u64) {
        self.earlier_bytes.set(self.earlier_bytes.get().saturating_add(skipped));
    }

    pub fn advance(&self, more: u64) {
        self.done_bytes.set(self.done_bytes.get().saturating_add(more));
        let per_second = self.done_bytes.get() as f64 / self.began.elapsed().as_secs_f64();
        if per_second >= 1.0 {
            let done = self.done_bytes.get().saturating_add(self.earlier_bytes.get());
            let seconds = (self.all_bytes.saturating_sub(done) as f64 / per_second) as u64;
            let (done, all, rate) = (bytes(done), bytes(self.all_bytes), bytes(per_second as u64));
            self.say(&format!(
                "{} {done} of {all} at {rate} a second. About {} left.",
                self.verb,
                duration(Duration::from_secs(seconds.max(1)))
            ));
        }
    }

    pub fn say(&self, line: &str) {
        self.progress.borrow_mut().show(line);
    }
}
