//! The invariants. The oracle knows what no cluster knows: all logs, and what each client was shown.

use std::collections::{BTreeMap, BTreeSet};

use broker_replica::state::{Hold, HoldStage};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::synchronous::{SyncHold, SyncMode};
use kagami_mirror::synchronous::claim::failover_claim;
use kagami_mirror::synchronous::copies;

use super::Situation;
use super::control::hold_at;
use super::log::Record;
use super::outcome::Broken;
use super::producers::PRODUCERS;
use super::switchover::Switchover;
use super::world::{BERLIN, MIRROR, Node, PARIS, SITES, TOPICS, World, other, partitions};

const COPY_HAS_ALL: &str =
    "under a proof whose hold is not lifted, the copy's ISR has all that the source has shown";
const CLAIM_IS_TRUE: &str = "a failover says that nothing is lost only if that is so";
const ONLY_A_PERSON_LIFTS: &str = "only a person frees a strict hold";
const LIFT_STAYS: &str = "only a copy that has learned of a forced lift, and still copies, ends it";
const LOGS_AGREE: &str = "a copy diverges only from a source that has lost records";
const SWITCHOVER_KEEPS_RECORDS: &str = "a switchover loses no record, and the old source needs no cut";
const HEALS: &str = "when the faults end, writes go on and the proof returns";

/// The invariants of transactions cost more, and are checked once in so many steps.
const STEPS_BETWEEN_OUTCOMES: u64 = 16;

#[derive(Default)]
pub struct Memory {
    sites: [SiteMemory; 2],
    /// Records with a higher value were written after the last fault.
    pub healed_above: u64,
    pub has_diverged: bool,
    /// The site to which a switchover has moved the writes, until the next change of sides.
    switched_to: Option<usize>,
}

#[derive(Default)]
struct SiteMemory {
    /// The last record of each line of records that a leader here has acknowledged or shown, with its offset.
    shown: BTreeMap<TopicIdPartition, Vec<(usize, Record)>>,
    /// An unclean election or a failback may have taken the records of lower epochs.
    lost_below: BTreeMap<TopicIdPartition, LeaderEpoch>,
    /// The same for unclean elections alone.
    unclean_below: BTreeMap<TopicIdPartition, LeaderEpoch>,
    unclean_at: u64,
    failed_over_at: Option<u64>,
    /// The newest hold that a person has freed. A copy that is cut off does not learn of that.
    freed: Option<i64>,
    /// The newest hold that has come to stand again after a gap, of which no metadata tells.
    has_gap: Option<i64>,
    forced_at: Option<u64>,
    /// The rest is of the site as a copy.
    proofs: BTreeMap<TopicId, Proof>,
    requests: BTreeMap<i64, MadeRequest>,
}

struct Proof {
    request_id: i64,
    association: Association,
    /// Of the source, when the proof was stored.
    lost_below: BTreeMap<TopicIdPartition, LeaderEpoch>,
    partitions: usize,
}

struct MadeRequest {
    at: u64,
    copies: BTreeSet<TopicId>,
}

fn waits(hold: &SyncHold) -> bool {
    hold.lift.is_none() && !hold.topics.is_empty()
}

impl World {
    pub fn has_lost(&self, site: usize, id: TopicIdPartition) -> bool {
        self.memory.sites[site].lost_below.contains_key(&id)
    }

    pub fn may_be_lost(&self, site: usize, id: TopicIdPartition, epoch: LeaderEpoch) -> bool {
        self.memory.sites[site].unclean_below.get(&id) > Some(&epoch)
    }

    /// The copy has had an unclean election since an offset was written, or since its failover began.
    pub fn may_have_lost_results(&self, copy: usize, written_at: u64) -> bool {
        let memory = &self.memory.sites[copy];
        let is_failed_over =
            self.committed(copy).topic_by_id(TOPICS[0].1).is_some_and(|it| it.is_failover_accepted());
        memory.unclean_at
            > memory.failed_over_at.filter(|_| is_failed_over).map_or(written_at, |at| at.min(written_at))
    }

    pub fn is_proven(&self, copy: usize, id: TopicIdPartition) -> bool {
        self.memory.sites[copy].proofs.contains_key(&id.topic_id)
    }

