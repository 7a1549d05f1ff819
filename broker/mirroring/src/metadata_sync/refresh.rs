//! The sync job that polls the source's topics, and has the controller create copies, add partitions, change configs
//! and record deletions. `topics` and `common::config::topic::copying` compute what is to be done.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_metadata::MetadataCache;
use common::config::mirror::start::awaits_first_listing;
use common::config::mirror::topics::has_active_patterns;
use common::config::topic::copying::{ConfigPlan, LocalTopic, MayKeepLess, Obstacle, is_record_key};
use common::ids::{Association, MetadataOffset};
use common::metadata::MetadataImage;
use common::metadata::image::{ConfigMap, TopicImage};
use common::metadata::record::ConfigResourceType;
use common::mirror_state::SourceGone;
use common::process::fault;
use kagami_mirror::operation::tested_topics::{are_configs_withheld, mark_for_copying, min_isr_in_force};
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::borrowed_configs::{described_before, tools_for_source};
use kagami_mirror::sides::third_site::fenced_by_another;
use kagami_mirror::topics::skipped;
use parking_lot::Mutex;
use protocol::proto::controller::{ProposeMirrorRequest, propose_mirror_request as wire};
use protocol::{ApiKey, ErrorCode, Request, Response};
use tokio::time::Instant;
use tracing::{info, warn};

use super::APPLY_TIMEOUT;
use super::agreement::{self, Configs};
use super::checked::Checked;
use super::defaults::{BrokerDefaults, KnownFiles};
use super::findings::{Differences, bounded};
use super::last_success::LastSuccess;
use super::orphans::{Orphans, returned};
use super::remarks::Remarks;
use super::runner::SyncJob;
use super::source_writes::SourceWrites;
use super::topics::{self, Gone, MissingTopics, TopicPlan};
use super::waiting::WaitingTopics;
use super::{configs, coverage, first_listing, gained_ids, uncopied};
use crate::coordinator::MirrorStateService;
use crate::local::MirrorController;
use crate::metrics::MirrorMetrics;
use crate::source::{SourceClient, SourceMetadata, log_start, reassignments};
use crate::state::SourceFailure;

/// Topics in one DescribeConfigs.
const CHUNK: usize = 100;
/// The source tells all keys of a topic, which is dear. The topics of a large mirror take turns.
const CHUNKS_IN_A_CYCLE: usize = 2;
/// A new topic that fits a pattern should be copied within 5 s.
const SHORT_PAUSE: Duration = Duration::from_secs(3);

const NEW_TOPICS: &str = "new topics";
const NEW_PARTITIONS: &str = "new partitions";

/// Brings topics, partitions and configs of one mirror in line with the source.
pub struct Refresh {
    pub mirror: Arc<str>,
    pub interval: Duration,
    pub defaults: BrokerDefaults,
    pub client: Arc<SourceClient>,
    pub metadata: Arc<MetadataCache>,
    pub controller: MirrorController,
    pub states: Arc<MirrorStateService>,
    pub metrics: Arc<MirrorMetrics>,
    /// Why topics are not created yet.
    pub waiting: Arc<WaitingTopics>,
    pub differences: Arc<Mutex<Differences>>,
}

#[derive(Default)]
pub struct Memory {
    missing: MissingTopics,
    orphans: Orphans,
    remarks: Remarks,
    /// The configs of this chunk of topics are compared next.
    next_chunk: usize,
    files: KnownFiles,
    compared: BTreeMap<Arc<str>, Compared>,
    writes: SourceWrites,
}

/// The newest comparison of a topic's configs.
struct Compared {
    /// `None`: the comparison is due again, and does not wait for its turn.
    settled_for: Option<Association>,
    reasons: Vec<Reason>,
    at: Instant,
}

/// The configs that the source has told, and why it has not told the others.
#[derive(Default)]
struct Told {
    configs: Configs,
    refusals: BTreeMap<Arc<str>, String>,
    /// The source has these topics in a drill.
    drilled: BTreeSet<Arc<str>>,
    min_isr: BTreeMap<Arc<str>, usize>,
}

