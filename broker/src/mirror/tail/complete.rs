//! Whether a copy was complete at its release. A key that an incomplete copy lacks is not deleted, so such a copy must
//! not repair Kafka.

use common::mirror::reason::{ReasonCode, Refusal};

use super::position::Here;
use super::{not_known, refusal};
use crate::mirror::coordinator::MirrorStateService;
use crate::mirror::coordinator::record::StateKey;

pub async fn require(states: &MirrorStateService, here: &Here, kafka_start: i64) -> Result<(), Refusal> {
    let why = match lack_in_log(here, kafka_start) {
        None if had_not_caught_up(states, here).await? => {
            "the failover came before the first copy had ended".into()
        }
        None => return Ok(()),
        Some(why) => why,
    };
    let detail = format!(
        "{why}. Leave the topic out with --topic. If Kafka shall have only the records that are here, delete the \
         topic at Kafka first"
    );
    Err(refusal(ReasonCode::CopyIncomplete, detail))
}

fn lack_in_log(here: &Here, kafka_start: i64) -> Option<String> {
    let (mirror, shared) = (
        &here.topic.partitions.get(here.partition.id().partition as usize)?.mirror,
        here.partition.shared_log(),
    );
    let has_copied_nothing = |release: &&common::metadata::record::Release| {
        release.offset.is_none() && !release.source_cluster_id.is_empty() && mirror.history.is_empty()
    };
    if mirror.release.as_ref().filter(has_copied_nothing).is_some() {
        return Some("the failover came before the copying had begun".to_owned());
    }
    let (config, log_start) = (here.partition.cleaning().0, here.partition.log_range().log_start.0);
    let start_point = mirror.start.map_or(0, |start| start.offset.0.max(start.replaced.0));
    // Retention of a topic that also compacts deletes keys on purpose.
    if log_start > kafka_start && (start_point > kafka_start || !config.compact) {
        return Some(format!("the log here begins at offset {log_start}, and at Kafka at {kafka_start}"));
    }
    if let Some(damage) = here.partition.damage() {
        return Some(format!("the leader {damage}"));
    }
    let log = shared.read();
    let differs = log.missed_cleaning().is_some_and(|missed| missed.is_stale) || log.difference().is_some();
    differs.then(|| "the copy differed from Kafka before the failover".to_owned())
}

async fn had_not_caught_up(states: &MirrorStateService, here: &Here) -> Result<bool, Refusal> {
    let Some(copy) = &here.topic.mirror else { return Ok(false) };
    let key = StateKey {
        mirror: copy.mirror.clone(),
        topic_id: here.topic.id,
        partition: here.partition.id().partition,
    };
    let Some(Ok(record)) = states.read(vec![key]).await.pop() else {
        return Err(not_known("the coordinator does not tell how far the copy had come"));
    };
    let heard =
        record.filter(|record| record.association == copy.association).and_then(|record| record.heard);
    Ok(heard.is_some_and(|heard| heard.complete_ms.is_none() && heard.source_end.0 > here.released))
}