    /// Clients have been shown the first `count` records of this leader.
    pub fn note_shown(&mut self, node: Node, id: TopicIdPartition, count: usize) {
        let Some(replica) = self.sites[node.site].brokers[node.broker.0 as usize].replicas.get(&id) else {
            return;
        };
        let log = &replica.log[..count];
        let Some(&last) = log.last().filter(|last| last.site == node.site) else { return };
        let shown = self.memory.sites[node.site].shown.entry(id).or_default();
        shown.retain(|(offset, record)| log.get(*offset) != Some(record));
        shown.push((count - 1, last));
        let proof = self.memory.sites[other(node.site)].proofs.get(&id.topic_id);
        if let Some(partitions) = proof.map(|proof| proof.partitions) {
            self.reached(Situation::ShownUnderProof, true);
            self.reached(Situation::ShownInNewPartition, id.partition as usize >= partitions);
        }
    }

    pub fn note_loss(&mut self, site: usize, id: TopicIdPartition) {
        if let Some(partition) = self.committed(site).partition(id) {
            self.memory.sites[site].lost_below.insert(id, partition.registration.leader_epoch);
        }
    }

    pub fn note_unclean_election(&mut self, site: usize, id: TopicIdPartition) {
        self.note_loss(site, id);
        self.excuse_switchover();
        let now = self.number();
        let memory = &mut self.memory.sites[site];
        memory.unclean_below.extend(memory.lost_below.get(&id).map(|epoch| (id, *epoch)));
        memory.unclean_at = now;
    }

    pub fn note_freed(&mut self, site: usize) {
        let id = hold_at(&self.committed(site)).map(|hold| hold.id);
        let memory = &mut self.memory.sites[site];
        memory.freed = memory.freed.max(id);
    }

    pub fn note_forced_lift(&mut self, site: usize) {
        self.note_freed(site);
        self.memory.sites[site].forced_at = Some(self.number());
    }

    /// A source that has become a copy takes the writes again.
    pub fn note_failover(&mut self, site: usize) {
        self.note_freed(site);
        self.excuse_all(site);
        self.memory.sites[site].failed_over_at = Some(self.number());
        let image = self.committed(site);
        let request = image.synchronous.requests.get(MIRROR).filter(|request| !request.topics.is_empty());
        let is_joining = request.is_some() && self.memory.sites[site].proofs.is_empty();
        self.reached(Situation::FailoverWhileJoining, is_joining);
    }

    pub fn excuse_switchover(&mut self) {
        if let Some(switchover) = &mut self.switchover {
            switchover.may_lose = true;
        }
    }

    pub fn note_switchover(&mut self, drains_under_proof: bool) {
        let earlier = self.memory.switched_to.replace(other(self.plan.copy));
        self.reached(Situation::SwitchoverGoesBack, earlier == Some(self.plan.copy));
        self.reached(Situation::SwitchoverDrainsUnderProof, drains_under_proof);
    }

    pub fn note_lost_source(&mut self, copy: usize) {
        let is_switched = self.memory.switched_to.take() == Some(other(copy));
        self.reached(
            Situation::SwitchedSourceIsLostUnderProof,
            is_switched && self.claims(copy, TOPICS[0].1),
        );
    }

    pub fn note_failback(&mut self, site: usize) {
        let is_waiting = partitions(&self.committed(site)).into_iter().any(|id| {
            let state = self.leader(site, id).map(|leader| &leader.state);
            self.is_proven(other(site), id)
                && state.is_some_and(|it| it.high_watermark() < it.replicated_mark())
        });
        self.reached(Situation::FailbackWithWaitingRecords, is_waiting);
    }

    pub fn note_restore(&mut self, site: usize, place: usize) {
        self.note_freed(site);
        let history = &self.sites[site].history;
        let restored = hold_at(&history[place]);
        let is_forgetful = history[place..].iter().any(|later| hold_at(later) != restored);
        let (id, memory) = (restored.map(|hold| hold.id), &mut self.memory.sites[site]);
        if is_forgetful {
            (memory.has_gap, memory.forced_at) = (memory.has_gap.max(id), None);
            self.excuse_all(site);
        }
        let is_proven = !self.memory.sites[other(site)].proofs.is_empty();
        self.reached(Situation::SourceForgetsHold, is_forgetful && is_proven);
    }

    pub fn note_divergence(&mut self, node: Node, id: TopicIdPartition, source_epoch: LeaderEpoch) {
        let source = other(node.site);
        if self.leader(source, id).is_none_or(|leader| leader.state.leader_epoch() != source_epoch) {
            return;
        }
        self.reached(Situation::CopyDiverges, true);
        self.memory.has_diverged = true;
        if !self.has_lost(source, id) {
            self.violate(LOGS_AGREE, format!("{node:?} has other records than its source in {id}"));
        }
    }

