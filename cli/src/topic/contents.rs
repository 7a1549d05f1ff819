//! What `topic delete` would destroy.

use std::collections::BTreeMap;
use std::time::Duration;

use common::client::QUICK;
use common::security::acl::Operation;
use futures::future::join_all;
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::{BrokerId, ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{describe_configs, topic_name};
use crate::failure::Failure;
use crate::session::Session;
use crate::{dry_run, output, words};

const EARLIEST: i64 = -2;
/// A leader refuses the question if its epoch has just changed.
const SETTLES_WITHIN: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Fails if the topic does not exist. A dry run also fails if the user may not delete the topic.
pub async fn show(session: &mut Session, topic: &str, is_dry_run: bool) -> Result<(), Failure> {
    let what = format!("topic {topic}");
    if session.are_controllers() {
        let described = describe_configs(session, topic, None).await?.results.pop();
        Failure::check(&what, described.ok_or_else(|| Failure::not_told(&what))?.error_code, None)?;
        let line =
            format!("Topic {topic}: the number of records is not known, because only brokers can count.");
        return output::done(&line, json!({ "records_at_most": null }));
    }
    let until = Instant::now() + SETTLES_WITHIN;
    let (counts, partitions) = loop {
        let (counts, partitions) = count(session, topic, is_dry_run).await?;
        if counts.len() >= partitions || Instant::now() >= until {
            break (counts, partitions);
        }
        sleep(LOOK_AGAIN).await;
    };
    let records = counts.iter().copied().fold(0, i64::saturating_add);
    let unknown = partitions.saturating_sub(counts.len());
    let size = format!("{} in {}", words::count(records, "record"), words::count(counts.len(), "partition"));
    let more = match unknown {
        0 => String::new(),
        _ => format!(
            ", and an unknown number in {} whose leader does not answer",
            words::count(unknown, "partition")
        ),
    };
    let line = format!("Topic {topic} holds at most {size}{more}. A deletion saves no copy.");
    output::done(&line, json!({ "records_at_most": (unknown == 0).then_some(records) }))
}

/// The offsets in each partition whose leader answers, and the number of all partitions.
async fn count(session: &mut Session, topic: &str, is_dry_run: bool) -> Result<(Vec<i64>, usize), Failure> {
    let what = format!("topic {topic}");
    let request = MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic_name(topic)))]))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    let metadata = session.call(request).await?;
    let found = metadata.topics.first().ok_or_else(|| Failure::not_told(&what))?;
    Failure::check(&what, found.error_code, None)?;
    if is_dry_run && dry_run::allows(found.topic_authorized_operations, Operation::Delete) == Some(false) {
        let why = "this user lacks DELETE on the topic. DELETE on the cluster would do, but no answer shows that right";
        return Err(Failure::code(&what, ErrorCode::TopicAuthorizationFailed.code(), Some(why)));
    }
    let session = &*session;
    let questions = metadata.brokers.iter().map(|broker| async move {
        let led = found.partitions.iter().filter(|partition| partition.leader_id == broker.node_id);
        let led: Vec<&MetadataResponsePartition> = led.collect();
        let address = format!("{}:{}", broker.host, broker.port);
        let starts = log_starts(session, &address, topic, &led).await?;
        let ends = log_ends(session, &address, topic, &led).await?;
        Some(Vec::from_iter(
            ends.iter().filter_map(|(index, end)| Some(end.saturating_sub(*starts.get(index)?))),
        ))
    });
    // Compaction and the markers of transactions leave offsets without a record, so this is an upper limit.
    let counts: Vec<i64> = join_all(questions).await.into_iter().flatten().flatten().collect();
    Ok((counts, found.partitions.len()))
}

async fn log_starts(
    session: &Session,
    address: &str,
    topic: &str,
    led: &[&MetadataResponsePartition],
) -> Option<BTreeMap<i32, i64>> {
    let earliest = ListOffsetsPartition::default().with_timestamp(EARLIEST);
    let partitions = led.iter().map(|one| earliest.clone().with_partition_index(one.partition_index));
    let asked =
        ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(partitions.collect());
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked]);
    let told = session.call_at(address, request, QUICK).await.ok()?.topics.pop()?.partitions;
    let known = told.into_iter().filter(|partition| partition.error_code == 0 && partition.offset >= 0);
    Some(known.map(|partition| (partition.partition_index, partition.offset)).collect())
}

/// A log ends where its leader's epoch ends. ListOffsets tells only the high watermark, and acknowledged records of
/// acks=1 can lie above that.
async fn log_ends(
    session: &Session,
    address: &str,
    topic: &str,
    led: &[&MetadataResponsePartition],
) -> Option<BTreeMap<i32, i64>> {
    let partitions = led.iter().map(|one| {
        OffsetForLeaderPartition::default()
            .with_partition(one.partition_index)
            .with_current_leader_epoch(one.leader_epoch)
            .with_leader_epoch(one.leader_epoch)
    });
    let asked =
        OffsetForLeaderTopic::default().with_topic(topic_name(topic)).with_partitions(partitions.collect());
    let request =
        OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked]);
    let told = session.call_at(address, request, QUICK).await.ok()?.topics.pop()?.partitions;
    let known = told.into_iter().filter(|partition| partition.error_code == 0 && partition.end_offset >= 0);
    Some(known.map(|partition| (partition.partition, partition.end_offset)).collect())
}
