//! PURE: the state of a whole mirror: whether it is paused or in a drill, and whether its topic patterns still add new
//! topics. Also the topics that were deleted here, which such a pattern must not copy again (ADR 38).

use std::collections::HashSet;
use std::sync::Arc;

use protocol::mirror::mirror_commands as wire;
use uuid::Uuid;

use super::floor::DELETED_TOPICS_LEVEL;
use crate::ids::{Association, TopicId};

use super::delta::MetadataDelta;
use super::detachment::Detachment;
use super::fields::fields;
use super::image::{MetadataImage, TopicImage};
use super::record::MetadataRecord;
use super::synchronous::SyncMode;

const REMEMBERED_DELETIONS: usize = 100_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorMode {
    pub pause: Option<Pause>,
    pub drill: Option<Drill>,
    /// The whole mirror was failed over, so `mirror.topics.include` adds no topic.
    pub patterns_stopped: bool,
    /// The time of the pause is over. The pause ends as soon as a broker finds that its end deletes nothing.
    pub overdue: Option<Overdue>,
    /// The mirror was created with `way_back`, and nobody has added a topic to it yet (ADR 86).
    pub inherits: bool,
    /// The association that the newest change of source has given to all copies (ADR 92).
    pub source_change: Option<Association>,
    /// A failback or a switchover has made this cluster the copy. So a fitting topic that only this cluster has was
    /// left behind (ADR 91).
    pub has_rejoined: bool,
    /// Ask `MetadataImage::is_detached`, which also knows a clone below level 5.
    pub detachment: Option<Detachment>,
    /// The value of `mirror.sync.mode` that a rebuild has removed (ADR 134).
    pub dropped_sync_mode: SyncMode,
}

fields!(MirrorMode {
    pause, drill, patterns_stopped, @3 overdue, @4 inherits, @4 source_change, @4 has_rejoined, @5 detachment,
    @5 dropped_sync_mode
});

/// Why a pause goes on. Both fields are empty until a broker has counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overdue {
    /// One of the topics that would lose records.
    pub topic: String,
    pub loss: String,
}

fields!(Overdue { topic, loss });

/// The times are those of the active controller's wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pause {
    pub since_ms: i64,
    pub until_ms: Option<i64>,
    /// A rebuild has begun this pause, so the mirror does not even connect to its source (ADR 134).
    pub is_of_rebuild: bool,
}

fields!(Pause { since_ms, until_ms, @5 is_of_rebuild });

impl Pause {
    pub fn described(self) -> wire::Pause {
        wire::Pause { since_ms: self.since_ms, until_ms: self.until_ms.unwrap_or(-1) }
    }
}

/// Controllers and brokers refuse a change of a paused mirror with the same words.
pub fn refusal_in_pause(mirror: &str) -> String {
    format!("mirror '{mirror}' is paused. First run `kagami mirror resume --mirror {mirror}`")
}

/// A topic of a drill holds the records of a test, and must go back to the mirror of that drill.
pub fn refusal_in_drill(topic: &str, mirror: &str) -> String {
    format!(
        "topic '{topic}' is in a drill of mirror '{mirror}'. To end the drill, run `kagami mirror failover --mirror \
         {mirror} --undo`. To make its failover final, run `kagami mirror failover --mirror {mirror} --all`"
    )
}

/// A failover that its operator means to undo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drill {
    pub id: Uuid,
    pub since_ms: i64,
    /// The planned end. No node acts at this time.
    pub until_ms: i64,
    /// These topics are still failed over.
    pub topics: Vec<TopicId>,
}

fields!(Drill { id, since_ms, until_ms, topics });

impl Drill {
    /// `sees`: whether the client may see the topic with this name.
    pub fn described(&self, image: &MetadataImage, sees: impl Fn(&str) -> bool) -> wire::Drill {
        let topics = self.topics.iter().filter_map(|id| image.topic_by_id(*id));
        let topics = topics.filter(|topic| sees(&topic.name)).map(|topic| topic.id.0).collect();
        wire::Drill { id: self.id, since_ms: self.since_ms, until_ms: self.until_ms, topics }
    }
}

/// The newest topics that were deleted here while the cluster had a mirror.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeletedTopics {
    oldest_first: imbl::Vector<TopicId>,
    ids: imbl::OrdSet<TopicId>,
}

