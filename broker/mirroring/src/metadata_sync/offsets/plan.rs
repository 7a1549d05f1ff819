//! PURE: which offsets a round writes, and with which values (offset-sync.md#within-the-log).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use protocol::StrBytes;
use protocol::mirror::commits::OffsetStamp;
use uuid::Uuid;

use super::barrier::{Copies, CopyBounds};

/// The coordinator stores a request as one batch. This size is far below the default of `message.max.bytes`.
const REQUEST_BYTES: usize = 64 * 1024;
/// The longest name of a topic, and the fixed fields of an offset's record.
const RECORD_BYTES: usize = 360;

/// The topics that a mirror copies now.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Topics {
    pub by_id: BTreeMap<TopicId, Topic>,
    by_name: HashMap<Arc<str>, TopicId>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    pub name: Arc<str>,
    pub association: Association,
    pub partitions: i32,
    /// Only the offsets of such a topic are copied with their stamps.
    pub is_synchronous: bool,
}

impl Topics {
    pub fn of(image: &MetadataImage, mirror: &str) -> Topics {
        // A topic that the source has deleted never catches up, and must not delay the offsets of other topics.
        Topics::chosen(image, mirror, |topic| {
            topic.mirror.as_ref().is_some_and(|of| of.source_gone.is_none() && !of.removed)
        })
    }

    /// Also those that a failover has taken.
    pub fn synchronous(image: &MetadataImage, mirror: &str) -> Topics {
        Topics::chosen(image, mirror, |topic| image.sync_request_of(topic).is_some())
    }

    fn chosen(image: &MetadataImage, mirror: &str, is_chosen: impl Fn(&TopicImage) -> bool) -> Topics {
        let mut topics = Topics::default();
        for topic in image.topics.by_id.values() {
            let Some(of) = topic.mirror.as_ref().filter(|of| *of.mirror == *mirror && is_chosen(topic))
            else {
                continue;
            };
            if ![OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC].contains(&&*topic.name) {
                let (name, association) = (topic.name.clone(), of.association);
                let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                topics.by_name.insert(name.clone(), topic.id);
                let is_synchronous = image.sync_request_of(topic).is_some();
                topics.by_id.insert(topic.id, Topic { name, association, partitions, is_synchronous });
            }
        }
        topics
    }

    /// Without the topics behind a fence at Kafka. There an application can commit input whose output the fence has
    /// refused, so their offsets stay as the last round before the fence has left them.
    pub fn unfenced(image: &MetadataImage, mirror: &str) -> Topics {
        let mut topics = Topics::of(image, mirror);
        for (name, _) in image.borrowed.of_mirror(mirror).filter(|(_, borrowed)| borrowed.is_fence()) {
            if let Some(id) = topics.by_name.remove(name) {
                topics.by_id.remove(&id);
            }
        }
        topics
    }

    /// Adds topics that are not here yet, each with its name, id and partitions. A round only waits for such topics, so
    /// they need no real association.
    pub fn with_coming(&self, coming: Vec<(Arc<str>, TopicId, i32)>) -> Topics {
        let mut topics = self.clone();
        for (name, id, partitions) in coming {
            topics.by_name.insert(name.clone(), id);
            topics
                .by_id
                .insert(id, Topic { name, association: Association(-1), partitions, is_synchronous: false });
        }
        topics
    }

    /// All topics of `earlier` are still copied as they were.
    pub fn includes(&self, earlier: &Topics) -> bool {
        earlier.by_id.iter().all(|(id, topic)| self.by_id.get(id) == Some(topic))
    }

    /// An answer names a topic by id, or in older versions only by name.
    pub fn id_of(&self, name: &str, id: Uuid) -> Option<TopicId> {
        if id.is_nil() { self.by_name.get(name).copied() } else { Some(TopicId(id)) }
    }

    pub fn has(&self, id: TopicIdPartition) -> bool {
        self.by_id.get(&id.topic_id).is_some_and(|topic| (0..topic.partitions).contains(&id.partition))
    }

