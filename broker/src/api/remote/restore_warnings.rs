//! PURE: warns of restored partitions that may lack records, because their uploads came too late for the restore point.

use common::ids::{TopicId, TopicIdPartition};
use common::metadata::tier::RestoredPartition;
use common::words::{rfc3339, some_of};

use broker_tier::moment::Moment;

/// `topic` is the id in the point.
pub(super) fn of_late_partitions(
    moment: &Moment,
    topic: TopicId,
    partitions: &[RestoredPartition],
) -> Option<String> {
    let late = (0..).zip(partitions).filter_map(|(index, partition)| {
        Some(match moment.late.get(&TopicIdPartition::new(topic, index))? {
            _ if partition.saved().is_none() => format!("{index} (comes back empty)"),
            Some(at_ms) => format!("{index} (complete up to {})", rfc3339(*at_ms)),
            None => index.to_string(),
        })
    });
    let late = some_of(late);
    (!late.is_empty()).then(|| {
        format!("these partitions were late for the point, and may lack records from before its time: {late}")
    })
}
