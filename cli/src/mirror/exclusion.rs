//! The topic configs that a mirror does not copy. An excluded config can protect the last copy of records, so `alter`
//! and `apply` ask the brokers before the mirror begins to copy that config (ADR 36).

use std::collections::BTreeMap;

use clap::Args;
use common::config::mirror::TopicPropertiesExclude;
pub use kagami_mirror::operation::following::EXCLUDE;
use kagami_mirror::operation::following::{self, no_longer_excluded};
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::operations::Kind;
use serde_json::Value;

use super::preview::Request;
use super::resumption::Resumption;
use super::synchronous::asks_source_to_wait;
use super::wish::is_secret;
use crate::admin::configs::{Stored, alter_mirror, configs_of};
use crate::admin::history::Command;
use crate::admin::operation::Operation;
use crate::admin::text;
use crate::failure::Failure;
use crate::mirror::results::tell;
use crate::session::Session;
use crate::stakes::{AtStake, Stakes};

#[derive(Args, Clone, Copy, Default)]
pub struct ConfigConsent {
    /// Go on although the change makes the mirror copy topic configs that delete more records, such as a shorter
    /// retention. These records are not saved.
    #[arg(long)]
    pub delete_older_records: bool,
}

pub fn excluded(list: Option<String>) -> Result<TopicPropertiesExclude, Failure> {
    following::excluded(list).map_err(Failure::refused)
}

/// The cluster counts again, and holds the change to the flag, and to the loss that a person has seen.
pub async fn alter(
    session: &mut Session,
    mirror: &str,
    changes: &BTreeMap<String, Option<String>>,
    consent: ConfigConsent,
    seen: Option<&NewlyCopied>,
) -> Result<(), Failure> {
    // An operation cannot keep a secret during its check.
    if !(changes.contains_key(EXCLUDE) || asks_source_to_wait(changes)) || has_secret(changes) {
        return alter_mirror(session, mirror, changes, false).await;
    }
    let mut operation = operation(mirror, changes);
    operation.request.consent.delete_older_records = consent.delete_older_records;
    operation.shown = seen.and_then(|seen| seen.counted.limit());
    operation.start(session).await
}

/// The checks of `alter`, without the count of `NewlyCopied`. Changes nothing.
pub async fn check_alter(session: &mut Session, mirror: &str, changes: &Stored) -> Result<(), Failure> {
    alter_mirror(session, mirror, changes, true).await?;
    if !asks_source_to_wait(changes) || has_secret(changes) {
        return Ok(());
    }
    let mut operation = operation(mirror, changes);
    operation.request.configs.retain(|config| config.name.as_str() != EXCLUDE);
    operation.validate(session).await
}

fn has_secret(changes: &Stored) -> bool {
    changes.keys().any(|key| is_secret(key))
}

fn operation(mirror: &str, changes: &Stored) -> Operation {
    let mut operation = Operation::new(Kind::Alter, mirror, Command::new("alter").note());
    let configs = changes
        .iter()
        .map(|(key, value)| MirrorConfig { name: text(key), value: value.as_deref().map(text) });
    operation.request.configs = configs.collect();
    operation
}

/// What the copies delete under a new list.
pub struct NewlyCopied {
    keys: Vec<&'static str>,
    counted: Resumption,
}

impl NewlyCopied {
    /// `None`: the changes endanger no record. Then the command needs no source, so an operator can exclude more.
    pub async fn ask(
        session: &mut Session,
        mirror: &str,
        changes: &BTreeMap<String, Option<String>>,
        consent: ConfigConsent,
    ) -> Result<Option<NewlyCopied>, Failure> {
        let Some(new) = changes.get(EXCLUDE) else { return Ok(None) };
        let old = configs_of(session, mirror).await?.and_then(|mut stored| stored.remove(EXCLUDE)?);
        let keys = no_longer_excluded(old, new.clone()).map_err(Failure::refused)?;
        if keys.is_empty() {
            return Ok(None);
        }
        let configs = vec![MirrorConfig { name: text(EXCLUDE), value: new.as_deref().map(text) }];
        let mut request =
            Request { mirror_name: text(mirror), kind: Kind::Alter, configs, ..Default::default() };
        request.consent.delete_older_records = consent.delete_older_records;
        let counted = Box::pin(Resumption::ask(session, &request)).await;
        Ok(Some(NewlyCopied { keys, counted }))
    }

    pub fn as_value(&self) -> Value {
        self.counted.older.as_value()
    }

    /// For the JSON output.
    pub fn tell(&self) {
        tell!(Alter { older: self.as_value(), plan: self.counted.plan.clone() });
    }

    pub fn add_stakes(&self, mirror: &str, stakes: &mut Stakes) {
        self.counted.older.add_stakes(&format!("mirror {mirror}"), stakes);
    }

    /// `None`: no copy deletes more.
    pub fn loss(&self) -> Option<String> {
        let stricter =
            self.counted.older.stricter_configs().map(|text| format!("With the new {EXCLUDE}, {text}."));
        let unknown = self.counted.unknown.as_ref().map(|why| {
            format!(
                "Whether the source's {} would delete more records here is not known: {why}.",
                self.keys.join(", ")
            )
        });
        [stricter, unknown].into_iter().flatten().reduce(|first, second| format!("{first} {second}"))
    }

    /// Shows the loss if the operator has accepted it, and refuses otherwise.
    pub fn check(&self, mirror: &str, consent: ConfigConsent) -> Result<(), Failure> {
        let Some(loss) = self.loss() else { return Ok(()) };
        if consent.delete_older_records {
            println!("Mirror {mirror}: {loss}");
            return Ok(());
        }
        Err(Failure::refused(format!(
            "mirror {mirror} was not altered. {loss}\n  To keep the records, leave {} in the list.\n  To accept the \
             loss, add --delete-older-records",
            self.keys.join(", ")
        )))
    }
}

impl AtStake for Option<NewlyCopied> {
    fn stakes(&self) -> Stakes {
        self.as_ref().map(|copied| copied.counted.stakes()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deleting_config_that_leaves_the_list_needs_a_check() {
        for (old, new, keys) in [
            (None, Some("cleanup.policy"), ""),
            (Some("cleanup.policy"), Some("cleanup.*,retention.ms"), ""),
            (Some("segment.ms"), None, ""),
            (Some("cleanup.policy"), None, "cleanup.policy"),
            (Some("retention.*,min.comp.*"), Some("retention.ms"), "retention.bytes min.compaction.lag.ms"),
        ] {
            let found = no_longer_excluded(old.map(str::to_owned), new.map(str::to_owned)).unwrap();
            assert_eq!(found.join(" "), keys, "{old:?} to {new:?}");
        }
    }

    #[test]
    fn an_unknown_loss_needs_the_flag() {
        for (unknown, delete_older_records, passes) in
            [(None, false, true), (Some("down"), false, false), (Some("down"), true, true)]
        {
            let counted = Resumption { unknown: unknown.map(str::to_owned), ..Default::default() };
            let copied = NewlyCopied { keys: vec!["cleanup.policy"], counted };
            assert_eq!(copied.check("dr", ConfigConsent { delete_older_records }).is_ok(), passes);
        }
    }
}
