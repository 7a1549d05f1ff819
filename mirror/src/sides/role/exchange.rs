//! PURE: how a site answers a request about its role, and whether that role changes: by a notice or its withdrawal, by
//! a standby's confirmation that it still copies, or by an operator's overruling (rules.md#notices).

use std::sync::Arc;

use common::ids::TopicId;
use common::metadata::roles::{Cause, Notice, PeerKind, Role, RoleAnswer, SiteRole};
use common::metadata::synchronous::SyncHold;
use common::metadata::{MetadataImage, MetadataRecord};
use common::names::is_valid_topic_name;
use common::security::acl::{Operation, Resource};
use protocol::ErrorCode;
use protocol::mirror::alter_fence::{FenceStage, LONGEST_NAME};
use protocol::mirror::roles::{AlterSiteRoleRequest, AlterSiteRoleResponse, RoleAction, Successor};

use super::change::changed;
use super::listener::has_unconfirmed_broker;
use super::lookup::{self, AskedPair};
use super::naming::Naming;
use super::{HIGHEST_GENERATION, MOST_SAMPLES, copies, mirrors_of, next_generation, own_id, text};
use crate::reason::Refusal;
use crate::sides::rebuilt::{affirmed, awaits_unfence};

/// A record outlives its mirror, and another cluster can make one.
pub const MOST_ROLES: usize = 1_000;
pub const MOST_TOPICS: usize = 100_000;

pub struct Judged {
    pub record: Option<MetadataRecord>,
    pub response: AlterSiteRoleResponse,
}

/// What the receiver knows besides the image.
pub struct Circumstances<'a> {
    pub may: &'a dyn Fn(Operation, Resource<'_>) -> bool,
    /// For `Overrule`: the other site has just claimed production for this mirror.
    pub is_claimed: bool,
}

fn invalid<T>(why: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(ErrorCode::InvalidRequest, why))
}

fn validate(image: &MetadataImage, request: &AlterSiteRoleRequest) -> Result<(), Refusal> {
    let is_claim = matches!(request.action, RoleAction::Confirm | RoleAction::Notice);
    let asking = request.asking.as_ref();
    let (own, partner) = (asking.map(|one| &one.name), asking.and_then(|one| one.partner.as_ref()));
    if ![Some(&request.mirror_name), request.reverse_name.as_ref(), own, partner]
        .into_iter()
        .flatten()
        .all(|name| is_valid_topic_name(name))
    {
        return Err(Refusal::new(ErrorCode::InvalidMirrorName, "that is no valid name of a mirror"));
    }
    let texts = [&request.cluster_id, &request.peer_cluster_id, &request.peer_address];
    if texts.iter().any(|text| text.len() > LONGEST_NAME || text.contains(char::is_control)) {
        return invalid(format!("an id or an address has at most {LONGEST_NAME} printable characters"));
    }
    if !(0..=HIGHEST_GENERATION).contains(&request.generation) {
        return invalid(format!("a generation is between 0 and {HIGHEST_GENERATION}"));
    }
    if request.sample_topics.len() > MOST_SAMPLES
        || request.taken_topics.as_ref().map_or(0, Vec::len) > MOST_TOPICS
    {
        return invalid(format!("a request has at most {MOST_SAMPLES} samples and {MOST_TOPICS} topics"));
    }
    if is_claim && (request.peer_cluster_id.is_empty() || *request.peer_cluster_id == *own_id(image)) {
        return invalid("the request must come from another cluster");
    }
    if (is_claim || !request.cluster_id.is_empty()) && *request.cluster_id != *own_id(image) {
        return Err(Refusal::new(
            ErrorCode::InconsistentClusterId,
            "the request is meant for another cluster",
        ));
    }
    Ok(())
}

