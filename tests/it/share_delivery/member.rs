//! A member that reads partition 0 of one topic. Its group has the name of the topic.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use common::client::{Connection, Dialer};
use kagami_tests::client::{error_name, text, topic_name};
use protocol::messages::alter_share_group_offsets_request::*;
use protocol::messages::share_delivery::*;
use protocol::messages::{FindCoordinatorRequest, GroupId};
use protocol::record_batch::batches;
use protocol::{ErrorCode, Response};
use uuid::Uuid;

use crate::support::{LIMIT, Side};

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
/// As a start offset: `share.auto.offset.reset` decides.
pub const BY_POLICY: i64 = -1;
pub const PAUSE: Duration = Duration::from_millis(50);
const GROUP_RESOURCE: i8 = 32;

/// Creates the topic after the group's settings, so that a broker that has the topic has the settings too.
pub async fn create(side: &mut Side, name: &str, start_offset: i64, settings: &[(&str, &str)]) -> Result<()> {
    for (key, value) in settings {
        assert_eq!(side.set_config(GROUP_RESOURCE, name, key, value).await?.0, ErrorCode::None, "{key}");
    }
    side.client.create_topic(name, 1, side.cluster.brokers().len() as i16, &[]).await?;
    move_to(side, name, start_offset).await
}

pub async fn move_to(side: &mut Side, name: &str, start_offset: i64) -> Result<()> {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition::default().with_start_offset(start_offset)];
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name));
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(name)))
        .with_topics(vec![topic.with_partitions(partitions)]);
    let deadline = Instant::now() + LIMIT;
    loop {
        let find = FindCoordinatorRequest::default().with_key(text(name));
        if let Response::FindCoordinator(found) = side.client.call_any(find.into(), 3).await?
            && found.error_code == 0
        {
            let coordinator = side.client.connection(&format!("{}:{}", &*found.host, found.port)).await?;
            let answer = coordinator.ask(request.clone()).await?;
            if answer.error_code == 0 && answer.responses[0].partitions[0].error_code == 0 {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "{answer:?}");
        }
        ensure!(Instant::now() < deadline, "the group has no coordinator");
        tokio::time::sleep(PAUSE).await;
    }
}

pub struct Member {
    pub connection: Connection,
    /// The next fetch.
    pub request: ShareFetchRequest,
    topic_id: Uuid,
}

impl Member {
    pub async fn connect(side: &mut Side, name: &str, id: &str) -> Result<Member> {
        side.leader(name, 0).await?;
        let (leader, topic_id) = (side.client.leader(name, 0).await?, side.client.topic_id(name).await?);
        let request = ShareFetchRequest {
            group_id: Some(text(name)),
            member_id: Some(text(id)),
            max_wait_ms: 100,
            max_records: 500,
            topics: vec![AskedTopic { topic_id, partitions: vec![AskedPartition::default()] }],
            ..Default::default()
        };
        let dialer = Dialer { security: side.client.dialer.security.clone(), ..Dialer::new(id) };
        let connection = dialer.connect(&leader).await?;
        Ok(Member { connection, request, topic_id })
    }

    /// The acquired offsets and their delivery count.
    pub async fn fetch(&mut self) -> Result<Vec<(Range<i64>, i16)>> {
        let answer = self.connection.ask(self.request.clone()).await?;
        self.request.share_session_epoch += 1;
        ensure!(answer.error_code == 0, "{answer:?}");
        let Some(partition) = answer.responses.first().map(|topic| &topic.partitions[0]) else {
            return Ok(Vec::new());
        };
        // A new leader may hear of its election after the test.
        ensure!([0, ErrorCode::NotLeaderOrFollower.code()].contains(&partition.error_code), "{answer:?}");
        let acquired = partition.acquired_records.iter();
        let acquired: Vec<_> =
            acquired.map(|run| (run.first_offset..run.last_offset + 1, run.delivery_count)).collect();
        let headers = batches(&partition.records).flatten().map(|batch| batch.header);
        let sent: Vec<i64> = headers.flat_map(|header| header.base_offset..header.next_offset()).collect();
        ensure!(
            acquired.iter().flat_map(|run| run.0.clone()).all(|offset| sent.contains(&offset)),
            "{answer:?}"
        );
        Ok(acquired)
    }

    /// Fetches until records come.
    pub async fn receive(&mut self) -> Result<Vec<(Range<i64>, i16)>> {
        let deadline = Instant::now() + LIMIT;
        loop {
            let acquired = self.fetch().await?;
            if !acquired.is_empty() {
                return Ok(acquired);
            }
            ensure!(Instant::now() < deadline, "no records for {:?}", self.request);
        }
    }

    /// Sends one type for each offset, and returns the name of the partition's error code.
    pub async fn acknowledge(&mut self, first_offset: i64, types: &[i8]) -> Result<String> {
        let last_offset = first_offset + types.len() as i64 - 1;
        let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types.to_vec() };
        let partitions = vec![AskedPartition { partition_index: 0, acknowledgement_batches: vec![batch] }];
        let ShareFetchRequest { group_id, member_id, share_session_epoch, .. } = self.request.clone();
        let topics = vec![AskedTopic { topic_id: self.topic_id, partitions }];
        let request =
            ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack: false, topics };
        let answer = self.connection.ask(request).await?;
        self.request.share_session_epoch += 1;
        ensure!(answer.error_code == 0, "{answer:?}");
        Ok(error_name(answer.responses[0].partitions[0].error_code))
    }
}
