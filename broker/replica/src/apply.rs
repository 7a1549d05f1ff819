//! A metadata change becomes true here: logs are made and deleted, cuts applied, roles taken.
//!
//! The order matters. What left goes first (a topic's id may come back in the same change). Cuts are
//! applied, and durable, before a replica fetches or leads under the epoch they raised (rules.md#cut-before-fetch).
//! Only then roles change, and fetchers start.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use broker_log::invariant::{check, decides_wrongly};
use broker_log::{FoundLog, HostedLogs, LogError, LogPlacement, PendingCut};
use broker_metadata::MetadataSubscriber;
use common::ids::*;
use common::metadata::local_changes::LocalReplica;
use common::metadata::record::{ConfigResourceType, LeaderRecoveryState};
use common::metadata::{LocalChanges, MetadataDelta, MetadataImage};
use common::process::fault;
use tracing::{error, info, warn};

use super::attaching::truncation_for_cut;
use super::cut::{self, LossPart};
use super::manager::{ReplicaManager, TopicSettings};
use super::nudges::AwaitedFollowers;
use super::partition::Partition;
use super::state::{Assignment, ReplicaEffect, ReplicaEvent, ReplicaSettings};
use super::tiered::tell_log;
use crate::fetcher::manager::FetchAssignment;

/// More new logs than this are made by several threads.
const PARALLEL_FROM: usize = 64;
const CREATE_THREADS: usize = 4;

type SettingsByTopic = HashMap<TopicId, TopicSettings>;

impl MetadataSubscriber for ReplicaManager {
    fn apply_metadata(&self, before: &MetadataImage, delta: &MetadataDelta, after: &Arc<MetadataImage>) {
        ReplicaManager::apply_metadata(self, before, delta, after);
    }
}

impl ReplicaManager {
    /// The rates of this broker's throttles.
    pub fn rates(&self, image: &MetadataImage) -> super::manager::ReplicationRates {
        (self.context.config.replication_rates)(image)
    }

    /// Called by the metadata publisher, in order, on a thread of the runtime. Blocks on the disk. The first
    /// image has to hold this process's own registration: an older one would not know every log here.
    pub fn apply_metadata(&self, before: &MetadataImage, delta: &MetadataDelta, after: &Arc<MetadataImage>) {
        let mut compared = self.applying.lock();
        if !std::mem::replace(&mut *compared, true) {
            self.quarantine_strays(after);
        }
        self.apply_changes(before, delta, after);
    }

    /// Under the lock of `applying`.
    pub(super) fn apply_changes(
        &self,
        before: &MetadataImage,
        delta: &MetadataDelta,
        after: &Arc<MetadataImage>,
    ) {
        let changes = LocalChanges::new(before, delta, after, self.broker_id());
        self.fetchers.set_image(after.clone());
        let stays = |replica: &LocalReplica| after.topic_by_id(replica.topic.id).is_some();
        *self.leaving.write() = changes.removed.iter().map(|replica| (replica.id, stays(replica))).collect();
        let removed = self.remove(&changes.removed, after);

        let local: Vec<LocalReplica> = changes.leaders.into_iter().chain(changes.followers).collect();
        let mut settings = SettingsByTopic::new();
        let hosted = self.host(&local, after, &mut settings);
        self.tell_tiers(delta, after);
        let touched = self.update_mirror_facts(delta, after);
        self.apply_cuts(&hosted);
        self.context.image.store(after.clone());
        self.leaving.write().clear();
        // Fetches that still hold one look again, and find it gone.
        removed.iter().for_each(|partition| partition.visible_change(&mut partition.lock()));
        // Settings come before roles. If a replica left the ISR under a raised `min.insync.replicas`, it is still
        // eligible. So the high watermark must not pass that replica under the old value.
        self.update_settings(delta, after, &mut settings);
        // After the cuts, because the end of a hold frees what a cut would take. Before the roles, so that a new leader
        // knows its hold before its high watermark moves.
        touched.iter().for_each(|partition| partition.take_hold(after));
        let tiered = delta.tiers.iter().filter_map(|id| self.partition(*id));
        tiered.chain(touched).for_each(|partition| self.tend_tier(&partition, after));
        self.report_directories(&hosted);
        self.take_roles(hosted);
    }

