//! PURE: a new topic starts above the leader epochs of deleted topics, because its id may have existed before. A very
//! high epoch, which a source can cause, is kept here for its own topic id, so that other topics do not inherit it
//! (rules.md#source-identity).

use crate::ids::{LeaderEpoch, TopicId};

use super::record::MetadataRecord;

pub const KEPT_HIGH_EPOCHS: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct HighEpochs {
    by_id: imbl::OrdMap<TopicId, LeaderEpoch>,
    lowest_first: imbl::OrdSet<(LeaderEpoch, TopicId)>,
}

impl HighEpochs {
    pub fn of(&self, id: TopicId) -> Option<LeaderEpoch> {
        self.by_id.get(&id).copied()
    }

    /// If the table is full, the lowest epoch leaves. The caller must then keep that epoch for all topics.
    pub(super) fn keep(&mut self, id: TopicId, epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        let epoch = self.of(id).map_or(epoch, |before| before.max(epoch));
        if let Some(before) = self.by_id.insert(id, epoch) {
            self.lowest_first.remove(&(before, id));
        }
        self.lowest_first.insert((epoch, id));
        if self.by_id.len() <= KEPT_HIGH_EPOCHS {
            return None;
        }
        let (_, lowest) = self.lowest_first.remove_min()?;
        self.by_id.remove(&lowest)
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        let kept = self.lowest_first.iter().copied();
        out.extend(kept.map(|(leader_epoch, topic_id)| MetadataRecord::HighEpoch { topic_id, leader_epoch }));
    }
}
