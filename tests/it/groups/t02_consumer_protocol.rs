//! The coordinator of a consumer group is killed while a partition moves from one member to another.

use anyhow::{Result, ensure};
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use protocol::messages::ConsumerGroupHeartbeatRequest;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;

use super::t01_coordinator_killed::{ask, coordinator, group};
use crate::support::{LIMIT, Side};

/// A member tells everything in each heartbeat, so its last request is all its state.
struct Member(ConsumerGroupHeartbeatRequest);

impl Member {
    fn new(id: &str) -> Member {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(text(id))
            .with_rebalance_timeout_ms(300_000)
            .with_topic_partitions(Some(Vec::new()));
        Member(request)
    }

    /// Takes the partitions of the answer. The coordinator hears of that in the next heartbeat.
    async fn beat(&mut self, client: &mut Client) -> Result<Vec<i32>> {
        let answer = ask(client, self.0.clone(), |answer| answer.error_code).await?;
        let topics = answer.assignment.unwrap_or_default().topic_partitions;
        let owned = topics.iter().map(|topic| {
            TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions.clone())
        });
        (self.0.member_epoch, self.0.topic_partitions) = (answer.member_epoch, Some(owned.collect()));
        Ok(topics.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    async fn beat_until(&mut self, client: &mut Client, wanted: &[i32]) -> Result<()> {
        let deadline = std::time::Instant::now() + LIMIT;
        while self.beat(client).await? != wanted {
            ensure!(std::time::Instant::now() < deadline, "{wanted:?} wanted: {:?}", self.0);
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_revocation_outlives_its_coordinator() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 3)).await?;
    side.client.create_topic("orders", 2, 3, &[]).await?;
    let client = &mut Client::new(&side.bootstrap());
    let (mut first, mut second) = (Member::new("first"), Member::new("second"));
    first.0.subscribed_topic_names = Some(vec![topic_name("orders")]);
    second.0.subscribed_topic_regex = Some(text("ord.*"));
    first.beat_until(client, &[0, 1]).await?;
    second.beat(client).await?;
    first.beat_until(client, &[0]).await?;

    side.kill(coordinator(client).await?.0)?;
    ensure!(second.beat(client).await?.is_empty(), "the first member has not confirmed yet");
    ensure!(first.beat(client).await? == [0]);
    ensure!(second.beat(client).await? == [1]);
    ensure!((first.0.member_epoch, second.0.member_epoch) == (3, 3), "the kill has caused no rebalance");
    Ok(())
}
