//! Gathers what the plan must know of the target, and changes nothing: topics, free space, active groups, permissions.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cli_support::admin::text;
use cli_support::command_config;
use cli_support::failure::Failure;
use cli_support::site::Site;
use common::config::mirror::login::{Login, UNKNOWN_USER};
use common::metadata::image::ConfigMap;
use common::security::acl::{Operation, wire};
use common::topic_patterns::SubscriptionPattern;
use futures::{StreamExt, TryStreamExt, stream};
use protocol::consumer_offsets::classic_consumer::Subscription;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeClusterRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    MetadataResponse, OffsetCommitRequest, ShareGroupDescribeRequest, WriteTxnMarkersRequest,
};
use protocol::{ApiKey, ErrorCode};

use super::backup::{Backup, SavedTopic};
use super::configs::{self, BEHIND, Changes, LEAST_LAG, Loan, Shown};
use super::groups::{GROUPS_AT_ONCE, OFFSETS_BY_NAME};
use super::kafka::{Kafka, check, topic_name};
use super::plan::{BusyGroups, Target, TargetTopic};
use super::topics::{self, Negotiated};
use super::{access, disks};

/// Kafka checks the permissions of a request before it looks for the partition. So a request for a partition that no
/// topic has shows a missing permission, and changes nothing.
const NO_PARTITION: i32 = i32::MAX;
/// Some group of a large cluster is always rebalancing, so the wait is short.
const REBALANCE_TIME: Duration = Duration::from_secs(5);
const TOPICS_AT_ONCE: usize = 512;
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

/// `listing` has all topics of the target. Those that are `ours` do not count against an empty target.
pub async fn take(
    kafka: &Kafka,
    site: &Site,
    backup: &Backup,
    (listing, is_ours): (&MetadataResponse, &dyn Fn(&str) -> bool),
) -> Result<Target, Failure> {
    let (name, flags, unserved) = (site.name().to_owned(), site.flags(), kafka.unserved());
    let mut target = Target { name, flags, unserved, cluster_operations: i32::MIN, ..Target::default() };
    target.is_source = listing.cluster_id.as_deref().is_some_and(|id| backup.sources.contains(id));
    let settings = site.file().map(|(path, what)| command_config::settings(path, &what)).transpose()?;
    target.principal =
        Some(Login::of(&settings.unwrap_or_default()).principal()).filter(|it| !it.ends_with(UNKNOWN_USER));
    for topic in &listing.topics {
        target.topic_ids.extend(topic.name.as_ref().map(|name| (name.to_string(), topic.topic_id)));
    }
    target.has_strimzi = target.topic_ids.keys().any(|name| name.contains("strimzi"))
        || listing.brokers.iter().any(|broker| broker.host.contains("-kafka-brokers."));
    let brokers = kafka.brokers().await?;
    let disks = Box::pin(disks::look(kafka, &brokers, None)).await;
    target.began_empty =
        target.topic_ids.keys().chain(&disks.topics).all(|name| is_internal(name) || is_ours(name));
    target.directories = disks.is_complete.then_some(disks.directories);

    if target.serves(ApiKey::DescribeCluster) {
        let cluster = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        target.cluster_operations = kafka.ask(cluster).await?.cluster_authorized_operations;
    }
    if target.serves(ApiKey::DescribeAcls) {
        let acls = kafka.patiently(async || access::list_acls(kafka, None).await).await?;
        target.has_authorizer = matches!(acls, Ok(_) | Err(ErrorCode::ClusterAuthorizationFailed));
        target.acls = acls.ok();
    }

    // A broker that is down still counts, if a partition names it.
    let replicas = listing.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.replica_nodes);
    let known =
        BTreeSet::from_iter(replicas.chain(listing.brokers.iter().map(|it| &it.node_id)).map(|id| id.0));
    let alike = BTreeSet::from_iter(target.topic_ids.keys().map(|name| name.replace('.', "_")));
    let cluster = Cluster { brokers: known.len(), alike, may_create: target.may(Operation::Create) };
    let looks = stream::iter(&backup.topics).map(|saved| Box::pin(look_at_topic(kafka, saved, &cluster)));
    target.topics = looks.buffered(TOPICS_AT_ONCE).try_collect().await?;
    target.busy_groups = Box::pin(busy_groups(kafka, backup)).await?;
    if let Some(name) = backup.topics.first().map(|saved| saved.new_name.as_str()) {
        target.denied_groups =
            Box::pin(kafka.patiently(async || denied_groups(kafka, backup, name).await)).await?;
    }
    let lacks_key = target.topics.iter().any(|it| !it.configs.is_empty() && !it.configs.contains_key(BEHIND));
    // A hosted Kafka may hide the key. That request has its version 4 since Kafka 3.6.
    target.is_too_old =
        lacks_key && kafka.version(ApiKey::AddPartitionsToTxn).is_some_and(|version| version < 4);
    Ok(target)
}

