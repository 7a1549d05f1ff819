//! Runs the *scrub*, which regularly reads all logs to find damage before a client does. It limits the rate of reading,
//! pauses between passes, and saves its progress so that a restart does not begin again.

use std::sync::Arc;
use std::time::Duration;

use common::process::clock::{Clock, SystemClock};
use common::process::concurrent::spawn_blocking;
use kagami_mirror::reason::evidence::Observation;
use tokio::sync::Notify;
use tokio::task::JoinError;
use tokio::time::sleep;
use tracing::{error, info, warn};

use broker_log::{LogManager, Scrub, ScrubCheckpoint};
use broker_metadata::DynamicBrokerConfig;

/// A broker that has just started needs its disks to catch up.
const FIRST_PAUSE: Duration = Duration::from_secs(600);
/// So short a pass disturbs no start.
const SHORT_PASS_MS: i64 = 30_000;
/// A busy disk may give no more than this, whatever `log.scrub.bytes.per.second` allows.
const SURE_BYTES_PER_SECOND: i64 = 4 << 20;
/// Opening a segment counts as a read of so much.
const SEGMENT_BYTES: u64 = 64 << 10;
const BETWEEN_CHECKPOINTS: Duration = Duration::from_secs(5);

struct Scrubbing {
    logs: Arc<LogManager>,
    config: Arc<DynamicBrokerConfig>,
    clock: SystemClock,
    progressed: Notify,
}

pub async fn scrub_for_ever(logs: Arc<LogManager>, config: Arc<DynamicBrokerConfig>) {
    let clock = logs.scrub_progress.lock().clock.clone();
    let scrubbing = Scrubbing { logs, config, clock, progressed: Notify::new() };
    tokio::join!(scrubbing.keep_reading(), scrubbing.keep_saving());
}

/// If each start began with a pause, a broker that restarts often would never renew its evidence. A long pass gives way
/// to the start until half of the limit is used, because the other half is enough for it.
fn is_due_at_start(stored: Observation, pass_ms: i64, pause_ms: i64) -> bool {
    let Observation::Seen { age_ms, limit_ms } = stored else { return false };
    age_ms >= if pass_ms <= SHORT_PASS_MS { pause_ms } else { limit_ms / 2 }
}

impl Scrubbing {
    async fn keep_reading(&self) {
        let pause_ms = self.config.current().log_scrub_interval_ms;
        let (logs, pause) = (self.logs.clone(), Duration::from_millis(pause_ms.unsigned_abs()));
        let stored = spawn_blocking(move || logs.read_scrub_checkpoint()).await.unwrap_or_default();
        let pass_ms = self.estimate_pass_ms().await;
        let observation = {
            let mut progress = self.logs.scrub_progress.lock();
            progress.checkpoint = stored.on_clock(self.clock.now_ms(), self.clock.steady_ms());
            progress.pass_ms = pass_ms;
            progress.observation(pause_ms)
        };
        if !is_due_at_start(observation, pass_ms, pause_ms) {
            if pass_ms <= SHORT_PASS_MS && !matches!(observation, Observation::Seen { .. }) {
                self.pass().await;
            }
            sleep(pause.min(FIRST_PAUSE)).await;
        }
        loop {
            // An incomplete pass is repeated before the evidence is overdue.
            let is_complete = self.pass().await;
            sleep(if is_complete { pause } else { pause / 4 }).await;
        }
    }

    /// Returns whether it has read everything.
    async fn pass(&self) -> bool {
        let read = self.read_logs().await;
        match &read {
            Ok(Some(bytes)) => info!(bytes, "the scrub has read all logs"),
            Ok(None) => warn!("the scrub could not read all logs"),
            Err(error) => error!(%error, "the scrub panicked"),
        }
        matches!(read, Ok(Some(_)))
    }

    async fn read_logs(&self) -> Result<Option<u64>, JoinError> {
        let (estimate_ms, started_ms) = (self.estimate_pass_ms().await, self.clock.steady_ms());
        let ScrubCheckpoint { complete_ms, running } = self.logs.scrub_progress.lock().checkpoint;
        let began_ms = running.map_or(started_ms, |(began_ms, _)| began_ms);
        let mut scrub = Scrub::resume(&self.logs, running.map(|(_, place)| place));
        let mut total = 0_u64;
        loop {
            let read;
            (read, scrub) = spawn_blocking(move || (scrub.step(), scrub)).await?;
            let Some(bytes) = read else { break };
            total += bytes;
            // The logs may grow during the pass, and an operator may lower the rate.
            let known_ms = self.logs.scrub_progress.lock().pass_ms;
            let pass_ms = known_ms.max(estimate_ms).max(self.reading_ms(total));
            let running = scrub.place().map(|place| (began_ms, place));
            self.note(ScrubCheckpoint { complete_ms, running }, pass_ms);
            let rate = self.config.current().log_scrub_bytes_per_second.max(1);
            sleep(Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
        }
        if scrub.has_skipped() {
            return Ok(None);
        }
        let pass_ms = estimate_ms.max(self.clock.steady_ms() - started_ms);
        self.note(ScrubCheckpoint { complete_ms: Some(began_ms), running: None }, pass_ms);
        Ok(Some(total))
    }

    fn note(&self, checkpoint: ScrubCheckpoint, pass_ms: i64) {
        let progress = &mut *self.logs.scrub_progress.lock();
        (progress.checkpoint, progress.pass_ms) = (checkpoint, pass_ms);
        self.progressed.notify_one();
    }

    async fn estimate_pass_ms(&self) -> i64 {
        let logs = self.logs.logs();
        let measuring = spawn_blocking(move || {
            let locked = logs.iter().map(|log| log.read());
            locked.map(|log| log.size_bytes() + log.segment_count() as u64 * SEGMENT_BYTES).sum::<u64>()
        });
        self.reading_ms(measuring.await.unwrap_or(0))
    }

    fn reading_ms(&self, bytes: u64) -> i64 {
        let rate = self.config.current().log_scrub_bytes_per_second.clamp(1, SURE_BYTES_PER_SECOND);
        i64::try_from(bytes).unwrap_or(i64::MAX).saturating_mul(1_000) / rate
    }

    async fn keep_saving(&self) {
        loop {
            self.progressed.notified().await;
            let checkpoint = self.logs.scrub_progress.lock().checkpoint;
            let checkpoint = checkpoint.on_clock(self.clock.steady_ms(), self.clock.now_ms());
            let logs = self.logs.clone();
            let _ = spawn_blocking(move || logs.write_scrub_checkpoint(checkpoint)).await;
            sleep(BETWEEN_CHECKPOINTS).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_delays_a_long_pass_only_while_the_evidence_is_far_from_its_limit() {
        let is_due =
            |age_ms| is_due_at_start(Observation::Seen { age_ms, limit_ms: 1_260_000 }, 60_000, 60_000);
        assert_eq!([60_000, 629_999, 630_000].map(is_due), [false, false, true]);
    }
}
