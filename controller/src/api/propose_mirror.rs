//! ProposeMirror: a broker asks to commit what its mirroring needs, such as a truncation, a topic of the source, or
//! that a partition becomes writable. This file decodes the items, and `control::mirror::propose` decides on them.

use common::ids::*;
use common::metadata::access::AccessChanges;
use common::metadata::record::{CutKind, OffsetRange};
use common::metadata::settlements::Settlement;
use common::metadata::start_points::{FirstListing, StartChoice, StartFrom, StartPoint};
use common::metadata::tier::Mark;
use common::metadata::uncopied::UncopiedSettings;
use common::mirror_state::SourceGone;
use common::security::acl::Acl;
use kagami_mirror::sides::direction::chain_of;
use kagami_mirror::synchronous::report::SyncReport;
use kagami_mirror::synchronous::witness::proposal::WitnessProposal;
use protocol::proto::controller as wire;
use tonic::Status;

use super::{ApiContext, sender, topic_id, uuid};
use crate::control::mirror::access::acls::AclChanges;
use crate::control::mirror::operation::Deciding;
use crate::control::mirror::propose::{Proposal, check_sender, propose};
use crate::control::mirror::sides::writer_epochs::{SourceChains, adopted};
use crate::control::mirror::topics::cut::{CutRequest, RaiseRequest};
use crate::control::mirror::topics::from_source::SourceTopic;
use crate::control::mirror::topics::orphan_expiry::{Orphan, aged};
use crate::control::mirror::topics::record_deletions::DeletionRequest;
use crate::control::mirror::topics::release::ReleaseRequest;
use crate::control::mirror::topics::start_points::StartRequest;
use crate::control::mirror::topics::uncopied;
use crate::control::mirror::witness;

pub async fn propose_mirror(
    context: &ApiContext,
    request: wire::ProposeMirrorRequest,
) -> Result<wire::ProposeMirrorResponse, Status> {
    let sender = sender(request.broker_id, request.broker_epoch);
    // The cuts stand first among the proposals.
    let waits: Vec<bool> = request.cuts.iter().map(|cut| cut.has_open_transaction).collect();
    let chains = source_chains(&request)?;
    let settings = uncopied_settings(&request)?;
    let orphans = orphans(&request)?.filter(|_| context.config.delete_topic_enable);
    let contention = request.witness.as_ref().map(witness_proposal).transpose()?;
    let proposals = proposals(request)?;
    if proposals
        .iter()
        .any(|one| matches!(one, Proposal::SyncReport { report: SyncReport::Spent { .. }, .. }))
    {
        context.claiming_failovers.await_decided().await;
    }
    if contention.is_some() && !proposals.is_empty() {
        return Err(Status::invalid_argument("a step of the witness comes alone"));
    }
    let outcome = context
        .controller
        .write("mirror", move |op| {
            if let Some(proposal) = contention {
                check_sender(op.image, sender)?;
                let mut deciding = Deciding {
                    image: op.image,
                    settings: op.settings,
                    random: &mut *op.random,
                    wall_ms: op.wall_ms,
                };
                let decided = witness::decide(&mut deciding, sender.broker_id, &proposal);
                return Ok(decided.map(|result| vec![result.map(|()| None)]));
            }
            let timed = proposals.into_iter().enumerate().map(|(place, proposal)| match waits.get(place) {
                Some(true) => proposal.once_all_know(op.image, op.heartbeats),
                _ => proposal,
            });
            let proposals: Vec<Proposal> = timed.collect();
            let mut decided = propose(op.image, op.settings, sender, &proposals, op.random)?;
            decided.records.extend(adopted(op.image, &decided.records, chains));
            decided.records.extend(uncopied::records(op.image, settings));
            if let Some((mirror, told)) = orphans {
                decided.records.extend(aged(op.image, op.wall_ms, &mirror, &told));
            }
            Ok(decided)
        })
        .await;
    match outcome {
        Ok(committed) => Ok(wire::ProposeMirrorResponse {
            error_code: 0,
            results: committed
                .response
                .into_iter()
                .map(|result| match result {
                    Ok(remark) => wire::propose_mirror_response::Result {
                        error_code: 0,
                        error_message: remark.unwrap_or_default(),
                    },
                    Err(error) => wire::propose_mirror_response::Result {
                        error_code: i32::from(error.code.code()),
                        error_message: error.message,
                    },
                })
                .collect(),
            metadata_offset: committed.offset.0,
        }),
        Err(error) => {
            let (error_code, _) = context.refused(error)?;
            Ok(wire::ProposeMirrorResponse { error_code, results: Vec::new(), metadata_offset: -1 })
        }
    }
}

