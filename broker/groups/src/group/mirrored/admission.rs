//! PURE: refuses a mirror's commits for a group that clients use here or have used lately, so that it does not
//! overwrite their progress. Every other group belongs to the mirror's source (offset-sync.md#who-owns-a-group).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use broker_coordinator::At;
use bytes::Bytes;
use common::metadata::MetadataImage;
use protocol::ErrorCode;
use protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use protocol::mirror::CopiedOffsets;
use protocol::mirror::copied_offsets::SourceIsAhead;

use crate::group::shard::{AllMembers, GroupShard, Timer};

/// Entries of groups that are gone may pile up to this number before they are swept.
const SPARE_ENTRIES: usize = 1_024;
/// After so long without a client, the next client begins a new use.
const USE_ENDS_MS: i64 = 300_000;

#[derive(Default)]
pub struct LastUses(HashMap<Arc<str>, Use>);

impl LastUses {
    pub fn was_used_after(&self, group: &str, steady_ms: i64) -> bool {
        self.0.get(group).is_some_and(|used| used.last.steady_ms > steady_ms)
    }

    pub fn began(&self, group: &str) -> Option<i64> {
        self.0.get(group).map(|used| used.began)
    }
}

struct Use {
    last: Moment,
    /// The last commit outside of any transaction.
    last_plain_commit: Option<Moment>,
    /// The metadata offset when this use began.
    began: i64,
    /// The mirror has written the group since its last client.
    is_overwritten: bool,
}

#[derive(Clone, Copy)]
struct Moment {
    steady_ms: i64,
    metadata_offset: i64,
}

/// Who writes for a mirror. That tells which past use keeps the writer out for `mirror.groups.idle.ms`.
#[derive(Clone, Copy)]
pub(super) enum Writer {
    /// Any use counts.
    Round { is_source_ahead: bool },
    /// Only a plain commit counts. A refused round is repeated, but a failover writes once. Members that have stayed
    /// after a switchover, and the use that a new coordinator assumes, must not make the group repeat its transactions.
    Failover,
}

/// Whether a mirror has sent the topic.
pub(in crate::group) fn is_marked(topic: &OffsetCommitRequestTopic) -> bool {
    matches!(CopiedOffsets::find(&topic.unknown_tagged_fields), Ok(Some(_)))
}

impl Use {
    fn now(at: &At<'_, Timer>) -> Use {
        let last = Moment { steady_ms: at.steady_ms, metadata_offset: at.image.offset.0 };
        Use { last, last_plain_commit: None, began: at.image.offset.0, is_overwritten: false }
    }

    /// For members that were restored from the log. They are older than a copy that begins later, and start no idle
    /// time.
    fn unheard(at: &At<'_, Timer>) -> Use {
        Use { last: Moment { steady_ms: at.steady_ms, metadata_offset: -1 }, ..Use::now(at) }
    }

    fn go_on(&mut self, at: &At<'_, Timer>) {
        let now = Use::now(at);
        *self = if at.steady_ms - self.last.steady_ms < USE_ENDS_MS {
            Use { last: now.last, is_overwritten: false, ..*self }
        } else {
            Use { last_plain_commit: self.last_plain_commit, ..now }
        };
    }
}

impl Moment {
    /// `mirror add` ends a rehearsal and deletes its results. So a use before that command protects no offset.
    fn stops(self, mark: &CopiedOffsets, steady_ms: i64) -> bool {
        self.metadata_offset >= mark.association && steady_ms - self.steady_ms < mark.idle_ms
    }
}

impl GroupShard {
    /// A new coordinator does not know when a client was last heard. If a client wrote the group's offsets last, it
    /// assumes that this was just now. Members that still run are heard soon.
    pub(in crate::group) fn uses_loaded(&self, soft: &mut AllMembers, at: &At<'_, Timer>) {
        for (id, group) in &self.groups {
            let began = group.stored_use(at.image);
            let used = began.map(|began| Use { began, ..Use::now(at) }).or_else(|| {
                let is_restored = self.share_group(id).is_none() && self.has_members(soft, id);
                is_restored.then(|| Use::unheard(at))
            });
            soft.last_uses.0.extend(used.map(|used| (id.clone(), used)));
        }
    }

    /// Comes before each request of a member. So the time of the last heartbeat, or of the leave, stays. Other requests
    /// must not count: the mirror itself asks for the offsets, also while the session of a dead member runs.
    pub(in crate::group) fn note_members(&self, soft: &mut AllMembers, group: &str, at: &At<'_, Timer>) {
        if self.has_members(soft, group) {
            self.note_use(soft, group, at);
        }
    }

    fn note_use(&self, soft: &mut AllMembers, group: &str, at: &At<'_, Timer>) {
        let uses = &mut soft.last_uses.0;
        if let Some(last) = uses.get_mut(group) {
            last.go_on(at);
            return;
        }
        if uses.len() >= 2 * self.groups.len() + SPARE_ENTRIES {
            uses.retain(|id, _| self.groups.contains_key(id));
        }
        uses.insert(group.into(), Use::now(at));
    }

