//! What a round asks the brokers of this cluster, and what it writes there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_coordinator::Peers;
use broker_coordinator::locator::Locator;
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::names::OFFSETS_TOPIC;
use common::process::concurrent::join_all;
use futures::future::try_join_all;
use kagami_mirror::reason::{ReasonCode, codes_of};
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{
    AlterShareGroupOffsetsRequest, FindCoordinatorRequest, OffsetCommitRequest, TopicName,
};
use protocol::mirror::copied_offsets::{GoneAtSource, LogStart, SourceIsAhead, TaggedFields};
use protocol::mirror::describe_mirrors::PartitionDetail;
use protocol::mirror::{CopiedOffsets, DescribeDrainRequest, DescribeMirrorsRequest};
use protocol::{ErrorCode, StrBytes};

use super::barrier::{Copies, CopyBounds};
use super::node::{Node, Read, group_id};
use super::plan::{Group, Position, Topic, Topics, Writes, requests};
use super::report::Cause;

const NO_COORDINATOR: &str = "the group has no coordinator";
/// Metadata usually reaches all brokers within a few milliseconds.
const TICKET_PAUSE: Duration = Duration::from_millis(5);
const TICKET_QUESTIONS: usize = 200;

/// This cluster, as one metadata image shows it.
#[derive(Clone, Copy)]
pub struct Here<'a> {
    pub peers: &'a Peers,
    pub broker: BrokerId,
    pub image: &'a MetadataImage,
    pub topics: &'a Topics,
    pub idle_ms: i64,
}

