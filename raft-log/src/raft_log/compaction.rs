//! Snapshots beside those of the consensus, which counts only entries. Large entries would fill the disk first.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;

use crate::error::RaftLogError;
use crate::state_machine::Volume;
use crate::type_config::Raft;

const SNAPSHOT_PATIENCE: Duration = Duration::from_millis(250);
const SNAPSHOT_ATTEMPTS: u32 = 120;

/// Writes a snapshot of what is applied now.
pub async fn snapshot(raft: &Raft) -> Result<(), RaftLogError> {
    let target = raft.metrics().borrow_watched().last_applied;
    // A request is ignored while a snapshot of an earlier state is being written: ask again.
    for _ in 0..SNAPSHOT_ATTEMPTS {
        raft.trigger().snapshot().await.map_err(|_| RaftLogError::Shutdown)?;
        let wait = raft.wait(Some(SNAPSHOT_PATIENCE));
        if wait.metrics(|metrics| metrics.snapshot >= target, "snapshot").await.is_ok() {
            return Ok(());
        }
    }
    Err(RaftLogError::TimedOut)
}

/// Each round purges only the entries of the round before. So a voter that was away for a moment needs no snapshot.
/// `before` is the index of the snapshot that this process has started with.
pub async fn by_bytes(
    raft: Raft,
    mut volume: watch::Receiver<Volume>,
    every_bytes: u64,
    mut before: Option<u64>,
) {
    let mut due_bytes = every_bytes;
    loop {
        let Ok(now) = volume.wait_for(|now| now.bytes >= due_bytes).await.map(|now| *now) else { return };
        due_bytes = now.bytes.saturating_add(every_bytes.max(1));
        if snapshot(&raft).await.is_err() {
            continue;
        }
        // The consensus itself never purges an entry that no snapshot holds.
        if let Some(index) = before.replace(now.index)
            && raft.trigger().purge_log(index).await.is_err()
        {
            return;
        }
    }
}