    /// For a request that sets offsets, with the name and the tagged fields of each of its topics. A client's request
    /// passes, and counts as a use of the group unless it only names restored topics. `kagami group restore` sets
    /// their offsets without any consumer, and no mirror writes those offsets.
    pub(in crate::group) fn admit_offsets<'a>(
        &self,
        soft: &mut AllMembers,
        at: &At<'_, Timer>,
        group: &str,
        topics: impl IntoIterator<Item = (&'a str, &'a BTreeMap<i32, Bytes>)>,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let (mut marks, mut is_source_ahead, mut are_all_restored) = (Vec::new(), false, None);
        for (topic, tagged_fields) in topics {
            are_all_restored = Some(are_all_restored.unwrap_or(true) && is_restored(at.image, topic));
            if let Some(mark) = CopiedOffsets::find(tagged_fields).map_err(|_| ErrorCode::InvalidRequest)? {
                check_topic(at.image, topic, &mark)?;
                marks.push((topic, mark));
                is_source_ahead |= SourceIsAhead::is_in(tagged_fields);
            }
        }
        if marks.is_empty() && are_all_restored == Some(true) {
            return Ok(());
        }
        if marks.is_empty() {
            self.note_use(soft, group, at);
            if let Some(used) = soft.last_uses.0.get_mut(group).filter(|_| !is_transactional) {
                used.last_plain_commit = Some(used.last);
            }
            return Ok(());
        }
        self.check_unused(soft, at, group, &marks, Writer::Round { is_source_ahead })?;
        if let Some(used) = soft.last_uses.0.get_mut(group) {
            used.is_overwritten = true;
        }
        Ok(())
    }

    /// `marks` has each mark with the name of its topic.
    pub(super) fn check_unused(
        &self,
        soft: &mut AllMembers,
        at: &At<'_, Timer>,
        group: &str,
        marks: &[(&str, CopiedOffsets)],
        writer: Writer,
    ) -> Result<(), ErrorCode> {
        let mirrors = marks.iter().filter_map(|(topic, _)| at.image.topic(topic)?.mirror.as_ref());
        let newest_undo = mirrors.filter(|of| of.undo).map(|of| of.association.0).max();
        // An operator who deletes a group gives the group back to the mirror.
        if self.kind_of(soft, group).is_none() {
            soft.last_uses.0.remove(group);
        }
        // The consumers of a test often outlive the undo. Their last heartbeats and commits protect no offset.
        let used = soft.last_uses.0.get(group).filter(|used| Some(used.began) >= newest_undo);
        // Consumers also outlive a switchover. If the group has gone on at the source, they have moved there.
        let oldest_copy = marks.iter().map(|(_, mark)| mark.association).min();
        let is_source_ahead = matches!(writer, Writer::Round { is_source_ahead: true });
        let moved =
            used.filter(|used| Some(used.began) < oldest_copy && (is_source_ahead || used.is_overwritten));
        let last_use = used.filter(|_| moved.is_none()).and_then(|used| match writer {
            Writer::Round { .. } => Some(used.last),
            Writer::Failover => used.last_plain_commit,
        });
        // A member that was sent away never leaves, and stays in the group until its session ends.
        let are_members_gone = moved.is_some_and(|used| Some(used.last.metadata_offset) < oldest_copy);
        let was_used =
            last_use.is_some_and(|last| marks.iter().any(|(_, mark)| last.stops(mark, at.steady_ms)));
        let in_transaction = self.groups.get(group).is_some_and(|group| !group.pending.is_empty());
        if was_used || in_transaction || !are_members_gone && self.has_members(soft, group) {
            return Err(ErrorCode::UnknownMemberId);
        }
        Ok(())
    }
}

/// A rebuild restores copies too, and those belong to their mirror.
fn is_restored(image: &MetadataImage, topic: &str) -> bool {
    image
        .topic(topic)
        .is_some_and(|topic| topic.mirror.is_none() && image.tiers.restored.contains_key(&topic.id))
}

/// The topic is still copied under the sender's association, and no log was cut since the sender looked at the logs.
/// A sender that has lost its controllers knows of no pause, and of no fence at Kafka. A round that
/// began before the ticket of a switchover could undo the last round.
fn check_topic(image: &MetadataImage, topic: &str, mark: &CopiedOffsets) -> Result<(), ErrorCode> {
    let topic = image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let is_copied = topic.mirror.as_ref().is_some_and(|of| {
        of.association.0 == mark.association
            && !of.removed
            && !image.is_paused(&of.mirror)
            && !image.borrowed.is_fenced(&of.mirror, &topic.name)
    });
    let mut newest_cuts = topic.partitions.iter().filter_map(|partition| partition.mirror.newest_cut());
    let ticket = image.fences.get(&topic.id).and_then(|fence| fence.ticket_of_copy());
    let is_late = ticket.is_some_and(|ticket| ticket.0 > mark.metadata_offset);
    if !is_copied || is_late || newest_cuts.any(|cut| cut.id.0 > mark.metadata_offset) {
        return Err(ErrorCode::FencedStateEpoch);
    }
    Ok(())
}
