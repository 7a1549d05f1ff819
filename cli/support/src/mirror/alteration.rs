//! Changes the configs of a mirror. A change that can delete records, or that makes the source wait, is an operation.

use common::config::mirror::own_retention::TOPICS as OWN_RETENTION;
use common::config::mirror::synchronous::{AUTOMATIC_FAILOVER, MODE, TOPICS};
use kagami_mirror::operation::following::EXCLUDE;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::operations::Kind;
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::synchronous::SyncMode;

use super::wish::is_secret;
use crate::admin::configs::{Stored, alter_mirror};
use crate::admin::history::Command;
use crate::admin::operation::Operation;
use crate::admin::text;
use crate::failure::Failure;
use crate::session::Session;

/// The cluster counts again, and holds the change to the flag, and to the loss that a person has seen.
pub async fn alter(
    session: &mut Session,
    mirror: &str,
    changes: &Stored,
    delete_older_records: bool,
    shown: Option<Vec<PlannedTopic>>,
) -> Result<(), Failure> {
    let needs_check = changes.keys().any(|key| protects_records(key)) || asks_source_to_wait(changes);
    // An operation cannot keep a secret during its check, and only an operation can end a copy's own retention.
    let is_one_operation = needs_check && !has_secret(changes);
    let (checked, plain): (Stored, Stored) =
        changes.clone().into_iter().partition(|(key, _)| is_one_operation || key == OWN_RETENTION);
    if !checked.is_empty() {
        let mut operation = operation(mirror, &checked);
        operation.request.consent.delete_older_records = delete_older_records;
        operation.shown = shown;
        operation.start(session).await?;
    }
    if is_one_operation { Ok(()) } else { alter_mirror(session, mirror, &plain, false).await }
}

/// Whether a change of this mirror config can delete records.
pub fn protects_records(key: &str) -> bool {
    [EXCLUDE, OWN_RETENTION].contains(&key)
}

/// `value` is that of `mirror.sync.mode`, or `None` for its default. The cluster refuses other words.
pub fn mode_named(value: Option<&str>) -> SyncMode {
    let is_named =
        |mode: &SyncMode| value.is_some_and(|value| value.trim().eq_ignore_ascii_case(mode.name()));
    SyncMode::ALL.iter().copied().find(is_named).unwrap_or_default()
}

/// Then a broker first asks whether the source can wait. The mode off must need neither broker nor source.
pub fn asks_source_to_wait(changes: &Stored) -> bool {
    let wants_witness = matches!(changes.get(AUTOMATIC_FAILOVER), Some(Some(value)) if value.trim() != "off");
    match changes.get(MODE) {
        Some(value) => mode_named(value.as_deref()) != SyncMode::Off,
        None => wants_witness || changes.contains_key(TOPICS),
    }
}

pub fn has_secret(changes: &Stored) -> bool {
    changes.keys().any(|key| is_secret(key))
}

pub fn operation(mirror: &str, changes: &Stored) -> Operation {
    let mut operation = Operation::new(Kind::Alter, mirror, Command::new("alter").note());
    let configs = changes
        .iter()
        .map(|(key, value)| MirrorConfig { name: text(key), value: value.as_deref().map(text) });
    operation.request.configs = configs.collect();
    operation
}