fn association(image: &MetadataImage, topic: &str) -> Option<Association> {
    Some(image.topic(topic)?.mirror.as_ref()?.association)
}

impl SyncJob for Refresh {
    const NAME: &'static str = "topics and configs";
    type Memory = Memory;

    /// A step that fails is logged, counted and tried again in the next cycle. It does not stop the other steps.
    async fn cycle(&self, memory: &mut Memory) -> Result<(), SourceFailure> {
        // Two brokers may believe for a moment that they coordinate. The controller makes each change
        // idempotent, so that costs a request and nothing else.
        if !self.states.coordinates_mirror(&self.mirror) {
            return Ok(());
        }
        let Memory { missing, orphans, remarks, files, writes, .. } = memory;
        let began_with = self.metadata.image();
        let mut listing = self.listing(remarks).await.inspect_err(|_| {
            missing.no_listing();
            self.differences.lock().of_source_writes.clear();
            self.metrics.of(&self.mirror).topic_metadata_refresh_errors.fetch_add(1, Ordering::Relaxed);
        })?;
        if let Some(request) = first_listing::proposal(&began_with, &self.mirror, &listing) {
            self.propose("first listing", &[], request, remarks).await;
        }
        let image = self.metadata.image();
        let mut plan = topics::plan(&image, &self.mirror, &listing);
        self.waiting.listed(&plan.waits);
        plan.present.sort();
        let blocked = writes.listed(&self.mirror, &plan.present, &listing, Instant::now());
        self.differences.lock().of_source_writes = blocked;
        for complaint in &plan.complaints {
            if remarks.is_new(complaint) {
                warn!(mirror = %self.mirror, complaint, "source topic does not fit");
            }
        }
        let has_quorum = Box::pin(self.client.serves(ApiKey::DescribeQuorum)).await == Ok(true);
        if !topics::is_whole(&listing, has_quorum) {
            missing.no_listing();
        } else {
            let confirmed = self.confirm_missing(&image, &plan).await;
            let mut gone = missing.listed(confirmed);
            gone.extend(topics::made_anew(&image, &self.mirror, &listing));
            let gone = agreement::gone(&self.client, &image, gone).await;
            self.report_gone(gone, remarks).await;
            let marked = self.metadata.image();
            if let Some(request) = Box::pin(orphans.proposal(&self.client, &marked, &listing)).await {
                self.propose("ages of deleted topics", &[], request, remarks).await;
                self.log_expired(&marked);
            }
        }
        Box::pin(self.record_gained_ids(&image, remarks)).await;
        let defaults = self.defaults.distinct(&image, files).await;
        Box::pin(self.leave_out_test(&image, &mut plan)).await;
        let counted = coverage::needing_replica_count(&image, &listing, &plan);
        Box::pin(reassignments::count_staying_replicas(&self.client, &mut listing, counted)).await;
        let has_configs = self.create_and_grow(&plan, &listing, &defaults, remarks).await;
        self.waiting.tried(&plan, |name| image.pending_mirror_topics.contains_key(name));
        // Without the configs, some creations were not even tried.
        if has_configs && topics::is_whole(&listing, has_quorum) {
            Box::pin(self.store_skipped(remarks)).await;
        }
        self.waiting.outgrown.tried(&image, &listing, &plan, |name| self.waiting.reason(name));
        // The new topics belong to this round. Otherwise their differences would show only after the interval.
        let image = self.metadata.image();
        let created = plan.creates.iter().filter(|(_, id, _)| image.topic_by_id(*id).is_some());
        plan.present.extend(created.map(|(name, ..)| name.clone()));
        plan.present.sort();
        fault::point("mirror.configs.compare", &self.mirror).await;
        let has_compared = self.sync_configs(&plan.present, &listing, &defaults, memory).await;
        let hidden = Box::pin(self.hidden_topics(&image, &listing)).await;
        let of_configs = memory.compared.values().flat_map(|compared| &compared.reasons).cloned();
        let of_topics = coverage::reasons(&image, &self.mirror, &listing, &plan);
        let of_topics = of_topics.into_iter().chain(returned(&image, &self.mirror, &listing));
        let of_topics = of_topics.chain(self.waiting.failed_changes.lock().end_cycle());
        let of_brokers = self.defaults.unchecked(&image, &memory.files);
        let created = plan.creates.iter().filter_map(|(_, id, _)| image.topic_by_id(*id));
        let checked = Checked::of(topics::mirrored(&began_with, &self.mirror).chain(created));
        self.publish(bounded(of_topics.chain(hidden).chain(of_configs).chain(of_brokers)), checked, memory);
        // After a failed cycle the runner tries again soon. A new topic must not wait for the whole interval.
        let why = || SourceFailure::CouldNotAsk("the configs of some topics have not arrived".to_owned());
        (has_configs && has_compared).then_some(()).ok_or_else(why)
    }

