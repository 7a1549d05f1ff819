//! ProposeMirror: decides what brokers ask to commit as they mirror, such as cuts, releases, and the source's topics,
//! configs and ACLs. The accepted items form one atomic batch, and each item has a result of its own.

use std::collections::{BTreeMap, HashSet};

use common::config::mirror::synchronous::SyncSettings;
use common::ids::*;
use common::metadata::access::AccessChanges;
use common::metadata::record::CutKind;
use common::metadata::settlements::Settlement;
use common::metadata::start_points::FirstListing;
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::SourceGone;
use kagami_mirror::synchronous::report::SyncReport;
use protocol::error_code::ErrorCode;

use super::access::acls::{self, AclChanges};
use super::access::quotas;
use super::synchronous::{self, terms};
use super::topics::cut::{CutRequest, RaiseRequest, cut, raise};
use super::topics::from_source::{self, SourceTopic};
use super::topics::record_deletions::{self, DeletionRequest};
use super::topics::release::{ReleaseRequest, release};
use super::topics::start_points::{self, StartRequest};
use crate::control::broker::{Sender, check_broker_epoch};
use crate::control::heartbeat::Heartbeats;
use crate::control::reassignment::complete_after_loss;
use crate::control::result::{ControlError, ControllerResult, refuse};
use crate::control::settings::ControlSettings;
use crate::control::topic::Randomness;

/// One item.
#[derive(Clone, Debug, PartialEq)]
pub enum Proposal {
    Cut(CutRequest),
    /// A cut that waits until this broker knows of the association.
    EarlyCut {
        id: TopicIdPartition,
        behind: BrokerId,
    },
    Release(ReleaseRequest),
    Raise(RaiseRequest),
    SourceDeleted {
        topic_id: TopicId,
        association: Association,
        gone: SourceGone,
    },
    Source {
        mirror: String,
        source_cluster_id: String,
    },
    Create(SourceTopic),
    Grow {
        mirror: String,
        topic_id: TopicId,
        partitions: i32,
    },
    Configs {
        mirror: String,
        topic_id: TopicId,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    },
    Acls(AclChanges),
    Access {
        mirror: String,
        changes: AccessChanges,
    },
    SourceId {
        topic_id: TopicId,
        association: Association,
        source_id: TopicId,
    },
    StartPoint(StartRequest),
    Deletion(DeletionRequest),
    FirstListing {
        mirror: String,
        topics: FirstListing,
    },
    SkippedTopics {
        mirror: String,
        topics: Vec<String>,
    },
    SyncReport {
        mirror: String,
        report: SyncReport,
    },
    SyncLift {
        copy_cluster_id: String,
        mirror: String,
        hold_id: i64,
    },
    Settle {
        mirror: String,
        settlement: Settlement,
    },
}

/// What an item touches. Two items of one batch cannot touch the same: both would be decided on the
/// image before the batch.
#[derive(PartialEq, Eq, Hash)]
enum Subject<'a> {
    Partition(TopicIdPartition),
    Topic(TopicId),
    NewTopic(&'a str),
    Mirror(&'a str),
    Acls,
    Hold(&'a str, &'a str),
}

impl Proposal {
    /// For the cut of a log with an open transaction. Any unfenced broker may be the coordinator, and only a
    /// coordinator that knows the association refuses the commit (rules.md#coordinators-know-before-the-cut).
    pub fn once_all_know(self, image: &MetadataImage, heartbeats: &Heartbeats) -> Proposal {
        let Proposal::Cut(CutRequest { id, association: Some(association), .. }) = self else { return self };
        let behind = heartbeats.first_behind(image, MetadataOffset(association.0));
        behind.map_or(self, |behind| Proposal::EarlyCut { id, behind })
    }

    fn subject(&self) -> Subject<'_> {
        match self {
            Proposal::Cut(cut) => Subject::Partition(cut.id),
            Proposal::EarlyCut { id, .. } => Subject::Partition(*id),
            Proposal::Release(release) => Subject::Partition(release.id),
            Proposal::Raise(raise) => Subject::Partition(raise.id),
            Proposal::Deletion(deletion) => Subject::Partition(deletion.id),
            Proposal::StartPoint(start) => Subject::Partition(start.id),
            Proposal::SourceDeleted { topic_id, .. }
            | Proposal::SourceId { topic_id, .. }
            | Proposal::Grow { topic_id, .. }
            | Proposal::Configs { topic_id, .. } => Subject::Topic(*topic_id),
            Proposal::Source { mirror, .. }
            | Proposal::Access { mirror, .. }
            | Proposal::SkippedTopics { mirror, .. }
            | Proposal::FirstListing { mirror, .. }
            | Proposal::SyncReport { mirror, .. }
            | Proposal::Settle { mirror, .. } => Subject::Mirror(mirror),
            Proposal::SyncLift { copy_cluster_id, mirror, .. } => Subject::Hold(copy_cluster_id, mirror),
            Proposal::Create(topic) => Subject::NewTopic(&topic.name),
            Proposal::Acls(_) => Subject::Acls,
        }
    }
}

