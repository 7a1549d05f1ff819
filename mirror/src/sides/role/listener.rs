//! PURE: whether a broker opens a bootstrap listener: at production (rules.md#listeners-follow-the-role), but not right
//! after a start, because the other site may have taken over while this one was down (rules.md#wait-after-a-start).

use common::config::bootstrap::BootstrapListener;
use common::ids::BrokerEpoch;
use common::metadata::roles::{Cause, FirstSource, PeerListener, Role, SiteRole};
use common::metadata::{MetadataImage, MetadataRecord};
use common::names::is_valid_topic_name;
use protocol::mirror::roles::{ListenerFacts, ListenerState};

use super::{copies, heard_by, inference, living, mirrors_of, role_of, taken_over, text};
use crate::sides::rebuilt::may_claim;
use crate::sides::source_fence::receiving::is_fenced_by_successor;

/// What a starting broker knows of its bootstrap listeners, in the order of `listeners`.
pub fn facts(listeners: &[BootstrapListener], cluster_id: &str) -> Vec<ListenerFacts> {
    let facts = |listener: &BootstrapListener| ListenerFacts {
        mirror_name: text(&listener.mirror),
        all_mirrors: listeners.iter().map(|one| text(&one.mirror)).collect(),
        is_first_cluster: listener.first_cluster_id.as_deref() == Some(cluster_id),
        names_first_cluster: listener.names_first_cluster,
        ..ListenerFacts::default()
    };
    listeners.iter().map(facts).collect()
}

/// The cluster has a mirror of that name, or knows another site under it.
fn is_known(image: &MetadataImage, name: &str) -> bool {
    image.mirrors.contains_key(name)
        || image.roles.all_named(name).iter().any(|role| !role.peer_cluster_id.is_empty())
}

pub(super) fn first_source(listener: &ListenerFacts) -> FirstSource {
    if listener.is_first_cluster { FirstSource::ThisCluster } else { FirstSource::Peer }
}

/// The record with the listener's name. If each site has a mirror of that name, the first cluster tells which is meant.
fn named_role<'a>(image: &'a MetadataImage, listener: &ListenerFacts) -> Option<&'a SiteRole> {
    let (name, wanted) = (listener.mirror_name.as_str(), first_source(listener));
    let is_of_other_pair = |role: &SiteRole| {
        let has_other_mirror = || {
            role_of(image, name).map(SiteRole::key) != Some(role.key())
                && living(image, name).next().is_some()
        };
        *role.name == *name
            && !role.first_source().may_be(wanted)
            && (listener.names_first_cluster || (!listener.is_first_cluster && has_other_mirror()))
    };
    let all = image.roles.all_named(name).into_iter().filter(|role| !is_of_other_pair(role));
    all.min_by_key(|role| (*role.name != *name, role.first_source() != wanted))
}

/// The mirror copies topics, and none of them was ever written in this cluster.
pub(super) fn is_first_copy(image: &MetadataImage, mirror: &str) -> bool {
    copies(image, mirror).next().is_some()
        && copies(image, mirror)
            .all(|topic| !image.writer_chain(topic).iter().any(|one| image.is_own_epoch(one)))
}

/// `mirror.bootstrap.first.cluster.id` holds for all listeners of a broker. So a site that produces for one mirror
/// begins as production for the others too. This shows that it is the copy of such a mirror.
fn is_disproved(image: &MetadataImage, listener: &ListenerFacts, role: &SiteRole) -> bool {
    let name = listener.mirror_name.as_str();
    let is_presumed = (role.role, role.cause) == (Role::Production, Cause::First)
        && role.peer_cluster_id.is_empty()
        && !listener.names_first_cluster;
    let is_source_open = heard_by(image, name).map(|heard| &heard.answer).is_some_and(|answer| {
        (answer.role, answer.listener) == (Role::Production, PeerListener::Follows)
            && answer.generation == 0
            && !answer.peer_cluster_id.is_empty()
    });
    let has_own_role = || image.roles.of_local(name).is_some_and(|own| own.key() != role.key());
    is_presumed && (has_own_role() || (is_source_open && is_first_copy(image, name)))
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
    roles.filter(|_| !is_known(image, name)).find(stands_in).or_else(|| named_role(image, listener))
}

pub fn follows_nothing(image: &MetadataImage, listener: &ListenerFacts) -> bool {
    !image.mirrors.contains_key(listener.mirror_name.as_str()) && followed(image, listener).is_none()
}

/// The state without the wait after a start.
pub fn by_role(image: &MetadataImage, listener: &ListenerFacts) -> ListenerState {
    match by_role_alone(image, listener) {
        ListenerState::Open if !may_claim(image, followed(image, listener)) => ListenerState::Closed,
        state => state,
    }
}

fn by_role_alone(image: &MetadataImage, listener: &ListenerFacts) -> ListenerState {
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
    listener.has_waited || followed(image, listener).is_some_and(is_over)
}

/// The listener's state at a broker that is unfenced under `epoch`.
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
    if !is_valid_topic_name(&listener.mirror_name) {
        return None;
    }
    let Some(role) = named_role(image, listener) else {
        return inference::first_role(image, listener).map(SiteRole::record);
    };
    if is_disproved(image, listener, role) {
        return Some(MetadataRecord::SiteRole { name: role.key().clone(), role: None });
    }
    let vouches = listener.has_waited
        && has_unconfirmed_broker(image, role)
        && by_role(image, listener) == ListenerState::Open;
    vouches.then(|| SiteRole { confirmed_at: image.offset.next(), ..role.clone() }.record())
}

/// Whether the listener is one of this pair, whose role need not be stored yet.
pub fn serves(image: &MetadataImage, listener: &ListenerFacts, role: &SiteRole) -> bool {
    match named_role(image, listener) {
        Some(named) => named.key() == role.key(),
        None => {
            role.has_name(&listener.mirror_name)
                && (role.has_local(&listener.mirror_name)
                    || living(image, &listener.mirror_name).next().is_none())
        }
    }
}

/// What a notice for this pair would do to these listeners.
pub fn for_peer(image: &MetadataImage, listeners: &[ListenerFacts], role: &SiteRole) -> PeerListener {
    if listeners.iter().any(|one| serves(image, one, role)) {
        PeerListener::Follows
    } else if listeners.iter().any(|one| !is_known(image, &one.mirror_name)) {
        PeerListener::OtherName
    } else {
        PeerListener::Absent
    }
}

/// Whether this site has an open listener for a mirror of its own, as a notice reports it.
pub fn is_open_for(image: &MetadataImage, listeners: &[ListenerFacts], mirror: &str) -> bool {
    let Some(role) = image.roles.of_local(mirror) else { return false };
    listeners.iter().any(|one| serves(image, one, role) && by_role(image, one) == ListenerState::Open)
}
