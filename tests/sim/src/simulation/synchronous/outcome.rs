//! The invariants of transactions. A run has few failovers. So until one has come, the oracle judges what a failover
//! would leave now, with the real plan and the shortest log of each ISR.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::*;
use common::metadata::MetadataImage;
use kagami_mirror::synchronous::settling::{Plan, to_settle};
use protocol::mirror::commits::TransactionRange;

use super::Situation;
use super::groups::{Entry, GROUPS, INPUT};
use super::journal::{commits, told};
use super::log::{Kind, Record, shared};
use super::producers::{Transaction, is_writable};
use super::world::{MIRROR, Node, TOPICS, World, other, partitions};

const IS_WHOLE: &str = "under a proof, a failover leaves each transaction whole or absent";
const ACKNOWLEDGED_STAYS: &str = "under a proof, a failover keeps each commit that has succeeded";
const OFFSETS_FOLLOW: &str = "under a proof, a transaction that a failover keeps has its group offsets";
const RESET_STAYS: &str = "a failover keeps a newer offset that a round has copied";
const ONLY_DECIDED: &str = "the copy commits nothing that the source has not decided";
const NO_INPUT_IS_SKIPPED: &str = "no group skips input whose results in synchronous topics are missing";
const SWITCHOVER_KEEPS_COMMITS: &str = "a switchover keeps each decided commit whole, and nothing else";
const SWITCHOVER_KEEPS_OFFSETS: &str =
    "after a switchover each group has the offset that it had at the source";

