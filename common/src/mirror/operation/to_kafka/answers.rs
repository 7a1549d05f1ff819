//! PURE: what the driver finds out for the way home, or does at Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::mirror::PlanMirrorRequest;
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::push_state::{DescribedPush, TopicConsumers};
use uuid::Uuid;

use crate::ids::TopicIdPartition;
use crate::metadata::image::ConfigMap;
use crate::mirror::borrowing::Shown;
use crate::mirror::operation::switchover::Ends;
use crate::mirror::reason::{Reason, Refusal};
use crate::security::acl::{Acl, Operation};

/// Each question has its field in [`Answers`], and is about the topics of the operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Question {
    Kafka,
    Create {
        wanted: Vec<Creation>,
        validate_only: bool,
    },
    MayPad,
    Standings,
    Groups,
    Consumers,
    /// Writes the offsets of all groups at Kafka.
    Round,
    Acls,
    Ends,
    Survey(Box<PlanMirrorRequest>),
    Served(Box<PlanMirrorRequest>),
    WayBack(Box<PlanMirrorRequest>),
    Save(Box<PlanMirrorRequest>),
}

/// `None`: not asked yet.
type Told<T> = Option<Result<T, Refusal>>;

#[derive(Debug, Default)]
pub struct Answers {
    pub kafka: Told<KafkaTopics>,
    /// For each creation, in their order: the configs of a new topic.
    pub created: Told<Vec<Result<ConfigMap, Refusal>>>,
    pub may_pad: Told<bool>,
    pub standings: Told<Standings>,
    pub groups: Told<Groups>,
    /// The parts of all brokers, for all pushed topics of the mirror.
    pub consumers: Told<Vec<TopicConsumers>>,
    pub round: Told<()>,
    /// An error says why Kafka does not tell them.
    pub acls: Told<Result<BTreeSet<Acl>, String>>,
    pub ends: Told<Ends>,
    pub survey: Told<Vec<PlannedTopic>>,
    pub served: Told<Vec<PlannedTopic>>,
    pub way_back: Told<Vec<PlannedTopic>>,
    pub saved: Told<Vec<PlannedTopic>>,
}

pub type KafkaTopics = BTreeMap<Arc<str>, KafkaTopic>;

#[derive(Debug, Default)]
pub struct KafkaTopic {
    pub id: Uuid,
    /// 0: Kafka lacks the topic, or hides it.
    pub partitions: i32,
    /// The rights that the mirror's login does not have.
    pub lacks: Vec<Operation>,
    /// `None`: Kafka lacks the topic, or hides its configs.
    pub configs: Option<Shown>,
}

/// A topic, or further partitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Creation {
    pub name: Arc<str>,
    /// 0: the topic is new.
    pub had_partitions: i32,
    pub partitions: i32,
    pub replicas: i16,
    pub configs: ConfigMap,
}

/// The partitions whose leaders have told of their present start.
pub type Standings = BTreeMap<TopicIdPartition, PushStanding>;

#[derive(Clone, Debug, Default)]
pub struct PushStanding {
    pub push: DescribedPush,
    pub is_pushing: bool,
    pub has_failed: bool,
    /// Why the push has failed, or what it waits for.
    pub reason: Option<Reason>,
}

#[derive(Debug, Default)]
pub struct Groups {
    /// Those that the mirror's filter chooses, and that have offsets in the topics.
    pub copied: Vec<GroupHere>,
    /// The other groups with such offsets, each with the cause.
    pub left: Vec<(Arc<str>, &'static str)>,
}

#[derive(Debug, Default)]
pub struct GroupHere {
    pub id: Arc<str>,
    pub offsets: Vec<(TopicIdPartition, i64)>,
    pub has_members_at_kafka: bool,
    pub lacks_read: bool,
}
