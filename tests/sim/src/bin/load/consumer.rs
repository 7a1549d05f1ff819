//! The consumer protocol: what it costs when one member joins a large group.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use broker::group::assignor::{self, Candidate};
use common::client::Connection;
use common::ids::TopicId;
use kagami_tests::client::topic_name;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::Run;
use crate::meter::ThreadTimes;
use crate::wire::{self, GROUP, call, coordinators, unique};

/// More than the default of `group.consumer.assignment.interval.ms`.
const BETWEEN_JOINS: Duration = Duration::from_millis(1_100);
/// Stands for the heartbeat interval. An assignor that runs in the background needs this time.
const BETWEEN_ROUNDS: Duration = Duration::from_millis(100);
const JOINS: usize = 5;

struct Member {
    next: ConsumerGroupHeartbeatRequest,
    owned: usize,
}

impl Member {
    async fn join(connection: &mut Connection, topic: &str, number: usize) -> Result<Member> {
        let next = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(unique("consumers")))
            .with_member_id(format!("member-{number}").into())
            .with_rebalance_timeout_ms(300_000)
            .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
            .with_topic_partitions(Some(Vec::new()));
        let mut member = Member { next, owned: 0 };
        member.beat(connection).await?;
        Ok(member)
    }

    /// As stock clients do, the member confirms a new assignment at once.
    async fn beat(&mut self, connection: &mut Connection) -> Result<()> {
        loop {
            let response = call(connection, &self.next, 1).await?;
            let next = &mut self.next;
            (next.member_epoch, next.rebalance_timeout_ms) = (response.member_epoch, -1);
            (next.subscribed_topic_names, next.topic_partitions) = (None, None);
            let Some(assignment) = response.assignment else { return Ok(()) };
            self.owned = assignment.topic_partitions.iter().map(|topic| topic.partitions.len()).sum();
            let topics = assignment.topic_partitions.into_iter();
            let owned = topics.map(|topic| {
                TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
            });
            next.topic_partitions = Some(owned.collect());
        }
    }
}

/// The number of heartbeats of each member until the group is stable.
async fn settle(connection: &mut Connection, members: &mut [Member], partitions: i32) -> Result<u32> {
    let mut rounds = 0;
    while members.iter().map(|member| member.owned).sum::<usize>() != partitions as usize
        || members
            .iter()
            .any(|member| member.owned == 0 || member.next.member_epoch != members[0].next.member_epoch)
    {
        round(connection, members).await?;
        rounds += 1;
    }
    Ok(rounds)
}

async fn round(connection: &mut Connection, members: &mut [Member]) -> Result<()> {
    sleep(BETWEEN_ROUNDS).await;
    // The newest member asks before the others have given up anything. That is the worst order.
    for member in members.iter_mut().rev() {
        member.beat(connection).await?;
    }
    Ok(())
}

/// `broker_cpu_ms` is all that the broker uses from the join until the group is stable, with the heartbeats of all
/// members. `without_a_join_ms` is what the same number of heartbeats costs in the stable group.
pub async fn joins(run: &Run) -> Result<Value> {
    let partitions = run.scaled(1_000);
    let topic = wire::topic(run, partitions).await?;
    let mut connection = coordinators(run, GROUP, 1).await?.remove(0);
    let mut members = Vec::new();
    for number in 0..run.scaled(200) as usize {
        members.push(Member::join(&mut connection, &topic, number).await?);
    }
    settle(&mut connection, &mut members, partitions).await?;
    let (mut most, mut cpu_ms, mut stable_ms) = (0, Vec::new(), Vec::new());
    for _ in 0..JOINS {
        sleep(BETWEEN_JOINS).await;
        let before = ThreadTimes::of(run.pid);
        members.push(Member::join(&mut connection, &topic, members.len()).await?);
        let rounds = settle(&mut connection, &mut members, partitions).await?;
        let settled = ThreadTimes::of(run.pid);
        for _ in 0..rounds {
            round(&mut connection, &mut members).await?;
        }
        most = rounds.max(most);
        cpu_ms.push(ThreadTimes::ms_between(&before, &settled));
        stable_ms.push(ThreadTimes::ms_between(&settled, &ThreadTimes::of(run.pid)));
    }
    let mean = |all: Vec<Option<f64>>| all.into_iter().sum::<Option<f64>>().map(|sum| sum / JOINS as f64);
    Ok(json!({"most_heartbeats": most, "broker_cpu_ms": mean(cpu_ms), "without_a_join_ms": mean(stable_ms)}))
}

pub fn assignments(run: &Run) -> Value {
    let topics = (0..run.scaled(100)).map(|_| (TopicId(uuid::Uuid::new_v4()), 100));
    let subscriptions = [topics.collect()];
    let mut targets = vec![BTreeSet::new(); run.scaled(1_000) as usize - 1];
    let mut join = || {
        targets.push(BTreeSet::new());
        let candidates: Vec<_> =
            targets.iter().map(|previous| Candidate { instance: None, subscription: 0, previous }).collect();
        let started = Instant::now();
        targets = assignor::uniform(&subscriptions, &candidates);
        started.elapsed().as_secs_f64() * 1e3
    };
    json!({"first_ms": join(), "one_more_member_ms": join()})
}
