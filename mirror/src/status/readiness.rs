//! PURE: one broker's part of the readiness check: what would be missing or different after a failover now (ADR 57).
//! Each broker judges the partitions that it leads, and the mirror's coordinator also judges the whole mirror.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use common::config::mirror::topics::{has_active_patterns, stopped_patterns};
use common::config::mirror::{GROUPS_WAIT_EXCLUDE, MirrorGroups, acls};
use common::ids::{BrokerId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::record::ConfigResourceType;
use common::mirror_state::MirrorState;
use common::names::is_brokers_own;
use common::security::acl::Include;
use protocol::mirror::describe_mirrors::{DescribedMirror, GroupOffsets, PartitionDetail};
use protocol::mirror::reason::DescribedReason;

use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode, codes_of};
use crate::sides::role::findings::grant;
use crate::sides::third_site::{is_truncation, source_follows_another};
use crate::topics::expiry::{Expiry, restore_command};
use crate::topics::summary::expires;

/// Records and group offsets may be so much older than at the source. The alert rules have the same limit.
pub const BEHIND_MS: i64 = 60_000;

/// What one broker knows of one mirror.
pub struct Facts<'a> {
    pub image: &'a MetadataImage,
    pub broker: BrokerId,
    /// The broker that copies the mirror's topics, configs, group offsets and ACLs.
    pub coordinator: Option<BrokerId>,
    /// With the partitions that have no leader.
    pub described: &'a DescribedMirror,
    /// `None`: the mirror copies no groups.
    pub groups: Option<&'a MirrorGroups>,
    /// What the broker's logs and its comparisons with the source have found.
    pub found: Vec<Reason>,
}

/// One broker's part of the verdict. The partitions of a topic share one reason for each code.
pub fn judge(facts: Facts<'_>) -> Vec<DescribedReason> {
    let is_paused = facts.image.is_paused(&facts.described.mirror_name);
    let mut reasons = Vec::from_iter(of_mirror(&facts).iter().chain(&facts.found).map(Reason::reported));
    for topic in &facts.described.topics {
        let mut by_code: BTreeMap<ReasonCode, (&PartitionDetail, i32)> = BTreeMap::new();
        let is_own = |one: &&PartitionDetail| match one.leader_id.0 {
            ..0 => facts.coordinator == Some(facts.broker),
            leader => leader == facts.broker.0,
        };
        for partition in topic.partitions.iter().filter(is_own) {
            if let Some(code) = of_partition(partition, is_paused) {
                by_code.entry(code).and_modify(|(_, more)| *more += 1).or_insert((partition, 0));
            }
        }
        if by_code.keys().copied().any(is_truncation) {
            let moved =
                source_follows_another(facts.image, &facts.described.mirror_name, topic.topic_name.as_str());
            reasons.extend(moved.as_ref().map(Reason::reported));
        }
        for (code, (first, more)) in by_code {
            let detail = match first.partition_index {
                ..0 => "the topic does not exist in this cluster yet".to_owned(),
                index => format!("partition {index}"),
            };
            let mut reason = Reason::new(code, detail).of_topic(topic.topic_name.as_str());
            if code == ReasonCode::SourceDenies {
                reason = reason.with_argument(grant("read", "--topic", &topic.topic_name));
            } else if matches!(code, ReasonCode::SourceDeleted | ReasonCode::SourceReplaced) {
                let copy = facts.image.topic(topic.topic_name.as_str());
                reason.command = copy.and_then(|copy| restore_command(facts.image, copy));
            }
            reasons.push(DescribedReason { more, ..reason.reported() });
        }
    }
    reasons
}

/// `None`: the state of the partition is no obstacle.
pub fn of_partition(partition: &PartitionDetail, is_paused: bool) -> Option<ReasonCode> {
    use ReasonCode::*;
    let is = |state: MirrorState| *partition.state == *state.name();
    let told_or = |other| codes_of(partition).into_iter().find(|code| *code != Paused).unwrap_or(other);
    let keeps_up = partition.lag >= 0 && (0..=BEHIND_MS).contains(&partition.complete_ms_ago);
    Some(match () {
        () if partition.writable || expires(partition) => return None,
        // A leader that cannot record STOPPING still shows the state before.
        () if partition.failover_accepted => FailingOver,
        () if is(MirrorState::Failed) => told_or(NotKnown),
        () if is(MirrorState::Stopping) || is(MirrorState::Stopped) => {
            if codes_of(partition).contains(&FailoverForgotten) { FailoverForgotten } else { FailingOver }
        }
        () if is(MirrorState::Preparing) || partition.partition_index < 0 => Preparing,
        () if !is(MirrorState::Mirroring) || partition.leader_id.0 < 0 => NotKnown,
        () if is_paused => Paused,
        () if partition.source_silent => SourceSilent,
        // Short pauses are how a copy passes through a small disk.
        () if !keeps_up && codes_of(partition).contains(&AwaitsEviction) => AwaitsEviction,
        () if partition.lag < 0 => told_or(NotKnown),
        () if codes_of(partition).contains(&Stalled) => Stalled,
        // The copy has all that it can get, so a failover gains nothing by waiting.
        () if codes_of(partition).iter().any(|code| code.holds_time_back()) => return None,
        () if partition.complete_ms_ago < 0 => CatchingUp,
        () if partition.complete_ms_ago > BEHIND_MS => Behind,
        () => return None,
    })
}

