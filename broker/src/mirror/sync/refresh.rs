//! The sync job for topics, partitions and configs. What is to be done is computed in `topics` and `configs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::config::Properties;
use common::config::mirror::topics::has_active_patterns;
use common::ids::{BrokerId, MetadataOffset};
use common::metadata::MetadataImage;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::mirror_state::SourceGone;
use common::process::fault;
use protocol::proto::controller::{ProposeMirrorRequest, propose_mirror_request as wire};
use protocol::{Request, Response};
use tracing::{info, warn};

use crate::metadata::{MetadataCache, topic_config_sources};
use crate::mirror::coordinator::MirrorStateService;
use crate::mirror::local::MirrorController;
use crate::mirror::metrics::MirrorMetrics;
use crate::mirror::source::{SourceClient, SourceMetadata};
use crate::mirror::state::SourceFailure;

use super::APPLY_TIMEOUT;
use super::agreement::{self, Configs};
use super::configs;
use super::remarks::Remarks;
use super::runner::SyncJob;
use super::topics::{self, Gone, MissingTopics, TopicPlan};
use super::waiting::WaitingTopics;

/// Topics in one DescribeConfigs, and creations in one proposal.
const CHUNK: usize = 100;
/// The source tells all keys of a topic, which is dear. The topics of a large mirror take turns.
const CHUNKS_IN_A_CYCLE: usize = 2;
/// A new topic that fits a pattern should be copied within 5 s.
const PAUSE_WITH_PATTERNS: Duration = Duration::from_secs(3);

/// Brings topics, partitions and configs of one mirror in line with the source.
pub struct Refresh {
    pub mirror: Arc<str>,
    pub broker: BrokerId,
    /// This broker's configuration file, which has defaults for topics.
    pub file: Arc<Properties>,
    pub client: Arc<SourceClient>,
    pub metadata: Arc<MetadataCache>,
    pub controller: MirrorController,
    pub states: Arc<MirrorStateService>,
    pub metrics: Arc<MirrorMetrics>,
    /// Why topics are not created yet.
    pub waiting: Arc<WaitingTopics>,
}

#[derive(Default)]
pub struct Memory {
    missing: MissingTopics,
    remarks: Remarks,
    /// The configs of this chunk of topics are compared next.
    next_chunk: usize,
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
        let Memory { missing, remarks, next_chunk } = memory;
        let listing = self.listing(remarks).await.inspect_err(|_| {
            missing.no_listing();
            self.metrics.of(&self.mirror).topic_metadata_refresh_errors.fetch_add(1, Ordering::Relaxed);
        })?;
        let image = self.metadata.image();
        let plan = topics::plan(&image, &self.mirror, &listing);
        self.waiting.listed(&plan.waits);
        for complaint in &plan.complaints {
            if remarks.is_new(complaint) {
                warn!(mirror = %self.mirror, complaint, "source topic does not fit");
            }
        }
        if !topics::is_evidence(&listing) {
            missing.no_listing();
        } else {
            let confirmed = self.confirm_missing(&image, &plan).await;
            let mut gone = missing.listed(confirmed);
            gone.extend(topics::made_anew(&image, &self.mirror, &listing));
            let gone = agreement::gone(&self.client, &image, gone).await;
            self.report_gone(gone, remarks).await;
        }
        let has_configs = self.create_and_grow(&plan, remarks).await;
        self.waiting.tried(&plan, |name| image.pending_mirror_topics.contains_key(name));
        self.sync_configs(&plan, *next_chunk, remarks).await;
        *next_chunk += CHUNKS_IN_A_CYCLE;
        if *next_chunk * CHUNK >= plan.present.len() {
            *next_chunk = 0;
            remarks.next_cycle();
        }
        // After a failed cycle the runner tries again soon. A new topic must not wait for the whole interval.
        let why = || SourceFailure::CouldNotAsk("it has not told the configs of new topics".to_owned());
        has_configs.then_some(()).ok_or_else(why)
    }

    /// Topics that wait to be created, and patterns that were just set.
    fn urgent(&self) -> usize {
        let image = self.metadata.image();
        image.pending_mirror_topics.values().filter(|mirror| **mirror == self.mirror).count()
            + usize::from(has_active_patterns(&image, &self.mirror))
    }

    fn longest_pause(&self, _memory: &Memory) -> Duration {
        if has_active_patterns(&self.metadata.image(), &self.mirror) {
            PAUSE_WITH_PATTERNS
        } else {
            Duration::MAX
        }
    }
}

