//! Answers PlanMirror: what a change of a mirror would delete in this cluster, so that an operator can see that first.
//!
//! A topic that becomes a copy gets a *cut*: the truncation of the records that its source lacks. It also takes the
//! source's log start and configs, which can delete more. Each leader counts this for its partitions, with the
//! questions of PREPARING, and the broker that was asked joins the answers. Configs in the request hold secrets, and
//! the listener between brokers may lack TLS. So with configs the client must ask each leader itself (ADR 34).
//!
//! This file counts the cuts. `older` counts the records below the source's log start, `configs` finds the configs that
//! delete more, and `cleaners` the differences that compaction has left. `room` sizes the salvage files. `refusals` has
//! the obstacles that do not depend on the logs, and `pushing` passes on the questions about a push to Apache Kafka.
//!
//! The invariant: a plan changes no log, and a partition that cannot be counted is unknown, never 0.

mod cleaners;
mod configs;
mod older;
mod pushing;
mod refusals;
mod room;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_log::Tail;
use common::config::BrokerConfig;
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::process::concurrent::{join_all, spawn_blocking};
use common::process::task::spawn_on;
use kagami_mirror::operation::loss::{Consent, LossKind, LossKinds};
use kagami_mirror::operation::source_change::is_other_source;
use kagami_mirror::reason::{ReasonCode, Refusal};
use protocol::mirror::cut_detail::CutDetail;
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic, TopicToPlan};
use protocol::mirror::{PlanMirrorRequest, PlanMirrorResponse};
use protocol::{ErrorCode, Request, Response, StrBytes};

use self::configs::SourceConfigs;
use crate::Mirroring;
use crate::deps::LocalPartition;
use crate::manager::{Planned, Positions};
use crate::source::writer_epochs::add_directions;
use crate::source::{SourceClient, SourceIdentity, SourceSettings};
use crate::state::{
    CutDecision, MirrorFacts, SourceBounds, SourceFailure, SourcePosition, Waiting, decide_cut, deleted_by,
};

pub const PEER_TIMEOUT: Duration = Duration::from_secs(25);
/// For all partitions of one leader.
const COUNTING: Duration = Duration::from_secs(5);
const APPLYING: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Topics become copies.
    Addition,
    /// Copies take the log start and the configs of their source.
    Following,
    /// Nothing is counted. The source tells whether it would allow an undo.
    Drill,
}

pub fn source_of(mirroring: &Mirroring, mirror: &str) -> Result<Arc<SourceClient>, (ErrorCode, String)> {
    let client = mirroring.manager.source(mirror, &mirroring.cache.image());
    client.ok_or_else(|| (ErrorCode::UnknownMirror, format!("there is no mirror '{mirror}'")))
}

/// For the plan of a change of source: a client that accepts only the new source. `settings`: instead of the stored
/// ones. `None`: the request is for the source that the mirror has.
pub fn new_source_of(
    mirroring: &Mirroring,
    image: &MetadataImage,
    request: &PlanMirrorRequest,
    settings: Option<SourceSettings>,
) -> Option<Arc<SourceClient>> {
    let (mirror, mirrors) = (request.mirror_name.as_str(), mirroring.manager.mirrors());
    if !is_other_source(image, mirror, &request.new_source) {
        return None;
    }
    let settings = settings.unwrap_or_else(|| mirrors.settings_of(image, mirror));
    let client = mirrors.trial_client(mirror, image, settings.clone());
    let own_cluster_id = client.identity().own_cluster_id.clone();
    let source_cluster_id = Some(request.new_source.to_string());
    client.reconfigure(settings, SourceIdentity { own_cluster_id, source_cluster_id });
    Some(Arc::new(client))
}

/// On the mirrors' own runtime: a source that hangs must not hold up the work of this cluster.
pub async fn of_mirror(
    mirroring: &Arc<Mirroring>,
    defaults: Arc<BrokerConfig>,
    request: PlanMirrorRequest,
) -> Result<Vec<PlannedTopic>, (ErrorCode, String)> {
    let client = match new_source_of(mirroring, &mirroring.cache.image(), &request, None) {
        Some(client) => client,
        None => source_of(mirroring, &request.mirror_name)?,
    };
    let plan = Plan::new(mirroring, client, defaults, request, false).await?;
    let planned = spawn_on(&mirroring.runtime, "mirror-plan", plan.run()).await;
    planned.map(|plan| plan.topics).map_err(|_| given_up())
}

