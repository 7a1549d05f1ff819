//! DescribeMirrors: the state and lag of the mirrored partitions that this broker leads, and its part of the status. A
//! client asks every broker and merges the answers. The coordinator reports the partitions without a leader. A client
//! that must miss none, though a broker does not answer, also asks for those that are led elsewhere.

use std::collections::HashMap;
use std::sync::Arc;

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::{PartitionImage, TopicImage};
use common::mirror_state::MirrorState;
use common::process::loaded_files;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use kagami_mirror::handlers::shown;
use kagami_mirror::reason::bearing::Mark;
use kagami_mirror::reason::evidence::Evidence;
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::rebuilt;
use kagami_mirror::status::answers::{Answer, Reporters, answers_of_mirror, cannot_ask_source, is_ready};
use kagami_mirror::status::backup::{concerns_backup, evidence_for_backup, is_judged_as_backup};
use kagami_mirror::status::blocking_brokers::Hindrances;
use kagami_mirror::synchronous::settling::obstacle;
use kagami_mirror::synchronous::status::{described_holds, join_sync};
use kagami_mirror::topics::expiry::Expiry;
use protocol::ErrorCode;
use protocol::messages::{BrokerId as WireBroker, TopicName};
use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionDetail, TopicPartitions};
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::synchronous::SyncState;
use protocol::mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse};

use crate::api::BrokerContext;
use crate::api::moving::{client_listeners, consumers};
use crate::api::remote::complete_point;
use broker_mirroring::Mirroring;
use broker_mirroring::coordinator::StateRecord;
use broker_mirroring::lag::Silence;
use broker_mirroring::synchronous::settler;
use broker_mirroring::view::{Now, ViewEntry};

