//! PURE: whether a bootstrap listener is open (rules.md#listeners-follow-the-role, rules.md#wait-after-a-start).

use protocol::mirror::roles::{ListenerFacts, ListenerState};

use super::{inference, keeps_roles, mirrors_of, taken_over, text};
use crate::config::bootstrap::BootstrapListener;
use crate::ids::BrokerEpoch;
use crate::metadata::roles::{Cause, PeerListener, Role, SiteRole};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::mirror::source_fence::receiving::is_fenced_by_successor;
use crate::names::is_valid_topic_name;

/// Of a broker that starts, in the order of `listeners`.
pub fn facts(listeners: &[BootstrapListener], cluster_id: &str) -> Vec<ListenerFacts> {
    let facts = |listener: &BootstrapListener| ListenerFacts {
        mirror_name: text(&listener.mirror),
        all_mirrors: listeners.iter().map(|one| text(&one.mirror)).collect(),
        is_first_cluster: listener.first_cluster_id.as_deref() == Some(cluster_id),
        ..ListenerFacts::default()
    };
    listeners.iter().map(facts).collect()
}

/// The cluster has a mirror of that name, or has changed sides under it.
fn is_known(image: &MetadataImage, name: &str) -> bool {
    image.mirrors.contains_key(name)
        || image.roles.named(name).is_some_and(|role| !role.peer_cluster_id.is_empty())
}

/// The record that the listener follows. If its name is unknown here, a mirror that has taken this cluster's writes
/// away stands in. Else both sites would be open.
pub fn followed<'a>(image: &'a MetadataImage, listener: &ListenerFacts) -> Option<&'a SiteRole> {
    let name = listener.mirror_name.as_str();
    let stands_in = |role: &&SiteRole| {
        (role.cause == Cause::Seal || (role.cause == Cause::Copy && role.has_handed_over))
            && listener.all_mirrors.iter().all(|other| !role.has_name(other))
    };
    let roles = image.roles.own.values().map(|role| &**role);
    roles.filter(|_| !is_known(image, name)).find(stands_in).or_else(|| image.roles.named(name))
}

pub fn follows_nothing(image: &MetadataImage, listener: &ListenerFacts) -> bool {
    !image.mirrors.contains_key(listener.mirror_name.as_str()) && followed(image, listener).is_none()
}

/// The state without the wait after a start.
pub fn by_role(image: &MetadataImage, listener: &ListenerFacts) -> ListenerState {
    let Some(role) = followed(image, listener) else { return inference::state(image, listener) };
    let is_open = match (role.role, role.cause) {
        (Role::Production, Cause::TakeOver) => {
            mirrors_of(image, role).all(|mirror| is_released(image, mirror))
        }
        (Role::Production, _) => true,
        (Role::Superseded, _) if role.notice.as_ref().is_some_and(|notice| notice.keeps_listener) => true,
        (Role::Superseded, _) if is_fenced_by_successor(image, role) => return ListenerState::SendsAway,
        (Role::Superseded, _) => false,
        (Role::Standby, Cause::Copy) if !mirrors_of(image, role).any(|mirror| has_drill(image, mirror)) => {
            return ListenerState::SendsAway;
        }
        (Role::Standby, _) => false,
    };
    if is_open { ListenerState::Open } else { ListenerState::Closed }
}

pub(super) fn has_drill(image: &MetadataImage, mirror: &str) -> bool {
    image.mirrors.get(mirror).is_some_and(|known| known.mode.drill.is_some())
}

/// One partition that cannot be released must not keep all clients out. But a client that came before the settling
/// would begin at an old offset.
fn is_released(image: &MetadataImage, mirror: &str) -> bool {
    let topics = || taken_over(image, mirror);
    topics().next().is_none()
        || topics().any(inference::has_writable_partition)
            && !topics().any(|topic| image.awaits_settling(topic))
}

/// Whether the broker with this registration need not wait. The broker keeps a yes in `ListenerFacts::has_waited`, and
/// also sets that when `mirror.bootstrap.wait.ms` has passed since it was unfenced.
pub fn is_wait_over(image: &MetadataImage, listener: &ListenerFacts, epoch: BrokerEpoch) -> bool {
    // Until its failback, the old source cannot take over.
    let is_over = |role: &SiteRole| {
        role.confirmed_at.0 > epoch.0 || (role.cause == Cause::TakeOver && !role.has_failed_back)
    };
    listener.has_waited || !keeps_roles(image) || followed(image, listener).is_some_and(is_over)
}

/// For a broker that is unfenced under `epoch`.
pub fn state(image: &MetadataImage, listener: &ListenerFacts, epoch: BrokerEpoch) -> ListenerState {
    after_wait(by_role(image, listener), is_wait_over(image, listener, epoch))
}

pub fn after_wait(by_role: ListenerState, is_wait_over: bool) -> ListenerState {
    if by_role == ListenerState::Open && !is_wait_over { ListenerState::Waiting } else { by_role }
}

pub(super) fn has_unconfirmed_broker(image: &MetadataImage, role: &SiteRole) -> bool {
    image.brokers.values().any(|broker| broker.broker_epoch.0 >= role.confirmed_at.0)
}

/// What the controller stores for a listener of an unfenced broker. The broker reports it while this is not empty.
///
/// A broker whose listener is open shows that the site was not down. So it ends the wait of those that start later.
pub fn records(image: &MetadataImage, listener: &ListenerFacts) -> Option<MetadataRecord> {
    if !keeps_roles(image) || !is_valid_topic_name(&listener.mirror_name) {
        return None;
    }
    let Some(role) = followed(image, listener) else {
        return inference::first_role(image, listener).map(SiteRole::record);
    };
    let vouches = listener.has_waited
        && has_unconfirmed_broker(image, role)
        && by_role(image, listener) == ListenerState::Open;
    vouches.then(|| SiteRole { confirmed_at: image.offset.next(), ..role.clone() }.record())
}

/// What a notice under this name would do to these listeners.
pub fn for_peer(image: &MetadataImage, listeners: &[ListenerFacts], name: &str) -> PeerListener {
    let role = image.roles.named(name);
    let follows = |one: &ListenerFacts| {
        *one.mirror_name == *name || role.is_some_and(|role| role.has_name(&one.mirror_name))
    };
    if listeners.iter().any(follows) {
        PeerListener::Follows
    } else if listeners.iter().any(|one| !is_known(image, &one.mirror_name)) {
        PeerListener::OtherName
    } else {
        PeerListener::Absent
    }
}

/// Whether this site has an open listener for a mirror of its own, as a notice tells it.
pub fn is_open_for(image: &MetadataImage, listeners: &[ListenerFacts], mirror: &str) -> bool {
    let Some(role) = image.roles.named(mirror) else { return false };
    listeners.iter().any(|one| role.has_name(&one.mirror_name) && by_role(image, one) == ListenerState::Open)
}
