//! PURE: which objects of the bucket form a log, who owns them, and which restore points are listed (ADR 103).
//!
//! A bucket cannot fence a deposed leader, so uploads count only when the metadata log has committed them. A *run* is a
//! folder of objects from one leader epoch, and a *range* says which offsets a run serves. The last range ends at the
//! *remote end*, and the *mark* identifies its last batch. An *owner* names the folder of a cluster's runs. A *restore
//! point* is a snapshot of the metadata in the bucket. A `Mend` is a bucket repair, which replaces lost objects.
//!
//! `partition` has a log's ranges, and `packed` their short form. `chain` has the backup of a compacted log, and
//! `owners` the owners and the points. `held` has the topics that a backup keeps after an accident. `proposal` and
//! `restore` are what brokers send to the controller's `control::tier`.
//!
//! The invariant: a partition's ranges reach from its log start to its remote end without a gap.

mod chain;
mod held;
mod owners;
mod packed;
mod partition;
mod proposal;
mod restore;

use std::sync::Arc;

use crate::ids::*;

use super::delta::MetadataDelta;
use super::image::{MetadataImage, TopicImage};
use super::record::{CutKind, MetadataRecord};

pub use chain::{Chain, ChainBase, ChainCommit, ChainState, RecordCounts};
pub use held::{HELD_LEVEL, HeldTopic, HeldTopics, LossCause};
pub use owners::{EarlierOwner, MOST_POINTS, Owner, QUIET_BEFORE_ADOPTION_MS, RemoteStore, RestorePoint};
pub use partition::{Mark, OpenRun, PartitionTier, RemoteRange, Run};
pub use proposal::{Adoption, ChainChange, MendCommit, NewPoint, TierChange, TierProposal};
pub use restore::{RestoredEnd, RestoredPartition, TopicRestore};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tiers {
    /// An entry begins with the first proposal of a leader, and stays until the topic is deleted.
    pub partitions: imbl::OrdMap<TopicIdPartition, Arc<PartitionTier>>,
    /// Partitions that have lost `compact`: their replicas may differ below this offset. `None`: the leader has not
    /// reported the offset yet.
    pub cleaned_below: imbl::OrdMap<TopicIdPartition, Option<Offset>>,
    /// The highest number that a run has got.
    pub last_run: Option<RunId>,
    /// The only owner under which this cluster uploads.
    pub owner: Option<Owner>,
    /// Oldest first.
    pub earlier_owners: imbl::Vector<EarlierOwner>,
    pub store: Option<RemoteStore>,
    /// Oldest first.
    pub points: imbl::Vector<RestorePoint>,
    /// The topics that a restore has created, each with its partitions of that time.
    pub restored: imbl::OrdMap<TopicId, Arc<Vec<RestoredEnd>>>,
    /// `remote.log.backup.compacted.enable` of the active controller.
    pub backs_up_compacted: bool,
    pub chains: imbl::OrdMap<TopicIdPartition, Arc<ChainState>>,
    pub held: HeldTopics,
}

impl MetadataImage {
    /// `None`: the log is an ordinary one, and its replicas keep the log start themselves.
    pub fn tier(&self, id: TopicIdPartition) -> Option<&Arc<PartitionTier>> {
        self.tiers.partitions.get(&id)
    }

    pub(super) fn set_tier(
        &mut self,
        id: TopicIdPartition,
        tier: &Arc<PartitionTier>,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        self.partition(id).ok_or_else(|| format!("no partition {id}"))?;
        let newest = tier.open_run.iter().chain(&tier.mend_run).map(|open| open.run.number).max();
        self.tiers.last_run = self.tiers.last_run.max(newest);
        self.tiers.partitions.insert(id, tier.clone());
        delta.tiers.insert(id);
        Ok(())
    }

    pub(super) fn change_tier(
        &mut self,
        id: TopicIdPartition,
        delta: &mut MetadataDelta,
        change: impl FnOnce(&mut PartitionTier) -> Result<(), String>,
    ) -> Result<(), String> {
        let tier = self.tiers.partitions.get_mut(&id).ok_or_else(|| format!("partition {id} has no tier"))?;
        delta.tiers.insert(id);
        change(Arc::make_mut(tier))
    }

