//! PURE: the backup of a compacted log (rules.md#tier-chains, ADR 137). A *chain* is one upload of the whole log, and
//! then the later batches. Only a restore or a rebuild reads it.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::ids::*;
use crate::metadata::delta::MetadataDelta;
use crate::metadata::fields::fields;
use crate::metadata::image::MetadataImage;

use super::{Mark, OpenRun, PartitionTier, RemoteRange, Run, Tiers};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordCounts {
    /// In the chain or the upload.
    pub records: u64,
    /// These two count each record once, and go on when a new chain replaces the old one.
    pub values: u64,
    pub tombstones: u64,
    /// The keys that have a value at the end of the chain or the upload. Only a backup counts them.
    pub keys: Option<u64>,
}

fields!(RecordCounts { records, values, tombstones, @8 keys });

impl RecordCounts {
    /// For a later part of the same log.
    pub fn plus(self, other: RecordCounts) -> RecordCounts {
        RecordCounts {
            records: self.records.saturating_add(other.records),
            values: self.values.saturating_add(other.values),
            tombstones: self.tombstones.saturating_add(other.tombstones),
            keys: other.keys,
        }
    }
}

/// What the log was like at a chain's first upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainBase {
    pub compacted_end: Offset,
    /// A cleaner may have dropped records because of any record below this offset, so the chain cannot end earlier.
    pub lowest_end: Offset,
    /// From the log's note of a missed cleaning. A log with another note was copied anew since.
    pub stale_below: Option<Offset>,
}

fields!(ChainBase { compacted_end, lowest_end, stale_below });

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// It has no open run. A chain that was shortened has no mark, so no leader continues it.
    pub tier: PartitionTier,
    pub base: ChainBase,
    /// The sizes count only batches.
    pub first_bytes: u64,
    pub later_bytes: u64,
    pub later_objects: u32,
    /// The log was truncated below the chain's end. The chain stays the backup until a new one is complete.
    pub cut_to: Option<Offset>,
    /// `None`: the chain began below metadata level 6.
    pub counts: Option<RecordCounts>,
}

fields!(Chain { tier, base, first_bytes, later_bytes, later_objects, cut_to, @6 counts });

/// The open run has got the offsets `from..end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainCommit {
    pub run: RunId,
    /// `None`: the upload continues the chain. Otherwise it is the whole log, and replaces the chain.
    pub base: Option<ChainBase>,
    pub log_start: Offset,
    pub from: Offset,
    pub end: Offset,
    /// The last batch. `None`: there is none, and `end` is `from`.
    pub mark: Option<Mark>,
    pub bytes: u64,
    pub objects: u32,
    pub counts: Option<RecordCounts>,
}

fields!(ChainCommit { run, base, log_start, from, end, mark, bytes, objects, @6 counts });

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChainState {
    pub complete: Option<Chain>,
    /// The sweep spares all of it, because a first upload has no commit until its end.
    pub open_run: Option<OpenRun>,
    /// After a restore or a rebuild, no replica serves until a leader has the chain on its disk.
    pub awaits_load: bool,
    /// The last range from which a restore has created the partition. It keeps no object alive.
    pub restored_from: Option<RemoteRange>,
    /// The last range of an unreadable chain, without which the partition has come back. It keeps no object alive.
    pub lost: Option<RemoteRange>,
}

fields!(ChainState { complete, open_run, awaits_load, restored_from, @5 lost });

impl Chain {
    pub fn end(&self) -> Offset {
        self.tier.remote_end
    }

    pub fn size_bytes(&self) -> u64 {
        self.first_bytes.saturating_add(self.later_bytes)
    }

    /// Whether the chain up to this offset is the present log as it once was.
    pub fn can_end_at(&self, end: Offset) -> bool {
        self.cut_to.is_none() && (self.base.lowest_end.min(self.end())..=self.end()).contains(&end)
    }

    /// Whether the ranges reach from the log start to the end.
    pub fn is_consistent(&self) -> bool {
        let follows =
            |end: Offset, range: &RemoteRange| (range.from == end && end < range.end).then_some(range.end);
        Offset::ZERO <= self.tier.log_start
            && self.tier.ranges.iter().try_fold(self.tier.log_start, follows) == Some(self.end())
    }
}

impl ChainState {
    pub fn restored(chain: Chain) -> ChainState {
        let restored_from = chain.tier.ranges.last().cloned();
        let awaits_load = chain.end() > Offset::ZERO;
        ChainState { complete: Some(chain), open_run: None, awaits_load, restored_from, lost: None }
    }