    /// Topics that were just added, and patterns that were just set.
    fn urgent(&self) -> usize {
        let image = self.metadata.image();
        image.pending_mirror_topics.values().filter(|mirror| **mirror == self.mirror).count()
            + topics::mirrored(&image, &self.mirror).count()
            + usize::from(has_active_patterns(&image, &self.mirror))
            + usize::from(awaits_first_listing(&image, &self.mirror))
            + self.waiting.hurried.load(Ordering::Relaxed)
    }

    fn has_unchecked_topic(&self) -> bool {
        self.differences.lock().checked.lacks_a_topic(&self.metadata.image(), &self.mirror)
    }

    fn longest_pause(&self, memory: &Memory) -> Duration {
        let is_unsettled = memory.compared.values().any(|compared| compared.settled_for.is_none());
        let image = self.metadata.image();
        if is_unsettled
            || has_active_patterns(&image, &self.mirror)
            || awaits_first_listing(&image, &self.mirror)
        {
            SHORT_PAUSE
        } else {
            Duration::MAX
        }
    }
}

impl Refresh {
    fn config_period(&self, topics: usize) -> Duration {
        let turns = topics.div_ceil(CHUNK * CHUNKS_IN_A_CYCLE).max(1);
        self.interval.max(SHORT_PAUSE).saturating_mul(u32::try_from(turns).unwrap_or(u32::MAX))
    }

    fn publish(&self, reasons: Vec<Reason>, checked: Checked, memory: &Memory) {
        let oldest = memory.compared.values().map(|compared| compared.at).min();
        let mut differences = self.differences.lock();
        differences.listed = LastSuccess::now();
        differences.configs_compared = oldest.map_or_else(LastSuccess::now, LastSuccess::At);
        differences.config_period = self.config_period(memory.compared.len());
        for reason in reasons.iter().filter(|reason| !differences.reasons.contains(reason)) {
            let topic = reason.topic.as_deref().unwrap_or_default();
            info!(mirror = %self.mirror, topic, %reason, "the copy differs from its source");
        }
        (differences.is_complete, differences.reasons, differences.checked) = (true, reasons, checked);
    }

    /// The first contact is recorded before anything is done with what the source says.
    async fn listing(&self, remarks: &mut Remarks) -> Result<SourceMetadata, SourceFailure> {
        let found = self.client.metadata(None).await?;
        let Some(cluster_id) = found.cluster_id.clone() else {
            return Err(SourceFailure::CouldNotAsk("it does not tell its cluster id".to_owned()));
        };
        if self.client.identity().source_cluster_id.is_none() {
            let source =
                wire::MirrorSource { mirror: self.mirror.to_string(), source_cluster_id: cluster_id.clone() };
            let request = ProposeMirrorRequest { sources: vec![source], ..Default::default() };
            self.propose("first contact", &[], request, remarks).await;
            let image = self.metadata.image();
            let recorded =
                image.mirrors.get(&self.mirror).and_then(|mirror| mirror.source_cluster_id.clone());
            if recorded.as_deref() != Some(cluster_id.as_str()) {
                return Err(SourceFailure::CouldNotAsk("its cluster id is not recorded yet".to_owned()));
            }
        }
        Ok(found)
    }

