//! A time limit that stands still while this process waits for the first look-up of a name. It is for callers that ask
//! only once: a command starts without any answer, and learns of further names from the first node that it reaches.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::RESOLVER;

/// So a peer that keeps naming new hosts cannot keep a deadline away.
const LONGEST_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct Deadline {
    at: Instant,
    waits: &'static Waits,
    waited_before: Duration,
}

impl Deadline {
    pub fn at(at: Instant) -> Deadline {
        Deadline::of(&RESOLVER.waits, at)
    }

    pub fn after(limit: Duration) -> Deadline {
        Deadline::at(Instant::now() + limit)
    }

    pub(super) fn of(waits: &'static Waits, at: Instant) -> Deadline {
        Deadline { at, waits, waited_before: waits.total(0) }
    }

    /// As far as the look-ups have moved it until now.
    pub fn instant(self) -> Instant {
        self.at + self.waits.total(0).saturating_sub(self.waited_before).min(LONGEST_DELAY)
    }

    pub async fn reached(self) {
        while Instant::now() < self.instant() {
            sleep_until(self.instant()).await;
        }
    }

    /// `None`: the work has not ended in time.
    pub async fn limit<T>(self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = work => Some(output),
            () = self.reached() => None,
        }
    }
}

/// How many callers wait now, since when that number holds, and for how long somebody had waited before.
#[derive(Default)]
pub(super) struct Waits(Mutex<(i64, Option<Instant>, Duration)>);

pub(super) struct Waiting(&'static Waits);

impl Waits {
    pub fn begin(&'static self) -> Waiting {
        self.total(1);
        Waiting(self)
    }

    fn total(&self, more_waiters: i64) -> Duration {
        let (waiters, since, total) = &mut *self.0.lock();
        let now = Instant::now();
        if let Some(since) = since.replace(now).filter(|_| *waiters > 0) {
            *total += now - since;
        }
        *waiters += more_waiters;
        *total
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.total(-1);
    }
}
