//! PURE: tells an operator, in words and as JSON, which records an *adoption* would delete. An adoption lets a cluster
//! clean up the bucket folder that it used before its controllers were restored. Offsets that only this folder still
//! has are then lost.

use protocol::restore::{AdoptionLoss, ForgottenOffsets};
use serde_json::{Value, json};

use crate::words::count;

/// `offsets 100 to 199 of orders-0 (in restore point 5120)`.
pub fn forgotten_words(forgotten: &ForgottenOffsets) -> String {
    let partition = match forgotten.topic.as_deref() {
        Some(topic) => format!("{topic}-{}", forgotten.partition_index),
        None => "an unknown partition".to_owned(),
    };
    let place = match forgotten.point {
        point @ 0.. => format!("in restore point {point}"),
        _ => format!("in no restore point, only in {}", forgotten.folder.as_str()),
    };
    let (first, last) = (forgotten.offsets.start, forgotten.offsets.end.saturating_sub(1));
    format!("offsets {first} to {last} of {partition} ({place})")
}

pub fn unreadable_words(key: &str) -> String {
    format!("the records of the unreadable restore point {key}")
}

/// Empty: nothing would be lost.
pub fn loss_sentences(loss: &AdoptionLoss) -> Vec<String> {
    let more = (loss.more > 0).then(|| count(loss.more, "further range"));
    let unreadable = loss.unreadable_points.iter().map(|key| unreadable_words(key));
    loss.forgotten.iter().map(forgotten_words).chain(more).chain(unreadable).collect()
}

pub fn loss_value(loss: &AdoptionLoss) -> Value {
    let forgotten = loss.forgotten.iter().map(|it| {
        json!({
            "topic": it.topic.as_deref(), "partition": it.topic.as_ref().map(|_| it.partition_index),
            "start": it.offsets.start, "end": it.offsets.end, "point": (it.point >= 0).then_some(it.point),
            "folder": it.folder.as_str(),
        })
    });
    json!({
        "forgotten": Value::from_iter(forgotten), "more": loss.more,
        "unreadable_points": Vec::from_iter(loss.unreadable_points.iter().map(|key| key.as_str())),
    })
}
