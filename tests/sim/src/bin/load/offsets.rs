//! Committed offsets: how fast they are written and loaded, and how much memory they take.

use anyhow::{Context, Result, ensure};
use broker::coordinator::locator::partition_for;
use common::client::{Connection, Dialer};
use common::names::OFFSETS_TOPIC;
use futures::future::try_join_all;
use kagami_tests::client::{Client, topic_name};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest};
use protocol::{ErrorCode, Response, StrBytes};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::Run;
use crate::bare::BareServer;
use crate::meter::{Meter, growth, resident_bytes};
use crate::wire::{self, GROUP, RETRY_PAUSE, call, coordinators, unique};

const FIRST_STORED_GROUP: &str = "load-stored-0";

fn commit(group: StrBytes, topic: &str, partitions: i32, offset: i64) -> OffsetCommitRequest {
    let partitions = (0..partitions).map(|index| {
        OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset)
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(partitions.collect());
    OffsetCommitRequest::default().with_group_id(GroupId(group)).with_topics(vec![topic])
}

/// Each connection has a group of its own, and one request under way. `per_second` counts offsets.
pub async fn commits(run: &Run, connections: i32, partitions: i32) -> Result<Value> {
    let topic = &wire::topic(run, partitions).await?;
    let connections = coordinators(run, GROUP, connections).await?;
    let count = connections.len();
    let mut figures = commit_over(run, connections, topic, partitions).await?;
    if partitions == 1 {
        let bare = BareServer::start().await?;
        let (dialer, address) = (Dialer::new("load"), bare.address.to_string());
        let connections = try_join_all((0..count).map(|_| dialer.connect(&address))).await?;
        let ceiling = commit_over(run, connections, topic, partitions).await?;
        figures["bare server"] = json!({"per_second": ceiling["per_second"]});
    }
    Ok(figures)
}

async fn commit_over(run: &Run, connections: Vec<Connection>, topic: &str, partitions: i32) -> Result<Value> {
    let meter = &Meter::start(run);
    let workers = connections.into_iter().enumerate().map(|(number, mut connection)| async move {
        let (group, mut offset) = (unique(&format!("commits-{number}")), 0);
        while let Some(started) = meter.turn() {
            offset += 1;
            call(&mut connection, &commit(group.clone(), topic, partitions, offset), 9).await?;
            meter.done(started);
        }
        Ok(())
    });
    meter.measure(run, partitions, workers).await
}

async fn store(run: &Run, groups: &[String], topic: &str, partitions: i32) -> Result<()> {
    let workers = groups.chunks(groups.len().div_ceil(4)).map(|groups| async move {
        let mut connection = wire::connect(run).await?;
        for group in groups {
            call(&mut connection, &commit(group.clone().into(), topic, partitions, 1), 9).await?;
        }
        anyhow::Ok(())
    });
    try_join_all(workers).await.map(drop)
}

fn names(kind: &'static str) -> impl Iterator<Item = String> {
    (0_u32..).map(move |number| format!("load-{kind}-{number}"))
}

/// Stores groups with one offset each, and gives the resident bytes of one such group.
async fn idle_groups(run: &Run, topic: &str, count: i32) -> Result<Option<f64>> {
    // The first write to each partition takes memory that has nothing to do with the number of groups.
    store(run, &names("first").take(500).collect::<Vec<_>>(), topic, 1).await?;
    let empty = resident_bytes(run.pid);
    store(run, &names("idle").take(count as usize).collect::<Vec<_>>(), topic, 1).await?;
    Ok(growth(empty, resident_bytes(run.pid), count))
}

/// The large groups all lie in one partition of the offsets topic, for `loading`.
pub async fn memory(run: &Run) -> Result<Value> {
    let size = run.scaled(1_000);
    let topic = wire::topic(run, size).await?;
    coordinators(run, GROUP, 0).await?;
    let shards = Client::new(&run.bootstrap).topic(OFFSETS_TOPIC).await?.partitions.len().try_into()?;
    let shard = partition_for(FIRST_STORED_GROUP, shards);
    let large: Vec<_> =
        names("stored").filter(|name| partition_for(name, shards) == shard).take(size as usize).collect();

    // The small groups come first. Else they would fit into the memory that the large requests have left free.
    let an_idle_group = idle_groups(run, &topic, run.scaled(10_000)).await?;
    let with_idle = resident_bytes(run.pid);
    store(run, &large, &topic, size).await?;
    Ok(json!({
        "resident_bytes_an_offset": growth(with_idle, resident_bytes(run.pid), size * size),
        "resident_bytes_an_idle_group": an_idle_group,
    }))
}

pub async fn many_groups(run: &Run) -> Result<Value> {
    let topic = wire::topic(run, 1).await?;
    coordinators(run, GROUP, 0).await?;
    let an_idle_group = idle_groups(run, &topic, run.scaled(100_000)).await?;
    Ok(json!({"resident_bytes_an_idle_group_of_many": an_idle_group}))
}

/// The time from the first answer "still loading" to the first answer with offsets.
pub async fn loading(run: &Run) -> Result<Value> {
    let mut client = Client::new(&run.bootstrap);
    let request =
        OffsetFetchRequest::default().with_group_id(GroupId(FIRST_STORED_GROUP.into())).with_topics(None);
    let mut loads_since: Option<Instant> = None;
    loop {
        match client.call_at(&run.bootstrap, request.clone().into(), 7).await {
            Ok(Response::OffsetFetch(response)) if response.error_code == 0 => {
                let found = response.topics.first().context("no offsets: run p8 first")?.partitions.len();
                ensure!(found == run.scaled(1_000) as usize, "the group has {found} offsets");
                return Ok(json!({"load_ms": loads_since.map(|since| since.elapsed().as_secs_f64() * 1e3)}));
            }
            Ok(Response::OffsetFetch(response))
                if response.error_code == ErrorCode::CoordinatorLoadInProgress.code() =>
            {
                loads_since.get_or_insert_with(Instant::now);
            }
            // The broker is not there yet, or does not lead yet.
            _ => {}
        }
        sleep(5 * RETRY_PAUSE).await;
    }
}