    async fn hidden_topics(&self, image: &MetadataImage, listing: &SourceMetadata) -> Vec<Reason> {
        let mut names = coverage::maybe_hidden(image, &self.mirror, listing);
        if names.is_empty() {
            return Vec::new();
        }
        let Ok(by_name) = self.client.metadata(Some(&names)).await else {
            return vec![Reason::new(
                ReasonCode::NotKnown,
                "the source has not told whether it hides topics",
            )];
        };
        let denied = Some(ErrorCode::TopicAuthorizationFailed);
        names.retain(|name| by_name.topics.get(name).is_some_and(|topic| topic.error == denied));
        names.into_iter().map(coverage::hidden).collect()
    }

    /// Each missing topic once more by its name: only a clear answer counts.
    async fn confirm_missing(&self, image: &MetadataImage, plan: &TopicPlan) -> Vec<Gone> {
        if plan.missing.is_empty() {
            return Vec::new();
        }
        let Ok(by_name) = self.client.metadata(Some(&plan.missing)).await else { return Vec::new() };
        if !topics::is_evidence(&by_name) {
            return Vec::new();
        }
        plan.missing
            .iter()
            .filter_map(|name| {
                let topic = image.topic(name)?;
                let association = topic.mirror.as_ref()?.association;
                let how = topics::is_gone(topic.id, by_name.topics.get(name))?;
                Some(Gone { id: topic.id, association, how })
            })
            .collect()
    }

    async fn store_skipped(&self, remarks: &mut Remarks) {
        let topics = Vec::from_iter(self.waiting.skipped().iter().map(|topic| topic.name.to_string()));
        if skipped::record(&self.metadata.image(), &self.mirror, &topics).is_some() {
            let skipped_topics = Some(wire::SkippedTopics { mirror: self.mirror.to_string(), topics });
            let request = ProposeMirrorRequest { skipped_topics, ..Default::default() };
            self.propose("skipped topics", &[], request, remarks).await;
        }
    }

    async fn record_gained_ids(&self, image: &MetadataImage, remarks: &mut Remarks) {
        let (names, source_ids): (Vec<_>, Vec<_>) =
            gained_ids::proven(&self.client, image).await.into_iter().unzip();
        if !names.is_empty() {
            info!(mirror = %self.mirror, topics = names.len(), "the source has given its topics ids");
            let request = ProposeMirrorRequest { source_ids, ..Default::default() };
            self.propose("topic ids", &names, request, remarks).await;
        }
    }

    async fn report_gone(&self, gone: Vec<Gone>, remarks: &mut Remarks) {
        if gone.is_empty() {
            return;
        }
        let image = self.metadata.image();
        let mut names = Vec::with_capacity(gone.len());
        for Gone { id: topic_id, association, how } in &gone {
            let topic =
                image.topic_by_id(*topic_id).map_or_else(|| Arc::from(""), |topic| topic.name.clone());
            names.push(topic.clone());
            info!(mirror = %self.mirror, topic = &*topic, %topic_id, association = association.0, ?how, "the topic is gone at the source");
        }
        let source_deleted = gone
            .into_iter()
            .map(|gone| wire::SourceDeleted {
                topic_id: bytes::Bytes::copy_from_slice(gone.id.0.as_bytes()),
                association: gone.association.0,
                made_anew: gone.how == SourceGone::MadeAnew,
            })
            .collect();
        fault::point("mirror.source_deleted.send", &self.mirror).await;
        let request = ProposeMirrorRequest { source_deleted, ..Default::default() };
        self.propose("deleted topics", &names, request, remarks).await;
        fault::point("mirror.source_deleted.answered", &self.mirror).await;
    }

    /// The history names only the first few topics.
    fn log_expired(&self, before: &MetadataImage) {
        let image = self.metadata.image();
        let orphans = before.topics.by_id.values().filter(|topic| topic.is_orphan_in(&self.mirror));
        for topic in orphans.filter(|topic| image.topic_by_id(topic.id).is_none()) {
            info!(mirror = %self.mirror, topic = &*topic.name, "the copy of a deleted topic has expired, and is deleted");
        }
    }

