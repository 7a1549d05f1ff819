//! The controllers around the real `control::mirror::synchronous`, and the mirror's coordinator around its real step.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::config::mirror::synchronous::KEYS;
use common::ids::*;
use common::metadata::record::*;
use common::metadata::synchronous::{InSync, Lift, SyncHold, SyncMode};
use common::metadata::{MetadataDelta, MetadataImage};
use controller::control::activation::raise_epochs;
use controller::control::mirror::history::Asker;
use controller::control::mirror::synchronous::{alter_hold, follow, lift_after_timeout, report};
use controller::control::mirror::topics::release::{ReleaseRequest, release};
use kagami_mirror::synchronous::report::SyncReport;
use kagami_mirror::synchronous::step::{Next, Seen, Source};
use kagami_tests::client::text;
use protocol::mirror::synchronous::{DescribedHold, HoldAction, TopicProgress, WantedHold};
use protocol::mirror::{AlterSyncHoldRequest, AlterSyncHoldResponse};
use raft_log::recovery::TERMS_SKIPPED;

use super::log::end;
use super::shards::{Shard, TRANSACTION_SHARDS};
use super::world::{MIRROR, Message, Node, SITES, TOPICS, World, other};
use super::{Mutation, Situation};

/// A restored quorum goes on far above its old offsets (ADR 53).
const SKIPPED_OFFSETS: i64 = 1_000;

pub fn hold_at(image: &MetadataImage) -> Option<&Arc<SyncHold>> {
    image.synchronous.holds.values().next()
}

pub fn mirror_key(key: &str, value: Option<&str>) -> MetadataRecord {
    let resource = ConfigResource { resource_type: ConfigResourceType::Mirror, name: MIRROR.into() };
    MetadataRecord::Config { resource, key: key.to_owned(), value: value.map(str::to_owned) }
}

fn apply(image: &mut MetadataImage, records: Vec<MetadataRecord>) {
    let (offset, predecessor_term) = (image.offset.next(), image.term);
    let batch = MetadataBatch { term: Term(1), offset, predecessor_term, timestamp_ms: 0, records };
    image.apply(&batch, &mut MetadataDelta::default()).expect("the records fit the image");
}

fn ask(
    image: &MetadataImage,
    site: usize,
    action: HoldAction,
    hold: Option<WantedHold>,
) -> Option<(Vec<MetadataRecord>, AlterSyncHoldResponse)> {
    let request = AlterSyncHoldRequest {
        action,
        copy_cluster_id: text(SITES[other(site)]),
        mirror_name: text(MIRROR),
        hold,
        ..Default::default()
    };
    let decided = alter_hold(image, &request, &Asker::default(), 0, &|_, _| true).ok()?;
    Some((decided.records, decided.response))
}

fn with_hold(image: &MetadataImage, change: impl Fn(&mut SyncHold)) -> MetadataImage {
    let mut forged = image.clone();
    for (key, hold) in &image.synchronous.holds {
        let mut hold = SyncHold::clone(hold);
        change(&mut hold);
        forged.synchronous.holds.insert(key.clone(), Arc::new(hold));
    }
    forged
}

fn is_end_of_proof(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::InSync { in_sync: None, .. })
}

/// The mutation under which an unclean election in this topic leaves the proof.
fn keeps_proof(id: TopicId) -> Mutation {
    match Shard::ALL.into_iter().find(|shard| shard.id().topic_id == id) {
        Some(Shard::Journal) => Mutation::JournalLossKeepsProof,
        Some(Shard::Groups) => Mutation::OffsetLossKeepsProof,
        _ => Mutation::UncleanElectionKeepsProof,
    }
}

impl World {
    pub fn commit(&mut self, site: usize, records: Vec<MetadataRecord>) {
        self.commit_on(site, MetadataImage::clone(&self.committed(site)), records);
    }