fn of_mirror(facts: &Facts<'_>) -> Vec<Reason> {
    let (image, described) = (facts.image, facts.described);
    let name = described.mirror_name.as_str();
    let topics = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
    let topics = Vec::from_iter(topics.filter(|topic| *topic.mirror == *name));
    let copies = topics.iter().any(|topic| !topic.removed && topic.source_gone.is_none());
    // After a failover of the whole mirror nobody expects new topics, and the watch over the old site names them.
    let expects_topics = topics.is_empty() || (copies && !topics.iter().any(|topic| topic.removed));
    let has_patterns = has_active_patterns(image, name);
    let mode = image.mirrors.get(name).map(|mirror| &mirror.mode);
    let should_sync = copies && facts.coordinator == Some(facts.broker) && !image.is_paused(name);
    let acl_rules =
        image.config(ConfigResourceType::Mirror, name).and_then(|configs| configs.get(acls::INCLUDE));
    let skips_acls = copies && acl_rules.is_some_and(|rules| Include::turns_off(rules));
    let conditions = [
        (skips_acls, ReasonCode::AclsDiffer, "mirror.acl.include is NONE, so the mirror copies none"),
        (image.is_paused(name), ReasonCode::Paused, ""),
        (mode.is_some_and(|mode| mode.drill.is_some()), ReasonCode::Drill, ""),
        (expects_topics && stopped_patterns(image, name).is_some(), ReasonCode::PatternsStopped, ""),
        ((has_patterns || copies) && described.listing_fails, ReasonCode::ListingFails, ""),
        (copies && facts.coordinator.is_none(), ReasonCode::Coordinator, "it has no leader"),
        (
            should_sync && described.group_offsets.is_none(),
            ReasonCode::NotKnown,
            "the coordinator has not begun its work",
        ),
    ];
    let held = conditions.into_iter().filter(|(holds, ..)| *holds);
    let mut reasons = Vec::from_iter(held.map(|(_, code, detail)| Reason::new(code, detail)));
    reasons.extend(described.skipped_topics.iter().filter(|_| has_patterns).map(|topic| {
        Reason::new(ReasonCode::TopicSkipped, topic.reason.as_str()).of_topic(topic.name.as_str())
    }));
    if let Some(told) = described.group_offsets.as_ref().filter(|_| copies) {
        reasons.extend(of_group_offsets(told, facts.groups));
    }
    if facts.coordinator.is_none_or(|coordinator| coordinator == facts.broker) {
        reasons.extend(image.topics.by_id.values().filter_map(|topic| never_cleaned(image, name, topic)));
        reasons.extend(image.topics.by_id.values().filter_map(|topic| not_compacted(image, name, topic)));
        if let Some(expiry) = Expiry::of(image, name) {
            reasons.extend(expiry.orphans().filter_map(|topic| expiry.warning(topic)));
        }
    }
    reasons
}

/// A copy has the empty policy while it waits for the consent to the source's policy. After a failover no job compares
/// the configs, and no source moves the log start.
fn never_cleaned(image: &MetadataImage, mirror: &str, topic: &TopicImage) -> Option<Reason> {
    topic.mirror.as_ref().filter(|of| *of.mirror == *mirror && topic.is_failover_accepted())?;
    let policy = image.config(ConfigResourceType::Topic, &topic.name)?.get("cleanup.policy")?;
    policy.trim().is_empty().then(|| {
        let detail = "cleanup.policy is empty, so the topic grows without a limit. Set compact or delete";
        Reason::new(ReasonCode::SourceKeepsLess, detail).of_topic(topic.name.clone()).mended_by(format!(
            "kagami topic alter {CLUSTER_FLAGS} {} --config cleanup.policy=POLICY",
            common::words::flag("--topic", &topic.name)
        ))
    })
}

/// A copy takes the policy of its source, but a log with ranges is never cleaned.
fn not_compacted(image: &MetadataImage, mirror: &str, topic: &TopicImage) -> Option<Reason> {
    topic.mirror.as_ref().filter(|of| *of.mirror == *mirror)?;
    let policy = image.config(ConfigResourceType::Topic, &topic.name)?.get("cleanup.policy")?;
    let mut ids = (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index));
    let keeps_all =
        policy.contains("compact") && ids.any(|id| image.tier(id).is_some_and(|it| it.has_ranges()));
    keeps_all.then(|| Reason::new(ReasonCode::NotCompacted, "").of_topic(topic.name.clone()))
}

