//! Reads the groups' offsets for a restore point, and commits saved offsets when an operator restores them.

use std::sync::Arc;

use broker_coordinator::share_states::ShareStates;
use broker_tier::moment::is_saved;
use broker_tier::points::format::{GROUP_KINDS_LEVEL, GroupKind, SavedGroup, SavedOffset};
use common::ids::*;
use common::metadata::MetadataImage;
use common::process::concurrent::spawn_blocking;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::share_group_state::Summarize;
use protocol::messages::{AlterShareGroupOffsetsRequest, GroupId, OffsetCommitRequest, TopicName};
use protocol::{ApiKey, ErrorCode, StrBytes};

use super::rebalance::text;
use super::service::{GroupCoordinator, answered};
use super::shard::GroupShard;

/// A page ends with the group that passes this size.
const PAGE_BYTES: usize = 4 << 20;
/// With the longest metadata, so many offsets still fit into a batch of 1 MiB.
const OFFSETS_AT_ONCE: usize = 200;

pub struct SavedPage {
    pub groups: Vec<u8>,
    pub continues_after: Option<StrBytes>,
    pub metadata_offset: MetadataOffset,
    /// Only the share coordinators know their offsets.
    share_groups: Vec<String>,
}

impl GroupShard {
    /// Only the offsets of the topics that a point holds, because no other topic comes back with records.
    fn saved(&self, image: &MetadataImage, id: &str) -> [SavedGroup; 2] {
        let request = OffsetFetchRequestGroup::default().with_group_id(GroupId(text(id))).with_topics(None);
        let mut groups = [GroupKind::Consumer, GroupKind::Deleted].map(|kind| SavedGroup {
            id: id.to_owned(),
            kind,
            offsets: Vec::new(),
        });
        for topic in self.fetch(image, &request, false).topics {
            let topic_id = TopicId(topic.topic_id);
            if !is_saved(image, topic_id) {
                continue;
            }
            let stored = self.group(id).and_then(|group| group.topics.get(&topic.name));
            for partition in topic.partitions.iter().filter(|partition| partition.committed_offset >= 0) {
                let committed = stored.and_then(|offsets| offsets.get(partition.partition_index));
                let is_deleted = image.metadata_level() >= GROUP_KINDS_LEVEL
                    && committed.is_some_and(|it| it.mirrored().is_gone_at_source);
                groups[usize::from(is_deleted)].offsets.push(SavedOffset {
                    id: TopicIdPartition::new(topic_id, partition.partition_index),
                    offset: Offset(partition.committed_offset),
                    metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                });
            }
        }
        groups
    }

    fn saved_page(&self, image: &MetadataImage, after: Option<&str>) -> SavedPage {
        let mut ids: Vec<&str> = self.groups.keys().map(|id| &**id).filter(|id| Some(*id) > after).collect();
        ids.sort_unstable();
        let mut page = SavedPage {
            groups: Vec::new(),
            continues_after: None,
            metadata_offset: image.offset,
            share_groups: Vec::new(),
        };
        for id in ids {
            for group in self.saved(image, id).iter().filter(|group| !group.offsets.is_empty()) {
                group.put(&mut page.groups);
            }
            if image.metadata_level() >= GROUP_KINDS_LEVEL && self.share_group(id).is_some() {
                page.share_groups.push(id.to_owned());
            }
            if page.groups.len() >= PAGE_BYTES {
                page.continues_after = Some(text(id));
                break;
            }
        }
        page
    }
}

fn commit_of(image: &MetadataImage, group: &GroupId, offsets: &[SavedOffset]) -> Option<OffsetCommitRequest> {
    let mut topics = Vec::new();
    for offsets in offsets.chunk_by(|one, next| one.id.topic_id == next.id.topic_id) {
        let topic = image.topic_by_id(offsets[0].id.topic_id)?;
        let partitions = offsets.iter().map(|saved| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(saved.id.partition)
                .with_committed_offset(saved.offset.0)
                .with_committed_metadata(Some(text(&saved.metadata)))
        });
        topics.push(
            OffsetCommitRequestTopic::default()
                .with_name(TopicName(text(&topic.name)))
                .with_topic_id(topic.id.0)
                .with_partitions(partitions.collect()),
        );
    }
    Some(OffsetCommitRequest::default().with_group_id(group.clone()).with_topics(topics))
}

