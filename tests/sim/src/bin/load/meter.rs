//! Counts operations, their times, and what the broker's process uses.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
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

/// `task`: the name of a process or a thread below `/proc`.
pub fn cpu_seconds(task: Option<impl Display>) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", task?)).ok()?;
    let user_and_system = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    user_and_system.map(|ticks| Some(ticks.parse::<f64>().ok()? / TICKS_A_SECOND)).sum()
}

/// The CPU time of each thread in nanoseconds, for work that takes only a few ticks.
pub struct ThreadTimes(BTreeMap<OsString, u64>);

impl ThreadTimes {
    pub fn of(pid: Option<u32>) -> Option<ThreadTimes> {
        let threads = fs::read_dir(format!("/proc/{}/task", pid?)).ok()?.flatten();
        let times = threads.filter_map(|thread| {
            let stat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.file_name(), stat.split_whitespace().next()?.parse().ok()?))
        });
        // A kernel that does not keep these times has no such file, or shows 0.
        Some(ThreadTimes(times.collect())).filter(|times| times.0.values().any(|time| *time > 0))
    }

    /// A thread that has ended meanwhile does not count. So use this only for a time of a few seconds at most.
    pub fn ms_between(before: &Option<ThreadTimes>, after: &Option<ThreadTimes>) -> Option<f64> {
        let (before, after) = (&before.as_ref()?.0, &after.as_ref()?.0);
        let used = after.iter().map(|(thread, time)| time.saturating_sub(*before.get(thread).unwrap_or(&0)));
        Some(used.sum::<u64>() as f64 / 1e6)
    }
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
    /// The name of the server below `/proc`.
    pub server: Option<String>,
    times: RefCell<Vec<Duration>>,
}

impl Meter {
    pub fn start(run: &Run) -> Meter {
        let length = Duration::from_secs(run.seconds.into());
        let begin = Instant::now() + length;
        let server = run.pid.map(|pid| pid.to_string());
        Meter { begin, end: begin + length, server, times: RefCell::default() }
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
            anyhow::Ok([self.server.as_deref(), Some("self")].map(cpu_seconds))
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
