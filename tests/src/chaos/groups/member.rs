//! A member keeps no position. It asks for the group's offset before each read, so that every commit is checked.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use protocol::{ApiRequest, ErrorCode, Response, StrBytes};
use tokio::time::sleep;
use uuid::Uuid;

use super::Group;
use crate::chaos::load::{PARTITIONS, TOPIC, records};
use crate::client::{Client, text, topic_name};

const PAUSE: Duration = Duration::from_millis(200);
/// For sessions and rebalances. A fault can hold a member up for longer, and then that member commits too late.
const TIMEOUT_MS: i32 = 6_000;
/// The member in the second seat leaves after so many turns, and joins again.
const TURNS_OF_A_STAY: usize = 20;

/// The methods give `None` after a failure that faults explain.
pub struct Member {
    group: Arc<Group>,
    seat: usize,
    client: Client,
    coordinator: Option<String>,
    id: StrBytes,
    /// Or the generation. 0: the member has to join.
    epoch: i32,
    topic_id: Uuid,
    owned: Vec<i32>,
}

impl Member {
    pub(super) fn new(bootstrap: &str, group: Arc<Group>, seat: usize) -> Member {
        let id = if group.is_classic { StrBytes::default() } else { text(&format!("seat-{seat}")) };
        let client = Client::new(bootstrap);
        Member {
            group,
            seat,
            client,
            coordinator: None,
            id,
            epoch: 0,
            topic_id: Uuid::nil(),
            owned: Vec::new(),
        }
    }

    pub async fn run(mut self) -> anyhow::Error {
        loop {
            for _ in 0..TURNS_OF_A_STAY {
                sleep(PAUSE).await;
                match (self.group.is_classic, self.epoch) {
                    (false, epoch) => self.reconcile(epoch).await,
                    (true, 0) => self.rebalance().await,
                    (true, _) => self.heartbeat().await,
                };
                for index in self.owned.clone() {
                    if let Err(finding) = self.consume(index).await {
                        return finding.context(format!("group {}, partition {index}", self.group.name()));
                    }
                }
            }
            if self.seat > 0 {
                self.leave().await;
                sleep(5 * PAUSE).await;
            }
        }
    }

    fn group_id(&self) -> GroupId {
        GroupId(text(self.group.name()))
    }

    async fn ask<R: ApiRequest>(&mut self, request: R, version: i16) -> Option<R::Response> {
        if self.coordinator.is_none() {
            let find = FindCoordinatorRequest::default().with_key(self.group_id().0);
            let Ok(Response::FindCoordinator(found)) = self.client.call_any(find.into(), 3).await else {
                return None;
            };
            self.coordinator = (found.error_code == 0).then(|| format!("{}:{}", &*found.host, found.port));
        }
        let address = self.coordinator.take()?;
        let answer = self.client.call_at(&address, request.into(), version).await.ok()?;
        self.coordinator = Some(address);
        R::Response::try_from(answer).ok()
    }

    /// For the answers that tell a member whether it still belongs to the group.
    fn heed(&mut self, code: i16) -> Option<()> {
        match ErrorCode::from_code(code)? {
            ErrorCode::None => return Some(()),
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress => {
                self.coordinator = None;
                return None;
            }
            ErrorCode::UnknownMemberId if self.group.is_classic => self.id = StrBytes::default(),
            _ => {}
        }
        (self.epoch, self.owned) = (0, Vec::new());
        None
    }

    async fn reconcile(&mut self, epoch: i32) -> Option<()> {
        let owned =
            TopicPartitions::default().with_topic_id(self.topic_id).with_partitions(self.owned.clone());
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]))
            .with_topic_partitions(Some(if self.owned.is_empty() { Vec::new() } else { vec![owned] }));
        let answer = self.ask(request, 1).await?;
        self.heed(answer.error_code)?;
        let topic = answer.assignment?.topic_partitions.pop().unwrap_or_default();
        (self.epoch, self.topic_id, self.owned) = (answer.member_epoch, topic.topic_id, topic.partitions);
        Some(())
    }

    /// An assignment has one byte for each partition.
    async fn rebalance(&mut self) -> Option<()> {
        let join = JoinGroupRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(TIMEOUT_MS)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_protocol_type(text("chaos"))
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("in-turn"))]);
        let joined = self.ask(join, 5).await?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = joined.member_id.clone();
        }
        self.heed(joined.error_code)?;
        let mut sync = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.id.clone())
            .with_generation_id(joined.generation_id);
        for (first, member) in (0..).zip(&joined.members) {
            let partitions: Vec<u8> = (first..PARTITIONS as u8).step_by(joined.members.len()).collect();
            let assignment = SyncGroupRequestAssignment::default().with_assignment(partitions.into());
            sync.assignments.push(assignment.with_member_id(member.member_id.clone()));
        }
        let synced = self.ask(sync, 3).await?;
        self.heed(synced.error_code)?;
        (self.epoch, self.owned) =
            (joined.generation_id, synced.assignment.into_iter().map(i32::from).collect());
        Some(())
    }

    async fn heartbeat(&mut self) -> Option<()> {
        let request =
            HeartbeatRequest::default().with_group_id(self.group_id()).with_member_id(self.id.clone());
        let answer = self.ask(request.with_generation_id(self.epoch), 3).await?;
        self.heed(answer.error_code)
    }

    async fn leave(&mut self) {
        if self.group.is_classic {
            let request =
                LeaveGroupRequest::default().with_group_id(self.group_id()).with_member_id(self.id.clone());
            self.ask(request, 2).await;
        } else {
            self.reconcile(-1).await;
        }
        (self.epoch, self.owned) = (0, Vec::new());
    }

    async fn consume(&mut self, index: i32) -> Result<()> {
        let newest = self.group.partition(index).commits.newest_acknowledged();
        let Some(offset) = self.committed(index).await else { return Ok(()) };
        self.group.partition(index).commits.check_fetched(newest, offset)?;
        self.group.partition(index).fetched = offset;
        let fetched = self.client.fetch(TOPIC, index, offset.max(0), false).await;
        let Some(fetched) = fetched.ok().filter(|fetched| fetched.error_code == 0) else {
            self.client.forget_leaders();
            return Ok(());
        };
        let Some((last, _)) = records(index, &fetched.records).context("a member reads")?.pop() else {
            return Ok(());
        };
        let number = self.group.partition(index).commits.send(self.seat, self.epoch, last + 1);
        if self.commit(index, last + 1).await.is_some() {
            self.group.partition(index).commits.acknowledge(number)?;
        }
        Ok(())
    }

    async fn committed(&mut self, index: i32) -> Option<i64> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partition_indexes(vec![index]);
        let request =
            OffsetFetchRequest::default().with_group_id(self.group_id()).with_topics(Some(vec![topic]));
        let answer = self.ask(request, 7).await?;
        let told = answer.topics.first()?.partitions.first()?;
        (answer.error_code == 0 && told.error_code == 0).then_some(told.committed_offset)
    }

    async fn commit(&mut self, index: i32, offset: i64) -> Option<()> {
        let partition =
            OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset);
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(vec![topic]);
        let answer = self.ask(request, 9).await?;
        (answer.topics.first()?.partitions.first()?.error_code == 0).then_some(())
    }
}