    /// rules.md#drill-at-a-source. Nothing tells whether a test has created a topic, so the patterns wait for the undo.
    async fn leave_out_test(&self, image: &MetadataImage, plan: &mut TopicPlan) {
        let is_pending = |name: &Arc<str>| image.pending_mirror_topics.contains_key(name);
        let adds_nothing = plan.grows.is_empty() && plan.creates.iter().all(|(name, ..)| is_pending(name));
        if adds_nothing
            || plan.present.is_empty()
            || self.client.serves(ApiKey::LastMirroredOffsets).await != Ok(true)
        {
            return;
        }
        let mut request =
            mark_for_copying(configs::request(&plan.present), &self.client.identity().own_cluster_id);
        // Only the refusals matter, and all keys are dear.
        for resource in &mut request.resources {
            resource.configuration_keys = Some(vec!["retention.ms".into()]);
        }
        let Ok((Response::DescribeConfigs(answer), _)) = self.client.call(request.into()).await else {
            return;
        };
        let drilled = answer.results.iter().filter(|result| are_configs_withheld(result));
        let drilled = BTreeSet::from_iter(drilled.map(|result| result.resource_name.as_str()));
        plan.grows.retain(|(name, ..)| !drilled.contains(&**name));
        plan.creates.retain(|(name, ..)| drilled.is_empty() || is_pending(name));
    }

    /// `false`: the source could not be asked for the configs of some new topics.
    async fn create_and_grow(
        &self,
        plan: &TopicPlan,
        listing: &SourceMetadata,
        defaults: &[ConfigMap],
        remarks: &mut Remarks,
    ) -> bool {
        let (mut has_configs, settings) = (true, self.client.settings());
        let new_topic = LocalTopic { own: &ConfigMap::new(), defaults };
        for chunk in plan.creates.chunks(CHUNK) {
            let names: Vec<Arc<str>> = chunk.iter().map(|(name, ..)| name.clone()).collect();
            // Created with its configs, or later: never with the wrong ones.
            let Some(Told { configs, drilled, .. }) = self.configs_of(&names, remarks).await else {
                has_configs = false;
                continue;
            };
            let disputed = agreement::disputed_creations(&self.client, &configs).await;
            has_configs &= disputed.is_empty();
            let mut creates = Vec::new();
            for (name, topic_id, partitions) in chunk {
                if drilled.contains(name) {
                    self.waiting.awaits_undo(name);
                    continue;
                }
                let Some(configs) = configs.get(name).filter(|_| !disputed.contains(name)) else {
                    self.waiting.lacks_configs(name);
                    continue;
                };
                let mut first = new_topic.plan(configs, |key| settings.excludes(key), MayKeepLess::AnyValue);
                if settings.has_own_retention(name) {
                    first.changes.extend(new_topic.first_own_retention(configs));
                }
                let replicas = listing.topics.get(name).map_or(0, |there| there.replication_factor());
                creates.push(wire::Create {
                    mirror: self.mirror.to_string(),
                    topic: name.to_string(),
                    topic_id: bytes::Bytes::copy_from_slice(topic_id.0.as_bytes()),
                    partitions: *partitions,
                    configs: first.applied_to(new_topic.own).into_iter().collect(),
                    replication_factor: u32::try_from(replicas).unwrap_or(u32::MAX),
                });
            }
            // The image has a step before the replicas do. So the next step is committed while they make their logs.
            for creates in topics::in_steps(creates, |create| create.partitions) {
                let names: Vec<Arc<str>> =
                    creates.iter().map(|create| create.topic.as_str().into()).collect();
                let request = ProposeMirrorRequest { creates, ..Default::default() };
                self.propose(NEW_TOPICS, &names, request, remarks).await;
            }
        }
        if !plan.grows.is_empty() {
            let grows = plan.grows.iter().map(|(_, topic_id, partitions)| wire::Grow {
                mirror: self.mirror.to_string(),
                topic_id: bytes::Bytes::copy_from_slice(topic_id.0.as_bytes()),
                partitions: *partitions,
            });
            let request = ProposeMirrorRequest { grows: grows.collect(), ..Default::default() };
            let names: Vec<Arc<str>> = plan.grows.iter().map(|(name, ..)| name.clone()).collect();
            self.propose(NEW_PARTITIONS, &names, request, remarks).await;
        }
        has_configs
    }