impl Refresh {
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
            if let Some(committed) = self.propose("first contact", &[], request, remarks).await {
                // The controller's answer comes before its record does.
                self.metadata.wait_for(committed, APPLY_TIMEOUT).await;
            }
            let image = self.metadata.image();
            let recorded =
                image.mirrors.get(&self.mirror).and_then(|mirror| mirror.source_cluster_id.clone());
            if recorded.as_deref() != Some(cluster_id.as_str()) {
                return Err(SourceFailure::CouldNotAsk("its cluster id is not recorded yet".to_owned()));
            }
        }
        Ok(found)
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

    /// `false`: the source could not be asked for the configs of some new topics.
    async fn create_and_grow(&self, plan: &TopicPlan, remarks: &mut Remarks) -> bool {
        let mut has_configs = true;
        for chunk in plan.creates.chunks(CHUNK) {
            let names: Vec<Arc<str>> = chunk.iter().map(|(name, ..)| name.clone()).collect();
            // Created with its configs, or later: never with the wrong ones.
            let Some(configs) = self.configs_of(&names, remarks).await else {
                has_configs = false;
                continue;
            };
            let disputed = agreement::disputed_creations(&self.client, &configs).await;
            has_configs &= disputed.is_empty();
            let (mut creates, mut created) = (Vec::new(), Vec::new());
            for (name, topic_id, partitions) in chunk {
                let Some(configs) = configs.get(name).filter(|_| !disputed.contains(name)) else {
                    self.waiting.lacks_configs(name);
                    continue;
                };
                created.push(name.clone());
                creates.push(wire::Create {
                    mirror: self.mirror.to_string(),
                    topic: name.to_string(),
                    topic_id: bytes::Bytes::copy_from_slice(topic_id.0.as_bytes()),
                    partitions: *partitions,
                    configs: configs.clone().into_iter().collect(),
                });
            }
            if creates.is_empty() {
                continue;
            }
            let request = ProposeMirrorRequest { creates, ..Default::default() };
            self.propose("new topics", &created, request, remarks).await;
        }
        if !plan.grows.is_empty() {
            let grows = plan.grows.iter().map(|(_, topic_id, partitions)| wire::Grow {
                mirror: self.mirror.to_string(),
                topic_id: bytes::Bytes::copy_from_slice(topic_id.0.as_bytes()),
                partitions: *partitions,
            });
            let request = ProposeMirrorRequest { grows: grows.collect(), ..Default::default() };
            let names: Vec<Arc<str>> = plan.grows.iter().map(|(name, ..)| name.clone()).collect();
            self.propose("new partitions", &names, request, remarks).await;
        }
        has_configs
    }

    async fn sync_configs(&self, plan: &TopicPlan, first_chunk: usize, remarks: &mut Remarks) {
        let excluded = self.client.settings();
        for chunk in plan.present.chunks(CHUNK).skip(first_chunk).take(CHUNKS_IN_A_CYCLE) {
            let Some(found) = self.configs_of(chunk, remarks).await else { continue };
            let image = self.metadata.image();
            let (mut planned, mut deleting) = (Vec::new(), Vec::new());
            for (name, wanted) in &found {
                let resource =
                    ConfigResource { resource_type: ConfigResourceType::Topic, name: name.clone() };
                let current = image.configs.get(&resource).map(|configs| &**configs);
                let Some(topic) = image.topic(name) else { continue };
                let mut change = configs::difference(wanted, current, |key| excluded.excludes(key));
                if topic.partitions.iter().any(|partition| partition.mirror.preparing_cut.is_none()) {
                    change = change.and_then(|change| change.without_retention(current));
                }
                let Some(change) = change else { continue };
                let harmless = change.clone().without_retention(current);
                if !change.stricter(topic_config_sources(&image, self.broker, &self.file, name)).is_empty() {
                    deleting.push((name.clone(), topic.id));
                }
                planned.push((name, topic, change, harmless));
            }
            let disputed = agreement::disputed_changes(&self.client, &deleting, &found).await;
            let (mut changes, mut changed) = (Vec::new(), Vec::new());
            for (name, topic, change, harmless) in planned {
                let is_agreed = !disputed.contains(name);
                if !is_agreed && remarks.is_new(&format!("{name}: disputed")) {
                    warn!(mirror = %self.mirror, topic = &**name,
                        "a config that deletes more waits until two brokers of the source answer, and all agree");
                }
                if let Some(change) = if is_agreed { Some(change) } else { harmless } {
                    changed.push(name.clone());
                    changes.push(wire::Configs {
                        mirror: self.mirror.to_string(),
                        topic_id: bytes::Bytes::copy_from_slice(topic.id.0.as_bytes()),
                        set: change.set.into_iter().collect(),
                        unset: change.unset,
                    });
                }
            }
            if !changes.is_empty() {
                let request = ProposeMirrorRequest { configs: changes, ..Default::default() };
                self.propose("configs", &changed, request, remarks).await;
            }
        }
    }

    /// A topic whose configs the source does not tell is left out: it is not created with the wrong ones.
    async fn configs_of(&self, topics: &[Arc<str>], remarks: &mut Remarks) -> Option<Configs> {
        let excluded = self.client.settings();
        let not_read = |topic: &str, why: String, remarks: &mut Remarks| {
            self.metrics.of(&self.mirror).topic_config_sync_errors.fetch_add(1, Ordering::Relaxed);
            if remarks.is_new(&format!("{topic}: {why}")) {
                warn!(mirror = %self.mirror, topic, %why, "topic configs of the source are not read");
            }
        };
        match self.client.call(Request::DescribeConfigs(configs::request(topics))).await {
            Ok((Response::DescribeConfigs(answer), _)) => {
                let mut found = Configs::new();
                for result in &answer.results {
                    let topic: Arc<str> = Arc::from(result.resource_name.as_str());
                    match configs::refusal(result) {
                        Some(why) => not_read(&topic, why, remarks),
                        None => {
                            drop(found.insert(topic, configs::wanted(result, |key| excluded.excludes(key))))
                        }
                    }
                }
                Some(found)
            }
            Ok(_) => None,
            Err(why) => {
                not_read("", why.to_string(), remarks);
                None
            }
        }
    }

    /// One bad item never blocks the rest: each has a result of its own, in the order of `topics`.
    /// Returns the offset at which the accepted items are committed.
    async fn propose(
        &self,
        what: &str,
        topics: &[Arc<str>],
        request: ProposeMirrorRequest,
        remarks: &mut Remarks,
    ) -> Option<MetadataOffset> {
        match self.controller.propose(request).await {
            Ok(answer) if answer.error_code == 0 => {
                for (index, result) in answer.results.iter().enumerate() {
                    let (topic, why) = (topics.get(index).map_or("", |topic| topic), &result.error_message);
                    let code = result.error_code;
                    if code != 0 {
                        self.waiting.refused(topic, why);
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
            Ok(answer) => {
                warn!(mirror = %self.mirror, what, code = answer.error_code, "mirror change is refused")
            }
            Err(why) => warn!(mirror = %self.mirror, what, why, "mirror change is not committed"),
        }
        None
    }
}
