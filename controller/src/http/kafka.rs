//! What an operation writes or changes at Apache Kafka, as JSON.

use kagami_report::json::Reason;
use protocol::mirror::operations as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::known;
use super::operations::ChangeKind;
use super::verdict::reason_of_operation;

#[derive(Serialize, ToSchema)]
pub struct KafkaPreview {
    topics: Vec<KafkaTopic>,
    /// Each thing that is written or changed at Kafka.
    changes: Vec<KafkaChange>,
    /// Warnings, and all obstacles.
    notes: Vec<Reason>,
    /// A switchover: how long no side took writes.
    pause_ms: Option<i64>,
}

/// The counts are sums over the partitions. Null: not known.
#[derive(Serialize, ToSchema)]
pub struct KafkaTopic {
    topic: String,
    partitions: i32,
    to_push: Option<i64>,
    /// Offsets that only Kafka has.
    kept_there: Option<i64>,
    repairs: Option<i64>,
    pads: Option<i64>,
    /// By partition: Kafka's offset minus the offset here.
    shifts: Vec<i64>,
    /// `switchover_to_kafka`: the topic here is saved, deleted and copied whole.
    copied_whole: bool,
}

#[derive(Serialize, ToSchema)]
pub struct KafkaChange {
    kind: ChangeKind,
    /// The topic, the group, or the resource of an ACL.
    name: String,
    text: String,
}

impl From<wire::KafkaPreview> for KafkaPreview {
    fn from(preview: wire::KafkaPreview) -> KafkaPreview {
        let topic = |topic: wire::PreviewedTopic| KafkaTopic {
            topic: topic.name.to_string(),
            partitions: topic.partitions,
            to_push: known(topic.to_push),
            kept_there: known(topic.kept_there),
            repairs: known(topic.repairs),
            pads: known(topic.pads),
            shifts: topic.shifts,
            copied_whole: topic.is_copied_whole,
        };
        let change = |change: wire::KafkaChange| KafkaChange {
            kind: change.kind.into(),
            name: change.name.to_string(),
            text: change.text.to_string(),
        };
        KafkaPreview {
            topics: preview.topics.into_iter().map(topic).collect(),
            changes: preview.changes.into_iter().chain(preview.carried).map(change).collect(),
            notes: preview.notes.into_iter().map(|note| reason_of_operation(note.reason)).collect(),
            pause_ms: known(preview.pause_ms),
        }
    }
}
