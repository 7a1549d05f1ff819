//! PURE: derives a site's new role and generation from the metadata records of a failover, failback, undo, switchover
//! or unfence (rules.md#only-a-change-of-sides). The controller commits both together, so roles always match topics.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use common::ids::{MetadataOffset, TopicId};
use common::metadata::commands::{Effect, MirrorCommand, is_release};
use common::metadata::fences::{Fence, FenceStage};
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::pairs::MirrorPair;
use common::metadata::roles::{Cause, FirstSource, PeerKind, Role, RoleChange, SiteRole};
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::MIRROR_NAME_CONFIG;

use super::{
    copies, heard_by, highest_generation, living, mirrors_of, name_at_source, next_generation, partner_of,
    presumed_partner, source_of, taken_over, unstored,
};
use crate::sides::covered_topics::means_whole_mirror;
use crate::sides::rebuilt::affirmed;

/// What a switchover that begins now does to the roles. The copy decides that before the fence, and the source reads
/// it. So a topic that arrives later changes nothing (rules.md#halves-agree).
pub fn of_switchover(image: &MetadataImage, operation: &MirrorOperation) -> RoleChange {
    let named = || HashSet::<_>::from_iter(operation.topics.iter().map(|topic| TopicId(topic.topic_id)));
    let is_whole = match operation.kind {
        Kind::SwitchoverCopy | Kind::SwitchoverFromKafka => {
            let named = named();
            copies(image, &operation.mirror).all(|topic| named.contains(&topic.id))
        }
        Kind::SwitchoverToKafka => {
            let named = named();
            taken_over(image, &operation.mirror).all(|topic| named.contains(&topic.id))
        }
        _ => return RoleChange::Untold,
    };
    if is_whole || means_whole_mirror(operation) { RoleChange::Moves } else { RoleChange::Stays }
}

