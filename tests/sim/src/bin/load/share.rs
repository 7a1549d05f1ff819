//! A share group works through a backlog. Each record has an acknowledgement of its own, sent with the next fetch.

use std::cell::Cell;

use anyhow::{Result, ensure};
use common::client::Connection;
use common::metadata::record::ConfigResourceType;
use common::process::clock::{Clock, SystemClock};
use futures::future::try_join_all;
use kagami_tests::client::{error_name, topic_name};
use protocol::StrBytes;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::share_delivery::{AcknowledgementBatch, AskedPartition, AskedTopic};
use protocol::messages::{
    GroupId, IncrementalAlterConfigsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::Run;
use crate::meter::{cpu_seconds, growth};
use crate::wire::{self, GROUP, RETRY_PAUSE, call, coordinators, produce, unique};

const MEMBERS: i32 = 10;
const BATCH_RECORDS: i32 = 100;
const ACCEPT: i8 = 1;

/// Returns the member's first fetch when the member has the partition.
async fn join(connection: &mut Connection, name: &StrBytes, number: usize) -> Result<ShareFetchRequest> {
    let mut heartbeat = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(name.clone()))
        .with_member_id(format!("member-{number}").into())
        .with_subscribed_topic_names(Some(vec![topic_name(name)]));
    loop {
        let response = call(connection, &heartbeat, 1).await?;
        if response.assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty()) {
            return Ok(ShareFetchRequest {
                group_id: Some(name.clone()),
                member_id: Some(heartbeat.member_id),
                max_wait_ms: 10,
                min_bytes: 1,
                max_bytes: 1 << 20,
                max_records: BATCH_RECORDS,
                batch_size: BATCH_RECORDS,
                ..ShareFetchRequest::default()
            });
        }
        heartbeat.member_epoch = response.member_epoch;
        sleep(50 * RETRY_PAUSE).await;
    }
}

/// Acknowledges the records of the last answer, and takes new records. Returns how many records it acknowledged.
async fn fetch(
    connection: &mut Connection,
    request: &mut ShareFetchRequest,
    topic_id: Uuid,
) -> Result<usize> {
    let response = call(connection, &*request, 2).await?;
    let sent = request.topics.iter().flat_map(|topic| &topic.partitions);
    let acknowledged = sent.map(|partition| partition.acknowledgement_batches.len()).sum();
    let mut asked = AskedPartition::default();
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        for code in [partition.error_code, partition.acknowledge_error_code] {
            ensure!(code == 0, "ShareFetch: {}", error_name(code));
        }
        let offsets =
            partition.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset);
        asked.acknowledgement_batches.extend(offsets.map(|offset| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![ACCEPT],
        }));
    }
    request.topics = vec![AskedTopic { topic_id, partitions: vec![asked] }];
    request.share_session_epoch += 1;
    Ok(acknowledged)
}

/// Creates the topic with its records, and lets the group of the same name start at the first record.
async fn prepare(run: &Run, name: &StrBytes, records: i32) -> Result<Uuid> {
    let topic_id = wire::create(run, name, 1).await?;
    let mut connection = wire::connect(run).await?;
    let earliest = AlterableConfig::default()
        .with_name("share.auto.offset.reset".into())
        .with_value(Some("earliest".into()));
    let group = AlterConfigsResource::default()
        .with_resource_type(ConfigResourceType::Group.code())
        .with_resource_name(name.clone())
        .with_configs(vec![earliest]);
    call(&mut connection, &IncrementalAlterConfigsRequest::default().with_resources(vec![group]), 1).await?;
    let now_ms = SystemClock::new().now_ms();
    let batch =
        (0..BATCH_RECORDS).fold(BatchBuilder::new(), |batch, _| batch.record(now_ms, None, Some(&[0; 100])));
    let request = produce(name, batch.build());
    for _ in 0..records / BATCH_RECORDS {
        call(&mut connection, &request, 12).await?;
    }
    Ok(topic_id)
}

/// The first half of the backlog warms the broker up.
pub async fn deliveries(run: &Run) -> Result<Value> {
    let (name, records) = (unique("share"), run.scaled(400_000));
    let topic_id = prepare(run, &name, records).await?;
    let mut connections = coordinators(run, GROUP, MEMBERS).await?;
    let joins =
        connections.iter_mut().enumerate().map(|(number, connection)| join(connection, &name, number));
    let mut requests = try_join_all(joins).await?;
    let (acknowledged, mut figures) = (&Cell::new(0), Value::Null);
    for goal in [records / 2, records] {
        let (started, cpu, before) = (Instant::now(), cpu_seconds(run.pid), acknowledged.get());
        let members = connections.iter_mut().zip(&mut requests).map(|(connection, request)| async move {
            while acknowledged.get() < goal as usize {
                let more = fetch(connection, request, topic_id).await?;
                acknowledged.set(acknowledged.get() + more);
            }
            anyhow::Ok(())
        });
        try_join_all(members).await?;
        let seconds = started.elapsed().as_secs_f64();
        figures = json!({
            "per_second": (acknowledged.get() - before) as f64 / seconds,
            "broker_cores": growth(cpu, cpu_seconds(run.pid), seconds),
        });
    }
    Ok(figures)
}
