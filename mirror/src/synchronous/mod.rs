//! PURE: how a copy gets its source to wait for it, and what both clusters may say about that (ADR 74).

pub mod arming;
pub mod claim;
pub mod journal;
pub mod report;
pub mod settling;
pub mod status;
pub mod step;
#[cfg(test)]
mod tests;
pub mod witness;

use std::collections::BTreeMap;

use common::ids::{Association, TopicId};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;

/// Those topics of a request that this cluster still copies.
pub fn copies<'a>(
    image: &'a MetadataImage,
    topics: &'a BTreeMap<TopicId, Association>,
) -> impl Iterator<Item = &'a TopicImage> + 'a {
    topics.iter().filter_map(move |(id, association)| {
        let topic: &TopicImage = image.topic_by_id(*id)?;
        let of = topic.mirror.as_ref()?;
        (of.association == *association && !of.removed && of.source_gone.is_none()).then_some(topic)
    })
}
