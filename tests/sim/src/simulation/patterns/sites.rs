//! The two clusters, the clients of paris, and the mirror that creates and copies topics at berlin.

use std::collections::BTreeMap;

use common::config::mirror::topics::INCLUDE;
use common::ids::*;
use common::metadata::features::METADATA_LEVEL;
use common::metadata::fences::FenceStage;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation};
use common::metadata::record::{ConfigResource, ConfigResourceType, CutKind, MetadataBatch, MetadataRecord};
use common::metadata::{MetadataDelta, MetadataImage};
use common::mirror_state::{MIRROR_NAME_CONFIG, MIRROR_STATE_TOPIC, SourceGone};
use common::security::acl::{Acl, Operation, Origin, Policy, Resource};
use controller::control::ControlSettings;
use controller::control::mirror::operation::{Deciding, settle, start};
use controller::control::mirror::sides::fence::lift_expired;
use controller::control::mirror::{synchronous, topic_events};
use kagami_mirror::sides::covered_topics::{Fit, Fitting, OldSource, unmoved};
use uuid::Uuid;

use super::{Mutation, Seed, require};
use crate::simulation::direction::site::{level, registration};
use crate::simulation::world::Violation;

pub(super) const MIRROR: &str = "dr";
pub(super) const BACK: &str = "back";
pub(super) const PATTERN: &str = "t-[a-z0-9]+";
/// Nobody deletes this topic.
pub(super) const FIRST: TopicId = TopicId(Uuid::from_u128(10));
/// The operator and the mirror's user have no permission on this name at paris.
pub(super) const SECRET: &str = "t-secret";
pub(super) const OPERATION: Uuid = Uuid::from_u128(1);
pub(super) const PERMISSIONS: &str = "rules.md#patterns-are-covered: a pattern gives nobody a permission";

const NOTHING_UNSEEN: &str =
    "rules.md#patterns-are-covered: a fitting topic has one writable site and a copy, or both sites name it";
const MOST_TOPICS: u128 = 14;

/// The oracle's own reading of `PATTERN`.
pub(super) fn fits(topic: &TopicImage) -> bool {
    topic.name.starts_with("t-")
}

pub(super) fn config(
    resource_type: ConfigResourceType,
    name: &str,
    key: &str,
    value: &str,
) -> MetadataRecord {
    let resource = ConfigResource { resource_type, name: name.into() };
    MetadataRecord::Config { resource, key: key.to_owned(), value: Some(value.to_owned()) }
}

pub(super) fn new_topic(name: &str, topic_id: TopicId) -> Vec<MetadataRecord> {
    let partition = MetadataRecord::Partition { topic_id, partition: 0, registration: registration() };
    vec![MetadataRecord::Topic { topic_id, name: name.into() }, partition]
}

pub(super) struct Site {
    pub image: MetadataImage,
    pub settings: ControlSettings,
    /// It copies the other site.
    pub mirror: &'static str,
    /// Also of deleted topics.
    ends: BTreeMap<TopicId, i64>,
}

impl Site {
    fn new(seed: &Seed, name: &str, mirror: &'static str, source: &str) -> Site {
        let mut settings = ControlSettings { cluster_id: name.to_owned(), ..ControlSettings::default() };
        settings.acl.policy = Some(Policy { allow_if_no_acl: true, ..Policy::default() });
        let mut site = Site { image: MetadataImage::default(), settings, mirror, ends: BTreeMap::new() };
        site.commit(seed, vec![MetadataRecord::Cluster { cluster_id: name.into() }, level(METADATA_LEVEL)]);
        site.commit(seed, new_topic(MIRROR_STATE_TOPIC, TopicId(Uuid::from_u128(1))));
        let source = MetadataRecord::MirrorSource { name: mirror.into(), source_cluster_id: source.into() };
        site.commit(seed, vec![MetadataRecord::Mirror { name: mirror.into() }, source]);
        site.commit(seed, vec![config(ConfigResourceType::Mirror, mirror, INCLUDE, PATTERN)]);
        site
    }

    /// In the order of their names.
    pub fn topics(&self) -> Vec<&TopicImage> {
        let topics = self.image.topics.by_name.values().filter_map(|id| self.image.topic_by_id(*id));
        topics.map(|topic| &**topic).filter(|topic| *topic.name != *MIRROR_STATE_TOPIC).collect()
    }

    pub fn end(&self, topic: TopicId) -> i64 {
        self.ends.get(&topic).copied().unwrap_or(0)
    }

    pub fn takes_writes(&self, id: TopicId) -> bool {
        self.image.topic_by_id(id).is_some_and(|topic| topic.is_writable(0))
            && !self.image.fences.contains_key(&id)
    }

    /// From now on only a stranger has permissions on this name.
    pub fn guard(&mut self, seed: &Seed, name: &str) {
        let acl = Acl::allow("User:stranger", Operation::All, Resource::Topic(name));
        self.commit(seed, vec![MetadataRecord::Acl { acl, origin: Origin::operator() }]);
    }