    /// For a partition that a rebuild returns empty, because this chain is unreadable.
    pub fn without(chain: &Chain) -> ChainState {
        ChainState { lost: chain.tier.ranges.last().cloned(), ..ChainState::default() }
    }

    /// A leader may have loaded a part of the chain. So it still has to load an empty one, which removes that part.
    pub fn given_up(chain: &Chain, log_start: Offset) -> ChainState {
        let empty = Chain {
            tier: PartitionTier::empty(log_start),
            base: ChainBase { compacted_end: Offset::ZERO, lowest_end: Offset::ZERO, stale_below: None },
            first_bytes: 0,
            later_bytes: 0,
            later_objects: 0,
            cut_to: None,
            counts: None,
        };
        ChainState { complete: Some(empty), awaits_load: true, ..ChainState::without(chain) }
    }

    pub fn run_of(&self, leader_epoch: LeaderEpoch) -> Option<&Run> {
        self.open_run.as_ref().filter(|open| open.leader_epoch == leader_epoch).map(|open| &open.run)
    }

    /// What the sweep must keep, while the partition has this leader epoch.
    pub fn needs(&self, leader_epoch: LeaderEpoch) -> Vec<RemoteRange> {
        let whole = |run: &Run| RemoteRange { run: run.clone(), from: Offset::ZERO, end: Offset(i64::MAX) };
        let ranges = self.complete.iter().flat_map(|chain| chain.tier.ranges.iter().cloned());
        ranges.chain(self.run_of(leader_epoch).map(whole)).collect()
    }

    /// After an error nothing has changed.
    pub fn commit(&mut self, commit: &ChainCommit) -> Result<(), String> {
        let ChainCommit { run, base, log_start, from, end, mark, bytes, objects, counts } = *commit;
        let open = self.open_run.as_ref().filter(|open| open.run.number == run);
        let run = &open.ok_or_else(|| format!("run {run} is not the open run of the chain"))?.run;
        let fits_mark = mark.map_or(from == end, |mark| from < end && mark.lies_below(end));
        if !fits_mark || !(Offset::ZERO..=from).contains(&log_start) {
            return Err("the offsets of the upload contradict each other".to_owned());
        }
        let mut chain = match (base, &self.complete) {
            // A repeated call must not undo the commits that followed it.
            (Some(_), Some(old)) if old.tier.ranges.last().is_some_and(|last| last.run == *run) => {
                return Err("a new chain needs a new run".to_owned());
            }
            (Some(base), old) => Chain {
                tier: PartitionTier::empty(from),
                base,
                first_bytes: bytes,
                later_bytes: 0,
                later_objects: 0,
                cut_to: None,
                counts: counts.map(|new| {
                    let earlier = old.as_ref().and_then(|old| old.counts).unwrap_or_default();
                    RecordCounts { records: 0, ..earlier }.plus(new)
                }),
            },
            (None, Some(old)) if old.end() == from && old.cut_to.is_none() => Chain {
                later_bytes: old.later_bytes.saturating_add(bytes),
                later_objects: old.later_objects.saturating_add(objects),
                counts: old.counts.zip(counts).map(|(old, new)| old.plus(new)),
                ..old.clone()
            },
            (None, _) => return Err(format!("no chain of this log ends at offset {from}")),
        };
        if let Some(mark) = mark {
            chain.tier.append(run, end, mark);
        }
        chain.tier.move_start(log_start);
        self.complete = Some(chain);
        Ok(())
    }

    /// A cut raises the leader epoch, and that ends the open run.
    pub fn cut(&mut self, offset: Offset) {
        if let Some(chain) = self.complete.as_mut().filter(|chain| offset < chain.end()) {
            chain.cut_to = Some(chain.cut_to.map_or(offset, |earlier| earlier.min(offset)));
        }
    }
}

fn partitions_of(topic: TopicId) -> RangeInclusive<TopicIdPartition> {
    TopicIdPartition::new(topic, 0)..=TopicIdPartition::new(topic, i32::MAX)
}

impl MetadataImage {
    /// The last complete chain. A log with ranges is never cleaned, so its ranges count instead.
    pub fn chain(&self, id: TopicIdPartition) -> Option<&Chain> {
        let chain = self.tiers.chains.get(&id)?.complete.as_ref();
        chain.filter(|_| self.tier(id).is_none_or(|tier| !tier.has_ranges()))
    }