    pub fn note_commit(&mut self, site: usize, before: &MetadataImage) {
        let after = self.committed(site);
        if let Some(request) = after.synchronous.requests.get(MIRROR) {
            let (at, copies) =
                (self.number(), copies(&after, &request.topics).map(|topic| topic.id).collect());
            self.memory.sites[site].requests.entry(request.id).or_insert(MadeRequest { at, copies });
        }
        self.note_proofs(site, &after);
        // A restore skips offsets.
        if let (Some(old), Some(new)) = (hold_at(before), hold_at(&after))
            && after.offset == before.offset.next()
        {
            self.check_hold(site, old, new);
        }
    }

    fn note_proofs(&mut self, site: usize, image: &MetadataImage) {
        let Some(in_sync) = image.synchronous.in_sync.get(MIRROR) else {
            return self.memory.sites[site].proofs.clear();
        };
        let source = self.committed(other(site));
        self.memory.sites[site].proofs.retain(|id, proof| in_sync.topics.get(id) == Some(&proof.association));
        let had_proof = !self.memory.sites[site].proofs.is_empty();
        for (id, association) in &in_sync.topics {
            let Some(topic) = image.topic_by_id(*id) else { continue };
            let old = self.memory.sites[site].proofs.get(id).map(|proof| proof.request_id);
            // A topic that was failed over gets no newer proof.
            if old.is_some_and(|old| old == in_sync.request_id || topic.is_failover_accepted()) {
                continue;
            }
            let proof = Proof {
                request_id: in_sync.request_id,
                association: *association,
                lost_below: self.memory.sites[other(site)].lost_below.clone(),
                partitions: source.topic_by_id(*id).map_or(0, |topic| topic.partitions.len()),
            };
            self.memory.sites[site].proofs.insert(*id, proof);
            let was_released = topic.partitions.iter().any(|partition| !partition.mirror.history.is_empty());
            self.reached(Situation::TopicJoinsProof, had_proof && old.is_none());
            self.reached(Situation::UndoIsProven, site == BERLIN && was_released);
            self.reached(Situation::MirrorBackIsProven, site == PARIS);
        }
    }

    fn check_hold(&mut self, site: usize, old: &SyncHold, new: &SyncHold) {
        let is_timed_out = new.lift.is_some_and(|lift| !lift.is_forced);
        if waits(old)
            && old.mode == SyncMode::Strict
            && (is_timed_out || (new.id < old.id && new.mode != old.mode))
        {
            self.violate(ONLY_A_PERSON_LIFTS, format!("{old:?} has become {new:?}"));
        }
        let Some(lift) = old.lift.filter(|_| waits(new)) else { return };
        let Some(made) = self.memory.sites[other(site)].requests.get(&new.id) else { return };
        let is_late = self.memory.sites[site].forced_at.is_some_and(|forced_at| made.at < forced_at);
        if is_late || !new.topics.keys().all(|id| made.copies.contains(id)) {
            self.violate(LIFT_STAYS, format!("{old:?} has become {new:?}"));
        }
        self.reached(Situation::ForcedLiftEnds, lift.is_forced);
        self.reached(Situation::DeletedHoldReturns, lift.is_forced && old.topics.is_empty());
    }

    pub fn check(&mut self) {
        for copy in [PARIS, BERLIN] {
            for (_, id) in TOPICS {
                if let Some((rule, detail)) = self.broken_promise(copy, id) {
                    self.violate(rule, detail);
                }
            }
            if self.steps.is_multiple_of(STEPS_BETWEEN_OUTCOMES) {
                self.check_transactions(copy);
            }
        }
    }

    fn broken_promise(&self, copy: usize, topic_id: TopicId) -> Option<(&'static str, String)> {
        let (proof, there) =
            (self.memory.sites[copy].proofs.get(&topic_id)?, &self.memory.sites[other(copy)]);
        let mut of_topic = there.shown.iter().filter(|(id, _)| id.topic_id == topic_id);
        of_topic.find_map(|(id, shown)| {
            let owed = |record: &Record| proof.lost_below.get(id).is_none_or(|epoch| record.epoch >= *epoch);
            let missing = shown
                .iter()
                .find(|(offset, record)| owed(record) && !self.isr_has(copy, *id, *offset, record))?;
            Some((
                self.promise(copy, *id)?,
                format!("{} lacks {missing:?} of {id} under request {}", SITES[copy], proof.request_id),
            ))
        })
    }

