//! Commits the saved offsets of one group. An offset that a consumer has committed for restored records stays.

use std::collections::{BTreeMap, HashMap};

use cli_support::admin::text;
use cli_support::failure::Failure;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, GroupId,
    OffsetCommitRequest, OffsetFetchRequest,
};
use protocol::{ApiKey, ErrorCode};

use super::account::Kind;
use super::backup::{Backup, Loss};
use super::kafka::{Kafka, address, check, lasting, topic_name};
use super::topics::by_name;

/// In this version, OffsetCommit names topics by their names.
pub const OFFSETS_BY_NAME: i16 = 7;
/// The same for OffsetFetch, which names several groups in it.
const SEVERAL_GROUPS: i16 = 8;
const SEVERAL_COORDINATORS: i16 = 4;
/// Kafka 4.2 has brought it. Earlier versions set no start offset of a group that they do not know.
const START_OFFSETS_WITH_LAG: i16 = 1;
/// Each commit needs a connection of its own.
pub const GROUPS_AT_ONCE: usize = 64;
/// A group may have offsets of many partitions.
const WEIGHT: usize = 25;

pub struct Commit<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// At Kafka.
    pub offset: i64,
    pub metadata: &'a str,
    /// Of the partition at Kafka. A Java consumer commits it without having read a record.
    pub first_offset: i64,
    /// What the group had while the partition was empty.
    pub early_offset: Option<i64>,
}

/// By topic and partition.
pub type Offsets = HashMap<(String, i32), i64>;

async fn coordinator(kafka: &Kafka, group: &str) -> Result<String, Failure> {
    if kafka.version(ApiKey::FindCoordinator) < Some(SEVERAL_COORDINATORS) {
        let found = kafka.ask(FindCoordinatorRequest::default().with_key(text(group))).await?;
        check("its coordinator", found.error_code, found.error_message.as_deref())?;
        return Ok(address(&found.host, found.port));
    }
    let send = async |groups: Vec<String>| {
        let request = FindCoordinatorRequest::default()
            .with_coordinator_keys(groups.iter().map(|it| text(it)).collect());
        Ok(by_name(&groups, kafka.ask(request).await?.coordinators, |found| found.key.as_str()))
    };
    let found = kafka.coordinators.ask(group.to_owned(), WEIGHT, send).await?;
    check("its coordinator", found.error_code, found.error_message.as_deref())?;
    Ok(address(&found.host, found.port))
}

/// The answers for both kinds of groups, and for one or several groups, have the same fields under other types.
macro_rules! offsets_of {
    ($told:expr, $name:ident, $offset:ident) => {{
        let (told, mut offsets) = ($told, Offsets::new());
        check("Kafka answers", told.error_code, None)?;
        for topic in &told.topics {
            for partition in &topic.partitions {
                check("Kafka answers", partition.error_code, None)?;
                let key = (topic.$name.to_string(), partition.partition_index);
                offsets.extend((partition.$offset >= 0).then_some((key, partition.$offset)));
            }
        }
        Ok(offsets)
    }};
}

async fn fetch_at(kafka: &Kafka, coordinator: &str, group: &str, is_share: bool) -> Result<Offsets, Failure> {
    let id = GroupId(text(group));
    if is_share {
        let asked = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id).with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
        let told = kafka.ask_at(coordinator, request, 0).await?.groups.pop();
        let told = told.ok_or_else(|| Failure::not_told("a share group"))?;
        if told.error_code == ErrorCode::GroupIdNotFound.code() {
            return Ok(Offsets::new());
        }
        return offsets_of!(told, topic_name, start_offset);
    }
    if kafka.version(ApiKey::OffsetFetch) < Some(SEVERAL_GROUPS) {
        let request = OffsetFetchRequest::default().with_group_id(id).with_topics(None);
        return offsets_of!(
            kafka.ask_at(coordinator, request, SEVERAL_GROUPS).await?,
            name,
            committed_offset
        );
    }
    let send = async |groups: Vec<String>| {
        let asked = |id: &String| {
            OffsetFetchRequestGroup::default().with_group_id(GroupId(text(id))).with_topics(None)
        };
        let request = OffsetFetchRequest::default().with_groups(groups.iter().map(asked).collect());
        Ok(by_name(&groups, kafka.ask_at(coordinator, request, SEVERAL_GROUPS).await?.groups, |it| {
            it.group_id.as_str()
        }))
    };
    offsets_of!(
        kafka.broker(coordinator).offsets.ask(group.to_owned(), WEIGHT, send).await?,
        name,
        committed_offset
    )
}