    /// At start: a directory of a topic that is gone, or whose id came back, is never live (rules.md#kafkas-format).
    /// One of a topic newer than the image is left alone: this image cannot know of it yet.
    fn quarantine_strays(&self, image: &MetadataImage) {
        let is_live = |found: &FoundLog| {
            if found.topic_record > image.offset {
                return true;
            }
            let is_topic = image
                .topic_by_id(found.id.topic_id)
                .is_some_and(|topic| topic.created_at == found.topic_record);
            let is_replica = image
                .partition(found.id)
                .is_some_and(|partition| partition.registration.replicas.contains(&self.broker_id()));
            is_topic && is_replica
        };
        for stray in self.log_manager.quarantine_strays(&is_live) {
            warn!(topic = %stray.topic, id = %stray.id, "the topic is gone, or the replica has moved away: set aside");
        }
    }

    fn remove(&self, removed: &[LocalReplica], after: &MetadataImage) -> Vec<Arc<Partition>> {
        let mut partitions = Vec::new();
        self.fetchers.remove(removed.iter().map(|replica| replica.id));
        // No leader waits until a fenced broker has heard of a lost object.
        let is_fenced = after.brokers.get(&self.broker_id()).is_some_and(|own| own.fenced);
        for replica in removed {
            let partition = self.partitions.write().remove(&replica.id);
            let may_have_last_copy = partition.as_ref().is_some_and(|it| {
                let inner = it.lock();
                inner.may_have_last_copy() || (is_fenced && inner.has_uploaded_records())
            });
            if let Some(partition) = partition {
                partition.apply(&mut partition.lock(), ReplicaEvent::Removed);
                partition.lock().tiered.end_task();
                partitions.push(partition);
            }
            self.context.due.forget(replica.id);
            let deleted = match after.topic_by_id(replica.topic.id) {
                Some(_) if may_have_last_copy => self.log_manager.keep_as_stray(replica.id).map(|()| false),
                _ => self.log_manager.delete(replica.id),
            };
            match deleted {
                Ok(true) => {
                    info!(topic = %replica.topic.name, partition = replica.id.partition, "log deleted")
                }
                Ok(false) => {}
                Err(error) => {
                    error!(topic = %replica.topic.name, partition = replica.id.partition, %error, "cannot delete the log")
                }
            }
        }
        partitions
    }

