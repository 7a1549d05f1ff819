//! A fence lets transactions end. So a refused writer that aborts makes a log at Kafka grow by a marker, which is no
//! record.

use std::collections::HashMap;
use std::sync::Arc;

use common::ids::{Offset, TopicIdPartition};
use common::metadata::image::TopicImage;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, TopicName};
use protocol::record_batch::batches;
use protocol::{ErrorCode, Response, StrBytes};

use crate::mirror::source::client::unexpected;
use crate::mirror::source::{SourceClient, SourceMetadata, ends};
use crate::mirror::state::SourceFailure;

/// Several hundred markers.
const FETCH_BYTES: i32 = 64 * 1024;
const EARLIEST: i64 = -2;

type MarkersUntil = HashMap<(TopicIdPartition, Offset), Offset>;

/// Removes from `ends` each partition that shows no record behind its release. Gives how far each log has been read.
pub(super) async fn discount(
    client: &SourceClient,
    topics: &[Arc<TopicImage>],
    known: &MarkersUntil,
    ends: &mut HashMap<TopicIdPartition, Offset>,
) -> Result<MarkersUntil, SourceFailure> {
    let mut read = MarkersUntil::new();
    for topic in topics {
        let (mut metadata, mut has_record) = (None, false);
        for (index, partition) in (0..).zip(topic.partitions.iter()) {
            let id = TopicIdPartition::new(topic.id, index);
            let Some(release) = partition.mirror.release.as_ref().and_then(|release| release.offset) else {
                continue;
            };
            let mut from = known.get(&(id, release)).copied().unwrap_or(release);
            if !has_record && ends.get(&id).is_some_and(|end| *end > from) {
                let metadata = match &mut metadata {
                    Some(known) => known,
                    none => none.insert(client.metadata(Some(std::slice::from_ref(&topic.name))).await?),
                };
                match skip_markers(client, metadata, &topic.name, id, from).await? {
                    Some(next) => from = next,
                    None => has_record = true,
                }
            }
            if !has_record {
                ends.remove(&id);
                read.extend((from > release).then_some(((id, release), from)));
            }
        }
    }
    Ok(read)
}

/// The offset behind the markers of one answer. `None`: the answer has a record.
async fn skip_markers(
    client: &SourceClient,
    metadata: &SourceMetadata,
    topic: &Arc<str>,
    id: TopicIdPartition,
    from: Offset,
) -> Result<Option<Offset>, SourceFailure> {
    let leader = metadata.leader_of(topic, id)?;
    let address = format!("{}:{}", leader.host, leader.port);
    let partition = FetchPartition::default()
        .with_partition(id.partition)
        .with_current_leader_epoch(leader.epoch.0)
        .with_fetch_offset(from.0)
        .with_partition_max_bytes(FETCH_BYTES);
    let name = TopicName(StrBytes::from_string(topic.to_string()));
    let topics = vec![FetchTopic::default().with_topic(name).with_partitions(vec![partition])];
    let request = FetchRequest::default().with_max_bytes(FETCH_BYTES).with_topics(topics);
    let Response::Fetch(answer) = client.call_at(&address, request.into()).await?.0 else {
        return Err(unexpected("Fetch"));
    };
    let told = answer.responses.first().and_then(|topic| topic.partitions.first());
    match told
        .map(|told| (ErrorCode::from_peer(told.error_code), told.records.as_deref().unwrap_or_default()))
    {
        Some((ErrorCode::None, records)) => Ok(behind_markers(records, from)),
        // Retention has taken the oldest markers.
        Some((ErrorCode::OffsetOutOfRange, _)) => {
            let start = ends::of(id.partition, leader.epoch).with_timestamp(EARLIEST);
            let request = ends::request(vec![(topic.clone(), start)]);
            let Response::ListOffsets(answer) = client.call_at(&address, request.into()).await?.0 else {
                return Err(unexpected("ListOffsets"));
            };
            let start = answer.topics.first().and_then(|topic| topic.partitions.first());
            Ok(Some(start.map_or(from, |start| from.max(Offset(start.offset)))))
        }
        _ => Ok(Some(from)),
    }
}

fn behind_markers(records: &[u8], from: Offset) -> Option<Offset> {
    let mut headers = batches(records).map_while(Result::ok).map(|batch| batch.header);
    headers.try_fold(from, |next, header| header.is_control().then(|| next.max(Offset(header.next_offset()))))
}