pub async fn fetch(kafka: &Kafka, group: &str, is_share: bool) -> Result<Offsets, Failure> {
    kafka.patiently(async || fetch_at(kafka, &coordinator(kafka, group).await?, group, is_share).await).await
}

/// Turns each share group whose start offsets the target cannot take into a loss.
pub async fn check_share_groups(kafka: &Kafka, backup: &mut Backup) -> Result<(), Failure> {
    let is_served = kafka.version(ApiKey::AlterShareGroupOffsets).is_some()
        && kafka.version(ApiKey::DescribeShareGroupOffsets) >= Some(START_OFFSETS_WITH_LAG);
    for group in &backup.share_groups {
        let refusal = match is_served {
            true => lasting(Box::pin(fetch(kafka, group, true)).await)?.err(),
            false => Some("Kafka takes them from version 4.2 on".to_owned()),
        };
        if let Some(refusal) = refusal {
            backup.groups.remove(group);
            backup.losses.push(Loss::new(
                Kind::GroupOffsets,
                group,
                &format!("it is a share group. {refusal}"),
            ));
        }
    }
    Ok(())
}

/// Gives Kafka's error codes.
async fn commit(
    kafka: &Kafka,
    coordinator: &str,
    request: OffsetCommitRequest,
    is_share: bool,
) -> Result<Vec<i16>, Failure> {
    if !is_share {
        let answer = kafka.ask_at(coordinator, request, OFFSETS_BY_NAME).await?;
        return Ok(answer
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|it| it.error_code)
            .collect());
    }
    let topics = request.topics.into_iter().map(|OffsetCommitRequestTopic { name, partitions, .. }| {
        let partitions = partitions.iter().map(|it| {
            let partition =
                AlterShareGroupOffsetsRequestPartition::default().with_partition_index(it.partition_index);
            partition.with_start_offset(it.committed_offset)
        });
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(name)
            .with_partitions(partitions.collect())
    });
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(request.group_id)
        .with_topics(topics.collect());
    let answer = kafka.ask_at(coordinator, request, 0).await?;
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    Ok([answer.error_code].into_iter().chain(partitions.map(|it| it.error_code)).collect())
}

impl Commit<'_> {
    /// `None`: no consumer has committed an offset for the restored records.
    fn present(&self, offsets: &Offsets) -> Option<i64> {
        let present = offsets.get(&(self.topic.to_owned(), self.partition)).copied();
        present.filter(|offset| {
            *offset == self.offset || (*offset > self.first_offset && Some(*offset) != self.early_offset)
        })
    }
}

/// Describes each offset that the group has kept in place of the saved one.
pub async fn restore(
    kafka: &Kafka,
    group: &str,
    is_share: bool,
    commits: &[Commit<'_>],
) -> Result<Vec<String>, Failure> {
    let coordinator = coordinator(kafka, group).await?;
    let present = fetch_at(kafka, &coordinator, group, is_share).await?;
    let (mut due, mut kept) = (BTreeMap::<&str, Vec<OffsetCommitRequestPartition>>::new(), Vec::new());
    for commit in commits {
        let Commit { topic, partition, offset, .. } = *commit;
        match commit.present(&present) {
            Some(present) if present == offset => {}
            Some(present) => kept.push(format!("{topic}-{partition} at {present} instead of {offset}")),
            None => due.entry(topic).or_default().push(
                OffsetCommitRequestPartition::default()
                    .with_partition_index(partition)
                    .with_committed_offset(offset)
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
    let request =
        OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(topics.collect());
    for code in commit(kafka, &coordinator, request, is_share).await? {
        match ErrorCode::from_peer(code) {
            ErrorCode::NonEmptyGroup
            | ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::RebalanceInProgress => {
                return Err(Failure::refused(format!(
                    "group {group} has members, so Kafka refuses them. Stop its consumers, and repeat the command"
                )));
            }
            _ => check("Kafka answers", code, None)?,
        }
    }
    let stored = fetch_at(kafka, &coordinator, group, is_share).await?;
    match commits.iter().find(|commit| commit.present(&stored).is_none()) {
        Some(Commit { topic, partition, .. }) => Err(Failure::timed_out(format!(
            "Kafka does not show the offset of {group} in {topic}-{partition}"
        ))),
        None => Ok(kept),
    }
}
