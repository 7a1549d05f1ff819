//! PURE: chooses the mirror of this cluster that a failback or a switchover uses as the reverse of another cluster's
//! mirror, or a free name for a new one. It avoids the mirrors of other pairs.

use common::config::mirror::topics::{StandingPatterns, filter_of};
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::names::is_valid_topic_name;
use protocol::mirror::ListMirrorsResponse;
use protocol::mirror::list_mirrors::PeerMirror;
use protocol::{ErrorCode, StrBytes};

use crate::sides::role::exchange::MOST_TOPICS;
use crate::sides::role::{MOST_SAMPLES, living, partner_of, presumed_partner, source_of};

/// Is added to a name that is taken.
pub(super) const SUFFIX: &str = "-back";

/// What a mirror of this cluster is to the peer's mirror. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    Partner,
    SharesTopics,
    /// It was created for a failback or a switchover, and its patterns fit the topics.
    Prepared,
    Unused,
    Unrelated,
}

/// `mirrors` has each name that is taken in this cluster.
pub fn choose(peer: &PeerMirror, mirrors: &[(&str, Relation)]) -> String {
    let is_reserved = |name: &str| peer.other_mirrors.iter().any(|other| other.as_str() == name);
    // Of several unused mirrors, only the name tells for which pair an operator has created one.
    let is_named_after = |name: &str, first: &str| format!("-{name}-").contains(&format!("-{first}-"));
    let is_only_unused = mirrors.iter().filter(|(_, relation)| *relation == Relation::Unused).count() == 1;
    let is_meant = |name: &str| {
        let is_for_other = peer.other_mirrors.iter().any(|other| is_named_after(name, other));
        is_named_after(name, &peer.name) || *name == *peer.new_name || (is_only_unused && !is_for_other)
    };
    let usable = mirrors.iter().filter(|(name, relation)| match relation {
        Relation::Unused => !is_reserved(name) && is_meant(name),
        other => *other != Relation::Unrelated,
    });
    let best =
        usable.min_by_key(|(name, relation)| (*relation, **name != *peer.name, **name != *peer.new_name));
    if let Some((name, _)) = best {
        return (*name).to_owned();
    }
    let is_free = |name: &str| {
        !name.is_empty() && !is_reserved(name) && mirrors.iter().all(|(taken, _)| *taken != name)
    };
    let mut name = if is_free(&peer.new_name) { &peer.new_name } else { &peer.name }.to_string();
    while !is_free(&name) {
        name.push_str(SUFFIX);
    }
    name
}

fn relation(image: &MetadataImage, mirror: &str, peer: &PeerMirror) -> Relation {
    let leads_there = match source_of(image, mirror) {
        "" => (image.config(ConfigResourceType::Mirror, mirror))
            .and_then(|configs| configs.get("bootstrap.servers"))
            .is_some_and(|servers| **servers == *peer.bootstrap_servers),
        source => *source == *peer.cluster_id,
    };
    let topics = || peer.topics.iter().map(StrBytes::as_str);
    let has = |topic: &str| {
        image.topic(topic).and_then(|it| it.mirror.as_ref()).is_some_and(|of| *of.mirror == *mirror)
    };
    match partner_of(image, mirror) {
        _ if !leads_there => return Relation::Unrelated,
        Some(partner) if *partner == *peer.name => return Relation::Partner,
        Some(_) => return Relation::Unrelated,
        None if topics().any(has) => return Relation::SharesTopics,
        None => {}
    }
    if *mirror != *peer.name && presumed_partner(image, mirror) == Some(peer.name.as_str()) {
        return Relation::Partner;
    }
    let is_empty = living(image, mirror).next().is_none();
    let inherits = image.mirrors.get(mirror).is_some_and(|known| known.mode.inherits);
    let names_other_pair = image.roles.all_named(mirror).iter().any(|role| !role.has_name(&peer.name));
    match filter_of(image, mirror).and_then(|filter| StandingPatterns::of(&filter)) {
        Some(patterns) if (is_empty || inherits) && topics().any(|topic| patterns.fits(topic)) => {
            Relation::Prepared
        }
        None if is_empty && !names_other_pair => Relation::Unused,
        _ => Relation::Unrelated,
    }
}

/// Only a mirror that `may_use` accepts is chosen.
pub(super) fn in_image(image: &MetadataImage, peer: &PeerMirror, may_use: impl Fn(&str) -> bool) -> String {
    let of = |name: &str| if may_use(name) { relation(image, name, peer) } else { Relation::Unrelated };
    let existing = image.mirrors.keys().map(|name| (&**name, of(name)));
    // A new mirror would get the role and the topics of a deleted mirror with its name.
    let others = image.roles.own.values().filter(|role| {
        !role.has_remote(&peer.cluster_id, &peer.name)
            && !role.has_name(&peer.name)
            && *role.name != *peer.new_name
    });
    let deleted = others.flat_map(|role| role.local_names()).map(|name| (name, Relation::Unrelated));
    choose(peer, &Vec::from_iter(existing.chain(deleted)))
}

/// Adds the choice to a response that lists the mirrors which the client may see.
pub fn answer(image: &MetadataImage, peer: Option<PeerMirror>, response: &mut ListMirrorsResponse) {
    let Some(mut peer) = peer else { return };
    peer.topics.truncate(MOST_TOPICS);
    peer.other_mirrors.truncate(MOST_SAMPLES);
    let has_names =
        is_valid_topic_name(&peer.name) && (peer.new_name.is_empty() || is_valid_topic_name(&peer.new_name));
    if !has_names {
        response.error_code = ErrorCode::InvalidMirrorName.code();
        response.error_message = Some("that is no valid name of a mirror".into());
        return;
    }
    let name = in_image(image, &peer, |name| response.mirrors.iter().any(|seen| *seen.mirror_name == *name));
    response.reverse_mirror = Some(name.into());
}

#[cfg(test)]
mod tests {
    use super::Relation::*;
    use super::*;

    #[test]
    fn a_mirror_of_another_pair_is_never_the_reverse_mirror() {
        let peer = PeerMirror {
            name: "pay".into(),
            new_name: "back".into(),
            other_mirrors: vec!["shop".into()],
            ..Default::default()
        };
        for (mirrors, chosen) in [
            (&[][..], "back"),
            (&[("any", Unused)], "any"),
            (&[("any", Unused), ("other", Unused)], "back"),
            (&[("a-back", Unused), ("pay-back", Unused)], "pay-back"),
            (&[("shop-back", Unused)], "back"),
            (&[("shop", Unused)], "back"),
            (&[("back", Unrelated)], "pay"),
            (&[("back", Unrelated), ("pay", Unrelated)], "pay-back"),
            (&[("any", Unused), ("pay", Unused)], "pay"),
            (&[("pay", Unused), ("shop", Partner)], "shop"),
        ] {
            assert_eq!(choose(&peer, mirrors), chosen, "{mirrors:?}");
        }
    }
}
