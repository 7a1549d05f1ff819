//! The client of the share coordinators. Partition leaders read and write the state of share-partitions through this
//! client. Group coordinators initialise, summarise and delete that state.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker_metadata::MetadataCache;
use common::ids::*;
use common::names::SHARE_STATE_TOPIC;
use common::pauses::Pauses;
use common::process::concurrent::join_all;
use protocol::messages::FindCoordinatorRequest;
use protocol::messages::share_group_state::{
    Answer, Question, Read, StateRequest, StateResponse, StateTopic, Write,
};
pub use protocol::share_state::StateBatch;
use protocol::{ApiRequest, ErrorCode, StrBytes};
use tokio::time::Instant;

use super::Peers;
use super::locator::Locator;

/// No new attempt begins after this time. The cluster usually replaces a dead coordinator sooner.
const PATIENCE: Duration = Duration::from_secs(15);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// In FindCoordinator.
const SHARE_KEY_TYPE: i8 = 2;

/// A share-partition: one partition as one group reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareKey {
    pub group: Arc<str>,
    pub partition: TopicIdPartition,
}

/// The hash of this text chooses the coordinator.
impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.partition.topic_id, self.partition.partition)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    pub state_epoch: i32,
    /// `None`: the leader decides by `share.auto.offset.reset`.
    pub start_offset: Option<Offset>,
    /// Sorted, disjoint, and not below the start offset.
    pub batches: Vec<StateBatch>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// `None`: unchanged.
    pub start_offset: Option<Offset>,
    /// How many records above the start offset need no more delivery.
    pub delivery_complete_count: i32,
    /// The batches that have changed.
    pub batches: Vec<StateBatch>,
}

/// After `CoordinatorNotAvailable` the caller does not know whether the coordinator has stored the change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ShareStateError {
    pub code: ErrorCode,
    pub message: String,
}

impl ShareStateError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ShareStateError {
        ShareStateError { code, message: message.into() }
    }

    fn unavailable(why: impl Into<String>) -> ShareStateError {
        ShareStateError::new(ErrorCode::CoordinatorNotAvailable, why)
    }
}

impl From<ErrorCode> for ShareStateError {
    fn from(code: ErrorCode) -> ShareStateError {
        ShareStateError::new(code, code.message())
    }
}

pub type Answers<A> = BTreeMap<TopicIdPartition, Result<A, ShareStateError>>;

pub struct ShareStates {
    locator: Locator,
    metadata: Arc<MetadataCache>,
    peers: Arc<Peers>,
}

impl ShareStates {
    pub fn new(broker: BrokerId, metadata: Arc<MetadataCache>, peers: Arc<Peers>) -> Arc<ShareStates> {
        Arc::new(ShareStates { locator: Locator { broker, topic: SHARE_STATE_TOPIC }, metadata, peers })
    }