use super::{bootstrap_of, evidence, past_retention, probes, text, witness_status};

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeMirrorsRequest,
) -> DescribeMirrorsResponse {
    let mirroring = &broker.mirroring;
    if request.version_only && call.may_quietly(Operation::ClusterAction, Resource::Cluster) {
        return version(mirroring);
    }
    if let Some(mirror) = &request.source_contact_of
        && call.may_quietly(Operation::ClusterAction, Resource::Cluster)
    {
        let source_answered_ms_ago = mirroring.source_answered_ms_ago(mirror).unwrap_or(-1);
        let handover = mirroring.hand_over(mirror, &request).map(Box::new);
        return DescribeMirrorsResponse { source_answered_ms_ago, handover, ..Default::default() };
    }
    if let Some(names) = &request.tiered_topics {
        return DescribeMirrorsResponse {
            tier: super::tier::of_topics(call, broker, names),
            ..Default::default()
        };
    }
    if request.include_readiness {
        let asked = asked_names(&request, &mirroring.cache.image());
        mirroring.manager.mirrors().await_first_answers(&asked).await;
    }
    let image = mirroring.cache.image();
    let asked = asked_names(&request, &image);
    let sees = |resource: Resource<'_>| call.may_quietly(Operation::Describe, resource);
    let sees_topic = |topic: &str| sees(Resource::Topic(topic));
    let mut response = DescribeMirrorsResponse::default();
    if request.mirror_names.as_ref().is_none_or(Vec::is_empty) {
        let mut site = broker.moving.described(&image);
        site.client_listeners = client_listeners::described(&image, call.listener());
        site.client_listeners.retain(|listener| listener.is_of_request || sees(Resource::Cluster));
        response.site = Some(site);
        response.holds = described_holds(&image, &sees_topic);
        for told in &mut response.holds {
            broker.transactions.describe_hold(&image, told, &sees_topic);
            let hold = image.sync_hold(&told.copy_cluster_id, &told.mirror_name);
            let now_ms = mirroring.clock.steady_ms();
            told.copy_silent_ms = hold.map_or(-1, |hold| broker.copy_contacts.silent_ms(hold, now_ms));
            if let Some(hold) = hold.filter(|_| request.include_served) {
                told.served = broker.copy_contacts.served(&image, hold, mirroring.broker, now_ms);
                told.served.iter_mut().filter(|it| !sees_topic(&it.name)).for_each(|it| it.name = text(""));
            }
            told.watch = hold
                .and_then(|hold| witness_status::of_source(broker, &image, hold, sees(Resource::Cluster)));
        }
    }
    let shared = if request.include_readiness { evidence::of_broker(broker, &image) } else { Vec::new() };
    for name in asked {
        let recorded =
            if leaderless(&image, &name) { mirroring.states.recorded_here(&name).await } else { Vec::new() };
        let recorded = recorded.into_iter().map(|(key, record)| (key.id(), record)).collect();
        let mut described = describe(mirroring, &image, &name, &request, &recorded);
        described.sync = mirroring.sync_part(&image, &described, request.include_sync_progress, &sees_topic);
        if let Some(arming) = described.sync.as_mut().and_then(|sync| sync.arming.as_mut())
            && let Some(own) = witness_status::of_standby(mirroring, &image, &name, sees(Resource::Cluster))
        {
            *arming = own;
        }
        if let Some(claim) = described.sync.as_mut().and_then(|sync| sync.failover.as_mut())
            && claim.needs_witness
        {
            let is_preview = request.include_settling && sees(Resource::Mirror(&name));
            claim.nothing_lost &=
                Box::pin(witness_status::could_win(mirroring, &image, &name, is_preview)).await;
            claim.covers_patterns &= claim.nothing_lost;
        }
        if let Some(claim) = described.sync.as_mut().and_then(|sync| sync.failover.as_mut())
            && request.include_settling
            && claim.transactions.is_none()
            && sees(Resource::Mirror(&name))
        {
            claim.transactions = Box::pin(settler::preview(mirroring, &image, &name)).await;
            // The client may not see a group, and then learns of it only by this field.
            claim.nothing_lost &= claim.transactions.as_ref().is_none_or(|it| it.groups_in_use.is_empty());
        }
        if request.include_readiness && described.error_code == ErrorCode::None.code() {
            let observed = evidence::of_mirror(broker, &image, &described, &shared);
            described.evidence = Some(observed.iter().map(Evidence::described).collect());
            let mut reasons = mirroring.readiness(&image, &described, &sees);
            reasons.extend(probes::faults_of_mirror(broker, &image, &name, &observed));
            described.readiness = Some(reasons);
            described.backup = complete_point::described(broker, &image, &name, sees(Resource::Cluster));
        }
        if request.include_past_retention && sees(Resource::Mirror(&name)) {
            described.past_retention =
                Box::pin(past_retention::described(call, mirroring, &image, &name)).await;
        }
        if request.include_consumers && call.may_quietly(Operation::ClusterAction, Resource::Cluster) {
            described.consumers = Box::pin(consumers::described(call, broker, &name)).await;
        }
        if request.include_syncs_at_failovers && call.may_quietly(Operation::ClusterAction, Resource::Cluster)
        {
            described.syncs_at_failovers = mirroring.manager.mirrors().syncs_at_failovers(&name);
            // The readiness check no longer has these reasons after a failover, but its report needs them.
            let missing = mirroring.manager.mirrors().missing_partitions(
                &name,
                &image,
                TopicImage::is_failover_accepted,
            );
            for reason in missing {
                described.readiness.get_or_insert_default().push(reason.reported());
            }
        }
        response.mirrors.push(described);
    }
    if request.include_readiness {
        response.log_damage = faults_outside_mirrors(broker, &image);
        response.evidence = Some(evidence::without_copy(&shared).iter().map(Evidence::described).collect());
        let of_sweep = broker.replicas.violations().of_sweep(mirroring.broker);
        response.log_damage.extend(of_sweep.map(|reason| reason.described()));
        let refused = mirroring.refusals.after_failover();
        let refused = kagami_report::refusals::reasons(refused, broker.node.id, sees(Resource::Cluster));
        response.log_damage.extend(refused.iter().map(|reason| reason.reported()));
        response.login_trouble = broker.node.logins.readiness().err().map(text);
    }
    if request.include_tier {
        let image = broker.metadata.image();
        response.tier = super::tier::described(call, broker, &image);
        response.not_tiered = super::tier::not_tiered(call, broker, &image);
    }
    if call.may_quietly(Operation::Describe, Resource::Cluster) {
        let failing = broker.failing_coordinator_partitions().into_iter().flat_map(|(topic, partitions)| {
            partitions.into_iter().map(move |partition| text(format!("{topic}-{partition}")))
        });
        response.failing_coordinator_partitions = Some(failing.collect());
        if request.include_readiness {
            response.certificate_ends_ms = broker.certificates.entrances.certificate_ends_ms().unwrap_or(-1);
            for what in Box::pin(loaded_files::not_loaded()).await {
                let detail = format!("broker {}: {what}", broker.node.id);
                response.log_damage.push(Reason::new(ReasonCode::NodeFilesNotLoaded, detail).reported());
            }
        }
    } else {
        // The texts of ACLs need the same right here as in DescribeAcls.
        let rounds = response.mirrors.iter_mut().filter_map(|mirror| mirror.acls.as_mut()?.round.as_mut());
        rounds.for_each(|round| round.named_to_delete.clear());
    }
    let response = shown(call, &request, response);
    let response = Box::pin(super::transactions::added(call, broker, &request, response)).await;
    Box::pin(super::cuts::with_cuts(mirroring, request.include_cuts, response)).await
}

