//! PURE: keeps a topic's chain of writers true, so that a failback runs in the right direction (ADR 60). A copy adopts
//! its source's chain, a forced unfence extends the chain, and a restored quorum forgets it.

use std::collections::{BTreeMap, HashSet};

use common::ids::{Association, TopicId};
use common::metadata::fences::FenceStage;
use common::metadata::record::CutKind;
use common::metadata::writer_epochs::WriterChain;
use common::metadata::{MetadataImage, MetadataRecord};

/// What a broker has read at the source of each association.
pub type SourceChains = BTreeMap<(TopicId, Association), WriterChain>;

/// A topic takes its source's chain in the `batch` with its last PREPARING cut, and follows that chain from then on.
pub fn adopted(image: &MetadataImage, batch: &[MetadataRecord], chains: SourceChains) -> Vec<MetadataRecord> {
    if chains.is_empty() {
        return Vec::new();
    }
    let cut_now = batch.iter().filter_map(|record| match record {
        MetadataRecord::Cut { topic_id, partition, kind: CutKind::Preparing, .. } => {
            Some((*topic_id, *partition))
        }
        _ => None,
    });
    let cut_now: HashSet<(TopicId, i32)> = cut_now.collect();
    let records = chains.into_iter().filter_map(|((topic_id, association), chain)| {
        let topic = image.topic_by_id(topic_id)?;
        let is_copy = topic.mirror.as_ref().is_some_and(|of| of.association == association && !of.removed)
            && (0..).zip(&topic.partitions).all(|(index, partition)| {
                partition.mirror.preparing_cut.is_some() || cut_now.contains(&(topic_id, index))
            });
        // A take-over with this ticket must not pass for the successor of a forced unfence that came after the ticket.
        let has_ticket = image.fence_stage(topic_id) == Some(FenceStage::Expected);
        let is_news = !chain.is_empty() && chain != image.writer_chain(topic);
        (is_copy && !has_ticket && is_news).then_some(MetadataRecord::WriterChain { topic_id, chain })
    });
    records.collect()
}

/// A permanent fence is lifted although the copy may have taken over.
pub fn reopened(image: &MetadataImage, topics: &[TopicId]) -> Vec<MetadataRecord> {
    let topics = topics.iter().filter_map(|id| image.topic_by_id(*id));
    let records = topics.map(|topic| MetadataRecord::WriterChain {
        topic_id: topic.id,
        chain: image.continued_here(image.writer_chain(topic), image.offset.next()),
    });
    records.collect()
}

/// The part of the log that a restore or a recovery gave up may have had a change of sides.
pub fn forgotten(image: &MetadataImage) -> MetadataRecord {
    MetadataRecord::ForgetWriterChains { since: image.offset.next() }
}
