//! PURE: an *operation* is a request such as a failover or a failback, stored with its present step so that the cluster
//! finishes it even if the client or a controller dies. The image keeps the running and the newest ended ones (ADR 58).

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::StrBytes;
use protocol::mirror::CommandNote;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::operations::{
    ChangeKind, Inheritance, KafkaChange, KafkaPreview, LostRange, PartitionLoss, PreviewNote,
    PreviewedTopic, StepProposal,
};
pub use protocol::mirror::operations::{
    Kind, OperationConsent, OperationOptions, OperationTopic, Progress, State, Step,
};
use protocol::mirror::patterns::{Coverage, TopicFilter};
use protocol::mirror::plan_mirror::StricterConfig;
use protocol::mirror::preview::{PreviewReason, PreviewSummary, TopicCounts};
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::synchronous::FailoverClaim;
use uuid::Uuid;

use super::fields::{Field, FieldError, Reader, Writer, codes, fields};
use super::record::MetadataRecord;

/// The code of the reason that `MirrorOperation::had_probe_accepted` looks for.
pub const PROBE_ACCEPTED: &str = "probe_accepted";
/// Dry runs count apart, so a script that previews in a loop pushes out no real operation.
const KEPT_OPERATIONS: usize = 100;
/// Of the ended operations together, and again of the ended dry runs. The newest is always kept.
const KEPT_BYTES: usize = 32 << 20;
/// What a topic, a partition or a line of a preview takes besides its name.
const BYTES_OF_AN_ITEM: usize = 64;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorOperation {
    pub id: Uuid,
    pub mirror: Arc<str>,
    pub kind: Kind,
    pub topics: Vec<OperationTopic>,
    /// The request has named no topics.
    pub is_all: bool,
    pub validate_only: bool,
    pub consent: OperationConsent,
    pub options: OperationOptions,
    /// Of an `Alter`. Never a secret.
    pub configs: BTreeMap<String, Option<String>>,
    /// This field and the next two are for the history.
    pub principal: String,
    pub address: String,
    pub note: CommandNote,
    pub started_ms: i64,
    pub ended_ms: Option<i64>,
    /// The metadata offset of the last change.
    pub revision: i64,
    pub progress: Progress,
    /// The source's half of a switchover has stopped the patterns of its mirror.
    pub has_stopped_patterns: bool,
}

fields!(MirrorOperation {
    id,
    mirror,
    kind,
    topics,
    is_all,
    validate_only,
    consent,
    options,
    configs,
    principal,
    address,
    note,
    started_ms,
    ended_ms,
    revision,
    progress,
    has_stopped_patterns
});
fields!(OperationTopic { name, topic_id });
fields!(OperationConsent { delete_local_records, recopy, delete_older_records, no_salvage, up_to, @4 carry_deletions_and_acls, @4 fewer_replicas, @5 two_writers, @8 leave_deletions_and_acls });
fields!(OperationOptions {
    force,
    fail_fast,
    duration_ms,
    move_clients,
    accept_differences,
    peer_name,
    no_padding,
    no_settle,
    @4 source_cluster_id,
    @4 fence_source,
    @5 detach
} without fence_rule);
fields!(CommandNote { id, verb, from_console, drill_ms, ends_drill, history_seen });
fields!(Progress { state, step, reason, error_code, loss, fence_version, ticket, preview, sync, @4 plan, @4 inheritance, @4 coverage, @4 role_change });
fields!(PreviewSummary { topics, reasons, left_out });
fields!(TopicCounts {
    name,
    partitions,
    cut_offsets,
    cut_records,
    oldest_ms,
    newest_ms,
    to_copy,
    older_records,
    retained_records
});
fields!(PreviewReason { reason, may_pass });
fields!(Inheritance { configs, warnings });
fields!(MirrorConfig { name, value });
fields!(FailoverClaim { nothing_lost, sync_topics, transactions, @4 covers_patterns, @5 needs_witness });
fields!(Coverage { patterns, late, refused });
fields!(TopicFilter { include, exclude });
fields!(KafkaPreview { topics, changes, notes, pause_ms, @4 carried });
fields!(PreviewedTopic { name, partitions, to_push, kept_there, repairs, pads, shifts, is_copied_whole });
fields!(KafkaChange { kind, name, text });
fields!(PreviewNote { reason, group });
fields!(DescribedReason { code, fails, topic, text, command, more } without arguments);
fields!(PartitionLoss { topic, topic_id, partition, cut, older_records, stricter_configs });
fields!(LostRange { from, end, last_epoch });
fields!(StricterConfig { name, old_value, new_value });
codes!(Kind {
    0 Add, 1 Failover, 2 Drill, 3 Undo, 4 Failback, 5 Resume, 6 Alter, 7 SwitchoverSource, 8 SwitchoverCopy, 9 Unfence,
    10 SwitchoverFromKafka, 11 FailbackToKafka, 12 SwitchoverToKafka, 13 CancelPush, @4 14 ChangeSource
});
codes!(Step {
    0 Checking, 1 Releasing, 2 Preparing, 3 Ready, 4 Fenced, 5 Confirmed, 6 Sealed, 8 Cancelling, 9 Opening,
    10 Starting
});
codes!(ChangeKind {
    0 CreateTopic, 1 AddPartitions, 2 SetConfig, 3 RestoreConfig, 4 Records, 5 Pads, 6 Repairs, 7 Tombstones,
    8 GroupOffsets, @4 9 DeleteRecords, @4 10 DeleteGroup, @4 11 AddAcl, @4 12 RemoveAcl
});
codes!(State { 0 Running, 1 Done, 2 Failed, 3 Cancelled });

