//! PURE: the topics that an operator may believe to be copied in full, and that are not.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_tier::moment::is_saved;
use common::config::mirror::synchronous::{TOPICS as SYNC_TOPICS, mode_in};
use common::config::mirror::topics::{EXCLUDE, INCLUDE, StandingPatterns, expressions, has_active_patterns};
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::metadata::synchronous::SyncMode;
use common::names::{is_brokers_own, is_valid_topic_name};
use common::security::acl::{Pattern, ResourceType};
use common::topic_patterns::SubscriptionPattern;
use kagami_mirror::reason::{BOOTSTRAP, CLUSTER_FLAGS, Reason, ReasonCode};

use super::findings::bounded;
use super::topics::TopicPlan;
use crate::source::SourceMetadata;

/// So many expressions are tried alone against all names of the source. Plain names have no limit.
const MOST_EXPRESSIONS: usize = 100;
const MOST_ASKED_BY_NAME: usize = 1_000;

pub fn reasons(
    image: &MetadataImage,
    mirror: &str,
    listing: &SourceMetadata,
    plan: &TopicPlan,
) -> Vec<Reason> {
    let absent = plan.waits.iter().filter(|(name, _)| !listing.topics.contains_key(name));
    let mut reasons = Vec::from_iter(absent.map(|(name, _)| {
        not_found(name).mended_by(format!(
            "kagami mirror failover {CLUSTER_FLAGS} --mirror {mirror} --topic {name} --no-fence-source"
        ))
    }));
    reasons.extend(plan.missing.iter().map(|name| {
        Reason::new(ReasonCode::ConfigsUnreadable, "the source does not list the topic")
            .of_topic(name.clone())
    }));
    // A backup machine is meant to be one broker. Its bucket protects the records, and a rebuild chooses the replicas.
    let is_one_machine = image.undrained_brokers().count() == 1;
    let is_backed_up = |name: &str| image.topic(name).is_some_and(|topic| is_saved(image, topic.id));
    let needs_replicas = plan.present.iter().filter(|name| !(is_one_machine && is_backed_up(name)));
    reasons.extend(needs_replicas.filter_map(|name| fewer_replicas(image, listing, name)));
    let configs = image.config(ConfigResourceType::Mirror, mirror);
    if let Some(configs) = configs.filter(|_| has_active_patterns(image, mirror)) {
        reasons.extend(of_patterns(image, mirror, configs, listing));
    }
    reasons
}

/// A listing leaves out what the mirror's user may not describe. These unlisted names fit a pattern, and have an ACL at
/// the source.
pub fn maybe_hidden(image: &MetadataImage, mirror: &str, listing: &SourceMetadata) -> Vec<Arc<str>> {
    let mut names = BTreeSet::<&str>::new();
    for (acl, origin) in image.acls.iter() {
        let names_topic = acl.resource_type == ResourceType::Topic && acl.pattern == Pattern::Literal;
        if names_topic && origin.has_mirror(mirror) && !listing.topics.contains_key(&*acl.name) {
            names.insert(&*acl.name);
        }
    }
    if names.is_empty() {
        return Vec::new();
    }
    let Some(patterns) = StandingPatterns::in_force(image, mirror) else { return Vec::new() };
    let fitting = names.into_iter().filter(|name| is_valid_topic_name(name) && patterns.fits(name));
    fitting.take(MOST_ASKED_BY_NAME).map(Arc::from).collect()
}

pub fn hidden(name: Arc<str>) -> Reason {
    let detail =
        format!("its user may not describe this topic. Grant DESCRIBE, or name the topic in {EXCLUDE}");
    Reason::new(ReasonCode::ListingFails, detail).of_topic(name)
}

fn not_found(name: &str) -> Reason {
    Reason::new(ReasonCode::TopicNotFound, "check the name, and the permissions of the mirror's user")
        .of_topic(name)
}

/// The topics for which a count that is too high at the source would give a wrong copy or a false warning.
pub fn needing_replica_count(
    image: &MetadataImage,
    listing: &SourceMetadata,
    plan: &TopicPlan,
) -> Vec<Arc<str>> {
    let warned = plan.present.iter().filter(|name| fewer_replicas(image, listing, name).is_some());
    plan.creates.iter().map(|(name, ..)| name).chain(warned).cloned().collect()
}

fn fewer_replicas(image: &MetadataImage, listing: &SourceMetadata, name: &Arc<str>) -> Option<Reason> {
    let there = listing.topics.get(name)?.replication_factor();
    let registrations = image.topic(name)?.partitions.iter().map(|partition| &partition.registration);
    let here =
        registrations.map(|one| one.replicas.len().saturating_sub(one.removing_replicas.len())).min()?;
    (here < there).then(|| {
        let first = if image.undrained_brokers().count() < there { "Add brokers. " } else { "" };
        let detail = format!(
            "{here} in this cluster, {there} at the source. {first}List {there} brokers for each partition in replicas.json"
        );
        Reason::new(ReasonCode::FewerReplicas, detail).of_topic(name.clone()).mended_by(format!(
            "kafka-reassign-partitions.sh --bootstrap-server {BOOTSTRAP} --execute --reassignment-json-file \
             replicas.json"
        ))
    })
}

