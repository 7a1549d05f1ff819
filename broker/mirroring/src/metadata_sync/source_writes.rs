//! Reports the copied partitions that have long had no leader or too few in-sync replicas at the source. Producers
//! cannot write there, although the copy shows no lag (ADR 161).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kagami_mirror::reason::{CLUSTER_FLAGS, Reason, ReasonCode};
use tokio::time::Instant;

use super::findings::bounded;
use crate::source::metadata::{SourceMetadata, SourcePartition};

/// Longer than an election.
const LASTING: Duration = Duration::from_secs(30);
/// A topic that stops for one missing replica is set up to stop in each restart of a broker. This is longer than that.
const LASTING_FOR_ONE_REPLICA: Duration = Duration::from_secs(300);

#[derive(Default)]
pub struct SourceWrites {
    /// By topic, as the source has told last. Without an entry, only a missing leader shows.
    pub min_isr: BTreeMap<Arc<str>, usize>,
    /// For each partition, so that the short gaps of a rolling restart do not add up.
    blocked_since: BTreeMap<(Arc<str>, i32), Instant>,
}

/// For how long the partition may refuse writes without a finding. `None`: it takes writes, or lacks no replica.
fn patience(partition: &SourcePartition, min_isr: usize) -> Option<Duration> {
    let working = partition.leader.map_or(0, |_| partition.in_sync.len());
    let missing = partition.replicas.saturating_sub(working);
    (working < min_isr && missing > 0).then_some(if missing == 1 { LASTING_FOR_ONE_REPLICA } else { LASTING })
}

impl SourceWrites {
    /// `copied` is sorted.
    pub fn listed(
        &mut self,
        mirror: &str,
        copied: &[Arc<str>],
        listing: &SourceMetadata,
        now: Instant,
    ) -> Vec<Reason> {
        self.min_isr.retain(|name, _| copied.binary_search(name).is_ok());
        let (before, mut reasons) = (std::mem::take(&mut self.blocked_since), Vec::new());
        for topic in copied.iter().filter_map(|name| listing.topics.get(name)) {
            let (min_isr, mut lasting) =
                (self.min_isr.get(&topic.name).copied().unwrap_or(1), BTreeMap::new());
            for (index, partition) in &topic.partitions {
                let Some(patience) = patience(partition, min_isr) else { continue };
                let key = (topic.name.clone(), *index);
                let since = before.get(&key).copied().unwrap_or(now);
                self.blocked_since.insert(key, since);
                if now.duration_since(since) >= patience {
                    lasting.insert(*index, partition);
                }
            }
            let Some((index, first)) = lasting.pop_first() else { continue };
            let lack = match first.leader {
                Some(_) => format!("{} of the {min_isr} in-sync replicas that it needs", first.in_sync.len()),
                None => "no leader".to_owned(),
            };
            let more =
                if lasting.is_empty() { String::new() } else { format!(" (and {} more)", lasting.len()) };
            let reason =
                Reason::new(ReasonCode::SourceTakesNoWrites, format!("partition {index} has {lack}{more}"));
            reasons.push(reason.of_topic(topic.name.clone()).mended_by(format!(
                "kagami mirror failover {CLUSTER_FLAGS} --mirror {mirror} --all --fence-source --dry-run"
            )));
        }
        bounded(reasons)
    }
}

#[cfg(test)]
mod tests {
    use kagami_mirror::synchronous::witness::standby::Finding;

    use super::*;
    use crate::source::metadata::SourceTopic;

    /// Each listing is 20 s after the one before, and has the in-sync replicas of each partition. 0 means no leader.
    fn details(replicas: usize, min_isr: usize, listings: &[[usize; 2]]) -> Vec<String> {
        let (name, began) = (Arc::<str>::from("t"), Instant::now());
        let mut writes = SourceWrites { min_isr: [(name.clone(), min_isr)].into(), ..Default::default() };
        let mut reasons = Vec::new();
        for (step, counts) in (0..).zip(listings) {
            let partitions = (0..).zip(counts.map(|count| {
                let leader = (count > 0).then_some(1);
                SourcePartition { leader, epoch: None, replicas, in_sync: vec![0; count.max(1)], error: None }
            }));
            let topic = SourceTopic {
                name: name.clone(),
                id: None,
                internal: false,
                error: None,
                partitions: partitions.collect(),
            };
            let listing = SourceMetadata { topics: [(name.clone(), topic)].into(), ..Default::default() };
            let now = began + Duration::from_secs(20 * step);
            reasons = writes.listed("dr", std::slice::from_ref(&name), &listing, now);
        }
        assert!(reasons.iter().all(|it| it.code == ReasonCode::SourceTakesNoWrites));
        assert!(reasons.iter().all(|it| Finding::of_access(it.code).is_none()), "it would disarm a witness");
        reasons.into_iter().map(|reason| reason.detail).collect()
    }

    #[test]
    fn a_loss_of_replicas_is_reported_only_if_it_outlasts_a_restart() {
        let too_few = "partition 0 has 1 of the 2 in-sync replicas that it needs (and 1 more)";
        assert_eq!(details(3, 2, &[[1, 1]; 3]), [too_few]);
        assert_eq!(details(3, 1, &[[1, 0]; 3]), ["partition 1 has no leader"]);
        assert_eq!(details(2, 2, &[[1, 1]; 16]), [too_few]);
        assert_eq!(details(1, 1, &[[1, 0]; 16]), ["partition 1 has no leader"]);
        for (what, found) in [
            ("too short", details(3, 2, &[[1, 1]; 2])),
            ("repaired", details(3, 2, &[[1, 1], [1, 1], [1, 1], [2, 2]])),
            ("a rolling restart", details(3, 2, &[[1, 2], [1, 1], [2, 1], [1, 2]])),
            ("needs all replicas", details(3, 3, &[[2, 2]; 15])),
            ("needs more replicas than it has", details(1, 2, &[[1, 1]; 16])),
            ("its only replica restarts", details(1, 1, &[[0, 0]; 15])),
        ] {
            assert!(found.is_empty(), "{what}: {found:?}");
        }
    }
}
