//! Guards the restore of a mirrored topic that its source has deleted. The operator deletes the mirror's copy next, so
//! unless the operator has named a point, RestoreTopic refuses a point that lacks any of the copy's records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::TopicId;
use common::metadata::image::TopicImage;
use common::metadata::tier::RestoredPartition;
use common::process::concurrent::join_all;
use common::words::{count, total_if_known};
use protocol::ErrorCode;
use protocol::restore::AssistRestoreRequest;

use super::Refusal;
use super::assist_restore::ask;
use crate::api::BrokerContext;

const LEADER_PATIENCE: Duration = Duration::from_secs(5);

/// `saved` are the partitions of the topic `saved_id` in `point`.
pub(super) async fn require_all_records(
    broker: &BrokerContext,
    copy: &TopicImage,
    point: i64,
    (saved_id, saved): (TopicId, &[RestoredPartition]),
) -> Result<(), Refusal> {
    let leaders = BTreeSet::from_iter(copy.partitions.iter().filter_map(|one| one.registration.leader));
    let request = AssistRestoreRequest { notes_ends: true, ..Default::default() };
    let asked = Vec::from_iter(leaders.iter().map(|id| ask(broker, *id, request.clone(), LEADER_PATIENCE)));
    let noted = join_all(asked).await.into_iter().flatten().flat_map(|answer| answer.noted);
    let noted = noted.filter(|end| end.topic_id == copy.id.0);
    let log_ends = BTreeMap::from_iter(noted.map(|end| (end.partition_index, end.log_end)));
    let lacking = (0..copy.partitions.len()).zip(0_i32..).map(|(place, index)| {
        let log = saved.get(place).filter(|_| saved_id == copy.id).and_then(RestoredPartition::saved);
        Some(log_ends.get(&index)?.saturating_sub(log.map_or(0, |log| log.remote_end.0)).max(0))
    });
    let topic = &copy.name;
    let why = match total_if_known(lacking) {
        Some(0) => return Ok(()),
        Some(offsets) => format!(
            "the newest restore point lacks the last {} of {topic}, so do not delete that topic yet. Repeat the restore \
             after the next point. If that does not help, the uploads are off or stand still, or a transaction is \
             open. `kagami status` tells how to start the uploads again",
            count(offsets, "offset")
        ),
        None => format!(
            "a leader of {topic} does not answer, so the newest restore point may lack records. Repeat the restore when \
             all partitions have a leader"
        ),
    };
    Err(Refusal::new(
        ErrorCode::PolicyViolation,
        format!("{why}. To restore what the point has, name the point {point}"),
    ))
}
