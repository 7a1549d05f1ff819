//! The last lines of a restore, and its exit code. The account alone decides whether the restore has succeeded. The
//! result comes first, and each later line appears only if it applies.

use std::collections::{BTreeMap, BTreeSet};

use cli_support::failure::Failure;
use cli_support::output;
use common::words::{clock, count, flag, some_of};
use serde::Serialize;
use serde_json::json;

use super::account::Account;
use super::backup::{Choice, SavedTopic};
use super::plan::Plan;
use super::receipt::Receipt;
use super::{access, configs, screen};

#[derive(Serialize)]
pub struct End {
    pub topic: String,
    pub partition: i32,
    pub start: i64,
    pub end: i64,
    pub backup_start: i64,
    pub backup_end: i64,
}

#[derive(Default)]
pub struct Report {
    pub account: Account,
    /// Of the topics that have all their records.
    pub ends: Vec<End>,
    pub uncompared: Vec<String>,
    /// Fillers hide the records of these topics from searches by time.
    pub hidden: Vec<String>,
    pub kept_groups: Vec<String>,
    pub refused_groups: Vec<String>,
    /// By the flags that set the source's retention again: the topics whose retention is raised.
    raised: BTreeMap<String, Vec<String>>,
    pub receipts: Vec<Receipt>,
}

fn print_list(heading: &str, lines: &[String]) {
    if !lines.is_empty() {
        println!("{heading}\n  {}\n", lines.join("\n  "));
    }
}

impl Report {
    pub fn new(plan: &Plan<'_>) -> Report {
        Report { account: Account::of(plan), ..Report::default() }
    }

    pub fn note_raised(&mut self, saved: &SavedTopic, keys: &[String]) {
        let value = |key: &String| {
            configs::number(&saved.configs, key).map(|value| format!(" --config {key}={value}"))
        };
        let flags = String::from_iter(keys.iter().filter_map(value));
        if !flags.is_empty() {
            self.raised.entry(flags).or_default().push(flag("--topic", &saved.new_name));
        }
    }

    fn result(&self, plan: &Plan<'_>, choice: &Choice, now_ms: i64) -> String {
        if !self.account.missing().is_empty() {
            return "The restore is not finished.".to_owned();
        }
        let (backup, is_whole) = (plan.backup, self.account.accepted_losses().is_empty());
        let is_all = choice.topics.is_empty() && choice.excluded.is_empty() && choice.since_ms.is_none();
        let what = match (is_whole, is_all) {
            (true, true) => "everything",
            (true, false) => "everything that you chose",
            (false, _) => "all but the losses below",
        };
        let until_ms = screen::complete_ms(backup, choice);
        let repeating = match backup.groups_ms.min(until_ms) {
            None if until_ms.is_some() => "from the start of their topics".to_owned(),
            Some(time_ms) if Some(time_ms) < until_ms => format!("from {}", clock(time_ms, now_ms)),
            _ => "from then on".to_owned(),
        };
        format!(
            "Kafka has {what} {}.\nApplications will repeat their work {repeating}.",
            screen::up_to(until_ms, now_ms)
        )
    }

    /// Prints all but the last line, and fails if anything is missing.
    pub fn print(&self, plan: &Plan<'_>, choice: &Choice, now_ms: i64) -> Result<(), Failure> {
        let Report { account, ends, kept_groups, refused_groups, .. } = self;
        let (result, advice) = (self.result(plan, choice, now_ms), self.advice(plan));
        output::fields(json!({
            "account": account.value(), "ends": ends, "kept_groups": kept_groups, "refused_groups": refused_groups,
            "advice": advice,
        }));
        println!("{result}\n");
        print_list("Missing, as you have accepted:", &account.accepted_losses());
        print_list("Before the applications start:", &advice);
        let limits = plan.limits.iter().map(|(label, text)| format!("{label}: {text}"));
        print_list("Not part of this restore:", &Vec::from_iter(limits));
        print_list("Left to you:", &account.left_to_operator());
        access::print_commands(plan);
        match account.missing().join("\n  ") {
            missing if missing.is_empty() => Ok(()),
            missing => {
                Err(Failure::refused(format!("the restore is not finished. This is missing:\n  {missing}")))
            }
        }
    }

    pub fn print_last_line(&self, plan: &Plan<'_>) -> Result<(), Failure> {
        let mut line = format!("Restored {} to {}", count(plan.topics.len(), "topic"), plan.target.name);
        let is_whole = self.account.accepted_losses().is_empty();
        line += if is_whole { "." } else { ", with the losses above." };
        match some_of(&self.uncompared).as_str() {
            _ if self.uncompared.len() == plan.topics.len() => {}
            "" if is_whole => line += " Kafka's records equal the backup.",
            "" => line += " The other records equal the backup.",
            names => line += &format!(" These were not compared: {names}."),
        }
        output::done(&line, json!({ "compared": self.uncompared.is_empty() }))
    }

    fn advice(&self, plan: &Plan<'_>) -> Vec<String> {
        let (backup, mut lines) = (plan.backup, Vec::new());
        if self.ends.is_empty() {
            return lines;
        }
        let shifted = BTreeSet::from_iter(self.receipts.iter().filter(|it| it.is_shifted).map(|it| &it.name));
        if !shifted.is_empty() {
            lines.push(format!(
                "Reset all offsets that are stored outside Kafka for these topics: {}.",
                some_of(&shifted)
            ));
        }
        if shifted.len() < backup.topics.len() {
            lines.push("If an offset that is stored outside Kafka lies above its partition's end, lower it to that end.".to_owned());
        }
        if backup.topics.iter().any(|saved| saved.new_name.ends_with("-changelog")) {
            lines.push("Wipe the local state of Kafka Streams applications.".to_owned());
        }
        if !self.hidden.is_empty() {
            lines.push(format!(
                "Start no consumer from a time until Kafka's next retention check, by default within five minutes. \
                 Until then, filler records hide these topics from searches by time: {}.",
                some_of(&self.hidden)
            ));
        }
        if !plan.target.is_source {
            lines.push(
                "Begin a new backup of this Kafka with `kagami backup run`, into another prefix or folder."
                    .to_owned(),
            );
        } else if !backup.renews_topics && backup.topics.iter().all(|saved| saved.name == saved.new_name) {
            lines.push(
                "To resume the backup of a restored topic, delete its old copy at the cluster that writes the backup."
                    .to_owned(),
            );
        }
        if !self.raised.is_empty() {
            lines.push(
                "A raised retention keeps overdue records. In three days, set the source's again:".to_owned(),
            );
        }
        for (configs, topics) in &self.raised {
            let command = format!("kagami topic alter {} {}{configs}", plan.target.flags, topics.join(" "));
            lines.push(format!("  {}", output::next(command)));
        }
        lines
    }
}
