//! PURE: how a copy gets its source to wait for it, and what both clusters may say about that (ADR 74).
//!
//! An asynchronous mirror loses its lag in a failover. To lose nothing, the source must acknowledge a record only when
//! the copy has it, and the copy must know that even when the source is lost. So the copy stores a *request*, which the
//! source accepts as a *hold* on its high watermarks. When the copy has caught up under that hold, it stores a *proof*
//! of being in sync. A hold is *lifted* while the source continues alone.
//!
//! - `step` decides what the mirror's coordinator does next, and `report` carries the result to the controller.
//! - `journal` keeps the source's commits until their markers arrive. `settling` applies them in a failover.
//! - `claim` says whether a failover has lost nothing. `status` and `arming` join the nodes' answers for the status.
//! - `witness` lets the clusters lift a hold or fail over without an operator.
//!
//! Invariant: the source waits before the copy stores a proof, and the copy drops its proof before it releases the
//! source. Only a lift goes around that order.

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
