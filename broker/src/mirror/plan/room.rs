//! The sizes of the salvage files that a plan needs, and this broker's room for them.

use std::collections::HashMap;
use std::time::Instant;

use common::ids::*;
use common::process::concurrent::spawn_blocking;
use protocol::mirror::plan_mirror::{PlannedPartition, SalvageRoom};

use super::{Partitions, Plan, gone};
use crate::log::free_for_salvage;
use crate::mirror::salvage::Saved;
use crate::mirror::state::SourceBounds;

impl Plan {
    pub(super) async fn with_salvage_bytes(
        &self,
        id: TopicIdPartition,
        source: SourceBounds,
        until: Instant,
        planned: PlannedPartition,
    ) -> PlannedPartition {
        if planned.records_to_delete <= 0 && planned.older_records_retained <= 0 {
            return planned;
        }
        let Some(partition) = self.mirroring.replicas.partition(id) else { return gone(id) };
        let saved = Saved {
            log: partition.shared_log(),
            // Before a switchover the source is read-only. Then nothing is cut, and its clients still write here.
            cut: (planned.records_to_delete > 0).then_some(Offset(planned.keeps_up_to)),
            reopens: planned.cut.as_ref().is_some_and(|cut| cut.reopened_records > 0),
            source,
        };
        let salvage_bytes = saved.bytes(None, self.mirroring.clock.now_ms(), until).await;
        PlannedPartition { salvage_bytes, ..planned }
    }

    /// For the partitions that this broker leads.
    pub(super) async fn add_room(&self, found: &mut HashMap<TopicId, Partitions>) {
        let saving = Vec::from_iter(
            found.values_mut().flat_map(|all| all.values_mut()).filter(|one| one.salvage_bytes > 0),
        );
        if saving.is_empty() {
            return;
        }
        let directory = self.mirroring.salvage.directory().to_owned();
        let mut room = SalvageRoom {
            broker_id: self.mirroring.broker.0,
            directory: directory.display().to_string().into(),
            free_bytes: -1,
        };
        if let Ok(Some(free)) = spawn_blocking(move || free_for_salvage(&directory)).await {
            room.free_bytes = i64::try_from(free).unwrap_or(i64::MAX);
        }
        for one in saving {
            one.salvage_room = Some(room.clone());
        }
    }
}