    pub fn chain_to_load(&self, id: TopicIdPartition) -> Option<&Chain> {
        self.tiers.chains.get(&id).filter(|state| state.awaits_load)?.complete.as_ref()
    }

    pub fn lost_chain(&self, id: TopicIdPartition) -> Option<&RemoteRange> {
        self.tiers.chains.get(&id)?.lost.as_ref()
    }

    /// Where a partition begins that gives up this chain. A copy must fetch all of its source again, and any other log
    /// must not use an offset twice.
    pub fn start_without(&self, id: TopicIdPartition, chain: &Chain) -> Offset {
        let is_writable = self.topic_by_id(id.topic_id).is_some_and(|topic| topic.is_writable(id.partition));
        if is_writable { chain.end() } else { Offset::ZERO }
    }

    /// What a restore brings back of a partition: its chain, or else its tier.
    pub fn saved(&self, id: TopicIdPartition) -> Option<&PartitionTier> {
        self.chain(id).map(|chain| &chain.tier).or_else(|| self.tier(id).map(|tier| &**tier))
    }

    pub fn all_saved(&self) -> impl Iterator<Item = (TopicIdPartition, &PartitionTier)> {
        let only_chained = self.tiers.chains.keys().filter(|id| self.tier(**id).is_none());
        self.tiers.partitions.keys().chain(only_chained).filter_map(|id| Some((*id, self.saved(*id)?)))
    }

    /// Whether any partition of the topic has a tier or a chain.
    pub fn is_saved(&self, topic: TopicId) -> bool {
        self.tiers.partitions.range(partitions_of(topic)).next().is_some() || self.has_chain(topic)
    }

    pub fn has_chain(&self, topic: TopicId) -> bool {
        self.tiers.chains.range(partitions_of(topic)).any(|(_, state)| state.complete.is_some())
    }

    pub(in crate::metadata) fn set_compacted_backup(&mut self, is_enabled: bool, delta: &mut MetadataDelta) {
        self.tiers.backs_up_compacted = is_enabled;
        // Only a broker knows which topics it compacts.
        for topic in self.topics.by_id.values() {
            let indexes = 0..topic.partitions.len() as i32;
            delta.tiers.extend(indexes.map(|index| TopicIdPartition::new(topic.id, index)));
        }
    }

    pub(in crate::metadata) fn set_chain(
        &mut self,
        id: TopicIdPartition,
        state: &Arc<ChainState>,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        self.partition(id).ok_or_else(|| format!("no partition {id}"))?;
        self.tiers.last_run = self.tiers.last_run.max(state.open_run.as_ref().map(|open| open.run.number));
        if **state == ChainState::default() {
            self.tiers.chains.remove(&id);
        } else {
            self.tiers.chains.insert(id, state.clone());
        }
        delta.tiers.insert(id);
        Ok(())
    }

    pub(in crate::metadata) fn commit_chain(
        &mut self,
        id: TopicIdPartition,
        commit: &ChainCommit,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        let state = self.tiers.chains.get_mut(&id).ok_or_else(|| format!("partition {id} has no chain"))?;
        delta.tiers.insert(id);
        Arc::make_mut(state).commit(commit)
    }
}

impl Tiers {
    /// For the snapshot of a restore point. False: the chain cannot end there, and stays as it is.
    pub fn end_chain_at(&mut self, id: TopicIdPartition, end: Offset) -> bool {
        let chain = self.chains.get_mut(&id).and_then(|state| Arc::make_mut(state).complete.as_mut());
        let Some(chain) = chain.filter(|chain| chain.can_end_at(end)) else { return false };
        chain.tier.shorten(end);
        true
    }

    /// For the first image of a rebuilt cluster, whose disks are empty.
    pub fn load_chains(&mut self) {
        for (id, state) in std::mem::take(&mut self.chains) {
            let has_ranges = self.partitions.get(&id).is_some_and(|tier| tier.has_ranges());
            if let Some(chain) = state.complete.clone().filter(|_| !has_ranges) {
                self.partitions.remove(&id);
                self.chains.insert(
                    id,
                    Arc::new(ChainState { lost: state.lost.clone(), ..ChainState::restored(chain) }),
                );
            } else if state.lost.is_some() {
                self.chains
                    .insert(id, Arc::new(ChainState { lost: state.lost.clone(), ..ChainState::default() }));
            }
        }
    }
}