/// In the order in which the results are given.
fn proposals(request: wire::ProposeMirrorRequest) -> Result<Vec<Proposal>, Status> {
    let mut proposals = Vec::new();
    for cut in &request.cuts {
        proposals.push(Proposal::Cut(cut_request(cut)?));
    }
    for release in &request.releases {
        proposals.push(Proposal::Release(ReleaseRequest {
            id: TopicIdPartition::new(topic_id(&release.topic_id)?, release.partition),
            leader_epoch: LeaderEpoch(release.leader_epoch),
            association: Association(release.association),
            offset: (release.offset >= 0).then_some(Offset(release.offset)),
            checked_cut_id: release.checked_cut_id,
        }));
    }
    for raise in &request.raises {
        proposals.push(Proposal::Raise(RaiseRequest {
            id: TopicIdPartition::new(topic_id(&raise.topic_id)?, raise.partition),
            leader_epoch: LeaderEpoch(raise.leader_epoch),
            minimum: LeaderEpoch(raise.minimum),
        }));
    }
    for deleted in &request.source_deleted {
        proposals.push(Proposal::SourceDeleted {
            topic_id: topic_id(&deleted.topic_id)?,
            association: Association(deleted.association),
            gone: if deleted.made_anew { SourceGone::MadeAnew } else { SourceGone::Deleted },
        });
    }
    for source in request.sources {
        proposals
            .push(Proposal::Source { mirror: source.mirror, source_cluster_id: source.source_cluster_id });
    }
    for create in request.creates {
        proposals.push(Proposal::Create(SourceTopic {
            topic_id: topic_id(&create.topic_id)?,
            mirror: create.mirror,
            name: create.topic,
            partitions: create.partitions,
            replication_factor: create.replication_factor as usize,
            configs: create.configs.into_iter().collect(),
        }));
    }
    for grow in request.grows {
        proposals.push(Proposal::Grow {
            topic_id: topic_id(&grow.topic_id)?,
            mirror: grow.mirror,
            partitions: grow.partitions,
        });
    }
    for configs in request.configs {
        proposals.push(Proposal::Configs {
            topic_id: topic_id(&configs.topic_id)?,
            mirror: configs.mirror,
            set: configs.set.into_iter().collect(),
            unset: configs.unset,
        });
    }
    if let Some(changes) = request.acls {
        let (copy, withdraw) = (acls(&changes.copy)?, acls(&changes.withdraw)?);
        proposals.push(Proposal::Acls(AclChanges {
            revoke: acls(&changes.revoke)?,
            mirror: changes.mirror,
            copy,
            withdraw,
        }));
    }
    for told in &request.source_ids {
        proposals.push(Proposal::SourceId {
            topic_id: topic_id(&told.topic_id)?,
            association: Association(told.association),
            source_id: topic_id(&told.source_id)?,
        });
    }
    for start in &request.start_points {
        proposals.push(Proposal::StartPoint(start_request(start)?));
    }
    if let Some(listing) = request.first_listing {
        let topics = listing.topics.iter().map(|topic| Ok((topic_id(&topic.topic_id)?, topic.partitions)));
        let topics = topics.collect::<Result<FirstListing, Status>>()?;
        proposals.push(Proposal::FirstListing { mirror: listing.mirror, topics });
    }
    for deletion in &request.deletions {
        proposals.push(Proposal::Deletion(DeletionRequest {
            id: TopicIdPartition::new(topic_id(&deletion.topic_id)?, deletion.partition),
            leader_epoch: LeaderEpoch(deletion.leader_epoch),
            offsets: OffsetRange { from: Offset(deletion.from), end: Offset(deletion.end) },
        }));
    }
    for told in request.sync_reports {
        let report =
            SyncReport::of_proposal(&told).ok_or_else(|| Status::invalid_argument("unknown report"))?;
        proposals.push(Proposal::SyncReport { mirror: told.mirror, report });
    }
    for lift in request.sync_lifts {
        proposals.push(Proposal::SyncLift {
            copy_cluster_id: lift.copy_cluster_id,
            mirror: lift.mirror,
            hold_id: lift.hold_id,
        });
    }
    if let Some(told) = request.settlement {
        let settlement = Settlement::from_bytes(&told.settlement)
            .ok_or_else(|| Status::invalid_argument("unreadable settlement"))?;
        proposals.push(Proposal::Settle { mirror: told.mirror, settlement });
    }
    if let Some(told) = request.skipped_topics {
        proposals.push(Proposal::SkippedTopics { mirror: told.mirror, topics: told.topics });
    }
    if let Some(told) = request.access {
        let changes = AccessChanges::from_bytes(&told.changes)
            .ok_or_else(|| Status::invalid_argument("unreadable survey"))?;
        proposals.push(Proposal::Access { mirror: told.mirror, changes });
    }
    Ok(proposals)
}

