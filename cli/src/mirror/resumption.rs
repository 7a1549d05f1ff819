//! Shows what a resume of a paused mirror deletes, and refuses without consent. The copy then follows the log start and
//! the configs that the source has by now. No leader truncates its log, so no leader saves a record (ADR 36).

use cli_support::admin::gather::look_at_visible;
use cli_support::admin::settling::Settling;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use common::words::{self, flag};
use kagami_mirror::operation::dry_run::Preview;
use protocol::mirror::PreviewMirrorOperationRequest as Request;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::operations::Kind;
use protocol::mirror::plan_mirror::PlannedTopic;
use serde_json::Value;

use super::older::{Older, OlderConsent};
use super::preview::{self, SETTLES_WITHIN};
use crate::mirror::results::tell;

#[derive(Default)]
pub struct Resumption {
    pub(super) older: Older,
    /// Why the loss is not known in full.
    pub(super) unknown: Option<String>,
    /// The JSON field. Null: no broker has answered.
    pub(super) plan: Value,
    /// The restore point from which the copies were rebuilt, if they have copied nothing since.
    pub(super) point: Option<i64>,
}

impl Resumption {
    pub async fn count(session: &mut Session, mirror: &str, delete_older_records: bool) -> Resumption {
        let mut request = Request { mirror_name: text(mirror), kind: Kind::Resume, ..Default::default() };
        request.consent.delete_older_records = delete_older_records;
        let mut counted = Box::pin(Resumption::ask(session, &request)).await;
        if !delete_older_records
            && counted.older.exceeds(OlderConsent::default())
            && let Ok((look, _)) = Box::pin(look_at_visible(session, mirror, NO_CUTS)).await
        {
            let rebuilt = look.head.rebuilt.as_ref().filter(|it| it.is_waiting && it.point_id >= 0);
            counted.point = rebuilt.map(|it| it.point_id);
        }
        counted
    }

    /// For a resume or an alter.
    pub(super) async fn ask(session: &mut Session, request: &Request) -> Resumption {
        if session.are_controllers() {
            return Resumption::unknown("only brokers can count".to_owned());
        }
        let settling = Settling::begin(session, SETTLES_WITHIN);
        loop {
            let counted = match Box::pin(preview::ask(session, request)).await {
                Ok(told) => Resumption {
                    plan: preview::value(request, &told, &session.site().access()),
                    ..Resumption::of_preview(&told)
                },
                Err(why) => Resumption::unknown(why.to_string()),
            };
            if counted.unknown.is_none() || !settling.wait().await {
                // A source that hangs must not use up the time of the change.
                session.renew();
                return counted;
            }
        }
    }

    fn of_preview(preview: &Preview) -> Resumption {
        match preview.obstacles().next() {
            Some(first) if preview.plan.is_empty() => Resumption::unknown(first.reason.text.to_string()),
            _ => Resumption::of(&preview.plan),
        }
    }

    /// The limit of a consent that a person gives. `None`: the person was told that nobody could count.
    pub fn limit(&self) -> Option<Vec<PlannedTopic>> {
        Some(self.older.plan.clone()).filter(|plan| self.unknown.is_none() || !plan.is_empty())
    }

    fn of(topics: &[PlannedTopic]) -> Resumption {
        let unknown = topics.iter().find_map(|topic| {
            let one = topic.partitions.iter().find(|one| one.older_records < 0)?;
            let why = one.error_message.as_deref().unwrap_or_default();
            Some(format!("{}-{}: {why}", topic.name.as_str(), one.partition_index))
        });
        Resumption { older: Older::of(topics), unknown, ..Resumption::default() }
    }

    fn unknown(why: String) -> Resumption {
        Resumption { older: Older::unknown(), unknown: Some(why), ..Resumption::default() }
    }

    fn sentences(&self) -> Vec<String> {
        let fate = match self.older.retained {
            0 => "Retention would delete them anyway".to_owned(),
            records => {
                format!(
                    "This cluster's own retention would keep {} of them. They go into no salvage file",
                    words::number(records)
                )
            }
        };
        let older = (self.older.records() > 0).then(|| {
            format!(
                "After the pause, the copy deletes {} that the source no longer has. {fate}.",
                self.older.amount()
            )
        });
        let configs = self.older.stricter_configs().map(|text| format!("After the pause, {text}."));
        let unknown = self.unknown.as_ref();
        let unknown =
            unknown.map(|why| format!("What the copy deletes after the pause is not known: {why}."));
        [older, configs, unknown].into_iter().flatten().collect()
    }