    pub(super) fn open_run(
        &mut self,
        id: TopicIdPartition,
        open: &OpenRun,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        self.tiers.last_run = self.tiers.last_run.max(Some(open.run.number));
        self.change_tier(id, delta, |tier| {
            tier.open_run = Some(open.clone());
            Ok(())
        })
    }

    pub(super) fn set_cleaned_below(
        &mut self,
        id: TopicIdPartition,
        offset: Option<Offset>,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        self.partition(id).ok_or_else(|| format!("no partition {id}"))?;
        self.tiers.cleaned_below.insert(id, offset);
        delta.tiers.insert(id);
        Ok(())
    }
}

impl Tiers {
    /// Whether the replicas are known to hold equal batches from this offset on.
    pub fn is_uncleaned_from(&self, id: TopicIdPartition, start: Offset) -> bool {
        self.cleaned_below.get(&id).is_none_or(|end| end.is_some_and(|end| end <= start))
    }

    pub(super) fn cut(
        &mut self,
        id: TopicIdPartition,
        kind: CutKind,
        offset: Offset,
        delta: &mut MetadataDelta,
    ) {
        if let Some(tier) = self.partitions.get_mut(&id) {
            Arc::make_mut(tier).cut(kind, offset);
            delta.tiers.insert(id);
        }
        if let Some(state) = self.chains.get_mut(&id) {
            Arc::make_mut(state).cut(offset);
        }
        if let Some(Some(end)) = self.cleaned_below.get_mut(&id).filter(|_| kind != CutKind::Loss) {
            *end = offset.min(*end);
            delta.tiers.insert(id);
        }
    }

    /// A topic id that comes back begins without a tier.
    pub(super) fn forget_topic(&mut self, topic: &TopicImage, delta: &mut MetadataDelta) {
        self.restored.remove(&topic.id);
        for partition in 0..topic.partitions.len() as i32 {
            let id = TopicIdPartition::new(topic.id, partition);
            self.cleaned_below.remove(&id);
            self.chains.remove(&id);
            delta.tiers.extend(self.partitions.remove(&id).map(|_| id));
        }
    }

    /// The owners come first, because the replay of an owner closes runs and ends adoptions.
    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        let Tiers {
            partitions,
            cleaned_below,
            last_run,
            owner,
            earlier_owners,
            store,
            points,
            restored,
            backs_up_compacted,
            chains,
            held,
        } = self;
        let owners = earlier_owners.iter().map(|earlier| &earlier.owner).chain(owner);
        out.extend(owners.map(|owner| MetadataRecord::RemoteOwner { owner: owner.clone() }));
        out.extend(earlier_owners.iter().filter_map(|EarlierOwner { owner, adopted_ms }| {
            Some(MetadataRecord::AdoptedOwner { owner: owner.clone(), adopted_ms: (*adopted_ms)? })
        }));
        out.extend(store.clone().map(|store| MetadataRecord::RemoteStore { store }));
        out.extend(
            points.iter().map(|point| MetadataRecord::RestorePoint { point: point.clone(), dropped: 0 }),
        );
        out.extend(held.values().map(|held| MetadataRecord::HeldTopic { held: held.clone() }));
        out.extend(last_run.map(|number| MetadataRecord::LastRun { number }));
        out.extend(partitions.iter().map(|(id, tier)| MetadataRecord::PartitionTier {
            topic_id: id.topic_id,
            partition: id.partition,
            tier: tier.clone(),
        }));
        out.extend(backs_up_compacted.then_some(MetadataRecord::CompactedBackup { is_enabled: true }));
        out.extend(chains.iter().map(|(id, state)| MetadataRecord::PartitionChain {
            topic_id: id.topic_id,
            partition: id.partition,
            state: state.clone(),
        }));
        out.extend(cleaned_below.iter().map(|(id, offset)| MetadataRecord::CleanedBelow {
            topic_id: id.topic_id,
            partition: id.partition,
            offset: *offset,
        }));
        out.extend(
            restored
                .iter()
                .map(|(id, ends)| MetadataRecord::RestoredTopic { topic_id: *id, ends: ends.clone() }),
        );
    }
}
