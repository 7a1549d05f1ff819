//! Without topic ids, only the records tell a topic from a later topic of the same name (ADR 65). A deleted topic never
//! comes back. So if the source still has a batch of the copy now, all its earlier answers were of the copied topic.

use std::sync::Arc;
use std::time::Duration;

use broker_log::BatchMark;
use common::ids::*;

use super::client::{SourceClient, unexpected};
use super::comparing::Compared;
use super::lineage::{self, At};
use super::metadata::by_leader;
use super::reader::{Absence, Reach, Read, Reader, Wanted};
use crate::deps::LocalPartition;
use crate::state::{FailureKind, FailureReason, SourceBounds, SourceFailure};

/// For a batch whose size is not known.
pub const USUAL_BATCH_BYTES: usize = 64 << 10;

/// The question for the batch that holds an offset at the source.
pub struct Lookup {
    pub at: At,
    pub offset: Offset,
    /// The source sends a batch only if it fits, and fills the rest with later batches.
    pub bytes: usize,
}

/// The batch that holds the offset, or else the next batch. `None`: the source's log has neither.
pub type Found = Result<Option<BatchMark>, SourceFailure>;

/// One result for each question, in order.
pub async fn look_up(client: &SourceClient, address: &str, asked: &[Lookup]) -> Vec<Found> {
    let wanted = Vec::from_iter(asked.iter().map(|one| Wanted {
        at: one.at.clone(),
        topic_id: TopicId::ZERO,
        from: one.offset,
        max_bytes: one.bytes,
    }));
    let mut found: Vec<Option<Found>> = vec![None; asked.len()];
    let take = |index: usize, read| {
        found[index] = Some(first_batch(read, asked[index].offset));
        Ok(())
    };
    let mut reader = Reader::at(client, address, Reach::HighWatermark).waiting_at_end(Duration::ZERO);
    let failure = reader.read_each(&wanted, take).await.err().unwrap_or_else(|| unexpected("Fetch"));
    found.into_iter().map(|one| one.unwrap_or_else(|| Err(failure.clone()))).collect()
}

fn first_batch(read: Read, offset: Offset) -> Found {
    match read {
        Read::Absent(Absence::OutOfRange) => Ok(None),
        // The log may be longer: a leader that has just started shows its last records only later.
        Read::Absent(Absence::AtEnd(_)) => {
            Err(not_known(&format!("the source shows no record at offset {offset} yet")))
        }
        other => {
            let records = other.unless_denied()?.records(offset).map_err(SourceFailure::CouldNotAsk)?.records;
            // No copy holds a batch that cannot be read.
            Ok(BatchMark::of(&records.unwrap_or_default()).ok().and_then(|marks| marks.first().copied()))
        }
    }
}

/// For a log whose last batch the source has not shown. Retention may have taken exactly what was copied, or a cleaner
/// may have taken that batch and left an earlier one.
pub async fn search(
    client: &SourceClient,
    address: &str,
    at: &At,
    local: &dyn LocalPartition,
) -> Result<(), SourceFailure> {
    let local_end = local.log_range().log_end;
    let there = lineage::bounds(client, address, std::slice::from_ref(at)).await.pop();
    let there = there.ok_or_else(|| unexpected("ListOffsets"))??;
    require_overlap(there, local_end)?;
    if there.log_start == local_end {
        return Ok(());
    }
    if there.log_end < local_end {
        return Err(broken(&format!("its log ends at {}, the log here at {local_end}", there.log_end)));
    }
    let compared = Compared { client, address, at, topic_id: TopicId::ZERO, local, ahead: None };
    match compared.search(there, local_end).await?.agreement {
        found if found.end < local_end => {
            Err(broken(&format!("it has other batches from offset {} on", found.end)))
        }
        found if !found.shared => Err(broken("it has none of the batches that are here")),
        _ => Ok(()),
    }
}

/// With ids, the copy would drop its records and go on at the source's log start.
pub fn require_overlap(there: SourceBounds, local_end: Offset) -> Result<(), SourceFailure> {
    if there.log_start <= local_end {
        return Ok(());
    }
    Err(broken(&format!("its log begins at {}, and the log here ends at {local_end}", there.log_start)))
}

/// One partition proves its whole topic. A copy without any record has nothing that a new topic could spoil.
pub async fn of_topic(client: &SourceClient, topic: &Arc<str>, id: TopicId) -> Result<(), SourceFailure> {
    let Some(copies) = client.copies() else { return Ok(()) };
    let here = copies.last_batches(id).await;
    let mut failure = here.untold.map(|why| not_known(&why));
    if here.by_partition.is_empty() {
        return failure.map_or(Ok(()), Err);
    }
    let metadata = client.metadata(Some(std::slice::from_ref(topic))).await?;
    let mut led = Vec::new();
    for (partition, mark) in here.by_partition {
        if let Ok(leader) = metadata.leader_of(topic, TopicIdPartition::new(id, partition)) {
            let at = At { topic: topic.clone(), partition, epoch: leader.epoch };
            led.push((leader, (Lookup { at, offset: mark.last_offset, bytes: USUAL_BATCH_BYTES }, mark)));
        }
    }
    for (address, led) in by_leader(led) {
        let (asked, marks): (Vec<Lookup>, Vec<BatchMark>) = led.into_iter().unzip();
        for (found, mark) in look_up(client, &address, &asked).await.into_iter().zip(marks) {
            match found {
                Ok(Some(found)) if found.may_be(&mark, false) => return Ok(()),
                Ok(_) => {}
                Err(why) => failure = Some(why),
            }
        }
    }
    // That can pass, when the copy has caught up with a cleaner. The other partitions judge for themselves.
    Err(failure.unwrap_or_else(|| not_known("the source shows the last batch of no other partition")))
}

fn broken(seen: &str) -> SourceFailure {
    SourceFailure::Failed(FailureReason::new(FailureKind::ContinuityUnproven, seen))
}

/// The partition tries again by itself.
fn not_known(why: &str) -> SourceFailure {
    let detail = format!("whether the source's topic is still the one that is copied, because {why}");
    SourceFailure::Failed(FailureReason::new(FailureKind::NotKnown, detail))
}
