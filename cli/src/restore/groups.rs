//! Commits the saved offsets of one group. An offset that the target already has stays.

use std::collections::{BTreeMap, HashMap};

use protocol::ErrorCode;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest};

use super::kafka::{Kafka, address, check, topic_name};
use crate::admin::text;
use crate::failure::Failure;

/// In this version, OffsetFetch and OffsetCommit name one group, and topics by their names.
pub const OFFSETS_BY_NAME: i16 = 7;

pub struct Commit<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// At Kafka.
    pub offset: i64,
    pub metadata: &'a str,
}

/// Describes each offset that the group has kept in place of the saved one.
pub async fn restore(kafka: &Kafka, group: &str, commits: &[Commit<'_>]) -> Result<Vec<String>, Failure> {
    let what = format!("group {group}");
    let found = kafka.ask(FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)])).await?;
    let found = found.coordinators.first().ok_or_else(|| Failure::not_told(&what))?;
    check(&what, found.error_code, found.error_message.as_deref())?;
    let (coordinator, id) = (address(&found.host, found.port), GroupId(text(group)));

    let request = OffsetFetchRequest::default().with_group_id(id.clone()).with_topics(None);
    let fetched = kafka.ask_at(&coordinator, request, OFFSETS_BY_NAME).await?;
    check(&what, fetched.error_code, None)?;
    let mut present = HashMap::new();
    for topic in &fetched.topics {
        for partition in &topic.partitions {
            check(&what, partition.error_code, None)?;
            present.insert((topic.name.as_str(), partition.partition_index), partition.committed_offset);
        }
    }
    let (mut due, mut kept) = (BTreeMap::<&str, Vec<OffsetCommitRequestPartition>>::new(), Vec::new());
    for commit in commits {
        match present.get(&(commit.topic, commit.partition)).filter(|offset| **offset >= 0) {
            Some(offset) if *offset == commit.offset => {}
            Some(offset) => {
                kept.push(format!(
                    "{}-{} at {offset} instead of {}",
                    commit.topic, commit.partition, commit.offset
                ));
            }
            None => due.entry(commit.topic).or_default().push(
                OffsetCommitRequestPartition::default()
                    .with_partition_index(commit.partition)
                    .with_committed_offset(commit.offset)
                    .with_committed_metadata(Some(text(commit.metadata))),
            ),
        }
    }
    if due.is_empty() {
        return Ok(kept);
    }
    let topics = due.into_iter().map(|(topic, partitions)| {
        OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
    });
    let request = OffsetCommitRequest::default().with_group_id(id).with_topics(topics.collect());
    let answer = kafka.ask_at(&coordinator, request, OFFSETS_BY_NAME).await?;
    for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
        match ErrorCode::from_peer(partition.error_code) {
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress => {
                return Err(Failure::refused(format!(
                    "{what} has members, so Kafka refuses its offsets. Stop its consumers, and repeat the command"
                )));
            }
            _ => check(&what, partition.error_code, None)?,
        }
    }
    Ok(kept)
}
