//! PURE: whether a new topic counts as in sync before all group offsets are copied once more (W16). That copying brings
//! the offsets of transactions from before the source waited for the topic. It waits for each open transaction of the
//! mirror, and the standby is not armed meanwhile. A topic without such earlier transactions does not need it.

use std::collections::HashSet;

use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::synchronous::{InSync, SyncRequest};
use protocol::mirror::synchronous::{DescribedHold, TopicProgress};
use uuid::Uuid;

use crate::synchronous::copies;

/// A topic of the request that the proof lacks.
#[derive(Clone, Copy, Debug)]
pub struct NewTopic {
    /// It had no record when the source began to wait for it.
    pub was_empty: bool,
    /// The source has waited for it from its creation, so the journal has each of its transactions.
    pub was_always_held: bool,
}

/// Whether a request whose partitions have all caught up must still wait for a full offset sync.
pub fn needs_offset_sync(has_proof_in_period: bool, new_topics: impl IntoIterator<Item = NewTopic>) -> bool {
    !has_proof_in_period || new_topics.into_iter().any(|topic| !topic.was_empty && !topic.was_always_held)
}

/// The unproven topics that the patterns have put into the hold. The source reports that until a request names them.
#[derive(Clone, Debug, Default)]
pub(super) struct AlwaysHeld(HashSet<Uuid>);

impl AlwaysHeld {
    /// Call it for each hold that the source reports.
    pub(super) fn note(&mut self, proof: Option<&InSync>, hold: &DescribedHold) {
        let before = std::mem::take(&mut self.0);
        let Some(proof) = proof.filter(|_| hold.lift < 0) else { return };
        let unproven = hold.topics.iter().filter(|it| !proof.topics.contains_key(&TopicId(it.topic_id)));
        self.0.extend(unproven.filter(|it| it.is_new || before.contains(&it.topic_id)).map(|it| it.topic_id));
    }

    pub(super) fn needs_offset_sync(
        &self,
        image: &MetadataImage,
        request: &SyncRequest,
        proof: Option<&InSync>,
        hold: &DescribedHold,
        leaders: &[(i64, TopicProgress)],
    ) -> bool {
        let reports = leaders.iter().filter(|(id, _)| *id == request.id).map(|(_, it)| it);
        let empty: HashSet<(Uuid, i32)> =
            reports.flat_map(|it| it.empty.iter().map(|index| (it.topic_id, *index))).collect();
        let unproven = copies(image, &request.topics)
            .filter(|it| proof.is_none_or(|of| !of.topics.contains_key(&it.id)));
        let new_topics = unproven.map(|topic| {
            let held = hold.topics.iter().find(|held| held.topic_id == topic.id.0);
            let is_empty = |index: i32| empty.contains(&(topic.id.0, index));
            NewTopic {
                was_empty: held.is_some_and(|held| (0..held.partitions_at_start).all(is_empty)),
                was_always_held: self.0.contains(&topic.id.0),
            }
        });
        needs_offset_sync(proof.is_some(), new_topics)
    }
}
