//! Replicas that missed an unclean election, or whose last batch was refused, compare their logs as the product's
//! `fetcher::comparing` and `replica::comparing` do it.

use std::convert::Infallible;

use broker_log::{BatchMark, LogRange};
use broker_replica::comparison::{Comparison, LeaderBatches};
use broker_replica::state::ReplicaEvent;
use common::ids::*;
use common::metadata::record::CutKind;

use super::event::{BatchesAnswer, BatchesQuestion, Event, Node, Timer};
use super::follower::{FETCH_TIMEOUT_MS, PAUSE_MS};
use super::log::{Batch, ModelLog};
use super::mutation::Mutation;
use super::network::Path;
use super::world::{World, partition_id};

/// Batches in an answer.
const MOST: usize = 3;

pub fn range_of(log: &ModelLog) -> LogRange {
    LogRange { log_start: Offset(log.start), log_end: Offset(log.end()), compacted_end: Offset(0) }
}

pub fn marks_of(log: &ModelLog, from: Offset) -> Vec<BatchMark> {
    let mark = |batch: &Batch| BatchMark {
        base_offset: Offset(batch.base),
        last_offset: Offset(batch.next() - 1),
        leader_epoch: LeaderEpoch(batch.epoch),
        // What a client sent has one value, however often it sent it.
        crc: batch.value as u32,
        origin: None,
    };
    log.batches.iter().skip(log.index_of(from.0)).take(MOST).map(mark).collect()
}

impl World {
    /// What is asked first, or next.
    pub fn ask_for_batches(&mut self, node: Node, partition: usize) {
        let number = self.number();
        let broker = self.broker_mut(node);
        let process = broker.process;
        let (Some(replica), Some(disk)) = (&mut broker.replicas[partition], &broker.disks[partition]) else {
            return;
        };
        let Some(following) = &mut replica.following else { return };
        following.number = number;
        let Some(leader) = following.leader else { return };
        let under = following.under;
        if replica.comparison.is_none() {
            replica.compared_end = None;
        }
        let comparison = replica.comparison.get_or_insert_with(|| Comparison::new(range_of(&disk.log)));
        let to = Node { cluster: node.cluster, broker: (leader.0 - 1) as usize };
        let from = comparison.question();
        let question = BatchesQuestion { asker: node, process, partition, number, under, from };
        if self.broker(to).up {
            let to_process = self.broker(to).process;
            self.send(Path::Brokers(node, to), Event::AskBatches { to, process: to_process, question });
        }
        self.after(FETCH_TIMEOUT_MS, Timer::FetchAgain { node, process, partition, number });
    }

    pub fn batches_asked(&mut self, node: Node, question: BatchesQuestion) {
        let BatchesQuestion { asker, process, partition, number, under, from } = question;
        let broker = self.broker(node);
        let leads = broker.replicas[partition]
            .as_ref()
            .is_some_and(|replica| !replica.offline && replica.state.check_leader(Some(under)).is_ok());
        let log = broker.disks[partition].as_ref().map(|disk| &disk.log).filter(|_| leads);
        let batches = log.map(|log| LeaderBatches { from, range: range_of(log), marks: marks_of(log, from) });
        let answer = BatchesAnswer { partition, number, under, batches };
        let answer = Box::new(answer);
        self.send(Path::Brokers(node, asker), Event::BatchesTold { to: asker, process, answer });
    }

    pub fn batches_told(&mut self, node: Node, answer: BatchesAnswer) {
        let BatchesAnswer { partition, number, under, batches } = answer;
        if !self.is_follower(node, partition, under) {
            return;
        }
        let synced = !self.is(Mutation::CutNotedBeforeDurable);
        let at_most = self.forged_cut(node, partition);
        let broker = self.broker_mut(node);
        let process = broker.process;
        let (Some(replica), Some(disk)) = (&mut broker.replicas[partition], &mut broker.disks[partition])
        else {
            return;
        };
        let current = replica.following.is_some_and(|following| following.number == number);
        let (loss, Some(comparison)) = (replica.compares_for, &mut replica.comparison) else { return };
        if !current {
            return;
        }
        let Some(batches) = batches else {
            replica.comparison = None;
            return self.after(PAUSE_MS, Timer::FetchAgain { node, process, partition, number });
        };
        let own = range_of(&disk.log);
        let leader_end =
            batches.range.log_end.min(*replica.compared_end.get_or_insert(batches.range.log_end));
        let Ok::<_, Infallible>(found) =
            comparison.answered(own, &batches, |from| Ok(marks_of(&disk.log, from)));
        let Some(end) = found else { return self.ask_for_batches(node, partition) };
        let end = end.min(at_most);
        let leader = replica.following.and_then(|following| following.leader);
        // Behind the end that the leader has told, it may have copied the same again meanwhile.
        let told = |batch: &Batch| batch.base < leader_end.0;
        let removed = disk.log.batches.get(disk.log.index_of(end.0)).copied().filter(told);
        replica.comparison = None;
        replica.compares_for = None;
        let cuts = end.0 < disk.log.end();
        disk.log.truncate_to(end.0);
        if synced && loss.is_some() {
            disk.log.sync();
        }
        disk.high_watermark = disk.high_watermark.min(disk.log.end());
        disk.applied_cut = disk.applied_cut.max(loss);
        let log_end_offset = Offset(disk.log.end());
        self.trace(|| format!("{node}/{partition} agrees with its leader up to {end}, cuts {cuts}"));
        if cuts {
            self.replica_event(node, partition, ReplicaEvent::Truncated { log_end_offset });
        }
        if let (Some(leader), Some(removed)) = (leader, removed) {
            self.check_removed(node, partition, leader, removed);
        }
        self.touched(node, partition);
        self.send_fetch(node, partition);
    }

    /// No replica deletes a record before it has seen what replaces it.
    fn check_removed(&mut self, node: Node, partition: usize, leader: BrokerId, removed: Batch) {
        let leader = Node { cluster: node.cluster, broker: (leader.0 - 1) as usize };
        let held = self.disk_log(leader, partition);
        if held.is_some_and(|log| log.batches.get(log.index_of(removed.base)) == Some(&removed)) {
            self.violate(
                "rules.md#cut-is-a-record: a replica cuts only what its leader does not have",
                || format!("{node}/{partition} cuts {removed:?}, which {leader} has too"),
            );
        }
    }

    fn forged_cut(&self, node: Node, partition: usize) -> Offset {
        let image = self.broker(node).applied.as_ref().filter(|_| self.is(Mutation::LossCutsAtHighWatermark));
        let cuts = image.and_then(|image| image.partition(partition_id(partition)));
        let loss = cuts.and_then(|found| found.mirror.cuts.iter().find(|cut| cut.kind == CutKind::Loss));
        loss.map_or(Offset(i64::MAX), |loss| loss.offset)
    }
}