    /// Compares the topics that are new in the mirror, and those whose turn it is. `present` is sorted.
    /// `false`: the source has not answered.
    async fn sync_configs(
        &self,
        present: &[Arc<str>],
        listing: &SourceMetadata,
        defaults: &[ConfigMap],
        memory: &mut Memory,
    ) -> bool {
        let image = self.metadata.image();
        memory.compared.retain(|name, _| present.binary_search(name).is_ok());
        let turn = memory.next_chunk..memory.next_chunk + CHUNKS_IN_A_CYCLE;
        // After an outage of the source, the readiness check must not wait for all turns.
        let longest_wait = self.config_period(present.len()).saturating_mul(2);
        let mut due = Vec::new();
        for (place, name) in present.iter().enumerate() {
            let recent = memory.compared.get(name).filter(|compared| compared.at.elapsed() < longest_wait);
            let settled_for = recent.and_then(|compared| compared.settled_for);
            if turn.contains(&(place / CHUNK)) || settled_for != association(&image, name) {
                due.push(name.clone());
            }
        }
        let mut is_answered = true;
        for chunk in due.chunks(CHUNK) {
            // At a source that hangs, each question would wait again.
            let told = if is_answered { self.configs_of(chunk, &mut memory.remarks).await } else { None };
            is_answered = told.is_some();
            let Told { configs, mut refusals, drilled, min_isr } = told.unwrap_or_default();
            memory.writes.min_isr.extend(min_isr);
            for name in chunk.iter().filter(|name| !configs.contains_key(*name)) {
                if drilled.contains(name) {
                    let reasons = vec![Reason::new(ReasonCode::SourceInDrill, "").of_topic(name.clone())];
                    memory
                        .compared
                        .insert(name.clone(), Compared { settled_for: None, reasons, at: Instant::now() });
                    continue;
                }
                // The source may have stopped since the listing. So a settled comparison survives one unanswered
                // question, with its differences and its age, and is due again.
                if !is_answered
                    && let Some(last) = memory.compared.get_mut(name)
                    && last.settled_for.take().is_some_and(|of| Some(of) == association(&image, name))
                {
                    continue;
                }
                let why = refusals.remove(name).unwrap_or_else(|| "no answer".to_owned());
                let reasons = vec![Reason::new(ReasonCode::ConfigsUnreadable, why).of_topic(name.clone())];
                let settled_for = association(&image, name).filter(|_| is_answered);
                memory.compared.insert(name.clone(), Compared { settled_for, reasons, at: Instant::now() });
            }
            self.copy_configs(&configs, listing, defaults, memory).await;
        }
        memory.next_chunk = turn.end;
        if turn.end * CHUNK >= present.len() {
            memory.next_chunk = 0;
            memory.remarks.next_cycle();
        }
        is_answered
    }