fn witness_proposal(proposed: &wire::propose_mirror_request::Witness) -> Result<WitnessProposal, Status> {
    WitnessProposal::of_proposal(proposed).ok_or_else(|| Status::invalid_argument("unknown term or step"))
}

fn start_request(start: &wire::propose_mirror_request::StartPoint) -> Result<StartRequest, Status> {
    let from =
        StartFrom::of_timestamp(start.from).ok_or_else(|| Status::invalid_argument("unknown start"))?;
    Ok(StartRequest {
        id: TopicIdPartition::new(topic_id(&start.topic_id)?, start.partition),
        leader_epoch: LeaderEpoch(start.leader_epoch),
        start: StartPoint {
            association: Association(start.association),
            choice: StartChoice { from, skips_old_format: start.skips_old_format },
            offset: Offset(start.offset),
            replaced: Offset(start.replaced),
        },
    })
}

fn orphans(request: &wire::ProposeMirrorRequest) -> Result<Option<(String, Vec<Orphan>)>, Status> {
    let Some(told) = &request.orphans else { return Ok(None) };
    let mut orphans = Vec::new();
    for topic in &told.topics {
        let (id, association) = (topic_id(&topic.topic_id)?, Association(topic.association));
        orphans.push(Orphan { id, association, age_ms: topic.age_ms });
    }
    Ok(Some((told.mirror.clone(), orphans)))
}

fn source_chains(request: &wire::ProposeMirrorRequest) -> Result<SourceChains, Status> {
    let mut chains = SourceChains::new();
    for told in &request.source_chains {
        let epochs = told.epochs.iter().map(|epoch| (epoch.number, epoch.cluster_id.as_str(), epoch.id));
        chains.insert((topic_id(&told.topic_id)?, Association(told.association)), chain_of(epochs));
    }
    Ok(chains)
}

fn uncopied_settings(request: &wire::ProposeMirrorRequest) -> Result<uncopied::Told, Status> {
    let mut all = uncopied::Told::new();
    for told in &request.uncopied {
        let settings = UncopiedSettings::from_bytes(&told.settings)
            .ok_or_else(|| Status::invalid_argument("unreadable settings of a source"))?;
        all.insert((topic_id(&told.topic_id)?, Association(told.association)), settings);
    }
    Ok(all)
}

fn acls(proposed: &[wire::propose_mirror_request::Acl]) -> Result<Vec<Acl>, Status> {
    let read: Result<Vec<Acl>, _> = proposed.iter().map(Acl::of_proposal).collect();
    read.map_err(|error| Status::invalid_argument(error.to_string()))
}

fn cut_request(cut: &wire::propose_mirror_request::Cut) -> Result<CutRequest, Status> {
    Ok(CutRequest {
        id: TopicIdPartition::new(topic_id(&cut.topic_id)?, cut.partition),
        leader_epoch: LeaderEpoch(cut.leader_epoch),
        kind: match cut.kind {
            0 => CutKind::Preparing,
            1 => CutKind::Stopping,
            2 => CutKind::Loss,
            3 => CutKind::Source,
            other => return Err(Status::invalid_argument(format!("unknown kind of cut {other}"))),
        },
        association: (cut.association >= 0).then_some(Association(cut.association)),
        offset: Offset(cut.offset),
        highest_batch_epoch: LeaderEpoch(cut.highest_batch_epoch),
        directory: DirectoryId(uuid(&cut.directory)?),
        only_release: cut.only_release,
        source_cut_id: (cut.source_cut_id > 0).then_some(CutId(cut.source_cut_id)),
        log_end: (cut.kind == 2).then_some(Offset(cut.log_end)),
        mark: match &cut.mark[..] {
            [] => None,
            bytes => {
                Some(Mark::from_bytes(bytes).ok_or_else(|| Status::invalid_argument("unreadable mark"))?)
            }
        },
    })
}