enum Event<'a> {
    /// A failover or a switchover has taken topics, or has found them taken.
    TakeOver(&'a MirrorCommand),
    /// Topics become copies, or were found so.
    Addition(&'a MirrorCommand),
    /// A topic that was deleted here is created again.
    Recreation(TopicId),
    Seal(&'a MirrorOperation),
    Lift(&'a Fence),
    /// A mirror has learned or changed its source.
    Source(&'a str, &'a str),
    /// `kagami storage separate` has made this log another cluster.
    Separation,
}

fn event<'a>(before: &'a MetadataImage, record: &'a MetadataRecord) -> Option<Event<'a>> {
    match record {
        // A lower number only marks the end of an earlier entry.
        MetadataRecord::MirrorCommand { command } if command.number >= before.commands.next_number() => {
            match command.verb.as_str() {
                "switchover" if is_release("switchover", command.released.as_deref()) => {
                    Some(Event::TakeOver(command))
                }
                "failover" | "remove" => Some(Event::TakeOver(command)),
                "add" | "undo" | "failback" | "switchover" => Some(Event::Addition(command)),
                _ => None,
            }
        }
        MetadataRecord::Topic { topic_id, .. } if before.deleted_topics.contains(*topic_id) => {
            Some(Event::Recreation(*topic_id))
        }
        MetadataRecord::MirrorOperation { operation } if operation.progress.step == Step::Sealed => {
            let was_sealed =
                before.operations.get(operation.id).is_some_and(|old| old.progress.step == Step::Sealed);
            let is_whole = match operation.progress.role_change {
                RoleChange::Untold => means_whole_mirror(operation),
                decided => decided == RoleChange::Moves,
            };
            (is_whole && !was_sealed && !operation.validate_only).then_some(Event::Seal(operation))
        }
        MetadataRecord::Fence { topic_id, fence: None } => {
            before.fences.get(topic_id).filter(|fence| fence.stage == FenceStage::Permanent).map(Event::Lift)
        }
        MetadataRecord::MirrorSource { name, source_cluster_id } if before.roles.of_local(name).is_some() => {
            Some(Event::Source(name, source_cluster_id))
        }
        MetadataRecord::Cluster { .. } if before.cluster_id.is_some() => Some(Event::Separation),
        _ => None,
    }
}

/// False: `follow` gives no record, so nobody needs the image after the batch.
pub fn may_change(before: &MetadataImage, records: &[MetadataRecord]) -> bool {
    records.iter().any(|record| event(before, record).is_some())
}

/// The records that belong in one batch with `records`. None of them can be refused, so none delays a failover.
pub fn follow(
    before: &MetadataImage,
    after: &MetadataImage,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let batch = Batch { before, after, records };
    let (mut changed, mut lifted) = (BTreeMap::new(), BTreeSet::new());
    for event in records.iter().filter_map(|record| event(before, record)) {
        let roles = match event {
            Event::TakeOver(entry) if after.is_detached(&entry.mirror) => Vec::new(),
            Event::TakeOver(entry) => batch.take_over(entry),
            Event::Addition(entry) => batch.addition(entry),
            Event::Recreation(id) => Vec::from_iter(batch.recreation(id)),
            Event::Seal(operation) => batch.seal(operation),
            Event::Lift(fence) if lifted.insert(fence.mirror.clone()) => batch.lift(fence),
            Event::Lift(_) => Vec::new(),
            Event::Source(mirror, source) => {
                let copy = before
                    .roles
                    .of_local(mirror)
                    .filter(|role| role.role == Role::Standby && role.cause != Cause::Seal);
                Vec::from_iter(
                    copy.map(|role| paired(role.clone(), Ends { local: mirror, peer: source, remote: None })),
                )
            }
            Event::Separation => return forgotten(after),
        };
        changed.extend(roles.into_iter().map(|role| (role.key().clone(), role)));
    }
    changed.into_values().map(SiteRole::record).collect()
}

/// A clone is not the first cluster, its mirrors are detached, and nothing that was said to the original is true of it.
fn forgotten(image: &MetadataImage) -> Vec<MetadataRecord> {
    let of_original = image.roles.own.values().filter(|role| {
        matches!(role.cause, Cause::First | Cause::Notice) || mirrors_of(image, role).next().is_some()
    });
    let own = of_original.map(|role| MetadataRecord::SiteRole { name: role.key().clone(), role: None });
    let heard = image.roles.heard.keys();
    own.chain(heard.map(|mirror| MetadataRecord::HeardRole { mirror: mirror.clone(), heard: None })).collect()
}

/// A change of sides also ends the wait of the listeners.
pub(super) fn changed(
    old: &SiteRole,
    role: Role,
    cause: Cause,
    generation: i64,
    at: MetadataOffset,
) -> SiteRole {
    SiteRole {
        role,
        cause,
        generation,
        since: at,
        confirmed_at: at,
        has_failed_back: false,
        rival: None,
        notice: None,
        took_over_earlier: old.has_taken_over() && !matches!(cause, Cause::TakeOver | Cause::Copy),
        ..old.clone()
    }
}

/// The two mirrors with which the sides change.
#[derive(Clone, Copy)]
struct Ends<'a> {
    local: &'a str,
    /// The other cluster. Empty: not known.
    peer: &'a str,
    remote: Option<&'a str>,
}

fn paired(mut role: SiteRole, Ends { local, peer, remote }: Ends<'_>) -> SiteRole {
    role.leave_local();
    if *role.name != *local {
        role.reverse = Some(local.into());
    }
    let has_new_peer = !peer.is_empty() && *role.peer_cluster_id != *peer;
    if let Some(pair) = &mut role.pair {
        pair.local = Some(local.into());
        pair.remote = remote.map(Arc::from).or(pair.remote.take().filter(|_| !has_new_peer));
    }
    if has_new_peer {
        role.peer_cluster_id = peer.into();
    }
    role
}

fn has_taken_topics(image: &MetadataImage, role: &SiteRole) -> bool {
    role.local_names().any(|name| taken_over(image, name).next().is_some())
}

struct Batch<'a> {
    before: &'a MetadataImage,
    after: &'a MetadataImage,
    records: &'a [MetadataRecord],
}

impl Batch<'_> {
    fn ends<'a>(&'a self, mirror: &'a str) -> Ends<'a> {
        Ends { local: mirror, peer: source_of(self.after, mirror), remote: partner_of(self.after, mirror) }
    }

    /// The records that have one of these ends. If none exists, a new one stands for the unstored role.
    fn roles(&self, ends: Ends<'_>, is_also: impl Fn(&SiteRole) -> bool) -> Vec<SiteRole> {
        let (before, mirror) = (self.before, ends.local);
        let remote = ends.remote.or_else(|| presumed_partner(self.after, mirror));
        // While two pairs are merged, the partner can lead to the role of the other pair.
        let is_of_other_pair = |role: &SiteRole| {
            let mut others = role.local_names().filter(|other| *other != mirror);
            before.roles.of_local(mirror).is_some()
                && others.any(|other| living(self.after, other).next().is_some())
        };
        let of_remote = remote.and_then(|remote| before.roles.of_remote(ends.peer, remote));
        let of_remote = of_remote.filter(|role| !is_of_other_pair(role)).map(SiteRole::key);
        let fits =
            |role: &&Arc<SiteRole>| role.has_local(mirror) || of_remote == Some(role.key()) || is_also(role);
        let stored = Vec::from_iter(before.roles.own.values().filter(fits).map(|role| SiteRole::clone(role)));
        if !stored.is_empty() {
            return stored;
        }
        let answered =
            name_at_source(self.after, mirror).filter(|_| remote == presumed_partner(self.after, mirror));
        let name = answered.or(remote).unwrap_or(mirror);
        let first_source = match () {
            () if name != mirror => FirstSource::ThisCluster,
            () if remote != Some(mirror) => FirstSource::Peer,
            () if living(before, mirror).next().is_none() => FirstSource::ThisCluster,
            () => FirstSource::Unknown,
        };
        let pair = Some(MirrorPair::begin(before, name, first_source));
        vec![SiteRole { name: name.into(), role: unstored(before, mirror), pair, ..SiteRole::default() }]
    }

    fn is_stored(&self, role: &SiteRole) -> bool {
        self.before.roles.own.contains_key(role.key())
    }

    /// A source that has not answered may well be production. Apache Kafka takes over only in a switchover.
    fn source_is_production(&self, mirror: &str) -> bool {
        heard_by(self.after, mirror)
            .is_none_or(|heard| heard.answer.kind != PeerKind::Kafka && heard.answer.role == Role::Production)
    }

    /// Whether the role goes with these topics into another mirror of this cluster: they are the last that it has taken
    /// over, its mirror was deleted, or a third site takes them under the pair's name.
    fn moves_with(&self, role: &SiteRole, topics: &HashSet<TopicId>, ends: Ends<'_>) -> bool {
        let taken = role.local_names().flat_map(|mirror| taken_over(self.before, mirror));
        let (moving, staying): (Vec<_>, Vec<_>) = taken.partition(|topic| topics.contains(&topic.id));
        let is_ended = staying.is_empty() || mirrors_of(self.before, role).next().is_none();
        let is_same_pair = match *role.peer_cluster_id == *ends.peer {
            true => role.has_taken_over() && is_ended,
            false => ends.remote.is_some_and(|remote| role.has_name(remote)),
        };
        !moving.is_empty() && is_same_pair
    }

    /// A first source without listeners has no record, and would count as a copy once some topics have failed back.
    fn remaining_source(&self, old: &SiteRole, mirror: &str) -> Option<SiteRole> {
        let after = self.after;
        presumed_partner(after, mirror).filter(|_| !self.is_stored(old) && old.role == Role::Production)?;
        heard_by(after, mirror).filter(|heard| heard.answer.role == Role::Standby)?;
        let old = paired(old.clone(), self.ends(mirror));
        Some(changed(&old, Role::Production, Cause::First, highest_generation(after, &old), after.offset))
    }

    fn take_over(&self, entry: &MirrorCommand) -> Vec<SiteRole> {
        let (after, mirror) = (self.after, entry.mirror.as_str());
        let has_taken = entry.released.as_ref().is_some_and(|released| !released.is_empty());
        let was_agreed =
            after.operations.get(entry.id).is_some_and(|side| side.progress.role_change == RoleChange::Moves);
        if !was_agreed && copies(after, mirror).next().is_some() {
            return Vec::new();
        }
        let changes = |role: &SiteRole| match (role.role, role.cause) {
            // The last copy was deleted, so this failover has found nothing left to take.
            (Role::Standby, Cause::First | Cause::Copy) if !has_taken => {
                taken_over(after, mirror).next().is_some()
            }
            _ if !has_taken => false,
            // A few topics have failed back to the site that was production all the time.
            (Role::Production, Cause::First | Cause::Return) => {
                !self.is_stored(role) || self.source_is_production(mirror)
            }
            _ => true,
        };
        let (ends, peer) = (self.ends(mirror), source_of(after, mirror));
        let roles = self.roles(ends, |_| false).into_iter().filter(changes);
        let taken = |old: SiteRole| {
            let has_failed_back =
                old.role == Role::Production && old.has_failed_back && *old.peer_cluster_id == *peer;
            let old = paired(old, ends);
            let new =
                changed(&old, Role::Production, Cause::TakeOver, next_generation(after, &old), after.offset);
            affirmed(after, SiteRole { has_failed_back, ..new })
        };
        roles.map(taken).collect()
    }

    /// The topics that took writes here before this batch, and that are copies in the mirror after it.
    fn given_up(&self, mirror: &str) -> HashSet<TopicId> {
        let topics = self.records.iter().filter_map(|record| match record {
            MetadataRecord::Config { resource, key, value: Some(value) }
                if key == MIRROR_NAME_CONFIG && value == mirror =>
            {
                self.before.topic(&resource.name)
            }
            _ => None,
        });
        let written =
            topics.filter(|topic| topic.mirror.is_none() || super::is_taken_over(self.before, topic));
        written.map(|topic| topic.id).collect()
    }

    fn addition(&self, entry: &MirrorCommand) -> Vec<SiteRole> {
        let (before, after, mirror) = (self.before, self.after, entry.mirror.as_str());
        let (given_up, verb) = (self.given_up(mirror), entry.verb.as_str());
        // A rebuilt site has no topic that was written there, so the verb counts too.
        let hands_over = matches!(verb, "failback" | "switchover");
        let repeats_undo = verb == "undo" && entry.effect == Effect::Confirms;
        if given_up.is_empty() && !hands_over && !repeats_undo {
            return Vec::new();
        }
        let is_marked_undo = |id: &TopicId| {
            after.topic_by_id(*id).and_then(|topic| topic.mirror.as_ref()).is_some_and(|of| of.undo)
        };
        let fails_back = hands_over || !given_up.iter().all(is_marked_undo);
        let takes_back_last = taken_over(after, mirror).next().is_none()
            && (repeats_undo || taken_over(before, mirror).next().is_some());
        let stays =
            after.operations.get(entry.id).is_some_and(|side| side.progress.role_change == RoleChange::Stays);
        // What the other side of the switchover has decided outweighs a guess about a source that has not answered yet.
        let is_production =
            self.source_is_production(mirror) && (!stays || heard_by(after, mirror).is_some());
        let peer = source_of(after, mirror);
        let is_named_in_notice = |role: &SiteRole| {
            let mut topics = role.notice.iter().filter_map(|notice| notice.topics.as_deref()).flatten();
            *role.peer_cluster_id == *peer && topics.any(|id| given_up.contains(id))
        };
        // If the source has not named the partner, a fence does. Or a new reverse mirror has its partner's name.
        let mut ends = self.ends(mirror);
        let mut fences = given_up.iter().filter_map(|id| before.fences.get(id));
        let fence = fences.find(|fence| *fence.peer_cluster_id == *peer && !fence.is_of_failover());
        ends.remote = fence.map(|fence| &*fence.mirror).or(ends.remote);
        let is_new = fails_back && ends.remote.is_none() && living(before, mirror).next().is_none();
        let namesake = before.roles.of_remote(peer, mirror).filter(|_| is_new).map(SiteRole::key);
        let is_also = |role: &SiteRole| {
            is_named_in_notice(role)
                || self.moves_with(role, &given_up, ends)
                || namesake == Some(role.key())
                || (fails_back && *role.name == *mirror && before.roles.is_merged(role))
        };
        let roles = self.roles(ends, is_also).into_iter();
        let standby = |old: SiteRole| {
            let has_taken_over = old.has_taken_over() || !self.is_stored(&old);
            let is_due = match (old.role, old.cause) {
                (Role::Standby, cause) => cause == Cause::Seal,
                (Role::Superseded, _) if *old.peer_cluster_id == *peer => {
                    fails_back || (has_taken_over && takes_back_last)
                }
                (Role::Superseded, _) => fails_back && is_production,
                (Role::Production, _) => (has_taken_over && takes_back_last) || (fails_back && is_production),
            };
            if !is_due
                && fails_back
                && old.role == Role::Standby
                && !old.has_local(mirror)
                && self.is_stored(&old)
            {
                return Some(paired(old, ends));
            }
            if !is_due {
                return self.remaining_source(&old, mirror).filter(|_| fails_back && !given_up.is_empty());
            }
            // Its notice may be on its way, or may stand at the source.
            let withdraws = old.role == Role::Production && old.has_taken_over();
            let mut old = paired(old, ends);
            old.has_handed_over |= fails_back;
            let generation =
                if withdraws { next_generation(after, &old) } else { highest_generation(after, &old) };
            Some(changed(&old, Role::Standby, Cause::Copy, generation, after.offset))
        };
        roles.filter_map(standby).collect()
    }

    /// To delete what a failover has taken, and to copy it anew, is an undo.
    fn recreation(&self, id: TopicId) -> Option<SiteRole> {
        let after = self.after;
        let mirror = &*after.topic_by_id(id)?.mirror.as_ref()?.mirror;
        let old = self.before.roles.of_local(mirror)?;
        let undoes = old.cause == Cause::TakeOver
            && !old.has_failed_back
            && *old.peer_cluster_id == *source_of(after, mirror)
            && !has_taken_topics(after, old);
        undoes.then(|| changed(old, Role::Standby, Cause::Copy, next_generation(after, old), after.offset))
    }

    /// The generation stays, so a switchover that is given up cannot outrank a later failover (rules.md#generations).
    fn seal(&self, operation: &MirrorOperation) -> Vec<SiteRole> {
        let mut fences =
            operation.topics.iter().filter_map(|topic| self.after.fences.get(&TopicId(topic.topic_id)));
        let Some(fence) = fences.find(|fence| fence.stage == FenceStage::Permanent) else {
            return Vec::new();
        };
        let topics = operation.topics.iter().map(|topic| TopicId(topic.topic_id)).collect();
        let ends =
            Ends { local: &operation.mirror, peer: &fence.peer_cluster_id, remote: Some(&fence.mirror) };
        let roles = self.roles(ends, |role| self.moves_with(role, &topics, ends)).into_iter();
        let sealed = |mut old: SiteRole| {
            if old.name != fence.mirror {
                old.reverse = Some(fence.mirror.clone());
            }
            let old = paired(old, ends);
            changed(&old, Role::Standby, Cause::Seal, highest_generation(self.after, &old), self.after.offset)
        };
        roles.filter(|role| role.role == Role::Production).map(sealed).collect()
    }

    fn lift(&self, lifted: &Fence) -> Vec<SiteRole> {
        let after = self.after;
        let is_left = |fence: &Fence| {
            fence.stage == FenceStage::Permanent
                && fence.mirror == lifted.mirror
                && fence.peer_cluster_id == lifted.peer_cluster_id
        };
        if after.fences.values().any(is_left) {
            return Vec::new();
        }
        // Only a lifting without the copy's agreement begins a new epoch of writers.
        let is_forced =
            self.records.iter().any(|record| matches!(record, MetadataRecord::WriterChain { .. }));
        let sealed = self
            .before
            .roles
            .own
            .values()
            .filter(|role| role.cause == Cause::Seal && role.peer_cluster_id == lifted.peer_cluster_id);
        // The first record of an upgrade may lack the name that the mirror has at the copy.
        let is_last = after.fences.values().all(|fence| fence.stage != FenceStage::Permanent);
        let reopened = sealed
            .filter(|role| is_last || role.has_remote(&lifted.peer_cluster_id, &lifted.mirror))
            .map(|old| {
                let generation = if is_forced { next_generation(after, old) } else { old.generation };
                let new = changed(old, Role::Production, Cause::Return, generation, after.offset);
                if is_forced { affirmed(after, new) } else { new }
            });
        reopened.collect()
    }
}
