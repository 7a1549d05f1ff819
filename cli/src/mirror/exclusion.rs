//! The topic configs that a mirror does not copy. An excluded config can protect the last copy of records, so `alter`
//! and `apply` ask the brokers before the mirror begins to copy that config (ADR 36). The same holds for a copy that
//! loses its own retention (ADR 138).

use std::collections::BTreeMap;

use clap::Args;
use cli_support::admin::configs::{Stored, alter_mirror, configs_of};
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::mirror::alteration::{self, asks_source_to_wait, has_secret, operation, protects_records};
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use common::config::mirror::own_retention::TOPICS as OWN_RETENTION;
use common::config::mirror::{TopicPropertiesExclude, list_items, validate_mirror_config};
use kagami_mirror::operation::following::{self, EXCLUDE, no_longer_excluded};
use protocol::mirror::PreviewMirrorOperationRequest as Request;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::operations::Kind;
use serde_json::Value;

use super::resumption::Resumption;
use crate::mirror::results::tell;

#[derive(Args, Clone, Copy, Default)]
pub struct ConfigConsent {
    /// Go on although the change makes the mirror copy topic configs that delete more records, such as a shorter
    /// retention, or takes a copy out of mirror.own.retention.topics. These records are not saved.
    #[arg(long)]
    pub delete_older_records: bool,
}

pub fn excluded(list: Option<String>) -> Result<TopicPropertiesExclude, Failure> {
    following::excluded(list).map_err(Failure::refused)
}

/// `seen` is the loss that a person has seen.
pub async fn alter(
    session: &mut Session,
    mirror: &str,
    changes: &Stored,
    consent: ConfigConsent,
    seen: Option<&NewlyCopied>,
) -> Result<(), Failure> {
    let shown = seen.and_then(|seen| seen.counted.limit());
    alteration::alter(session, mirror, changes, consent.delete_older_records, shown).await
}

/// Whether the controller accepts the values. Changes nothing.
pub async fn validate(session: &mut Session, mirror: &str, changes: &Stored) -> Result<(), Failure> {
    let mut plain = changes.clone();
    if let Some(new) = changes.get(OWN_RETENTION) {
        validate_mirror_config(OWN_RETENTION, new.as_deref().unwrap_or_default())
            .map_err(|error| Failure::refused(error.to_string()))?;
        // This request has no consent, so the controller would refuse a shorter list.
        if may_end_own_retention(&configs_of(session, mirror).await?.unwrap_or_default(), changes) {
            plain.remove(OWN_RETENTION);
        }
    }
    alter_mirror(session, mirror, &plain, true).await
}

/// Whether an expression leaves the list. The cluster finds out whether a copy leaves with it.
fn may_end_own_retention(stored: &Stored, changes: &Stored) -> bool {
    let (Some(Some(old)), Some(new)) = (stored.get(OWN_RETENTION), changes.get(OWN_RETENTION)) else {
        return false;
    };
    let kept = list_items(OWN_RETENTION, new.as_deref().unwrap_or_default());
    list_items(OWN_RETENTION, old).iter().any(|expression| !kept.contains(expression))
}

/// The checks of `alter`, without the count of `NewlyCopied`. Changes nothing.
pub async fn check_alter(session: &mut Session, mirror: &str, changes: &Stored) -> Result<(), Failure> {
    validate(session, mirror, changes).await?;
    if !asks_source_to_wait(changes) || has_secret(changes) {
        return Ok(());
    }
    let mut operation = operation(mirror, changes);
    operation.request.configs.retain(|config| !protects_records(config.name.as_str()));
    operation.validate(session).await
}

/// What the copies delete under a new list.
pub struct NewlyCopied {
    keys: Vec<&'static str>,
    ends_own_retention: bool,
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
        let lists = changes.iter().filter(|(key, _)| protects_records(key));
        let configs = Vec::from_iter(
            lists.map(|(key, new)| MirrorConfig { name: text(key), value: new.as_deref().map(text) }),
        );
        if configs.is_empty() {
            return Ok(None);
        }
        let mut stored = configs_of(session, mirror).await?.unwrap_or_default();
        let keys = match changes.get(EXCLUDE) {
            Some(new) => {
                no_longer_excluded(stored.remove(EXCLUDE).flatten(), new.clone()).map_err(Failure::refused)?
            }
            None => Vec::new(),
        };
        let ends_own_retention = may_end_own_retention(&stored, changes);
        if keys.is_empty() && !ends_own_retention {
            return Ok(None);
        }
        let mut request =
            Request { mirror_name: text(mirror), kind: Kind::Alter, configs, ..Default::default() };
        request.consent.delete_older_records = consent.delete_older_records;
        let counted = Box::pin(Resumption::ask(session, &request)).await;
        Ok(Some(NewlyCopied { keys, ends_own_retention, counted }))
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
        let (older, list) = (&self.counted.older, if self.keys.is_empty() { OWN_RETENTION } else { EXCLUDE });
        let history = (older.retained > 0).then(|| {
            format!(
                "Without their own retention, the copies delete {} that the source no longer has. No broker saves them.",
                older.amount()
            )
        });
        let stricter = older.stricter_configs().map(|text| format!("With the new {list}, {text}."));
        let unknown = self.counted.unknown.as_ref().map(|why| {
            let causes = self.keys_and("retention");
            format!("Whether the source's {causes} would delete more records here is not known: {why}.")
        });
        [history, stricter, unknown].into_iter().flatten().reduce(|first, second| format!("{first} {second}"))
    }

    /// The newly copied keys, and these words if a copy may lose its own retention.
    fn keys_and(&self, words: &'static str) -> String {
        Vec::from_iter(self.keys.iter().copied().chain(self.ends_own_retention.then_some(words))).join(", ")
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
            self.keys_and("the topics")
        )))
    }
}

impl AtStake for NewlyCopied {
    fn stakes(&self) -> Stakes {
        self.counted.stakes()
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
            let copied = NewlyCopied { keys: vec!["cleanup.policy"], ends_own_retention: false, counted };
            assert_eq!(copied.check("dr", ConfigConsent { delete_older_records }).is_ok(), passes);
        }
    }
}