impl Here<'_> {
    /// The first FindCoordinator makes `__consumer_offsets`.
    pub async fn make_offsets_topic(self) -> Result<(), String> {
        if self.image.topic(OFFSETS_TOPIC).is_some() {
            return Ok(());
        }
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![StrBytes::default()]);
        let answer = Node::Here(self.peers, self.broker).ask(request).await?;
        let refused =
            answer.coordinators.into_iter().find(|found| found.error_code != ErrorCode::None.code());
        refused.and_then(|found| found.error_message).map_or(Ok(()), |message| Err(message.to_string()))
    }

    pub fn coordinator(self, group: &Group) -> Option<BrokerId> {
        Locator { broker: self.broker, topic: OFFSETS_TOPIC }.coordinator(self.image, &group.id)
    }

    /// A coordinator that does not know the ticket would still store a late write after the round has read the group.
    pub async fn await_ticket(self, ticket: MetadataOffset, groups: &[Group]) -> Result<(), String> {
        let mut asked = Vec::new();
        for broker in BTreeSet::from_iter(groups.iter().filter_map(|group| self.coordinator(group))) {
            asked.push(async move {
                for _ in 0..TICKET_QUESTIONS {
                    let request =
                        DescribeDrainRequest { switchover: Some(Default::default()), ..Default::default() };
                    let view = Node::Here(self.peers, broker).ask(request).await?.switchover;
                    if view.is_some_and(|view| view.metadata_offset >= ticket.0) {
                        return Ok(());
                    }
                    tokio::time::sleep(TICKET_PAUSE).await;
                }
                Err(format!("broker {broker} coordinates groups, and has not received the newest metadata"))
            });
        }
        try_join_all(asked).await.map(drop)
    }

    pub async fn offsets(self, groups: Vec<Group>) -> Read {
        let mut read = Read::new();
        let mut by_coordinator: BTreeMap<BrokerId, Vec<Group>> = BTreeMap::new();
        for group in groups {
            match self.coordinator(&group) {
                Some(broker) => by_coordinator.entry(broker).or_default().push(group),
                None => read.push((group, Err(NO_COORDINATOR.to_owned()))),
            }
        }
        let asked: Vec<_> = by_coordinator
            .into_iter()
            .map(|(broker, groups)| Node::Here(self.peers, broker).read(groups, self.topics))
            .collect();
        read.extend(join_all(asked).await.into_iter().flatten());
        read
    }

    /// A partition is missing if it is not MIRRORING, or if its leader does not answer.
    pub async fn copies(self, mirror: &str) -> Copies {
        let bounds = |told: PartitionDetail| CopyBounds {
            log_start: Offset(told.log_start_offset),
            last_stable: Offset(told.last_stable_offset),
        };
        self.mirroring(mirror, bounds, Some(CopyBounds::NEVER_COPIED)).await.0
    }

    /// What `pick` takes from the answer of each leader. As for `copies`, a partition can be missing. Also tells
    /// whether all leaders have answered.
    pub async fn mirroring<T: Copy>(
        self,
        mirror: &str,
        pick: fn(PartitionDetail) -> T,
        of_never_copied: Option<T>,
    ) -> (BTreeMap<TopicIdPartition, T>, bool) {
        let mirror_names = Some(vec![StrBytes::from_string(mirror.to_owned())]);
        let request = DescribeMirrorsRequest { mirror_names, ..Default::default() };
        let asked: Vec<_> = self
            .leaders()
            .into_iter()
            .map(|leader| Node::Here(self.peers, leader).ask(request.clone()))
            .collect();
        let answers = join_all(asked).await;
        let have_all_answered = answers.iter().all(Result::is_ok);
        let mirrors = answers.into_iter().flatten().flat_map(|answer| answer.mirrors);
        let mut copies = BTreeMap::new();
        for topic in mirrors.flat_map(|mirror| mirror.topics) {
            for told in topic.partitions {
                let id = TopicIdPartition::new(TopicId(topic.topic_id), told.partition_index);
                if codes_of(&told).into_iter().any(ReasonCode::never_catches_up) {
                    copies.extend(of_never_copied.map(|value| (id, value)));
                    continue;
                }
                let epoch = LeaderEpoch(told.leader_epoch);
                // Under the epoch of the image the leader has applied all cuts of the image.
                if self.image.partition(id).is_some_and(|known| known.registration.leader_epoch == epoch) {
                    copies.insert(id, pick(told));
                }
            }
        }
        (copies, have_all_answered)
    }

    /// While the versions stay the same, `mirroring` gives what it gave after this call. `None`: a leader tells none.
    pub async fn versions(self, leaders: &BTreeSet<BrokerId>) -> Option<Vec<Vec<i64>>> {
        let request = DescribeMirrorsRequest { version_only: true, summary_only: true, ..Default::default() };
        let asked =
            Vec::from_iter(leaders.iter().map(|leader| Node::Here(self.peers, *leader).ask(request.clone())));
        let answers = try_join_all(asked).await.ok()?;
        answers.into_iter().map(|answer| Some(answer.version).filter(|version| !version.is_empty())).collect()
    }

    pub fn leaders(self) -> BTreeSet<BrokerId> {
        let topics = self.topics.by_id.keys().filter_map(|id| self.image.topic_by_id(*id));
        topics
            .flat_map(|topic| &topic.partitions)
            .filter_map(|partition| partition.registration.leader)
            .collect()
    }

    /// The coordinator decides whether the mirror may write (offset-sync.md#one-check). An OffsetCommit gets `tags`.
    pub async fn write(
        self,
        group: &Group,
        writes: &Writes,
        is_source_ahead: bool,
        tags: TaggedFields,
    ) -> Result<(), Cause> {
        let broker = self.coordinator(group).ok_or_else(|| Cause::NotStored(NO_COORDINATOR.to_owned()))?;
        let node = Node::Here(self.peers, broker);
        for writes in requests(group, writes) {
            if group.is_share {
                let answer =
                    node.ask(self.alter(group, writes, is_source_ahead)).await.map_err(Cause::NotStored)?;
                stored(answer.error_code)?;
                let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
                partitions.try_for_each(|partition| stored(partition.error_code))?;
            } else {
                let request =
                    self.commit(group, writes, is_source_ahead).with_unknown_tagged_fields(tags.clone());
                let answer = node.ask(request).await.map_err(Cause::NotStored)?;
                let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.try_for_each(|partition| stored(partition.error_code))?;
            }
        }
        Ok(())
    }

    fn commit(self, group: &Group, writes: &Writes, is_source_ahead: bool) -> OffsetCommitRequest {
        let topics = self.by_topic(writes, |topic_id, topic, writes| {
            let partitions = writes.iter().map(|(id, position)| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(id.partition)
                    .with_committed_offset(position.offset.0)
                    .with_committed_leader_epoch(LeaderEpoch::UNKNOWN.0)
                    .with_committed_metadata(Some(position.metadata.clone()))
                    .with_unknown_tagged_fields(tags_of(position))
            });
            OffsetCommitRequestTopic::default()
                .with_topic_id(topic_id.0)
                .with_partitions(partitions.collect())
                .with_unknown_tagged_fields(mark(self.image, self.idle_ms, topic, is_source_ahead))
        });
        OffsetCommitRequest::default().with_group_id(group_id(group)).with_topics(topics)
    }

    fn alter(self, group: &Group, writes: &Writes, is_source_ahead: bool) -> AlterShareGroupOffsetsRequest {
        let topics = self.by_topic(writes, |_, topic, writes| {
            let partitions = writes.iter().map(|(id, position)| {
                AlterShareGroupOffsetsRequestPartition::default()
                    .with_partition_index(id.partition)
                    .with_start_offset(position.offset.0)
            });
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(TopicName(StrBytes::from_string(topic.name.to_string())))
                .with_partitions(partitions.collect())
                .with_unknown_tagged_fields(mark(self.image, self.idle_ms, topic, is_source_ahead))
        });
        AlterShareGroupOffsetsRequest::default().with_group_id(group_id(group)).with_topics(topics)
    }

    fn by_topic<T>(self, writes: &Writes, entry: impl Fn(TopicId, &Topic, &Writes) -> T) -> Vec<T> {
        let entries =
            writes.chunk_by(|(one, _), (next, _)| one.topic_id == next.topic_id).filter_map(|writes| {
                let topic_id = writes.first()?.0.topic_id;
                Some(entry(topic_id, self.topics.by_id.get(&topic_id)?, writes))
            });
        entries.collect()
    }
}

