//! PURE: the topics that refuse writes because a switchover or a failover moves production to another cluster (ADR 59).
//! The controller lifts a fence when its time is over, unless it has become permanent. The *ticket* of a permanent
//! fence names the attempt with which the copy may take over.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::StrBytes;
use protocol::messages::TopicName;
pub use protocol::mirror::alter_fence::FenceStage;
use protocol::mirror::alter_fence::{DescribedFence, ListedFence, TopicToFence};

use super::delta::MetadataDelta;
use super::fields::{codes, fields};
use super::image::MetadataImage;
use super::record::MetadataRecord;
use crate::ids::*;
use crate::security::acl::Resource;

pub type Fences = imbl::OrdMap<TopicId, Fence>;

/// Marks the permanent fence that a failover at the other cluster has ordered (ADR 90). No switchover has this ticket.
pub const FAILOVER_TICKET: i64 = -2;

/// All topics of one switchover have equal fences.
#[derive(Clone, Debug, PartialEq)]
pub struct Fence {
    pub stage: FenceStage,
    /// The batch that set, closed or reopened the fence.
    pub version: MetadataOffset,
    /// Of a permanent fence: the newest ticket with which the copy may take over.
    pub ticket: Option<i64>,
    /// The mirror at the copy.
    pub mirror: Arc<str>,
    pub peer_cluster_id: Arc<str>,
    pub peer_name: Arc<str>,
    pub since_ms: i64,
    /// When the active controller lifts the fence. A permanent fence only keeps this time for the stage `Moved`.
    pub until_ms: Option<i64>,
}

fields!(Fence { stage, version, ticket, mirror, peer_cluster_id, peer_name, since_ms, until_ms });
codes!(FenceStage { 0 Closing, 1 Closed, 2 Permanent, 3 Moved, 4 Expected });

impl Fence {
    pub fn is_of_failover(&self) -> bool {
        self.ticket == Some(FAILOVER_TICKET)
    }

    /// At the copy of a switchover: the metadata offset of its ticket.
    pub fn ticket_of_copy(&self) -> Option<MetadataOffset> {
        (self.stage == FenceStage::Expected).then_some(self.version)
    }

    pub fn described(&self) -> DescribedFence {
        DescribedFence {
            stage: self.stage,
            version: self.version.0,
            ticket: self.ticket.unwrap_or(-1),
            mirror_name: text(&self.mirror),
            peer_cluster_id: text(&self.peer_cluster_id),
            peer_name: text(&self.peer_name),
            since_ms: self.since_ms,
            until_ms: self.until_ms.unwrap_or(-1),
        }
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

impl MetadataImage {
    pub fn fence_stage(&self, topic: TopicId) -> Option<FenceStage> {
        self.fences.get(&topic).map(|fence| fence.stage)
    }

    /// One entry for each switchover whose mirror the client sees.
    pub fn listed_fences(&self, sees: impl Fn(Resource<'_>) -> bool) -> Vec<ListedFence> {
        let mut listed = BTreeMap::new();
        for (id, fence) in self.fences.iter().filter(|(_, fence)| sees(Resource::Mirror(&fence.mirror))) {
            let entry = listed
                .entry((fence.version, fence.stage as i8))
                .or_insert_with(|| ListedFence { fence: fence.described(), topics: Vec::new() });
            if let Some(topic) = self.topic_by_id(*id).filter(|topic| sees(Resource::Topic(&topic.name))) {
                let name = TopicName(text(&topic.name));
                entry.topics.push(TopicToFence { name, topic_id: id.0, ..TopicToFence::default() });
            }
        }
        listed.into_values().collect()
    }

    pub(super) fn set_fence(
        &mut self,
        id: TopicId,
        fence: Option<&Fence>,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        let topic = self.topic_by_id(id).ok_or_else(|| format!("no topic {id}"))?;
        delta
            .partitions
            .extend((0..topic.partitions.len() as i32).map(|index| TopicIdPartition::new(id, index)));
        match fence {
            Some(fence) => self.fences.insert(id, fence.clone()),
            None => self.fences.remove(&id),
        };
        Ok(())
    }

    /// The topic was added to a mirror or removed from a mirror. From now on that mirror decides who may write.
    pub(super) fn end_fence(&mut self, id: TopicId) {
        let mirror = self.topic_by_id(id).and_then(|topic| topic.mirror.as_ref());
        let is_copy = mirror.is_some_and(|mirror| !mirror.removed);
        let Some(fence) = self.fences.get_mut(&id) else { return };
        match fence.stage {
            FenceStage::Permanent if !is_copy => {}
            FenceStage::Permanent if fence.until_ms.is_some() => fence.stage = FenceStage::Moved,
            _ => _ = self.fences.remove(&id),
        }
    }
}

pub(super) fn restate(fences: &Fences, out: &mut impl Extend<MetadataRecord>) {
    out.extend(
        fences.iter().map(|(id, fence)| MetadataRecord::Fence { topic_id: *id, fence: Some(fence.clone()) }),
    );
}
