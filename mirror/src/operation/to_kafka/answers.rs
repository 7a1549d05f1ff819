//! PURE: the questions with which a failback or a switchover has the driver read or change Kafka, and the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::config::mirror::MirrorGroups;
use common::ids::TopicIdPartition;
use common::metadata::image::ConfigMap;
use common::security::acl::{Acl, Operation, Policy};
use protocol::ErrorCode;
use protocol::mirror::PlanMirrorRequest;
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::push_state::{DescribedPush, Stretch, TopicConsumers};
use uuid::Uuid;

use super::Difference;
use crate::compatibility::access::admission::Admission;
use crate::operation::switchover::Ends;
use crate::reason::kafka_tools::KafkaTools;
use crate::reason::{Reason, Refusal};
use crate::sides::borrowed_configs::Shown;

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
    Rules,
    Logs,
    /// `with_unknown`: also Kafka's offsets of the groups that have none here, and the permission to delete.
    GroupSides {
        deleted: BTreeSet<Arc<str>>,
        with_unknown: bool,
    },
    Acls,
    MayChangeAcls,
    /// Whom both clusters admit.
    Admissions,
    /// All topics at Kafka.
    TopicNames,
    /// Makes these changes at Kafka.
    Carry(Vec<Difference>),
    Ends,
    Survey(Box<PlanMirrorRequest>),
    Served(Box<PlanMirrorRequest>),
    WayBack(Box<PlanMirrorRequest>),
    /// An upper bound of the sizes of the salvage files.
    Room(Box<PlanMirrorRequest>),
    /// Their sizes without the records that Kafka has.
    ExactRoom(Box<PlanMirrorRequest>),
    Save(Box<PlanMirrorRequest>),
}

/// `None`: not asked yet.
type Answer<T> = Option<Result<T, Refusal>>;

#[derive(Debug, Default)]
pub struct Answers {
    pub kafka: Answer<KafkaTopics>,
    /// For each creation, in their order: the configs of a new topic.
    pub created: Answer<Vec<Result<ConfigMap, Refusal>>>,
    pub may_pad: Answer<bool>,
    pub standings: Answer<Standings>,
    pub groups: Answer<Groups>,
    /// The parts of all brokers, for all pushed topics of the mirror.
    pub consumers: Answer<Vec<TopicConsumers>>,
    pub round: Answer<()>,
    /// An error says why Kafka does not list the ACLs.
    pub acls: Answer<Result<BTreeSet<Acl>, String>>,
    pub may_change_acls: Answer<bool>,
    pub admissions: Answer<Admissions>,
    pub topic_names: Answer<BTreeSet<Arc<str>>>,
    pub rules: Answer<Rules>,
    pub logs: Answer<Logs>,
    pub group_sides: Answer<GroupSides>,
    /// For each difference, in their order. No error among them would pass by itself.
    pub carried: Answer<Vec<ErrorCode>>,
    pub ends: Answer<Ends>,
    pub survey: Answer<Vec<PlannedTopic>>,
    pub served: Answer<Vec<PlannedTopic>>,
    pub way_back: Answer<Vec<PlannedTopic>>,
    pub room: Answer<Vec<PlannedTopic>>,
    pub exact_room: Answer<Vec<PlannedTopic>>,
    pub saved: Answer<Vec<PlannedTopic>>,
}

#[derive(Debug, Default)]
pub struct Admissions {
    pub here: Admission,
    pub at_kafka: Admission,
    /// `None`: Kafka has not listed them.
    pub scram_users_at_kafka: Option<BTreeSet<String>>,
    /// About the limits of this cluster that are narrower at Kafka.
    pub limits: Option<Reason>,
}

pub type KafkaTopics = BTreeMap<Arc<str>, KafkaTopic>;

#[derive(Debug, Default)]
pub struct KafkaTopic {
    pub id: Uuid,
    /// 0: Kafka lacks the topic, or hides it.
    pub partitions: i32,
    /// The permissions that the mirror's user lacks.
    pub lacks: Vec<Operation>,
    /// A push does not need that permission.
    pub lacks_delete: bool,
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

/// The partitions whose leaders have reported their present start.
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
    /// The groups that the mirror's filter chooses, and that have offsets in the topics.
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

/// What the mirror's configs and this broker's configs say.
#[derive(Debug, Default)]
pub struct Rules {
    pub tools: KafkaTools,
    /// The topic configs that the mirror does not copy.
    pub excluded_keys: BTreeSet<&'static str>,
    /// `None`: the mirror copies no groups.
    pub groups: Option<MirrorGroups>,
    /// `None`: this cluster has no authorizer.
    pub policy: Option<Policy>,
}

impl Rules {
    pub(super) fn excludes(&self, key: &str) -> bool {
        self.excluded_keys.contains(key)
    }

    pub(super) fn chooses_group(&self, group: &str) -> bool {
        self.groups.as_ref().is_some_and(|filter| filter.is_chosen(group))
    }
}

pub type Logs = BTreeMap<TopicIdPartition, Log>;

/// Where a pushed partition begins on each side, and how its offsets move.
#[derive(Clone, Debug, Default)]
pub struct Log {
    pub start: i64,
    pub start_at_kafka: i64,
    pub shared_offset: i64,
    pub map: Vec<Stretch>,
}

#[derive(Debug, Default)]
pub struct GroupSides {
    /// The groups that the mirror's filter chooses, with their partitions among the topics of the operation.
    pub here: BTreeMap<Arc<str>, BTreeSet<TopicIdPartition>>,
    /// All groups that Kafka lists.
    pub at_kafka: BTreeMap<Arc<str>, GroupAtKafka>,
}

#[derive(Debug, Default)]
pub struct GroupAtKafka {
    /// Its address.
    pub coordinator: String,
    pub has_members: bool,
    /// Its partitions, in all topics. `None`: not asked for, or not reported.
    pub offsets: Option<BTreeSet<(Arc<str>, i32)>>,
    pub lacks_delete: bool,
}