/// What the look at each topic must know of the cluster.
struct Cluster {
    brokers: usize,
    /// The names of its topics, with `_` for each dot. Kafka allows no two names that are alike in this way.
    alike: BTreeSet<String>,
    may_create: bool,
}

/// The configs to borrow, as far as Kafka accepts them, and whether it has refused a compaction lag. The inner error
/// names a config that the restore cannot do without.
pub async fn borrowed(
    saved: &SavedTopic,
    (in_force, replicas): (&ConfigMap, i16),
    validate: impl AsyncFn(&Changes) -> Result<Option<String>, Failure>,
) -> Result<Result<(ConfigMap, bool), String>, Failure> {
    let candidates = configs::to_borrow(saved, in_force, replicas);
    let Negotiated { accepted, refused } = Box::pin(topics::negotiate(&candidates, &validate)).await?;
    if let Some((key, answer)) = refused.iter().find(|(key, _)| configs::is_essential(key)) {
        let value = candidates[key][0].as_deref().unwrap_or_default();
        return Ok(Err(format!(
            "the restore needs {key}={value}, so that Kafka deletes and changes no record. {answer}"
        )));
    }
    let accepted = accepted.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    Ok(Ok((accepted, refused.contains_key(LEAST_LAG))))
}

/// Validates the configs for the time of the restore, and those for its end.
async fn try_configs(
    saved: &SavedTopic,
    there: &mut TargetTopic,
    validate: impl AsyncFn(&Changes) -> Result<Option<String>, Failure>,
) -> Result<(), Failure> {
    match Box::pin(borrowed(saved, (&there.configs, there.replicas), &validate)).await? {
        // Nobody can ask about the changes of a topic that does not exist. A target with one rule likely has the other.
        Ok(found) => (there.borrowed, there.has_fixed_policy) = found,
        Err(refusal) => there.refusal = Some(refusal),
    }
    let (loan, shown) = (Loan::default(), Shown { in_force: there.configs.clone(), own: ConfigMap::new() });
    let mut candidates = loan.giving_back(&saved.configs, &shown);
    candidates.retain(|key, _| loan.endangers_records(key, &saved.configs, &shown));
    for (key, answer) in Box::pin(topics::negotiate(&candidates, &validate)).await?.refused {
        let (cause, result) = match configs::is_about_compaction(&key) {
            true => (&mut there.compacts_sooner, "compact"),
            false => (&mut there.refusal, "delete records"),
        };
        cause.get_or_insert(format!(
            "without {key}={}, Kafka would {result} sooner. {answer}",
            saved.configs[&key]
        ));
    }
    Ok(())
}

/// Kafka decides whether the source's replicas fit, because only it knows the brokers that are down.
async fn try_creation(
    kafka: &Kafka,
    saved: &SavedTopic,
    brokers: usize,
) -> Result<(i16, CreatableTopicResult), Failure> {
    let (mut replicas, most) = (saved.replicas.unwrap_or(-1), i16::try_from(brokers).unwrap_or(i16::MAX));
    loop {
        let tried = topics::validate_creation(kafka, &saved.new_name, replicas, &Changes::new()).await?;
        replicas = match ErrorCode::from_peer(tried.error_code) {
            ErrorCode::InvalidReplicationFactor if replicas > most => most,
            // A hosted Kafka may allow only its own default.
            ErrorCode::PolicyViolation if replicas > 0 => -1,
            _ => return Ok((replicas.max(tried.replication_factor), tried)),
        };
    }
}

/// The operations of a restore that this user may not do.
pub fn lacking(told: &MetadataResponseTopic) -> Vec<Operation> {
    // Each permission includes DESCRIBE, so the user has none.
    let is_hidden = told.error_code == ErrorCode::TopicAuthorizationFailed.code();
    let is_lacking =
        |it: &Operation| is_hidden || wire::allows(told.topic_authorized_operations, *it) == Some(false);
    NEEDED.into_iter().filter(is_lacking).collect()
}

