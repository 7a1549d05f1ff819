//! PURE: about once a second a mirror tells its source its own role, and reads the source's. This file builds that
//! request, and decides what to store of the answer, which never changes the asking site's role (rules.md#notices).

use std::sync::Arc;

use common::ids::TopicId;
use common::metadata::roles::{Cause, FirstSource, HeardRole, PeerKind, Role, RoleAnswer, SiteRole};
use common::metadata::{MetadataImage, MetadataRecord};
use common::names::is_valid_topic_name;
use protocol::mirror::alter_fence::LONGEST_NAME;
use protocol::mirror::roles::{
    AlterSiteRoleRequest, AlterSiteRoleResponse, AskingMirror, RoleAction, Successor,
};

use super::exchange::MOST_TOPICS;
use super::{
    HIGHEST_GENERATION, MOST_SAMPLES, copies, heard_by, highest_generation, living, own_id, partner_of,
    role_of, source_of, taken_over, text,
};
use crate::sides::rebuilt::may_claim;

/// What only the asking broker knows.
#[derive(Clone, Copy, Default)]
pub struct Asker<'a> {
    pub address: &'a str,
    pub is_listener_open: bool,
    /// The topics that an operation is about to add to the mirror.
    pub joining: &'a [&'a str],
}

/// Apache Kafka has no role, and a paused standby leaves its source alone.
pub fn is_due(image: &MetadataImage, mirror: &str) -> bool {
    let has_source = image.mirrors.get(mirror).is_some_and(|known| known.source_cluster_id.is_some());
    let is_kafka = heard_by(image, mirror).is_some_and(|heard| heard.answer.kind == PeerKind::Kafka);
    has_source && !is_kafka && (!image.is_paused(mirror) || notifies(image, mirror))
}

/// The record, unless it speaks of another site than the mirror's source.
fn paired_role<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a SiteRole> {
    role_of(image, mirror)
        .filter(|role| role.peer_cluster_id.is_empty() || *role.peer_cluster_id == *source_of(image, mirror))
}

/// A failover or a switchover has made this site production in place of the mirror's source.
pub fn notifies(image: &MetadataImage, mirror: &str) -> bool {
    paired_role(image, mirror)
        .filter(|role| may_claim(image, Some(role)))
        .is_some_and(|role| role.role == Role::Production && role.has_taken_over() && role.has_local(mirror))
}

pub fn request(image: &MetadataImage, mirror: &str, asker: Asker<'_>) -> AlterSiteRoleRequest {
    let (role, heard, source) = (role_of(image, mirror), heard_by(image, mirror), source_of(image, mirror));
    // A site that has handed over to a third site knows nothing of this source's role.
    let is_standby =
        role.is_none() || paired_role(image, mirror).is_some_and(|role| role.role == Role::Standby);
    let action = match () {
        () if source.is_empty() || image.is_detached(mirror) => RoleAction::Look,
        () if notifies(image, mirror) => RoleAction::Notice,
        () if is_standby && copies(image, mirror).next().is_some() => RoleAction::Confirm,
        () => RoleAction::Look,
    };
    let generation = match (role, action) {
        // What a source shows later must not strengthen a notice.
        (Some(role), RoleAction::Notice) => role.generation,
        (Some(role), _) => highest_generation(image, role),
        (None, _) => heard.map_or(0, |heard| heard.highest_generation),
    };
    let wants_topics = action == RoleAction::Notice && heard.is_some_and(|heard| heard.answer.wants_topics);
    let pending =
        image.pending_mirror_topics.iter().filter(|(_, of)| ***of == *mirror).map(|(name, _)| &**name);
    let samples =
        asker.joining.iter().copied().chain(living(image, mirror).map(|topic| &*topic.name)).chain(pending);
    let name = role.map_or(mirror, |role| &*role.name);
    let reverse = if name == mirror { role.and_then(|role| role.reverse.as_deref()) } else { Some(mirror) };
    AlterSiteRoleRequest {
        action,
        mirror_name: text(name),
        reverse_name: reverse.map(text),
        cluster_id: text(source),
        peer_cluster_id: text(own_id(image)),
        peer_address: text(asker.address),
        generation,
        is_listener_open: asker.is_listener_open,
        taken_topics: wants_topics
            .then(|| taken_over(image, mirror).take(MOST_TOPICS).map(|topic| topic.id.0).collect()),
        sample_topics: samples.take(MOST_SAMPLES).map(text).collect(),
        asking: Some(AskingMirror {
            name: text(mirror),
            partner: partner_of(image, mirror).map(text),
            first_source: role.map_or(FirstSource::Peer, SiteRole::first_source),
            has_namesake: role.is_some_and(|role| !role.has_local(name))
                && name != mirror
                && source_of(image, name) == source,
        }),
        ..Default::default()
    }
}

/// What to keep of an answer. `image` is the image on which the request was made.
pub fn heard(image: &MetadataImage, mirror: &str, response: AlterSiteRoleResponse) -> HeardRole {
    let is_copied =
        |id: &uuid::Uuid| image.topic_by_id(TopicId(*id)).is_some_and(|topic| topic.is_copy_in(mirror));
    let successor = response.successors.into_iter().find(|one| one.topics.iter().any(is_copied));
    let earlier = image.roles.heard.get(mirror).map_or(0, |heard| heard.highest_generation);
    HeardRole {
        asked_since: role_of(image, mirror).map_or(-1, |role| role.since.0),
        highest_generation: earlier.max(response.answer.generation),
        answer: response.answer,
        successor: successor.map(|one| Successor { topics: Vec::new(), ..one }),
    }
}

