//! PURE: finds the finished failovers that have no report yet, and builds one from the metadata and the brokers'
//! answers. It shows the operator what the failover has truncated or lost (ADR 88).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use common::ids::TopicId;
use common::metadata::commands::{Effect, MirrorCommand};
use common::metadata::image::TopicImage;
use common::metadata::operations::State;
use common::metadata::record::ConfigResourceType;
use common::metadata::synchronous::SyncMode;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::status::blocking_brokers::lowered;
use kagami_mirror::status::failover_report::claim::{Moment, SyncFacts};
use kagami_mirror::status::failover_report::compose;
use kagami_mirror::status::failover_report::facts::{Facts, PartitionFacts, copied_metadata};
use kagami_mirror::synchronous::claim::failover_claim;
use kagami_mirror::synchronous::witness::ACTOR;
use kagami_mirror::topics::skipped;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::failover_report::{FailoverReport, SyncsAtFailover};

use crate::control::mirror::lookup::{BOOTSTRAP_SERVERS_CONFIG, every_partition_writable};

/// A failover that has ended, and has no report yet.
pub struct Due {
    image: Arc<MetadataImage>,
    /// One request makes two entries if some of its topics were in a failback.
    entries: Vec<MirrorCommand>,
}

/// The answer of each broker that has answered.
pub type Answers = Vec<(i32, DescribedMirror)>;

fn released<'a>(image: &'a MetadataImage, entry: &'a MirrorCommand) -> impl Iterator<Item = &'a TopicImage> {
    entry.released.iter().flatten().filter_map(move |id| image.topic_by_id(*id)).map(|topic| &**topic)
}

/// A topic that is a copy again has left the failover too.
pub fn is_due(image: &MetadataImage, entry: &MirrorCommand) -> bool {
    entry.awaits_report
        && released(image, entry)
            .all(|topic| !topic.is_failover_accepted() || every_partition_writable(topic))
}

impl Due {
    pub fn oldest(image: &Arc<MetadataImage>) -> Option<Due> {
        let awaiting = Vec::from_iter(image.commands.iter().filter(|entry| entry.awaits_report));
        let entries = awaiting
            .chunk_by(|one, next| (one.id, one.at_ms, &one.mirror) == (next.id, next.at_ms, &next.mirror))
            .find(|entries| entries.iter().all(|entry| is_due(image, entry)))?;
        Some(Due { image: image.clone(), entries: entries.iter().map(|entry| (*entry).clone()).collect() })
    }

    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    pub fn mirror(&self) -> &str {
        &self.entries[0].mirror
    }

    fn topics(&self) -> Vec<&TopicImage> {
        let mut topics = Vec::from_iter(self.entries.iter().flat_map(|entry| released(&self.image, entry)));
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        topics
    }

    /// The brokers tell nothing of this failover once the mirror is deleted, or the topic is a copy again.
    fn can_be_reported(&self, topic: &TopicImage) -> bool {
        self.image.mirrors.contains_key(self.mirror())
            && topic.mirror.as_ref().is_some_and(|of| of.removed && *of.mirror == *self.mirror())
    }

    /// The ages in `answers` count from `asked_ms`. False: a leader has not reported its part, and may do so later.
    pub fn facts(&self, answers: &Answers, asked_ms: i64) -> (Facts, bool) {
        let mut reports = HashMap::new();
        for (broker, mirror) in answers {
            for topic in &mirror.topics {
                let own = topic.partitions.iter().filter(|one| one.leader_id.0 == *broker && one.writable);
                reports.extend(own.map(|one| ((TopicId(topic.topic_id), one.partition_index), one)));
            }
        }
        let (topics, mut partitions, mut is_whole) = (self.topics(), Vec::new(), true);
        for topic in &topics {
            let can_be_reported = self.can_be_reported(topic);
            for index in (0..).take(topic.partitions.len()) {
                let reported = reports.get(&(topic.id, index)).filter(|_| can_be_reported);
                is_whole &= reported.is_some() || !can_be_reported;
                partitions.push(match reported {
                    Some(reported) => PartitionFacts::of(&topic.name, reported, asked_ms),
                    None => PartitionFacts {
                        topic: topic.name.to_string(),
                        partition: index,
                        ..Default::default()
                    },
                });
            }
        }
        let syncs = oldest_syncs(answers, &topics);
        let configs = self.image.config(ConfigResourceType::Mirror, self.mirror());
        let names = topics.iter().map(|topic| &*topic.name);
        let facts = Facts {
            mirror: self.mirror().to_owned(),
            source_bootstrap: configs.and_then(|values| values.get(BOOTSTRAP_SERVERS_CONFIG)).cloned(),
            at_ms: self.entries[0].at_ms,
            partitions,
            absent_topics: self.absent_topics(),
            metadata: copied_metadata(
                syncs.map(|noted| &noted.group_offsets),
                syncs.map(|noted| &noted.acls),
                asked_ms.saturating_sub(syncs.map_or(0, |noted| noted.noted_ms_ago)),
            ),
            sync: self.sync(&topics),
            made_drill_final: self.entries.iter().any(|entry| entry.effect == Effect::MakesDrillFinal),
            fewer_replicas: lowered(&self.image, names).into_iter().map(str::to_owned).collect(),
        };
        let reasons = answers.iter().flat_map(|(_, mirror)| mirror.readiness.iter().flatten());
        let lacking = reasons.filter(|reason| *reason.code == *ReasonCode::PartitionsMissing.name());
        let lacking =
            BTreeSet::from_iter(lacking.filter_map(|reason| reason.topic.as_deref().map(str::to_owned)));
        (facts.lacking_partitions_of(&lacking), is_whole)
    }