pub fn mark(image: &MetadataImage, idle_ms: i64, topic: &Topic, is_source_ahead: bool) -> TaggedFields {
    let mark = CopiedOffsets { association: topic.association.0, metadata_offset: image.offset.0, idle_ms };
    let mut tags = mark.tagged_fields();
    // Consumers can only have moved away from a topic that was here before it became a copy.
    if is_source_ahead && image.topic(&topic.name).is_some_and(|copy| kept_records_at_cut(copy)) {
        tags.extend(SourceIsAhead::tagged_fields());
    }
    tags
}

fn kept_records_at_cut(topic: &TopicImage) -> bool {
    let mut cuts = topic.partitions.iter().filter_map(|partition| partition.mirror.preparing_cut.as_ref());
    cuts.any(|cut| cut.offset.0 > 0)
}

fn tags_of(position: &Position) -> TaggedFields {
    let stamp = position.stamp.map(|stamp| stamp.tagged_fields());
    let log_start = position.log_start.map(|log_start| LogStart(log_start.0).tagged_fields());
    let gone = position.is_gone_at_source.then(GoneAtSource::tagged_fields);
    stamp.into_iter().chain(log_start).chain(gone).flatten().collect()
}

fn stored(error_code: i16) -> Result<(), Cause> {
    match ErrorCode::from_peer(error_code) {
        ErrorCode::None => Ok(()),
        ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup => Err(Cause::InUse),
        ErrorCode::GroupIdNotFound => Err(Cause::OtherType),
        error => Err(Cause::NotStored(error.name().to_owned())),
    }
}
