//! PURE: which site is production for a mirror and its reverse mirror (ADR 89).
//!
//! A source that returns after a failover still believes that it is production, and would attract clients. So each site
//! stores a *role* for each *pair* of a mirror and its reverse mirror: `production`, `standby` or `superseded`. A
//! *generation* orders the roles of both sites without a clock. A site that has taken over sends a *notice* to its old
//! source, which is superseded if the notice has the higher generation. An undo *withdraws* the notice, and an operator
//! can *overrule* it. A *bootstrap listener* is a port for clients that is open only at production.
//!
//! - `change` derives the role from each batch of the controller. `inference` stands in while no role is stored.
//! - `asking` is what a mirror's coordinator sends to its source about once a second, and keeps of the answer.
//! - At that source, `lookup` finds the pair, and `exchange` judges the request. `naming` finds a pair by a name.
//! - `listener` opens and closes the bootstrap listeners, and `findings` reports roles to the readiness check.
//!
//! Invariant: a role changes in the same commit as the topics that cause the change. An answer never changes the role
//! of the site that has asked, and no role can refuse or delay a failover.

pub mod asking;
pub mod change;
pub mod exchange;
pub mod findings;
pub mod inference;
pub mod listener;
pub mod lookup;
pub mod naming;

use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::roles::{HeardRole, Role, SiteRole};
use protocol::StrBytes;

/// Another cluster chooses a generation, and it must stay exact in a JSON number.
pub const HIGHEST_GENERATION: i64 = 1 << 52;
/// How many topics a request names, so that the other site finds the pair even if it does not know the mirror's name.
pub const MOST_SAMPLES: usize = 100;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn own_id(image: &MetadataImage) -> &str {
    image.cluster_id.as_deref().unwrap_or_default()
}

/// No change of sides takes a topic that the source has deleted.
pub fn living<'a>(image: &'a MetadataImage, mirror: &'a str) -> impl Iterator<Item = &'a TopicImage> {
    image.topics.by_id.values().map(|topic| &**topic).filter(move |topic| {
        topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror && of.source_gone.is_none())
    })
}

pub fn is_taken_over(image: &MetadataImage, topic: &TopicImage) -> bool {
    topic.is_failover_accepted() && image.drilled_by(topic).is_none()
}

/// The topics of a drill count as copies.
pub fn copies<'a>(image: &'a MetadataImage, mirror: &'a str) -> impl Iterator<Item = &'a TopicImage> {
    living(image, mirror).filter(move |topic| !is_taken_over(image, topic))
}

pub fn taken_over<'a>(image: &'a MetadataImage, mirror: &'a str) -> impl Iterator<Item = &'a TopicImage> {
    living(image, mirror).filter(move |topic| is_taken_over(image, topic))
}

/// The role of a site without a record: a source is production, and a copy is standby.
pub fn unstored(image: &MetadataImage, mirror: &str) -> Role {
    let is_copy = image.mirrors.contains_key(mirror) && copies(image, mirror).next().is_some();
    if is_copy { Role::Standby } else { Role::Production }
}

/// What the mirror's present source has last answered.
pub fn heard_by<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a HeardRole> {
    let source = image.mirrors.get(mirror)?.source_cluster_id.as_deref();
    let heard = image.roles.heard.get(mirror)?;
    source.is_none_or(|id| *id == *heard.answer.cluster_id).then_some(&**heard)
}

/// The cluster from which the mirror copies. Empty: not known.
pub fn source_of<'a>(image: &'a MetadataImage, mirror: &str) -> &'a str {
    let stored = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    stored.or_else(|| Some(heard_by(image, mirror)?.answer.cluster_id.as_str())).unwrap_or_default()
}

/// The name of the first mirror, if the source says that this mirror is its reverse.
fn name_at_source<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    let answer = &heard_by(image, mirror)?.answer;
    let is_paired = !answer.peer_cluster_id.is_empty() && *answer.peer_cluster_id == *own_id(image);
    is_paired.then_some(answer.mirror_name.as_str())
}

/// The source's mirror of the same pair.
pub fn partner_of<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    let answered = heard_by(image, mirror).and_then(|heard| heard.answer.partner.as_deref());
    answered.filter(|name| !name.is_empty()).or_else(|| {
        let role =
            image.roles.of_local(mirror).filter(|role| *role.peer_cluster_id == *source_of(image, mirror))?;
        role.pair.as_ref()?.remote.as_deref()
    })
}

/// If the stored answer cannot name the partner, the name of the pair stands for it.
pub fn presumed_partner<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    let is_untold = heard_by(image, mirror).is_some_and(|heard| heard.answer.partner.is_none());
    partner_of(image, mirror).or_else(|| name_at_source(image, mirror).filter(|_| is_untold))
}

/// The record that a mirror of this cluster belongs to. A reverse mirror joins it with the first change of sides, and
/// until then its partner leads to the record.
pub fn role_of<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a SiteRole> {
    let of_partner = || image.roles.of_remote(source_of(image, mirror), presumed_partner(image, mirror)?);
    image.roles.of_local(mirror).or_else(of_partner)
}

/// The mirror that has last copied the topic, and that mirror's source. A release outlives its mirror.
pub fn last_mirror<'a>(image: &'a MetadataImage, topic: &'a TopicImage) -> Option<(&'a str, &'a str)> {
    let mirror = &*topic.mirror.as_ref()?.mirror;
    let release = topic.partitions.front().and_then(|first| first.mirror.release.as_ref());
    match source_of(image, mirror) {
        "" => Some((mirror, release?.source_cluster_id.as_str())),
        source => Some((mirror, source)),
    }
}

/// The highest generation in this site's record, and in all that the mirror's source has shown (rules.md#generations).
pub fn highest_generation(image: &MetadataImage, role: &SiteRole) -> i64 {
    let heard = role.local_names().filter_map(|name| image.roles.heard.get(name));
    heard.map(|heard| heard.highest_generation).fold(role.generation, i64::max)
}

fn next_generation(image: &MetadataImage, role: &SiteRole) -> i64 {
    highest_generation(image, role).saturating_add(1).min(HIGHEST_GENERATION)
}

/// The mirrors of this cluster that belong to a record.
fn mirrors_of<'a>(image: &'a MetadataImage, role: &'a SiteRole) -> impl Iterator<Item = &'a str> {
    role.local_names().filter(move |name| image.mirrors.contains_key(*name))
}
