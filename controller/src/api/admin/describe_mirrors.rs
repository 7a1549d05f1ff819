//! DescribeMirrors: shows an operator the state of each mirrored partition, from the metadata and its leader's last
//! report. If neither gives the state, it is empty, with the reason that no report has arrived yet.

use std::sync::Arc;

use common::ids::TopicIdPartition;
use common::metadata::MetadataImage;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::{ConfigResourceType, TopicMirror};
use common::mirror_state::MirrorState;
use common::security::acl::Resource;
use common::service::Call;
use kagami_mirror::handlers::shown;
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::status::blocking_brokers::Hindrances;
use kagami_mirror::synchronous::status::{described_holds, described_sync};
use protocol::error_code::ErrorCode;
use protocol::messages::{BrokerId, TopicName};
use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionDetail, TopicPartitions};
use protocol::mirror::synchronous::{DescribedSync, SyncState};
use protocol::mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse};

use super::text;
use crate::api::mirror_reports::MirrorReport;
use crate::api::{ApiContext, cluster_report};
use crate::control::mirror::lookup::{BOOTSTRAP_SERVERS_CONFIG, is_released};

/// Shown instead of a state.
const NOT_REPORTED: &str = "not reported yet";

pub async fn handle(
    call: &Call,
    context: &ApiContext,
    request: DescribeMirrorsRequest,
) -> DescribeMirrorsResponse {
    if request.ask_brokers {
        return Box::pin(cluster_report::describe(call, context, request)).await;
    }
    let image = context.image();
    let all = request.mirror_names.as_ref().is_none_or(Vec::is_empty);
    let names: Vec<String> = if all {
        image.mirrors.keys().map(|name| name.to_string()).collect()
    } else {
        request.mirror_names.iter().flatten().map(|name| name.to_string()).collect()
    };
    let active = context.controller.is_active();
    let sees = |topic: &str| call.sees(Resource::Topic(topic));
    let holds = if all && active { described_holds(&image, &sees) } else { Vec::new() };
    let mirrors = names
        .into_iter()
        .map(|name| {
            if !active {
                return refused(
                    name,
                    ErrorCode::NotController,
                    ErrorCode::NotController.message().to_owned(),
                );
            }
            if !image.mirrors.contains_key(name.as_str()) {
                let message = format!("there is no mirror '{name}'");
                return refused(name, ErrorCode::UnknownMirror, message);
            }
            DescribedMirror { sync: sync_part(&image, &name, &sees), ..describe(context, &image, &name) }
        })
        .collect();
    shown(call, &request, DescribeMirrorsResponse { mirrors, holds, ..Default::default() })
}

fn sync_part(image: &MetadataImage, name: &str, sees: &dyn Fn(&str) -> bool) -> Option<DescribedSync> {
    let mut sync = described_sync(image, name, sees)?;
    if sync.state == SyncState::InSync {
        sync.reason =
            Some(Reason::new(ReasonCode::SyncUnknown, "only the brokers hear the source").described());
    }
    // Only a broker can read whether the source has won.
    if let Some(claim) = sync.failover.as_mut().filter(|claim| claim.needs_witness) {
        (claim.nothing_lost, claim.covers_patterns) = (false, false);
    }
    Some(sync)
}

fn refused(name: String, code: ErrorCode, message: String) -> DescribedMirror {
    DescribedMirror {
        error_code: code.code(),
        mirror_name: text(name),
        error_message: Some(text(message)),
        ..Default::default()
    }
}

fn describe(context: &ApiContext, image: &MetadataImage, name: &str) -> DescribedMirror {
    let (mut topics, hindrances) = (Vec::new(), Hindrances::of(image));
    for (topic_name, topic_id) in &image.topics.by_name {
        let Some(topic) = image.topic_by_id(*topic_id) else { continue };
        let Some(of) = topic.mirror.as_ref().filter(|of| &*of.mirror == name) else { continue };
        topics.push(TopicPartitions {
            topic_name: TopicName(text(topic_name.to_string())),
            topic_id: topic_id.0,
            partitions: topic
                .partitions
                .iter()
                .enumerate()
                .map(|(index, partition)| {
                    let mut told = detail(context, topic, of, index as i32, partition);
                    hindrances.explain(topic, &partition.registration, &mut told);
                    told
                })
                .collect(),
        });
    }
    let pending = image.pending_mirror_topics.iter().filter(|(_, mirror)| &***mirror == name);
    topics.extend(pending.map(|(topic, _)| {
        // The topic waits to be created: one line says so.
        let waits = PartitionDetail {
            partition_index: -1,
            state: text(MirrorState::Unknown.name()),
            reason: Some(text("waits to be created with the source's id")),
            ..Default::default()
        };
        TopicPartitions {
            topic_name: TopicName(text(topic.to_string())),
            partitions: vec![waits],
            ..Default::default()
        }
    }));
    DescribedMirror {
        mirror_name: text(name),
        topics,
        newest_number: image.commands.newest_number(),
        warning: image
            .config(ConfigResourceType::Mirror, name)
            .and_then(|values| common::config::mirror::security_warning(values))
            .map(text),
        source_bootstrap: image
            .config(ConfigResourceType::Mirror, name)
            .and_then(|map| map.get(BOOTSTRAP_SERVERS_CONFIG))
            .map(|value| text(value.clone())),
        source_cluster_id: image
            .mirrors
            .get(name)
            .and_then(|mirror| mirror.source_cluster_id.clone())
            .map(text),
        ..Default::default()
    }
}

fn detail(
    context: &ApiContext,
    topic: &TopicImage,
    of: &TopicMirror,
    index: i32,
    partition: &PartitionImage,
) -> PartitionDetail {
    let mut detail = PartitionDetail {
        partition_index: index,
        leader_id: BrokerId(partition.registration.leader.map_or(-1, |leader| leader.0)),
        writable: topic.is_writable(index),
        failover_accepted: topic.is_failover_accepted(),
        ..Default::default()
    };
    let term = context.controller.status().borrow().term;
    let report = context.reports.of(term, TopicIdPartition::new(topic.id, index), of.association);
    // The release stands from its commit on; clients find the partition writable once its leader has
    // heard of it. What the leader has not told (yet, or to an earlier active controller) is no reason to
    // hide what the image says.
    let heard = |report: &Arc<MirrorReport>| {
        report.writable || partition.registration.leader != Some(report.broker_id)
    };
    detail.writable &= report.as_ref().is_none_or(heard);
    if let Some(report) = &report {
        detail.source_offset = report.source_offset;
        detail.destination_offset = report.destination_offset;
        detail.lag = report.lag;
        detail.source_silent = report.source_silent;
        detail.state = text(report.state.name());
        detail.reason = Some(report.reason.clone()).filter(|reason| !reason.is_empty()).map(text);
        detail.since_ms = report.since_ms;
        detail.attempt = report.attempt;
        detail.next_retry_ms = report.next_retry_ms;
    } else {
        detail.reason = Some(text(NOT_REPORTED));
    }
    if is_released(partition, of) {
        // The image alone tells that it is writable, whatever the report still says.
        let release = partition.mirror.release.as_ref();
        detail.state = text(MirrorState::Stopped.name());
        detail.reason = of.source_gone.map(|gone| text(gone.reason(&of.mirror, &topic.name)));
        detail.lag = -1;
        detail.source_silent = false;
        detail.last_mirrored_offset =
            release.and_then(|release| release.offset).map_or(-1, |offset| offset.0);
    } else if of.removed && report.as_ref().is_some_and(|report| report.state == MirrorState::Stopped) {
        detail.reason = Some(text("not writable yet: the release is not committed"));
    }
    detail
}
