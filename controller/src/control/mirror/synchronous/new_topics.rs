//! At the source: adds a new topic to a strict hold whose patterns match its name, so that even its first write waits
//! for the copy. Also ends that wait for a topic that the copy does not have (rules.md#patterns-are-covered).

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::TopicId;
use common::metadata::synchronous::{HeldPatterns, HeldTopic, HoldCause, SyncHold};
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Operation, Resource};
use kagami_mirror::sides::covered_topics::Holding;
use protocol::mirror::AlterSyncHoldResponse;
use protocol::mirror::synchronous::PatternState;

use super::hold::stored;
use crate::control::mirror::lookup::copied;
use crate::control::mirror::permissions::{may_on_fitting, may_overlap, rights_of};
use crate::control::settings::ControlSettings;

const RIGHTS_OF_A_HOLD: [Operation; 2] = [Operation::Read, Operation::Alter];

/// The holds that take new topics, with the oldest patterns first.
pub fn with_patterns(image: &MetadataImage) -> Vec<(&SyncHold, &HeldPatterns)> {
    let holds = image.synchronous.holds.values().filter(|hold| hold.lift.is_none());
    let mut holds = Vec::from_iter(holds.filter_map(|hold| Some((&**hold, hold.patterns.as_ref()?))));
    holds.sort_by_key(|(_, patterns)| patterns.since);
    holds
}

/// For the batch that creates these topics. `after` has that batch.
pub fn take_created(
    after: &MetadataImage,
    settings: &ControlSettings,
    created: &[TopicId],
) -> Vec<MetadataRecord> {
    let mut free = Vec::from_iter(created.iter().filter_map(|id| after.topic_by_id(*id)));
    let mut records = Vec::new();
    for (hold, patterns) in with_patterns(after) {
        let Some(holding) = Holding::of(&patterns.wanted) else { continue };
        let may = rights_of(after, settings, &patterns.principal, &patterns.address);
        let taken = free.extract_if(.., |topic| {
            holding.fits(topic)
                && RIGHTS_OF_A_HOLD.iter().all(|right| may(*right, Resource::Topic(&topic.name)))
        });
        let held = HeldTopic { since: after.offset, partitions: 0, cause: HoldCause::Fits };
        let taken = Vec::from_iter(taken.map(|topic| (topic.id, held)));
        if !taken.is_empty() {
            let mut hold = hold.clone();
            hold.topics.extend(taken);
            records.push(stored(hold));
        }
    }
    records
}

/// Completes the answer to a `Look`. Permissions can change at any time, so nothing stores this.
pub fn tell_pattern_state(
    image: &MetadataImage,
    settings: &ControlSettings,
    answer: &mut AlterSyncHoldResponse,
) {
    if let Some(described) = answer.hold.as_mut()
        && let Some(hold) = image.sync_hold(&described.copy_cluster_id, &described.mirror_name)
    {
        described.pattern_state = match &hold.patterns {
            None => PatternState::Missing,
            Some(patterns) if covers(image, settings, hold, patterns) => PatternState::Covered,
            Some(_) => PatternState::Partial,
        };
    }
}

fn covers(
    image: &MetadataImage,
    settings: &ControlSettings,
    hold: &SyncHold,
    patterns: &HeldPatterns,
) -> bool {
    let Some(holding) = Holding::of(&patterns.wanted).filter(|_| hold.lift.is_none()) else { return false };
    let (include, sync_topics) =
        (patterns.wanted.patterns.include.as_str(), patterns.wanted.sync_topics.as_str());
    let may = rights_of(image, settings, &patterns.principal, &patterns.address);
    // A fitting name is in both lists, so the permissions on all names of one list are enough.
    let may_hold_all =
        |list: &str| RIGHTS_OF_A_HOLD.iter().all(|right| may_on_fitting(image, list, *right, &may));
    let has_rival = with_patterns(image).into_iter().any(|(_, other)| {
        other.since < patterns.since && may_overlap(&other.wanted.patterns.include, include)
    });
    let mut others = image.topics.by_id.values().filter(|topic| !hold.topics.contains_key(&topic.id));
    (may_hold_all(include) || may_hold_all(sync_topics))
        && !has_rival
        && !others.any(|topic| holding.fits(topic))
}

/// Whether a hold has a topic that its copy does not.
pub fn has_unconfirmable_topic(image: &MetadataImage) -> bool {
    let mut topics = image.synchronous.holds.values().flat_map(|hold| hold.topics.values());
    topics.any(|held| held.cause != HoldCause::Named)
}

/// For the batch that releases topics of these mirrors. When the last topic is released, this cluster is production
/// again, and the old hold of the other cluster stops waiting for what that cluster does not have. An earlier end would
/// acknowledge the waiting writes at a standby (ADR 74).
pub fn free_at_return(after: &MetadataImage, mirrors: &BTreeSet<Arc<str>>) -> Vec<MetadataRecord> {
    let mirrors = mirrors.iter().filter_map(|name| after.mirrors.get(name)).filter(|mirror| {
        let is_left = copied(after, &mirror.name).any(|topic| !topic.is_orphan_in(&mirror.name));
        mirror.mode.drill.is_none() && (mirror.mode.patterns_stopped || !is_left)
    });
    let peers = BTreeSet::from_iter(mirrors.filter_map(|mirror| mirror.source_cluster_id.as_deref()));
    let holds = after.synchronous.holds.values().filter(|hold| peers.contains(&*hold.copy_cluster_id));
    let freed = holds.filter_map(|hold| {
        let has = |cause: HoldCause| hold.topics.values().any(|held| held.cause == cause);
        // Otherwise the other cluster may still be the copy of this hold, and rely on it.
        let has_taken_over =
            has(HoldCause::DeletedAtCopy) || (has(HoldCause::Fits) && hold.patterns.is_none());
        has_taken_over.then(|| {
            let mut freed = SyncHold { patterns: None, ..SyncHold::clone(hold) };
            freed.topics.retain(|_, held| held.cause == HoldCause::Named);
            stored(freed)
        })
    });
    freed.collect()
}
