//! Runs the sync jobs of a mirror: at an interval, sooner after an error, and at once for what cannot wait. A job
//! that panics is named in the log and begins anew: without it the mirror would stay as it is, and nothing would
//! tell.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use common::pauses::Pauses;
use common::process::task::catch_panic;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use crate::state::SourceFailure;

/// Changes that come together are looked at together.
const SETTLE: Duration = Duration::from_millis(20);
/// Between two cycles, unless the job allows less.
const LEAST_INTERVAL: Duration = Duration::from_millis(250);
/// While the source fails, a pause lasts at least this share of the time since the first failure, up to the limit.
const FAILING_TIME_PER_PAUSE: u32 = 8;
const LONGEST_BACK_OFF: Duration = Duration::from_secs(10);

/// Brings one aspect of a mirror in line with the source.
pub trait SyncJob: Send + Sync + 'static {
    /// As logs call it.
    const NAME: &'static str;
    /// The shortest pause before an urgent cycle.
    const URGENT_PAUSE: Duration = LEAST_INTERVAL;
    /// What lasts from one cycle to the next. A panic loses it.
    type Memory: Default + Send;

    /// An error means that the source could not be asked. Then the next cycle comes soon.
    fn cycle(&self, memory: &mut Self::Memory) -> impl Future<Output = Result<(), SourceFailure>> + Send;

    /// Counts what should not wait for the next interval.
    fn urgent(&self) -> usize;

    /// The verdict waits for the first check of a topic, so that check is urgent too.
    fn has_unchecked_topic(&self) -> bool {
        false
    }

    /// The source has failed in the last cycle, which has told that in another way than by an error.
    fn source_fails(&self, _memory: &Self::Memory) -> bool {
        false
    }

    /// The pause after a cycle, if the job cannot wait for the whole interval.
    fn longest_pause(&self, _memory: &Self::Memory) -> Duration {
        Duration::MAX
    }
}

pub struct Runner {
    pub mirror: Arc<str>,
    /// The pause after a cycle.
    pub interval: Duration,
    /// There may be something urgent.
    pub wake: Arc<Notify>,
    pub stop: CancellationToken,
}

impl Runner {
    pub async fn run<J: SyncJob>(self, job: J) {
        tokio::select! {
            () = self.stop.cancelled() => {}
            () = self.run_for_ever(&job) => {}
        }
    }

    async fn run_for_ever<J: SyncJob>(&self, job: &J) {
        while let Err(panic) = catch_panic(self.cycles(job)).await {
            error!(mirror = %self.mirror, job = J::NAME, panic, "sync job panicked and begins anew");
            sleep(self.interval).await;
        }
    }

    async fn cycles<J: SyncJob>(&self, job: &J) {
        let mut memory = J::Memory::default();
        let (mut urgent, mut pauses) =
            (0, Pauses::between(2 * LEAST_INTERVAL, self.interval.min(64 * LEAST_INTERVAL)));
        let mut failing_since = None;
        loop {
            let (pause, has_failed) = match job.cycle(&mut memory).await {
                Ok(()) => {
                    pauses.reset();
                    (self.interval, false)
                }
                Err(why) => {
                    warn!(mirror = %self.mirror, job = J::NAME, %why, "sync job is tried again soon");
                    (pauses.after_failure(), true)
                }
            };
            let is_failing = has_failed || job.source_fails(&memory);
            failing_since = is_failing.then(|| failing_since.unwrap_or_else(Instant::now));
            let failing = failing_since.map_or(Duration::ZERO, |since| since.elapsed());
            let back_off = (failing / FAILING_TIME_PER_PAUSE).min(LONGEST_BACK_OFF);
            let pause = pause.min(job.longest_pause(&memory)).max(back_off);
            self.pause(job, pause, &mut urgent).await;
        }
    }

    /// Ends early when more has become urgent.
    async fn pause<J: SyncJob>(&self, job: &J, pause: Duration, urgent: &mut usize) {
        let cycle_ended = Instant::now();
        loop {
            tokio::select! {
                () = sleep_until(cycle_ended + pause) => return,
                () = self.wake.notified() => {
                    let before = std::mem::replace(urgent, job.urgent());
                    if *urgent > before || job.has_unchecked_topic() {
                        return sleep(J::URGENT_PAUSE.saturating_sub(cycle_ended.elapsed()).max(SETTLE)).await;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Panics in its first cycle, cannot ask in its second, and then has something urgent.
    #[derive(Default)]
    struct Troubled {
        cycles: AtomicU32,
        cycled: Notify,
    }

    impl SyncJob for Arc<Troubled> {
        const NAME: &'static str = "troubled";
        type Memory = u32;

        async fn cycle(&self, memory: &mut u32) -> Result<(), SourceFailure> {
            *memory += 1;
            self.cycled.notify_one();
            match self.cycles.fetch_add(1, Ordering::SeqCst) {
                0 => panic!("expected by this test"),
                1 => {
                    assert_eq!(*memory, 1, "begins anew");
                    Err(SourceFailure::CouldNotAsk("expected by this test".to_owned()))
                }
                _ => Ok(()),
            }
        }

        fn urgent(&self) -> usize {
            self.cycles.load(Ordering::SeqCst) as usize
        }
    }

    struct Failing(Arc<AtomicU32>);

    impl SyncJob for Failing {
        const NAME: &'static str = "failing";
        type Memory = ();

        async fn cycle(&self, _: &mut ()) -> Result<(), SourceFailure> {
            self.0.fetch_add(1, Ordering::SeqCst);
            Ok(())
        }

        fn urgent(&self) -> usize {
            0
        }

        fn source_fails(&self, _: &()) -> bool {
            true
        }
    }

    /// A busy machine only makes the cycles fewer.
    #[tokio::test]
    async fn a_failing_source_is_asked_ever_less_often() {
        let (cycles, interval) = (Arc::<AtomicU32>::default(), Duration::from_millis(1));
        let runner =
            Runner { mirror: "m".into(), interval, wake: Arc::default(), stop: CancellationToken::new() };
        let _ = tokio::time::timeout(1_000 * interval, runner.run(Failing(cycles.clone()))).await;
        assert!(cycles.load(Ordering::SeqCst) < 80, "{cycles:?}");
    }

    #[tokio::test]
    async fn a_job_runs_again_after_a_panic_an_error_and_when_woken() {
        let (job, wake, stop) =
            (Arc::<Troubled>::default(), Arc::<Notify>::default(), CancellationToken::new());
        let runner =
            |interval| Runner { mirror: "m".into(), interval, wake: wake.clone(), stop: stop.clone() };
        let panics = tokio::spawn(runner(Duration::from_millis(10)).run(job.clone()));
        while job.cycles.load(Ordering::SeqCst) < 3 {
            job.cycled.notified().await;
        }
        stop.cancel();
        panics.await.unwrap();

        let stop = CancellationToken::new();
        let runner =
            Runner { mirror: "m".into(), interval: Duration::from_secs(3_600), wake, stop: stop.clone() };
        let wake = runner.wake.clone();
        let cycles = job.cycles.load(Ordering::SeqCst);
        let woken = tokio::spawn(runner.run(job.clone()));
        while job.cycles.load(Ordering::SeqCst) < cycles + 2 {
            wake.notify_one();
            sleep(Duration::from_millis(5)).await;
        }
        stop.cancel();
        woken.await.unwrap();
    }
}