/// `configs` are those of the mirror, which need not exist yet.
pub fn of_patterns(
    image: &MetadataImage,
    mirror: &str,
    configs: &ConfigMap,
    listing: &SourceMetadata,
) -> Vec<Reason> {
    let list = |key: &str| configs.get(key).map_or("", String::as_str);
    let Some(patterns) = StandingPatterns::parse(list(INCLUDE), list(EXCLUDE)) else { return Vec::new() };
    let of_clients =
        listing.topics.values().filter(|topic| !topic.internal && is_valid_topic_name(&topic.name));
    let names: BTreeSet<&str> = of_clients.map(|topic| &*topic.name).collect();
    let is_added = |name: &str| {
        let id_there = listing.topics.get(name).and_then(|there| listing.id_of(there));
        image.pending_mirror_topics.contains_key(name)
            || image.topic(name).is_some_and(|here| id_there.is_none_or(|id| id == here.id))
    };
    let mut reasons = Vec::new();
    // A new topic goes to whichever mirror sees it first.
    reasons.extend(bounded(names.iter().filter_map(|name| {
        let other = image.topic(name)?.mirror.as_ref().filter(|of| *of.mirror != *mirror && !of.removed)?;
        (patterns.fits(name) && is_added(name)).then(|| {
            Reason::new(ReasonCode::PatternsOverlap, format!("mirror '{}' has it", other.mirror))
                .of_topic(*name)
        })
    })));
    for (place, name) in unmatched(list(INCLUDE), &names) {
        // A client may see the reasons of a mirror without the right to read its patterns.
        let reason = match name {
            Some(name) if is_added(&name) || patterns.excludes(&name) => continue,
            Some(name) => not_found(&name),
            None => Reason::new(ReasonCode::PatternFitsNothing, format!("item {place} of {INCLUDE}")),
        };
        let command = format!(
            "kagami mirror alter {CLUSTER_FLAGS} --mirror {mirror} --config {INCLUDE}=LIST --dry-run"
        );
        reasons.push(reason.mended_by(command));
    }
    reasons
}

/// The brokers' own topics that the patterns of these configs would otherwise choose.
pub fn left_out<'a>(configs: &ConfigMap, listing: &'a SourceMetadata) -> Vec<&'a str> {
    let list = |key: &str| configs.get(key).map_or("", String::as_str);
    let Some(patterns) = StandingPatterns::parse(list(INCLUDE), list(EXCLUDE)) else { return Vec::new() };
    let names = listing.topics.values().filter(|topic| !topic.internal).map(|topic| &*topic.name);
    names.filter(|name| is_valid_topic_name(name) && patterns.leaves_out(name)).collect()
}

/// A mistyped item of `mirror.sync.topics` leaves a topic without its promise. Each topic here counts, because a mirror
/// back inherits the list, and may copy only some of its topics.
pub fn of_synchronous_topics(image: &MetadataImage, mirror: &str) -> Vec<Reason> {
    let configs = image.config(ConfigResourceType::Mirror, mirror).filter(|it| mode_in(it) != SyncMode::Off);
    let Some(list) = configs.and_then(|configs| configs.get(SYNC_TOPICS)) else { return Vec::new() };
    if !image.topics.by_id.values().any(|topic| topic.is_copy_in(mirror)) {
        return Vec::new();
    }
    let names = image.topics.by_name.keys().chain(image.pending_mirror_topics.keys());
    let unmatched =
        unmatched(list, &names.map(|name| &**name).filter(|name| !is_brokers_own(name)).collect());
    let fits_nothing = unmatched.len() == expressions(list).count();
    let command = format!(
        "kagami mirror alter {CLUSTER_FLAGS} --mirror {mirror} --config {SYNC_TOPICS}=LIST --dry-run"
    );
    let reasons = unmatched.into_iter().map(|(place, name)| {
        let item = format!("item {place} of {SYNC_TOPICS}");
        let reason = match name {
            Some(name) => Reason::new(ReasonCode::SyncTopicMissing, item).of_topic(name),
            None if fits_nothing => Reason::new(ReasonCode::SyncTopicMissing, item),
            None => Reason::new(ReasonCode::PatternFitsNothing, item),
        };
        reason.mended_by(command.clone())
    });
    bounded(reasons)
}

/// The place of each item of a list that fits none of the names. An item that is a plain name comes with that name.
fn unmatched(list: &str, names: &BTreeSet<&str>) -> Vec<(usize, Option<String>)> {
    let (mut found, mut tried) = (Vec::new(), 0);
    for (place, pattern) in (1..).zip(expressions(list)) {
        let name = pattern.replace(r"\.", ".");
        if names.contains(name.as_str()) {
            continue;
        }
        let is_name = is_valid_topic_name(&name);
        if !is_name || pattern.replace(r"\.", "").contains('.') {
            tried += 1;
            let fits_a_topic =
                |compiled: SubscriptionPattern| names.iter().any(|name| compiled.matches(name));
            if tried > MOST_EXPRESSIONS || SubscriptionPattern::new(pattern).is_ok_and(fits_a_topic) {
                continue;
            }
        }
        found.push((place, is_name.then_some(name)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SourceTopic;

    #[test]
    fn mistyped_names_are_named() {
        let topics = ["orders.v1", "__heartbeat", "__consumer_offsets"].map(|name| {
            let (internal, partitions) = (name.ends_with("offsets"), Default::default());
            (name.into(), SourceTopic { name: name.into(), id: None, internal, error: None, partitions })
        });
        let listing = SourceMetadata { topics: topics.into(), ..Default::default() };
        for (include, exclude, expected) in [
            (r"orders\.v1,ord.*,order..v1", "", ""),
            (r"ord.*,odrers\.v1", "", "topic_not_found odrers.v1"),
            ("gone", "gone", ""),
            ("ord.*,pay.*", "", "pattern_fits_nothing "),
            (".*", "", ""),
        ] {
            let configs = [(INCLUDE.into(), include.into()), (EXCLUDE.into(), exclude.into())].into();
            let found = of_patterns(&MetadataImage::default(), "m", &configs, &listing);
            let shown = |one: &Reason| format!("{} {}", one.code.name(), one.topic.as_deref().unwrap_or(""));
            assert_eq!(String::from_iter(found.iter().map(shown)), expected, "{include}");
        }
    }
}
