//! The drill's own client. It sends the requests of an application to the inter-broker listeners, as the broker's user.
//! Its topic, its group and its transactional id all have the same name.

use std::sync::Arc;
use std::time::Duration;

use common::ids::BrokerId;
use common::names::drill_topic;
use common::process::fault;
use common::words::refusal;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, EndTxnRequest, FindCoordinatorRequest,
    GroupId, InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListOffsetsRequest,
    OffsetCommitRequest, ProduceRequest, SyncGroupRequest, TopicName, TransactionalId,
};
use protocol::mirror::describe_drill::ClientResult;
use protocol::outcome::first_error;
use protocol::record_batch::BatchBuilder;
use protocol::{ApiRequest, ErrorCode, Request, Response, StrBytes};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use uuid::Uuid;

use crate::api::BrokerContext;
use crate::api::admin::coordinator_topics::CoordinatorTopic;

/// Longer than the cluster needs to replace a broker that has died.
const PATIENCE: Duration = Duration::from_secs(20);
const TIMEOUT_MS: i32 = 10_000;
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const REMOVAL_PATIENCE: Duration = Duration::from_secs(10);
const REMOVAL_PAUSE: Duration = Duration::from_secs(1);
const MOST_REPLICAS: i16 = 3;
/// The protocol and the instance id of the member. As a static member, a second attempt replaces the first.
const MEMBER: &str = "kagami-drill";
const LATEST: i64 = -1;
const READ_COMMITTED: i8 = 1;

enum Stop {
    NotTested(String),
    /// Another attempt may pass.
    Failed(String),
    Refused(String),
}

/// Each step can be repeated.
#[derive(Clone, Copy)]
enum Step {
    CreateTopic,
    CommitAsMember,
    AbortTransaction,
    SeeAbort,
}

pub async fn run(broker: Arc<BrokerContext>, drill: Uuid) {
    // The client must not add to the time of the failover that the drill measures.
    let mut images = broker.metadata.watch();
    if images
        .wait_for(|image| image.operations.running().all(|operation| operation.id != drill))
        .await
        .is_err()
    {
        return;
    }
    let client = Client { broker: &broker, name: drill_topic(drill).into() };
    let (result, detail) = match client.test().await {
        Ok(()) => (ClientResult::Passed, String::new()),
        Err(Stop::NotTested(why)) => (ClientResult::NotTested, why),
        Err(Stop::Failed(why) | Stop::Refused(why)) => (ClientResult::Failed, why),
    };
    info!(%drill, result = result.name(), %detail, "the client of a drill has ended");
    fault::point("drill.client.remove", broker.mirroring.broker).await;
    let began = Instant::now();
    // A failure must reach the report even if the same cause holds up the removal.
    if result != ClientResult::Failed {
        let _ = client.remove().await;
    }
    broker.mirroring.drills.change(drill, |notes| {
        (notes.described.client_result, notes.described.client_detail) = (result, detail.into());
    });
    client.finish_removal(drill, began).await;
}

pub async fn remove_leftovers(broker: Arc<BrokerContext>, drill: Uuid) {
    let client = Client { broker: &broker, name: drill_topic(drill).into() };
    client.finish_removal(drill, Instant::now()).await;
}

struct Client<'a> {
    broker: &'a BrokerContext,
    name: StrBytes,
}