/// The counts begin anew with each process, but its registration raises the metadata offset.
fn version(mirroring: &Mirroring) -> DescribeMirrorsResponse {
    let (view, replicas) = (mirroring.manager.view(), &mirroring.replicas);
    let version = vec![mirroring.cache.image().offset.0, view.changes(), replicas.changes_of_copies()];
    DescribeMirrorsResponse { version, ..Default::default() }
}

fn asked_names(request: &DescribeMirrorsRequest, image: &MetadataImage) -> Vec<String> {
    match &request.mirror_names {
        Some(names) if !names.is_empty() => names.iter().map(|name| name.to_string()).collect(),
        _ => image.mirrors.keys().map(|name| name.to_string()).collect(),
    }
}

pub fn faults_outside_mirrors(broker: &BrokerContext, image: &MetadataImage) -> Vec<DescribedReason> {
    let topics = image.topics.by_id.values();
    let ordinary =
        topics.filter(|topic| topic.mirror.as_ref().is_none_or(|of| !image.mirrors.contains_key(&of.mirror)));
    let damage = ordinary.flat_map(|topic| broker.mirroring.log_damage(topic));
    let damage = damage.map(|reason| reason.reported());
    // The check of a mirror names the listeners that follow it.
    let of_listeners = probes::faults_of_listeners(broker, |pair| {
        !image.mirrors.keys().any(|name| pair.follows_mirror(image, name))
    });
    let of_names = super::own_names::reasons(broker, image).map(|reason| reason.reported());
    damage.chain(of_listeners).chain(of_names).collect()
}

/// What the mirrors of a backup cannot copy, as far as this broker knows it.
pub fn marks(broker: &BrokerContext, image: &MetadataImage, earlier: &[Mark]) -> Vec<Mark> {
    let request = DescribeMirrorsRequest { include_readiness: true, ..Default::default() };
    let of_mirror = |name: &str| {
        let described = describe(&broker.mirroring, image, name, &request, &HashMap::new());
        let reasons = broker.mirroring.readiness(image, &described, &|_| true);
        kagami_mirror::status::backup::marks(image, &described, &reasons, earlier)
    };
    image
        .mirrors
        .keys()
        .filter(|name| is_judged_as_backup(image, name))
        .flat_map(|name| of_mirror(name))
        .collect()
}

/// A mirror as far as this broker knows it, for the metrics.
pub struct Standing {
    pub is_ready: bool,
    pub answers: Vec<Answer>,
    pub sync: SyncState,
}