    async fn copy_configs(
        &self,
        found: &Configs,
        listing: &SourceMetadata,
        defaults: &[ConfigMap],
        memory: &mut Memory,
    ) {
        let (image, settings) = (self.metadata.image(), self.client.settings());
        let (mut planned, mut deleting, mut keeping_less) = (Vec::new(), Vec::new(), Vec::new());
        for (name, source) in found {
            let (Some(topic), Some(own)) = (image.topic(name), image.config(ConfigResourceType::Topic, name))
            else {
                continue;
            };
            let here = LocalTopic { own, defaults };
            let plan = here.plan(source, |key| settings.excludes_for(name, key), MayKeepLess::OwnValues);
            let is_cut = topic.partitions.iter().all(|partition| partition.mirror.preparing_cut.is_some());
            if is_cut && !here.stricter(&plan).is_empty() {
                deleting.push((name.clone(), topic.id));
            } else if plan.differing.iter().any(|(_, obstacle)| matches!(obstacle, Obstacle::KeepsLess)) {
                keeping_less.push((name.clone(), topic.id));
            }
            planned.push((topic, source, here, plan, is_cut));
        }
        let tools = tools_for_source(&image, &self.mirror);
        let exclusions = configs::Exclusions { mirror: &self.mirror, list: settings.excluded_configs() };
        let mut disputed = agreement::disputed_changes(&self.client, &deleting, found).await;
        // A retention that the source has chosen for itself alone must not come back through a reverse mirror.
        keeping_less.extend(deleting.iter().cloned());
        let separate = Box::pin(log_start::own_retentions(&self.client, &keeping_less)).await;
        disputed
            .extend(deleting.into_iter().filter(|(_, id)| !separate.contains_key(id)).map(|(name, _)| name));
        let (mut request, mut changed, mut plans) = (ProposeMirrorRequest::default(), Vec::new(), Vec::new());
        for (topic, source, here, full_plan, is_cut) in planned {
            let name = &topic.name;
            let of_source = separate.get(&topic.id).filter(|keys| keys.is_any());
            let is_excluded =
                |key: &str| settings.excludes_for(name, key) || of_source.is_some_and(|keys| keys.has(key));
            let full_plan =
                of_source.map_or(full_plan, |_| here.plan(source, is_excluded, MayKeepLess::OwnValues));
            let is_agreed = !disputed.contains(name);
            if !is_agreed && memory.remarks.is_new(&format!("{name}: disputed")) {
                warn!(mirror = %self.mirror, topic = &**name,
                    "a config that deletes more waits until two brokers of the source answer, and all agree");
            }
            let cautious =
                (!is_cut || !is_agreed).then(|| here.plan(source, is_excluded, MayKeepLess::NoValue));
            let is_settled = cautious.as_ref().is_none_or(|plan| plan.changes == full_plan.changes);
            let plan = cautious.unwrap_or(full_plan);
            let settled_for = association(&image, name).filter(|_| is_settled);
            let keeps_older = settings.has_own_retention(name) || of_source.is_some();
            let mut reasons = configs::reasons(name, source, here, &plan, keeps_older, &tools, exclusions);
            reasons.extend(configs::less_durable(name, here, &plan, is_excluded, exclusions));
            if keeps_older && is_excluded("retention.bytes") {
                reasons.extend(configs::size_limit(name, source, here));
            }
            reasons.extend(fenced_by_another(&self.mirror, name, source));
            memory.compared.insert(name.clone(), Compared { settled_for, reasons, at: Instant::now() });
            let replicas = listing.topics.get(name).map_or(0, |there| there.replication_factor());
            let left_out = uncopied::settings(source, replicas, &plan, is_excluded);
            request.uncopied.extend(uncopied::proposal(&image, topic, &left_out));
            if !plan.changes.is_empty() {
                request.configs.push(self.proposal(topic, &plan));
                changed.push(name.clone());
                plans.push(plan);
            }
        }
        if changed.is_empty() && request.uncopied.is_empty() {
            return;
        }
        self.propose("configs", &changed, request, &mut memory.remarks).await;
        let image = self.metadata.image();
        for (name, plan) in changed.iter().zip(&plans) {
            if let (Some(reason), Some(compared)) =
                (not_stored(&image, name, plan), memory.compared.get_mut(name))
            {
                compared.reasons.push(reason);
                compared.settled_for = None;
            }
        }
    }

    fn proposal(&self, topic: &TopicImage, plan: &ConfigPlan) -> wire::Configs {
        let unset = plan.changes.iter().filter(|(_, value)| value.is_none());
        wire::Configs {
            mirror: self.mirror.to_string(),
            topic_id: bytes::Bytes::copy_from_slice(topic.id.0.as_bytes()),
            set: plan.applied_to(&ConfigMap::new()).into_iter().collect(),
            unset: unset.map(|(key, _)| key.clone()).collect(),
        }
    }

