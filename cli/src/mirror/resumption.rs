//! What the end of a pause deletes. The copy then follows the log start and the configs that the source has by now. No
//! leader cuts its log, so no leader saves a record (ADR 36).

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::plan_mirror::{PlanMirrorRequest, PlannedTopic};
use serde_json::Value;

use super::older::{Older, OlderConsent};
use crate::admin::gather::look_at;
use crate::admin::settling::Settling;
use crate::admin::{plans, text};
use crate::failure::Failure;
use crate::session::Session;
use crate::stakes::{AtStake, Stakes};
use crate::words;

/// A partition may be between two leaders.
const SETTLES_WITHIN: Duration = Duration::from_secs(3);

pub struct Resumption {
    pub(super) older: Older,
    /// Why the loss is not known in full.
    pub(super) unknown: Option<String>,
}

impl Resumption {
    pub async fn count(session: &mut Session, mirror: &str) -> Resumption {
        Resumption::of_configs(session, mirror, &[]).await
    }

    /// If `keys` names topic configs, the brokers tell only what the copying of these configs deletes.
    pub(super) async fn of_configs(session: &mut Session, mirror: &str, keys: &[&str]) -> Resumption {
        let settling = Settling::begin(session, SETTLES_WITHIN);
        loop {
            let counted = match Box::pin(plan(session, mirror, keys)).await {
                Ok(topics) => Resumption::of(&topics),
                Err(why) => Resumption::unknown(why.to_string()),
            };
            if counted.unknown.is_none() || session.are_controllers() || !settling.wait().await {
                // A source that hangs must not use up the time of the change.
                session.renew();
                return counted;
            }
        }
    }

    fn of(topics: &[PlannedTopic]) -> Resumption {
        let unknown = topics.iter().find_map(|topic| {
            let one = topic.partitions.iter().find(|one| one.older_records < 0)?;
            let why = one.error_message.as_deref().unwrap_or_default();
            Some(format!("{}-{}: {why}", topic.name.as_str(), one.partition_index))
        });
        Resumption { older: Older::of(topics), unknown }
    }

    fn unknown(why: String) -> Resumption {
        let mut older = Older::default();
        older.unknown_partitions = 1;
        Resumption { older, unknown: Some(why) }
    }

    fn sentences(&self) -> Vec<String> {
        let fate = match self.older.retained {
            0 => "Retention gives them up anyway".to_owned(),
            records => format!("Retention would keep {}, and no broker saves them", words::number(records)),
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

    pub fn as_value(&self) -> Value {
        self.older.as_value()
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
        let other_way = if self.older.exceeds(OlderConsent::default()) {
            let topics = words::topic_flag(self.older.topics());
            format!(
                "To keep the records, first fail their topics over. Both clusters then take writes for these topics. \
                 Keep the clients at the source. Do not fail back, because a failback cuts what the clients write \
                 there. To fail over: kagami mirror failover {of_mirror} {topics}"
            )
        } else {
            "If the cause passes, repeat the command.".to_owned()
        };
        Err(Failure::refused(format!(
            "mirror {mirror} stays paused. {}\n{other_way}\nTo accept the loss: kagami mirror resume {of_mirror} \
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

async fn plan(session: &mut Session, mirror: &str, keys: &[&str]) -> Result<Vec<PlannedTopic>, Failure> {
    if session.are_controllers() {
        return Err(Failure::refused("only brokers can count"));
    }
    let look = look_at(session, mirror, NO_CUTS).await?;
    let copies = look.partitions.iter().filter(|one| one.partition >= 0 && !one.writable);
    let names: BTreeSet<&str> = copies.map(|one| one.topic.as_str()).collect();
    let only_configs = keys.iter().copied().map(text).collect();
    let request =
        PlanMirrorRequest { resume: true, only_configs, ..plans::request(mirror, names.into_iter()) };
    plans::ask(session, &request).await
}

#[cfg(test)]
mod tests {
    use protocol::messages::TopicName;
    use protocol::mirror::plan_mirror::{PlannedPartition, StricterConfig};

    use super::*;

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
            (older(9, 1), "Retention would keep 1", false),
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
        assert!(Resumption::unknown("down".to_owned()).as_value()["records"].is_null());
    }

    #[test]
    fn the_advice_to_fail_over_tells_its_dangers() {
        let partition =
            PlannedPartition { older_records: 9, older_records_retained: 1, ..Default::default() };
        let topic =
            PlannedTopic { name: TopicName(text("t")), partitions: vec![partition], ..Default::default() };
        let refusal = Resumption::of(&[topic]).check("--cluster berlin", "dr").unwrap_err().to_string();
        for words in ["Both clusters then take writes", "clients at the source", "Do not fail back"] {
            assert!(refusal.contains(words), "{refusal}");
        }
    }
}