pub fn standing(broker: &BrokerContext, image: &MetadataImage, name: &str, shared: &[Evidence]) -> Standing {
    let mirroring = &broker.mirroring;
    let request = DescribeMirrorsRequest { include_readiness: true, ..Default::default() };
    let mut described = describe(mirroring, image, name, &request, &HashMap::new());
    described.sync = mirroring.sync_part(image, &described, false, &|_| true);
    let mut observed = evidence::of_mirror(broker, image, &described, shared);
    let mut reasons = mirroring.readiness(image, &described, &|_| true);
    reasons.extend(probes::faults_of_mirror(broker, image, name, &observed));
    if is_judged_as_backup(image, name) {
        reasons.retain(concerns_backup);
        observed = observed.into_iter().map(evidence_for_backup).collect();
    }
    let answers = answers_of_mirror(&reasons, &observed, Reporters::OneBroker, cannot_ask_source(&described));
    let is_ready = is_ready(&reasons, answers.iter().flat_map(|answer| &answer.missing));
    Standing { is_ready, answers, sync: join_sync(&[described.sync.as_ref()], true).state }
}

fn describe(
    mirroring: &Mirroring,
    image: &MetadataImage,
    name: &str,
    request: &DescribeMirrorsRequest,
    recorded: &HashMap<TopicIdPartition, StateRecord>,
) -> DescribedMirror {
    let mut described = DescribedMirror { mirror_name: text(name), ..Default::default() };
    let Some(mirror) = image.mirrors.get(name) else {
        described.error_code = ErrorCode::UnknownMirror.code();
        described.error_message = Some(text(format!("there is no mirror '{name}'")));
        return described;
    };
    described.newest_number = image.commands.newest_number();
    described.source_bootstrap = bootstrap_of(image, name).map(text);
    described.warning = super::warning_of(image, name).map(text);
    described.source_cluster_id = mirror.source_cluster_id.clone().map(text);
    described.group_offsets = mirroring.manager.mirrors().group_offsets(name);
    if let Some(trouble) = mirroring.manager.mirrors().current_trouble(name, image) {
        described.source_error = Some(text(trouble.why.to_string()));
        described.source_error_parts = Some(Box::new(trouble.why.parts()));
    }
    described.listing_fails = mirroring.manager.mirrors().listing_fails(name);
    described.acls = mirroring.manager.mirrors().acls(name);
    described.skipped_topics = mirroring.manager.mirrors().skipped_topics(name);
    if mirroring.states.coordinates_mirror(name) {
        kagami_mirror::topics::skipped::add_stored(image, name, &mut described.skipped_topics);
    }
    let (now, expiry) = (mirroring.manager.now(), Expiry::of(image, name));
    let hindrances = Hindrances::of(image);
    let source_trouble = mirroring.manager.source_trouble(name).map(text);
    for topic_id in image.topics.by_name.values() {
        let Some(topic) = image.topic_by_id(*topic_id) else { continue };
        let is_pushed = image.pushes.get(topic_id).is_some_and(|push| *push.mirror == *name);
        if !is_pushed && topic.mirror.as_ref().is_none_or(|mirror| &*mirror.mirror != name) {
            continue;
        }
        let (mut partitions, settling) = (Vec::new(), obstacle(image, topic));
        for (index, partition) in (0..).zip(topic.partitions.iter()) {
            let id = TopicIdPartition::new(topic.id, index);
            match partition.registration.leader {
                Some(leader) if leader == mirroring.broker => {
                    let entry = mirroring.manager.view().get(id);
                    let mut detail = led(topic, index, partition, entry.as_ref(), leader, now);
                    if detail.reason.is_none() && asks_source(&detail) {
                        detail.reason.clone_from(&source_trouble);
                    }
                    if let Some(why) =
                        settling.as_ref().filter(|_| *detail.state == *MirrorState::Stopped.name())
                    {
                        detail.reason = Some(text(why.to_string()));
                        detail.reason_codes = Some(vec![why.code.name().into()]);
                    }
                    add_bounds(mirroring, id, &mut detail);
                    if detail.complete_ms_ago < 0 {
                        let at_ms =
                            rebuilt::complete_ms(image, topic, index, Offset(detail.destination_offset));
                        detail.complete_ms_ago =
                            at_ms.map_or(-1, |at_ms| now.wall_ms.saturating_sub(at_ms).max(0));
                    }
                    if is_pushed {
                        mirroring.manager.pushers().describe(id, request.include_push_maps, &mut detail);
                    }
                    partitions.push(detail);
                }
                leader => match recorded.get(&id).filter(|_| leader.is_none()) {
                    Some(record) => partitions.push(leaderless_detail(topic, index, record)),
                    None if request.include_led_elsewhere
                        || (request.include_readiness && leader.is_none()) =>
                    {
                        partitions.push(elsewhere_detail(topic, index, leader))
                    }
                    None => {}
                },
            }
        }
        for detail in &mut partitions {
            detail.failover_accepted = topic.is_failover_accepted();
            detail.is_source_gone = topic.mirror.as_ref().is_some_and(|of| of.source_gone.is_some());
            if let Some(partition) = image.partition(TopicIdPartition::new(topic.id, detail.partition_index))
            {
                hindrances.explain(topic, &partition.registration, detail);
            }
        }
        if let Some(expiry) = &expiry {
            expiry.mark(topic, &mut partitions);
        }
        if !partitions.is_empty() {
            described.topics.push(TopicPartitions {
                topic_name: TopicName(text(&*topic.name)),
                partitions,
                topic_id: topic.id.0,
            });
        }
    }
    described.topics.extend(pending(mirroring, image, name));
    described
}