    fn absent_topics(&self) -> Vec<String> {
        let operation = self.image.operations.get(self.entries[0].id);
        let asked = operation.into_iter().flat_map(|stored| &stored.topics).map(|topic| topic.name.as_str());
        let named = self.entries.iter().flat_map(|entry| &entry.topics).map(String::as_str);
        let pending = asked.chain(named).filter(|name| self.image.topic(name).is_none()).map(str::to_owned);
        let is_all = operation.is_some_and(|stored| stored.is_all);
        pending.chain(skipped::stored(&self.image, self.mirror()).into_iter().filter(|_| is_all)).collect()
    }

    /// The operation has stored its claim with the last release. An older request leaves no operation.
    fn sync(&self, topics: &[&TopicImage]) -> SyncFacts {
        let (image, ids) = (self.image(), HashSet::<TopicId>::from_iter(topics.iter().map(|topic| topic.id)));
        let operation =
            image.operations.get(self.entries[0].id).filter(|stored| stored.progress.state == State::Done);
        let claim = match operation {
            Some(operation) => operation.progress.sync.clone(),
            None => failover_claim(image, self.mirror(), |topic| ids.contains(&topic.id)),
        };
        let has_ended = topics.iter().all(|topic| topic.is_failover_accepted());
        let settled = topics.iter().filter(|topic| image.decided(topic).is_some());
        let request = image.synchronous.requests.get(self.mirror());
        SyncFacts {
            told: claim,
            moment: if has_ended || operation.is_some() { Moment::Done } else { Moment::Unfinished },
            no_settle: false,
            is_fallback: request.is_some_and(|request| request.mode == SyncMode::Fallback),
            topics: settled.map(|topic| topic.name.to_string()).collect(),
        }
    }

    /// On the draft. If an earlier try was committed after all, its report stays.
    pub fn store(&self, facts: &Facts) -> impl FnOnce(&MetadataImage) -> Vec<MetadataRecord> + Send + use<> {
        let entries = self.entries.iter().map(|entry| entry.number).collect();
        let is_automatic = self.entries[0].principal == ACTOR;
        let report = Arc::new(FailoverReport { entries, is_automatic, ..compose(facts) });
        move |draft: &MetadataImage| {
            let awaits =
                |entry: &MirrorCommand| entry.awaits_report && report.entries.contains(&entry.number);
            let is_awaited = draft.commands.iter().any(awaits);
            Vec::from_iter(is_awaited.then_some(MetadataRecord::FailoverReport { report }))
        }
    }
}

/// A failover that ends a drill takes topics that have left the mirror at different times. `None`: no broker remembers
/// the syncs of some topic.
fn oldest_syncs<'a>(answers: &'a Answers, topics: &[&TopicImage]) -> Option<&'a SyncsAtFailover> {
    let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id.0));
    let all = answers.iter().flat_map(|(_, mirror)| &mirror.syncs_at_failovers);
    let fitting = Vec::from_iter(all.filter(|noted| noted.topic_ids.iter().any(|id| ids.contains(id))));
    let covered = BTreeSet::from_iter(fitting.iter().flat_map(|noted| &noted.topic_ids).copied());
    fitting.into_iter().max_by_key(|noted| noted.noted_ms_ago).filter(|_| covered.is_superset(&ids))
}