pub fn given_up() -> (ErrorCode, String) {
    (ErrorCode::UnknownServerError, "the plan was given up".to_owned())
}

/// The code for what went wrong with a source; the message says the rest.
pub fn source_code(failure: &SourceFailure) -> ErrorCode {
    match failure {
        SourceFailure::CouldNotAsk(_) | SourceFailure::Denied(_) | SourceFailure::OwnLog(_) => {
            ErrorCode::NetworkException
        }
        SourceFailure::Failed(reason) => match reason.kind {
            ReasonCode::OwnCluster | ReasonCode::OtherSourceCluster => ErrorCode::InconsistentClusterId,
            ReasonCode::TopicIdMismatch => ErrorCode::InconsistentTopicId,
            _ => ErrorCode::InvalidRequest,
        },
    }
}

pub fn source_refusal(failure: &SourceFailure, why: String) -> Refusal {
    let mut refusal = Refusal::new(source_code(failure), why);
    if let SourceFailure::Failed(reason) = failure {
        refusal.reason.code = reason.kind;
    } else if let Some(code) = failure.waits_with() {
        refusal.reason.code = code;
    }
    refusal
}

fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

fn refuse(planned: &mut PlannedTopic, Refusal { code, reason }: Refusal) {
    (planned.error_code, planned.reason_code) = (code.code(), reason.code.name().into());
    planned.error_message = Some(text(reason.detail));
}

pub struct Plan {
    kind: Kind,
    client: Arc<SourceClient>,
    mirroring: Arc<Mirroring>,
    image: Arc<MetadataImage>,
    defaults: Arc<BrokerConfig>,
    mirror: Arc<str>,
    /// Without its configs.
    request: PlanMirrorRequest,
    has_configs: bool,
}

type Partitions = BTreeMap<i32, PlannedPartition>;

impl Plan {
    /// Waits until the replicas have acted on the image. Before that, a new leader does not know yet that its log lacks
    /// the records of the bucket, and would count none of them.
    pub async fn new(
        mirroring: &Arc<Mirroring>,
        client: Arc<SourceClient>,
        defaults: Arc<BrokerConfig>,
        request: PlanMirrorRequest,
        has_configs: bool,
    ) -> Result<Plan, (ErrorCode, String)> {
        let kind = match (request.drill, request.resume) {
            (true, _) => Kind::Drill,
            (_, true) => Kind::Following,
            _ => Kind::Addition,
        };
        let (image, mirror) = (mirroring.cache.image(), request.mirror_name.as_str().into());
        if !mirroring.applied.wait_for(image.offset, APPLYING).await {
            let why = format!("broker {} is still applying a change of the metadata", mirroring.broker);
            return Err((ErrorCode::LeaderNotAvailable, why));
        }
        Ok(Plan { kind, mirroring: mirroring.clone(), client, image, defaults, mirror, request, has_configs })
    }

    pub async fn run(self) -> PlanMirrorResponse {
        if let Some(question) = &self.request.push {
            return Box::pin(self.of_push(question)).await;
        }
        let mut told = SourceConfigs::default();
        let mut found = match self.kind {
            Kind::Drill => {
                return PlanMirrorResponse { topics: self.before_drill().await, ..Default::default() };
            }
            Kind::Following => self.after_pause().await,
            Kind::Addition => self.led_here(&mut told).await,
        };
        self.add_stricter_configs(&mut found, &mut told).await;
        self.add_room(&mut found, true).await;
        let mut conflicts: HashMap<Arc<str>, Refusal> = HashMap::new();
        if !self.request.only_led_here {
            let (elsewhere, copied, lacking) = tokio::join!(
                self.led_elsewhere(),
                self.copied_from_here(),
                Box::pin(self.lacking_at_new_source())
            );
            for (topic_id, partitions) in elsewhere {
                found.entry(topic_id).or_default().extend(partitions);
            }
            conflicts.extend(copied.into_iter().chain(lacking));
        }
        let topics = self.request.topics.iter().map(|asked| {
            let mut planned =
                PlannedTopic { name: asked.name.clone(), topic_id: asked.topic_id, ..Default::default() };
            let name = asked.name.0.as_str();
            let refusal = self.drilled(name).or_else(|| conflicts.get(name).cloned());
            if let Some(refusal) = refusal.or_else(|| self.paused(name)) {
                refuse(&mut planned, refusal);
            }
            let Some(topic) = self.image.topic(name) else { return planned };
            planned.topic_id = topic.id.0;
            let partitions = found.remove(&topic.id).unwrap_or_default();
            planned.partitions = partitions.into_values().collect();
            planned
        });
        let mut topics: Vec<PlannedTopic> = topics.collect();
        if self.kind == Kind::Addition && !(self.request.only_led_here || self.request.undo) {
            Box::pin(add_directions(&self.client, &self.image, self.changes_source(), &mut topics)).await;
        }
        if self.request.include_cuts && !self.request.only_led_here {
            Box::pin(self.add_failover_times(&mut topics)).await;
        }
        PlanMirrorResponse { topics, ..Default::default() }
    }

    fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.request.topics.iter().filter_map(|asked| self.image.topic(asked.name.0.as_str()))
    }

    fn changes_source(&self) -> bool {
        is_other_source(&self.image, &self.mirror, &self.request.new_source)
    }

    /// As the planned command would leave them. `None`: another broker leads the partition.
    fn facts(&self, topic: &TopicImage, index: i32) -> Option<MirrorFacts> {
        let broker = self.mirroring.broker;
        if self.changes_source() && topic.is_copy_in(&self.mirror) {
            return MirrorFacts::with_new_source(topic, broker, index);
        }
        let facts = MirrorFacts::planned(topic, broker, index, &self.mirror)?;
        let has_new_source = self.image.is_source_change(&facts.mirror, facts.association);
        Some(MirrorFacts { has_new_source, ..facts })
    }

    async fn led_here(&self, told: &mut SourceConfigs) -> HashMap<TopicId, Partitions> {
        let mut found: HashMap<TopicId, Partitions> = HashMap::new();
        let mut asked: Vec<Planned> = Vec::new();
        for topic in self.topics() {
            for index in 0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX) {
                let Some(facts) = self.facts(topic, index) else { continue };
                let id = TopicIdPartition::new(topic.id, index);
                let local = self.mirroring.replicas.partition(id);
                let Some(local) = local.map(|local| local as Arc<dyn LocalPartition>) else {
                    let why = "its log is not open here".to_owned();
                    found
                        .entry(topic.id)
                        .or_default()
                        .insert(index, unknown(index, ErrorCode::KafkaStorageError, why));
                    continue;
                };
                if let Some(why) = local.withheld() {
                    let unknown = unknown(index, ErrorCode::LeaderNotAvailable, why);
                    found.entry(topic.id).or_default().insert(index, unknown);
                    continue;
                }
                let log = local.log_range();
                if facts.preparing_cut.is_some()
                    || (log.log_end <= Offset::ZERO && !self.request.include_cuts)
                {
                    // The cut is made, or there is nothing to cut.
                    let kept = keeps(index, log.log_end, log.log_end, 0);
                    found.entry(topic.id).or_default().insert(index, kept);
                    continue;
                }
                let recopy = facts.recopy || self.request.recopy;
                // The number is what is asked for: the plan is made as if everything were allowed.
                let undo = self.request.undo;
                let kinds = LossKinds::NONE
                    .with(LossKind::SinceFailover, undo)
                    .with(LossKind::Local, !undo || facts.consent.kinds().has(LossKind::Local))
                    .with(LossKind::Unshared, recopy);
                let facts = Arc::new(MirrorFacts { recopy, consent: Consent::Any(kinds), ..facts });
                asked.push(Planned { id, facts, local });
            }
        }
        if asked.is_empty() {
            return found;
        }
        let mut positions: Positions = self.mirroring.manager.mirrors().positions(&self.client, &asked).await;
        self.ask_policies(&asked, &positions, told).await;
        let (until, mut saving) = (Instant::now() + COUNTING, Vec::new());
        for one in asked {
            let index = one.id.partition;
            let planned = match positions.remove(&one.id) {
                Some(Ok(position)) => {
                    let source = SourceBounds { log_start: position.log_start, log_end: position.log_end };
                    saving.push((one.id, source));
                    let last_epoch =
                        one.local.epoch_at(position.local.log_end.plus(-1)).map_or(-1, |epoch| epoch.0);
                    let planned = PlannedPartition { last_epoch, ..planned(index, &position, &one.facts) };
                    let planned = self.with_retained(one.id, position.local.log_start, source, planned).await;
                    self.with_cleaners(&one, &position, told, planned).await
                }
                Some(Err(why)) => unknown(index, source_code(&why), why.to_string()),
                None => {
                    unknown(index, ErrorCode::NetworkException, "the source could not be asked".to_owned())
                }
            };
            let planned = self.with_cut(one.id, until, planned).await;
            found.entry(one.id.topic_id).or_default().insert(index, planned);
        }
        // A cut that has the consent already does not wait for its file.
        saving.retain(|(id, _)| {
            let facts = self.image.topic_by_id(id.topic_id).and_then(|topic| self.facts(topic, id.partition));
            facts.is_some_and(|facts| !facts.consent.kinds().has(LossKind::Unsaved))
        });
        self.add_salvage_bytes(&mut found, saving, Instant::now() + COUNTING).await;
        found
    }

    async fn with_cut(
        &self,
        id: TopicIdPartition,
        until: Instant,
        planned: PlannedPartition,
    ) -> PlannedPartition {
        if !self.request.include_cuts || planned.records_to_delete <= 0 {
            return planned;
        }
        let Some(partition) = self.mirroring.replicas.partition(id) else { return gone(id) };
        let tail = Tail::behind(&partition.shared_log(), Offset(planned.keeps_up_to));
        let salvage = self.mirroring.salvage.clone();
        previewed(planned, move || salvage.preview(&tail, until)).await
    }

    async fn led_elsewhere(&self) -> HashMap<TopicId, Partitions> {
        let mut leaders: BTreeMap<BrokerId, BTreeSet<TopicId>> = BTreeMap::new();
        let mut found: HashMap<TopicId, Partitions> = HashMap::new();
        for topic in self.topics() {
            for (index, partition) in (0..).zip(topic.partitions.iter()) {
                match partition.registration.leader {
                    Some(leader) if leader == self.mirroring.broker => {}
                    Some(leader) if self.has_configs => {
                        let why = format!("broker {leader} leads it, and must be asked itself");
                        let unknown = unknown(index, ErrorCode::NotLeaderOrFollower, why);
                        found.entry(topic.id).or_default().insert(index, unknown);
                    }
                    Some(leader) => {
                        leaders.entry(leader).or_default().insert(topic.id);
                    }
                    None => {
                        let why = "it has no leader".to_owned();
                        let unknown = unknown(index, ErrorCode::LeaderNotAvailable, why);
                        found.entry(topic.id).or_default().insert(index, unknown);
                    }
                }
            }
        }
        let answers = leaders
            .iter()
            .map(|(leader, topics)| async move { (*leader, topics, self.ask_leader(*leader, topics).await) });
        for (leader, topics, answer) in join_all(answers).await {
            let told = answer.unwrap_or_default();
            for topic_id in topics {
                let mut told: Partitions = told
                    .iter()
                    .filter(|topic| topic.topic_id == topic_id.0)
                    .flat_map(|topic| &topic.partitions)
                    .map(|partition| (partition.partition_index, partition.clone()))
                    .collect();
                let Some(topic) = self.image.topic_by_id(*topic_id) else { continue };
                for (index, partition) in (0..).zip(topic.partitions.iter()) {
                    if partition.registration.leader == Some(leader) {
                        let why = format!("broker {leader}, which leads it, does not answer");
                        let planned = told
                            .remove(&index)
                            .unwrap_or_else(|| unknown(index, ErrorCode::NotLeaderOrFollower, why));
                        found.entry(*topic_id).or_default().insert(index, planned);
                    }
                }
            }
        }
        found
    }

    async fn ask_leader(
        &self,
        leader: BrokerId,
        topics: &BTreeSet<TopicId>,
    ) -> Result<Vec<PlannedTopic>, String> {
        let of_leader = |asked: &&TopicToPlan| {
            self.image.topic(asked.name.0.as_str()).is_some_and(|topic| topics.contains(&topic.id))
        };
        let request = PlanMirrorRequest {
            topics: self.request.topics.iter().filter(of_leader).cloned().collect(),
            only_led_here: true,
            ..self.request.clone()
        };
        match self.mirroring.peers.call(leader, Request::PlanMirror(request), PEER_TIMEOUT).await? {
            Response::PlanMirror(answer) if answer.error_code == 0 => Ok(answer.topics),
            _ => Err("an unexpected answer".to_owned()),
        }
    }
}

