//! Reads and writes the metadata record of an operation.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::config::mirror::mirror_config_def;
use common::metadata::commands::CommandResult;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, Progress, State, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::synchronous::claim::claim_of_operation;
use protocol::mirror::alter_fence::LONGEST_NAME;
use uuid::Uuid;

use crate::control::mirror::history;
use crate::control::mirror::sides::coverage::{free_waiting, restart_patterns};

/// A failover needs no level. If the log could not store it, its entries in the history stand for it.
pub fn find(image: &MetadataImage, id: Uuid) -> Option<MirrorOperation> {
    if let Some(stored) = image.operations.get(id) {
        return Some(MirrorOperation::clone(stored));
    }
    let entries = || image.commands.iter().filter(|entry| !id.is_nil() && entry.id == id);
    let first = entries().next().filter(|entry| entry.verb == Kind::Failover.name())?;
    let topics =
        entries().flat_map(|entry| entry.released.iter().flatten()).filter_map(|id| image.topic_by_id(*id));
    Some(MirrorOperation {
        id,
        mirror: first.mirror.as_str().into(),
        kind: Kind::Failover,
        topics: topics
            .map(|topic| OperationTopic { name: topic.name.to_string().into(), topic_id: topic.id.0 })
            .collect(),
        principal: first.principal.clone(),
        started_ms: first.at_ms,
        progress: Progress { step: Step::Releasing, ..Progress::default() },
        ..MirrorOperation::default()
    })
}

/// The record of a changed operation. At its end, its entries in the history get their result.
pub fn store(image: &MetadataImage, operation: &mut MirrorOperation, wall_ms: i64) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    operation.revision = image.offset.next().0;
    operation.progress.sync = claim_of_operation(image, operation, operation.progress.state);
    if !operation.is_running() {
        operation.ended_ms = Some(wall_ms);
        operation.consent.up_to = None;
        operation.configs = kept_configs(operation);
        // The command of a drill goes on with the test, and tells the result of the whole drill.
        if !operation.validate_only && (operation.kind != Kind::Drill || operation.note.verb.is_empty()) {
            let is_done = operation.progress.state == State::Done;
            let result = if is_done { CommandResult::Done } else { CommandResult::Failed };
            records = history::finished(image, operation, result, wall_ms);
        }
        records.extend(restart_patterns(image, operation));
    }
    records.extend(free_waiting(image, operation));
    records.push(MetadataRecord::MirrorOperation { operation: Arc::new(operation.clone()) });
    records
}

/// Enough of an alter to know a repetition: no secret, and no long value.
pub fn kept_configs(operation: &MirrorOperation) -> BTreeMap<String, Option<String>> {
    let mut configs = operation.configs.clone();
    for (key, value) in &mut configs {
        value.take_if(|value| {
            value.len() > LONGEST_NAME || mirror_config_def(key).is_none_or(|def| def.sensitive)
        });
    }
    configs
}