/// The sentences name no group and no topic, because the client may lack the right to see them.
fn of_group_offsets(told: &GroupOffsets, groups: Option<&MirrorGroups>) -> Vec<Reason> {
    use ReasonCode::*;
    let Some(groups) = groups else {
        return vec![Reason::new(GroupOffsetsDiffer, "mirror.groups.include chooses no group")];
    };
    let mut reasons = Vec::new();
    if told.without_full_round_ms > BEHIND_MS + i64::from(groups.sync_interval_ms) {
        reasons.push(Reason::new(GroupOffsetsOld, ""));
    } else if told.full_round_ended_ms_ago < 0 && told.without_full_round_ms >= 0 {
        reasons.push(Reason::new(GroupOffsetsAwaited, ""));
    }
    match (told.not_waited_for.len(), groups.wait_max_ms) {
        (0, _) => {}
        (_, 0) => {
            reasons.push(Reason::new(GroupOffsetsDiffer, "mirror.groups.wait.max.ms=0 lets them run ahead"))
        }
        (lagging, _) => {
            reasons.push(Reason::new(GroupOffsetsAhead, format!("partitions that lag too far: {lagging}")));
        }
    }
    if !groups.waits_for_all_topics() {
        reasons.push(Reason::new(GroupOffsetsDiffer, format!("{GROUPS_WAIT_EXCLUDE} lets them run ahead")));
    }
    let keeps_own = |cause: &str| matches!(cause, "in_use" | "only_here" | "other_type");
    if let own @ 1.. = told.left_alone.iter().filter(|group| keeps_own(&group.cause)).count() {
        reasons.push(Reason::new(
            GroupOffsetsDiffer,
            format!("groups with their own offsets in this cluster: {own}"),
        ));
    }
    reasons
}

/// A default of the brokers gives many topics the same warning.
pub fn is_config_warning(code: ReasonCode) -> bool {
    matches!(code, ReasonCode::ConfigDiffers | ReasonCode::SourceKeepsLess)
}

/// Topics that differ in the same keys and values share the reason of the first such topic.
fn grouped_by_keys(reasons: Vec<DescribedReason>) -> Vec<DescribedReason> {
    let (mut kept, mut places) = (Vec::<DescribedReason>::new(), BTreeMap::new());
    for reason in reasons {
        let is_shared = ReasonCode::from_name(&reason.code).is_some_and(is_config_warning);
        let place =
            if is_shared { *places.entry(reason.text.clone()).or_insert(kept.len()) } else { kept.len() };
        match kept.get_mut(place) {
            Some(first) => first.more = first.more.saturating_add(reason.more).saturating_add(1),
            None => kept.push(reason),
        }
    }
    kept
}

/// The operator must decide on each item of these, and some items stay for good.
const LISTS: [ReasonCode; 3] = [ReasonCode::UsedWithoutAcl, ReasonCode::AclsSkipped, ReasonCode::LessDurable];
const MOST_IN_A_LIST: usize = 50;

/// Keeps at most `most` reasons of each code, and counts the rest. Those that fail come first.
///
/// All wipes stay, and the broker limits them. A restore does not end a wipe, so no later status would name the rest.
pub fn shortened(mut reasons: Vec<DescribedReason>, most: usize) -> Vec<DescribedReason> {
    reasons.sort_by_cached_key(|it| {
        // Internal topics must not take the places of the topics that an operator looks for.
        let is_internal = it.topic.as_deref().is_some_and(is_brokers_own);
        (!it.fails, it.code.clone(), is_internal, it.topic.clone(), it.text.clone())
    });
    // Each broker tells what the metadata alone shows, and an older broker does so without arguments.
    let bare = |reason: &DescribedReason| DescribedReason { arguments: None, ..reason.clone() };
    reasons.dedup_by(|next, one| bare(next) == bare(one));
    let mut kept: Vec<DescribedReason> = Vec::new();
    for alike in grouped_by_keys(reasons).chunk_by(|one, next| one.code == next.code) {
        let are_wipes = alike.iter().all(|it| it.code.as_str() == ReasonCode::RecordsWiped.name());
        let is_list = LISTS.iter().any(|code| alike.iter().all(|it| it.code.as_str() == code.name()));
        let most = if is_list { most.max(MOST_IN_A_LIST) } else { most };
        let (named, rest) = alike.split_at(if are_wipes { alike.len() } else { most.clamp(1, alike.len()) });
        kept.extend_from_slice(named);
        if let Some(last) = kept.last_mut() {
            last.more =
                rest.iter().fold(last.more, |sum, one| sum.saturating_add(one.more).saturating_add(1));
        }
    }
    kept
}