/// The log end in every state, and the bounds within which copied group offsets are kept.
fn add_bounds(mirroring: &Mirroring, id: TopicIdPartition, detail: &mut PartitionDetail) {
    let Some(status) = mirroring.replicas.partition(id).map(|partition| partition.status()) else { return };
    // The image has a release a moment before the replica takes writes.
    detail.writable &= status.writable;
    // A known lag comes with its own two ends, which were read at one moment.
    if detail.lag < 0 {
        detail.destination_offset = status.log_end_offset.0;
    }
    if *detail.state == *MirrorState::Mirroring.name() && status.is_leader() && !status.recovering {
        detail.leader_epoch = status.leader_epoch.0;
        detail.log_start_offset = status.log_start_offset.0;
        detail.last_stable_offset = status.last_stable_offset.0;
        detail.high_watermark = status.high_watermark.0;
    }
}

fn leaderless(image: &MetadataImage, mirror: &str) -> bool {
    let of_mirror =
        |topic: &&Arc<TopicImage>| topic.mirror.as_ref().is_some_and(|topic| &*topic.mirror == mirror);
    image
        .topics
        .by_id
        .values()
        .filter(of_mirror)
        .any(|topic| topic.partitions.iter().any(|partition| partition.registration.leader.is_none()))
}

/// Topics that wait to be created: each has one line that says so. The broker that asks the source for the topic also
/// says what is in the way, and names itself as the leader, so that its line counts.
fn pending<'a>(
    mirroring: &'a Mirroring,
    image: &'a MetadataImage,
    mirror: &'a str,
) -> impl Iterator<Item = TopicPartitions> + 'a {
    let of_mirror = image.pending_mirror_topics.iter().filter(move |(_, pending)| &***pending == mirror);
    of_mirror.map(move |(topic, _)| {
        let obstacle = mirroring.manager.waits_for(mirror, topic);
        let asker = if obstacle.is_some() { mirroring.broker.0 } else { -1 };
        let mut reason = "waits to be created with the source's id".to_owned();
        if let Some(obstacle) = obstacle.filter(|obstacle| !obstacle.is_empty()) {
            reason = format!("{reason}: {obstacle}");
        }
        TopicPartitions {
            topic_name: TopicName(text(&**topic)),
            partitions: vec![PartitionDetail {
                partition_index: -1,
                state: text(MirrorState::Unknown.name()),
                reason: Some(text(reason)),
                leader_id: WireBroker(asker),
                ..Default::default()
            }],
            ..Default::default()
        }
    })
}

/// States in which a partition has no fetcher yet that would know of a silent source.
fn asks_source(detail: &PartitionDetail) -> bool {
    [MirrorState::Unknown, MirrorState::Preparing].iter().any(|state| *detail.state == *state.name())
}

/// The source had deleted the topic before its failover.
fn source_gone(topic: &TopicImage) -> Option<String> {
    let mirror = topic.mirror.as_ref()?;
    Some(mirror.source_gone?.reason(&mirror.mirror, &topic.name))
}