    /// A topic whose configs the source does not tell is left out: it is not created with the wrong ones.
    async fn configs_of(&self, topics: &[Arc<str>], remarks: &mut Remarks) -> Option<Told> {
        let not_read = |topic: &str, why: String, remarks: &mut Remarks| {
            self.metrics.of(&self.mirror).topic_config_sync_errors.fetch_add(1, Ordering::Relaxed);
            if remarks.is_new(&format!("{topic}: {why}")) {
                warn!(mirror = %self.mirror, topic, %why, "topic configs of the source are not read");
            }
        };
        let request = mark_for_copying(configs::request(topics), &self.client.identity().own_cluster_id);
        match self.client.call(Request::DescribeConfigs(request)).await {
            Ok((Response::DescribeConfigs(answer), _)) => {
                let (mut told, image) = (Told::default(), self.metadata.image());
                for result in &answer.results {
                    let name = result.resource_name.as_str();
                    let Some(topic) = topics.iter().find(|asked| ***asked == *name).cloned() else {
                        continue;
                    };
                    if are_configs_withheld(result) {
                        told.drilled.insert(topic);
                    } else if let Some(why) = configs::refusal(result) {
                        not_read(&topic, why.clone(), remarks);
                        told.refusals.insert(topic, why);
                    } else {
                        told.min_isr.extend(min_isr_in_force(result).map(|count| (topic.clone(), count)));
                        told.configs.insert(topic, described_before(&image, &self.mirror, result));
                    }
                }
                Some(told)
            }
            Ok(_) => None,
            Err(why) => {
                not_read("", why.to_string(), remarks);
                None
            }
        }
    }

    /// The controller's answer comes before its records do, so this waits for them.
    async fn propose(
        &self,
        what: &str,
        topics: &[Arc<str>],
        request: ProposeMirrorRequest,
        remarks: &mut Remarks,
    ) {
        if let Some(offset) = self.commit(what, topics, request, remarks).await {
            self.metadata.wait_for(offset, APPLY_TIMEOUT).await;
        }
    }

    /// One bad item never blocks the rest: each has a result of its own, in the order of `topics`.
    async fn commit(
        &self,
        what: &str,
        topics: &[Arc<str>],
        request: ProposeMirrorRequest,
        remarks: &mut Remarks,
    ) -> Option<MetadataOffset> {
        let note_failure = |topic: &str, why: &str| {
            // Missing topics and partitions have reason codes of their own.
            if what != NEW_TOPICS && what != NEW_PARTITIONS {
                self.waiting.failed_changes.lock().note(what, topic, why);
            }
        };
        let why = match self.controller.propose(request).await {
            Ok(answer) if answer.error_code == 0 => {
                for (index, result) in answer.results.iter().enumerate() {
                    let (topic, why) = (topics.get(index).map_or("", |topic| topic), &result.error_message);
                    let code = result.error_code;
                    if code != 0 {
                        self.waiting.refused(topic, why);
                        note_failure(topic, why);
                    }
                    if code == 0 && why.is_empty() || !remarks.is_new(&format!("{what} {topic} {code} {why}"))
                    {
                        continue;
                    }
                    if code != 0 {
                        warn!(mirror = %self.mirror, what, topic, code, why, "mirror change is refused");
                    } else {
                        warn!(mirror = %self.mirror, what, topic, remark = why, "mirror change is incomplete");
                    }
                }
                return Some(MetadataOffset(answer.metadata_offset));
            }
            Ok(answer) => format!("it answers with error {}", answer.error_code),
            Err(why) => why,
        };
        warn!(mirror = %self.mirror, what, why, "mirror change is not committed");
        topics.iter().for_each(|topic| self.waiting.not_committed(topic, &why));
        note_failure("", &why);
        None
    }
}

fn not_stored(image: &MetadataImage, topic: &str, plan: &ConfigPlan) -> Option<Reason> {
    let own = image.config(ConfigResourceType::Topic, topic)?;
    let lacking = plan.changes.iter().filter(|(key, value)| own.get(*key) != value.as_ref());
    let (key, _) = lacking.max_by_key(|(key, _)| is_record_key(key))?;
    let code = if is_record_key(key) { ReasonCode::ConfigNotCopied } else { ReasonCode::ConfigDiffers };
    Some(Reason::new(code, format!("the controller has not stored {key}")).of_topic(topic))
}
