//! In a large failover, the partitions that producers wait for go first (ADR 45).

use std::collections::HashSet;
use std::time::Duration;

use common::ids::*;
use common::mirror_state::MirrorState;
use tokio::time::timeout;
use tracing::info;

use super::ManagerTask;
use super::effects::Write;
use crate::mirror::state::MirrorFacts;

/// A smaller failover ends sooner than a head start would.
const FEWEST_PARTITIONS: usize = 100;
/// A producer counts as waiting for so long after a refusal.
const PRODUCER_WAITS: Duration = Duration::from_secs(5);
/// A partition that cannot be released holds the other partitions back for this time at most.
const LONGEST: Duration = Duration::from_millis(100);

/// If producers wait for many of the partitions, a head start costs the other partitions more than it gains.
fn pays(stopping: usize, wanted: usize) -> bool {
    stopping >= FEWEST_PARTITIONS && (1..=stopping / 4).contains(&wanted)
}

fn begins_a_stop((_, _, write): &Write) -> bool {
    write.record.state == MirrorState::Stopping
}

impl ManagerTask {
    /// Takes those first writes of a failover out of `writes` that have to wait. The future ends their wait.
    pub(super) fn hold_back(
        &self,
        writes: &mut Vec<Write>,
    ) -> Option<(Vec<Write>, impl Future<Output = ()> + use<>)> {
        let stopping = || writes.iter().filter(|write| begins_a_stop(write)).map(|(id, ..)| *id);
        let is_wanted = |id: &TopicIdPartition| {
            let partition = self.deps.replicas.partition(*id);
            partition.is_some_and(|partition| partition.refused_a_producer_within(PRODUCER_WAITS))
        };
        let first: HashSet<_> = stopping().filter(is_wanted).collect();
        if !pays(stopping().count(), first.len()) {
            return None;
        }
        let held: Vec<_> =
            writes.extract_if(.., |write| begins_a_stop(write) && !first.contains(&write.0)).collect();
        info!(first = first.len(), later = held.len(), "the partitions that producers wait for go first");
        let (mut images, broker) = (self.deps.metadata.watch(), self.config.broker);
        Some((held, async move {
            let released = images.wait_for(|image| {
                first.iter().all(|id| MirrorFacts::of(image, broker, *id).is_none_or(|facts| facts.released))
            });
            drop(timeout(LONGEST, released).await);
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_few_partitions_of_a_large_failover_get_a_head_start() {
        let table = [
            (1, 1, false),
            (99, 1, false),
            (100, 0, false),
            (100, 1, true),
            (100, 25, true),
            (100, 26, false),
        ];
        for (stopping, wanted, expected) in table {
            assert_eq!(pays(stopping, wanted), expected, "{wanted} of {stopping}");
        }
    }
}
