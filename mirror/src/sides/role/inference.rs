//! PURE: infers from its topics whether a site is production while it stores no role, so that its bootstrap listeners
//! still open and close correctly. That is so until the first role is stored (ADR 69).

use common::metadata::MetadataImage;
use common::metadata::fences::{Fence, FenceStage};
use common::metadata::image::TopicImage;
use common::metadata::operations::Kind;
use common::metadata::pairs::MirrorPair;
use common::metadata::roles::{Cause, Role, SiteRole};
use protocol::mirror::roles::{ListenerFacts, ListenerState};

use super::listener::{first_source, has_drill, is_first_copy};
use super::{partner_of, source_of};

/// The command chooses the name of a reverse mirror. If the listener's mirror does not exist, a mirror that takes this
/// cluster's writes away stands for it, unless that mirror has a listener of its own.
fn mirror_in_force<'a>(image: &'a MetadataImage, listener: &'a ListenerFacts) -> &'a str {
    let named = listener.mirror_name.as_str();
    // Beside a mirror of that name with other addresses, a switchover makes NAME-back.
    let may_stand_in = |mirror: &str| {
        (!image.mirrors.contains_key(named) || mirror.strip_prefix(named) == Some("-back"))
            && image.roles.of_local(mirror).is_none()
    };
    if !image.mirrors.keys().any(|mirror| may_stand_in(mirror)) {
        return named;
    }
    let switchovers = image.operations.running().filter(|it| it.kind == Kind::SwitchoverSource);
    let given_up = image.topics.by_id.values().filter_map(|topic| {
        let copy = topic.mirror.as_ref().filter(|of| !of.removed)?;
        let chain = image.writer_chain(topic);
        let (_, earlier) = chain.split_last()?;
        earlier.iter().any(|epoch| image.is_own_epoch(epoch)).then_some(&*copy.mirror)
    });
    let mut mirrors = switchovers.map(|it| &*it.mirror).chain(given_up);
    let has_listener = |mirror: &str| listener.all_mirrors.iter().any(|other| other.as_str() == mirror);
    mirrors.find(|mirror| may_stand_in(mirror) && !has_listener(mirror)).unwrap_or(named)
}

/// `None`: nothing shows that this site has a part in the mirror.
fn infer(image: &MetadataImage, mirror: &str, listener: &ListenerFacts) -> Option<(Role, Cause)> {
    // The mirror of this cluster only has the same name as the mirror that the listener means.
    let is_of_other_pair = || {
        image.roles.of_local(mirror).is_some()
            || (listener.is_first_cluster
                && is_first_copy(image, mirror)
                && partner_of(image, mirror).is_none())
    };
    if listener.names_first_cluster && is_of_other_pair() {
        return listener.is_first_cluster.then_some((Role::Production, Cause::First));
    }
    if image.is_detached(mirror) {
        return Some((Role::Standby, Cause::First));
    }
    let own = || {
        let topics = image.topics.by_id.values();
        topics.filter_map(|topic| Some((topic, topic.mirror.as_ref().filter(|of| *of.mirror == *mirror)?)))
    };
    // No change of sides takes a topic that the source has deleted.
    let copies = || own().filter(|(_, of)| !of.removed && of.source_gone.is_none());
    let has_taken_over = own().any(|(_, of)| of.removed);
    if copies().next().is_some() || has_drill(image, mirror) {
        // An undo leaves no epoch in the chain of writers, and level 2 has no chain.
        let went_back = listener.was_open && !has_taken_over;
        let mut candidates = own().filter(|(topic, of)| {
            of.source_gone.is_none() && (!of.removed || image.drilled_by(topic).is_some())
        });
        let gave_up = candidates.any(|(topic, of)| {
            went_back && topic.created_at.0 < of.association.0
                || image.writer_chain(topic).iter().any(|epoch| image.is_own_epoch(epoch))
        });
        return Some((Role::Standby, if gave_up { Cause::Copy } else { Cause::First }));
    }
    let cause = match own().next() {
        Some(_) if has_taken_over => Cause::TakeOver,
        Some(_) => return Some((Role::Standby, Cause::First)),
        None if listener.is_first_cluster => Cause::First,
        None if has_outlived_its_mirror(image) => Cause::TakeOver,
        None => return None,
    };
    Some(if is_handed_over(image, mirror) { (Role::Standby, Cause::Seal) } else { (Role::Production, cause) })
}

pub fn state(image: &MetadataImage, listener: &ListenerFacts) -> ListenerState {
    let mirror = mirror_in_force(image, listener);
    let taken_over = || {
        let topics = image.topics.by_id.values();
        topics.filter(|topic| topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror && of.removed))
    };
    let is_released = || {
        taken_over().next().is_none()
            || taken_over().any(|topic| has_writable_partition(topic))
                && !taken_over().any(|topic| image.awaits_settling(topic))
    };
    match infer(image, mirror, listener) {
        Some((Role::Production, _)) if is_released() => ListenerState::Open,
        Some((_, Cause::Copy)) if !has_drill(image, mirror) => ListenerState::SendsAway,
        _ => ListenerState::Closed,
    }
}

/// The record that leaves the listener as it is (rules.md#listeners-follow-the-role). Its generation outranks nobody.
pub fn first_role(image: &MetadataImage, listener: &ListenerFacts) -> Option<SiteRole> {
    let (name, mirror) = (listener.mirror_name.as_str(), mirror_in_force(image, listener));
    let (role, cause) = infer(image, mirror, listener)?;
    let is_first_source = (role, cause) == (Role::Production, Cause::First);
    let peer = if is_first_source { "" } else { source_of(image, mirror) };
    let mut first = SiteRole {
        name: name.into(),
        reverse: (mirror != name && !is_first_source).then(|| mirror.into()),
        role,
        cause,
        since: image.offset.next(),
        peer_cluster_id: peer.into(),
        ..SiteRole::default()
    };
    let mut pair = MirrorPair::of_names(image, &first, image.offset.next());
    if listener.names_first_cluster {
        pair.first_source = first_source(listener);
    }
    first.pair = Some(pair);
    Some(first)
}

pub(super) fn has_writable_partition(topic: &TopicImage) -> bool {
    (0..topic.partitions.len() as i32).any(|index| topic.is_writable(index))
}

/// The operator has deleted the mirror after a failover, and the cluster is the copy of nothing.
fn has_outlived_its_mirror(image: &MetadataImage) -> bool {
    let topics = || image.topics.by_id.values();
    topics().all(|topic| topic.mirror.as_ref().is_none_or(|of| !image.mirrors.contains_key(&of.mirror)))
        && topics().any(|topic| topic.partitions.front().is_some_and(|first| first.mirror.release.is_some()))
}

/// Behind a permanent fence the other cluster may have taken over. A fence does not name the reverse mirror.
fn is_handed_over(image: &MetadataImage, mirror: &str) -> bool {
    let peer = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    let is_sealed =
        |fence: &Fence| fence.stage == FenceStage::Permanent && Some(&*fence.peer_cluster_id) == peer;
    let switchovers = || image.operations.running().filter(|it| it.kind == Kind::SwitchoverSource);
    image.fences.values().any(is_sealed)
        && (switchovers().next().is_none() || switchovers().any(|it| *it.mirror == *mirror))
}
