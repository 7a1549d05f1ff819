//! What the controllers may commit: checked record by record against what is true of the partitions.

use common::ids::*;
use common::metadata::record::{CutKind, LeaderRecoveryState};
use common::metadata::{MetadataBatch, MetadataImage, MetadataRecord};
use common::mirror_state::{MIRROR_NAME_CONFIG, REMOVED_SUFFIX};

use super::event::Node;
use super::log::ModelLog;
use super::oracle::Truth;
use super::world::{World, cluster_name, partition_id, topic_id};

impl World {
    /// After each committed batch of the metadata log.
    pub fn check_commit(&mut self, cluster: usize, before: &MetadataImage, batch: &MetadataBatch) {
        self.note_sources(cluster, before);
        for record in &batch.records {
            self.check_record(cluster, before, batch.offset, record);
        }
        self.note_registrations(cluster, batch);
        let image = self.clusters[cluster].image().clone();
        let touched = self.clusters[cluster].history.last().map(|last| last.delta.partitions.clone());
        for id in touched.unwrap_or_default() {
            self.check_registration(cluster, &image, id.partition as usize, false);
        }
        self.note_sources(cluster, &image);
    }

    /// What those who copy from here may have been told until now.
    fn note_sources(&mut self, cluster: usize, image: &MetadataImage) {
        let now_ms = self.now_ms;
        let Some(topic) = image.topic_by_id(topic_id()) else { return };
        for (partition, truth) in self.clusters[cluster].truths.iter_mut().enumerate() {
            if topic.is_writable(partition as i32) {
                truth.last_writable_ms = now_ms;
            }
            if !truth.batches.is_empty() {
                truth.last_filled_ms = now_ms;
            }
        }
    }

    fn note_registrations(&mut self, cluster: usize, batch: &MetadataBatch) {
        for record in &batch.records {
            if let MetadataRecord::RegisterBroker { broker_id, .. } = record {
                let broker = &mut self.clusters[cluster].brokers[(broker_id.0 - 1) as usize];
                if broker.up {
                    // Whatever it lost, the controllers know now that it stopped uncleanly.
                    broker.lost_power = false;
                }
            }
        }
    }

    fn check_record(
        &mut self,
        cluster: usize,
        before: &MetadataImage,
        offset: MetadataOffset,
        record: &MetadataRecord,
    ) {
        match record {
            MetadataRecord::Topic { topic_id: id, .. } if *id == topic_id() => {
                for truth in &mut self.clusters[cluster].truths {
                    *truth = Truth { created_at: offset, ..truth.emptied() };
                }
            }
            MetadataRecord::RemoveTopic { topic_id: id } if *id == topic_id() => {
                for truth in &mut self.clusters[cluster].truths {
                    *truth = truth.emptied();
                }
            }
            MetadataRecord::Cut { partition, kind, offset, broker_id, log_end, .. } => {
                let partition = *partition as usize;
                let leader = Node { cluster, broker: (broker_id.0 - 1) as usize };
                let Some(log_end) = log_end else {
                    return self.check_cut(cluster, before, partition, *kind, offset.0);
                };
                let kept = self.kept_by(leader, partition).min(log_end.0);
                let committed = self.truth(cluster, partition).end();
                if kept < committed && !self.profile.loses_power && !self.profile.unclean_elections {
                    return self.violate(
                        "rules.md#cut-is-a-record: whole disks lose nothing, whoever was killed",
                        || format!("{leader}/{partition} leads with {kept} of {committed}"),
                    );
                }
                self.check_cut(cluster, before, partition, *kind, kept);
                self.adopt(leader, partition, offset.0);
            }
            MetadataRecord::Config { key, value: Some(value), .. }
                if key == MIRROR_NAME_CONFIG && !value.ends_with(REMOVED_SUFFIX) =>
            {
                let topic = before.topic_by_id(topic_id());
                let waits = topic.is_some_and(|topic| {
                    (0..topic.partitions.len()).any(|partition| !topic.is_writable(partition as i32))
                });
                if waits {
                    self.violate(
                        "rules.md#add-and-remove: an add waits until every partition is released",
                        || cluster_name(cluster),
                    );
                }
            }
            MetadataRecord::Release { partition, offset, .. } => {
                self.check_release(cluster, before, *partition as usize, offset.0);
            }
            _ => {}
        }
    }

    /// An unclean election undoes what its leader does not have, and nothing else.
    fn kept_by(&self, leader: Node, partition: usize) -> i64 {
        let truth = self.truth(leader.cluster, partition);
        let held = self.disk_log(leader, partition).map(|log| log.batches.as_slice()).unwrap_or_default();
        let kept = truth.batches.iter().zip(held).take_while(|(committed, held)| committed == held);
        kept.last().map_or(0, |(batch, _)| batch.next())
    }

    /// What lies below the new leader's high watermark can be read from now on.
    fn adopt(&mut self, leader: Node, partition: usize, high_watermark: i64) {
        let end = self.truth(leader.cluster, partition).end();
        let held = self.disk_log(leader, partition).map(|log| log.batches.as_slice()).unwrap_or_default();
        let read = held.iter().filter(|batch| batch.base >= end && batch.next() <= high_watermark);
        let read: Vec<_> = read.copied().collect();
        self.clusters[leader.cluster].truths[partition].batches.extend(read);
    }

