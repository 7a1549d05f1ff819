//! Gathers what the plan must know of the target, and changes nothing: topics, free space, active groups, permissions.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use common::metadata::image::ConfigMap;
use common::security::acl::{Acls, Filter, Operation, Origin, wire};
use common::topic_patterns::SubscriptionPattern;
use protocol::ErrorCode;
use protocol::consumer_offsets::classic_consumer::Subscription;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeClusterRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
    GroupId, ListGroupsRequest, OffsetCommitRequest, ShareGroupDescribeRequest, WriteTxnMarkersRequest,
};

use super::backup::{Backup, Choice, SavedTopic};
use super::groups::OFFSETS_BY_NAME;
use super::kafka::{Kafka, check, patiently, topic_name};
use super::plan::{BusyGroups, Target, TargetTopic, replication_factor};
use super::topics;
use crate::admin::text;
use crate::failure::Failure;
use crate::site::Site;

/// Kafka checks the permissions of a request before it looks for the partition. So a request for a partition that no
/// topic has shows a missing permission, and changes nothing.
const NO_PARTITION: i32 = i32::MAX;
/// Some group of a large cluster is always rebalancing, so the wait is short.
const REBALANCE_TIME: Duration = Duration::from_secs(5);
const NEEDED: [Operation; 5] = [
    Operation::Read,
    Operation::Write,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::Delete,
];

fn is_internal(topic: &str) -> bool {
    topic.starts_with("__")
}

pub async fn take(kafka: &Kafka, site: &Site, backup: &Backup, choice: &Choice) -> Result<Target, Failure> {
    let mut target = Target { name: site.name().to_owned(), flags: site.flags(), ..Target::default() };
    for topic in kafka.metadata(None).await?.topics {
        target.topic_ids.extend(topic.name.map(|name| (name.to_string(), topic.topic_id)));
    }
    target.began_empty = target.topic_ids.keys().all(|name| is_internal(name));
    let brokers = kafka.brokers().await?;
    look_at_disks(kafka, &brokers, &mut target).await;

    let cluster = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    target.cluster_operations = kafka.ask(cluster).await?.cluster_authorized_operations;
    let listing = kafka.ask(Filter::default().listing()).await?;
    target.has_authorizer = listing.error_code != ErrorCode::SecurityDisabled.code();
    if listing.error_code == 0 {
        let acls = target.acls.insert(Acls::default());
        wire::listed(&listing).flatten().for_each(|listed| acls.set(listed.acl, Origin::operator()));
    }

    let names = Vec::from_iter(backup.topics.iter().map(|saved| saved.new_name.as_str()));
    let described = kafka.metadata(Some(&names)).await?.topics;
    let described: HashMap<&str, &MetadataResponseTopic> =
        described.iter().filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic))).collect();
    for saved in &backup.topics {
        let told =
            described.get(saved.new_name.as_str()).ok_or_else(|| Failure::not_told(&saved.new_name))?;
        target.topics.push(Box::pin(look_at_topic(kafka, saved, told, brokers.len())).await?);
    }
    target.busy_groups = Box::pin(busy_groups(kafka, backup)).await?;
    if let Some(name) = names.first() {
        target.may_pad = choice.same_offsets && patiently(async || may_pad(kafka, name).await).await?;
        target.denied_groups = Box::pin(patiently(async || denied_groups(kafka, backup, name).await)).await?;
    }
    Ok(target)
}

/// The disks also show the topics that this user may not describe.
async fn look_at_disks(kafka: &Kafka, brokers: &[String], target: &mut Target) {
    let mut free = Some(0_u64);
    for address in brokers {
        let told = kafka.ask_at(address, DescribeLogDirsRequest::default().with_topics(None), 4).await;
        let directories = told.map(|told| told.results).unwrap_or_default();
        free = free.filter(|_| !directories.is_empty());
        for directory in directories {
            let usable = u64::try_from(directory.usable_bytes).ok();
            free = free.zip(usable).map(|(free, usable)| free.saturating_add(usable));
            target.began_empty &=
                directory.topics.iter().all(|it| it.partitions.is_empty() || is_internal(&it.name));
        }
    }
    target.free_bytes = free;
}

async fn look_at_topic(
    kafka: &Kafka,
    saved: &SavedTopic,
    told: &MetadataResponseTopic,
    brokers: usize,
) -> Result<TargetTopic, Failure> {
    let is_lacking = |it: &Operation| wire::allows(told.topic_authorized_operations, *it) == Some(false);
    let (name, mut there) = (saved.new_name.as_str(), TargetTopic::default());
    there.lacks.extend(NEEDED.into_iter().filter(is_lacking));
    match ErrorCode::from_peer(told.error_code) {
        // Each permission includes DESCRIBE, so the user has none.
        ErrorCode::TopicAuthorizationFailed => there.lacks = NEEDED.to_vec(),
        ErrorCode::UnknownTopicOrPartition => {
            let replicas = replication_factor(saved, brokers);
            let tried = topics::create(kafka, saved, replicas, &ConfigMap::new(), true).await?;
            match ErrorCode::from_peer(tried.error_code) {
                ErrorCode::None => {}
                ErrorCode::TopicAuthorizationFailed => there.lacks.push(Operation::Create),
                _ => {
                    let what = format!("Kafka would not create {name}");
                    there.refusal =
                        Some(Failure::words(&what, tried.error_code, tried.error_message.as_deref()));
                }
            }
            there.replicas = replicas.max(tried.replication_factor);
            let configs = tried.configs.into_iter().flatten();
            there.configs =
                configs.map(|it| (it.name.to_string(), it.value.unwrap_or_default().to_string())).collect();
        }
        _ => {
            Failure::check(name, told.error_code, None)?;
            (there.id, there.partitions) = (Some(told.topic_id), told.partitions.len());
            let replicas = told.partitions.iter().map(|partition| partition.replica_nodes.len()).min();
            there.replicas = i16::try_from(replicas.unwrap_or(0)).unwrap_or(i16::MAX);
            let ends = kafka.log_ends(name, told.topic_id, there.partitions).await?;
            there.has_had_records = ends.iter().any(|end| *end > 0);
            if !there.lacks.contains(&Operation::DescribeConfigs) {
                there.configs = patiently(async || topics::describe(kafka, None, name, false).await).await?;
            }
        }
    }
    Ok(there)
}