    /// The rule by which the copy must have all of this partition now.
    pub fn promise(&self, copy: usize, id: TopicIdPartition) -> Option<&'static str> {
        let (proof, there) =
            (self.memory.sites[copy].proofs.get(&id.topic_id)?, &self.memory.sites[other(copy)]);
        let hold = Hold::of(&self.committed(other(copy)), id);
        let is_held = hold.is_some_and(|hold| hold.stage != HoldStage::Lifted && hold.id >= proof.request_id);
        if is_held && there.has_gap < Some(proof.request_id) {
            Some(COPY_HAS_ALL)
        } else {
            (there.freed < Some(proof.request_id) && self.claims(copy, id.topic_id)).then_some(CLAIM_IS_TRUE)
        }
    }

    fn claims(&self, copy: usize, id: TopicId) -> bool {
        failover_claim(&self.committed(copy), MIRROR, |topic| topic.id == id)
            .is_some_and(|claim| claim.nothing_lost)
    }

    fn isr_has(&self, site: usize, id: TopicIdPartition, offset: usize, record: &Record) -> bool {
        self.committed(site).partition(id).is_some_and(|partition| {
            let mut logs = partition
                .registration
                .isr
                .iter()
                .map(|broker| self.replica(Node { site, broker: *broker }, id));
            logs.all(|replica| replica.is_some_and(|replica| replica.log.get(offset) == Some(record)))
        })
    }

    pub fn note_release(&mut self, site: usize, id: TopicIdPartition) {
        let has_records = self.memory.sites[other(site)].shown.contains_key(&id);
        self.reached(Situation::ReleasedWithNothingLost, has_records && self.claims(site, id.topic_id));
        let switchover = self.switchover.as_ref().filter(|_| site == self.plan.copy);
        if let Some(compared_at) = switchover.and_then(Switchover::promised_at)
            && let Err((rule, detail)) = self
                .check_switched_records(site, id)
                .and_then(|()| self.check_switched_transactions(site, id, compared_at))
        {
            self.violate(rule, detail);
        }
    }

    /// It rests on no proof, so it holds in each mode.
    fn check_switched_records(&self, copy: usize, id: TopicIdPartition) -> Broken {
        let there = &self.memory.sites[other(copy)];
        let owed = |record: &Record| there.lost_below.get(&id).is_none_or(|epoch| record.epoch >= *epoch);
        let shown = there.shown.get(&id).into_iter().flatten().copied().filter(|(_, record)| owed(record));
        let last = self.leader(other(copy), id).and_then(|it| it.log.iter().copied().enumerate().next_back());
        match shown.chain(last).find(|(offset, record)| !self.isr_has(copy, id, *offset, record)) {
            Some(missing) => {
                Err((SWITCHOVER_KEEPS_RECORDS, format!("{} lacks {missing:?} of {id}", SITES[copy])))
            }
            None => Ok(()),
        }
    }

    pub fn is_healed(&self) -> bool {
        let copy = self.plan.copy;
        let (image, source) = (self.committed(copy), self.committed(other(copy)));
        let is_agreed = image.synchronous.requests.get(MIRROR).is_none_or(|request| {
            let in_sync = image.synchronous.in_sync.get(MIRROR).filter(|it| it.request_id == request.id);
            let mut copied = copies(&image, &request.topics);
            request.is_accepted
                && copied.all(|topic| {
                    in_sync.is_some_and(|it| it.topics.contains_key(&topic.id))
                        && hold_at(&source).is_some_and(|hold| hold.id == request.id && waits(hold))
                })
        });
        let has_new_record = |id: TopicIdPartition| {
            let shown = self.memory.sites[other(copy)].shown.get(&id);
            let newest = self.leader(other(copy), id).and_then(|leader| leader.log.iter().rev().nth(5));
            newest.is_some_and(|newest| {
                newest.value > self.memory.healed_above
                    && shown.into_iter().flatten().any(|(_, record)| record.value >= newest.value)
            })
        };
        let has_new_commit = |index: usize| {
            let newest = self.transactions.iter().rev().take_while(|it| it.number > self.memory.healed_above);
            newest
                .filter(|it| it.is_acknowledged)
                .any(|it| it.producer as usize == other(copy) * PRODUCERS + index)
        };
        is_agreed
            && self.switchover.is_none()
            && (0..self.plan.producers).all(has_new_commit)
            && image.topic_by_id(TOPICS[0].1).is_some_and(|topic| topic.is_copy_in(MIRROR))
            && partitions(&source).into_iter().all(has_new_record)
    }

    pub fn never_heals(&mut self) {
        let [paris, berlin] = [PARIS, BERLIN].map(|site| self.committed(site).synchronous.clone());
        self.violate(
            HEALS,
            format!("the copy is {}; paris has {paris:?}, berlin {berlin:?}", SITES[self.plan.copy]),
        );
    }
}
