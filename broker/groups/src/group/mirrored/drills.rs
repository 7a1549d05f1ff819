//! PURE: finds the groups that tests have created during a drill, so that its undo can delete them (ADR 132). Their
//! offsets carry the id of that drill, so the next coordinator knows them too.

use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use protocol::StrBytes;
use uuid::Uuid;

use crate::group::rebalance::text;
use crate::group::shard::{AllMembers, Group, GroupShard};

/// A group that has got its first offset in a drill.
pub struct TestGroup {
    pub id: StrBytes,
    /// It has no member, no open transaction and no offset from outside the drill, and all its topics are undone.
    pub is_removable: bool,
}

impl Group {
    /// One id for each offset.
    fn creating_drills(&self) -> impl Iterator<Item = Uuid> {
        let offsets = self.topics.iter().flat_map(|(_, offsets)| offsets.iter());
        offsets.map(|(_, committed)| committed.mirrored().created_in_drill)
    }
}

impl GroupShard {
    /// The id for an offset that a client commits. `None`: the topic is in no drill, or the group is older.
    pub(in crate::group) fn creating_drill(
        &self,
        image: &MetadataImage,
        group: &str,
        topic: &TopicImage,
    ) -> Option<Uuid> {
        let drill = image.mirrors.get(image.drilled_by(topic)?)?.mode.drill.as_ref()?.id;
        // An older group never gets the id, so any one of its offsets tells.
        let earlier = self.group(group).and_then(|group| group.creating_drills().next());
        earlier.is_none_or(|id| id == drill).then_some(drill)
    }

    /// A topic counts as undone if it is a copy again, or if `will_be_undone` holds.
    pub(in crate::group) fn test_group(
        &self,
        soft: &AllMembers,
        image: &MetadataImage,
        (id, drill): (&str, Uuid),
        will_be_undone: impl Fn(&str) -> bool,
    ) -> Option<TestGroup> {
        let group = self.group(id).filter(|group| !group.topics.is_empty())?;
        if drill.is_nil() || !group.creating_drills().any(|id| id == drill) {
            return None;
        }
        let is_copy = |name: &str| {
            image.topic(name).and_then(|topic| topic.mirror.as_ref()).is_some_and(|of| !of.removed)
        };
        let is_undone = group.topics.iter().all(|(name, _)| is_copy(name) || will_be_undone(name));
        let is_only_of_drill = group.creating_drills().all(|id| id == drill);
        let is_removable =
            is_only_of_drill && is_undone && group.pending.is_empty() && !self.has_members(soft, id);
        Some(TestGroup { id: text(id), is_removable })
    }
}
