//! Gathers this broker's findings for the *readiness check* (the *verdict*), which `kagami status` shows: what would be
//! missing or different after a failover, and whether one could finish. `kagami_mirror::status::readiness` judges.

mod deletions;
mod synchronous;
mod transactions;

use broker_coordinator::locator::Locator;
use broker_replica::tiered::without_details;
use common::config::mirror::start::{SKIP_OLD_FORMAT, skipping_topics};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::security::acl::Resource;
use kagami_mirror::compatibility::access::revocations;
use kagami_mirror::operation::loss::held_pause;
use kagami_mirror::reason::{CLUSTER_FLAGS, Reason, ReasonCode, codes_of};
use kagami_mirror::sides::role;
use kagami_mirror::sides::source_fence;
use kagami_mirror::status::blocking_brokers;
use kagami_mirror::status::readiness::{Facts, judge};
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::reason::DescribedReason;

use super::Mirroring;
use super::metadata_sync::coverage::of_synchronous_topics;
use super::metadata_sync::findings::{SomeGroups, bounded};
use super::metadata_sync::topics::mirrored;
use super::state::StartFacts;

impl Mirroring {
    /// This broker's part of the verdict. `sees` tells what the client may describe.
    pub fn readiness(
        &self,
        image: &MetadataImage,
        described: &DescribedMirror,
        sees: &dyn Fn(Resource<'_>) -> bool,
    ) -> Vec<DescribedReason> {
        let (name, broker) = (described.mirror_name.as_str(), self.broker);
        let coordinator = Locator { broker, topic: MIRROR_STATE_TOPIC }.coordinator(image, name);
        // Before the findings. In the other order, a check that ends in between would count without its findings.
        let mut found = self.manager.mirrors().awaited_checks(name, image).unwrap_or_default();
        if coordinator.is_none_or(|coordinator| coordinator == broker) {
            found.extend(self.manager.mirrors().awaited_first_answer(name, image));
            found.extend(self.manager.mirrors().missing_partitions(name, image, |topic| {
                topic.mirror.as_ref().is_some_and(|of| !of.removed && of.source_gone.is_none())
            }));
            found.extend(self.manager.mirrors().access_reasons(name, image, sees(Resource::Cluster)));
        }
        found.extend(self.manager.mirrors().source_role(name, image, &|topic| sees(Resource::Topic(topic))));
        found.extend(role::findings::reasons(image, name, &self.listeners));
        found.extend(source_fence::order::missing_permissions(image, name));
        if let Some(own) = image.brokers.get(&broker).filter(|_| coordinator == Some(broker)) {
            found.extend(bounded(source_fence::reasons(image, name, own.broker_epoch)));
        }
        if coordinator == Some(broker) {
            let revoked = bounded(revocations::reasons(image, name, self.manager.mirrors().policy()));
            let hidden =
                |reason: Reason| Reason::new(reason.code, "the details need DESCRIBE on the cluster");
            found.extend(revoked.into_iter().map(|it| if sees(Resource::Cluster) { it } else { hidden(it) }));
        }
        if coordinator == Some(broker) && mirrored(image, name).next().is_some() {
            found.extend(self.manager.source(name, image).and_then(|client| client.older_requests()));
        }
        found.extend(self.unconfirmed_source(image, described));
        found.extend(self.manager.pushers().reasons(name));
        found.extend(blocking_brokers::of_mirror(image, name));
        found.extend(self.manager.mirrors().refusal_by_peers(sees(Resource::Cluster)));
        found.extend(self.too_few_brokers_for_transactions(image, name));
        found.extend(self.push_findings.reasons(name, sees));
        found.extend(self.manager.mirrors().setting_reasons(name, image, sees(Resource::Cluster)));
        for topic in image.topics.by_id.values() {
            if topic.mirror.as_ref().is_some_and(|of| *of.mirror == *name) {
                found.extend(self.log_damage(topic).chain(self.differing_records(topic)));
                found.extend(self.changing_start(image, name, topic));
                found.extend(self.waiting_deletions(topic));
            }
        }
        let shown = |reason| if sees(Resource::Cluster) { reason } else { without_details(reason) };
        found.extend(self.tier_reasons(image, name).into_iter().map(shown));
        found.extend(image.mirrors.get(name).and_then(|mirror| held_pause(mirror)));
        if let Some(differences) = self.manager.mirrors().differences(name) {
            found.extend(groups_below_start(image, name, &differences.below_start, sees));
            if differences.is_complete {
                found.extend(of_synchronous_topics(image, name));
            }
            let unknown =
                Reason::new(ReasonCode::NotKnown, "the mirror has not compared all topics and configs yet");
            found
                .extend(differences.reasons.into_iter().chain((!differences.is_complete).then_some(unknown)));
            let shown = |reason: Reason, resource: Resource<'_>| match sees(resource) {
                true => reason,
                false => Reason::new(reason.code, "the details need DESCRIBE on the cluster or on a group"),
            };
            found.extend(differences.of_acls.into_iter().map(|reason| shown(reason, Resource::Cluster)));
            found.extend(
                differences
                    .of_groups
                    .into_iter()
                    .map(|(group, reason)| shown(reason, Resource::Group(&group))),
            );
        }
        let client = described.group_offsets.as_ref().and_then(|_| self.manager.source(name, image));
        let settings = client.map(|client| client.settings());
        let groups = settings.as_ref().and_then(|settings| settings.groups.as_ref());
        let mut reasons = judge(Facts { image, broker, coordinator, described, groups, found });
        for reason in reasons.iter_mut().filter(|reason| *reason.code == *ReasonCode::OldMessageFormat.name())
        {
            let topic = reason.topic.as_deref().and_then(|topic| image.topic(topic));
            reason.command =
                topic.and_then(|topic| self.skip_command(image, name, topic, sees)).map(Into::into);
        }
        reasons.extend(described.sync.as_ref().and_then(|sync| sync.reason.clone()));
        reasons
    }