/// If the preview fails, the whole partition is unknown. A client would take a missing cut for that of an older broker.
async fn previewed(
    planned: PlannedPartition,
    preview: impl FnOnce() -> CutDetail + Send + 'static,
) -> PlannedPartition {
    match spawn_blocking(preview).await {
        Ok(cut) => PlannedPartition { cut: Some(cut), ..planned },
        Err(error) => {
            let why = format!("its leader could not count the records of the cut: {error}");
            unknown(planned.partition_index, ErrorCode::UnknownServerError, why)
        }
    }
}

fn keeps(index: i32, log_end: Offset, up_to: Offset, records: i64) -> PlannedPartition {
    PlannedPartition {
        partition_index: index,
        log_end_offset: log_end.0,
        keeps_up_to: up_to.0,
        records_to_delete: records,
        older_records: 0,
        ..Default::default()
    }
}

fn unknown(index: i32, code: ErrorCode, why: String) -> PlannedPartition {
    PlannedPartition {
        partition_index: index,
        error_code: code.code(),
        error_message: Some(text(why)),
        ..Default::default()
    }
}

/// The replica has left this broker while the plan waited. Half a plan would pass for a whole one, so the client must
/// ask again.
fn gone(id: TopicIdPartition) -> PlannedPartition {
    unknown(id.partition, ErrorCode::NotLeaderOrFollower, "its leader has just changed".to_owned())
}

