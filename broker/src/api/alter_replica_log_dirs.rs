//! AlterReplicaLogDirs: replicas of this broker are to lie in other directories of it (KIP-113).

use std::collections::BTreeMap;

use common::process::concurrent::spawn_blocking;
use common::service::Call;
use protocol::ErrorCode;
use protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};
use tracing::error;

use super::BrokerContext;

pub async fn handle(
    _: &Call,
    broker: &BrokerContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (replicas, asked) = (broker.replicas.clone(), request.clone());
    // Blocks on the disk.
    let altered = spawn_blocking(move || {
        each_replica(&asked, |topic, partition, path| {
            replicas.alter_log_dir(topic, partition, path).err().map_or(0, |error| error.code())
        })
    });
    altered.await.unwrap_or_else(|reason| {
        error!(%reason, "AlterReplicaLogDirs failed");
        each_replica(&request, |_, _, _| ErrorCode::UnknownServerError.code())
    })
}

/// `alter` gives the error code for a topic, a partition and a directory.
fn each_replica(
    request: &AlterReplicaLogDirsRequest,
    alter: impl Fn(&str, i32, &str) -> i16,
) -> AlterReplicaLogDirsResponse {
    // A topic may be named under several directories; it is answered once.
    let mut results: BTreeMap<&TopicName, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for directory in &request.dirs {
        for topic in &directory.topics {
            for partition in &topic.partitions {
                let result = AlterReplicaLogDirPartitionResult::default()
                    .with_partition_index(*partition)
                    .with_error_code(alter(&topic.name.0, *partition, &directory.path));
                results.entry(&topic.name).or_default().push(result);
            }
        }
    }
    let results = results.into_iter().map(|(name, partitions)| {
        AlterReplicaLogDirTopicResult::default().with_topic_name(name.clone()).with_partitions(partitions)
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}