impl GroupCoordinator {
    /// The groups of one partition of `__consumer_offsets`. Holds up no operation of a client.
    pub async fn saved_page(
        &self,
        states: &ShareStates,
        partition: i32,
        after: Option<StrBytes>,
    ) -> Result<SavedPage, ErrorCode> {
        let shard = self.runtime.read(partition, GroupShard::clone).map_err(|error| error.code())?;
        let image = self.metadata.image();
        let page = spawn_blocking(move || shard.saved_page(&image, after.as_deref())).await;
        let mut page = page.map_err(|_| ErrorCode::UnknownServerError)?;
        for id in std::mem::take(&mut page.share_groups) {
            let offsets = self.start_offsets(states, &id).await?;
            if !offsets.is_empty() {
                SavedGroup { id, kind: GroupKind::Share, offsets }.put(&mut page.groups);
            }
        }
        Ok(page)
    }

    async fn start_offsets(&self, states: &ShareStates, group: &str) -> Result<Vec<SavedOffset>, ErrorCode> {
        let (image, mut questions) = (self.metadata.image(), Vec::new());
        for (topic, partitions) in self.share_partitions(&GroupId(text(group))).await? {
            let saved = partitions.into_iter().filter(|_| is_saved(&image, topic));
            questions.extend(saved.map(|partition| (topic, Summarize { partition, leader_epoch: -1 })));
        }
        let mut offsets = Vec::new();
        for (id, summary) in states.ask(&group.into(), questions).await {
            let offset = Offset(summary.map_err(|why| why.code)?.start_offset);
            offsets.extend((offset.0 >= 0).then(|| SavedOffset { id, offset, metadata: String::new() }));
        }
        offsets.sort_by_key(|saved| saved.id);
        Ok(offsets)
    }

    async fn restore_start_offsets(&self, states: &ShareStates, group: &SavedGroup) -> Result<(), ErrorCode> {
        let id = GroupId(text(&group.id));
        let commit =
            commit_of(&self.metadata.image(), &id, &group.offsets).ok_or(ErrorCode::UnknownTopicId)?;
        let topics = commit.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                AlterShareGroupOffsetsRequestPartition::default()
                    .with_partition_index(it.partition_index)
                    .with_start_offset(it.committed_offset)
            });
            let partitions = partitions.collect();
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(topic.name)
                .with_partitions(partitions)
        });
        let request =
            AlterShareGroupOffsetsRequest::default().with_group_id(id).with_topics(topics.collect());
        let answers = self.alter_share_offsets(states, request).await.map_err(|why| why.code)?;
        answers.into_values().try_for_each(|answer| answer.map_err(|why| why.code))
    }

    /// Commits as an administrator does. NON_EMPTY_GROUP: the group has members.
    pub async fn restore(
        &self,
        states: &ShareStates,
        group: &SavedGroup,
        validate_only: bool,
    ) -> Result<(), ErrorCode> {
        let (id, name) = (GroupId(text(&group.id)), group.id.clone());
        let has_members =
            self.run(&id, move |shard, soft, _, caller| answered(caller, shard.has_members(soft, &name)));
        if has_members.await? {
            return Err(ErrorCode::NonEmptyGroup);
        }
        if validate_only {
            return Ok(());
        }
        if group.kind == GroupKind::Share {
            return Box::pin(self.restore_start_offsets(states, group)).await;
        }
        for offsets in group.offsets.chunks(OFFSETS_AT_ONCE) {
            let request = commit_of(&self.metadata.image(), &id, offsets).ok_or(ErrorCode::UnknownTopicId)?;
            let answer =
                self.commit(Arc::new(request), ApiKey::OffsetCommit.spec().max_version, None).await?;
            let codes = answer.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
            match codes.map(ErrorCode::from_peer).find(|code| !code.is_none()) {
                None => {}
                // A member has joined meanwhile.
                Some(ErrorCode::UnknownMemberId) => return Err(ErrorCode::NonEmptyGroup),
                Some(code) => return Err(code),
            }
        }
        Ok(())
    }
}
