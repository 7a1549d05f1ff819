//! Salvage files and the undo of a failover: what the brokers do, and the two rules.

use broker_mirroring::state::{MirrorEvent, NotSaved, Token};
use common::ids::*;
use common::metadata::MetadataImage;

use super::event::{Event, Node};
use super::mutation::Mutation;
use super::world::{World, cluster_name, partition_id};

impl World {
    /// Now and then the disk is full, or slow enough for an election.
    pub fn salvage(&mut self, node: Node, partition: usize, token: Token, offset: Offset) {
        let Some(disk) = &self.broker(node).disks[partition] else { return };
        let log_end = Offset(disk.log.end());
        let tail: Vec<_> = disk.log.batches.iter().filter(|batch| batch.next() > offset.0).copied().collect();
        if tail.is_empty() {
            return self.mirror_event(node, partition, MirrorEvent::Salvaged { token, result: Ok(()) });
        }
        let fails = !self.healing && self.random.chance(200);
        if !fails {
            self.clusters[node.cluster].truths[partition].saved.extend(tail);
        }
        let result = match fails && !self.is(Mutation::UnsavedRecordsAreCut) {
            true => Err(NotSaved { why: "the disk is full".to_owned(), log_end }),
            false => Ok(()),
        };
        let longest_ms = if self.random.chance(100) { 300 } else { 5 };
        let (at_ms, process) = (self.now_ms + self.random.between(0, longest_ms), self.broker(node).process);
        let event = Box::new(MirrorEvent::Salvaged { token, result });
        self.queue.push(at_ms, Event::Mirror { to: node, process, partition, event });
    }

    /// When a cut of a mirror is committed.
    pub fn check_saved(&mut self, cluster: usize, partition: usize, offset: i64) {
        let truth = self.truth(cluster, partition);
        let mut cut = truth.batches.iter().filter(|batch| batch.next() > offset);
        if let Some(batch) = cut.find(|batch| !truth.saved.contains(batch)).copied() {
            self.violate("rules.md#saved-before-the-cut: every cut record was saved", || {
                format!("{}/{partition} loses {batch:?}", cluster_name(cluster))
            });
        }
    }

    /// When a cut is committed that has no other permission than that of an undo.
    pub fn check_undo(&mut self, cluster: usize, before: &MetadataImage, partition: usize, offset: i64) {
        let releases = before.partition(partition_id(partition)).map(|image| &image.mirror.history);
        let released = releases.and_then(|releases| releases.iter().rev().find_map(|release| release.offset));
        if released.is_none_or(|released| offset < released.0) {
            self.violate("rules.md#undo: what was copied before the failover stays", || {
                format!("{}/{partition} is cut to {offset}, released at {released:?}", cluster_name(cluster))
            });
        }
    }
}
