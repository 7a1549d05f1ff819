//! GatherCommits (ours): a transaction coordinator asks for the offset ranges and group offsets of a commit. It sends
//! them to a synchronous mirror before the markers, so that a failover can finish the transaction (ADR 75).

use std::sync::Arc;

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncHold;
use common::names::OFFSETS_TOPIC;
use futures::{StreamExt as _, stream};
use protocol::ErrorCode;
use protocol::mirror::commits::{
    CommitPart, CommitToGather, GatherCommitsRequest, GatherCommitsResponse, GatheredCommit,
    PartitionToGather,
};

use crate::api::BrokerContext;
use broker_groups::transaction::offers::{FULL_ANSWER_BYTES, size_of_commit};
use broker_replica::commit_parts::Gather;
use broker_replica::permits::Producer;

/// Bounds the memory for a request that names very many commits.
const COMMITS_AT_ONCE: usize = 128;
/// With a full answer before it, this still fits into the answer of a broker.
const MOST_COMMIT_BYTES: usize = 2 * FULL_ANSWER_BYTES;
/// The coordinator asks again, with a newer image.
const SEEN_OTHERWISE: ErrorCode = ErrorCode::NotLeaderOrFollower;

pub async fn handle(broker: &BrokerContext, request: GatherCommitsRequest) -> GatherCommitsResponse {
    let gathers = stream::iter(request.commits).map(|asked| gather(broker, asked));
    let mut gathered = std::pin::pin!(gathers.buffered(COMMITS_AT_ONCE));
    let (mut commits, mut bytes) = (Vec::new(), 0);
    while let Some(result) = gathered.next().await {
        let fitting = result.and_then(|commit| match size_of_commit(&commit.parts, &commit.offsets) {
            size if size > MOST_COMMIT_BYTES => Err(ErrorCode::MessageTooLarge),
            _ if bytes >= FULL_ANSWER_BYTES => Err(ErrorCode::RequestTimedOut),
            size => {
                bytes += size;
                Ok(commit)
            }
        });
        commits.push(
            fitting.unwrap_or_else(|code| GatheredCommit { error_code: code.code(), ..Default::default() }),
        );
    }
    GatherCommitsResponse { commits, ..Default::default() }
}

async fn gather(broker: &BrokerContext, asked: CommitToGather) -> Result<GatheredCommit, ErrorCode> {
    let image = broker.metadata.image();
    let hold = agreed(&image, &asked)?.clone();
    let producer = Producer { id: ProducerId(asked.producer_id), epoch: ProducerEpoch(asked.producer_epoch) };
    let offsets_topic = image.topic(OFFSETS_TOPIC).map(|topic| topic.id);
    let mut commit = GatheredCommit::default();
    for partition in &asked.partitions {
        let id = id_of(partition);
        let known = &image.partition(id).ok_or(SEEN_OTHERWISE)?.registration;
        if known.leader != Some(BrokerId(broker.node.id)) {
            continue;
        }
        let has_offsets = Some(id.topic_id) == offsets_topic;
        if has_offsets && asked.lift < 0 {
            let of_groups = broker.groups.gather(id.partition, producer.id, hold.clone()).await?;
            commit.offsets.extend(of_groups.offsets);
            commit.mixed_topics.extend(of_groups.mixed_topics);
        }
        // After the offsets: the epochs in the log never fall.
        let question = Gather {
            producer,
            coordinator_epoch: asked.coordinator_epoch,
            leader_epoch: known.leader_epoch,
            partition_epoch: known.partition_epoch,
            hold_id: hold.id,
        };
        let led = broker.replicas.local_partition(id).map_err(|error| error.code())?;
        let open = led.gather(question).map_err(|failure| failure.code())?;
        let Some(open) = open.filter(|_| !has_offsets) else { continue };
        if !open.is_confirmed {
            return Err(ErrorCode::NotEnoughReplicasAfterAppend);
        }
        commit.parts.push(CommitPart {
            topic_id: partition.topic_id,
            partition_index: id.partition,
            first_offset: open.first_offset.0,
            last_offset: open.last_offset.0,
        });
    }
    // The parts of the broker act on an image before requests see it. So a follower here may lead already.
    agreed(&broker.mirroring.cache.image(), &asked)?;
    Ok(commit)
}

fn id_of(partition: &PartitionToGather) -> TopicIdPartition {
    TopicIdPartition::new(TopicId(partition.topic_id), partition.partition_index)
}

/// The hold, if the image shows it and each partition as the coordinator sees them.
fn agreed<'a>(image: &'a MetadataImage, asked: &CommitToGather) -> Result<&'a Arc<SyncHold>, ErrorCode> {
    let has_epoch = |partition: &PartitionToGather| {
        let known = image.partition(id_of(partition));
        known.is_some_and(|known| known.registration.partition_epoch.0 == partition.partition_epoch)
    };
    let hold = image.sync_hold(&asked.copy_cluster_id, &asked.mirror_name);
    hold.filter(|hold| (hold.id, hold.lift.map_or(-1, |lift| lift.id)) == (asked.hold_id, asked.lift))
        .filter(|_| asked.partitions.iter().all(has_epoch))
        .ok_or(SEEN_OTHERWISE)
}
