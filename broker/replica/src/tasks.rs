//! Starts and stops the replicas' background work: ISR checks, checkpoints, retention, repairs and tiered storage.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common::process::concurrent::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{error, info, warn};

use super::due::Job;
use super::log_dir_moves::IDLE;
use super::manager::ReplicaManager;
use super::partition::Inner;
use super::state::ReplicaEvent;

/// Lag, unanswered proposals. Kafka checks lag at half of `replica.lag.time.max.ms`; a shorter interval
/// lets a high watermark that waited for a joiner go on (see `state::leader`).
const TICK: Duration = Duration::from_secs(1);
/// A pass of the scrub over large disks takes days, so the samples of the bucket do not wait for it.
const LONGEST_BETWEEN_SAMPLES: Duration = Duration::from_secs(3_600);
const RETENTION_LOOK: Duration = Duration::from_millis(2);

impl ReplicaManager {
    /// Starts the periodic work; ends with `shutdown`.
    pub fn start(self: &Arc<Self>) {
        let config = &self.context.config;
        self.every("replica-tick", TICK, false, |manager| manager.tick());
        self.every("replica-checkpoint", config.checkpoint_interval, true, |manager| {
            manager.log_manager.checkpoint(manager.context.clock.now_ms());
            manager.host_what_had_no_room();
        });
        self.move_replicas();
        self.repair_replicas();
        self.evict_segments();
        self.attach_replicas();
        self.test_chains();
        let pause = config.scrub_interval.min(LONGEST_BETWEEN_SAMPLES);
        self.every("tier-samples", pause, true, ReplicaManager::ask_for_samples);
        self.every("log-retention", config.retention_check_interval, true, ReplicaManager::run_retention);
    }

    fn run_retention(&self) {
        let is_backup = self.tiering().backup.is_some();
        if is_backup {
            self.partitions().iter().for_each(|partition| partition.apply_bound_retention());
        }
        let runs_retention =
            |id| !is_backup && self.partition(id).is_some_and(|partition| partition.runs_retention());
        self.log_manager.maintain_where(self.context.clock.now_ms(), self.violations(), runs_retention);
        self.notice_log_starts();
    }

    /// Ends when the leaders of tiered logs have decided on their new log starts.
    pub async fn apply_retention_now(self: Arc<Self>) {
        let manager = self.clone();
        let _ = spawn_blocking(move || manager.run_retention()).await;
        self.await_none(|inner| inner.awaits_retention()).await;
    }

    /// Ends when the metadata has each log start that the retention or a source has raised.
    pub async fn await_log_starts(&self) {
        self.await_none(|inner| inner.start_to_commit().is_some()).await;
    }

    async fn await_none(&self, waits: fn(&mut Inner) -> bool) {
        for partition in self.partitions() {
            while waits(&mut partition.lock()) {
                tokio::time::sleep(RETENTION_LOOK).await;
            }
        }
    }

    /// Copies replicas that move between log directories; nothing else is to wait for it.
    fn move_replicas(self: &Arc<Self>) {
        let manager = Arc::downgrade(self);
        let token = self.tasks.shutdown_token();
        self.tasks.spawn("log-dir-moves", async move {
            let mut pause = IDLE;
            while token.run_until_cancelled(tokio::time::sleep(pause)).await.is_some() {
                let Some(manager) = manager.upgrade() else { return };
                if !manager.log_manager.has_futures() {
                    pause = IDLE;
                    continue;
                }
                match spawn_blocking(move || manager.advance_moves()).await {
                    Ok(next) => pause = next,
                    Err(error) => {
                        error!(%error, "moving replicas failed");
                        pause = IDLE;
                    }
                }
            }
        });
    }

    fn every(
        self: &Arc<Self>,
        name: &'static str,
        period: Duration,
        blocking: bool,
        work: fn(&ReplicaManager),
    ) {
        let manager = Arc::downgrade(self);
        let token = self.tasks.shutdown_token();
        self.tasks.spawn(name, async move {
            let mut ticks = interval(period.max(Duration::from_millis(10)));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks.tick().await;
            while token.run_until_cancelled(ticks.tick()).await.is_some() {
                let Some(manager) = manager.upgrade() else { return };
                if blocking {
                    if let Err(error) = spawn_blocking(move || work(&manager)).await {
                        error!(task = name, %error, "periodic work failed");
                    }
                } else {
                    work(&manager);
                }
            }
        });
    }

    /// Leaders look at followers, holds and copied transactions. Replicas without a leader tell their log ends.
    pub fn tick(&self) {
        let now_ms = self.context.steady_ms();
        let (mut leaderless, mut to_lift) = (Vec::new(), Vec::new());
        for partition in self.due_for(Job::Tick) {
            let mut inner = partition.lock_for_job();
            let Some(leader) = inner.state.leader() else {
                if !inner.state.depends_on_clock() {
                    partition.let_rest(&mut inner, Job::Tick);
                }
                drop(inner);
                leaderless.extend(partition.log_end_without_leader());
                continue;
            };
            if leader.has_followers() || leader.is_recovering() {
                let absent = leader.absent(inner.state.isr());
                let active =
                    absent.filter_map(|broker| self.context.active_broker(partition.id, broker)).collect();
                partition.apply(&mut inner, ReplicaEvent::LagCheck { now_ms, active });
            }
            if let Some(hold) = inner.state.hold_to_lift(now_ms).filter(|hold| !to_lift.contains(*hold)) {
                to_lift.push(hold.clone());
            }
            if partition.abort_copied_transactions(&mut inner) && !inner.state.depends_on_clock() {
                partition.let_rest(&mut inner, Job::Tick);
            }
        }
        if !leaderless.is_empty() {
            self.context.deps.report_log_ends(leaderless);
        }
        if !to_lift.is_empty() {
            self.context.deps.lift_holds(to_lift);
        }
        if let Some(batch) = self.context.isr_queue.tick() {
            self.context.deps.alter_partition(batch);
        }
    }

    /// Retention raised log starts behind the partitions' backs. The leader of a tiered log has yet to commit its start.
    fn notice_log_starts(&self) {
        for partition in self.partitions() {
            let mut inner = partition.lock();
            if inner.log.read().is_tiered() {
                inner.tiered.ask_for_retention();
            }
            let log_start_offset = inner.log.read().log_start_offset();
            partition.apply(&mut inner, ReplicaEvent::LogStartRaised { log_start_offset });
            // Followers and copies delete only what they are told, also where the partition is idle.
            if std::mem::replace(&mut inner.noticed_log_start, log_start_offset) != log_start_offset {
                partition.visible_change(&mut inner);
            }
        }
    }

    /// Stops fetching and the periodic work, flushes everything, leaves clean-shutdown files.
    pub async fn shutdown(&self, task_timeout: Duration) {
        let late = self.tasks.shutdown(task_timeout).await;
        if !late.is_empty() {
            warn!(?late, "replica tasks were aborted");
        }
        let (begun, logs) = (Instant::now(), self.partitions.read().len());
        let (log_manager, moving) = (self.log_manager.clone(), self.moving.clone());
        let broker_epoch = self.context.own_broker_epoch(self.context.local);
        let close = move || {
            // A step that outlived its task; none follows it.
            let _moving = moving.lock();
            log_manager.close(broker_epoch)
        };
        match spawn_blocking(close).await {
            Ok(Ok(())) => info!(logs, took = ?begun.elapsed(), "logs closed"),
            Ok(Err(error)) => {
                error!(%error, "logs were not closed cleanly; the next start recovers their tails")
            }
            Err(error) => error!(%error, "closing the logs failed"),
        }
    }
}