    fn check_cut(
        &mut self,
        cluster: usize,
        before: &MetadataImage,
        partition: usize,
        kind: CutKind,
        offset: i64,
    ) {
        let name = cluster_name(cluster);
        let Some(topic) = before.topic_by_id(topic_id()) else { return };
        let Some(of_partition) = topic.partitions.get(partition) else { return };
        let recovering = of_partition.registration.leader_recovery_state == LeaderRecoveryState::Recovering;
        let writable = topic.is_writable(partition as i32);
        let removed = topic.mirror.as_ref().is_some_and(|mirror| mirror.removed);
        let facts = &of_partition.mirror;
        let wrong = match kind {
            CutKind::Loss => (!recovering).then_some("LOSS only after an unclean election"),
            _ if writable => {
                Some("rules.md#released-stays: what was released is cut only by a new association")
            }
            _ if recovering => Some("the recovering leader's own cut comes first"),
            CutKind::Preparing if removed => Some("PREPARING never once the suffix stands"),
            CutKind::Preparing if facts.preparing_cut.is_some() => Some("PREPARING once per association"),
            CutKind::Stopping if !removed => Some("STOPPING only when the suffix stands"),
            CutKind::Stopping if facts.stopping_cut.is_some() => Some("STOPPING once per association"),
            CutKind::Stopping if facts.preparing_cut.is_none() => Some("STOPPING only after PREPARING"),
            CutKind::Source if removed => Some("SOURCE never once the suffix stands"),
            CutKind::Source if facts.preparing_cut.is_none() => Some("SOURCE only after PREPARING"),
            CutKind::Source if offset < self.truth(cluster, partition).end() => {
                Some("SOURCE takes nothing that is committed")
            }
            _ => None,
        };
        if let Some(rule) = wrong {
            return self.violate("rules.md#cut-is-a-record: who may cut when", || {
                format!("{name}/{partition}: {rule}")
            });
        }
        if kind == CutKind::Stopping {
            let truth = self.truth(cluster, partition);
            let mut log = ModelLog::default();
            let is_log = log.append_copied(&truth.batches).is_ok();
            let stable = log.last_stable_offset(log.end());
            log.truncate_to(offset);
            if is_log && log.last_stable_offset(log.end()) < stable {
                let end = truth.end();
                return self.violate("rules.md#stopping-cut: the last stable offset does not fall", || {
                    format!("{name}/{partition} is cut to {offset}, committed is up to {end}")
                });
            }
        }
        if kind == CutKind::Preparing && offset < self.truth(cluster, partition).end() {
            self.check_last_copy(cluster, before, partition, offset);
        }
        if kind != CutKind::Loss {
            self.check_saved(cluster, partition, offset);
        }
        let raised = self.clusters[cluster].image().partition(partition_id(partition));
        let raised = raised.map_or(LeaderEpoch(0), |image| image.registration.leader_epoch);
        let truth = &mut self.clusters[cluster].truths[partition];
        truth.cut(offset, raised);
    }

    /// Invariant 13: only a source that can give the data is a reason to cut it here.
    fn check_last_copy(&mut self, cluster: usize, before: &MetadataImage, partition: usize, offset: i64) {
        let Some(mirror) = before.topic_by_id(topic_id()).and_then(|topic| topic.mirror.clone()) else {
            return;
        };
        let Some(source) = self.clusters[cluster].mirrors.iter().position(|name| *name == mirror.mirror)
        else {
            return;
        };
        let since_ms = self.clusters[cluster].associated_ms(mirror.association);
        if mirror.undo && !mirror.delete_local && !mirror.recopy {
            return self.check_undo(cluster, before, partition, offset);
        }
        if !mirror.recopy && !mirror.delete_local {
            return self.violate(
                "rules.md#no-record-goes-unseen: records that exist only here go with a permission alone",
                || format!("{}/{partition} is cut to {offset}", cluster_name(cluster)),
            );
        }
        let (here, there) = (self.truth(cluster, partition), self.truth(source, partition));
        // The source has lost nothing, so these records are like all others that exist only here.
        if mirror.delete_local && here.source_always_empty_ms >= Some(since_ms) {
            return;
        }
        let shared = here.batches.iter().zip(&there.batches).take_while(|(ours, theirs)| ours == theirs);
        let shared_end = shared.last().map_or(0, |(batch, _)| batch.next());
        if !mirror.recopy && offset < shared_end {
            return self.violate("rules.md#preparing-cut: what both logs hold stays", || {
                format!("{}/{partition} is cut to {offset}, equal up to {shared_end}", cluster_name(cluster))
            });
        }
        if !mirror.recopy && self.shares_nothing(source, cluster, partition, before, since_ms) {
            return self.violate(
                "rules.md#preparing-cut: a log that shares nothing recorded is not emptied",
                || format!("{}/{partition} is cut to {offset}", cluster_name(cluster)),
            );
        }
        let source_image = self.clusters[source].image();
        let writable = source_image.topic_by_id(topic_id()).is_some_and(|t| t.is_writable(partition as i32));
        let truth = self.truth(source, partition);
        let name = cluster_name(cluster);
        if !writable && truth.last_writable_ms < since_ms && !mirror.recopy {
            return self.violate(
                "rules.md#last-mirrored-offsets: a source that is not writable cuts nothing",
                || format!("{name}/{partition} is cut to {offset}"),
            );
        }
        if truth.last_filled_ms < since_ms && truth.end() == 0 {
            if mirror.undo {
                return self.check_undo(cluster, before, partition, offset);
            }
            self.violate("rules.md#released-stays: the last copy is never emptied", || {
                format!("{name}/{partition} is cut to {offset}, its source is empty")
            });
        }
    }

