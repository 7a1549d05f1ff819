//! The offset of one group for partition 0 of one topic, as an administrator sets and reads it.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest};
use protocol::outcome::first_error;
use protocol::{ApiRequest, Request, Response};

use crate::client::{Client, error_name, text, topic_name};
use crate::eventually::eventually;

const LIMIT: Duration = Duration::from_secs(30);
/// These versions name one group, and topics by name. Kafka 2.8 serves them.
const FIND_VERSION: i16 = 3;
const VERSION: i16 = 7;
pub(crate) const METADATA: &str = "a client's note";

#[derive(Clone, Copy, Debug)]
pub struct GroupOffset<'a> {
    pub group: &'a str,
    pub topic: &'a str,
}

impl GroupOffset<'_> {
    pub async fn commit(self, cluster: impl Into<Client>, offset: i64, leader_epoch: i32) -> Result<()> {
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_leader_epoch(leader_epoch)
            .with_committed_metadata(Some(text(METADATA)));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(self.topic))
            .with_partitions(vec![partition]);
        let request =
            OffsetCommitRequest::default().with_group_id(GroupId(text(self.group))).with_topics(vec![topic]);
        self.ask(cluster.into(), request).await.map(drop)
    }

    /// Offset and leader epoch. An offset must still have the metadata of its commit.
    pub async fn read(self, cluster: impl Into<Client>) -> Result<(i64, i32)> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(self.topic))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text(self.group)))
            .with_topics(Some(vec![topic]));
        let answer = self.ask(cluster.into(), request).await?;
        let told =
            answer.topics.first().and_then(|topic| topic.partitions.first()).context("an empty answer")?;
        ensure!(told.committed_offset < 0 || told.metadata.as_deref() == Some(METADATA), "{told:?}");
        Ok((told.committed_offset, told.committed_leader_epoch))
    }

    /// Waits for an offset without a leader epoch, as mirrors and cuts write it.
    pub async fn becomes(self, cluster: impl Into<Client>, offset: i64) -> Result<()> {
        let client: Client = cluster.into();
        eventually(&format!("{self:?} at {offset}"), LIMIT, || async {
            let found = self.read(client.another()).await?;
            ensure!(found == (offset, -1), "offset and epoch are {found:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Asks the group's coordinator until the answer has no error.
    pub async fn ask<R: ApiRequest>(self, cluster: impl Into<Client>, request: R) -> Result<R::Response> {
        let (client, request): (Client, Request) = (cluster.into(), request.into());
        let answer = eventually(R::KEY.name(), LIMIT, || async {
            let mut client = client.another();
            let find = FindCoordinatorRequest::default().with_key(text(self.group));
            let address = match client.call_any(find.into(), FIND_VERSION).await? {
                Response::FindCoordinator(found) if found.error_code == 0 => {
                    format!("{}:{}", &*found.host, found.port)
                }
                other => bail!("no coordinator: {other:?}"),
            };
            let answer = client.call_at(&address, request.clone(), VERSION).await?;
            match first_error(&answer) {
                Some((code, _)) => bail!("{}", error_name(code)),
                None => Ok(Some(answer)),
            }
        });
        R::Response::try_from(answer.await?).ok().context("the answer to another request")
    }
}