fn code_of(waiting: &Waiting) -> ReasonCode {
    match waiting {
        Waiting::SourceIsEmpty | Waiting::SourceLostRecords { .. } => ReasonCode::SourceShorter,
        Waiting::SourceIsReadOnly => ReasonCode::ReadOnlySource,
        Waiting::SharesNothing { .. } => ReasonCode::SourceDiffers,
        Waiting::HasLocalRecords { .. } | Waiting::NotShown { .. } => ReasonCode::NeedsConsent,
    }
}

fn planned(index: i32, position: &SourcePosition, facts: &MirrorFacts) -> PlannedPartition {
    let local = position.local;
    let older = |stays_until: i64| (position.log_start.0.min(stays_until) - local.log_start.0).max(0);
    match decide_cut(position, facts) {
        CutDecision::Cut(offset) => {
            let deleted = deleted_by(local, offset);
            let records_to_copy = (position.log_end.0 - (local.log_end.0 - deleted).min(offset.0)).max(0);
            let below_cut = (offset.0 - position.log_start.0).max(0);
            PlannedPartition {
                records_to_copy,
                uncopied_records: if offset <= local.log_start { below_cut } else { 0 },
                older_records: older(local.log_end.0 - deleted),
                ..keeps(index, local.log_end, offset.min(local.log_end), deleted)
            }
        }
        CutDecision::Wait(waiting) => PlannedPartition {
            partition_index: index,
            error_message: Some(text(waiting.to_string())),
            reason_code: code_of(&waiting).name().into(),
            log_end_offset: local.log_end.0,
            // Only this wait ends without a new request. Step 1 of a switchover asks while the source is read-only.
            older_records: if waiting == Waiting::SourceIsReadOnly { older(local.log_end.0) } else { 0 },
            ..Default::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use broker_log::LogRange;
    use broker_replica::testing::{PATIENCE as LIMIT, id};
    use common::metadata::record::PartitionChange;

    use super::*;
    use crate::state::{LastMirrored, SourceFailure};
    use crate::testing::{Cluster, FakePartition, FakeSource};

    fn assert_unknown(told: &PlannedPartition, code: ErrorCode) {
        assert_eq!((told.error_code, told.records_to_delete), (code.code(), -1), "{told:?}");
    }

    #[tokio::test]
    async fn a_preview_that_fails_makes_the_partition_unknown() {
        let told = previewed(keeps(3, Offset(10), Offset(5), 5), || panic!("a fault of the preview")).await;
        assert_unknown(&told, ErrorCode::UnknownServerError);
        assert_eq!(told.partition_index, 3);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_step_gives_half_a_plan_for_a_replica_that_has_moved_away() {
        let cluster = Cluster::start(2, 1).await;
        cluster.create_topic(1);
        // Nobody answers its fetches, so the leader must not wait for it.
        cluster.fence(2, true);
        cluster.produce_all(1, 5).await;
        cluster.produce_all(1, 5).await;
        let broker = &cluster.broker(1).context;
        let plan = Plan {
            kind: Kind::Addition,
            client: FakeSource::new(Vec::new()).client(),
            mirroring: broker.mirroring.clone(),
            image: cluster.image(),
            defaults: Arc::new(broker.config.clone()),
            mirror: "m".into(),
            request: PlanMirrorRequest { include_cuts: true, ..Default::default() },
            has_configs: false,
        };
        let half = PlannedPartition { older_records: 2, ..keeps(0, Offset(10), Offset(5), 5) };
        let until = Instant::now() + LIMIT;
        let whole = plan.with_cut(id(0), until, half.clone()).await;
        assert_eq!(whole.cut.map(|cut| cut.records), Some(5));

        let moved = PartitionChange {
            leader: Some(Some(BrokerId(2))),
            isr: Some(vec![BrokerId(2)]),
            replicas: Some(vec![BrokerId(2)]),
            directories: Some(vec![DirectoryId::ZERO]),
            ..PartitionChange::default()
        };
        cluster.commit(vec![Cluster::change(0, moved)]);
        let (log_start, log_end) = (Offset(2), Offset(20));
        let position = SourcePosition {
            log_start,
            log_end,
            last_mirrored: LastMirrored::NotSupported,
            newest_cut: None,
            local: LogRange { log_start: Offset(0), log_end: Offset(10), compacted_end: Offset(0) },
            shared_end: Some(Offset(5)),
        };
        let facts = Arc::new(crate::testing::facts());
        let one = Planned { id: id(0), facts, local: FakePartition::new(0) };
        let steps = [
            plan.with_retained(id(0), Offset(0), SourceBounds { log_start, log_end }, half.clone()).await,
            plan.with_cleaners(&one, &position, &SourceConfigs::default(), half.clone()).await,
            plan.with_cut(id(0), until, half).await,
        ];
        for told in &steps {
            assert_unknown(told, ErrorCode::NotLeaderOrFollower);
        }
    }

    #[test]
    fn a_plan_tells_what_goes_what_waits_and_never_0_for_unknown() {
        let local = LogRange { log_start: Offset(0), log_end: Offset(150), compacted_end: Offset(0) };
        let position = |shared_end: Option<i64>| SourcePosition {
            log_start: Offset(120),
            log_end: Offset(400),
            last_mirrored: LastMirrored::NotSupported,
            newest_cut: None,
            local,
            shared_end: shared_end.map(Offset),
        };
        let facts = MirrorFacts {
            consent: Consent::Any(LossKinds::only(LossKind::Local)),
            ..crate::testing::facts()
        };
        let numbers = |planned: &PlannedPartition| {
            (planned.log_end_offset, planned.keeps_up_to, planned.records_to_delete)
        };
        assert_eq!(numbers(&planned(0, &position(Some(100)), &facts)), (150, 100, 50));
        assert_eq!(numbers(&planned(0, &position(Some(150)), &facts)), (150, 150, 0));
        let waits = planned(0, &position(None), &facts);
        assert_eq!(numbers(&waits), (150, -1, -1));
        assert!(waits.error_message.is_some_and(|why| why.contains("150 records")));
        let anew = MirrorFacts { consent: Consent::Any(LossKinds::ALL), ..facts };
        assert_eq!(numbers(&planned(0, &position(None), &anew)), (150, 0, 150));
        let older = |shared_end| planned(0, &position(shared_end), &anew).older_records;
        assert_eq!([Some(150), Some(100), None].map(older), [120, 100, 0], "no record counts twice");
        let uncopied = |start| {
            let local = LogRange { log_start: Offset(start), ..local };
            planned(0, &SourcePosition { local, ..position(Some(130)) }, &anew).uncopied_records
        };
        assert_eq!([0, 140].map(uncopied), [0, 10], "an emptied log begins at the cut");
        let failure = SourceFailure::CouldNotAsk("down".to_owned());
        let unknown = unknown(3, source_code(&failure), failure.to_string());
        assert_eq!((unknown.error_code != 0, numbers(&unknown)), (true, (-1, -1, -1)));
        assert!(!matches!(decide_cut(&position(None), &anew), CutDecision::Wait(Waiting::SourceIsEmpty)));
    }
}