    /// One reason for the mirror, because its partitions have a common cause.
    fn unconfirmed_source(&self, image: &MetadataImage, described: &DescribedMirror) -> Option<Reason> {
        let code = ReasonCode::SourceUnconfirmed;
        let id = described.topics.iter().find_map(|topic| {
            let partition = topic.partitions.iter().find(|it| codes_of(it).contains(&code))?;
            Some(TopicIdPartition::new(image.topic(topic.topic_name.as_str())?.id, partition.partition_index))
        })?;
        Some(Reason::new(code, &*self.manager.view().get(id)?.lag.doubt()))
    }

    /// Only if this broker has a replica of a tiered copy. After a failover, the cluster's status tells the same.
    fn tier_reasons(&self, image: &MetadataImage, mirror: &str) -> Vec<Reason> {
        if !self.replicas.knows_tiering() {
            return Vec::new();
        }
        let copies = image.topics.by_id.values().filter(|topic| {
            topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror) && !topic.is_failover_accepted()
        });
        let ids = copies.flat_map(|topic| {
            (0..).take(topic.partitions.len()).map(move |index| TopicIdPartition::new(topic.id, index))
        });
        let summary = self.replicas.tier_summary(ids.filter_map(|id| self.replicas.partition(id)));
        if summary.replicas == 0 { Vec::new() } else { summary.reasons }
    }

    /// Starts this topic, and no other, behind its records of an old format. `None`: that would not help.
    fn skip_command(
        &self,
        image: &MetadataImage,
        mirror: &str,
        topic: &TopicImage,
        sees: &dyn Fn(Resource<'_>) -> bool,
    ) -> Option<String> {
        let ids = (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index));
        let compacts =
            ids.filter_map(|id| self.replicas.partition(id)).any(|replica| replica.cleaning().0.compact);
        if compacts || skipping_topics(image, mirror).any(|name| *name == *topic.name) {
            return None;
        }
        let others = skipping_topics(image, mirror).filter(|name| sees(Resource::Topic(name)));
        let names = Vec::from_iter(others.chain([&*topic.name])).join(",");
        Some(format!(
            "kagami mirror alter {CLUSTER_FLAGS} --mirror {mirror} --config {SKIP_OLD_FORMAT}={names}"
        ))
    }

    /// Until the leader has followed a new start point, it cannot tell which records the copy lacks.
    fn changing_start(&self, image: &MetadataImage, mirror: &str, topic: &TopicImage) -> Option<Reason> {
        let started = (0..).zip(topic.partitions.iter()).filter_map(|(index, partition)| {
            let is_led = partition.registration.leader == Some(self.broker) && !topic.is_failover_accepted();
            Some((index, partition.mirror.start.filter(|_| is_led)?))
        });
        let mut changing = started.filter(|(index, start)| {
            let replica = self.replicas.partition(TopicIdPartition::new(topic.id, *index));
            StartFacts::of(image, mirror, topic, *index).is_superseded()
                || replica.is_some_and(|replica| replica.has_yet_to_follow(*start))
        });
        let detail = format!("partition {} has not followed its new start point yet", changing.next()?.0);
        Some(Reason::new(ReasonCode::NotKnown, detail).of_topic(topic.name.clone()))
    }

    fn differing_records<'a>(&'a self, topic: &'a TopicImage) -> impl Iterator<Item = Reason> + 'a {
        let copies = (0..).zip(topic.partitions.iter()).filter(|_| !topic.is_failover_accepted());
        copies.filter_map(|(index, partition)| {
            let found =
                self.replicas.partition(TopicIdPartition::new(topic.id, index))?.difference_from_source()?;
            // A stale follower can be elected. Its leader does not know that it is stale.
            let is_stale = matches!(found.code, ReasonCode::StaleCompaction | ReasonCode::SourceDiffers);
            if partition.registration.leader != Some(self.broker) && !is_stale {
                return None;
            }
            Some(
                Reason { detail: format!("partition {index}, {}", found.detail), ..found }
                    .of_topic(topic.name.clone()),
            )
        })
    }

    /// What is wrong with the logs of this broker's replicas of any topic.
    pub fn log_damage<'a>(&'a self, topic: &'a TopicImage) -> impl Iterator<Item = Reason> + 'a {
        let broker = self.broker;
        // A new partition is in the newest image before its log is made.
        let applied = self.replicas.image();
        let damage = (0..).take(topic.partitions.len()).filter_map(move |index| {
            let id = TopicIdPartition::new(topic.id, index);
            let detail = match self.replicas.partition(id) {
                Some(replica) => replica.damage()?,
                None if applied.partition(id)?.registration.leader == Some(broker) => {
                    "leads without a log. The log of the broker tells why".to_owned()
                }
                None => self.replicas.refused_log(id)?,
            };
            let detail = format!("{}-{index} at broker {broker} {detail}", topic.name);
            Some(Reason::new(ReasonCode::LogDamaged, detail).of_topic(topic.name.clone()))
        });
        damage.chain(self.replicas.violations().of_topic(broker, topic)).chain(self.uncleanable_logs(topic))
    }

    fn uncleanable_logs<'a>(&'a self, topic: &'a TopicImage) -> impl Iterator<Item = Reason> + 'a {
        (0..).take(topic.partitions.len()).filter_map(move |index| {
            let why =
                self.replicas.log_manager().log(TopicIdPartition::new(topic.id, index))?.why_uncleanable()?;
            let detail = format!("partition {index} at broker {}, {why}", self.broker);
            Some(Reason::new(ReasonCode::CleaningFailed, detail).of_topic(topic.name.clone()))
        })
    }
}

/// Retention takes unread records on both sides. A start point takes them only from the consumers that move here.
fn groups_below_start(
    image: &MetadataImage,
    mirror: &str,
    groups: &SomeGroups,
    sees: &dyn Fn(Resource<'_>) -> bool,
) -> Option<Reason> {
    if groups.is_empty() {
        return None;
    }
    let copies = image.topics.by_id.values().filter(|topic| topic.is_copy_in(mirror));
    let mut starts =
        copies.flat_map(|topic| &topic.partitions).filter_map(|partition| partition.mirror.start);
    let groups = groups.shown(|group| sees(Resource::Group(group)));
    let detail = format!("offsets below the start of the copy make {groups} skip records at this cluster");
    starts
        .any(|start| start.offset.max(start.replaced) > Offset::ZERO)
        .then(|| Reason::new(ReasonCode::GroupOffsetsDiffer, detail))
}
