//! At the copy: the settlement that lets a failover release synchronous topics (ADR 75).

use std::sync::Arc;

use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror::synchronous::settling::Settlement;

/// The first settlement of an association stands. So a late or repeated proposal changes nothing.
pub fn settle(image: &MetadataImage, mirror: &str, settlement: &Settlement) -> Vec<MetadataRecord> {
    let Some(mirror) = image.mirrors.get(mirror).map(|known| &known.name) else { return Vec::new() };
    let mut records = Vec::new();
    for (topic_id, settled) in &settlement.topics {
        let waiting = image.topic_by_id(*topic_id).filter(|topic| image.awaits_settling(topic));
        let of = waiting.and_then(|topic| topic.mirror.as_ref());
        if of.is_some_and(|of| of.mirror == *mirror && of.association == settled.association) {
            records.push(MetadataRecord::SettledTopic { topic_id: *topic_id, settled: Arc::new(settled.clone()) });
        }
    }
    if !records.is_empty() {
        let transactions = Some(Arc::new(settlement.transactions.clone()));
        records.push(MetadataRecord::SettledTransactions { mirror: mirror.clone(), transactions });
    }
    records
}