pub async fn busy_groups(kafka: &Kafka, backup: &Backup) -> Result<BusyGroups, Failure> {
    let until = Instant::now() + REBALANCE_TIME;
    patiently(async || {
        let mut busy = BusyGroups::new();
        for address in kafka.brokers().await? {
            let listed = kafka.ask_at(&address, ListGroupsRequest::default(), 5).await?;
            check("the target's groups", listed.error_code, None)?;
            for group in listed.groups {
                if ["Empty", "Dead"].iter().any(|idle| group.group_state.eq_ignore_ascii_case(idle)) {
                    continue;
                }
                let topics = Box::pin(subscribed(kafka, &address, &group, backup)).await?;
                if topics.is_none() && group.group_state.ends_with("Rebalance") && Instant::now() < until {
                    return Err(Failure::timed_out("a group is rebalancing"));
                }
                busy.insert(group.group_id.to_string(), topics);
            }
        }
        Ok(busy)
    })
    .await
}

/// `None`: Kafka does not show it, as during the rebalance of a classic group.
async fn subscribed(
    kafka: &Kafka,
    address: &str,
    group: &ListedGroup,
    backup: &Backup,
) -> Result<Option<BTreeSet<String>>, Failure> {
    let (ids, mut topics, mut is_known) = (vec![group.group_id.clone()], BTreeSet::<String>::new(), true);
    if group.group_type.eq_ignore_ascii_case("consumer") {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
        let told = kafka.ask_at(address, request, 1).await?.groups;
        is_known = told.iter().all(|it| it.error_code == 0);
        let mut patterns = BTreeSet::<&str>::new();
        for member in told.iter().flat_map(|it| &it.members) {
            topics.extend(member.subscribed_topic_names.iter().map(|name| name.to_string()));
            patterns.extend(member.subscribed_topic_regex.as_deref());
        }
        for pattern in patterns.into_iter().filter(|pattern| !pattern.is_empty()) {
            let Ok(pattern) = SubscriptionPattern::new(pattern) else { return Ok(None) };
            topics
                .extend(backup.topics.iter().map(|it| it.new_name.clone()).filter(|it| pattern.matches(it)));
        }
    } else if group.group_type.eq_ignore_ascii_case("share") {
        let request = ShareGroupDescribeRequest::default().with_group_ids(ids);
        let told = kafka.ask_at(address, request, 1).await?.groups;
        is_known = told.iter().all(|it| it.error_code == 0);
        for member in told.iter().flat_map(|it| &it.members) {
            topics.extend(member.subscribed_topic_names.iter().map(|name| name.to_string()));
        }
    } else if group.protocol_type.as_str() == "consumer" {
        let told = kafka.ask_at(address, DescribeGroupsRequest::default().with_groups(ids), 5).await?.groups;
        is_known = told.iter().all(|it| it.error_code == 0);
        for member in told.iter().flat_map(|it| &it.members) {
            let Ok((subscription, _)) = Subscription::decode(&member.member_metadata) else {
                return Ok(None);
            };
            topics.extend(subscription.topics.iter().map(|name| name.to_string()));
        }
    } else if group.group_type.eq_ignore_ascii_case("streams") {
        is_known = false;
    }
    Ok(is_known.then_some(topics))
}

async fn any_broker(kafka: &Kafka) -> Result<String, Failure> {
    kafka.brokers().await?.pop().ok_or_else(|| Failure::timed_out("the target names no broker"))
}

/// Versions of Kafka differ in the permission that pads need, so Kafka itself is asked.
async fn may_pad(kafka: &Kafka, topic: &str) -> Result<bool, Failure> {
    let nowhere = WritableTxnMarkerTopic { name: topic_name(topic), partition_indexes: vec![NO_PARTITION] };
    let request = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker { topics: vec![nowhere], ..Default::default() }],
    };
    let answer = kafka.ask_at(&any_broker(kafka).await?, request, 1).await?;
    let mut told =
        answer.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
    Ok(told.all(|partition| partition.error_code != ErrorCode::ClusterAuthorizationFailed.code()))
}

async fn denied_groups(kafka: &Kafka, backup: &Backup, topic: &str) -> Result<Vec<String>, Failure> {
    let nowhere = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![OffsetCommitRequestPartition::default().with_partition_index(NO_PARTITION)]);
    // A broker that overlooks the partition still refuses the member and its generation (ADR 78).
    let stranger = OffsetCommitRequest::default()
        .with_member_id(text("kagami-permission-check"))
        .with_generation_id_or_member_epoch(i32::MAX)
        .with_topics(vec![nowhere]);
    let (address, mut denied) = (any_broker(kafka).await?, Vec::new());
    for group in backup.groups.keys() {
        let request = stranger.clone().with_group_id(GroupId(text(group)));
        let answer = kafka.ask_at(&address, request, OFFSETS_BY_NAME).await?;
        let mut told = answer.topics.iter().flat_map(|topic| &topic.partitions);
        if told.any(|partition| partition.error_code == ErrorCode::GroupAuthorizationFailed.code()) {
            denied.push(group.clone());
        }
    }
    Ok(denied)
}