    pub fn decide<T>(&self, seed: &mut Seed, decision: impl FnOnce(&mut Deciding<'_>) -> T) -> T {
        let (image, settings, wall_ms) = (&self.image, &self.settings, seed.now_ms());
        decision(&mut Deciding { image, settings, random: &mut seed.random, wall_ms })
    }

    /// Of all topics.
    pub fn start(&mut self, seed: &mut Seed, kind: Kind, duration_ms: i64) {
        let mut operation = MirrorOperation {
            id: OPERATION,
            mirror: self.mirror.into(),
            kind,
            is_all: true,
            principal: "User:operator".to_owned(),
            ..MirrorOperation::default()
        };
        (operation.note.id, operation.options.duration_ms) = (OPERATION, duration_ms);
        seed.note(|| format!("{} starts {kind:?}", self.settings.cluster_id));
        let started = self.decide(seed, |deciding| start(deciding, operation, &|_, _| true));
        self.commit(seed, started.expect("nothing stands in the way of the operation").records);
    }

    /// The leaders cut and release, and the controller ends what is over.
    pub fn work(&mut self, seed: &Seed) {
        let due = self.topics().into_iter().filter_map(due_from_leader).collect();
        self.commit(seed, due);
        self.commit(seed, lift_expired(&self.image, seed.now_ms()));
        self.commit(seed, settle(&self.image, seed.now_ms()));
    }

    pub fn delete_one(&mut self, seed: &mut Seed) {
        let topics = self.topics().into_iter().filter(|topic| topic.id != FIRST && topic.is_writable(0));
        let Some(topic) = seed.random.pick(&Vec::from_iter(topics)) else { return };
        seed.note(|| format!("{} deletes {}", self.settings.cluster_id, topic.name));
        let record = MetadataRecord::RemoveTopic { topic_id: topic.id };
        self.commit(seed, vec![record]);
    }

    /// As the controller's writer.
    pub fn commit(&mut self, seed: &Seed, mut records: Vec<MetadataRecord>) {
        if records.is_empty() {
            return;
        }
        let mut following = topic_events::follow(&self.image, &self.settings, seed.now_ms(), &records);
        if let Some(mutation) = seed.mutation {
            self.forge(mutation, &mut records, &mut following);
        }
        records.extend(following);
        records.extend(synchronous::follow(&self.image, &records, Default::default()));
        let (offset, predecessor_term) = (self.image.offset.next(), self.image.term);
        let batch = MetadataBatch { term: Term(1), offset, predecessor_term, timestamp_ms: 0, records };
        self.image.apply(&batch, &mut MetadataDelta::default()).expect("the records fit the image");
    }

    fn forge(
        &self,
        mutation: Mutation,
        records: &mut Vec<MetadataRecord>,
        following: &mut Vec<MetadataRecord>,
    ) {
        use MetadataRecord as R;
        let creates = records.iter().any(|record| matches!(record, R::Topic { .. }));
        let fences = &self.image.fences;
        let is_hold = |record: &R| matches!(record, R::SyncHold { .. });
        let waits = |id: &TopicId| {
            fences.get(id).is_some_and(|fence| fence.stage == FenceStage::Closing && fence.until_ms.is_none())
        };
        match mutation {
            Mutation::FenceSkipsNewTopics if creates => following.retain(is_hold),
            Mutation::DeletedTopicHoldsUpSwitchover if !creates => following.retain(is_hold),
            Mutation::HoldSkipsNewTopics if creates => following.retain(|record| !is_hold(record)),
            Mutation::HoldOutlivesReturn if !creates => following.retain(|record| !is_hold(record)),
            Mutation::WaitingFenceStays => {
                records.retain(
                    |record| !matches!(record, R::Fence { topic_id, fence: None } if waits(topic_id)),
                );
            }
            Mutation::NewTopicKeepsFenceVersion => {
                for record in following {
                    if let (R::Fence { fence: Some(fence), .. }, Some(before)) = (record, fences.get(&FIRST))
                    {
                        fence.version = before.version;
                    }
                }
            }
            Mutation::RejoinIsForgotten => {
                for record in records {
                    if let R::MirrorMode { mode, .. } = record {
                        mode.has_rejoined = false;
                    }
                }
            }
            _ => {}
        }
    }
}

fn due_from_leader(topic: &TopicImage) -> Option<MetadataRecord> {
    let (of, partition) = (topic.mirror.as_ref()?, topic.partitions.front()?);
    if of.removed {
        return (!topic.is_writable(0)).then(|| MetadataRecord::Release {
            topic_id: topic.id,
            partition: 0,
            association: of.association,
            offset: Offset(-1),
            source_cluster_id: String::new(),
            checked_cut_id: -1,
        });
    }
    partition.mirror.preparing_cut.is_none().then_some(MetadataRecord::Cut {
        topic_id: topic.id,
        partition: 0,
        kind: CutKind::Preparing,
        association: Some(of.association),
        offset: Offset::ZERO,
        leader_epoch: partition.registration.leader_epoch,
        broker_id: BrokerId(1),
        directory: DirectoryId::ZERO,
        log_end: None,
    })
}

pub(super) struct Sites {
    pub paris: Site,
    pub berlin: Site,
    pub is_linked: bool,
    /// The clients of paris use each of these names at most once.
    pub odd_names: Vec<&'static str>,
    /// The source does not list this topic to the mirror's user.
    pub unlisted: Option<&'static str>,
    created: u128,
}

impl Sites {
    /// berlin copies one to three topics.
    pub fn new(seed: &mut Seed) -> Sites {
        let (mut paris, berlin) =
            (Site::new(seed, "paris", BACK, "berlin"), Site::new(seed, "berlin", MIRROR, "paris"));
        paris.commit(seed, new_topic("t-first", FIRST));
        let mut sites =
            Sites { paris, berlin, is_linked: true, odd_names: Vec::new(), unlisted: None, created: 0 };
        for _ in 0..seed.random.below(3) {
            sites.create(seed);
        }
        sites.refresh(seed);
        sites.berlin.work(seed);
        sites
    }

