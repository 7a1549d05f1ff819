//! PURE: reports a cluster's roles for the status, and warns of what would mislead clients, such as two production
//! sites, or a source whose bootstrap listener a failover could not close.

use common::metadata::MetadataImage;
use common::metadata::roles::{Cause, FirstSource, PeerKind, PeerListener, Role, SiteRole};
use common::words::flag;
use protocol::mirror::roles::{DescribedPair, DescribedRole, ListenerFacts, ListenerState, Successor};

use super::asking::{notifies, present_answer, rival};
use super::{
    copies, heard_by, listener, living, mirrors_of, own_id, partner_of, role_of, source_of, taken_over, text,
    unstored,
};
use crate::reason::{CLUSTER_FLAGS, Reason, ReasonArgument, ReasonCode};
use crate::sides::rebuilt;
use crate::topics::summary::NAMED;

/// The stored roles, and the role of each other mirror that has topics.
pub fn described(image: &MetadataImage) -> Vec<DescribedRole> {
    let stored = |role: &SiteRole| {
        let joining = || {
            let mut all = image.mirrors.keys().map(|mirror| &**mirror);
            all.find(|mirror| role_of(image, mirror).is_some_and(|its| its.key() == role.key()))
        };
        let heard = || mirrors_of(image, role).find_map(|mirror| rival(image, mirror));
        DescribedRole {
            mirror_name: text(&role.name),
            reverse_name: role.reverse.as_deref().map(text),
            role: role.role,
            generation: role.generation,
            peer_cluster_id: text(&role.peer_cluster_id),
            peer_address: text(role.notice.as_ref().map_or("", |notice| &*notice.address)),
            rival_cluster_id: text(role.rival.as_deref().or_else(heard).unwrap_or_default()),
            has_failed_back: role.role == Role::Production && has_standby(image, role),
            is_first_source: role.role == Role::Production && !role.has_taken_over(),
            is_unaffirmed: rebuilt::awaits_unfence(image, role),
            pair: role.pair.as_ref().map(|pair| DescribedPair {
                id: text(&pair.id),
                local_mirror: pair.local.as_deref().or_else(joining).map(text),
                remote_mirror: pair.remote.as_deref().map(text),
                first_source: pair.first_source,
            }),
        }
    };
    let mut all = Vec::from_iter(image.roles.own.values().map(|role| stored(role)));
    for mirror in image.mirrors.keys() {
        if role_of(image, mirror).is_none() && living(image, mirror).next().is_some() {
            all.push(DescribedRole {
                mirror_name: text(mirror),
                role: unstored(image, mirror),
                peer_cluster_id: text(source_of(image, mirror)),
                pair: Some(DescribedPair {
                    id: text(mirror),
                    local_mirror: Some(text(mirror)),
                    remote_mirror: partner_of(image, mirror).map(text),
                    first_source: FirstSource::Peer,
                }),
                ..DescribedRole::default()
            });
        }
    }
    let is_contested =
        |role: &DescribedRole| role.role == Role::Superseded || !role.rival_cluster_id.is_empty();
    let detached = Vec::from_iter(image.mirrors.keys().filter(|mirror| image.is_detached(mirror)));
    all.retain(|role| is_contested(role) || !detached.iter().any(|mirror| role.has_local(mirror)));
    all
}

/// A site that is production again, as after the other site's undo, stores no failback. So that site's answer decides.
fn has_standby(image: &MetadataImage, role: &SiteRole) -> bool {
    let mut answers = mirrors_of(image, role).filter_map(|mirror| present_answer(image, mirror));
    role.has_failed_back || (role.has_taken_over() && answers.any(|answer| answer.role == Role::Standby))
}

/// The third cluster that has taken over from the mirror's source.
pub fn other_successor<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a Successor> {
    heard_by(image, mirror)?.successor.as_ref().filter(|one| *one.cluster_id != *own_id(image))
}

/// The address comes from another cluster, so it must pass neither for a flag nor for shell code.
pub fn source_superseded(mirror: &str, successor: &str, address: &str) -> Reason {
    let from = flag("--from", if address.is_empty() { "NAME" } else { address });
    let mirror = flag("--mirror", mirror);
    Reason::new(ReasonCode::SourceSuperseded, successor)
        .mended_by(format!("kagami mirror change-source {CLUSTER_FLAGS} {mirror} {from} --dry-run"))
}

/// Only the source knows the principal of the mirror's credentials. The command refuses the placeholder.
pub fn grant(operation: &str, resource: &str, name: &str) -> ReasonArgument {
    ReasonArgument::Grant(format!("--principal MIRROR_USER --operation {operation} {}", flag(resource, name)))
}

