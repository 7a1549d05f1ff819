//! How long records have waited for a restore point: first for their upload, and then for the next point.

use common::ids::{MetadataOffset, Offset};
use common::metadata::MetadataImage;
use common::metadata::tier::PartitionTier;
use kagami_mirror::evidence::Observation;

use super::facts::{Stall, TierFacts};
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::Inner;

const MOST_COMMITS: usize = 32;
/// A backlog gets the time that this rate needs, unless the configured rate is lower.
const SURE_BYTES_PER_SECOND: i64 = 1 << 20;

/// The uploads of this replica that no listed point has, each with the arrival of its first record.
#[derive(Default)]
pub(super) struct Commits(Vec<(MetadataOffset, i64)>);

impl Commits {
    fn note(&mut self, at: MetadataOffset, arrived_ms: i64, point: Option<MetadataOffset>) {
        self.0.retain(|(at, _)| Some(*at) > point);
        match self.0.get_mut(MOST_COMMITS - 1) {
            // The records then seem older than they are, and never younger.
            Some((last, _)) => *last = at,
            None => self.0.push((at, arrived_ms)),
        }
    }

    fn oldest_ms(&self, point: Option<MetadataOffset>) -> Option<i64> {
        self.0.iter().find(|(at, _)| Some(*at) > point).map(|(_, arrived_ms)| *arrived_ms)
    }
}

fn newest_point(image: &MetadataImage) -> Option<MetadataOffset> {
    image.tiers.points.back().map(|point| point.offset)
}

impl Inner {
    /// Before the replica takes this tier.
    pub(super) fn note_commit(&mut self, tier: &PartitionTier, image: &MetadataImage) {
        if !tier.has_ranges() {
            self.tiered.unsaved = Commits::default();
        } else if self.tier.as_ref().is_none_or(|before| before.remote_end < tier.remote_end)
            && let Some(arrived_ms) = self.awaits_upload_since_ms()
        {
            self.tiered.unsaved.note(image.offset, arrived_ms, newest_point(image));
        }
    }

    fn awaits_upload_since_ms(&self) -> Option<i64> {
        let remote_end = self.tier.as_ref().map_or(Offset::ZERO, |tier| tier.remote_end);
        let has_looked = self.tiered.leading.as_ref().is_some_and(|leading| leading.facts.is_some());
        self.tiered.arrivals.since_ms(remote_end).filter(|_| has_looked)
    }
}

impl ReplicaManager {
    /// One observation for each replica that knows of records which the newest point lacks. `point_ms` is the time that
    /// a point may take after the upload. It wakes no replica.
    pub fn unsaved_records(
        &self,
        image: &MetadataImage,
        point_ms: i64,
        copy_bytes_per_second: i64,
    ) -> Vec<Observation> {
        let (replicas, point) = (self.partitions(), newest_point(image));
        let (mut observations, mut backlog_ms) = (Vec::new(), None);
        let upload_all_ms = || {
            let bytes: u64 = replicas.iter().filter_map(|replica| led_bytes(&replica.tier_facts()?)).sum();
            let rate = (copy_bytes_per_second / 2).clamp(1, SURE_BYTES_PER_SECOND);
            i64::try_from(bytes).unwrap_or(i64::MAX).saturating_mul(1_000) / rate
        };
        for replica in &replicas {
            let inner = replica.lock_for_job();
            let settings = inner.tiered.settings;
            let since_ms = inner.tiered.unsaved.oldest_ms(point).or_else(|| inner.awaits_upload_since_ms());
            drop(inner);
            let Some(since_ms) = since_ms.filter(|_| settings.uploads) else { continue };
            let age_ms = self.context.steady_ms() - since_ms;
            let limit_ms = settings.deadline_ms.saturating_mul(2).saturating_add(point_ms);
            if age_ms <= limit_ms {
                observations.push(Observation::Seen { age_ms, limit_ms });
                continue;
            }
            let late = replica.tier_facts().and_then(|facts| facts.leader).filter(|it| it.lag_ms > limit_ms);
            observations.push(match late.and_then(|leader| leader.stall) {
                Some(Stall::TurnedOff | Stall::Compacted | Stall::WasCompacted(_)) => {
                    Observation::Unavailable
                }
                // The first upload of a large topic takes hours. A store that keeps failing is a finding of its own.
                None | Some(Stall::Store(_) | Stall::Owner(_) | Stall::Controller(_) | Stall::Refill) => {
                    let limit_ms = limit_ms.saturating_add(*backlog_ms.get_or_insert_with(upload_all_ms));
                    Observation::Awaited { age_ms, limit_ms }
                }
                Some(_) => Observation::Seen { age_ms, limit_ms },
            });
        }
        observations
    }
}

/// This sum does not shrink while a backlog is uploaded.
fn led_bytes(facts: &TierFacts) -> Option<u64> {
    let leader = facts.leader.as_ref()?;
    Some(leader.lag_bytes.unwrap_or(facts.local_bytes).saturating_add(leader.remote_bytes.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_saves_only_the_commits_before_it_however_many_wait() {
        let mut commits = Commits::default();
        (1..=100).for_each(|at| commits.note(MetadataOffset(at), at * 10, None));
        let oldest_ms = [0, 5, 99, 100].map(|point| commits.oldest_ms(Some(MetadataOffset(point))));
        assert_eq!(oldest_ms, [Some(10), Some(60), Some(320), None]);
    }
}
