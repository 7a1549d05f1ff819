//! At the copy: stores whether each open transaction of the synchronous topics commits or aborts, or that the operator
//! skips this step. A failover makes these topics writable only after that (ADR 75).

use std::collections::HashSet;
use std::sync::Arc;

use common::metadata::image::TopicImage;
use common::metadata::settlements::SettledTopic;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::synchronous::settling::{Settlement, to_settle};
use protocol::ErrorCode;
use protocol::mirror::commits::SettledTransactions;

use crate::control::result::{ControlError, refuse};

/// The first settlement of an association stands. So a late or repeated proposal changes nothing.
pub fn settle(image: &MetadataImage, mirror: &str, settlement: &Settlement) -> Vec<MetadataRecord> {
    records(image, mirror, settlement, TopicImage::is_failover_accepted)
}

/// For the batch of a failover of these topics. An earlier failover may wait for them already.
pub fn skip_settling<'a>(
    image: &MetadataImage,
    mirror: &str,
    topics: impl Iterator<Item = &'a str>,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let named: HashSet<&str> = topics.collect();
    let (taken, left): (Vec<_>, Vec<_>) =
        to_settle(image, mirror).into_iter().partition(|topic| named.contains(&*topic.name));
    if !taken.is_empty() && left.iter().any(|topic| topic.is_failover_accepted()) {
        let why = format!("the synchronous topics of mirror '{mirror}' are settled together. Use --all");
        return refuse(ErrorCode::InvalidRequest, why);
    }
    Ok(records(image, mirror, &Settlement::skipped(&taken), |_| true))
}

fn records(
    image: &MetadataImage,
    mirror: &str,
    settlement: &Settlement,
    is_failed_over: impl Fn(&TopicImage) -> bool,
) -> Vec<MetadataRecord> {
    let Some(mirror) = image.mirrors.get(mirror).map(|known| &known.name) else { return Vec::new() };
    let (mut records, mut transactions) = (Vec::new(), settlement.transactions.clone());
    for topic in to_settle(image, mirror).into_iter().filter(|topic| is_failed_over(topic)) {
        let association = topic.mirror.as_ref().map(|of| of.association);
        let proposed = settlement.topics.get(&topic.id).filter(|it| Some(it.association) == association);
        let settled = match (proposed, image.decided(topic)) {
            (Some(proposed), None) => proposed.clone(),
            // Groups may have the offsets of the first step's commits.
            (Some(proposed), Some(first)) if !proposed.awaits_offsets => {
                if let Some(kept) = image.settlements.transactions.get(mirror) {
                    let groups_in_use = transactions.groups_in_use;
                    transactions = SettledTransactions { groups_in_use, ..SettledTransactions::clone(kept) };
                }
                SettledTopic { commits: first.commits.clone(), ..proposed.clone() }
            }
            _ => continue,
        };
        records.push(MetadataRecord::SettledTopic { topic_id: topic.id, settled: Arc::new(settled) });
    }
    if !records.is_empty() {
        let transactions = Some(Arc::new(transactions));
        records.push(MetadataRecord::SettledTransactions { mirror: mirror.clone(), transactions });
    }
    records
}
