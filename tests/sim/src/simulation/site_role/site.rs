//! One cluster with one broker, and the records that its controller makes of each request.

use std::sync::Arc;

use common::ids::*;
use common::metadata::features::METADATA_LEVEL;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic};
use common::metadata::record::{CutKind, MetadataBatch, MetadataRecord};
use common::metadata::roles::SiteRole;
use common::metadata::{MetadataDelta, MetadataImage};
use common::mirror_state::{MIRROR_NAME_CONFIG, SourceGone};
use controller::control::ControlError;
use controller::control::mirror::history::Asker;
use controller::control::mirror::lookup::every_partition_writable;
use controller::control::mirror::sides::fence::{alter_fence, with_history};
use controller::control::mirror::topics::membership::{
    AddPermissions, TopicState, add_topics, remove_topics,
};
use controller::control::mirror::topics::pause_and_drill::{after_addition, after_removal};
use controller::control::restore::Remains;
use controller::control::topic::topic_config;
use kagami_mirror::sides::role;
use kagami_tests::client::{text, topic_name};
use protocol::mirror::alter_fence::{FenceAction, TopicToFence};
use protocol::mirror::roles::ListenerFacts;
use protocol::mirror::{AlterFenceRequest, CommandNote};
use uuid::Uuid;

use crate::simulation::direction::site::{level, new_topic};

pub const NAMES: [&str; 3] = ["paris", "berlin", "rome"];
/// Each listener has this name, and so has each mirror but that of paris.
pub const MIRROR: &str = "dr";
const BROKER: BrokerId = BrokerId(1);

pub type Decided = Result<Vec<MetadataRecord>, ControlError>;

#[derive(Clone)]
pub struct Site {
    pub name: &'static str,
    /// The mirror need not exist yet.
    pub mirror: &'static str,
    pub source: usize,
    pub image: MetadataImage,
    pub listener: ListenerFacts,
    pub epoch: BrokerEpoch,
    /// From the ends of earlier episodes.
    pub backups: Vec<MetadataImage>,
}

pub fn topic(number: u32) -> TopicState {
    let topic_id = TopicId(Uuid::from_u128(0x7000 + u128::from(number)));
    TopicState { topic_id, name: format!("t{number}"), mirror: None }
}

pub fn creation(topic: &TopicState) -> Vec<MetadataRecord> {
    let topic_id = topic.topic_id;
    let records = new_topic().into_iter().map(|record| match record {
        MetadataRecord::Partition { partition, registration, .. } => {
            MetadataRecord::Partition { topic_id, partition, registration }
        }
        _ => MetadataRecord::Topic { topic_id, name: topic.name.as_str().into() },
    });
    records.collect()
}

pub fn asker(verb: &str, id: Uuid) -> Asker {
    let note = CommandNote { id, verb: text(verb), history_seen: -1, ..Default::default() };
    Asker { note, ..Asker::default() }
}

fn listed<'a>(topics: impl Iterator<Item = &'a TopicImage>) -> Vec<TopicState> {
    let state = |of: &TopicImage| TopicState { topic_id: of.id, name: of.name.to_string(), mirror: None };
    let mut topics = Vec::from_iter(topics.map(state));
    // A seed must not depend on the order of a map.
    topics.sort_by_key(|topic| topic.topic_id.0);
    topics
}

impl Site {
    pub fn new(index: usize, mirror: &'static str, source: usize) -> Site {
        let mut site = Site {
            name: NAMES[index],
            mirror,
            source,
            image: MetadataImage::default(),
            listener: ListenerFacts::default(),
            epoch: BrokerEpoch(0),
            backups: Vec::new(),
        };
        site.format();
        site.start();
        site
    }

    pub fn format(&mut self) {
        self.image = MetadataImage::default();
        self.apply(vec![MetadataRecord::Cluster { cluster_id: self.name.into() }, level(METADATA_LEVEL)]);
    }

    /// A restore or a recovery. Without `has_broker`, the broker's newer snapshot is lost.
    pub fn go_on_from(&mut self, older: MetadataImage, has_broker: bool) {
        let remains = Remains {
            backup: older,
            brokers: Vec::from_iter(has_broker.then(|| (BROKER, self.image.clone()))),
            lost_brokers: Vec::from_iter((!has_broker).then_some(BROKER)),
        };
        self.image = remains.newest_in_recovery().expect("the remains have one history").restored(1);
    }

    pub fn start(&mut self) {
        self.apply(vec![MetadataRecord::RegisterBroker {
            broker_id: BROKER,
            incarnation_id: IncarnationId(Uuid::from_u128(1)),
            endpoints: Vec::new(),
            rack: None,
            directories: Vec::new(),
            inter_broker_endpoint: 0,
            features: Default::default(),
        }]);
        self.epoch = BrokerEpoch(self.image.offset.0);
        self.listener = ListenerFacts {
            mirror_name: text(MIRROR),
            all_mirrors: vec![text(MIRROR)],
            is_first_cluster: self.name == NAMES[0],
            ..Default::default()
        };
    }

    pub fn apply(&mut self, records: Vec<MetadataRecord>) {
        let (offset, predecessor_term) = (self.image.offset.next(), self.image.term);
        let term = Term(predecessor_term.0.max(1));
        let batch = MetadataBatch { term, offset, predecessor_term, timestamp_ms: 0, records };
        self.image.apply(&batch, &mut MetadataDelta::default()).expect("the records fit the image");
    }

    pub fn role(&self) -> Option<&SiteRole> {
        self.image.roles.named(MIRROR)
    }

