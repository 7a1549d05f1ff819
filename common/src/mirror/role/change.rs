//! PURE: which event gives which role and generation (rules.md#only-a-change-of-sides). Each request that changes sides
//! leaves an entry in the history, a sealed operation or a lifted fence. So these records are all that is read here.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use super::{
    copies, heard_by, highest_generation, keeps_roles, mirrors_of, name_at_source, next_generation,
    source_of, taken_over, unstored,
};
use crate::ids::{MetadataOffset, TopicId};
use crate::metadata::commands::{Effect, MirrorCommand, is_release};
use crate::metadata::fences::{Fence, FenceStage};
use crate::metadata::operations::{Kind, MirrorOperation, Step};
use crate::metadata::roles::{Cause, PeerKind, Role, RoleChange, SiteRole};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::mirror::fitting::means_whole_mirror;
use crate::mirror_state::MIRROR_NAME_CONFIG;

/// What a switchover that begins now does to the roles. The copy decides that before the fence, and the source reads
/// it. So a topic that arrives later changes nothing (rules.md#halves-agree).
pub fn of_switchover(image: &MetadataImage, operation: &MirrorOperation) -> RoleChange {
    let named = || HashSet::<_>::from_iter(operation.topics.iter().map(|topic| TopicId(topic.topic_id)));
    let is_whole = match operation.kind {
        _ if !keeps_roles(image) => return RoleChange::Untold,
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
        // A lower number only tells the end of an earlier entry.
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
                told => told == RoleChange::Moves,
            };
            (is_whole && !was_sealed && !operation.validate_only).then_some(Event::Seal(operation))
        }
        MetadataRecord::Fence { topic_id, fence: None } => {
            before.fences.get(topic_id).filter(|fence| fence.stage == FenceStage::Permanent).map(Event::Lift)
        }
        MetadataRecord::MirrorSource { name, source_cluster_id } if before.roles.named(name).is_some() => {
            Some(Event::Source(name, source_cluster_id))
        }
        MetadataRecord::Cluster { .. } if before.cluster_id.is_some() => Some(Event::Separation),
        _ => None,
    }
}

/// False: `follow` gives no record, so nobody needs the image after the batch.
pub fn may_change(before: &MetadataImage, records: &[MetadataRecord]) -> bool {
    keeps_roles(before) && records.iter().any(|record| event(before, record).is_some())
}

/// The records that belong in one batch with `records`. None of them can be refused, so none delays a failover.
pub fn follow(
    before: &MetadataImage,
    after: &MetadataImage,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    if !keeps_roles(before) {
        return Vec::new();
    }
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
                    .named(mirror)
                    .filter(|role| role.role == Role::Standby && role.cause != Cause::Seal);
                Vec::from_iter(copy.map(|role| paired(role.clone(), mirror, source)))
            }
            Event::Separation => return forgotten(after),
        };
        changed.extend(roles.into_iter().map(|role| (role.name.clone(), role)));
    }
    changed.into_values().map(SiteRole::record).collect()
}

/// A clone is not the first cluster, its mirrors are detached, and nothing that was said to the original is true of it.
fn forgotten(image: &MetadataImage) -> Vec<MetadataRecord> {
    let of_original = image.roles.own.values().filter(|role| {
        matches!(role.cause, Cause::First | Cause::Notice) || mirrors_of(image, role).next().is_some()
    });
    let own = of_original.map(|role| MetadataRecord::SiteRole { name: role.name.clone(), role: None });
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

/// `mirror` is another name of the pair, and `peer` is its other site.
fn paired(mut role: SiteRole, mirror: &str, peer: &str) -> SiteRole {
    if *role.name != *mirror {
        role.reverse = Some(mirror.into());
    }
    if !peer.is_empty() {
        role.peer_cluster_id = peer.into();
    }
    role
}

fn has_taken_topics(image: &MetadataImage, role: &SiteRole) -> bool {
    let mut names = [Some(&*role.name), role.reverse.as_deref()].into_iter().flatten();
    names.any(|name| taken_over(image, name).next().is_some())
}

struct Batch<'a> {
    before: &'a MetadataImage,
    after: &'a MetadataImage,
    records: &'a [MetadataRecord],
}

