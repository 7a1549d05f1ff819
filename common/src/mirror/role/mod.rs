//! PURE: which site is production for a mirror and its reverse mirror (ADR 89).
//!
//! | who | decides with | what |
//! | --- | --- | --- |
//! | the controller, for each batch | [`change::follow`] | which event gives which role and generation |
//! | the mirror's coordinator | [`asking::request`], [`asking::heard`] | what it asks its source, and what it keeps |
//! | its controller | [`asking::store`] | the records of an answer |
//! | the controller of the source | [`exchange::judge`] | a notice, its withdrawal, a confirmation, an overruling |
//! | each broker | [`listener::state`], [`listener::records`] | whether a listener is open, and what is due for it |

pub mod asking;
pub mod change;
pub mod exchange;
pub mod findings;
pub mod inference;
pub mod listener;

use protocol::StrBytes;

use crate::metadata::MetadataImage;
use crate::metadata::image::TopicImage;
use crate::metadata::roles::{HeardRole, ROLES_LEVEL, Role, SiteRole};

/// Another cluster chooses a generation, and it must stay exact in a JSON number.
pub const HIGHEST_GENERATION: i64 = 1 << 52;
/// So many topics lead to a role whose names the other site does not know.
pub const MOST_SAMPLES: usize = 100;

pub fn keeps_roles(image: &MetadataImage) -> bool {
    image.metadata_level() >= ROLES_LEVEL
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn own_id(image: &MetadataImage) -> &str {
    image.cluster_id.as_deref().unwrap_or_default()
}

/// No change of sides takes a topic that the source has deleted.
fn living<'a>(image: &'a MetadataImage, mirror: &'a str) -> impl Iterator<Item = &'a TopicImage> {
    image.topics.by_id.values().map(|topic| &**topic).filter(move |topic| {
        topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror && of.source_gone.is_none())
    })
}

fn is_taken_over(image: &MetadataImage, topic: &TopicImage) -> bool {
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
fn source_of<'a>(image: &'a MetadataImage, mirror: &str) -> &'a str {
    let stored = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    stored.or_else(|| Some(heard_by(image, mirror)?.answer.cluster_id.as_str())).unwrap_or_default()
}

/// The name of the first mirror, if the source says that this mirror is its reverse.
fn name_at_source<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    let answer = &heard_by(image, mirror)?.answer;
    let is_paired = !answer.peer_cluster_id.is_empty() && *answer.peer_cluster_id == *own_id(image);
    is_paired.then_some(answer.mirror_name.as_str())
}

/// The record that a mirror of this cluster belongs to.
pub fn role_of<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a SiteRole> {
    image.roles.named(mirror).or_else(|| image.roles.named(name_at_source(image, mirror)?))
}

/// Of this site's record, and of all that the mirror's source has shown (rules.md#generations).
pub fn highest_generation(image: &MetadataImage, role: &SiteRole) -> i64 {
    let names = [Some(&role.name), role.reverse.as_ref()].into_iter().flatten();
    let heard = names.filter_map(|name| image.roles.heard.get(name));
    heard.map(|heard| heard.highest_generation).fold(role.generation, i64::max)
}

fn next_generation(image: &MetadataImage, role: &SiteRole) -> i64 {
    highest_generation(image, role).saturating_add(1).min(HIGHEST_GENERATION)
}

/// The mirrors of this cluster that belong to a record.
fn mirrors_of<'a>(image: &'a MetadataImage, role: &'a SiteRole) -> impl Iterator<Item = &'a str> {
    let names = [Some(&*role.name), role.reverse.as_deref()].into_iter().flatten();
    names.filter(move |name| image.mirrors.contains_key(*name))
}