pub type Broken = Result<(), (&'static str, String)>;
type Logs<'a> = BTreeMap<TopicIdPartition, &'a [Record]>;

/// What readers and groups find at the copy.
struct Outcome {
    /// The values of the records that are committed, in order.
    committed: Vec<u64>,
    offsets: BTreeMap<&'static str, Entry>,
}

impl Outcome {
    fn new(
        logs: &Logs<'_>,
        commits: &BTreeMap<TopicIdPartition, Vec<TransactionRange>>,
        offsets: BTreeMap<&'static str, Entry>,
    ) -> Outcome {
        let mut committed = Vec::new();
        for (id, log) in logs {
            let mut ends: BTreeMap<i64, bool> = BTreeMap::new();
            for (offset, record) in log.iter().enumerate().rev() {
                match record.kind {
                    Kind::Plain => {}
                    Kind::Marker { producer, commits, .. } => drop(ends.insert(producer, commits)),
                    Kind::Transactional { producer, .. } => {
                        let is_last = |it: &TransactionRange| {
                            (it.producer_id, it.last_offset) == (producer, offset as i64)
                        };
                        let is_listed = || commits.get(id).is_some_and(|commits| commits.iter().any(is_last));
                        committed
                            .extend(ends.entry(producer).or_insert_with(is_listed).then_some(record.value));
                    }
                }
            }
        }
        committed.sort_unstable();
        Outcome { committed, offsets }
    }

    /// Of its records in these topics, how many are committed, and how many are not.
    fn count(
        &self,
        transaction: &Transaction,
        is_meant: impl Fn(TopicIdPartition) -> bool,
    ) -> (usize, usize) {
        let meant = transaction.records.iter().filter(|(id, ..)| is_meant(*id));
        meant.fold((0, 0), |(kept, lost), (_, _, record)| match self.committed.binary_search(&record.value) {
            Ok(_) => (kept + 1, lost),
            Err(_) => (kept, lost + 1),
        })
    }
}

impl World {
    pub fn excuse_all(&mut self, site: usize) {
        self.transactions.iter_mut().filter(|it| it.site == site).for_each(|it| it.is_excused = true);
    }

    pub fn excuse_unfinished(&mut self, site: usize) {
        for status in self.sites[site].shards.unfinished() {
            self.transactions[status.transaction].is_excused = true;
        }
    }

    /// An unclean election has deposed this leader, so the source itself may tear the transaction.
    pub fn excuse_if_forked(&mut self, leader: Node, id: TopicIdPartition, place: usize) {
        let epoch = self.replica(leader, id).map(|replica| replica.state.leader_epoch());
        self.transactions[place].is_excused |= epoch.is_some_and(|it| self.may_be_lost(leader.site, id, it));
    }

    /// Those of the source, without what the source has lost itself.
    fn judged(&self, copy: usize) -> Vec<&Transaction> {
        let is_judged = |it: &&Transaction| {
            let mut records = it.records.iter();
            it.site != copy
                && !it.is_excused
                && !records.any(|(id, _, of)| self.may_be_lost(it.site, *id, of.epoch))
        };
        self.transactions.iter().filter(is_judged).collect()
    }

    /// At the release of a partition. The markers of the source have ended each transaction, so no settlement counts.
    pub fn check_switched_transactions(&self, copy: usize, id: TopicIdPartition, compared_at: u64) -> Broken {
        let logs = Logs::from_iter(self.leader(copy, id).map(|leader| (id, &leader.log[..])));
        let outcome = Outcome::new(&logs, &BTreeMap::new(), BTreeMap::new());
        for transaction in self.judged(copy) {
            let (kept, lost) = outcome.count(transaction, |of| logs.contains_key(&of));
            let wrong = if transaction.is_decided { lost } else { kept };
            if wrong > 0 {
                return Err((SWITCHOVER_KEEPS_COMMITS, format!("{transaction:?} in {id}")));
            }
        }
        let [here, there] = [copy, other(copy)].map(|site| self.sites[site].shards.groups.newest());
        for group in GROUPS.into_iter().filter(|_| id == INPUT) {
            let mut pending = there.pending.values().filter(|(of, _)| *of == group).map(|(_, entry)| entry);
            let is_of = |entry: &Entry, it: &Transaction| it.number as i64 == entry.offset && it.site != copy;
            let decided =
                pending.find(|entry| self.transactions.iter().any(|it| is_of(entry, it) && it.is_decided));
            // The fence does not stop a plain commit.
            let owed = decided.or(there.offsets.get(group)).filter(|entry| entry.written_at < compared_at);
            let (Some(owed), own) = (owed, here.offsets.get(group)) else { continue };
            // The journal can have an offset that the source has lost.
            let is_excused =
                |entry: &Entry| self.transactions.iter().any(|it| is_of(entry, it) && it.is_excused);
            if !is_excused(owed) && own.is_none_or(|own| own.offset != owed.offset && !is_excused(own)) {
                return Err((SWITCHOVER_KEEPS_OFFSETS, format!("{group} has {own:?}, and had {owed:?}")));
            }
        }
        Ok(())
    }

    pub fn check_transactions(&mut self, copy: usize) {
        match self.judge(copy) {
            Some(Err((rule, detail))) => self.violate(rule, detail),
            Some(Ok(keeps_newer)) => self.reached(Situation::ResetOutlivesJournal, keeps_newer),
            None => {}
        }
    }

    /// `None`: there is nothing to judge now. `true`: an offset here is newer than that of the journal.
    fn judge(&self, copy: usize) -> Option<Result<bool, (&'static str, String)>> {
        let image = self.committed(copy);
        let association = image.topic_by_id(INPUT.topic_id)?.mirror.as_ref()?.association;
        let (mut logs, mut answers, judged) = (Logs::new(), Vec::new(), self.judged(copy));
        judged.first()?;
        for id in partitions(&image) {
            let partition = image.partition(id).filter(|partition| partition.mirror.preparing_cut.is_some());
            let Some(registration) = partition.map(|partition| &partition.registration) else { continue };
            let mut log = &self.leader(copy, id)?.log[..];
            for broker in &registration.isr {
                log = &log[..shared(log, &self.replica(Node { site: copy, broker: *broker }, id)?.log)];
            }
            logs.insert(id, log);
            answers.push(told(id, registration.leader_epoch, log, Offset::ZERO));
        }
        let shards = &self.sites[copy].shards;
        let plan = self.planned(&image, &to_settle(&image, MIRROR), shards.journal.newest(), &answers)?;
        let (present, mut keeps_newer) = (&shards.groups.newest().offsets, false);
        let mut offsets = present.clone();
        for group in GROUPS {
            for (_, offset) in plan.offsets.get(group).into_iter().flatten() {
                let own = present.get(group);
                let is_newer = own.and_then(|own| own.source_stamp(association)) > Some(offset.stamp);
                keeps_newer |= is_newer && own.is_some_and(|own| own.offset < offset.offset);
                if self.replaces(own, offset) && is_newer {
                    return Some(Err((RESET_STAYS, format!("{offset:?} replaces {own:?}"))));
                } else if !is_newer {
                    let copied = Some((offset.association, offset.stamp));
                    offsets.insert(
                        group,
                        Entry { offset: offset.offset, stamp: offset.stamp, copied, written_at: u64::MAX },
                    );
                }
            }
        }
        let settled = Outcome::new(&logs, &commits(&image, &plan), offsets);
        let skipped = Outcome::new(&logs, &commits(&image, &Plan::default()), present.clone());
        let broken = self
            .check_promise(copy, &image, association, &judged, &settled)
            .and_then(|()| self.check_always(copy, association, &judged, &settled))
            .and_then(|()| self.check_always(copy, association, &judged, &skipped));
        Some(broken.map(|()| keeps_newer))
    }

    fn check_promise(
        &self,
        copy: usize,
        image: &MetadataImage,
        association: Association,
        judged: &[&Transaction],
        outcome: &Outcome,
    ) -> Broken {
        let is_skipped = |id: TopicId| {
            image.topic_by_id(id).and_then(|topic| image.decided(topic)).is_some_and(|it| !it.is_complete)
        };
        let ids = TOPICS.iter().map(|(_, id)| *id);
        let promised =
            BTreeSet::from_iter(ids.filter(|id| {
                !is_skipped(*id) && self.promise(copy, TopicIdPartition::new(*id, 0)).is_some()
            }));
        let is_promised = |id: TopicIdPartition| promised.contains(&id.topic_id);
        for transaction in judged {
            let (kept, lost) = outcome.count(transaction, is_promised);
            if lost > 0 && (kept > 0 || transaction.is_acknowledged) {
                return Err((
                    if kept > 0 { IS_WHOLE } else { ACKNOWLEDGED_STAYS },
                    format!("{transaction:?}"),
                ));
            }
            let is_pure = is_promised(INPUT) && transaction.partitions.iter().all(|id| is_promised(*id));
            let Some(group) = transaction.group.filter(|_| kept > 0 && is_pure) else { continue };
            let entry = outcome.offsets.get(group);
            let goes_on_here = is_writable(image, INPUT) && entry.is_some_and(|entry| entry.copied.is_none());
            if !goes_on_here && entry.and_then(|entry| entry.source_stamp(association)) < transaction.stamp {
                return Err((OFFSETS_FOLLOW, format!("{transaction:?} has {entry:?}")));
            }
        }
        Ok(())
    }

    fn check_always(
        &self,
        copy: usize,
        association: Association,
        judged: &[&Transaction],
        outcome: &Outcome,
    ) -> Broken {
        if let Some(undecided) = judged.iter().find(|it| !it.is_decided && outcome.count(it, |_| true).0 > 0)
        {
            return Err((ONLY_DECIDED, format!("{undecided:?}")));
        }
        for (group, entry) in &outcome.offsets {
            let is_last = |it: &&Transaction| it.number as i64 == entry.offset && it.site == other(copy);
            let Some(last) = self.transactions.iter().find(is_last) else { continue };
            if entry.source_stamp(association).is_none() || self.may_have_lost_results(copy, entry.written_at)
            {
                continue;
            }
            let is_synchronous = |id: TopicIdPartition| {
                self.is_proven(copy, id) || last.held.as_ref().is_some_and(|held| held.contains(&id.topic_id))
            };
            let mut passed = judged
                .iter()
                .filter(|it| it.is_decided && it.group == Some(group) && it.number <= last.number);
            if let Some(missing) = passed.find(|it| outcome.count(it, is_synchronous).1 > 0) {
                return Err((NO_INPUT_IS_SKIPPED, format!("{entry:?} is past {missing:?}")));
            }
        }
        Ok(())
    }
}