impl DeletedTopics {
    pub fn contains(&self, id: TopicId) -> bool {
        self.ids.contains(&id)
    }

    pub(super) fn add(&mut self, id: TopicId) {
        if self.ids.insert(id).is_none() {
            self.oldest_first.push_back(id);
        }
        if self.ids.len() > REMEMBERED_DELETIONS
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.ids.remove(&oldest);
        }
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        out.extend(self.oldest_first.iter().map(|id| MetadataRecord::DeletedTopic { topic_id: *id }));
    }
}

impl MetadataImage {
    pub fn is_paused(&self, mirror: &str) -> bool {
        self.mirrors.get(mirror).is_some_and(|mirror| mirror.mode.pause.is_some())
    }

    pub fn is_paused_by_rebuild(&self, mirror: &str) -> bool {
        self.mirrors.get(mirror).and_then(|mirror| mirror.mode.pause).is_some_and(|pause| pause.is_of_rebuild)
    }

    /// Whether the association began with a change of source. Its logs then hold what another source has written.
    pub fn is_source_change(&self, mirror: &str, association: Association) -> bool {
        self.mirrors.get(mirror).is_some_and(|mirror| mirror.mode.source_change == Some(association))
    }

    /// The mirror whose drill has the topic.
    pub fn drilled_by<'a>(&self, topic: &'a TopicImage) -> Option<&'a str> {
        let mirror = &topic.mirror.as_ref()?.mirror;
        self.mirrors.get(mirror)?.mode.drill.as_ref()?.topics.contains(&topic.id).then_some(&**mirror)
    }

    /// The drill, if an undo of these topics takes back some of it, and no real failover.
    pub fn drill_of_undo<'a>(&self, mirror: &str, topics: impl Iterator<Item = &'a str>) -> Option<Uuid> {
        let drill = self.mirrors.get(mirror)?.mode.drill.as_ref()?;
        let drilled: HashSet<&TopicId> = drill.topics.iter().collect();
        let mut returning =
            topics.filter_map(|name| self.topic(name)).filter(|topic| !topic.is_copy_in(mirror)).peekable();
        (returning.peek().is_some() && returning.all(|topic| drilled.contains(&topic.id))).then_some(drill.id)
    }

    /// Why an Add of the topic to `mirror` is refused. Another mirror would end the drill without its undo.
    pub fn refusal_to_leave_drill(&self, topic: &str, mirror: &str) -> Option<String> {
        let own = self.drilled_by(self.topic(topic)?).filter(|own| *own != mirror)?;
        Some(refusal_in_drill(topic, own))
    }

    pub(super) fn set_mirror_mode(
        &mut self,
        name: &Arc<str>,
        mode: &MirrorMode,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        let mirror = self.mirrors.get_mut(name).ok_or_else(|| format!("no mirror {name}"))?;
        if mirror.mode.pause.is_some() != mode.pause.is_some() {
            let topics = self.topics.by_id.values();
            let own = topics.filter(|topic| topic.mirror.as_ref().is_some_and(|of| of.mirror == *name));
            delta.topics_mirror.extend(own.map(|topic| topic.id));
        }
        Arc::make_mut(mirror).mode = mode.clone();
        delta.mirrors.insert(name.clone());
        Ok(())
    }

    /// A deleted topic also leaves its drill, and a drill without topics is over.
    pub(super) fn note_deleted_topic(
        &mut self,
        id: TopicId,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        if self.metadata_level() < DELETED_TOPICS_LEVEL || self.mirrors.is_empty() {
            return Ok(());
        }
        self.deleted_topics.add(id);
        let is_drilled =
            |mode: &MirrorMode| mode.drill.as_ref().is_some_and(|drill| drill.topics.contains(&id));
        let Some(mirror) = self.mirrors.values().find(|mirror| is_drilled(&mirror.mode)).cloned() else {
            return Ok(());
        };
        let mut mode = mirror.mode.clone();
        mode.leave_drill(|topic| topic == id);
        self.set_mirror_mode(&mirror.name, &mode, delta)
    }
}

impl MirrorMode {
    pub fn leave_drill(&mut self, leaves: impl Fn(TopicId) -> bool) {
        self.drill.take_if(|drill| {
            drill.topics.retain(|topic| !leaves(*topic));
            drill.topics.is_empty()
        });
    }
}
