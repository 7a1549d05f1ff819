//! There and back with an unmodified Apache Kafka. The cases of a scenario share one Kafka, because a JVM starts slowly.
//! Each case has a Kagami cluster and topic names of its own, and a failed case does not stop the next.
//!
//! `KAGAMI_CASES=REGEX` chooses cases by name. `KAGAMI_KAFKA=HOST:PORT` names a Kafka that already runs.
//! `KAGAMI_CASE_JOBS=N` runs so many cases at a time. Each job has its own Kafka, because a mirror sees all groups there.

macro_rules! cases {
    ($($case:ident),* $(,)?) => {
        vec![$(super::Case { name: stringify!($case), run: |kafka| Box::pin($case(kafka)) }),*]
    };
}

mod aftermath;
mod carrying;
mod consumers;
mod leaving;
mod limits;
mod odd_brokers;
mod operations;
mod other_copies;
mod pushing;
pub mod readme;
mod relay;
mod resting;
mod runbook;
pub mod salvaging;
mod side;
mod start_points;
mod tails;
mod trip;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use anyhow::{Context, Result, anyhow, ensure};
use regex::Regex;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub(crate) use self::side::Side;
use self::trip::Trip;
use super::{RUNNING, Run, note};
use crate::cluster::ClusterSpec;
use crate::kafka::RealKafka;

const NEWEST: &str = "4.4.0";
const OLDEST: &str = "3.6.2";
const CASE_LIMIT: Duration = Duration::from_secs(360);
/// For one condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

/// The Kafka of a case.
#[derive(Clone, Debug)]
struct Kafka {
    version: &'static str,
    bootstrap: String,
}

impl Kafka {
    /// Another Kafka of this version, for a case that kills or configures its Kafka.
    async fn another(&self, spec: &ClusterSpec) -> Result<(RealKafka, Kafka)> {
        let real = RealKafka::start_as(self.version, spec).await?;
        let kafka = Kafka { version: self.version, bootstrap: real.bootstrap() };
        Ok((real, kafka))
    }
}

struct Case {
    name: &'static str,
    run: fn(Kafka) -> Run,
}

pub async fn kafka_4_4() -> Result<()> {
    run_cases(NEWEST, |_| true).await
}

pub async fn kafka_3_6() -> Result<()> {
    run_cases(OLDEST, |_| true).await
}

/// One quick case for each step at which a mistake would lose or double records at Kafka.
pub async fn guards() -> Result<()> {
    const GUARDS: &[&str] = &[
        "a_commit_behind_the_fence_is_not_copied",
        "a_topic_that_is_created_during_a_switchover_moves_too",
        "a_fence_that_somebody_lifts_stops_the_take_over_and_later_fails_the_status",
        "a_frozen_leader_with_an_uncleaned_log_doubles_no_record",
        "a_tail_is_saved_and_stays_at_kafka_and_groups_skip_it",
        "repairs_make_the_tables_equal_also_after_a_crash",
        "an_incomplete_copy_repairs_nothing",
        "no_record_that_only_kafka_has_is_deleted",
        "empty_answers_after_a_lost_connection_double_no_record",
        "a_broker_that_accepts_a_probe_is_reported_and_never_gets_another",
        "a_repair_writes_no_tombstone_for_a_key_that_has_moved_to_another_partition",
        "no_switchover_cuts_pushed_records_that_kafka_has_deleted",
        "a_new_topic_that_cannot_join_the_push_fails_the_status",
        "an_idle_partition_at_its_start_point_costs_the_copy_no_record",
        "a_standby_with_a_small_disk_goes_home_and_saves_only_what_kafka_lacks",
        "a_lack_of_room_is_refused_before_the_writes_move_and_the_advice_works",
        "a_copy_that_waits_for_room_goes_on_by_the_advice",
        "records_that_kafka_has_compacted_or_deleted_are_saved",
        "the_runbook_brings_production_home_and_prints_the_tail",
    ];
    let known: Vec<&str> = all_cases().map(|case| case.name).collect();
    ensure!(GUARDS.iter().all(|name| known.contains(name)), "a guard names no case");
    run_cases(NEWEST, |name| GUARDS.contains(&name)).await
}

fn all_cases() -> impl Iterator<Item = Case> {
    [
        leaving::cases(),
        pushing::cases(),
        limits::cases(),
        odd_brokers::cases(),
        aftermath::cases(),
        tails::cases(),
        operations::cases(),
        consumers::cases(),
        other_copies::cases(),
        carrying::cases(),
        resting::cases(),
        runbook::cases(),
        salvaging::cases(),
        start_points::cases(),
    ]
    .into_iter()
    .flatten()
}

/// The first value keeps Kafka alive, unless that Kafka ran before.
async fn shared_kafka(version: &'static str) -> Result<(Option<RealKafka>, Kafka)> {
    if let Ok(bootstrap) = std::env::var("KAGAMI_KAFKA") {
        return Ok((None, Kafka { version, bootstrap }));
    }
    let real = RealKafka::start(version, 1).await?;
    let kafka = Kafka { version, bootstrap: real.bootstrap() };
    Ok((Some(real), kafka))
}

async fn run_cases(version: &'static str, is_meant: fn(&str) -> bool) -> Result<()> {
    let chosen = Regex::new(&std::env::var("KAGAMI_CASES").unwrap_or_default())?;
    let cases: Vec<Case> =
        all_cases().filter(|case| is_meant(case.name) && chosen.is_match(case.name)).collect();
    ensure!(!cases.is_empty(), "no case is named like {chosen}");
    let jobs = std::env::var("KAGAMI_CASE_JOBS").map_or(Ok(NonZeroUsize::MIN), |jobs| jobs.parse());
    let jobs = jobs.context("KAGAMI_CASE_JOBS")?.get().min(cases.len());
    let queue = Arc::new(Mutex::new(cases.into_iter()));
    let mut running: JoinSet<_> =
        (0..jobs).map(|_| RUNNING.scope(RUNNING.get(), run_queued(version, queue.clone()))).collect();
    let mut failed = Vec::new();
    while let Some(outcome) = running.join_next().await {
        failed.extend(outcome??);
    }
    ensure!(failed.is_empty(), "these cases failed: {}", failed.join(", "));
    Ok(())
}

/// Takes cases until none is left. Returns the names of those that failed.
async fn run_queued(version: &'static str, queue: Arc<Mutex<IntoIter<Case>>>) -> Result<Vec<&'static str>> {
    let (_running, kafka) = shared_kafka(version).await?;
    let mut failed = Vec::new();
    loop {
        let Some(case) = queue.lock().await.next() else { return Ok(failed) };
        let began = Instant::now();
        let outcome = timeout(CASE_LIMIT, (case.run)(kafka.clone())).await;
        match outcome.unwrap_or_else(|_| Err(anyhow!("not done within {CASE_LIMIT:?}"))) {
            Ok(()) => note(&format!("ok {} ({:.1?})", case.name, began.elapsed())),
            Err(error) => {
                note(&format!("FAILED {}: {error:#}", case.name));
                failed.push(case.name);
            }
        }
    }
}