/// `listeners` are the bootstrap listeners of this broker.
pub fn reasons(image: &MetadataImage, mirror: &str, listeners: &[ListenerFacts]) -> Vec<Reason> {
    if image.is_detached(mirror) {
        return vec![Reason::new(ReasonCode::Detached, "")];
    }
    let role = role_of(image, mirror);
    let has_listener = listeners.iter().any(|one| match listener::followed(image, one) {
        Some(followed) => role.is_some_and(|role| role.key() == followed.key()),
        None => *one.mirror_name == *mirror,
    });
    let is_copy = copies(image, mirror).next().is_some();
    let mut reasons = Vec::from_iter(ambiguous_listeners(image, mirror, listeners, has_listener));
    let astray = listeners.iter().filter(|one| {
        !has_listener
            && listener::follows_nothing(image, one)
            && listener::by_role(image, one) == ListenerState::Closed
    });
    reasons.extend(astray.map(|one| {
        let detail = format!(
            "mirror.bootstrap.listeners names '{}', and no listener names '{mirror}'",
            one.mirror_name.as_str()
        );
        Reason::new(ReasonCode::ListenerFollowsNothing, detail)
    }));
    if is_copy {
        reasons.extend(forgotten_failover(image, mirror));
        reasons.extend(rebuilt::dropped_sync_mode(image, mirror));
        reasons.extend(other_successor(image, mirror).map(|successor| {
            let detail =
                format!("cluster {} at {}", successor.cluster_id.as_str(), successor.address.as_str());
            source_superseded(mirror, &detail, &successor.address)
                .with_argument(ReasonArgument::Successor(successor.cluster_id.to_string()))
        }));
    }
    if is_copy && role.is_none_or(|role| role.role == Role::Standby) {
        reasons.extend(obstacle_to_notice(image, mirror, has_listener));
    }
    let is_untold = present_answer(image, mirror).is_some_and(|answer| {
        answer.kind == PeerKind::KeepsRoles && answer.role == Role::Production && !answer.may_alter
    });
    if is_untold && notifies(image, mirror) {
        reasons.push(lacking_permission(ReasonCode::OldSourceNotTold, mirror));
    }
    reasons.extend(role.into_iter().flat_map(|role| of_other_topics(image, mirror, role)));
    reasons
}

/// The source has a notice from this cluster that is newer than the role here. After an undo, the role is the newer one.
fn forgotten_failover(image: &MetadataImage, mirror: &str) -> Option<Reason> {
    let answer = &heard_by(image, mirror)?.answer;
    let is_own_notice = answer.role == Role::Superseded && *answer.peer_cluster_id == *own_id(image);
    (is_own_notice && answer.generation > role_of(image, mirror).map_or(0, |role| role.generation)).then(
        || Reason::new(ReasonCode::FailoverForgotten, "the source reports that this cluster has taken over"),
    )
}

/// The listeners have the name of this copy, but `mirror.bootstrap.first.cluster.id` says that they mean a mirror of
/// which this cluster is the source.
fn ambiguous_listeners(
    image: &MetadataImage,
    mirror: &str,
    listeners: &[ListenerFacts],
    has_listener: bool,
) -> Option<Reason> {
    let is_vague = |one: &&ListenerFacts| {
        *one.mirror_name == *mirror && one.is_first_cluster && !one.names_first_cluster
    };
    let vague = listeners.iter().filter(is_vague).count();
    let answer = &heard_by(image, mirror)
        .filter(|heard| vague > 0 && heard.answer.kind == PeerKind::KeepsRoles)?
        .answer;
    let are_all_open = !has_listener && vague > 1;
    let are_all_closed = has_listener
        && answer.listener != PeerListener::Follows
        && role_of(image, mirror)
            .is_some_and(|role| (role.role, role.cause) == (Role::Standby, Cause::First));
    let detail = format!(
        "the bootstrap listeners for '{mirror}' can mean the mirror of either cluster. In mirror.bootstrap.listeners, \
         end each of them with the id of the cluster from which its mirror first copied, as in \
         BOOT:APPS:{mirror}:CLUSTER_ID, and restart the brokers"
    );
    ((are_all_open || (are_all_closed && vague == listeners.len())) && listener::is_first_copy(image, mirror))
        .then(|| Reason::new(ReasonCode::PairsMerged, detail))
}

pub fn lacking_permission(code: ReasonCode, mirror: &str) -> Reason {
    Reason::new(code, format!("the mirror's user lacks ALTER on the mirror '{mirror}' at the source"))
        .with_argument(grant("alter", "--mirror", mirror))
}

/// Why the notice of a failover would not close the bootstrap listener of the source.
fn obstacle_to_notice(image: &MetadataImage, mirror: &str, has_listener: bool) -> Option<Reason> {
    let answer = &heard_by(image, mirror).filter(|heard| heard.answer.role == Role::Production)?.answer;
    let name = answer.mirror_name.as_str();
    let why = match (answer.listener, answer.kind) {
        (PeerListener::Absent, _) | (_, PeerKind::Kafka) => return None,
        // An older release does not report its listeners. Sites usually have the same.
        (PeerListener::NotTold | PeerListener::OtherName, _) if !has_listener => return None,
        (_, PeerKind::Older) => "the source is too old to store a role".to_owned(),
        (PeerListener::OtherName, _) => {
            format!("no bootstrap listener of the source names the mirror '{name}'")
        }
        _ if !answer.may_alter => return Some(lacking_permission(ReasonCode::SourceStaysOpen, name)),
        _ if !has_listener => "this cluster has no bootstrap listener for the mirror".to_owned(),
        _ => return None,
    };
    Some(Reason::new(ReasonCode::SourceStaysOpen, why))
}

/// Reports topics that do not follow the role: a later wave of a migration, or a topic that was failed over alone.
fn of_other_topics(image: &MetadataImage, mirror: &str, role: &SiteRole) -> Vec<Reason> {
    let (mut names, detail) = match role.role {
        Role::Production => (
            Vec::from_iter(copies(image, mirror).map(|topic| &*topic.name)),
            "this cluster is production, and the topic is a read-only copy",
        ),
        // The topics of a switchover take writes until its end.
        Role::Standby if copies(image, mirror).next().is_some() => (
            Vec::from_iter(taken_over(image, mirror).map(|topic| &*topic.name)),
            "this cluster is the standby, and the topic takes writes",
        ),
        _ => return Vec::new(),
    };
    names.sort_unstable();
    let more = names.len().saturating_sub(NAMED);
    let detail = if more > 0 { format!("{detail} (and {more} more topics)") } else { detail.to_owned() };
    let reason = |name: &&str| Reason::new(ReasonCode::TopicOffRole, detail.as_str()).of_topic(*name);
    names.iter().take(NAMED).map(reason).collect()
}