impl Client<'_> {
    async fn test(&self) -> Result<(), Stop> {
        let began = Instant::now();
        for step in [Step::CreateTopic, Step::CommitAsMember, Step::AbortTransaction, Step::SeeAbort] {
            while let Err(stop) = self.take(step).await {
                if !matches!(stop, Stop::Failed(_)) || began.elapsed() >= PATIENCE + self.rebalance_delay() {
                    return Err(stop);
                }
                sleep(SHORTEST_PAUSE.max(began.elapsed() / 20)).await;
            }
        }
        Ok(())
    }

    async fn take(&self, step: Step) -> Result<(), Stop> {
        match step {
            Step::CreateTopic => Box::pin(self.create_topic()).await,
            Step::CommitAsMember => Box::pin(self.commit_as_member()).await,
            Step::AbortTransaction => Box::pin(self.abort_transaction()).await,
            Step::SeeAbort => Box::pin(self.see_abort()).await,
        }
    }

    async fn create_topic(&self) -> Result<(), Stop> {
        if self.has_topic() {
            return Ok(());
        }
        // The cluster's defaults must not send the topic to a bucket, or make it refuse a record without a key.
        let configs =
            [("remote.storage.enable", "false"), ("cleanup.policy", "delete")].map(|(key, value)| {
                CreatableTopicConfig::default().with_name(key.into()).with_value(Some(value.into()))
            });
        let topic = CreatableTopic::default()
            .with_name(TopicName(self.name.clone()))
            .with_num_partitions(1)
            .with_replication_factor(self.usable_brokers().min(MOST_REPLICAS))
            .with_configs(configs.into());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        self.ask(self.broker.mirroring.broker, request).await.map(drop)
    }

    async fn commit_as_member(&self) -> Result<(), Stop> {
        let (config, group) = (self.broker.config.current(), GroupId(self.name.clone()));
        let (topic_id, _) = self.partition()?;
        let coordinator = self
            .find_coordinator(CoordinatorTopic::Offsets, config.groups.offsets_topic_replication_factor)
            .await?;
        let join = JoinGroupRequest::default()
            .with_group_id(group.clone())
            .with_group_instance_id(Some(MEMBER.into()))
            .with_session_timeout_ms(
                TIMEOUT_MS
                    .max(config.groups.min_session_timeout_ms)
                    .min(config.groups.max_session_timeout_ms),
            )
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_protocol_type(MEMBER.into())
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(MEMBER.into())]);
        let joined = self.ask(coordinator, join).await?;
        let sync = SyncGroupRequest::default()
            .with_group_id(group.clone())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id.clone())
            .with_protocol_type(Some(MEMBER.into()))
            .with_protocol_name(Some(MEMBER.into()));
        self.ask(coordinator, sync).await?;
        let topic = OffsetCommitRequestTopic::default()
            .with_topic_id(topic_id)
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let commit = OffsetCommitRequest::default()
            .with_group_id(group)
            .with_generation_id_or_member_epoch(joined.generation_id)
            .with_member_id(joined.member_id)
            .with_topics(vec![topic]);
        self.ask(coordinator, commit).await.map(drop)
    }

    async fn abort_transaction(&self) -> Result<(), Stop> {
        let (config, id) = (self.broker.config.current(), TransactionalId(self.name.clone()));
        let (topic_id, leader) = self.partition()?;
        let coordinator = self
            .find_coordinator(CoordinatorTopic::Transactions, config.transactions.topic_replication_factor)
            .await?;
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(TIMEOUT_MS.min(config.transactions.max_timeout_ms));
        let producer = self.ask(coordinator, init).await?;
        let batch = BatchBuilder::new()
            .producer(producer.producer_id.0, producer.producer_epoch, 0)
            .transactional()
            .record(self.broker.mirroring.clock.now_ms(), None, Some(MEMBER.as_bytes()));
        let partition = PartitionProduceData::default().with_records(Some(batch.build()));
        let topic = TopicProduceData::default().with_topic_id(topic_id).with_partition_data(vec![partition]);
        let produce = ProduceRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        self.ask(leader, produce).await?;
        let abort = EndTxnRequest::default()
            .with_transactional_id(id)
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch)
            .with_committed(false);
        self.ask(coordinator, abort).await.map(drop)
    }

    /// The coordinator answers before it writes the marker. Only a marker moves the last stable offset of this topic.
    async fn see_abort(&self) -> Result<(), Stop> {
        let (_, leader) = self.partition()?;
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(self.name.clone()))
            .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(LATEST)]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level(READ_COMMITTED)
            .with_topics(vec![topic]);
        let listed = self.ask(leader, request).await?;
        if listed.topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.offset > 0) {
            return Ok(());
        }
        Err(Stop::Failed("the marker of the aborted transaction has not reached the partition".to_owned()))
    }

    /// Gives up after a while, but returns only when the topic is gone. Otherwise each change of the metadata would
    /// start the removal again.
    async fn finish_removal(&self, drill: Uuid, began: Instant) {
        let topic = self.name.as_str();
        while let Err(Stop::NotTested(why) | Stop::Failed(why) | Stop::Refused(why)) = self.remove().await {
            if began.elapsed() >= REMOVAL_PATIENCE && self.has_topic() {
                warn!(topic, %why, "the topic of a drill's client was not deleted");
                let gap = format!("could not delete the test client's topic {topic}: {why}");
                self.broker.mirroring.drills.change(drill, |notes| notes.add_gap(&gap));
                break;
            }
            sleep(REMOVAL_PAUSE).await;
        }
        let mut images = self.broker.metadata.watch();
        let _ = images.wait_for(|image| image.topic(topic).is_none()).await;
    }

    /// Only the topic's deletion counts, because a group without offsets expires.
    async fn remove(&self) -> Result<(), Stop> {
        if !self.has_topic() {
            return Ok(());
        }
        let coordinator = self.broker.groups.coordinator_of(&self.broker.metadata.image(), &self.name);
        if let Some(coordinator) = coordinator {
            let group = GroupId(self.name.clone());
            let member = MemberIdentity::default().with_group_instance_id(Some(MEMBER.into()));
            let leave = LeaveGroupRequest::default().with_group_id(group.clone()).with_members(vec![member]);
            let _ = self.ask(coordinator, leave).await;
            let _ =
                self.ask(coordinator, DeleteGroupsRequest::default().with_groups_names(vec![group])).await;
        }
        let topic = DeleteTopicState::default().with_name(Some(TopicName(self.name.clone())));
        let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        self.ask(self.broker.mirroring.broker, request).await.map(drop)
    }

    /// A cluster may be too small for transactions on purpose. The readiness check tells whether the source uses them.
    async fn find_coordinator(&self, topic: CoordinatorTopic, replicas: i16) -> Result<BrokerId, Stop> {
        if self.broker.metadata.image().topic(topic.name()).is_none() && self.usable_brokers() < replicas {
            return Err(Stop::NotTested(topic.why_missing()));
        }
        let request = FindCoordinatorRequest::default()
            .with_key_type(i8::from(topic == CoordinatorTopic::Transactions))
            .with_coordinator_keys(vec![self.name.clone()]);
        let found = self.ask(self.broker.mirroring.broker, request).await?.coordinators.pop();
        found
            .map(|found| BrokerId(found.node_id.0))
            .ok_or_else(|| Stop::Failed("no coordinator was named".to_owned()))
    }

    fn has_topic(&self) -> bool {
        self.broker.metadata.image().topic(&self.name).is_some()
    }

    /// The id of the topic, and the leader of its only partition.
    fn partition(&self) -> Result<(Uuid, BrokerId), Stop> {
        let image = self.broker.metadata.image();
        let found = image.topic(&self.name).and_then(|topic| {
            Some((topic.id.0, topic.partitions.iter().find_map(|one| one.registration.leader)?))
        });
        found.ok_or_else(|| Stop::Failed("the client's topic has no leader".to_owned()))
    }

    /// Those on which the controller places replicas. A stopped broker counts.
    fn usable_brokers(&self) -> i16 {
        let image = self.broker.metadata.image();
        let drained = image.drained_brokers();
        i16::try_from(image.brokers.keys().filter(|id| !drained.contains(&id.0)).count()).unwrap_or(i16::MAX)
    }

    fn rebalance_delay(&self) -> Duration {
        Duration::from_millis(
            self.broker.config.current().groups.initial_rebalance_delay_ms.unsigned_abs().into(),
        )
    }

    async fn ask<R: ApiRequest>(&self, broker: BrokerId, request: R) -> Result<R::Response, Stop> {
        let response = Box::pin(self.call(broker, request.into())).await?;
        R::Response::try_from(response)
            .map_err(|other| Stop::Failed(format!("{} was answered by {}", R::KEY.name(), other.name())))
    }

    async fn call(&self, broker: BrokerId, request: Request) -> Result<Response, Stop> {
        let what = format!("{} at broker {broker}", request.key().name());
        let answer = self.broker.peers.call(broker, request, PATIENCE / 4 + self.rebalance_delay()).await;
        let response = answer.map_err(|why| Stop::Failed(format!("{what}: {why}")))?;
        let Some((code, message)) = first_error(&response) else { return Ok(response) };
        let why = refusal(&what, code, message.as_deref());
        Err(match ErrorCode::from_peer(code) {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed => {
                Stop::NotTested(format!("the brokers' user lacks a permission ({why})"))
            }
            ErrorCode::MessageTooLarge
            | ErrorCode::InvalidCommitOffsetSize
            | ErrorCode::GroupMaxSizeReached
            | ErrorCode::InvalidConfig => Stop::Refused(why),
            _ => Stop::Failed(why),
        })
    }
}