/// Without ALTER on the mirror, a notice or a confirmation changes no role.
pub fn judge(
    image: &MetadataImage,
    request: &AlterSiteRoleRequest,
    circumstances: &Circumstances<'_>,
) -> Result<Judged, Refusal> {
    let AskedPair { role: old, is_stored, partner } = lookup::of_request(image, request);
    let (name, may) = (&*old.name, circumstances.may);
    let may_alter = may(Operation::Alter, Resource::Mirror(name));
    if !may_alter && (request.action == RoleAction::Overrule || !may(Operation::Describe, Resource::Cluster))
    {
        return Err(Refusal::new(ErrorCode::MirrorAuthorizationFailed, "this needs ALTER on the mirror"));
    }
    validate(image, request)?;
    let stored = is_stored.then_some(&old);
    let reads_topics =
        || request.sample_topics.iter().any(|topic| may(Operation::Read, Resource::Topic(topic.as_str())));
    let new = match request.action {
        RoleAction::Overrule => overruled(image, stored, request, circumstances.is_claimed)?,
        RoleAction::Confirm if !may_alter && reads_topics() => {
            stored.map(|old| with_copy(old.clone(), request))
        }
        _ if !may_alter => None,
        RoleAction::Look => None,
        RoleAction::Confirm => stored.map(|old| with_copy(confirmed(image, old, request), request)),
        RoleAction::Notice => noticed(image, &old, stored.is_some(), request),
    };
    let new = new.filter(|new| Some(new) != stored);
    if new.is_some() && stored.is_none() && image.roles.own.len() >= MOST_ROLES {
        return Err(Refusal::new(
            ErrorCode::PolicyViolation,
            format!("a cluster keeps at most {MOST_ROLES} roles"),
        ));
    }
    let shown = new.as_ref().unwrap_or(&old);
    let is_sender = shown.peer_cluster_id.as_ref() == request.peer_cluster_id.as_str();
    let answer = RoleAnswer {
        cluster_id: text(own_id(image)),
        kind: PeerKind::KeepsRoles,
        mirror_name: text(name),
        role: shown.role,
        is_stored: stored.is_some() || new.is_some(),
        generation: shown.generation,
        peer_cluster_id: text(&shown.peer_cluster_id),
        rival_cluster_id: text(shown.rival.as_deref().unwrap_or_default()),
        may_alter,
        wants_topics: may_alter
            && is_sender
            && shown.notice.as_ref().is_some_and(|notice| notice.topics.is_none()),
        lacks_alter_configs: request
            .sample_topics
            .iter()
            .any(|name| !may(Operation::AlterConfigs, Resource::Topic(name.as_str()))),
        partner: Some(text(partner.as_deref().unwrap_or_default())),
        ..RoleAnswer::default()
    };
    let response =
        AlterSiteRoleResponse { answer, successors: successors(image, request, may), ..Default::default() };
    Ok(Judged { record: new.filter(|_| !request.validate_only).map(SiteRole::record), response })
}

/// The first copy that asks becomes the other end of the pair. No other mirror then stands in for the pair's listener.
fn with_copy(mut role: SiteRole, request: &AlterSiteRoleRequest) -> SiteRole {
    if role.role == Role::Production && role.peer_cluster_id.is_empty() {
        role.peer_cluster_id = request.peer_cluster_id.as_str().into();
    }
    let is_peer = *role.peer_cluster_id == *request.peer_cluster_id;
    if let Some((pair, asking)) = role.pair.as_mut().filter(|_| is_peer).zip(request.asking.as_ref()) {
        pair.remote.get_or_insert_with(|| asking.name.as_str().into());
    }
    role
}

fn noticed(
    image: &MetadataImage,
    old: &SiteRole,
    is_stored: bool,
    request: &AlterSiteRoleRequest,
) -> Option<SiteRole> {
    let sender: Arc<str> = request.peer_cluster_id.as_str().into();
    let topics = request.taken_topics.as_ref().map(|ids| {
        let ids = ids.iter().map(|id| TopicId(*id));
        Arc::new(Vec::from_iter(ids.filter(|id| image.topic_by_id(*id).is_some())))
    });
    // Without a record, a listener here is closed already.
    let was_open = old.notice.as_ref().map_or(is_stored, |notice| notice.keeps_listener);
    let keeps_listener = was_open && !request.is_listener_open;
    if old.role == Role::Standby {
        return None;
    }
    if request.generation > old.generation {
        let notice = Notice { address: request.peer_address.as_str().into(), keeps_listener, topics };
        let mut new = changed(old, Role::Superseded, Cause::Notice, request.generation, image.offset.next());
        if let Some(pair) = &mut new.pair {
            pair.remote = Some(lookup::senders_mirror(request).into());
        }
        // The first sender of two still claims production, and says so with its next notice.
        return Some(SiteRole {
            peer_cluster_id: sender,
            confirmed_at: old.confirmed_at,
            notice: Some(notice),
            ..new
        });
    }
    match &old.notice {
        Some(known) if old.peer_cluster_id == sender => (request.generation == old.generation).then(|| {
            let topics = known.topics.clone().or(topics);
            SiteRole { notice: Some(Notice { keeps_listener, topics, ..known.clone() }), ..old.clone() }
        }),
        _ => is_stored.then(|| SiteRole { rival: old.rival.clone().or(Some(sender)), ..old.clone() }),
    }
}

fn confirmed(image: &MetadataImage, old: &SiteRole, request: &AlterSiteRoleRequest) -> SiteRole {
    let (sender, now) = (request.peer_cluster_id.as_str(), image.offset.next());
    let is_peer = *old.peer_cluster_id == *sender;
    let mut new = old.clone();
    match old.role {
        Role::Superseded if is_peer && request.generation > old.generation => {
            new = changed(old, Role::Production, Cause::Return, request.generation, now);
            new.rival.clone_from(&old.rival);
        }
        Role::Production => {
            // So a notice that was withdrawn before it arrived loses.
            new.generation = old.generation.max(request.generation);
            // The standby has parted two merged pairs, and the mirror of this cluster stays with the other pair.
            if is_peer && image.roles.is_merged(old) {
                new.leave_local();
                new.pair.iter_mut().for_each(|pair| pair.remote = None);
            }
            new.has_failed_back |= is_peer && old.cause == Cause::TakeOver;
            if has_unconfirmed_broker(image, old) {
                new.confirmed_at = now;
            }
        }
        Role::Superseded | Role::Standby => {}
    }
    new.rival.take_if(|rival| **rival == *sender);
    new
}

