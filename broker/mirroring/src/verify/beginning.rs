//! Asks the source what comparisons need before they begin. Small logs form *groups* that share these requests and
//! their first Fetch, so the requests follow the bytes, and not the partitions.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::*;
use common::process::concurrent::join_all;

use super::run::{CHUNK_BYTES, OwnConnection};
use crate::deps::{LocalPartition, LocalStatus};
use crate::source::SourceClient;
use crate::source::lineage::{self, At};
use crate::source::metadata::by_leader;
use crate::source::policy::{self, CleaningPolicy};
use crate::source::reader::{Reach, Wanted, read_ahead};
use crate::state::{SourceBounds, SourceFailure};

/// The offsets of a group age while its logs are compared one after the other.
const LARGEST_GROUP: usize = 500;

pub struct Log {
    pub id: TopicIdPartition,
    pub topic: Arc<str>,
    pub local: Arc<dyn LocalPartition>,
    pub size_bytes: usize,
    /// Goes on where an earlier comparison ended.
    pub from: Option<Offset>,
}

pub struct Beginning {
    pub policy: CleaningPolicy,
    pub(super) log: Log,
    pub(super) address: String,
    pub(super) own_start: Offset,
    pub(super) bounds: SourceBounds,
    pub(super) here: LocalStatus,
    pub(super) reach: Reach,
    pub(super) first: Wanted,
    /// The answer to `first`, if it has come with those of other logs.
    pub(super) records: Option<Bytes>,
}

pub type Beginnings = HashMap<TopicIdPartition, Result<Beginning, SourceFailure>>;

/// PURE: a group takes no more memory than one chunk of a large log, which is a group by itself.
pub fn groups(sizes_bytes: impl Iterator<Item = usize>) -> Vec<Range<usize>> {
    let (mut groups, mut bytes) = (Vec::<Range<usize>>::new(), 0_usize);
    for (index, size_bytes) in sizes_bytes.enumerate() {
        bytes = bytes.saturating_add(size_bytes);
        match groups.last_mut().filter(|group| bytes <= CHUNK_BYTES && group.len() < LARGEST_GROUP) {
            Some(group) => group.end += 1,
            None => {
                groups.push(index..index + 1);
                bytes = size_bytes;
            }
        }
    }
    groups
}

pub async fn begin(client: &SourceClient, logs: Vec<Log>) -> Beginnings {
    let topics = Vec::from_iter(BTreeSet::from_iter(logs.iter().map(|log| log.topic.clone())));
    let policies = policy::of_source(client, &topics).await;
    let (metadata, mut found, mut led) =
        (client.metadata(Some(&topics)).await, Beginnings::new(), Vec::new());
    for log in logs {
        match metadata.as_ref().map_err(Clone::clone).and_then(|told| told.leader_of(&log.topic, log.id)) {
            Ok(leader) => {
                let at = At { topic: log.topic.clone(), partition: log.id.partition, epoch: leader.epoch };
                led.push((leader, (log, at)));
            }
            Err(why) => drop(found.insert(log.id, Err(why))),
        }
    }
    let asked = by_leader(led).into_iter().map(|(address, logs)| at_leader(client, address, logs, &policies));
    let asked = Vec::from_iter(asked);
    found.extend(join_all(asked).await.into_iter().flatten());
    found
}

async fn at_leader(
    client: &SourceClient,
    address: String,
    logs: Vec<(Log, At)>,
    policies: &HashMap<String, CleaningPolicy>,
) -> Beginnings {
    // Read before the source's log start, because the copy follows that start at any moment.
    let (own_starts, places): (Vec<_>, Vec<_>) =
        logs.iter().map(|(log, at)| (log.local.status().log_start_offset, at.clone())).unzip();
    let bounds = lineage::bounds(client, &address, &places).await;
    let (mut found, mut wanted) = (Beginnings::new(), Vec::new());
    for (((log, at), own_start), bounds) in logs.into_iter().zip(own_starts).zip(bounds) {
        let (id, here, address) = (log.id, log.local.status(), address.clone());
        let policy = policies.get(&*log.topic).copied().unwrap_or_default();
        let reach = match client.reach_of_copy(&log.topic) {
            // A copy that was synchronous can still hold a transaction that is open at the source.
            Reach::HighWatermark if log.local.unended_transactions().is_empty() => Reach::LastStable,
            further => further,
        };
        let beginning = bounds.map(|bounds| {
            let from = here.log_start_offset.max(bounds.log_start).max(log.from.unwrap_or(Offset::ZERO));
            let first = Wanted { at, topic_id: id.topic_id, from, max_bytes: log.size_bytes };
            wanted.extend((from < here.high_watermark.min(bounds.log_end)).then(|| (reach, first.clone())));
            Beginning { policy, log, address, own_start, bounds, here, reach, first, records: None }
        });
        found.insert(id, beginning);
    }
    let mut ahead = read_ahead(wanted, |topic_id| OwnConnection::new(client, &address, topic_id)).await;
    for beginning in found.values_mut().flatten() {
        beginning.records = ahead.remove(&beginning.log.id).map(|(_, records)| records);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_logs_form_groups_and_a_large_log_stays_alone() {
        let sizes = [1, 1, usize::MAX, 0, CHUNK_BYTES, 1].into_iter().chain([1; LARGEST_GROUP]);
        assert_eq!(groups(sizes), [0..2, 2..3, 3..5, 5..505, 505..506]);
    }
}
