//! PURE: whether a failover may report that synchronous topics have lost no acknowledged record, and which (ADR 74).

use std::collections::{BTreeMap, HashSet};

use common::ids::{Association, TopicId};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, State};
use common::metadata::settlements::Settlement;
use common::metadata::start_points::ChosenStarts;
use common::metadata::synchronous::SyncMode;
use protocol::mirror::synchronous::FailoverClaim;

use crate::synchronous::witness::manual::needs_witness;

/// `None`: the failover moves no synchronous topic. A claim that is true names only the proven topics, so it leaves out
/// a topic that is still joining.
pub fn failover_claim(
    image: &MetadataImage,
    mirror: &str,
    moves: impl Fn(&TopicImage) -> bool,
) -> Option<FailoverClaim> {
    let request = image.synchronous.requests.get(mirror)?;
    let in_sync = image.synchronous.in_sync.get(mirror).filter(|in_sync| in_sync.mode == SyncMode::Strict);
    let moved = |topics: &BTreeMap<TopicId, Association>| {
        let found = topics.iter().filter_map(|(id, association)| {
            image.topic_by_id(*id).filter(|topic| {
                topic.mirror.as_ref().is_some_and(|of| of.association == *association) && moves(topic)
            })
        });
        Vec::from_iter(found)
    };
    let proven = in_sync.map(|in_sync| moved(&in_sync.topics)).unwrap_or_default();
    let is_unsure = |topic: &TopicImage| image.settled(topic).is_some_and(|settled| !settled.is_complete);
    let nothing_lost =
        !proven.is_empty() && !proven.iter().any(|topic| starts_late(topic) || is_unsure(topic));
    // A new topic has no promise until it is proven.
    let covers_patterns = nothing_lost
        && in_sync.is_some_and(|in_sync| in_sync.covers_patterns)
        && proven.len() == request.topics.keys().filter(|id| image.topic_by_id(**id).is_some()).count();
    let mut topics = if nothing_lost { proven } else { moved(&request.topics) };
    if topics.is_empty() {
        topics = moved(&request.leaving);
    }
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    let sync_topics = Vec::from_iter(topics.iter().map(|topic| topic.name.to_string().into()));
    let is_settled = topics.iter().all(|topic| image.settled(topic).is_some());
    let transactions =
        image.settlements.transactions.get(mirror).filter(|_| is_settled).map(|it| (**it).clone());
    (!sync_topics.is_empty()).then_some(FailoverClaim {
        nothing_lost,
        sync_topics,
        transactions,
        covers_patterns,
        needs_witness: needs_witness(image, mirror, &moves),
    })
}

/// The source has acknowledged records below a start point, and the copy has never read them.
fn starts_late(topic: &TopicImage) -> bool {
    let mut starts = topic.partitions.iter().filter_map(|partition| partition.mirror.start);
    starts.any(|start| start.chosen_starts() != ChosenStarts::default())
}

/// The claim of a failover in this state, if it ended on this image.
pub fn claim_of_operation(
    image: &MetadataImage,
    operation: &MirrorOperation,
    state: State,
) -> Option<FailoverClaim> {
    if operation.kind != Kind::Failover || !image.synchronous.requests.contains_key(&operation.mirror) {
        return None;
    }
    let named: HashSet<&str> = operation.topics.iter().map(|topic| topic.name.as_str()).collect();
    let claim = failover_claim(image, &operation.mirror, |topic| named.contains(&*topic.name))?;
    // A dry run, and the batch that begins the failover, see no settlement yet.
    if operation.options.no_settle && claim.transactions.is_none() {
        let transactions = Some(Settlement::skipped(&[]).transactions);
        return Some(FailoverClaim { nothing_lost: false, covers_patterns: false, transactions, ..claim });
    }
    let nothing_lost = claim.nothing_lost && matches!(state, State::Running | State::Done);
    Some(FailoverClaim { nothing_lost, covers_patterns: nothing_lost && claim.covers_patterns, ..claim })
}