    /// From now on the coordinator refuses the leaders of lower epochs.
    pub async fn read(
        &self,
        key: &ShareKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<ShareState, ShareStateError> {
        let read = Read { partition: key.partition.partition, leader_epoch: leader_epoch.0 };
        let state = self.ask_one(key, read).await?;
        let start_offset = (state.start_offset >= 0).then_some(Offset(state.start_offset));
        Ok(ShareState { state_epoch: state.state_epoch, start_offset, batches: state.batches })
    }

    pub async fn write(&self, key: &ShareKey, write: StateWrite) -> Result<(), ShareStateError> {
        let write = Write {
            partition: key.partition.partition,
            state_epoch: write.state_epoch,
            leader_epoch: write.leader_epoch.0,
            start_offset: write.start_offset.map_or(-1, i64::from),
            delivery_complete_count: write.delivery_complete_count,
            batches: write.batches,
        };
        self.ask_one(key, write).await.map(drop)
    }

    async fn ask_one<Q: Question>(&self, key: &ShareKey, question: Q) -> Result<Q::Answer, ShareStateError>
    where
        StateRequest<Q>: ApiRequest<Response = StateResponse<Q>>,
    {
        let mut answers = self.ask(&key.group, vec![(key.partition.topic_id, question)]).await;
        answers.remove(&key.partition).unwrap_or_else(|| Err(ErrorCode::CoordinatorNotAvailable.into()))
    }

    /// Sends one request to each coordinator, and repeats the questions whose error may pass. Each question gets an
    /// entry in the result. A coordinator may get a question twice.
    pub async fn ask<Q: Question>(&self, group: &Arc<str>, mut open: Vec<(TopicId, Q)>) -> Answers<Q::Answer>
    where
        StateRequest<Q>: ApiRequest<Response = StateResponse<Q>>,
    {
        let (deadline, mut pauses) = (Instant::now() + PATIENCE, Pauses::between(FIRST_PAUSE, LONGEST_PAUSE));
        let mut answers = Answers::new();
        loop {
            if let Some(first) = open.first() {
                self.create_topic(ShareKey { group: group.clone(), partition: partition_of(first) }).await;
            }
            let mut calls = Vec::new();
            for (broker, questions) in self.by_coordinator(group, &open) {
                calls.push(self.ask_at(broker, group, questions));
            }
            answers.extend(join_all(calls).await.into_iter().flatten());
            open.retain(|question| match answers.get(&partition_of(question)) {
                Some(Err(error)) => self.may_pass(error, partition_of(question)),
                _ => false,
            });
            let pause = pauses.after_failure();
            if open.is_empty() || Instant::now() + pause >= deadline {
                return answers;
            }
            tokio::time::sleep(pause).await;
        }
    }

    fn may_pass(&self, error: &ShareStateError, partition: TopicIdPartition) -> bool {
        match error.code {
            ErrorCode::CoordinatorNotAvailable => true,
            // The coordinator may hear of a new partition later than this broker.
            ErrorCode::UnknownTopicOrPartition => self.metadata.image().partition(partition).is_some(),
            _ => false,
        }
    }

    /// The handler of FindCoordinator creates the internal topics.
    async fn create_topic(&self, key: ShareKey) {
        if self.metadata.image().topic(SHARE_STATE_TOPIC).is_none() {
            let request = FindCoordinatorRequest::default()
                .with_key_type(SHARE_KEY_TYPE)
                .with_coordinator_keys(vec![StrBytes::from_string(key.to_string())]);
            // The image shows the result.
            let _ = self.peers.call(self.locator.broker, request.into(), CALL_TIMEOUT).await;
        }
    }

    fn by_coordinator<Q: Question>(
        &self,
        group: &Arc<str>,
        questions: &[(TopicId, Q)],
    ) -> BTreeMap<Option<BrokerId>, Vec<(TopicId, Q)>> {
        let image = self.metadata.image();
        let mut sorted = BTreeMap::<_, Vec<_>>::new();
        for question in questions {
            let key = ShareKey { group: group.clone(), partition: partition_of(question) };
            let broker = self.locator.coordinator(&image, &key.to_string());
            sorted.entry(broker).or_default().push(question.clone());
        }
        sorted
    }

    async fn ask_at<Q: Question>(
        &self,
        broker: Option<BrokerId>,
        group: &str,
        questions: Vec<(TopicId, Q)>,
    ) -> Answers<Q::Answer>
    where
        StateRequest<Q>: ApiRequest<Response = StateResponse<Q>>,
    {
        let asked: Vec<_> = questions.iter().map(partition_of).collect();
        let response = match broker {
            Some(broker) => self.call(broker, request(group, questions)).await,
            None if self.metadata.image().topic(SHARE_STATE_TOPIC).is_some() => {
                Err(format!("a partition of {SHARE_STATE_TOPIC} has no leader"))
            }
            None => Err(format!(
                "there is no topic {SHARE_STATE_TOPIC} yet; to create it, as many brokers have to run as \
                 share.coordinator.state.topic.replication.factor says"
            )),
        };
        let (results, why) = match response {
            Ok(response) => (response.results, "the share coordinator left the partition out".to_owned()),
            Err(why) => (Vec::new(), why),
        };
        let mut answers = Answers::new();
        for topic in results {
            for answer in topic.partitions {
                answers.insert(
                    TopicIdPartition::new(TopicId(topic.topic_id), answer.partition()),
                    checked(answer),
                );
            }
        }
        for partition in asked {
            answers.entry(partition).or_insert_with(|| Err(ShareStateError::unavailable(&why)));
        }
        answers
    }

    async fn call<R: ApiRequest>(&self, broker: BrokerId, request: R) -> Result<R::Response, String> {
        let response = self.peers.call(broker, request.into(), CALL_TIMEOUT).await?;
        R::Response::try_from(response).map_err(|key| format!("broker {broker} answered {}", key.name()))
    }
}

fn partition_of<Q: Question>((topic, question): &(TopicId, Q)) -> TopicIdPartition {
    TopicIdPartition::new(*topic, question.partition())
}

fn request<Q>(group: &str, questions: Vec<(TopicId, Q)>) -> StateRequest<Q> {
    let mut topics: Vec<StateTopic<Q>> = Vec::new();
    for (id, question) in questions {
        match topics.last_mut() {
            Some(topic) if topic.topic_id == id.0 => topic.partitions.push(question),
            _ => topics.push(StateTopic { topic_id: id.0, partitions: vec![question] }),
        }
    }
    StateRequest { group_id: StrBytes::from_string(group.to_owned()), topics }
}

fn checked<A: Answer>(answer: A) -> Result<A, ShareStateError> {
    let (code, message) = answer.error();
    let code = ErrorCode::from_peer(code);
    let message = message.as_deref().unwrap_or(code.message());
    match code {
        ErrorCode::None => Ok(answer),
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress => {
            Err(ShareStateError::unavailable(message))
        }
        _ => Err(ShareStateError::new(code, message)),
    }
}
