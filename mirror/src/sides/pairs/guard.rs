//! PURE: a failback or a switchover takes the topics of one mirror of the source into that mirror's own reverse mirror.

use std::collections::BTreeSet;

use common::metadata::MetadataImage;
use common::metadata::fences::Fence;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, Step};
use common::words::some_of;

use super::SourceMirrors;
use super::choice::SUFFIX;
use crate::reason::{Reason, ReasonCode};
use crate::sides::direction::Force;
use crate::sides::role::{living, partner_of, presumed_partner, role_of, source_of};

#[derive(Debug, Default)]
pub struct Pairing {
    /// The source's mirror. `None`: no mirror of the source is known to have copied these topics from this cluster.
    pub partner: Option<String>,
    /// What "all topics" means for this pair. `None`: the operation keeps its topics.
    pub topics: Option<Vec<OperationTopic>>,
}

pub fn applies_to(operation: &MirrorOperation) -> bool {
    matches!(operation.kind, Kind::Failback | Kind::SwitchoverSource)
        && operation.progress.step == Step::Checking
}

/// The topics for which [`check`] needs the source's mirrors.
pub fn topics_to_ask(image: &MetadataImage, mirror: &str, joining: &[OperationTopic]) -> Vec<OperationTopic> {
    let named = BTreeSet::from_iter(joining.iter().map(|topic| topic.name.as_str()));
    let own = living(image, mirror).filter(|topic| !named.contains(&*topic.name));
    let own = own.map(|topic| OperationTopic { name: topic.name.to_string().into(), topic_id: topic.id.0 });
    joining.iter().cloned().chain(own).collect()
}

/// `other_half` is the mirror on which the copy runs its half of this switchover.
pub fn check(
    operation: &MirrorOperation,
    image: &MetadataImage,
    source: &SourceMirrors,
    other_half: Option<&str>,
) -> Result<Pairing, Reason> {
    let Some(partner) =
        other_half.map_or_else(|| meant_mirror(operation, image, source), |half| Ok(Some(half)))?
    else {
        return Ok(Pairing::default());
    };
    require_own_pair(&operation.mirror, partner, image, source)?;
    if operation.kind == Kind::SwitchoverSource {
        require_parted(operation, partner, image, source)?;
    } else if Force::from_code(operation.options.force) != Force::Always {
        if source.detached.contains(partner) {
            return Err(not_production(partner));
        }
        // A source that still copies a part of merged pairs is in the middle of their repair, and is not production.
        if source.topics.values().any(|topic| topic.mirror == partner && !topic.is_writable) {
            require_parted(operation, partner, image, source)?;
        }
    }
    // The source of a real switchover takes its topics from the other half.
    let narrows = operation.is_all && other_half.is_none();
    let topics = narrows.then(|| topics_of_pair(operation, partner, image, source));
    let topics = topics.filter(|topics| topics.len() < operation.topics.len());
    Ok(Pairing { partner: Some(partner.to_owned()), topics })
}

pub fn not_production(detached: &str) -> Reason {
    let why = format!(
        "the failover of the other cluster's mirror '{detached}' has not claimed production, so this failback would \
         truncate the records of production. If production has moved there all the same, force the failback"
    );
    Reason::new(ReasonCode::Detached, why)
}

/// A planned move can wait for the repair, and would merge the pairs in this cluster too.
fn require_parted(
    operation: &MirrorOperation,
    partner: &str,
    image: &MetadataImage,
    source: &SourceMirrors,
) -> Result<(), Reason> {
    let of_partner = source.topics.iter().filter(|(_, topic)| topic.mirror == partner);
    let here = of_partner.filter_map(|(name, _)| Some(&*image.topic(name)?.mirror.as_ref()?.mirror));
    let mut mirrors = BTreeSet::from_iter(here);
    mirrors.retain(|mirror| source_of(image, mirror) == source_of(image, &operation.mirror));
    if mirrors.len() < 2 {
        return Ok(());
    }
    let why = format!(
        "the other cluster's mirror '{partner}' has the topics of the mirrors {}. First part them, as the status of that \
         cluster says",
        some_of(mirrors)
    );
    Err(Reason::new(ReasonCode::PairsMerged, why))
}

fn mirrors_of_own_topics<'a>(
    image: &MetadataImage,
    mirror: &str,
    source: &'a SourceMirrors,
) -> BTreeSet<&'a str> {
    living(image, mirror).filter_map(|topic| source.mirror_of(&topic.name)).collect()
}