    /// As `orders-3`.
    pub fn shown(&self, id: TopicIdPartition) -> String {
        match self.by_id.get(&id.topic_id) {
            Some(topic) => format!("{}-{}", topic.name, id.partition),
            None => format!("{}-{}", id.topic_id, id.partition),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Group {
    pub id: Arc<str>,
    /// A share group has start offsets. All other kinds have committed offsets.
    pub is_share: bool,
}

/// The groups of one coordinator.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub chosen: Vec<Group>,
    pub excluded: Vec<Group>,
}

/// The leader epoch is never copied (offset-sync.md#no-epoch).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    pub offset: Offset,
    pub metadata: StrBytes,
    /// Of the record at the source.
    pub stamp: Option<OffsetStamp>,
    /// Of the copy, if it lies above the offset. No coordinator tells it, so the job remembers what it has written.
    pub log_start: Option<Offset>,
    /// Only the mirror has written this offset here, and has then seen that the source no longer has it.
    pub is_gone_at_source: bool,
}

impl Position {
    pub fn at(offset: Offset, metadata: StrBytes) -> Position {
        Position { offset, metadata, stamp: None, log_start: None, is_gone_at_source: false }
    }
}

/// What becomes of an offset below the copy's log start (ADR 79).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BelowStart {
    /// The offset is stored together with the log start, where consumers of this cluster begin.
    KeptWithLogStart,
    /// The leader of a share-partition passes over missing records by itself.
    Kept,
}

impl BelowStart {
    pub fn of(group: &Group) -> BelowStart {
        if group.is_share { BelowStart::Kept } else { BelowStart::KeptWithLogStart }
    }

    pub fn apply(self, position: &mut Position, log_start: Offset) {
        position.log_start =
            (self == BelowStart::KeptWithLogStart && position.offset < log_start).then_some(log_start);
    }
}

pub type Positions = BTreeMap<TopicIdPartition, Position>;
pub type Writes = [(TopicIdPartition, Position)];

/// Of the switchovers that the mirror's topics are in. Coordinators refuse the rounds that began before it (ADR 79).
pub fn newest_ticket(image: &MetadataImage, mirror: &str) -> Option<MetadataOffset> {
    image
        .fences
        .values()
        .filter(|fence| *fence.mirror == *mirror)
        .filter_map(|fence| fence.ticket_of_copy())
        .max()
}

/// A partition whose offset may come from the test before an undo, and has no replacement at the source.
pub fn left_by_undo(image: &MetadataImage, source: &Positions, here: &Positions) -> Option<TopicIdPartition> {
    let only_here = here.iter().filter(|(id, at)| at.offset > Offset::ZERO && !source.contains_key(*id));
    only_here.map(|(id, _)| *id).find(|id| {
        image.topic_by_id(id.topic_id).and_then(|topic| topic.mirror.as_ref()).is_some_and(|of| of.undo)
    })
}

/// A group for which a round has something to do.
#[derive(Debug)]
pub struct Difference {
    source: Positions,
    here: Positions,
}

/// What is to be written for one group.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub writes: Vec<(TopicIdPartition, Position)>,
    /// Offsets that a consumer of this cluster gets raised.
    pub raised_to_log_start: usize,
    pub is_lowered: bool,
    /// A partition whose offset has to wait, because the partition is not MIRRORING.
    pub not_mirroring: Option<TopicIdPartition>,
}

impl Difference {
    /// `here` leaves out the offsets that need a renewal, so the round writes them again.
    pub fn of(mut source: Positions, here: Positions) -> Option<Difference> {
        source.retain(|id, position| here.get(id) != Some(&*position));
        (!source.is_empty()).then_some(Difference { source, here })
    }

    pub fn plan(self, copies: &Copies, below_start: BelowStart) -> Plan {
        let mut plan = Plan::default();
        for (id, mut position) in self.source {
            let Some(copy) = copies.get(&id) else {
                plan.not_mirroring.get_or_insert(id);
                continue;
            };
            if *copy == CopyBounds::NEVER_COPIED {
                continue;
            }
            plan.raised_to_log_start += usize::from(position.offset < copy.log_start);
            plan.is_lowered |= position.offset > copy.last_stable;
            position.offset = position.offset.min(copy.last_stable);
            below_start.apply(&mut position, copy.log_start);
            if self.here.get(&id) != Some(&position) {
                plan.writes.push((id, position));
            }
        }
        plan
    }
}

/// Cuts the writes of a group into requests. The key of each offset's record repeats the group id.
pub fn requests<'a>(group: &Group, writes: &'a Writes) -> Vec<&'a Writes> {
    let (mut requests, mut first, mut bytes) = (Vec::new(), 0, 0);
    for (index, (_, position)) in writes.iter().enumerate() {
        let record_bytes = RECORD_BYTES + group.id.len() + position.metadata.len();
        if index > first && bytes + record_bytes > REQUEST_BYTES {
            requests.push(&writes[first..index]);
            (first, bytes) = (index, 0);
        }
        bytes += record_bytes;
    }
    if first < writes.len() {
        requests.push(&writes[first..]);
    }
    requests
}
