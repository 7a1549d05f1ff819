//! Decides a leader's changes to a *chain*, the backup of a compacted partition in the bucket: the whole cleaned log,
//! and then the later batches. After a restore, the leader must first download it (rules.md#tier-chains).

use std::sync::Arc;

use common::config::tiering::BACKUP_COMPACTED;
use common::ids::*;
use common::metadata::record::PartitionChange;
use common::metadata::tier::{Chain, ChainChange, ChainState, OpenRun};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use super::{Decided, outdated};
use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;

/// Brokers do not see the controller's file.
pub fn publish_key(image: &MetadataImage, settings: &ControlSettings) -> Vec<MetadataRecord> {
    let is_enabled = settings.backs_up_compacted;
    let differs = is_enabled != image.tiers.backs_up_compacted;
    Vec::from_iter(differs.then_some(MetadataRecord::CompactedBackup { is_enabled }))
}

/// The caller has checked that `leader` leads the partition. `new_run` is the run that it would get.
pub(super) fn change(
    image: &MetadataImage,
    id: TopicIdPartition,
    leader: BrokerId,
    change: &ChainChange,
    new_run: Result<OpenRun, ControlError>,
) -> Decided {
    let TopicIdPartition { topic_id, partition } = id;
    let mut state = image.tiers.chains.get(&id).map(|state| (**state).clone()).unwrap_or_default();
    match change {
        ChainChange::Loaded if !state.awaits_load => Ok(Vec::new()),
        ChainChange::Loaded => {
            // The other replicas are empty, so none of them may be elected before it has caught up.
            let change = PartitionChange {
                isr: Some(vec![leader]),
                elr: Some(Vec::new()),
                last_known_elr: Some(Vec::new()),
                ..PartitionChange::default()
            };
            let loaded = record(id, ChainState { awaits_load: false, ..state });
            Ok(vec![loaded, MetadataRecord::PartitionChange { topic_id, partition, change }])
        }
        ChainChange::GiveUp => match image.chain_to_load(id).filter(|chain| chain.tier.has_ranges()) {
            Some(chain) => Ok(vec![record(id, ChainState::given_up(chain, image.start_without(id, chain)))]),
            None => outdated("the partition has no records left to load"),
        },
        _ if state.awaits_load => outdated("no leader has loaded the restored records yet"),
        ChainChange::Drop => {
            let left = ChainState { complete: None, open_run: None, ..state.clone() };
            Ok(Vec::from_iter((left != state).then(|| record(id, left))))
        }
        _ if !image.tiers.backs_up_compacted => {
            refuse(ErrorCode::PolicyViolation, format!("the controller lacks {BACKUP_COMPACTED}=true"))
        }
        ChainChange::OpenRun => Ok(vec![record(id, ChainState { open_run: Some(new_run?), ..state })]),
        ChainChange::Commit { commit } => {
            let present = new_run?;
            if state.run_of(present.leader_epoch).is_none_or(|run| run.owner != present.run.owner) {
                return outdated("the chain has no open run of this leader epoch and owner");
            }
            state.commit(commit).or_else(outdated)?;
            // A copy gets the lost records from its source again.
            let is_copy = image.topic_by_id(topic_id).is_some_and(|topic| !topic.is_writable(partition));
            if state.lost.take_if(|lost| is_copy && lost.end <= commit.end).is_some() {
                return Ok(vec![record(id, state)]);
            }
            Ok(vec![MetadataRecord::ChainEnd { topic_id, partition, commit: commit.clone() }])
        }
    }
}

/// For a partition that a restore creates.
pub(super) fn restored(id: TopicIdPartition, chain: &Chain) -> Result<MetadataRecord, ControlError> {
    if !chain.is_consistent() {
        return refuse(
            ErrorCode::InvalidRequest,
            format!("the ranges of partition {} have a gap", id.partition),
        );
    }
    Ok(record(id, ChainState::restored(chain.clone())))
}

fn record(id: TopicIdPartition, state: ChainState) -> MetadataRecord {
    MetadataRecord::PartitionChain { topic_id: id.topic_id, partition: id.partition, state: Arc::new(state) }
}