    /// For the JSON output.
    pub fn tell(&self) {
        tell!(Resume { older: self.older.as_value(), plan: self.plan.clone() });
    }

    pub fn show(&self) {
        for sentence in self.sentences() {
            println!("{sentence}");
        }
    }

    /// `flags` name the cluster. The refusal has all the facts, because the console shows nothing else.
    pub fn check(&self, flags: &str, mirror: &str) -> Result<(), Failure> {
        if !self.older.may_lose() {
            return Ok(());
        }
        let of_mirror = format!("{flags} --mirror {}", words::quoted(mirror));
        let other_way = if let Some(point) = self.point {
            let restores = String::from_iter(self.older.topics().into_iter().map(|topic| {
                let (old, new) = (flag("--topic", topic), flag("--as", &format!("{topic}-history")));
                format!("\n    kagami topic restore {flags} {old} {new} --point {point} --dry-run")
            }));
            format!("  To keep the records, first restore them under another name:{restores}")
        } else if self.older.exceeds(OlderConsent::default()) {
            let topics = words::topic_flag(self.older.topics());
            format!(
                "  To keep the records, first fail their topics over. The dry run shows what their retention would then \
                 delete. Both clusters then accept writes to these topics. Keep the clients at the source. Do not fail \
                 back, because a failback truncates what the clients write there.\n    kagami mirror failover \
                 {of_mirror} {topics} --dry-run"
            )
        } else {
            "  Remove that cause, and repeat the command.".to_owned()
        };
        Err(Failure::refused(format!(
            "mirror {mirror} stays paused. {}\n{other_way}\n  To accept the loss:\n    kagami mirror resume {of_mirror} \
             --delete-older-records",
            self.sentences().join(" ")
        )))
    }
}

impl AtStake for Resumption {
    fn stakes(&self) -> Stakes {
        self.older.stakes()
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::TopicName;
    use protocol::mirror::plan_mirror::{PlannedPartition, StricterConfig};

    use super::*;

    #[test]
    fn only_a_person_who_was_told_of_an_unknown_loss_gives_a_consent_without_a_limit() {
        assert_eq!(Resumption::of(&[]).limit(), Some(Vec::new()));
        assert_eq!(Resumption::unknown("down".to_owned()).limit(), None);
    }

    #[test]
    fn a_pause_ends_without_the_flag_if_only_retention_takes_records() {
        let older = |older_records, older_records_retained| PlannedPartition {
            older_records,
            older_records_retained,
            ..Default::default()
        };
        let config =
            StricterConfig { name: "retention.ms".into(), old_value: "9".into(), new_value: "1".into() };
        for (partition, words, passes) in [
            (older(0, 0), "", true),
            (older(9, 0), "up to 9 older records (t 9)", true),
            (older(9, 1), "retention would keep 1", false),
            (older(-1, 0), "is not known: t-0", false),
            (PlannedPartition { stricter_configs: vec![config], ..older(0, 0) }, "of t from 9 to 1", false),
        ] {
            let topic = PlannedTopic {
                name: TopicName(text("t")),
                partitions: vec![partition],
                ..Default::default()
            };
            let counted = Resumption::of(&[topic]);
            let shown = counted.sentences().concat();
            assert!(shown.contains(words) && shown.is_empty() == words.is_empty(), "{shown}");
            assert_eq!(counted.check("--cluster berlin", "dr").is_ok(), passes, "{shown}");
        }
        assert!(Resumption::unknown("down".to_owned()).older.as_value()["records"].is_null());
    }

    #[test]
    fn the_advice_to_fail_over_tells_its_dangers() {
        let partition =
            PlannedPartition { older_records: 9, older_records_retained: 1, ..Default::default() };
        let topic =
            PlannedTopic { name: TopicName(text("t")), partitions: vec![partition], ..Default::default() };
        let refusal = Resumption::of(&[topic]).check("--cluster berlin", "dr").unwrap_err().to_string();
        for words in ["Both clusters then accept writes", "clients at the source", "Do not fail back"] {
            assert!(refusal.contains(words), "{refusal}");
        }
    }
}
