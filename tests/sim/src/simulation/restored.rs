//! All disks of a cluster are those of an earlier day, and the cluster has written on since: offsets and epochs come
//! again, with other records under them. When its copies look again, it has outgrown them.

use common::mirror_state::MirrorState;

use super::event::{Node, Timer};
use super::log::Batch;
use super::operator::EVERYTHING_MAY_GO;
use super::random::Random;
use super::world::{TOPIC, World, cluster_name, partition_id};

/// Of all runs with a copy, in thousandths.
const RESTORES: u32 = 100;
/// Of the other runs with a copy, in thousandths.
const RESTORES_UNDER_TAIL: u32 = 60;
/// So long the former leader of the copy stands still, so that its successor can copy the new history.
const AWAY_MS: i64 = 6_000;
/// Enough to make a copy with a tail, and after the restore to copy the new history.
const CALM_MS: i64 = 2_000;
/// Batches that the new history has more than the lost one.
const MORE: usize = 3;
const LOOKS_MS: i64 = 150;
const SOURCE: usize = 0;
const COPY: usize = 1;

impl World {
    /// By chances of its own, so that every other run stays what it was.
    pub fn plan_restore(&mut self, seed: u64) {
        let mut random = Random::new(seed ^ 0x5e57_04ed);
        if self.clusters.len() < 2 {
            return;
        }
        if random.chance(RESTORES) {
            self.after(random.between(300, 3_000), Timer::Restore);
        } else if self.profile.brokers > 1 && !self.profile.drills && random.chance(RESTORES_UNDER_TAIL) {
            self.calm_until_ms = self.now_ms + CALM_MS;
            self.after(LOOKS_MS, Timer::RestoreUnderTail);
        }
    }

    /// The source of a copy: waits until there is one.
    pub fn restore(&mut self) {
        if self.healing {
            return;
        }
        let Some(cluster) = self.copied_cluster().filter(|_| !self.drill.is_on()) else {
            self.make_copy();
            return self.after(LOOKS_MS, Timer::Restore);
        };
        let image = self.clusters[cluster].image().clone();
        let Some(topic) = image.topic(TOPIC) else { return };
        let restored: Vec<usize> = (0..topic.partitions.len())
            .filter(|partition| topic.is_writable(*partition as i32))
            .filter(|partition| self.truth(cluster, *partition).batches.len() > 1)
            .collect();
        if !restored.is_empty() {
            self.restore_partitions(cluster, restored, None);
        }
    }

    /// The leader of a copy dies with batches that no follower has, and the restore replaces exactly those batches.
    pub fn restore_under_tail(&mut self) {
        if self.healing || self.now_ms >= self.calm_until_ms {
            return;
        }
        let Some((leader, shared_end)) = self.unreplicated_tail() else {
            return self.after(LOOKS_MS, Timer::RestoreUnderTail);
        };
        self.calm_until_ms = self.now_ms + CALM_MS;
        self.crash(leader, false);
        self.broker_mut(leader).paused_until_ms = self.now_ms + AWAY_MS;
        self.restore_partitions(SOURCE, vec![0], Some(shared_end));
        for broker in 0..self.profile.brokers {
            self.start_broker(Node { cluster: SOURCE, broker });
        }
    }

    /// The leader of the copy, and the end of its longest follower. Until there is such a tail, it brings one about.
    fn unreplicated_tail(&mut self) -> Option<(Node, i64)> {
        if self.drill.is_on() || !self.copies(COPY, SOURCE) {
            self.make_copy();
            return None;
        }
        let registration = &self.clusters[COPY].image().partition(partition_id(0))?.registration;
        let leader = registration.leader.filter(|_| registration.isr.len() > 1)?;
        let leader = Node { cluster: COPY, broker: (leader.0 - 1) as usize };
        let mut shared_end = 0;
        for follower in (0..self.profile.brokers).map(|broker| Node { cluster: COPY, broker }) {
            if follower != leader {
                self.broken_links.push((leader, follower));
                shared_end = shared_end.max(self.disk_log(follower, 0)?.end());
            }
        }
        let last = self.disk_log(leader, 0)?.batches.last().filter(|last| last.base >= shared_end)?;
        let is_written = self.clusters[SOURCE].image().topic(TOPIC)?.is_writable(0);
        (is_written && self.truth(SOURCE, 0).at(last.base) == Some(last)).then_some((leader, shared_end))
    }

    /// Chance alone seldom makes a copy that holds something.
    fn make_copy(&mut self) {
        if !self.drill.is_on()
            && self.is_writable_now(SOURCE, None)
            && self.is_writable_now(COPY, Some(SOURCE))
        {
            self.add(COPY, SOURCE, EVERYTHING_MAY_GO);
        }
    }

    /// `kept_end`: where the backup ends. Without it, chance decides.
    fn restore_partitions(&mut self, cluster: usize, restored: Vec<usize>, kept_end: Option<i64>) {
        self.trace(|| format!("{} is restored: partitions {restored:?}", cluster_name(cluster)));
        for broker in 0..self.profile.brokers {
            self.crash(Node { cluster, broker }, false);
        }
        for partition in restored {
            let history = self.another_history(cluster, partition, kept_end);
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

    fn copies(&self, copy: usize, source: usize) -> bool {
        let topic = self.clusters[copy].image().topic(TOPIC);
        let mirror = topic.and_then(|topic| topic.mirror.as_ref()).filter(|mirror| !mirror.removed);
        let state = self.recorded(copy, source, 0).map(|record| record.state);
        mirror.is_some_and(|mirror| mirror.mirror == self.clusters[copy].mirrors[source])
            && state == Some(MirrorState::Mirroring)
            && self.truth(copy, 0).end() > 0
    }

    fn copied_cluster(&self) -> Option<usize> {
        let clusters = 0..self.clusters.len();
        clusters.clone().find(|source| clusters.clone().any(|copy| self.copies(copy, *source)))
    }

    /// The same up to some day; then other records under the same offsets and epochs.
    fn another_history(&mut self, cluster: usize, partition: usize, kept_end: Option<i64>) -> Vec<Batch> {
        let known = self.truth(cluster, partition).batches.clone();
        let kept = match kept_end {
            Some(end) => known.partition_point(|batch| batch.next() <= end),
            None => self.random.below(known.len()),
        };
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