impl Field for StrBytes {
    fn put(&self, out: &mut Writer) {
        self.to_string().put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<StrBytes, FieldError> {
        <String as Field>::take(input).map(StrBytes::from_string)
    }
}

impl MirrorOperation {
    pub fn is_running(&self) -> bool {
        self.progress.state == State::Running
    }

    /// Of a preview. The controller gives each operation that it stores an id.
    pub fn is_unstored(&self) -> bool {
        self.validate_only && self.id.is_nil()
    }

    /// Such an operation is never forgotten, because it keeps its mirror from sending another probe (ADR 78).
    pub fn had_probe_accepted(&self) -> bool {
        self.progress.reason.as_ref().is_some_and(|reason| reason.code.as_str() == PROBE_ACCEPTED)
    }

    /// A proposal that follows the present step, and changes nothing yet.
    pub fn proposal(&self) -> StepProposal {
        StepProposal {
            id: self.id,
            follows: self.revision,
            progress: self.progress.clone(),
            ..Default::default()
        }
    }

    /// An estimate of what each node keeps in memory.
    pub fn bytes(&self) -> usize {
        let losses = self.progress.loss.iter().chain(&self.consent.up_to).flatten();
        let of_loss = |loss: &PartitionLoss| {
            let configs = loss.stricter_configs.iter();
            let configs = configs
                .map(|one| BYTES_OF_AN_ITEM + one.name.len() + one.old_value.len() + one.new_value.len());
            loss.topic.len() + configs.sum::<usize>()
        };
        let configs =
            self.configs.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, String::len));
        let texts =
            self.topics.iter().map(|topic| topic.name.len()).chain(losses.map(of_loss)).chain(configs);
        self.items() * BYTES_OF_AN_ITEM + texts.sum::<usize>()
    }

    fn items(&self) -> usize {
        let losses = self.progress.loss.iter().chain(&self.consent.up_to);
        let previewed =
            |all: &KafkaPreview| all.topics.len() + all.changes.len() + all.carried.len() + all.notes.len();
        self.topics.len()
            + losses.map(Vec::len).sum::<usize>()
            + self.progress.plan.as_ref().map_or(0, |plan| plan.topics.len() + plan.reasons.len())
            + self.progress.preview.as_ref().map_or(0, previewed)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Operations {
    running: imbl::OrdMap<Uuid, Arc<MirrorOperation>>,
    /// Oldest first.
    ended: Arc<Vec<Arc<MirrorOperation>>>,
}

impl Operations {
    pub fn get(&self, id: Uuid) -> Option<&Arc<MirrorOperation>> {
        self.running.get(&id).or_else(|| self.ended.iter().find(|ended| ended.id == id))
    }

    pub fn running(&self) -> impl Iterator<Item = &Arc<MirrorOperation>> {
        self.running.values()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<MirrorOperation>> {
        self.ended.iter().chain(self.running())
    }

    /// Cannot fail, so it never refuses the batch of a failover.
    pub(crate) fn set(&mut self, operation: &Arc<MirrorOperation>) {
        let ended = Arc::make_mut(&mut self.ended);
        ended.retain(|other| other.id != operation.id);
        if operation.is_running() {
            self.running.insert(operation.id, operation.clone());
            return;
        }
        self.running.remove(&operation.id);
        let (mut count, mut bytes) = (1, operation.bytes());
        ended.reverse();
        ended.retain(|older| {
            if older.validate_only != operation.validate_only || older.had_probe_accepted() {
                return true;
            }
            (count, bytes) = (count + 1, bytes + older.bytes());
            count <= KEPT_OPERATIONS && bytes <= KEPT_BYTES
        });
        ended.reverse();
        ended.push(operation.clone());
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        out.extend(
            self.iter().map(|operation| MetadataRecord::MirrorOperation { operation: operation.clone() }),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ended_operations_are_forgotten_and_dry_runs_push_out_no_others() {
        let mut operations = Operations::default();
        let mut set = |id, state, validate_only| {
            let (id, progress) = (Uuid::from_u128(id), Progress { state, ..Default::default() });
            operations.set(&Arc::new(MirrorOperation { id, validate_only, progress, ..Default::default() }));
        };
        set(0, State::Running, false);
        (1..=300).for_each(|id| set(id, State::Done, id > 150));
        let kept: Vec<u128> = operations.iter().map(|operation| operation.id.as_u128()).collect();
        assert_eq!(kept, Vec::from_iter((51..=150).chain(201..=300).chain([0])));
    }

    #[test]
    fn large_operations_are_forgotten_sooner() {
        let mut operations = Operations::default();
        let topics = vec![OperationTopic { name: "t".repeat(249).into(), ..Default::default() }; 50_000];
        for id in 1..=4 {
            let (id, progress) = (Uuid::from_u128(id), Progress { state: State::Done, ..Default::default() });
            operations.set(&Arc::new(MirrorOperation {
                id,
                topics: topics.clone(),
                progress,
                ..Default::default()
            }));
        }
        assert_eq!(Vec::from_iter(operations.iter().map(|operation| operation.id.as_u128())), [3, 4]);
    }
}
