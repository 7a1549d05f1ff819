//! A request gives a name once, and a handler may hash, compare or copy that name for each item below the name. So a
//! long name with many items costs their product. This file bounds that product for all handlers.

use protocol::{DecodeError, Request};

use crate::names::MAX_TOPIC_NAME_LENGTH;

/// A name that a topic can have costs nothing. A longer name with few items still gets Kafka's answer.
const MOST_BYTES: usize = 2 << 20;

pub(super) fn check(request: &Request) -> Result<(), DecodeError> {
    if repeated_bytes(request) <= MOST_BYTES {
        return Ok(());
    }
    Err(DecodeError::Malformed(format!(
        "names of more than {MAX_TOPIC_NAME_LENGTH} bytes have too many items"
    )))
}

fn cost(name: &str, items: usize) -> usize {
    name.len().saturating_sub(MAX_TOPIC_NAME_LENGTH).saturating_mul(items)
}

fn total(costs: impl IntoIterator<Item = usize>) -> usize {
    costs.into_iter().fold(0, usize::saturating_add)
}

/// Each entry of a list has a name and items. With `under`, all these items also belong to that name.
macro_rules! costs {
    ($entries:expr, $name:ident, $items:ident) => {
        costs!($entries, $name, $items, under "")
    };
    ($entries:expr, $name:ident, $items:ident, under $outer:expr) => {
        total($entries.flat_map(|entry| [cost(&entry.$name, entry.$items.len()), cost($outer, entry.$items.len())]))
    };
}

/// Produce looks at a name once, and Fetch refuses each long name.
fn repeated_bytes(request: &Request) -> usize {
    use Request as R;
    match request {
        R::ListOffsets(it) => costs!(it.topics.iter(), name, partitions),
        R::OffsetForLeaderEpoch(it) => costs!(it.topics.iter(), topic, partitions),
        R::DeleteRecords(it) => costs!(it.topics.iter(), name, partitions),
        R::DescribeProducers(it) => costs!(it.topics.iter(), name, partition_indexes),
        R::OffsetCommit(it) => costs!(it.topics.iter(), name, partitions),
        R::TxnOffsetCommit(it) => costs!(it.topics.iter(), name, partitions),
        R::OffsetDelete(it) => costs!(it.topics.iter(), name, partitions, under & it.group_id),
        R::OffsetFetch(it) => {
            let of_groups = it.groups.iter().flat_map(|group| group.topics.iter().flatten());
            total([
                costs!(it.topics.iter().flatten(), name, partition_indexes),
                costs!(of_groups, name, partition_indexes),
            ])
        }
        R::AddPartitionsToTxn(it) => {
            let of_brokers = it.transactions.iter().flat_map(|transaction| &transaction.topics);
            costs!(it.v3_and_below_topics.iter().chain(of_brokers), name, partitions)
        }
        R::WriteTxnMarkers(it) => {
            costs!(it.markers.iter().flat_map(|marker| &marker.topics), name, partition_indexes)
        }
        R::AlterShareGroupOffsets(it) => {
            costs!(it.topics.iter(), topic_name, partitions, under & it.group_id)
        }
        R::DescribeShareGroupOffsets(it) => total(it.groups.iter().map(|group| {
            costs!(group.topics.iter().flatten(), topic_name, partitions, under & group.group_id)
        })),
        R::DeleteShareGroupOffsets(it) => cost(&it.group_id, it.topics.len()),
        R::ShareFetch(it) => {
            let asked = it.topics.iter().map(|topic| topic.partitions.len());
            let forgotten = it.forgotten_topics_data.iter().map(|topic| topic.partitions.len());
            cost(it.group_id.as_deref().unwrap_or_default(), total(asked.chain(forgotten)))
        }
        R::ShareAcknowledge(it) => {
            let asked = it.topics.iter().map(|topic| topic.partitions.len());
            cost(it.group_id.as_deref().unwrap_or_default(), total(asked))
        }
        R::AlterConfigs(it) => costs!(it.resources.iter(), resource_name, configs),
        R::IncrementalAlterConfigs(it) => costs!(it.resources.iter(), resource_name, configs),
        R::AlterReplicaLogDirs(it) => total(
            it.dirs
                .iter()
                .map(|directory| costs!(directory.topics.iter(), name, partitions, under & directory.path)),
        ),
        R::ElectLeaders(it) => costs!(it.topic_partitions.iter().flatten(), topic, partitions),
        R::AlterPartitionReassignments(it) => costs!(it.topics.iter(), name, partitions),
        R::ListPartitionReassignments(it) => costs!(it.topics.iter().flatten(), name, partition_indexes),
        R::VerifyMirror(it) => costs!(it.topics.iter(), name, partitions),
        R::LastMirroredOffsets(it) => costs!(it.topics.iter(), name, partitions),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use protocol::StrBytes;
    use protocol::messages::list_offsets_request::ListOffsetsTopic;
    use protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
    use protocol::messages::*;

    use super::{Request, check};

    #[test]
    fn threat_a_long_name_has_many_items() {
        // The bytes of the name, the entries with that name, and the partitions of each entry.
        for (bytes, topics, partitions, passes) in [
            (249, 1, 200_000, true),
            (32_767, 1, 60, true),
            (32_767, 2, 60, false),
            (500_000, 1, 2_000, false),
        ] {
            let name = StrBytes::from_string("x".repeat(bytes));
            let listed = ListOffsetsTopic::default()
                .with_name(TopicName(name.clone()))
                .with_partitions(vec![Default::default(); partitions]);
            let deleted =
                OffsetDeleteRequestTopic::default().with_partitions(vec![Default::default(); partitions]);
            let requests: [Request; 2] = [
                ListOffsetsRequest::default().with_topics(vec![listed; topics]).into(),
                OffsetDeleteRequest::default()
                    .with_group_id(GroupId(name))
                    .with_topics(vec![deleted; topics])
                    .into(),
            ];
            for request in requests {
                assert_eq!(check(&request).is_ok(), passes, "{:?}: {bytes}, {topics}", request.key());
            }
        }
    }
}