    /// At paris. Its producer mostly writes at once.
    pub fn create(&mut self, seed: &mut Seed) -> Option<TopicId> {
        if self.created == MOST_TOPICS {
            return None;
        }
        self.created += 1;
        let name = match seed.random.below(10) {
            0 => format!("other-{}", self.created),
            1..4 if !self.odd_names.is_empty() => {
                let index = seed.random.below(self.odd_names.len());
                self.odd_names.swap_remove(index).to_owned()
            }
            _ => format!("t-{}", self.created),
        };
        seed.note(|| format!("paris creates {name}"));
        let id = TopicId(Uuid::from_u128(100 + self.created));
        self.paris.commit(seed, new_topic(&name, id));
        if seed.random.chance(700) {
            self.append(id);
        }
        Some(id)
    }

    pub fn write(&mut self, seed: &mut Seed) {
        let ids = Vec::from_iter(self.paris.topics().into_iter().map(|topic| topic.id));
        if let Some(id) = seed.random.pick(&ids) {
            self.append(id);
        }
    }

    fn append(&mut self, id: TopicId) {
        if self.paris.takes_writes(id) {
            *self.paris.ends.entry(id).or_default() += 1;
        }
    }

    /// The mirror lists the topics of paris.
    pub fn refresh(&mut self, seed: &Seed) {
        if !self.is_linked {
            return;
        }
        let (fitting, mut records) = (Fitting::in_force(&self.berlin.image, MIRROR), Vec::new());
        for topic in self.paris.topics().into_iter().filter(|topic| Some(&*topic.name) != self.unlisted) {
            if fitting.of(&topic.name, topic.id) == Fit::Arrives {
                records.extend(new_topic(&topic.name, topic.id));
                records.push(config(ConfigResourceType::Topic, &topic.name, MIRROR_NAME_CONFIG, MIRROR));
            }
        }
        for topic in
            self.berlin.topics().into_iter().filter(|it| self.paris.image.topic_by_id(it.id).is_none())
        {
            let copied = topic.mirror.as_ref().filter(|of| !of.removed && of.source_gone.is_none());
            records.extend(copied.map(|of| MetadataRecord::MirrorSourceGone {
                topic_id: topic.id,
                association: of.association,
                gone: SourceGone::Deleted,
            }));
        }
        self.berlin.commit(seed, records);
    }

    /// The fetchers of berlin catch up.
    pub fn fetch(&mut self) {
        if self.is_linked {
            let copies = self.berlin.topics().into_iter().filter(|topic| topic.is_copy_in(MIRROR));
            let ends = Vec::from_iter(copies.map(|topic| (topic.id, self.paris.end(topic.id))));
            self.berlin.ends.extend(ends);
        }
    }

    /// When no operation runs. Either site may be the only one that somebody looks at.
    pub fn require_nothing_unseen(&self) -> Result<(), Violation> {
        let (paris, berlin) = (&self.paris, &self.berlin);
        let (unmoved, old_source) = (unmoved(&paris.image, BACK), OldSource::of(&berlin.image, MIRROR));
        for topic in paris.topics().into_iter().filter(|topic| fits(topic)) {
            let is_well = match berlin.image.topic_by_id(topic.id) {
                Some(there) if there.is_copy_in(MIRROR) => paris.takes_writes(topic.id),
                Some(_) => berlin.takes_writes(topic.id) && topic.is_copy_in(BACK),
                None => {
                    paris.takes_writes(topic.id)
                        && unmoved.iter().any(|named| named.id == topic.id)
                        && old_source.as_ref().is_some_and(|old| old.keeps(&topic.name, topic.id, true))
                }
            };
            require(is_well, NOTHING_UNSEEN, &topic.name)?;
        }
        Ok(())
    }
}
