//! PURE: the records below the log start of the new source. A copy follows that log start, so a topic loses these
//! records when it becomes a copy, and no broker saves them (ADR 36).

use clap::Args;
use protocol::mirror::plan_mirror::PlannedTopic;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::words;

#[derive(Args, Clone, Copy, Default)]
pub struct OlderConsent {
    /// If the log of the new source begins later, delete the older records of the new copy. No broker saves them.
    #[arg(long)]
    pub delete_older_records: bool,
}

/// The leaders count by offsets, so each number is an upper bound.
#[derive(Debug, Default)]
pub struct Older {
    topics: Vec<(String, i64)>,
    /// Retention would keep so many of the records. The other records may go at any moment anyway.
    pub retained: i64,
    pub unknown_partitions: usize,
}

impl Older {
    pub fn of(topics: &[PlannedTopic]) -> Older {
        let mut older = Older::default();
        for topic in topics {
            let mut records = 0;
            for one in &topic.partitions {
                records += one.older_records.max(0);
                older.retained += one.older_records_retained.max(0);
                older.unknown_partitions += usize::from(one.older_records < 0);
            }
            older.topics.extend((records > 0).then(|| (topic.name.to_string(), records)));
        }
        older
    }

    pub fn records(&self) -> i64 {
        self.topics.iter().map(|(_, records)| records).sum()
    }

    fn amount(&self) -> String {
        let topics = self.topics.iter().map(|(topic, records)| format!("{topic} {}", words::number(records)));
        format!("up to {} ({})", words::count(self.records(), "older record"), words::some_of(topics))
    }

    /// What the new copy deletes. `None`: no such record is known.
    pub fn text(&self) -> Option<String> {
        let kept = match self.retained {
            0 => "Retention gives them up anyway".to_owned(),
            records => format!("Retention would keep {}", words::number(records)),
        };
        (self.records() > 0).then(|| {
            format!("{} that the new source no longer has. No broker saves them. {kept}", self.amount())
        })
    }

    /// The row of a page.
    pub fn row(&self) -> Option<(&'static str, String)> {
        let unknown = || format!("not known for {}", words::count(self.unknown_partitions, "partition"));
        Some(("deleted here", self.text().or_else(|| (self.unknown_partitions > 0).then(unknown))?))
    }

    /// `cluster` is the new copy.
    pub fn check(&self, cluster: &str, consent: OlderConsent) -> Result<(), Failure> {
        if self.retained == 0 || consent.delete_older_records {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "only {cluster} has {}. As a copy, {cluster} would delete these records and would not save them. Nothing \
             was changed. If you need the records, read them at {cluster} first. Then add --delete-older-records",
            self.amount()
        )))
    }

    pub fn as_value(&self) -> Value {
        let known = |records: i64| (self.unknown_partitions == 0).then_some(records);
        let topics = self.topics.iter().map(|(topic, records)| json!({ "topic": topic, "records": records }));
        json!({
            "records": known(self.records()), "retained": known(self.retained), "topics": topics.collect::<Value>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::plan_mirror::PlannedPartition;

    use super::*;

    #[test]
    fn all_older_records_are_shown_and_only_the_retained_ones_need_the_flag() {
        let table = [
            ((0, 0), None, true),
            ((9, 0), Some("up to 9 older records"), true),
            ((9, 1), Some("Retention would keep 1"), false),
            ((-1, 0), Some("not known for 1 partition"), true),
        ];
        for ((older_records, older_records_retained), words, passes) in table {
            let partitions =
                vec![PlannedPartition { older_records, older_records_retained, ..Default::default() }];
            let older = Older::of(&[PlannedTopic { partitions, ..Default::default() }]);
            let shown = older.row().map(|(_, text)| text.contains(words.unwrap_or_default()));
            assert_eq!(shown, words.map(|_| true), "{older:?}");
            assert_eq!(older.as_value()["records"].is_null(), older_records < 0);
            assert_eq!(older.check("paris", OlderConsent::default()).is_ok(), passes);
            assert!(older.check("paris", OlderConsent { delete_older_records: true }).is_ok());
        }
    }
}