/// The answer that stands in for a source that cannot report its role. `first_mirror` is its mirror that has copied
/// from here, and whether that mirror still copies.
pub fn inferred_answer(
    image: &MetadataImage,
    mirror: &str,
    (cluster_id, kind): (&str, PeerKind),
    first_mirror: Option<(&str, bool)>,
) -> RoleAnswer {
    RoleAnswer {
        cluster_id: text(cluster_id),
        kind,
        mirror_name: text(first_mirror.map_or(mirror, |(name, _)| name)),
        role: if first_mirror.is_some_and(|(_, copies)| copies) { Role::Standby } else { Role::Production },
        peer_cluster_id: text(first_mirror.map_or("", |_| own_id(image))),
        ..RoleAnswer::default()
    }
}

/// The source's answer is not trusted: it ends in records, pages and commands.
pub fn is_sound(heard: &HeardRole) -> bool {
    let answer = &heard.answer;
    let of_successor = heard.successor.iter().flat_map(|one| [&one.cluster_id, &one.address]);
    let mut texts = [&answer.cluster_id, &answer.peer_cluster_id, &answer.rival_cluster_id]
        .into_iter()
        .chain(of_successor);
    texts.all(|text| text.len() <= LONGEST_NAME && !text.contains(char::is_control))
        && is_valid_topic_name(&answer.mirror_name)
        && answer.partner.as_deref().is_none_or(|name| name.is_empty() || is_valid_topic_name(name))
        && [answer.generation, heard.highest_generation]
            .iter()
            .all(|one| (0..=HIGHEST_GENERATION).contains(one))
}

/// The records of an answer. A late report does no harm, because the broker reports until the image has its newest.
pub fn store(image: &MetadataImage, mirror: &str, mut heard: HeardRole) -> Vec<MetadataRecord> {
    let Some(known) = image.mirrors.get(mirror).filter(|_| is_sound(&heard)) else {
        return Vec::new();
    };
    if known.source_cluster_id.as_deref().is_some_and(|id| *id != *heard.answer.cluster_id) {
        return Vec::new();
    }
    // Only the question before a failback names the topics of a new mirror. An earlier question must not undo its answer.
    let loses_partner = heard.answer.partner.as_deref() == Some("") && partner_of(image, mirror).is_some();
    if loses_partner && image.roles.of_local(mirror).is_none() && living(image, mirror).next().is_none() {
        return Vec::new();
    }
    let old = image.roles.heard.get(mirror);
    heard.highest_generation = heard.highest_generation.max(old.map_or(0, |old| old.highest_generation));
    let asked_as = paired_role(image, mirror).filter(|role| heard.asked_since == role.since.0);
    let changed = asked_as.and_then(|role| {
        let (mut new, answer) = (role.clone(), &heard.answer);
        new.has_failed_back |= role.cause == Cause::TakeOver && answer.role == Role::Standby;
        // A superseded site sends no confirmation, so only its answer shows that it has given up its claim.
        new.rival.take_if(|rival| **rival == *answer.cluster_id && answer.role != Role::Production);
        (new != *role).then_some(new)
    });
    let mut records = Vec::from_iter(changed.map(SiteRole::record));
    if old.is_none_or(|old| **old != heard) {
        records.push(MetadataRecord::HeardRole { mirror: known.name.clone(), heard: Some(Arc::new(heard)) });
    }
    records
}

/// The answer to a question that was asked under this site's present role.
pub fn present_answer<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a RoleAnswer> {
    let since = role_of(image, mirror).map_or(-1, |role| role.since.0);
    heard_by(image, mirror).filter(|heard| heard.asked_since == since).map(|heard| &heard.answer)
}

/// The other cluster that claims production, while this site does so too.
pub fn rival<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    paired_role(image, mirror).filter(|role| role.role == Role::Production)?;
    let answer = present_answer(image, mirror).filter(|answer| answer.is_stored)?;
    let claims = match answer.role {
        Role::Production => [&answer.cluster_id, &answer.rival_cluster_id],
        _ => [&answer.peer_cluster_id, &answer.rival_cluster_id],
    };
    claims.into_iter().map(|id| id.as_str()).find(|id| !id.is_empty() && *id != own_id(image))
}

/// Why an undo has not ended: its source may still be superseded by this site (rules.md#notices).
pub fn unwithdrawn(image: &MetadataImage, mirror: &str) -> Option<&'static str> {
    let role = paired_role(image, mirror).filter(|role| role.cause == Cause::Copy)?;
    heard_by(image, mirror).filter(|heard| heard.answer.kind == PeerKind::KeepsRoles)?;
    let Some(answer) = present_answer(image, mirror) else {
        return Some("the source has not confirmed that it is production again");
    };
    let stands = answer.role == Role::Superseded
        && *answer.peer_cluster_id == *own_id(image)
        && answer.generation < highest_generation(image, role);
    stands.then_some(
        "the source is still superseded. The mirror's user needs ALTER on the mirror at the source",
    )
}