    fn commit_on(&mut self, site: usize, mut image: MetadataImage, mut records: Vec<MetadataRecord>) {
        if records.is_empty() {
            return;
        }
        let mut following = follow(&image, &records, Default::default());
        match records[records.len() - 1] {
            MetadataRecord::PartitionChange { topic_id, .. } if self.is(keeps_proof(topic_id)) => {
                following.clear()
            }
            MetadataRecord::ForgetWriterChains { .. } if self.is(Mutation::RecoveryKeepsProof) => {
                following.retain(|record| !is_end_of_proof(record));
            }
            MetadataRecord::Config { ref resource, .. }
                if resource.resource_type == ConfigResourceType::Mirror
                    && self.is(Mutation::ModeChangeKeepsProof) =>
            {
                following.retain(|record| !is_end_of_proof(record));
            }
            _ => {}
        }
        records.extend(following);
        for record in &mut records {
            if let MetadataRecord::InSync { in_sync: Some(in_sync), .. } = record
                && self.is(Mutation::FallbackClaims)
            {
                *in_sync = Arc::new(InSync { mode: SyncMode::Strict, ..InSync::clone(in_sync) });
            }
        }
        self.trace(|| format!("{} commits {}: {records:?}", SITES[site], image.offset.next()));
        apply(&mut image, records);
        let before = self.committed(site);
        self.sites[site].shards.follow(&image);
        self.sites[site].history.push(Arc::new(image));
        self.note_commit(site, &before);
    }

    /// The quorum forgets what it has learned of synchronous mirroring since an earlier image. Registrations and cuts
    /// stay, as a restore takes them from the brokers' snapshots.
    pub fn restore(&mut self, site: usize, place: usize) {
        self.note_restore(site, place);
        let (backup, mut image) =
            (self.sites[site].history[place].clone(), MetadataImage::clone(&self.committed(site)));
        let keys = backup.config(ConfigResourceType::Mirror, MIRROR);
        let value = |key: &str| keys.and_then(|keys| keys.get(key)).map(String::as_str);
        apply(&mut image, KEYS.iter().map(|key| mirror_key(key, value(key))).collect());
        image.synchronous = backup.synchronous.clone();
        image.skip_offsets(SKIPPED_OFFSETS, image.term);
        let records = raise_epochs(&image, Term::ZERO, Term(TERMS_SKIPPED * Term::STEP));
        self.commit_on(site, image, records);
        // No connection outlasts a restore.
        self.messages.clear();
        for node in self.nodes(site) {
            self.restart(node);
        }
        for node in self.nodes(other(site)) {
            let replicas = self.broker_mut(node).replicas.values_mut();
            replicas
                .filter_map(|replica| replica.fetcher.as_mut())
                .for_each(|fetcher| fetcher.confirmer.lost());
        }
    }

    /// The committed image, if the controller hears this leader, and the leader knows the partition as it is.
    fn hears(&self, node: Node, id: TopicIdPartition) -> Option<Arc<MetadataImage>> {
        let (own, image) = (self.image(node), self.committed(node.site));
        let is_current = own.partition(id) == image.partition(id)
            && own.topic_by_id(id.topic_id)?.mirror == image.topic_by_id(id.topic_id)?.mirror;
        (is_current && !self.is_cut_off(node)).then_some(image)
    }

    pub fn propose_isr(&mut self, node: Node, id: TopicIdPartition, isr: Vec<BrokerId>) {
        let Some(image) = self.hears(node, id) else { return };
        let is_new =
            |broker: &BrokerId| image.partition(id).is_some_and(|it| !it.registration.isr.contains(broker));
        let newcomer = isr.iter().copied().find(is_new);
        self.change(node.site, id, PartitionChange { isr: Some(isr), ..Default::default() });
        if let Some(newcomer) = newcomer {
            self.elect_newcomer(node.site, id, newcomer);
        }
    }

    pub fn change(&mut self, site: usize, id: TopicIdPartition, change: PartitionChange) {
        let TopicIdPartition { topic_id, partition } = id;
        self.commit(site, vec![MetadataRecord::PartitionChange { topic_id, partition, change }]);
    }

