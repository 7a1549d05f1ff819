//! Hands the quorum's leadership from one controller to the next, as an operator who tests the quorum does.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};

use crate::client::Client;
use crate::cluster::{Cluster, binary};
use crate::eventually::eventually;
use crate::process;

const LIMIT: Duration = Duration::from_secs(60);

/// The moves end when this is dropped.
pub struct MovingLeader {
    task: JoinHandle<()>,
    moves: Arc<AtomicUsize>,
}

impl MovingLeader {
    /// Returns after the second move.
    pub async fn start(cluster: &Cluster, every: Duration) -> Result<MovingLeader> {
        let (program, addresses, ids) =
            (binary("kagami")?, cluster.bootstrap_controller(), cluster.controllers());
        let moves = Arc::new(AtomicUsize::new(0));
        let counted = moves.clone();
        let task = tokio::spawn(async move {
            let mut ticks = interval(every);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            for id in ids.iter().cycle() {
                ticks.tick().await;
                let mut command = Command::new(&program);
                command.args([
                    "quorum",
                    "transfer-leader",
                    "--timeout",
                    "3",
                    "--bootstrap-controller",
                    &addresses,
                ]);
                command.args(["--node-id", &id.to_string()]);
                let outcome = process::run("transfer-leader", command, LIMIT).await;
                if outcome.and_then(|outcome| outcome.success("transfer-leader")).is_ok() {
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        let moving = MovingLeader { task, moves };
        eventually("the leadership moves", LIMIT, || async { Ok((moving.moves() >= 2).then_some(())) })
            .await?;
        Ok(moving)
    }

    pub fn moves(&self) -> usize {
        self.moves.load(Ordering::Relaxed)
    }
}

impl Drop for MovingLeader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Until another broker no longer lists this one.
pub async fn await_fenced(cluster: &Cluster, broker: i32) -> Result<()> {
    let other = cluster.brokers().into_iter().find(|id| *id != broker).unwrap_or(broker);
    eventually(&format!("broker {broker} is fenced"), LIMIT, || async {
        let listed = Client::new(&cluster.broker_address(other)).metadata(None).await?.brokers;
        Ok(listed.iter().all(|one| one.node_id.0 != broker).then_some(()))
    })
    .await
}
