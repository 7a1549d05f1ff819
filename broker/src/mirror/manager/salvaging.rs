//! The effect `Salvage`.

use std::time::Duration;

use common::ids::TopicIdPartition;
use common::process::task::spawn_on;

use crate::mirror::salvage::Wanted;
use crate::mirror::state::MirrorEvent;

use super::{ManagerTask, Message};

const LOOK_AGAIN: Duration = Duration::from_millis(100);

impl ManagerTask {
    /// The task takes the place of the partition's watcher, so the next step or a lost leadership ends the task.
    pub(super) fn save_records(&mut self, id: TopicIdPartition, wanted: Wanted) {
        let log = self.deps.replicas.partition(id).map(|partition| partition.shared_log());
        if log.is_some_and(|log| self.deps.salvage.finds_nothing(&log, wanted)) {
            self.replace_watcher(id, None);
            return self.send(id, MirrorEvent::Salvaged { token: wanted.token, result: Ok(()) });
        }
        let (replicas, salvage) = (self.deps.replicas.clone(), self.deps.salvage.clone());
        let (messages, now_ms) = (self.messages.clone(), self.deps.clock.now_ms());
        let task = spawn_on(&self.runtime, "mirror-salvage", async move {
            let log = loop {
                match replicas.partition(id) {
                    Some(partition) => break partition.shared_log(),
                    None => tokio::time::sleep(LOOK_AGAIN).await,
                }
            };
            let result = salvage.save(&log, wanted, now_ms).await;
            let _ = messages.send(Message::Event(id, MirrorEvent::Salvaged { token: wanted.token, result }));
        });
        self.replace_watcher(id, Some(task.abort_handle()));
    }

    pub(super) fn replace_watcher(
        &mut self,
        id: TopicIdPartition,
        watcher: Option<tokio::task::AbortHandle>,
    ) {
        let entry = self.machines.get_mut(&id);
        if let Some(earlier) = entry.and_then(|entry| std::mem::replace(&mut entry.watcher, watcher)) {
            earlier.abort();
        }
    }
}