impl Batch<'_> {
    /// The records with one of these names. If none exists, one with the first name stands for the unstored role.
    fn roles(&self, first: Option<&str>, mirror: &str, is_also: impl Fn(&SiteRole) -> bool) -> Vec<SiteRole> {
        let fits = |role: &&Arc<SiteRole>| {
            role.has_name(mirror) || first.is_some_and(|name| role.has_name(name)) || is_also(role)
        };
        let stored =
            Vec::from_iter(self.before.roles.own.values().filter(fits).map(|role| SiteRole::clone(role)));
        if !stored.is_empty() {
            return stored;
        }
        let name = first.unwrap_or(mirror).into();
        vec![SiteRole { name, role: unstored(self.before, mirror), ..SiteRole::default() }]
    }

    fn is_stored(&self, role: &SiteRole) -> bool {
        self.before.roles.own.contains_key(&role.name)
    }

    /// A source that has not answered may well be production. Apache Kafka takes over only in a switchover.
    fn source_is_production(&self, mirror: &str) -> bool {
        heard_by(self.after, mirror)
            .is_none_or(|heard| heard.answer.kind != PeerKind::Kafka && heard.answer.role == Role::Production)
    }

    /// The record of a take-over from `peer` whose mirror was deleted, if `topics` came with it. No name leads to that
    /// record any more, but a listener may follow it. The topics do not tell which of two such records is theirs.
    fn orphan(&self, peer: &str, mut topics: impl Iterator<Item = TopicId>) -> Option<&SiteRole> {
        let before = self.before;
        let mut emptied = before.roles.own.values().filter(|role| {
            role.has_taken_over()
                && *role.peer_cluster_id == *peer
                && mirrors_of(before, role).all(|mirror| taken_over(before, mirror).next().is_none())
        });
        let (Some(role), None) = (emptied.next(), emptied.next()) else { return None };
        let has_outlived_its_mirror = |id: TopicId| {
            before.topic_by_id(id).is_some_and(|topic| {
                let release = topic.partitions.front().and_then(|first| first.mirror.release.as_ref());
                topic.mirror.as_ref().is_none_or(|of| !before.mirrors.contains_key(&of.mirror))
                    && release.is_some_and(|release| *release.source_cluster_id == *peer)
            })
        };
        (mirrors_of(before, role).next().is_none() && topics.any(has_outlived_its_mirror)).then_some(&**role)
    }

    /// A first source without listeners has no record, and would count as a copy once some topics have failed back.
    fn remaining_source(&self, old: &SiteRole, mirror: &str) -> Option<SiteRole> {
        let after = self.after;
        name_at_source(after, mirror).filter(|_| !self.is_stored(old) && old.role == Role::Production)?;
        heard_by(after, mirror).filter(|heard| heard.answer.role == Role::Standby)?;
        let old = paired(old.clone(), mirror, source_of(after, mirror));
        Some(changed(&old, Role::Production, Cause::First, highest_generation(after, &old), after.offset))
    }

    fn take_over(&self, entry: &MirrorCommand) -> Vec<SiteRole> {
        let (after, mirror) = (self.after, entry.mirror.as_str());
        let has_taken = entry.released.as_ref().is_some_and(|released| !released.is_empty());
        let was_agreed =
            after.operations.get(entry.id).is_some_and(|half| half.progress.role_change == RoleChange::Moves);
        if !was_agreed && copies(after, mirror).next().is_some() {
            return Vec::new();
        }
        let changes = |role: &SiteRole| match (role.role, role.cause) {
            // The last copy was deleted, so this failover has found nothing left to take.
            (Role::Standby, Cause::First | Cause::Copy) if !has_taken => {
                taken_over(after, mirror).next().is_some()
            }
            _ if !has_taken => false,
            // A few topics have come home to the site that was production all the time.
            (Role::Production, Cause::First | Cause::Return) => {
                !self.is_stored(role) || self.source_is_production(mirror)
            }
            _ => true,
        };
        let peer = source_of(after, mirror);
        let roles = self.roles(name_at_source(after, mirror), mirror, |_| false).into_iter().filter(changes);
        let taken = |old: SiteRole| {
            let has_failed_back =
                old.role == Role::Production && old.has_failed_back && *old.peer_cluster_id == *peer;
            let old = paired(old, mirror, peer);
            let new =
                changed(&old, Role::Production, Cause::TakeOver, next_generation(after, &old), after.offset);
            SiteRole { has_failed_back, ..new }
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
            after.operations.get(entry.id).is_some_and(|half| half.progress.role_change == RoleChange::Stays);
        // The word of the other half outweighs a guess about a source that has not answered yet.
        let is_production =
            self.source_is_production(mirror) && (!stays || heard_by(after, mirror).is_some());
        let peer = source_of(after, mirror);
        let is_told_of = |role: &SiteRole| {
            let mut topics = role.notice.iter().filter_map(|notice| notice.topics.as_deref()).flatten();
            *role.peer_cluster_id == *peer && topics.any(|id| given_up.contains(id))
        };
        // The last topics of a failover go into a mirror with another name.
        let is_emptied = |role: &SiteRole| {
            let mut former = given_up.iter().filter_map(|id| before.topic_by_id(*id)?.mirror.as_ref());
            role.cause == Cause::TakeOver
                && *role.peer_cluster_id == *peer
                && former.any(|of| role.has_name(&of.mirror))
                && !has_taken_topics(after, role)
        };
        let orphan = self.orphan(peer, given_up.iter().copied());
        let is_also = |role: &SiteRole| {
            is_told_of(role) || is_emptied(role) || orphan.is_some_and(|orphan| orphan.name == role.name)
        };
        let roles = self.roles(name_at_source(after, mirror), mirror, is_also).into_iter();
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
            if !is_due {
                return self.remaining_source(&old, mirror).filter(|_| fails_back && !given_up.is_empty());
            }
            // Its notice may be on its way, or may stand at the source.
            let withdraws = old.role == Role::Production && old.has_taken_over();
            let mut old = paired(old, mirror, peer);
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
        let old = self.before.roles.named(mirror)?;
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
        let topics = operation.topics.iter().map(|topic| TopicId(topic.topic_id));
        let orphan = self.orphan(&fence.peer_cluster_id, topics).cloned();
        let roles = self.roles(Some(&*fence.mirror), &operation.mirror, |_| false).into_iter().chain(orphan);
        let sealed = |old: SiteRole| {
            let old = paired(paired(old, &fence.mirror, ""), &operation.mirror, &fence.peer_cluster_id);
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
        // Only a lifting without the word of the copy begins a new epoch of writers.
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
        let reopened = sealed.filter(|role| is_last || role.has_name(&lifted.mirror)).map(|old| {
            let generation = if is_forced { next_generation(after, old) } else { old.generation };
            changed(old, Role::Production, Cause::Return, generation, after.offset)
        });
        reopened.collect()
    }
}