async fn look_at_topic(kafka: &Kafka, saved: &SavedTopic, cluster: &Cluster) -> Result<TargetTopic, Failure> {
    let name = saved.new_name.as_str();
    let told = &kafka.topic(name).await?.topic;
    kafka.note_seen(told.topic_id);
    let mut there = TargetTopic { lacks: lacking(told), ..TargetTopic::default() };
    match ErrorCode::from_peer(told.error_code) {
        ErrorCode::TopicAuthorizationFailed => {}
        ErrorCode::UnknownTopicOrPartition => {
            if !cluster.may_create
                && wire::allows(told.topic_authorized_operations, Operation::Create) == Some(false)
            {
                there.lacks.push(Operation::Create);
                return Ok(there);
            }
            if cluster.alike.contains(&name.replace('.', "_")) {
                there.refusal =
                    Some("the target has a topic whose name differs only in dots and underscores".to_owned());
                return Ok(there);
            }
            let (replicas, tried) = Box::pin(try_creation(kafka, saved, cluster.brokers)).await?;
            let defaults = tried.configs.iter().flatten();
            there.configs = defaults
                .map(|it| (it.name.to_string(), it.value.as_deref().unwrap_or_default().to_owned()))
                .collect();
            there.replicas = replicas;
            let validate = async |changes: &Changes| {
                Ok(topics::refusal_of(&topics::validate_creation(kafka, name, replicas, changes).await?))
            };
            match topics::refusal_of(&tried) {
                Some(answer) => {
                    there.refusal = Some(format!("Kafka would not create such a topic. {answer}"))
                }
                None => Box::pin(try_configs(saved, &mut there, validate)).await?,
            }
        }
        _ => {
            let found = topics::shown(kafka, name).await?;
            (there.id, there.partitions, there.replicas) = (Some(found.id), found.partitions, found.replicas);
            there.has_had_records =
                kafka.ends(name, found.id, found.partitions).await?.iter().any(|it| it.log_end > 0);
            if there.lacks.contains(&Operation::DescribeConfigs) {
                return Ok(there);
            }
            there.configs = topics::describe(kafka, name, found.id).await?.in_force;
            if !there.has_had_records && !there.lacks.contains(&Operation::AlterConfigs) {
                let validate = async |changes: &Changes| topics::alter(kafka, name, changes, true).await;
                Box::pin(try_configs(saved, &mut there, &validate)).await?;
                there.has_fixed_policy =
                    validate(&configs::as_changes(&configs::deleting_policy())).await?.is_some();
            }
        }
    }
    Ok(there)
}

pub async fn busy_groups(kafka: &Kafka, backup: &Backup) -> Result<BusyGroups, Failure> {
    let until = Instant::now() + REBALANCE_TIME;
    kafka
        .patiently(async || {
            let mut busy = BusyGroups::new();
            for address in kafka.brokers().await? {
                let listed = kafka.ask_at(&address, ListGroupsRequest::default(), 5).await?;
                check("the target's groups", listed.error_code, None)?;
                for group in listed.groups {
                    if ["Empty", "Dead"].iter().any(|idle| group.group_state.eq_ignore_ascii_case(idle)) {
                        continue;
                    }
                    let topics = Box::pin(subscribed(kafka, &address, &group, backup)).await?;
                    if topics.is_none() && group.group_state.ends_with("Rebalance") && Instant::now() < until
                    {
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

/// Versions of Kafka differ in the permission that pads need, so Kafka itself is asked.
pub async fn may_pad(kafka: &Kafka, topic: &str) -> Result<bool, Failure> {
    if kafka.version(ApiKey::WriteTxnMarkers).is_none() {
        return Ok(false);
    }
    let nowhere = WritableTxnMarkerTopic { name: topic_name(topic), partition_indexes: vec![NO_PARTITION] };
    let request = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker { topics: vec![nowhere], ..Default::default() }],
    };
    let answer = kafka.ask_at(&kafka.any_broker().await?, request, 1).await?;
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
    let address = kafka.any_broker().await?;
    let probes = stream::iter(backup.groups.keys()).map(async |group| {
        let answer = kafka
            .ask_at(&address, stranger.clone().with_group_id(GroupId(text(group))), OFFSETS_BY_NAME)
            .await?;
        let mut told = answer.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(told.any(|it| it.error_code == ErrorCode::GroupAuthorizationFailed.code()).then(|| group.clone()))
    });
    probes.buffered(GROUPS_AT_ONCE).try_filter_map(async |group| Ok(group)).try_collect().await
}
