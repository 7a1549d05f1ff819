//! PURE: the cluster's preview of an operation with Apache Kafka, for people and for programs.

use cli_support::admin::{printable, text};
use cli_support::output;
use cli_support::site::Site;
use cli_support::stakes::{AtStake, Stakes};
use common::words;
use kagami_mirror::operation::loss::Losses;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::topics::partitions::not_negative;
use kagami_report::status::command::Access;
use kagami_report::status::finding::Finding;
use kagami_report::status::verdict::{code, sentence};
use protocol::mirror::operations::{
    ChangeKind, KafkaChange, KafkaPreview, PartitionLoss, PreviewedTopic, Progress, Step,
};
use protocol::mirror::reason::DescribedReason;
use serde_json::{Value, json};

use crate::mirror::cuts::lines;

const COLUMNS: [&str; 7] = ["topic", "partitions", "to push", "kept there", "repairs", "padding", "shift"];

pub struct Preview {
    stored: KafkaPreview,
    /// What the topics at Kagami would lose as copies, beyond their pushed records.
    pub loss: Vec<PartitionLoss>,
    kagami: Access,
}

impl Preview {
    /// Only the command knows how its user reaches `kagami`.
    pub fn new(progress: &Progress, kagami: &Site) -> Preview {
        let mut stored = progress.preview.clone().unwrap_or_default();
        stored.changes.append(&mut stored.carried);
        for command in stored.notes.iter_mut().filter_map(|note| note.reason.command.as_mut()) {
            *command = text(&kagami.access().fill(command));
        }
        // In later steps the loss also has the cut of the pushed records.
        let loss = progress.loss.clone().filter(|_| progress.step == Step::Checking).unwrap_or_default();
        Preview { stored, loss, kagami: kagami.access() }
    }

    pub fn pause_ms(&self) -> Option<i64> {
        not_negative(self.stored.pause_ms)
    }

    pub fn not_carried_over(&self) -> usize {
        let is_left = |reason: &&DescribedReason| match code(reason) {
            Some(ReasonCode::AclsDiffer) => reason.command.is_some(),
            other => other == Some(ReasonCode::NotCarriedOver),
        };
        self.stored.notes.iter().map(|note| &note.reason).filter(is_left).count()
    }

    pub fn partitions(&self) -> i64 {
        self.stored.topics.iter().map(|topic| i64::from(topic.partitions)).sum()
    }

    pub fn table(&self) -> Option<String> {
        let known = |count: i64| not_negative(count).map_or("not known".to_owned(), words::number);
        let rows = self.stored.topics.iter().map(|topic| {
            let counts =
                [topic.partitions.into(), topic.to_push, topic.kept_there, topic.repairs, topic.pads];
            let name = std::iter::once(topic.name.to_string());
            name.chain(counts.map(known)).chain([shift_range(topic)]).collect()
        });
        (!self.stored.topics.is_empty()).then(|| output::table(&COLUMNS, rows.collect()))
    }

    /// Leaves out no change, however many there are.
    pub fn changes(&self, kafka: &str) -> Option<String> {
        let row = |change: &KafkaChange| (label(change.kind), printable(&subject(change)));
        let rows: Vec<_> = self.stored.changes.iter().map(row).collect();
        (!rows.is_empty()).then(|| format!("Written or changed at {kafka}:\n{}", lines(&rows)))
    }

    /// One text for each note, with its command.
    pub fn notes(&self) -> Vec<String> {
        let note = |reason: &DescribedReason| {
            let label = if reason.fails { "obstacle" } else { "note" };
            let mut command = reason.command.as_deref().map(|line| ("", printable(line)));
            if self.kagami.has_standby_file && code(reason) == Some(ReasonCode::KafkaRightMissing) {
                let Finding { advice, remedy, .. } = Finding::from(reason).for_standby_file(&self.kagami);
                command = remedy
                    .first()
                    .map(|apply| ("fix", format!("{advice} Then run: {}", apply.line(&self.kagami))));
            }
            lines(&Vec::from_iter([(label, sentence(reason))].into_iter().chain(command)))
        };
        let whole = self.stored.topics.iter().filter(|topic| topic.is_copied_whole).map(|topic| {
            let why = "cannot continue from its log in Kagami, for example because it has another topic id \
                       at Kafka. Kagami's brokers save the records that Kafka lacks, delete that log, and \
                       copy the whole topic from Kafka";
            lines(&[("note", format!("{} {why}", topic.name.as_str()))])
        });
        let losses = Losses::of_list(&self.loss);
        let lost =
            losses.described().map(|(_, what)| lines(&[("deleted here", printable(&format!("the {what}")))]));
        self.stored.notes.iter().map(|one| note(&one.reason)).chain(whole).chain(lost).collect()
    }

    /// `orders-3 +5` for each partition whose offsets move.
    pub fn shifts(&self) -> Vec<String> {
        let of_topic = |topic: &PreviewedTopic| -> Vec<String> {
            let moved = topic.shifts.iter().enumerate().filter(|(_, shift)| **shift != 0);
            moved.map(|(index, shift)| format!("{}-{index} {shift:+}", topic.name.as_str())).collect()
        };
        self.stored.topics.iter().flat_map(of_topic).collect()
    }

