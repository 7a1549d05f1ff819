//! Counts operations, their times, and what the broker's process uses.

use std::cell::RefCell;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use kagami_tests::process::resident_kib;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use crate::Run;

/// Linux shows CPU time to programs in this unit.
const TICKS_A_SECOND: f64 = 100.0;

pub fn cpu_seconds(pid: Option<u32>) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid?)).ok()?;
    let user_and_system = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    user_and_system.map(|ticks| Some(ticks.parse::<f64>().ok()? / TICKS_A_SECOND)).sum()
}

pub fn resident_bytes(pid: Option<u32>) -> Option<f64> {
    Some(resident_kib(pid?).ok()? as f64 * 1024.0)
}

/// How much a reading has grown for each of `count` things.
pub fn growth(before: Option<f64>, after: Option<f64>, count: impl Into<f64>) -> Option<f64> {
    Some((after? - before?) / count.into())
}

pub fn percentile_ms(times: &mut [Duration], percent: usize) -> Option<f64> {
    times.sort_unstable();
    times.get(times.len() * percent / 100).map(|time| time.as_secs_f64() * 1e3)
}

/// Measures a steady load after its warm-up.
pub struct Meter {
    begin: Instant,
    end: Instant,
    times: RefCell<Vec<Duration>>,
}

impl Meter {
    pub fn start(run: &Run) -> Meter {
        let length = Duration::from_secs(run.seconds.into());
        let begin = Instant::now() + length;
        Meter { begin, end: begin + length, times: RefCell::default() }
    }

    /// The start of the next operation. `None`: the time is over.
    pub fn turn(&self) -> Option<Instant> {
        Some(Instant::now()).filter(|now| *now < self.end)
    }

    pub fn done(&self, started: Instant) {
        let now = Instant::now();
        if (self.begin..self.end).contains(&now) {
            self.times.borrow_mut().push(now - started);
        }
    }

    /// Runs the workers to their end. Each operation counts `weight` times.
    pub async fn measure(
        &self,
        run: &Run,
        weight: i32,
        workers: impl Iterator<Item = impl Future<Output = Result<()>>>,
    ) -> Result<Value> {
        let cpu_at = |moment| async move {
            sleep_until(moment).await;
            anyhow::Ok([run.pid, Some(std::process::id())].map(cpu_seconds))
        };
        let (before, after, _) =
            tokio::try_join!(cpu_at(self.begin), cpu_at(self.end), try_join_all(workers))?;
        let mut times = self.times.take();
        ensure!(!times.is_empty(), "no operation ended in the measured time");
        Ok(json!({
            "per_second": times.len() as f64 * f64::from(weight) / f64::from(run.seconds),
            "p50_ms": percentile_ms(&mut times, 50),
            "p99_ms": percentile_ms(&mut times, 99),
            "broker_cores": growth(before[0], after[0], run.seconds),
            "client_cores": growth(before[1], after[1], run.seconds),
        }))
    }
}