    /// Neither side was ever released as a copy of the other with an offset.
    fn shares_nothing(
        &self,
        source: usize,
        cluster: usize,
        partition: usize,
        before: &MetadataImage,
        since_ms: i64,
    ) -> bool {
        let recorded = |image: &MetadataImage, from: usize| {
            let Some(topic) = image.topic_by_id(topic_id()) else { return false };
            let Some(of_partition) = topic.partitions.get(partition) else { return false };
            let mut releases = of_partition.mirror.history.iter().chain(&of_partition.mirror.release);
            releases
                .any(|release| release.offset.is_some() && release.source_cluster_id == cluster_name(from))
        };
        // As it may have answered: a topic that is made anew there forgets.
        let it = &self.clusters[source];
        let answered = it.history.iter().rev().take_while(|committed| committed.at_ms >= since_ms);
        !recorded(before, source)
            && !recorded(it.image(), cluster)
            && !answered.into_iter().any(|committed| recorded(&committed.image, cluster))
    }

    fn check_release(&mut self, cluster: usize, before: &MetadataImage, partition: usize, offset: i64) {
        let name = cluster_name(cluster);
        let Some(topic) = before.topic_by_id(topic_id()) else { return };
        let Some(of_partition) = topic.partitions.get(partition) else { return };
        let facts = &of_partition.mirror;
        if topic.mirror.as_ref().is_none_or(|mirror| !mirror.removed) {
            return self.violate("rules.md#release: released only when the suffix stands", || name);
        }
        if facts.preparing_cut.is_none() {
            if offset >= 0 {
                self.violate("rules.md#stopping-cut: without its cut nothing is recorded", || {
                    format!("{name}/{partition} records {offset}")
                });
            }
            return;
        }
        let truth = self.truth(cluster, partition);
        let end = truth.end();
        if end != offset {
            self.violate("I-M5: a copy is released where all in-sync replicas end", || {
                format!("{name}/{partition} is released at {offset}, committed is up to {end}")
            });
        }
    }

    /// I-R1, I-R2, I-R4 on the controllers' newest image.
    pub fn check_registration(
        &mut self,
        cluster: usize,
        image: &MetadataImage,
        partition: usize,
        whole: bool,
    ) {
        let name = cluster_name(cluster);
        let Some(of_partition) = image.partition(partition_id(partition)) else { return };
        let r = &of_partition.registration;
        let floor = &mut self.clusters[cluster].truths[partition].highest_epoch;
        if r.leader_epoch.0 < floor.0 {
            let highest = floor.0;
            return self.violate("rules.md#source-identity: leader epochs never fall", || {
                format!("{name}/{partition}: {} after {highest}", r.leader_epoch)
            });
        }
        floor.0 = r.leader_epoch.0;
        let active = |id: &BrokerId| image.brokers.get(id).is_some_and(|broker| !broker.fenced);
        let minimum = self.profile.min_insync_replicas.min(r.replicas.len());
        let wrong = if r.leader.is_some_and(|leader| !r.isr.contains(&leader)) {
            Some("the leader is not in the ISR")
        } else if r.isr.iter().any(|id| !active(id)) {
            Some("a fenced broker is in the ISR")
        } else if r.isr.iter().chain(&r.elr).any(|id| !r.replicas.contains(id)) {
            Some("ISR and ELR are no replicas")
        } else if r.isr.iter().any(|id| r.elr.contains(id)) {
            Some("ISR and ELR overlap")
        } else if r.isr.len() >= minimum && !r.elr.is_empty() {
            Some("an ELR beside a large enough ISR")
        } else {
            None
        };
        if let Some(wrong) = wrong {
            return self.violate("I-R2", || format!("{name}/{partition}: {wrong}: {r:?}"));
        }
        if r.leader_recovery_state == LeaderRecoveryState::Recovering {
            return;
        }
        for id in r.isr.iter().chain(&r.elr) {
            let node = Node { cluster, broker: (id.0 - 1) as usize };
            if self.broker(node).lost_power {
                continue;
            }
            let truth = self.truth(cluster, partition);
            if let Some(batch) = truth.missing_in(self.disk_log(node, partition), whole) {
                return self.violate("I-R1: every member of ISR and ELR has all that was committed", || {
                    format!("{node}/{partition} lacks {batch:?}: {r:?}")
                });
            }
        }
    }
}
