//! The demo's consumer: the only member of its group. It joins, reads from the group's offsets on, and commits.

use std::time::Duration;

use cli_support::failure::Failure;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    FindCoordinatorRequest, GroupId, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest,
};
use protocol::record_batch::{BatchHeader, batches};
use protocol::{ErrorCode, StrBytes};
use tokio::time::sleep;
use uuid::Uuid;

use super::client::DemoClient;
use super::{GROUP, PARTITIONS, TOPIC};

/// Longer than the demo runs, so the member needs no heartbeats.
const SESSION_MS: i32 = 120_000;
const PAUSE: Duration = Duration::from_millis(10);
const PROTOCOL: &str = "demo";

/// By partition.
pub type Offsets = [i64; PARTITIONS];

pub struct Consumer {
    client: DemoClient,
    topic_id: Uuid,
    member_id: StrBytes,
    generation: i32,
    pub offsets: Offsets,
}

impl Consumer {
    pub async fn join(address: &str) -> Result<Consumer, Failure> {
        let mut client = DemoClient::connect(address).await?;
        let topic_id = client.topic_id(TOPIC).await?;
        let mut join = JoinGroupRequest::default()
            .with_group_id(group())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(SESSION_MS)
            .with_protocol_type(PROTOCOL.into())
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(PROTOCOL.into())]);
        let joined = loop {
            // The cluster has one broker. The question only makes the topic in which groups are stored.
            client.call(FindCoordinatorRequest::default().with_coordinator_keys(vec![group().0])).await?;
            let answer = client.call(join.clone()).await?;
            match ErrorCode::from_peer(answer.error_code) {
                ErrorCode::None => break answer,
                ErrorCode::MemberIdRequired => join.member_id = answer.member_id,
                error if error.retriable() => sleep(PAUSE).await,
                error => return Err(Failure::code(GROUP, error.code(), None)),
            }
        };
        let (member_id, generation) = (joined.member_id, joined.generation_id);
        let sync = SyncGroupRequest::default()
            .with_group_id(group())
            .with_generation_id(generation)
            .with_member_id(member_id.clone())
            .with_protocol_type(Some(PROTOCOL.into()))
            .with_protocol_name(Some(PROTOCOL.into()));
        Failure::check(GROUP, client.call(sync).await?.error_code, None)?;
        let offsets = committed(&mut client).await?;
        Ok(Consumer { client, topic_id, member_id, generation, offsets })
    }

    /// Reads every partition to its end, and commits. Gives the number of records.
    pub async fn read_all(&mut self) -> Result<i64, Failure> {
        self.read_each(|_, _| {}).await
    }

    /// As `read_all`. `see` gets each batch with its partition.
    pub async fn read_each(&mut self, mut see: impl FnMut(usize, &BatchHeader)) -> Result<i64, Failure> {
        let mut count = 0;
        for partition in 0..PARTITIONS {
            while let Some(records) = self.client.fetch(TOPIC, partition, self.offsets[partition]).await? {
                for batch in batches(&records).map_while(Result::ok) {
                    see(partition, &batch.header);
                    self.offsets[partition] = batch.header.last_offset() + 1;
                    count += self.offsets[partition] - batch.header.base_offset;
                }
            }
        }
        self.commit().await?;
        Ok(count)
    }

    async fn commit(&mut self) -> Result<(), Failure> {
        let partitions = (0..).zip(self.offsets).map(|(index, offset)| {
            OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset)
        });
        let topic = OffsetCommitRequestTopic::default()
            .with_topic_id(self.topic_id)
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(group())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.member_id.clone())
            .with_topics(vec![topic]);
        let mut told = self.client.call(request).await?.topics.into_iter().flat_map(|topic| topic.partitions);
        told.try_for_each(|partition| Failure::check(GROUP, partition.error_code, None))
    }
}

/// Waits until the group has these offsets at the client's cluster.
pub async fn await_committed(client: &mut DemoClient, offsets: Offsets) -> Result<(), Failure> {
    while committed(client).await? != offsets {
        sleep(PAUSE).await;
    }
    Ok(())
}

/// A partition without an offset is read from its beginning.
async fn committed(client: &mut DemoClient) -> Result<Offsets, Failure> {
    let all = OffsetFetchRequestGroup::default().with_group_id(group()).with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(vec![all]);
    let told = loop {
        let told =
            client.call(request.clone()).await?.groups.pop().ok_or_else(|| Failure::not_told(GROUP))?;
        if !ErrorCode::from_peer(told.error_code).retriable() {
            break told;
        }
        sleep(PAUSE).await;
    };
    Failure::check(GROUP, told.error_code, None)?;
    Ok(std::array::from_fn(|index| {
        let mut partitions = told.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.find(|told| told.partition_index == index as i32).map_or(0, |told| told.committed_offset)
    }))
}

fn group() -> GroupId {
    GroupId(StrBytes::from_static_str(GROUP))
}