    fn images(&self) -> impl Iterator<Item = &TopicImage> {
        self.image.topics.by_id.values().map(|topic| &**topic)
    }

    pub fn topics(&self) -> Vec<TopicState> {
        listed(self.images())
    }

    pub fn writable(&self) -> Vec<TopicState> {
        listed(self.images().filter(|topic| every_partition_writable(topic)))
    }

    pub fn copies(&self) -> Vec<TopicState> {
        listed(role::copies(&self.image, self.mirror))
    }

    /// Also those of a drill.
    pub fn failed_over(&self) -> Vec<TopicState> {
        listed(self.images().filter(|topic| topic.is_failover_accepted()))
    }

    pub fn mirror_creation(&self) -> Vec<MetadataRecord> {
        if self.image.mirrors.contains_key(self.mirror) {
            return Vec::new();
        }
        let (name, source_cluster_id) = (Arc::<str>::from(self.mirror), NAMES[self.source].to_owned());
        vec![
            MetadataRecord::Mirror { name: name.clone() },
            MetadataRecord::MirrorSource { name, source_cluster_id },
        ]
    }

    /// The mirror creates the source's new topics, and notes those that the source has deleted.
    pub fn refresh(&self, source: &Site) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in source.writable().iter().filter(|topic| self.image.topic(&topic.name).is_none()) {
            let name = Arc::<str>::from(topic.name.as_str());
            records.extend(creation(topic));
            records.push(topic_config(&name, MIRROR_NAME_CONFIG, Some(self.mirror)));
            records.push(MetadataRecord::PendingMirrorTopic { topic: name, mirror: None });
        }
        let gone = role::copies(&self.image, self.mirror).filter(|of| source.image.topic(&of.name).is_none());
        records.extend(gone.filter_map(|topic| {
            let (topic_id, association) = (topic.id, topic.mirror.as_ref()?.association);
            Some(MetadataRecord::MirrorSourceGone { topic_id, association, gone: SourceGone::Deleted })
        }));
        records
    }

    pub fn removal(&self, asker: &Asker, topics: &[TopicState]) -> Decided {
        let removed = remove_topics(&self.image, self.mirror, topics)?;
        let decided = after_removal(&self.image, asker, 0, (self.mirror, topics, false), removed)?;
        decided.response.into_iter().try_for_each(|result| result.map(|_| ()))?;
        Ok(decided.records)
    }

    pub fn releases(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in self.images() {
            let Some(mirror) = topic.mirror.as_ref().filter(|mirror| mirror.removed) else { continue };
            let waiting = (0..topic.partitions.len() as i32).filter(|index| !topic.is_writable(*index));
            records.extend(waiting.map(|partition| MetadataRecord::Release {
                topic_id: topic.id,
                partition,
                association: mirror.association,
                offset: Offset(-1),
                source_cluster_id: NAMES[self.source].to_owned(),
                checked_cut_id: -1,
            }));
        }
        records
    }

    /// The PREPARING cuts of the copies.
    pub fn cuts(&self) -> Vec<MetadataRecord> {
        let cuts = role::copies(&self.image, self.mirror).flat_map(|topic| {
            (0..topic.partitions.len() as i32).map(move |partition| MetadataRecord::Cut {
                topic_id: topic.id,
                partition,
                kind: CutKind::Preparing,
                association: topic.mirror.as_ref().map(|mirror| mirror.association),
                offset: Offset::ZERO,
                leader_epoch: LeaderEpoch(0),
                broker_id: BROKER,
                directory: DirectoryId::ZERO,
                log_end: None,
            })
        });
        cuts.collect()
    }

    pub fn addition(&self, verb: &str, topics: &[TopicState]) -> Decided {
        let joining =
            |topic: &TopicState| TopicState { mirror: Some(self.mirror.to_owned()), ..topic.clone() };
        let (topics, undo) = (Vec::from_iter(topics.iter().map(joining)), verb == "undo");
        let added = add_topics(&self.image, &topics, AddPermissions { undo, ..AddPermissions::NONE });
        let decided = after_addition(&self.image, &asker(verb, Uuid::nil()), 0, (&topics, undo), added)?;
        decided.response.into_iter().try_for_each(|result| result.map(|_| ()))?;
        Ok(decided.records)
    }

    pub fn half(&self, id: Uuid, kind: Kind, topics: &[TopicState], is_all: bool) -> MirrorOperation {
        let named = |of: &TopicState| OperationTopic { name: text(&of.name), topic_id: of.topic_id.0 };
        let topics = topics.iter().map(named).collect();
        MirrorOperation { id, mirror: self.mirror.into(), kind, topics, is_all, ..Default::default() }
    }

    /// Of the fence or the ticket that these topics have here.
    pub fn fence_version(&self, topics: &[TopicState]) -> i64 {
        self.image.fences.get(&topics[0].topic_id).map_or(-1, |fence| fence.version.0)
    }

    /// `mirror` is the mirror at the copy.
    pub fn fence(
        &self,
        asker: &Asker,
        action: FenceAction,
        (mirror, topics, ticket): (&str, &[TopicState], i64),
    ) -> Decided {
        let named = |of: &TopicState| TopicToFence {
            name: topic_name(&of.name),
            topic_id: of.topic_id.0,
            ..Default::default()
        };
        let request = AlterFenceRequest {
            action,
            mirror_name: text(mirror),
            peer_cluster_id: text(NAMES[self.source]),
            topics: topics.iter().map(named).collect(),
            version: self.fence_version(topics),
            ticket,
            ..Default::default()
        };
        with_history(&self.image, asker, 0, &request, alter_fence(&self.image, &request, 0)?.records)
    }
}
