//! C1 and C14: plain commits, commits in transactions, deletions and stray markers, all for one partition.

use std::rc::Rc;
use std::sync::LazyLock;

use broker_groups::group::{Commit, GroupShard, answered, end_transaction};
use broker_replica::permits::{Intent, Marker, Producer, TransactionStep};
use common::config::GroupConfig;
use common::ids::*;
use common::metadata::MetadataImage;
use futures::future::join_all;
use protocol::ErrorCode;
use protocol::consumer_offsets::{Key, OffsetValue};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use protocol::messages::{GroupId, OffsetCommitRequest};
use protocol::record_batch::EndTxnMarker;

use super::host::Host;
use super::log::{Line, Log};
use super::world::{GROUP, Reply, TOPIC, TOPIC_ID, World, reply};
use kagami_tests::client::topic_name;

pub static CONFIG: LazyLock<GroupConfig> = LazyLock::new(GroupConfig::default);

pub fn group_id() -> GroupId {
    GroupId(GROUP.into())
}

pub fn commit_request(partition: i32, offset: i64) -> OffsetCommitRequest {
    let partition =
        OffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC)).with_topic_id(TOPIC_ID.0);
    OffsetCommitRequest::default()
        .with_group_id(group_id())
        .with_topics(vec![topic.with_partitions(vec![partition])])
}

pub fn plain(request: &OffsetCommitRequest) -> Commit<'_> {
    Commit { request, version: 9, permit: None }
}

/// Of partition 0.
pub fn fetch(
    shard: &GroupShard,
    image: &MetadataImage,
    require_stable: bool,
) -> Reply<OffsetFetchResponsePartitions> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(topic_name(TOPIC))
        .with_topic_id(TOPIC_ID.0)
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequestGroup::default().with_group_id(group_id()).with_topics(Some(vec![topic]));
    let found = shard.fetch(image, &request, require_stable).topics.remove(0).partitions.remove(0);
    reply(found.error_code).map(|()| found)
}

pub async fn run(world: Rc<World>) {
    let host = Host::start(&world, "offsets");
    let client = async || {
        while world.has_faults() {
            world.pause(3_000).await;
            let (there, host) = (world.clone(), host.clone());
            let (kind, producer, offset) = (world.between(0, 24), world.between(0, 2), world.unique());
            let producer = Producer { id: ProducerId(producer), epoch: ProducerEpoch(0) };
            // The checks stand where the answers leave.
            let _ = world.call(async move || serve(&there, &host, kind, producer, offset).await).await;
        }
    };
    join_all([client(), client(), client()]).await;
}

async fn serve(
    world: &World,
    host: &Host<GroupShard>,
    kind: i64,
    producer: Producer,
    offset: i64,
) -> Reply<()> {
    match kind {
        0 => drop(host.run(|shard, soft, at, caller| shard.delete(soft, at, &group_id(), caller)).await?),
        1..=8 => {
            let intent = Intent { producer, sequence: None, has_own_epoch: false };
            let (request, permit) =
                (commit_request(0, offset), (kind > 3).then(|| host.permit(intent)).transpose()?);
            let commit = Commit { permit, ..plain(&request) };
            host.run(|shard, soft, at, caller| shard.commit(soft, at, commit, &CONFIG, caller)).await?;
            // A new leader must not lose the commit either.
            world.pause(2_000).await;
            let is_stored =
                host.log.borrow().0.iter().rev().any(|line| offset_in(line) == Some(Some(offset)));
            world.check("C1", is_stored, format_args!("the acknowledged offset {offset} is not in the log"));
        }
        9..=16 => {
            let end = EndTxnMarker { committed: kind % 2 == 0, coordinator_epoch: 0 };
            host.run(|_, _, _, caller| {
                end_transaction(Marker { producer, end, raises_epoch: false }, caller)
            })
            .await?;
        }
        _ => {
            let is_stable = kind % 2 == 0;
            host.append();
            let wanted = expected(&host.log.borrow(), is_stable);
            let found =
                host.run(|shard, _, at, caller| answered(caller, fetch(shard, at.image, is_stable))).await?;
            let (rule, found) =
                (if is_stable { "C14" } else { "C1" }, found.map(|found| found.committed_offset));
            world.check(
                rule,
                found == wanted,
                format_args!("a fetch gives {found:?}, and the log has {wanted:?}"),
            );
        }
    }
    Ok(())
}

/// `None`: the line is not about an offset. `Some(None)`: a tombstone.
fn offset_in(line: &Line) -> Option<Option<i64>> {
    let is_offset = !matches!(line.step, Some(TransactionStep::End(_)))
        && matches!(Key::decode(&line.record.key), Ok(Key::Offset { .. }));
    is_offset.then(|| {
        line.record.value.as_deref().map(|value| OffsetValue::decode(value).expect("an offset").0.offset)
    })
}

/// What OffsetFetch must answer at the end of the log.
fn expected(log: &Log, require_stable: bool) -> Reply<i64> {
    let mut visible = None;
    for (place, line) in log.0.iter().enumerate().rev() {
        match (offset_in(line), log.counts(place)) {
            (Some(None), _) => break,
            (Some(offset), Some(true)) => visible = visible.or(offset),
            (Some(_), None) if require_stable => return Err(ErrorCode::UnstableOffsetCommit),
            _ => {}
        }
    }
    Ok(visible.unwrap_or(-1))
}