    pub fn as_value(&self) -> Value {
        let topics = self.stored.topics.iter().map(|topic| {
            json!({
                "topic": topic.name.as_str(), "partitions": topic.partitions, "to_push": not_negative(topic.to_push),
                "kept_there": not_negative(topic.kept_there), "repairs": not_negative(topic.repairs),
                "pads": not_negative(topic.pads), "shifts": topic.shifts, "copied_whole": topic.is_copied_whole,
            })
        });
        let changes = self.stored.changes.iter().map(|change| {
            json!({ "kind": change.kind.name(), "name": change.name.as_str(), "text": change.text.as_str() })
        });
        let notes = self.stored.notes.iter().map(|note| &note.reason).map(|reason| {
            json!({
                "code": reason.code.as_str(), "fails": reason.fails, "topic": reason.topic.as_deref(),
                "text": reason.text.as_str(), "command": reason.command.as_deref(), "more": reason.more,
            })
        });
        json!({
            "topics": topics.collect::<Value>(), "changes": changes.collect::<Value>(),
            "notes": notes.collect::<Value>(),
        })
    }
}

/// Clients go on at Kagami while the question is open, so more records, pads and groups need no new answer.
impl AtStake for Preview {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        stakes.planned = Losses::of_list(&self.loss);
        for change in &self.stored.changes {
            let what = match change.kind {
                ChangeKind::Records | ChangeKind::Pads | ChangeKind::GroupOffsets => continue,
                ChangeKind::Repairs | ChangeKind::Tombstones => change.name.to_string(),
                _ => subject(change),
            };
            stakes.fact(format!("it did not show the {} for {what}", label(change.kind)));
        }
        for topic in &self.stored.topics {
            let name = topic.name.as_str();
            stakes.fact(format!("it did not show the topic {name}"));
            let tail = not_negative(topic.kept_there).map(|records| 0..records);
            stakes.loss(format!("records of {name} that only Kafka has"), tail);
        }
        stakes
    }
}

fn subject(change: &KafkaChange) -> String {
    format!("{}: {}", change.name.as_str(), change.text.as_str())
}

fn label(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::CreateTopic => "new topic",
        ChangeKind::AddPartitions => "new partitions",
        ChangeKind::SetConfig => "config",
        ChangeKind::RestoreConfig => "restored config",
        ChangeKind::Records => "records",
        ChangeKind::Pads => "pads",
        ChangeKind::Repairs => "repairs",
        ChangeKind::Tombstones => "tombstones",
        ChangeKind::GroupOffsets => "group offsets",
        ChangeKind::DeleteRecords => "deleted records",
        ChangeKind::DeleteGroup => "deleted group",
        ChangeKind::AddAcl => "new ACL",
        ChangeKind::RemoveAcl => "removed ACL",
    }
}

fn shift_range(topic: &PreviewedTopic) -> String {
    match (topic.shifts.iter().min(), topic.shifts.iter().max()) {
        (Some(least), Some(most)) if least == most => words::number(least),
        (Some(least), Some(most)) => format!("{} to {}", words::number(least), words::number(most)),
        _ => "not known".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn preview(kept_there: i64, kinds: &[ChangeKind]) -> Preview {
        let topic = PreviewedTopic {
            name: text("orders"),
            partitions: 3,
            to_push: 1_200,
            kept_there,
            pads: -1,
            shifts: vec![0, 5, -305],
            ..Default::default()
        };
        let change =
            |kind: &ChangeKind| KafkaChange { kind: *kind, name: text("orders"), text: text("a\nb") };
        let changes = kinds.iter().map(change).collect();
        Preview {
            stored: KafkaPreview { topics: vec![topic], changes, ..Default::default() },
            kagami: Access::default(),
            loss: Vec::new(),
        }
    }

    #[test]
    fn a_preview_shows_each_change_and_each_shift_and_no_unknown_count_as_zero() {
        let preview = preview(5, ChangeKind::ALL);
        let table = preview.table().unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(table.ends_with("PADDING SHIFT orders 3 1,200 5 0 not known -305 to 5"), "{table}");
        assert_eq!(preview.changes("paris").unwrap().lines().count(), 1 + ChangeKind::ALL.len());
        assert_eq!(preview.shifts(), ["orders-1 +5", "orders-2 -305"]);
    }

    #[test]
    fn an_answer_covers_more_records_but_no_new_tombstone_and_no_longer_tail() {
        let shown = preview(5, &[]).stakes();
        let is_covered = |now: Preview| now.stakes().require_within(&shown).is_ok();
        assert!(is_covered(preview(5, &[ChangeKind::Records, ChangeKind::Pads])));
        assert!(!is_covered(preview(5, &[ChangeKind::Tombstones])));
        assert!(!is_covered(preview(6, &[])));
    }
}