    pub fn propose_cut(&mut self, node: Node, id: TopicIdPartition, kind: CutKind, offset: Offset) {
        let (Some(image), Some(replica)) = (self.hears(node, id), self.replica(node, id)) else { return };
        let of = image.topic_by_id(id.topic_id).and_then(|topic| topic.mirror.as_ref());
        let cut = MetadataRecord::Cut {
            topic_id: id.topic_id,
            partition: id.partition,
            kind,
            association: of.map(|of| of.association).filter(|_| kind != CutKind::Loss),
            offset,
            leader_epoch: replica.log.last().map_or(LeaderEpoch(0), |record| record.epoch.next()),
            broker_id: node.broker,
            directory: DirectoryId::ZERO,
            log_end: (kind == CutKind::Loss).then(|| end(&replica.log)),
        };
        self.commit(node.site, vec![cut]);
        if kind == CutKind::Preparing {
            self.note_loss(node.site, id);
        }
    }

    pub fn propose_release(&mut self, node: Node, id: TopicIdPartition) {
        let (Some(image), Some(replica)) = (self.hears(node, id), self.replica(node, id)) else { return };
        let Some(of) = image.topic_by_id(id.topic_id).and_then(|topic| topic.mirror.as_ref()) else { return };
        let is_cut = image.partition(id).is_some_and(|partition| partition.mirror.preparing_cut.is_some());
        let request = ReleaseRequest {
            id,
            leader_epoch: replica.state.leader_epoch(),
            association: of.association,
            offset: is_cut.then(|| end(&replica.log)),
            checked_cut_id: -1,
        };
        let mut image = MetadataImage::clone(&image);
        if self.is(Mutation::ReleasedBeforeSettling) {
            image.synchronous.requests.clear();
        }
        if let Ok(records) = release(&image, node.broker, &request) {
            self.commit(node.site, records);
            self.note_release(node.site, id);
        }
    }

    /// Now and then a second broker takes itself for the coordinator.
    pub fn coordinate(&mut self, node: Node) {
        if self.now_ms < self.plan.blind_until_ms
            || !self.random.chance(if node.broker.0 == 0 { 400 } else { 60 })
        {
            return;
        }
        let source = other(node.site);
        if let Some((_, answer)) = ask(&self.committed(source), source, HoldAction::Look, None) {
            let ended = |index: usize| {
                let brokers = self.sites[source].brokers.iter();
                brokers.filter_map(|broker| broker.finishers[index].older_commits_ended()).max()
            };
            let older_commits_ended =
                ended(0).filter(|id| (1..TRANSACTION_SHARDS).all(|index| ended(index) == Some(*id)));
            let (learned, hold) = (self.broker(node).learned, answer.hold);
            self.send(Message::Looked { to: node, learned, hold, older_commits_ended });
        }
    }

    pub fn looked(
        &mut self,
        node: Node,
        learned: usize,
        hold: Option<DescribedHold>,
        mut older_commits_ended: Option<i64>,
    ) {
        let (mut image, source) =
            (self.sites[node.site].history[learned].clone(), self.committed(other(node.site)));
        if image.synchronous.requests.is_empty() && hold.is_none() {
            return;
        }
        if self.is(Mutation::LostHoldKeepsProof)
            && image.synchronous.requests.get(MIRROR).is_some_and(|request| !request.is_accepted)
        {
            Arc::make_mut(&mut image).synchronous.in_sync.clear();
        }
        let source_partitions: BTreeMap<TopicId, i32> = TOPICS
            .iter()
            .filter_map(|(_, id)| Some((*id, source.topic_by_id(*id)?.partitions.len() as i32)))
            .collect();
        if self.is(Mutation::OlderCommitsAreNotAwaited) {
            older_commits_ended = hold.as_ref().map(|hold| hold.id);
        }
        let seen = Seen {
            now_ms: self.now_ms,
            source: Source::Hold(hold),
            leaders: self.nodes(node.site).into_iter().flat_map(|leader| self.progress(leader)).collect(),
            source_partitions,
            older_commits_ended,
            offsets_round_began_ms: if self.plan.has_groups {
                self.sites[node.site].round_began_ms
            } else {
                Some(i64::MAX)
            },
        };
        match self.broker_mut(node).coordinator.next(&image, MIRROR, &seen) {
            Next::Send(hold) => self.send(Message::Request { to: other(node.site), hold }),
            Next::Report(report) if !self.is_cut_off(node) => {
                self.send(Message::Report { to: node.site, report })
            }
            Next::Wait(_) => {
                let counts = |(_, told): &(i64, TopicProgress)| !told.caught_up.is_empty();
                let is_caught_up = !seen.leaders.is_empty() && seen.leaders.iter().all(counts);
                self.reached(
                    Situation::OlderCommitDelaysProof,
                    is_caught_up && older_commits_ended.is_none(),
                );
            }
            _ => {}
        }
    }

