//! PURE: the records below the log start of the new source. A copy follows that log start, so a topic loses these
//! records when it becomes a copy. If retention would keep some of them, the leader first saves them (ADR 36).
//! A copy also takes the configs of its source, and these configs can delete more records.

use std::collections::BTreeSet;

use clap::Args;
use cli_support::failure::Failure;
use cli_support::stakes::{AtStake, Stakes};
use common::words;
use kagami_mirror::operation::loss::{LossKind, LossKinds, Losses};
use kagami_mirror::topics::partitions::not_negative;
use protocol::mirror::cut_detail::SavedOlder;
use protocol::mirror::plan_mirror::PlannedTopic;
use serde_json::{Value, json};

use super::cuts::Cut;

#[derive(Args, Clone, Copy, Default)]
pub struct OlderConsent {
    /// Let the new copy delete its records that are older than the new source's first record. The brokers save them to
    /// salvage files first. Also accept topic configs of the new source that delete more records.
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
    /// The configs that would delete more: topic, key, old value, new value.
    configs: BTreeSet<[String; 4]>,
    /// Empty if no broker has answered.
    pub plan: Vec<PlannedTopic>,
}

impl Older {
    pub fn of(topics: &[PlannedTopic]) -> Older {
        let mut older = Older { plan: topics.to_vec(), ..Older::default() };
        for topic in topics {
            let mut records = 0;
            for one in &topic.partitions {
                records += one.older_records.max(0);
                older.retained += one.older_records_retained.max(0);
                older.unknown_partitions += usize::from(one.older_records < 0);
                older.configs.extend(one.stricter_configs.iter().map(|config| {
                    [&topic.name.0, &config.name, &config.old_value, &config.new_value]
                        .map(|text| text.to_string())
                }));
            }
            older.topics.extend((records > 0).then(|| (topic.name.to_string(), records)));
        }
        older
    }

    /// No broker has answered.
    pub fn unknown() -> Older {
        Older { unknown_partitions: 1, ..Older::default() }
    }

    pub fn records(&self) -> i64 {
        words::total(self.topics.iter().map(|(_, records)| *records))
    }

    /// Whether a known loss lacks consent. The brokers refuse an unknown loss with its cause.
    pub fn exceeds(&self, consent: OlderConsent) -> bool {
        let kinds = LossKinds::NONE.with(LossKind::Older, consent.delete_older_records);
        Losses::of_following(&self.plan).beyond(kinds, None).any(|loss| !loss.is_older_unknown)
    }

    /// Whether `--delete-older-records` accepts a loss, known or not.
    pub fn may_lose(&self) -> bool {
        self.unknown_partitions > 0 || self.exceeds(OlderConsent::default())
    }

    /// `copy` is "the copy" or names a mirror. The records that retention gives up may go at any moment anyway.
    pub fn add_stakes(&self, copy: &str, stakes: &mut Stakes) {
        stakes.planned.add(Losses::of_following(&self.plan));
        if self.unknown_partitions > 0 {
            stakes.loss(format!("records that {copy} deletes"), None);
        }
    }

    /// The topics that lose records, or may lose some.
    pub fn topics(&self) -> BTreeSet<&str> {
        let stricter = self.configs.iter().map(|[topic, ..]| topic.as_str());
        self.topics.iter().map(|(topic, _)| topic.as_str()).chain(stricter).collect()
    }

    /// `None`: the mirror copies no config that deletes more.
    pub fn stricter_configs(&self) -> Option<String> {
        let changes =
            self.configs.iter().map(|[topic, key, old, new]| format!("{key} of {topic} from {old} to {new}"));
        (!self.configs.is_empty()).then(|| {
            format!(
                "the mirror copies configs that delete more records: {}. No broker counts or saves these records",
                words::some_of(changes)
            )
        })
    }

    pub fn amount(&self) -> String {
        let topics = self.topics.iter().map(|(topic, records)| format!("{topic} {}", words::number(records)));
        format!("up to {} ({})", words::count(self.records(), "older record"), words::some_of(topics))
    }

    /// What the new copy deletes. `None`: no such record is known.
    pub fn text(&self) -> Option<String> {
        let kept = match self.retained {
            0 => "Retention would delete them anyway, so no broker saves them".to_owned(),
            records => {
                format!(
                    "Retention would keep {} of them, and the brokers first save those",
                    words::number(records)
                )
            }
        };
        (self.records() > 0).then(|| format!("{} that the new source no longer has. {kept}", self.amount()))
    }

    /// The row of a page.
    pub fn row(&self) -> Option<(&'static str, String)> {
        let unknown = || format!("not known for {}", words::count(self.unknown_partitions, "partition"));
        Some(("also deleted", self.text().or_else(|| (self.unknown_partitions > 0).then(unknown))?))
    }

    /// `row`, and a row for the configs.
    pub fn rows(&self) -> Vec<(&'static str, String)> {
        self.row().into_iter().chain(self.stricter_configs().map(|text| ("configs", text))).collect()
    }