fn meant_mirror<'a>(
    operation: &MirrorOperation,
    image: &MetadataImage,
    source: &'a SourceMirrors,
) -> Result<Option<&'a str>, Reason> {
    let mirror = &*operation.mirror;
    let topics = || operation.topics.iter().filter_map(|topic| source.topics.get(topic.name.as_str()));
    let mut meant = BTreeSet::from_iter(topics().map(|topic| topic.mirror.as_str()));
    if operation.is_all {
        let own = mirrors_of_own_topics(image, mirror, source);
        let is_due = |name: &str| {
            topics()
                .any(|topic| topic.mirror == name && topic.is_writable == (operation.kind == Kind::Failback))
        };
        let signs: [&dyn Fn(&str) -> bool; 5] = [
            &|name| partner_of(image, mirror) == Some(name),
            &|name| own.contains(name),
            &|name| mirror == name,
            &|name| mirror.trim_end_matches(SUFFIX) == name,
            &is_due,
        ];
        for sign in signs {
            if meant.iter().any(|name| sign(name)) {
                meant.retain(|name| sign(name));
            }
        }
    }
    if meant.len() > 1 {
        let why = format!(
            "these topics belong to the mirrors {} of the other cluster, and each needs a reverse mirror of its own. \
             Name the topics of only one of them",
            some_of(meant)
        );
        return Err(Reason::new(ReasonCode::PairsMerged, why));
    }
    Ok(meant.first().copied())
}

fn require_own_pair(
    mirror: &str,
    partner: &str,
    image: &MetadataImage,
    source: &SourceMirrors,
) -> Result<(), Reason> {
    let refuse = |what: String| {
        let why = format!(
            "mirror '{mirror}' {what}. Give the other cluster's mirror '{partner}' a reverse mirror of its own, under a new name (--mirror in a failback)"
        );
        Err(Reason::new(ReasonCode::PairsMerged, why))
    };
    let own = mirrors_of_own_topics(image, mirror, source);
    let stored = partner_of(image, mirror);
    // Pairs that are merged already may still fail back, because a disaster does not wait for their repair.
    if own.contains(partner) || stored == Some(partner) {
        return Ok(());
    }
    if let Some(other) = own.first().copied().or(stored) {
        return refuse(format!("is the reverse mirror of '{other}'"));
    }
    let is_prepared = image.mirrors.get(mirror).is_some_and(|known| known.mode.inherits)
        || (mirror != partner && presumed_partner(image, mirror) == Some(partner));
    if !is_prepared && living(image, mirror).next().is_some() {
        return refuse("copies other topics, which change sides on their own".to_owned());
    }
    Ok(())
}

/// A topic that no mirror of the source has goes with this pair, unless a mirror of another pair has it here.
fn topics_of_pair(
    operation: &MirrorOperation,
    partner: &str,
    image: &MetadataImage,
    source: &SourceMirrors,
) -> Vec<OperationTopic> {
    let mirror_here =
        |topic: &OperationTopic| Some(&*image.topic(topic.name.as_str())?.mirror.as_ref()?.mirror);
    let shared = operation.topics.iter().filter(|topic| source.mirror_of(&topic.name) == Some(partner));
    let of_pair = BTreeSet::from_iter(shared.filter_map(mirror_here).chain([&*operation.mirror]));
    let belongs = |topic: &&OperationTopic| match source.mirror_of(&topic.name) {
        Some(mirror) => mirror == partner,
        None => mirror_here(topic).is_none_or(|mirror| of_pair.contains(mirror)),
    };
    operation.topics.iter().filter(belongs).cloned().collect()
}

/// A mirror that has no role yet is bound to no pair, and can lift each fence that its source has set.
pub fn is_fence_of_other_pair(image: &MetadataImage, mirror: &str, fence: &Fence) -> bool {
    role_of(image, mirror).is_some_and(|own| {
        match image.roles.of_remote(&fence.peer_cluster_id, &fence.mirror) {
            Some(fenced) => fenced.key() != own.key() && !fenced.has_local(mirror),
            None => {
                !own.has_name(&fence.mirror)
                    && partner_of(image, mirror).is_some_and(|name| *name != *fence.mirror)
            }
        }
    })
}