    fn progress(&self, node: Node) -> Vec<(i64, TopicProgress)> {
        let Some(request_id) = self.image(node).synchronous.requests.get(MIRROR).map(|request| request.id)
        else {
            return Vec::new();
        };
        let fetchers =
            self.broker(node).replicas.iter().filter_map(|(id, it)| Some((id, it.fetcher.as_ref()?)));
        let told = fetchers.map(|(id, fetcher)| TopicProgress {
            topic_id: id.topic_id.0,
            close_behind: Vec::from_iter(fetcher.is_close_behind.then_some(id.partition)),
            caught_up: Vec::from_iter(fetcher.confirmer.is_caught_up(request_id).then_some(id.partition)),
            empty: Vec::new(),
        });
        told.map(|progress| (request_id, progress)).collect()
    }

    pub fn report_arrived(&mut self, site: usize, told: SyncReport) {
        let mut records = report(&self.committed(site), MIRROR, told, Default::default());
        if matches!(told, SyncReport::Lifted { .. }) && self.is(Mutation::LiftKeepsProof) {
            records.retain(|record| !is_end_of_proof(record));
        }
        let is_forgotten = matches!(told, SyncReport::HoldLost { request_id: None, .. });
        self.reached(Situation::CopyForgetsRequest, is_forgotten && !records.is_empty());
        self.commit(site, records);
    }

    pub fn request_arrived(&mut self, site: usize, mut wanted: WantedHold) {
        let mut image = self.committed(site);
        let (id, lift) = hold_at(&image).map_or((-1, None), |hold| (hold.id, hold.lift));
        self.reached(Situation::RequestComesLate, wanted.id < id);
        if wanted.id < id && self.is(Mutation::LateRequestCounts) {
            image = Arc::new(with_hold(&image, |hold| hold.id = -1));
        }
        if let Some(lift) = lift.filter(|_| self.is(Mutation::RequestIgnoresLift)) {
            wanted.lift_seen = lift.id;
        }
        if lift.is_some_and(|lift| lift.id == wanted.lift_seen) && self.is(Mutation::FailedOverTopicsRejoin) {
            image = Arc::new(with_hold(&image, |hold| hold.lift = None));
        }
        if let Some((records, _)) = ask(&image, site, HoldAction::Request, Some(wanted)) {
            self.commit(site, records);
        }
    }

    pub fn lift_arrived(&mut self, site: usize, hold_id: i64) {
        let image = self.committed(site);
        let Some(hold) = hold_at(&image) else { return };
        self.reached(Situation::LiftComesLate, hold_id < hold.id);
        let mut records = lift_after_timeout(&image, SITES[other(site)], MIRROR, hold_id);
        self.reached(Situation::FallbackLifts, !records.is_empty());
        if hold.lift.is_none() && self.is(Mutation::LateLiftCounts) {
            let lift = Some(Lift { id: image.offset.next().0, is_forced: false, is_granted: false });
            records =
                vec![MetadataRecord::SyncHold { hold: Arc::new(SyncHold { lift, ..SyncHold::clone(hold) }) }];
        }
        self.commit(site, records);
    }

    pub fn unsync(&mut self, site: usize, action: HoldAction) {
        let image = self.committed(site);
        let Some((mut records, _)) = ask(&image, site, action, None) else { return };
        if let Some(earlier) = hold_at(&image).and_then(|hold| hold.lift)
            && let Some(MetadataRecord::SyncHold { hold }) = records.first_mut()
            && self.is(Mutation::SecondLiftKeepsId)
        {
            Arc::make_mut(hold).lift = Some(earlier);
        }
        self.note_forced_lift(site);
        self.commit(site, records);
    }
}
