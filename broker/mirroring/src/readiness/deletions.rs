//! Names the deletions at the source that this copy has not followed, with the command that repeats them (ADR 76).

use common::ids::*;
use common::metadata::deletions::WaitingDeletion;
use common::metadata::image::TopicImage;
use kagami_mirror::reason::kafka_tools::delete_records_here;
use kagami_mirror::reason::{Reason, ReasonCode};

use crate::Mirroring;

/// The command has all partitions.
const NAMED_PARTITIONS: usize = 5;

impl Mirroring {
    /// One reason for the partitions of the topic that this broker leads.
    pub(super) fn waiting_deletions(&self, topic: &TopicImage) -> Option<Reason> {
        let copies = (0..).take(topic.partitions.len()).filter(|_| !topic.is_failover_accepted());
        let waiting = Vec::from_iter(copies.filter_map(|index| {
            let replica = self.replicas.partition(TopicIdPartition::new(topic.id, index))?;
            replica.waiting_deletion().map(|(log_start, deletion)| (index, log_start, deletion))
        }));
        let is_requested = waiting.iter().map(|(.., deletion)| deletion.is_requested).max()?;
        let mut places = Vec::from_iter(waiting.iter().take(NAMED_PARTITIONS).map(place));
        places.extend(
            (waiting.len() > NAMED_PARTITIONS).then(|| format!("{} partitions in all", waiting.len())),
        );
        let places = places.join(", ");
        let reason = match is_requested {
            true => Reason::new(ReasonCode::DeletedRecordsKept, places),
            false => Reason::new(
                ReasonCode::OlderRecordsKept,
                format!(
                    "{places}. The source does not record whether they have \
                     expired or a client has deleted them. Run the command only if they must be deleted here too"
                ),
            ),
        };
        let below =
            Vec::from_iter(waiting.iter().map(|(index, _, deletion)| (*index, deletion.offsets.end.0)));
        Some(reason.of_topic(topic.name.clone()).mended_by(delete_records_here(&topic.name, &below)))
    }
}

fn place((index, log_start, deletion): &(i32, Offset, WaitingDeletion)) -> String {
    let (from, last) = (deletion.offsets.from, deletion.offsets.end.plus(-1));
    let older = match *log_start < from {
        true => format!(
            " (deleting them in this cluster also deletes {log_start} to {}, which only this cluster has)",
            from.plus(-1)
        ),
        false => String::new(),
    };
    format!("offsets {from} to {last} of partition {index}{older}")
}