    /// Finds or makes the partition of each replica; those whose log cannot be opened are left out.
    fn host<'a>(
        &self,
        local: &'a [LocalReplica],
        image: &MetadataImage,
        settings: &mut SettingsByTopic,
    ) -> Vec<(&'a LocalReplica, Arc<Partition>)> {
        let mut missing = Vec::new();
        for replica in local {
            if self.partition(replica.id).is_none() {
                let resolved = self.topic_settings(settings, image, replica.topic.id, &replica.topic.name);
                missing.push((replica, resolved));
            }
        }
        let made = self.make_partitions(&missing, image);
        self.log_manager.note_hosted(missing.iter().map(|(replica, _)| replica.id));
        let ids = Vec::from_iter(made.iter().map(|partition| partition.id()));
        self.partitions.write().extend(ids.iter().copied().zip(made));
        self.context.due.add(&ids);
        let partitions = self.partitions.read();
        local.iter().filter_map(|replica| Some((replica, partitions.get(&replica.id)?.clone()))).collect()
    }

    /// For the operator: why this broker has no log for its replica.
    pub fn refused_log(&self, id: TopicIdPartition) -> Option<String> {
        self.log_manager.refusal(id).map(|error| format!("cannot be opened: {error}"))
    }

    /// What others count on is with the leader: a follower that nobody counts on may begin anew.
    fn may_begin_anew(&self, replica: &LocalReplica) -> bool {
        let registration = &replica.partition.registration;
        registration.leader.is_some_and(|leader| leader != self.broker_id())
            && !registration.isr.contains(&self.broker_id())
            && !registration.elr.contains(&self.broker_id())
    }

    /// A broker that has lost a log registers as after an unclean stop. If its replica was the last leader or eligible,
    /// the controller then lists the replica here.
    fn was_counted_on(&self, replica: &LocalReplica) -> bool {
        replica.partition.registration.last_known_elr.contains(&self.broker_id())
    }

    fn make_partitions(
        &self,
        missing: &[(&LocalReplica, TopicSettings)],
        image: &MetadataImage,
    ) -> Vec<Arc<Partition>> {
        let may_be_lost = missing.iter().any(|(replica, _)| self.was_counted_on(replica));
        let hosted = &if may_be_lost { self.log_manager.hosted_logs() } else { HostedLogs::default() };
        let make = |chunk: &[(&LocalReplica, TopicSettings)]| -> Vec<Arc<Partition>> {
            let opened = chunk
                .iter()
                .map(|(replica, settings)| (*replica, self.make(replica, settings, image, hosted)));
            let logged = opened.filter_map(|(replica, made)| match made {
                Ok(partition) => Some(partition),
                Err(error) => {
                    error!(topic = %replica.topic.name, partition = replica.id.partition, %error, "no log for this replica");
                    if error.is_exhausted() {
                        self.host_later(replica.id);
                    } else if self.log_manager.lost_base(replica.id).is_some() {
                        self.context.attaches.want(replica.id);
                    }
                    None
                }
            });
            logged.collect()
        };
        if missing.len() < PARALLEL_FROM {
            return make(missing);
        }
        std::thread::scope(|scope| {
            let chunks = missing.chunks(missing.len().div_ceil(CREATE_THREADS));
            let workers: Vec<_> = chunks.map(|chunk| scope.spawn(move || make(chunk))).collect();
            workers.into_iter().flat_map(|worker| worker.join().unwrap_or_default()).collect()
        })
    }

    fn make(
        &self,
        replica: &LocalReplica,
        settings: &TopicSettings,
        image: &MetadataImage,
        hosted: &HostedLogs,
    ) -> Result<Arc<Partition>, LogError> {
        // Before the topic's config reaches the log, because a cleaner must not touch a log with ranges.
        if let Some(tier) = image.tier(replica.id)
            && let Some(log) = self.log_manager.log(replica.id)
            && log.topic_record() == replica.topic.created_at
        {
            let told = tell_log(&mut log.write(), tier);
            log.reporting(told)?;
        }
        let registration = &replica.partition.registration;
        let place = registration.replicas.iter().position(|broker| *broker == self.broker_id());
        let directory = place.and_then(|place| registration.directories.get(place)).copied();
        let placement = LogPlacement {
            id: replica.id,
            topic: replica.topic.name.clone(),
            topic_record: replica.topic.created_at,
            directory: directory.filter(|directory| !directory.is_zero()),
            config: settings.log.clone(),
            is_counted_on: self.was_counted_on(replica) && hosted.may_have(replica.id),
        };
        let now_ms = self.context.clock.now_ms();
        let may_begin_anew = self.may_begin_anew(replica);
        let log = match self.log_manager.create(placement.clone(), now_ms) {
            Err(LogError::Corrupt { .. })
                if may_begin_anew && self.log_manager.set_aside_refused(replica.id)? =>
            {
                self.log_manager.create(placement, now_ms)?
            }
            other => other?,
        };
        let partition = Partition::new(
            replica.id,
            replica.topic.name.clone(),
            log,
            self.replica_settings(settings),
            self.context.clone(),
        );
        self.store_settings(&partition, settings);
        Ok(Arc::new(partition))
    }

    /// Before any role: whether clients may write, and whether the epoch cache follows the batches. Returns the
    /// replicas here that the change touches.
    fn update_mirror_facts(&self, delta: &MetadataDelta, image: &MetadataImage) -> Vec<Arc<Partition>> {
        let mut touched: BTreeSet<TopicIdPartition> = delta.partitions.clone();
        for topic in delta.topics_mirror.iter().filter_map(|id| image.topic_by_id(*id)) {
            let count = topic.partitions.len() as i32;
            touched.extend((0..count).map(|partition| TopicIdPartition::new(topic.id, partition)));
        }
        if delta.everything {
            touched.extend(self.partitions.read().keys());
        }
        let mut updated = Vec::new();
        for id in touched {
            let Some(partition) = self.partition(id) else { continue };
            let Some(topic) = image.topic_by_id(id.topic_id) else { continue };
            let writable = topic.is_writable(id.partition);
            partition.set_writable(writable, image.fence_stage(topic.id));
            partition.set_mirroring(!writable);
            updated.push(partition);
        }
        updated
    }

    /// rules.md#cut-before-fetch.
    /// From the moment a partition is suspended until it has its new role, nothing that was
    /// asked for under the old epoch is appended.
    fn apply_cuts(&self, hosted: &[(&LocalReplica, Arc<Partition>)]) {
        let mut truncate = Vec::new();
        let mut note = Vec::new();
        for (replica, partition) in hosted {
            let cuts = &replica.partition.mirror.cuts;
            if cuts.is_empty() {
                continue;
            }
            let mut inner = partition.lock();
            let passed = cut::newest_passed(cuts, inner.log.read().last_record_epoch());
            let noted = self.log_manager.applied_cut(replica.id);
            // Retention may take the records that prove it.
            note.extend(passed.filter(|_| passed > noted).map(|cut| (replica.id, cut)));
            let applied = noted.max(passed).filter(|_| !decides_wrongly("wrong.applied_cut", replica.id));
            let planning = cut::CutReplica {
                broker_id: self.broker_id(),
                directory: inner.log.directory().id(),
                leads: replica.partition.registration.leader == Some(self.broker_id()),
            };
            let Some(plan) = cut::plan(cuts, applied, planning) else {
                inner.compares_for = None;
                continue;
            };
            let compares_for = (plan.loss == Some(LossPart::Follows)).then_some(plan.note);
            if compares_for.is_some() && inner.compares_for == compares_for {
                // Cut already; the id is noted after the comparison.
                continue;
            }
            inner.compares_for = compares_for;
            partition.apply(&mut inner, ReplicaEvent::Suspended);
            match plan.truncate_to {
                Some(offset) => {
                    let last_epoch = inner.log.read().last_record_epoch();
                    if let Err(violation) =
                        check::applied_cut(offset, inner.state.log_end_offset(), last_epoch, cuts)
                    {
                        // Another cut may be due, so the replica must have no role.
                        partition.note_violation(violation);
                        partition.go_offline(&mut inner);
                        continue;
                    }
                    let truncation =
                        inner.tier.as_ref().map_or(offset, |tier| truncation_for_cut(tier, offset));
                    let saved =
                        if truncation < offset { partition.save_below_cut(&inner, offset) } else { Ok(()) };
                    let saved = match saved.and_then(|()| partition.save_before_doubted_cut(&inner, offset)) {
                        Ok(saved) => saved,
                        Err(error) => {
                            error!(%partition, %error, "cannot save the records that a cut would take from this disk");
                            inner.no_room = Some(error.to_string());
                            partition.go_offline(&mut inner);
                            self.host_later(replica.id);
                            continue;
                        }
                    };
                    // Most cuts of a failover remove nothing, and thousands of them come at once.
                    let log_end_offset = inner.log.read().log_end_offset();
                    if offset < log_end_offset {
                        info!(%partition, %offset, cut = %plan.note, %log_end_offset, "applies a cut");
                    }
                    let cut = compares_for.is_none().then_some(plan.note);
                    let pending = PendingCut { log: inner.log.clone(), offset: truncation, cut };
                    truncate.push(((partition, saved), pending));
                }
                None if compares_for.is_some() => {
                    info!(%partition, cut = %plan.note, "missed an unclean election: compares before it fetches");
                }
                None => {
                    info!(%partition, cut = %plan.note, "keeps its log through an unclean election");
                    note.push((replica.id, plan.note));
                }
            }
        }
        if !note.is_empty()
            && let Err(error) = self.log_manager.note_cuts(&note)
        {
            error!(%error, "cannot note the cuts that were applied");
            for (id, _) in note {
                let Some(partition) = self.partition(id) else { continue };
                partition.go_offline(&mut partition.lock());
                if error.is_exhausted() {
                    partition.lock().no_room = Some(error.to_string());
                    self.host_later(id);
                }
            }
        }
        for ((partition, _), _) in &truncate {
            fault::point_blocking("replica.cut.apply", partition.id());
        }
        let (partitions, cuts): (Vec<_>, Vec<_>) = truncate.into_iter().unzip();
        let results = if cuts.is_empty() { Vec::new() } else { self.log_manager.apply_cuts(&cuts) };
        for ((partition, saved), result) in partitions.into_iter().zip(results) {
            let mut inner = partition.lock();
            let result =
                result.and_then(|()| saved.map_or(Ok(()), |lost| inner.log.write().note_lost_end(lost)));
            match result {
                Ok(()) => {
                    let log_end_offset = inner.log.read().log_end_offset();
                    partition.apply(&mut inner, ReplicaEvent::Truncated { log_end_offset });
                    partition.tell_tier(&mut inner);
                }
                Err(error) => {
                    partition.fail_storage(&mut inner, &error);
                    if error.is_exhausted() {
                        // Without its cut it must have no role.
                        inner.no_room = Some(error.to_string());
                        partition.go_offline(&mut inner);
                        self.host_later(partition.id());
                    }
                }
            }
        }
    }

    fn take_roles(&self, hosted: Vec<(&LocalReplica, Arc<Partition>)>) {
        let now_ms = self.context.steady_ms();
        let mut to_fetch = Vec::new();
        let mut leaderless = Vec::new();
        let (mut led, mut withheld) = (Vec::new(), Vec::new());
        let mut followers = AwaitedFollowers::default();
        for (replica, partition) in hosted {
            let registration = &replica.partition.registration;
            let assignment = Assignment {
                replicas: registration.replicas.clone(),
                isr: registration.isr.clone(),
                leader: registration.leader,
                leader_epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
                recovering: registration.leader_recovery_state == LeaderRecoveryState::Recovering,
            };
            if registration.leader == Some(self.broker_id()) {
                fault::point_blocking("replica.lead", &replica.topic.name);
            }
            let mut inner = partition.lock();
            if registration.isr.contains(&self.broker_id()) {
                partition.forget_lost_log(&mut inner);
                if registration.leader.is_some_and(|leader| leader != self.broker_id()) {
                    inner.log.read().forget_lost_end();
                }
            }
            if inner.offline {
                continue;
            }
            if inner.log.read().doubts_cuts() {
                inner.log.write().trust_cuts();
            }
            inner.log.read().note_mirror_cut(cut::newest_offset(&replica.partition.mirror.cuts));
            if partition.withholds(&mut inner, &assignment) {
                withheld.push(replica.id);
                continue;
            }
            let effects = partition.apply(&mut inner, ReplicaEvent::Assigned { assignment, now_ms });
            partition.abort_copied_transactions(&mut inner);
            drop(inner);
            for effect in effects {
                match effect {
                    ReplicaEffect::Lead { .. } => {
                        led.push(replica.id);
                        let others = registration.replicas.iter().filter(|id| **id != self.broker_id());
                        others.for_each(|follower| followers.add(*follower, &partition));
                    }
                    ReplicaEffect::Follow { leader, leader_epoch } => {
                        leaderless.extend(partition.log_end_without_leader());
                        to_fetch.push(FetchAssignment { partition: partition.clone(), leader, leader_epoch })
                    }
                    _ => {}
                }
            }
        }
        if !leaderless.is_empty() {
            self.context.deps.report_log_ends(leaderless);
        }
        self.fetchers.remove(led.iter().copied().chain(withheld));
        self.fetchers.assign(to_fetch);
        self.nudge_until_fetched(followers);
    }

    /// Configs of topics and brokers that changed; what is new has its configs already.
    fn update_settings(&self, delta: &MetadataDelta, image: &MetadataImage, settings: &mut SettingsByTopic) {
        let brokers_changed = delta.everything
            || delta.configs.iter().any(|resource| resource.resource_type == ConfigResourceType::Broker);
        if brokers_changed {
            let rates = self.rates(image);
            let now_ms = self.context.clock.monotonic_ms();
            self.context.leader_throttle.lock().set_rate(rates.leader, now_ms);
            self.context.follower_throttle.lock().set_rate(rates.follower, now_ms);
            self.context.move_throttle.lock().set_rate(rates.moves, now_ms);
        }
        let topics: Vec<TopicId> = if brokers_changed {
            let hosted: BTreeSet<TopicId> = self.partitions.read().keys().map(|id| id.topic_id).collect();
            hosted.into_iter().collect()
        } else {
            let changed =
                delta.configs.iter().filter(|resource| resource.resource_type == ConfigResourceType::Topic);
            changed.filter_map(|resource| image.topic(&resource.name)).map(|topic| topic.id).collect()
        };
        for topic in topics.iter().filter_map(|id| image.topic_by_id(*id)) {
            let resolved = self.topic_settings(settings, image, topic.id, &topic.name);
            for index in 0..topic.partitions.len() as i32 {
                let Some(partition) = self.partition(TopicIdPartition::new(topic.id, index)) else {
                    continue;
                };
                self.store_settings(&partition, &resolved);
                let mut inner = partition.lock();
                let changed = **inner.log.read().config() != *resolved.log;
                if changed {
                    inner.log.write().update_config(resolved.log.clone());
                }
                let event = ReplicaEvent::SettingsChanged(self.replica_settings(&resolved));
                partition.apply(&mut inner, event);
                drop(inner);
                self.tend_tier(&partition, image);
            }
        }
    }

    fn store_settings(&self, partition: &Partition, settings: &TopicSettings) {
        let (number, local) = (partition.id().partition, self.broker_id());
        let mut inner = partition.lock();
        inner.leader_throttled = settings.leader_throttled.contains(number, local);
        inner.follower_throttled = settings.follower_throttled.contains(number, local);
        inner.tiered.settings = settings.tier;
    }

    fn topic_settings(
        &self,
        settings: &mut SettingsByTopic,
        image: &MetadataImage,
        id: TopicId,
        name: &str,
    ) -> TopicSettings {
        let resolve = || (self.context.config.topic_settings)(image, name);
        settings.entry(id).or_insert_with(resolve).clone()
    }

    fn replica_settings(&self, settings: &TopicSettings) -> ReplicaSettings {
        ReplicaSettings {
            min_insync_replicas: settings.min_insync_replicas,
            lag_time_max_ms: self.context.config.replica_lag_time_max_ms,
        }
    }
}
