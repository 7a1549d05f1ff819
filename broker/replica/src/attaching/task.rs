//! One task for each replica that is not in line with its tier. It repeats its steps until nothing is left to do.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::ids::TopicIdPartition;
use common::pauses::Pauses;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tracing::warn;

use crate::manager::ReplicaManager;

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
/// After this time the operator hears of a task that has no error to tell.
const SLOW: Duration = Duration::from_secs(10);
const DISK_TURNS: usize = 8;

/// No other lock is taken under these.
pub(crate) struct Attaches {
    tasks: Mutex<HashMap<TopicIdPartition, Progress>>,
    unstarted: Mutex<Vec<TopicIdPartition>>,
    wanted: Notify,
    pub(super) disk_turns: Semaphore,
}

struct Progress {
    since: Instant,
    /// Somebody has asked again since the present step began.
    is_wanted: bool,
    failure: Option<String>,
}

impl Default for Attaches {
    fn default() -> Attaches {
        Attaches {
            tasks: Mutex::default(),
            unstarted: Mutex::default(),
            wanted: Notify::new(),
            disk_turns: Semaphore::new(DISK_TURNS),
        }
    }
}

impl Attaches {
    pub(crate) fn want(&self, id: TopicIdPartition) {
        let mut tasks = self.tasks.lock();
        if let Some(progress) = tasks.get_mut(&id) {
            progress.is_wanted = true;
            return;
        }
        tasks.insert(id, Progress { since: Instant::now(), is_wanted: false, failure: None });
        drop(tasks);
        self.unstarted.lock().push(id);
        self.wanted.notify_one();
    }

    /// A single failure is no news.
    pub(super) fn trouble(&self, id: TopicIdPartition) -> Option<String> {
        let tasks = self.tasks.lock();
        let progress = tasks.get(&id).filter(|progress| progress.since.elapsed() > LONGEST_PAUSE)?;
        let slow = || format!("that has taken more than {} s so far", SLOW.as_secs());
        progress.failure.clone().or_else(|| (progress.since.elapsed() > SLOW).then(slow))
    }

    /// A long load is no trouble while it moves.
    pub(super) fn note_progress(&self, id: TopicIdPartition) {
        if let Some(progress) = self.tasks.lock().get_mut(&id) {
            (progress.since, progress.failure) = (Instant::now(), None);
        }
    }

    /// Returns whether the task goes on.
    fn note_step(&self, id: TopicIdPartition, result: Result<(), String>) -> bool {
        let mut tasks = self.tasks.lock();
        let Some(progress) = tasks.get_mut(&id) else { return false };
        if let Err(why) = &result
            && progress.failure.is_none()
        {
            warn!(%id, why, "a replica cannot bring its log in line with the object store now");
        }
        progress.failure = result.err();
        let goes_on = std::mem::take(&mut progress.is_wanted) || progress.failure.is_some();
        if !goes_on {
            tasks.remove(&id);
        }
        goes_on
    }
}

impl ReplicaManager {
    pub(crate) fn attach_replicas(self: &Arc<Self>) {
        let (manager, token) = (Arc::downgrade(self), self.tasks.shutdown_token());
        let context = self.context.clone();
        self.tasks.spawn("replica-attaches", async move {
            while token.run_until_cancelled(context.attaches.wanted.notified()).await.is_some() {
                let Some(manager) = manager.upgrade() else { return };
                let ids = std::mem::take(&mut *context.attaches.unstarted.lock());
                for id in ids {
                    let (work, token) = (manager.clone().repeat_steps(id), token.clone());
                    manager.tasks.spawn("replica-attach", async move {
                        token.run_until_cancelled(work).await;
                    });
                }
            }
        });
    }

    async fn repeat_steps(self: Arc<Self>, id: TopicIdPartition) {
        let mut pauses = Pauses::between(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let result = self.attach_step(id).await;
            if !self.context.attaches.note_step(id, result) {
                return;
            }
            pauses.wait().await;
        }
    }
}