/// For each item a remark or a refusal.
pub type ProposeResults = Vec<Result<Option<String>, ControlError>>;

pub fn check_sender(image: &MetadataImage, sender: Sender) -> Result<(), ControlError> {
    check_broker_epoch(image, sender)?;
    if image.brokers.get(&sender.broker_id).is_some_and(|broker| broker.fenced) {
        return refuse(ErrorCode::StaleBrokerEpoch, format!("broker {} is fenced", sender.broker_id));
    }
    Ok(())
}

/// Decides all items on one image.
pub fn propose(
    image: &MetadataImage,
    settings: &ControlSettings,
    sender: Sender,
    proposals: &[Proposal],
    random: &mut dyn Randomness,
) -> Result<ControllerResult<ProposeResults>, ControlError> {
    check_sender(image, sender)?;
    let mut records: Vec<MetadataRecord> = Vec::new();
    let mut touched = HashSet::new();
    let mut created_ids = HashSet::new();
    let mut patterns = from_source::CompiledPatterns::new();
    let results = proposals
        .iter()
        .map(|proposal| {
            if !touched.insert(proposal.subject()) {
                return refuse(
                    ErrorCode::OperationNotAttempted,
                    "an earlier item of the request touches the same",
                );
            }
            let broker = sender.broker_id;
            let (new, remark) = match proposal {
                Proposal::Cut(request) => {
                    let mut new = cut(image, broker, request)?;
                    if request.kind == CutKind::Loss {
                        new.extend(complete_after_loss(image, settings, request.id));
                    }
                    (new, None)
                }
                Proposal::EarlyCut { behind, .. } => {
                    let why = format!(
                        "a transaction is open, so the cut waits until broker {behind} knows of the mirror or is fenced"
                    );
                    return refuse(ErrorCode::ConcurrentTransactions, why);
                }
                Proposal::Release(request) => (release(image, broker, request)?, None),
                Proposal::Raise(request) => (raise(image, broker, request)?, None),
                Proposal::StartPoint(request) => (start_points::start_point(image, broker, request)?, None),
                Proposal::Deletion(request) => (record_deletions::requested(image, broker, request)?, None),
                Proposal::FirstListing { mirror, topics } => (start_points::first_listing(image, mirror, topics), None),
                Proposal::SkippedTopics { mirror, topics } => {
                    (Vec::from_iter(kagami_mirror::topics::skipped::record(image, mirror, topics)), None)
                }
                Proposal::SyncReport { mirror, report } => {
                    if matches!(report, SyncReport::Anchored { .. }) {
                        terms::require_eligible(image, mirror, &SyncSettings::of(image, mirror))?;
                    }
                    (synchronous::report(image, mirror, *report, terms::fresh(random)), None)
                }
                Proposal::SyncLift { copy_cluster_id, mirror, hold_id } => {
                    (synchronous::lift_after_timeout(image, copy_cluster_id, mirror, *hold_id), None)
                }
                Proposal::Settle { mirror, settlement } => (synchronous::settle(image, mirror, settlement), None),
                Proposal::SourceDeleted { topic_id, association, gone } => {
                    from_source::source_deleted(image, *topic_id, *association, *gone)?
                }
                Proposal::Source { mirror, source_cluster_id } => {
                    from_source::source_cluster(image, settings, mirror, source_cluster_id)?
                }
                Proposal::SourceId { topic_id, association, source_id } => {
                    from_source::source_id(image, *topic_id, *association, *source_id)?
                }
                Proposal::Acls(changes) => acls::sync(image, settings, changes)?,
                Proposal::Access { mirror, changes } => quotas::sync(image, settings, mirror, changes)?,
                Proposal::Create(topic) => {
                    if !created_ids.insert(topic.topic_id) {
                        return refuse(ErrorCode::TopicAlreadyExists, "two topics with one id");
                    }
                    from_source::create(image, settings, topic, &mut patterns, random)?
                }
                Proposal::Grow { mirror, topic_id, partitions } => {
                    from_source::grow_topic(image, mirror, *topic_id, *partitions, random).inspect_err(|_| {
                        records.extend(from_source::refused_growth(image, mirror, *topic_id, *partitions));
                    })?
                }
                Proposal::Configs { mirror, topic_id, set, unset } => {
                    from_source::sync_configs(image, settings, mirror, *topic_id, set, unset)?
                }
            };
            records.extend(new);
            Ok(remark)
        })
        .collect();
    Ok(ControllerResult::new(records, results))
}

#[cfg(test)]
#[path = "propose_tests.rs"]
mod tests;