fn led(
    topic: &TopicImage,
    index: i32,
    partition: &PartitionImage,
    entry: Option<&ViewEntry>,
    leader: BrokerId,
    now: Now,
) -> PartitionDetail {
    let mut detail = PartitionDetail {
        partition_index: index,
        state: text(MirrorState::Unknown.name()),
        leader_id: WireBroker(leader.0),
        writable: topic.is_writable(index),
        ..Default::default()
    };
    if let Some(entry) = entry {
        let seen = entry.seen(now);
        detail.source_offset = seen.source.map_or(-1, |offset| offset.0);
        detail.destination_offset = seen.destination.map_or(-1, |offset| offset.0);
        detail.lag = seen.lag.unwrap_or(-1);
        detail.source_silent = seen.silence == Some(Silence::Source);
        detail.source_answered_ms_ago = seen.answered_ms_ago.unwrap_or(-1);
        detail.complete_ms_ago = seen.complete_ms_ago.unwrap_or(-1);
        detail.unconfirmed_ms =
            seen.complete_ms_ago.map_or(0, |shown| seen.confirmed_ms_ago.map_or(-1, |ago| ago - shown));
        detail.state = text(entry.report.state.name());
        detail.reason = (!seen.reason.is_empty()).then(|| text(seen.reason));
        let code = entry.report.reason_code.or(seen.is_stalled.then_some(ReasonCode::Stalled));
        let code = code.or(seen.awaits_eviction.then_some(ReasonCode::AwaitsEviction));
        let awaits_release = entry.report.state == MirrorState::Stopped && topic.is_failover_accepted();
        let code = code.or_else(|| entry.report.wait.filter(|_| !awaits_release)?.code());
        let code = code.or(seen.awaits_replicas.then_some(ReasonCode::SourceTakesNoWrites));
        let code = code.or(seen.is_unconfirmed.then_some(ReasonCode::SourceUnconfirmed));
        detail.reason_codes = code.map(|code| {
            let codes = entry.paused.then_some(ReasonCode::Paused).into_iter().chain([code]);
            codes.map(|code| code.name().into()).collect()
        });
        detail.since_ms = entry.report.since_ms;
        detail.attempt = i32::try_from(entry.report.attempt).unwrap_or(i32::MAX);
        detail.next_retry_ms = entry.report.next_retry_ms;
        if awaits_release {
            detail.reason = Some(text("not writable yet: the release is not committed"));
        }
    }
    if topic.is_writable(index) {
        // The image alone tells that it is writable.
        detail.state = text(MirrorState::Stopped.name());
        detail.reason = source_gone(topic).map(text);
        detail.reason_codes = None;
        detail.lag = -1;
        detail.source_silent = false;
        let release = partition.mirror.release.as_ref();
        detail.last_mirrored_offset =
            release.and_then(|release| release.offset).map_or(-1, |offset| offset.0);
    }
    detail
}

/// What the image alone tells.
fn elsewhere_detail(topic: &TopicImage, index: i32, leader: Option<BrokerId>) -> PartitionDetail {
    let reason = leader.map_or_else(|| "no leader".to_owned(), |leader| format!("broker {leader} leads it"));
    let writable = topic.is_writable(index);
    let state = if writable { MirrorState::Stopped } else { MirrorState::Unknown };
    PartitionDetail {
        partition_index: index,
        state: text(state.name()),
        reason: Some(text(reason)),
        leader_id: WireBroker(leader.map_or(-1, |leader| leader.0)),
        writable,
        ..Default::default()
    }
}

fn leaderless_detail(topic: &TopicImage, index: i32, record: &StateRecord) -> PartitionDetail {
    PartitionDetail {
        partition_index: index,
        writable: topic.is_writable(index),
        state: text(record.state.name()),
        reason: Some(text("no leader; as last recorded")),
        since_ms: record.since_ms,
        attempt: i32::try_from(record.attempt).unwrap_or(i32::MAX),
        next_retry_ms: record.next_retry_ms,
        last_mirrored_offset: record.last_mirrored_offset.map_or(-1, |offset| offset.0),
        ..Default::default()
    }
}