    /// `cluster` is the new copy.
    pub fn check(&self, cluster: &str, consent: OlderConsent) -> Result<(), Failure> {
        if !self.exceeds(consent) {
            return Ok(());
        }
        if let Some(configs) = self.stricter_configs() {
            let older =
                self.text().map(|text| format!(" {cluster} would also delete {text}.")).unwrap_or_default();
            return Err(Failure::refused(format!(
                "if {cluster} becomes the copy, {configs}.{older} Nothing was changed.\n  To keep the records, first set \
                 the old values at the new source.\n  To accept the loss, add --delete-older-records"
            )));
        }
        Err(Failure::refused(format!(
            "only {cluster} has {}, because the log of the new source begins later. As a copy, {cluster} would delete \
             them. Nothing was changed.\n  Its brokers would first save them in salvage files, which need disk space \
             and which no consumer can read.\n  To accept that, add --delete-older-records",
            self.amount()
        )))
    }

    pub fn as_value(&self) -> Value {
        let known = |records: i64| (self.unknown_partitions == 0).then_some(records);
        let topics = self.topics.iter().map(|(topic, records)| json!({ "topic": topic, "records": records }));
        let config = |[topic, key, old, new]: &[String; 4]| json!({ "topic": topic, "key": key, "old": old, "new": new });
        json!({
            "records": known(self.records()), "retained": known(self.retained), "topics": topics.collect::<Value>(),
            "configs": self.configs.iter().map(config).collect::<Value>(),
        })
    }
}

impl AtStake for Older {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        self.add_stakes("the copy", &mut stakes);
        stakes
    }
}

/// What the leaders have done with the older records.
#[derive(Clone, Debug, Default)]
pub struct OlderFiles(Vec<(Cut, SavedOlder)>);

impl OlderFiles {
    pub fn note(&mut self, cut: &Cut) {
        self.0.extend(cut.detail.older.clone().map(|older| (cut.clone(), older)));
    }

    /// Rows of a page: a label and its text.
    pub fn rows(&self) -> Vec<(&'static str, String)> {
        let (saved, lost): (Vec<_>, Vec<_>) = self.0.iter().partition(|(_, older)| older.file.is_some());
        let amount = |some: &[&(Cut, SavedOlder)]| {
            let records = words::total_if_known(some.iter().map(|(_, older)| not_negative(older.records)));
            records.map_or("the older records".to_owned(), |records| words::count(records, "older record"))
        };
        let mut rows = Vec::new();
        if !saved.is_empty() {
            let files = words::some_of(saved.iter().map(|(cut, older)| {
                format!("{}{}", older.file.as_deref().unwrap_or_default(), cut.on_broker())
            }));
            rows.push((
                "saved",
                format!("{} in {files}. Read them there: kagami topic dump FILE", amount(&saved)),
            ));
        }
        if let Some((_, first)) = lost.first() {
            let names =
                words::some_of(lost.iter().map(|(cut, _)| format!("{}-{}", cut.topic, cut.partition)));
            let why = first.not_saved.as_deref().unwrap_or_default();
            rows.push(("not saved", format!("{} of {names}: {why}. They are lost", amount(&lost))));
        }
        rows
    }

    pub fn as_value(&self) -> Value {
        let row = |(cut, older): &(Cut, SavedOlder)| {
            json!({
                "topic": cut.topic, "partition": cut.partition, "broker": cut.broker,
                "records": not_negative(older.records), "file": older.file.as_deref(),
                "not_saved": older.not_saved.as_deref(),
            })
        };
        self.0.iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::cut_detail::CutDetail;
    use protocol::mirror::plan_mirror::{PlannedPartition, StricterConfig};

    use super::*;
    use crate::mirror::cuts::Cuts;

    #[test]
    fn saved_and_lost_older_records_are_told_although_nothing_was_cut() {
        let saved = SavedOlder { records: 30, file: Some("/s/0.log".into()), not_saved: None };
        let lost = SavedOlder { not_saved: Some("full".into()), ..Default::default() };
        let cut = |older| {
            let detail = CutDetail { older: Some(older), ..Default::default() };
            Some(Cut { topic: "t".to_owned(), partition: 0, broker: Some(1), detail })
        };
        let cuts: Cuts = [saved, lost].map(cut).into_iter().collect();
        let expected = [
            "nothing",
            "30 older records in /s/0.log on broker 1. Read them there: kagami topic dump FILE",
            "the older records of t-0: full. They are lost",
        ];
        assert_eq!(cuts.rows(0).into_iter().map(|(_, text)| text).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_a_loss_needs_an_answer_and_the_answer_covers_no_larger_loss() {
        let of = |one| Older::of(&[PlannedTopic { partitions: vec![one], ..Default::default() }]);
        let retained = |older_records_retained| {
            of(PlannedPartition { older_records: 9, older_records_retained, ..Default::default() })
        };
        let stricter_configs = vec![StricterConfig::default()];
        for (now, may_lose, is_covered) in [
            (retained(0), false, true),
            (retained(5), true, true),
            (retained(6), true, false),
            (Older { unknown_partitions: 1, ..Older::default() }, true, false),
            (of(PlannedPartition { older_records: 0, stricter_configs, ..Default::default() }), true, false),
        ] {
            assert_eq!(now.may_lose(), may_lose, "{now:?}");
            assert_eq!(now.stakes().require_within(&retained(5).stakes()).is_ok(), is_covered, "{now:?}");
        }
    }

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
