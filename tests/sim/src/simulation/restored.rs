//! All disks of a cluster are those of an earlier day, and the cluster has written on since: offsets and epochs come
//! again, with other records under them. When its copies look again, it has outgrown them.

use common::mirror_state::MirrorState;

use super::event::{Node, Timer};
use super::log::Batch;
use super::operator::EVERYTHING_MAY_GO;
use super::random::Random;
use super::world::{TOPIC, World, cluster_name};

/// Of all runs with a copy, in thousandths.
const RESTORES: u32 = 100;
/// Batches that the new history has more than the lost one.
const MORE: usize = 3;
const LOOKS_MS: i64 = 150;
const SOURCE: usize = 0;
const COPY: usize = 1;

impl World {
    /// By chances of its own, so that every other run stays what it was.
    pub fn plan_restore(&mut self, seed: u64) {
        let mut random = Random::new(seed ^ 0x5e57_04ed);
        if self.clusters.len() > 1 && random.chance(RESTORES) {
            self.after(random.between(300, 3_000), Timer::Restore);
        }
    }

    /// The source of a copy: waits until there is one.
    pub fn restore(&mut self) {
        if self.healing {
            return;
        }
        let Some(cluster) = self.copied_cluster().filter(|_| !self.drill.is_on()) else {
            // Chance alone seldom makes a copy that holds something.
            if !self.drill.is_on()
                && self.is_writable_now(SOURCE, None)
                && self.is_writable_now(COPY, Some(SOURCE))
            {
                self.add(COPY, SOURCE, EVERYTHING_MAY_GO);
            }
            return self.after(LOOKS_MS, Timer::Restore);
        };
        let image = self.clusters[cluster].image().clone();
        let Some(topic) = image.topic(TOPIC) else { return };
        let restored: Vec<usize> = (0..topic.partitions.len())
            .filter(|partition| topic.is_writable(*partition as i32))
            .filter(|partition| self.truth(cluster, *partition).batches.len() > 1)
            .collect();
        if restored.is_empty() {
            return;
        }
        self.trace(|| format!("{} is restored: partitions {restored:?}", cluster_name(cluster)));
        for broker in 0..self.profile.brokers {
            self.crash(Node { cluster, broker }, false);
        }
        for partition in restored {
            let history = self.another_history(cluster, partition);
            let topic_record = self.truth(cluster, partition).created_at;
            for broker in &mut self.clusters[cluster].brokers {
                if let Some(disk) = &mut broker.disks[partition]
                    && disk.topic_record == topic_record
                {
                    disk.log.restore(&history);
                    disk.high_watermark = disk.high_watermark.min(disk.log.end());
                }
            }
            self.clusters[cluster].truths[partition].batches = history;
        }
    }

    fn copied_cluster(&self) -> Option<usize> {
        let copies = |copy: &usize, source: usize| {
            let topic = self.clusters[*copy].image().topic(TOPIC);
            let mirror = topic.and_then(|topic| topic.mirror.as_ref()).filter(|mirror| !mirror.removed);
            let state = self.recorded(*copy, source, 0).map(|record| record.state);
            mirror.is_some_and(|mirror| mirror.mirror == self.clusters[*copy].mirrors[source])
                && state == Some(MirrorState::Mirroring)
                && self.truth(*copy, 0).end() > 0
        };
        let clusters = 0..self.clusters.len();
        clusters.clone().find(|source| clusters.clone().any(|copy| copies(&copy, *source)))
    }

    /// The same up to some day; then other records under the same offsets and epochs.
    fn another_history(&mut self, cluster: usize, partition: usize) -> Vec<Batch> {
        let known = self.truth(cluster, partition).batches.clone();
        let kept = self.random.below(known.len());
        let mut history = known[..kept].to_vec();
        let last = known[known.len() - 1];
        let more = (0..MORE as i64).map(|n| Batch { base: last.next() + n, count: 1, ..last });
        for batch in known[kept..].iter().copied().chain(more) {
            self.next_value += 1;
            history.push(Batch { value: self.next_value, producer: None, marker: None, ..batch });
        }
        history
    }
}