fn overruled(
    image: &MetadataImage,
    stored: Option<&SiteRole>,
    request: &AlterSiteRoleRequest,
    is_claimed: bool,
) -> Result<Option<SiteRole>, Refusal> {
    let name = request.mirror_name.as_str();
    let Some(old) = stored else {
        return Err(Refusal::new(
            ErrorCode::UnknownMirror,
            format!("this cluster stores no role for mirror '{name}'"),
        ));
    };
    if old.role == Role::Production && old.rival.is_none() {
        // The generation stays, so the notice of a site that has taken over after the restore point still wins.
        let confirmed = SiteRole { confirmed_at: image.offset.next(), ..old.clone() };
        return Ok(awaits_unfence(image, old).then(|| affirmed(image, confirmed)));
    }
    if old.role == Role::Standby {
        if mirrors_of(image, old).any(|mirror| copies(image, mirror).next().is_some()) {
            return invalid(format!(
                "this cluster is a copy in mirror '{name}'. A failover makes it production"
            ));
        }
        let naming = Naming::stored(image);
        if image
            .fences
            .values()
            .any(|fence| fence.stage == FenceStage::Permanent && naming.is_meant(old.into(), &fence.mirror))
        {
            return invalid(format!(
                "a switchover of mirror '{name}' has fenced this cluster. Lift that fence first"
            ));
        }
    }
    if is_claimed && !request.despite_failover {
        let other = old.rival.as_ref().unwrap_or(&old.peer_cluster_id);
        let why = format!(
            "cluster {other} answers as production for mirror '{name}', so both clusters would take writes. Fail \
             back here, or undo the failover there. To go on anyway, add --despite-failover"
        );
        return Err(Refusal::new(ErrorCode::PolicyViolation, why));
    }
    // A site that has taken over keeps sending notices to its old source.
    let cause = if old.cause == Cause::TakeOver { Cause::TakeOver } else { Cause::Return };
    let new = changed(old, Role::Production, cause, next_generation(image, old), image.offset.next());
    Ok(Some(affirmed(image, new)))
}

/// An operator keeps production here, although the standby may have taken over unnoticed. The role gets the generation
/// that the notice and its overruling would have given it, so a standby that returns can neither supersede nor fence it.
pub fn overruled_in_advance(image: &MetadataImage, hold: &SyncHold) -> Option<MetadataRecord> {
    let unstored = || {
        let topics = hold.topics.keys().filter_map(|id| image.topic_by_id(*id)).take(MOST_SAMPLES);
        let notice = AlterSiteRoleRequest {
            mirror_name: text(&hold.mirror),
            peer_cluster_id: text(&hold.copy_cluster_id),
            sample_topics: topics.map(|topic| text(&topic.name)).collect(),
            ..Default::default()
        };
        with_copy(lookup::of_request(image, &notice).role, &notice)
    };
    let old = image.roles.of_remote(&hold.copy_cluster_id, &hold.mirror).cloned().unwrap_or_else(unstored);
    let noticed = SiteRole { generation: next_generation(image, &old), ..old };
    let new = SiteRole { generation: next_generation(image, &noticed), ..noticed };
    (new.role == Role::Production).then(|| new.record())
}

/// The successors that are named to a third site, which may know the topics under another name of the mirror.
fn successors(
    image: &MetadataImage,
    request: &AlterSiteRoleRequest,
    may: &dyn Fn(Operation, Resource<'_>) -> bool,
) -> Vec<Successor> {
    let is_seen = |id: &&TopicId| {
        image.topic_by_id(**id).is_some_and(|topic| may(Operation::Describe, Resource::Topic(&topic.name)))
    };
    // The sender of a notice knows that already, unless it has forgotten its failover.
    let others = image.roles.own.values().filter(|role| {
        request.action != RoleAction::Notice || *role.peer_cluster_id != *request.peer_cluster_id
    });
    let successors = others.filter_map(|role| {
        let notice = role.notice.as_ref()?;
        let topics = Vec::from_iter(notice.topics.as_ref()?.iter().filter(is_seen).map(|id| id.0));
        let (cluster_id, address) = (text(&role.peer_cluster_id), text(&notice.address));
        (!topics.is_empty()).then_some(Successor { cluster_id, address, topics })
    });
    successors.collect()
}

/// Why `unsync` needs `--despite-failover`.
pub fn refusal_to_unsync(image: &MetadataImage, copy_id: &str, mirror: &str) -> Option<String> {
    let role = image.roles.of_remote(copy_id, mirror).filter(|role| role.role == Role::Superseded)?;
    Some(format!(
        "cluster {} has taken over mirror '{mirror}', so both clusters would take writes. Move the clients there, and \
         fail back. If production must stay here, undo that failover, or add --despite-failover",
        role.peer_cluster_id
    ))
}
