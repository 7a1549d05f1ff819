//! PURE: reads from a source's metadata whether it waits for a standby (a *hold*) under a witness, and which topics and
//! listeners that covers. Brokers need this to continue alone, or to send clients away (W3, W10).

use common::ids::{BrokerId, TopicId};
use common::metadata::MetadataImage;
use common::metadata::operations::MirrorOperation;
use common::metadata::roles::{Cause, Role, SiteRole};
use common::metadata::synchronous::{HoldCause, SyncHold};
use protocol::mirror::roles::ListenerFacts;

use super::source::Source;
use crate::sides::role::listener;

/// `None`: the witness has nothing to decide about this hold.
pub fn source_of(image: &MetadataImage, hold: &SyncHold) -> Option<Source> {
    let (held, role) = (hold.agreement().and(hold.witness)?, role_of(image, hold));
    if role.is_some_and(|role| is_left_over(hold, role)) {
        return None;
    }
    let is_of_pair = |operation: &MirrorOperation| {
        let mut topics = operation.topics.iter().filter_map(|topic| image.topic(topic.name.as_str()));
        role.is_some_and(|role| role.has_local(&operation.mirror))
            || topics.any(|topic| hold.topics.contains_key(&topic.id))
    };
    Some(Source {
        held,
        is_lifted: hold.lift.is_some(),
        is_production: role.is_none_or(|role| role.role == Role::Production),
        is_fenced: image.fences.keys().any(|id| hold.topics.contains_key(id)),
        has_operation: image.operations.running().any(|it| !it.validate_only && is_of_pair(it)),
    })
}

fn role_of<'a>(image: &'a MetadataImage, hold: &SyncHold) -> Option<&'a SiteRole> {
    image.roles.of_remote(&hold.copy_cluster_id, &hold.mirror)
}

/// A topic that the standby never copied keeps its hold through a failback. The lost sync period of that hold must not
/// send the clients away when this site takes over again.
fn is_left_over(hold: &SyncHold, role: &SiteRole) -> bool {
    // Production can take over single topics later, while its standby keeps copying the others.
    let is_copied = role.has_failed_back && hold.topics.values().any(|topic| topic.cause == HoldCause::Named);
    matches!(role.cause, Cause::Copy | Cause::TakeOver)
        && !is_copied
        && hold.topics.values().all(|topic| topic.since < role.since)
}

/// Whether the witness can give this topic to a standby. A cluster has at most one such standby.
pub fn may_be_taken_over(image: &MetadataImage, topic: TopicId) -> bool {
    image.synchronous.holds.values().any(|hold| {
        hold.lift.is_none()
            && hold.agreement().is_some_and(|it| it.is_on())
            && hold.topics.contains_key(&topic)
    })
}

/// Whether the bootstrap listener belongs to the pair of this hold.
pub fn has_listener(image: &MetadataImage, hold: &SyncHold, listener: &ListenerFacts) -> bool {
    match role_of(image, hold) {
        Some(role) => listener::serves(image, listener, role),
        None => *listener.mirror_name == *hold.mirror,
    }
}

pub fn has_leader(image: &MetadataImage, hold: &SyncHold, broker: BrokerId) -> bool {
    let mut topics = hold.topics.keys().filter_map(|id| image.topic_by_id(*id));
    topics.any(|topic| topic.partitions.iter().any(|partition| partition.registration.leader == Some(broker)))
}
