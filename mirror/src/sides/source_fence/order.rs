//! PURE: how the controller creates, updates and ends the stored order to fence the old source. It also warns of what
//! would keep the fence from being set. Nothing here can refuse or delay a failover.

use std::collections::{HashMap, HashSet};

use common::ids::{BrokerEpoch, TopicId};
use common::metadata::borrowed::BorrowStage;
use common::metadata::fence_orders::{FenceOrder, Mandate, SourceKind};
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::roles::{Cause, PeerKind, Role};
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Operation, Resource};
use common::words::count;
use protocol::mirror::preview::PreviewReason;
use protocol::mirror::source_fence::SourceFenceReport;

use super::{is_witness, should_vouch};
use crate::reason::{Reason, ReasonCode};
use crate::sides::borrowed_configs::{LACKS_ALTER_CONFIGS, TOO_OLD_TO_FENCE};
use crate::sides::direction::is_copy;
use crate::sides::role::asking::{notifies, present_answer};
use crate::sides::role::findings::{grant, lacking_permission};
use crate::sides::role::{
    HIGHEST_GENERATION, copies, heard_by, highest_generation, is_taken_over, living, role_of,
};
use crate::topics::skipped;

const LONGEST_TROUBLE: usize = 300;

fn source_of<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    image.mirrors.get(mirror)?.source_cluster_id.as_deref()
}

/// That of the notice, or that which a failover of the whole mirror would take.
fn generation(image: &MetadataImage, mirror: &str) -> i64 {
    let seen = match role_of(image, mirror) {
        Some(role) if role.cause == Cause::TakeOver => return role.generation,
        Some(role) => highest_generation(image, role),
        None => image.roles.heard.get(mirror).map_or(0, |heard| heard.highest_generation),
    };
    seen.saturating_add(1).min(HIGHEST_GENERATION)
}

fn lapse(order: &mut FenceOrder) {
    for mandate in order.topics.values_mut().filter(|mandate| **mandate == Mandate::Given) {
        *mandate = Mandate::Lapsed;
    }
}

/// The topics whose leaders at the source decide whether a failover fences by default. A repeated failover decides
/// again, but it does not fence because of topics that a switchover has moved, or once the source has taken over again.
pub fn deciding_topics(image: &MetadataImage, failover: &MirrorOperation) -> Vec<String> {
    let mirror = &*failover.mirror;
    if image.is_detached(mirror) || failover.options.detach {
        return Vec::new();
    }
    let mut verbs = HashMap::new();
    if role_of(image, mirror).is_none_or(|role| role.role != Role::Superseded) {
        for entry in image.commands.iter().filter(|entry| entry.mirror == mirror) {
            verbs.extend(entry.released.iter().flatten().map(|id| (*id, entry.verb.as_str())));
        }
    }
    let named = HashSet::<&str>::from_iter(failover.topics.iter().map(|topic| topic.name.as_str()));
    let deciding = living(image, mirror).filter(|topic| {
        (failover.is_all || named.contains(&*topic.name))
            && (!is_taken_over(image, topic) || verbs.get(&topic.id) == Some(&Kind::Failover.name()))
    });
    deciding.map(|topic| topic.name.to_string()).collect()
}

/// Takes the topics of the operation out of the order, unless the source has their fence already. Also returns them.
pub fn withdrawn<'a>(
    image: &'a MetadataImage,
    operation: &MirrorOperation,
) -> Option<(MetadataRecord, Vec<&'a str>)> {
    let mirror = &*operation.mirror;
    let old = image.fence_orders.get(mirror).filter(|old| !old.is_delivered || !old.trouble.is_empty())?;
    let is_shown = |topic: &TopicImage| {
        image.borrowed.get(mirror, &topic.name).is_some_and(|one| one.stage != BorrowStage::Changing)
    };
    let mut order = FenceOrder::clone(old);
    let topics = operation.topics.iter().filter_map(|topic| image.topic(topic.name.as_str()));
    let pending = topics.filter(|topic| !is_shown(topic) && order.topics.remove(&topic.id).is_some());
    let names = Vec::from_iter(pending.map(|topic| &*topic.name));
    (order.version, order.awaits_lifting) = (image.offset.next(), order.has_fences);
    (!names.is_empty()).then(|| (order.record(mirror), names))
}

/// In the batch of the failover. `image` is the image before that batch. A mirror that has never reached its source
/// has copied nothing, and knows no cluster to fence.
pub fn given(
    image: &MetadataImage,
    failover: &MirrorOperation,
    may: &dyn Fn(Operation, Resource<'_>) -> bool,
) -> Option<MetadataRecord> {
    let (mirror, now) = (&*failover.mirror, image.offset.next());
    let source = source_of(image, mirror)?;
    let earlier = image.fence_orders.get(mirror).filter(|order| *order.source_cluster_id == *source);
    let mut order = earlier.map(|order| FenceOrder::clone(order)).unwrap_or_default();
    if !image.brokers.values().any(|broker| !broker.fenced && is_witness(&order, broker.broker_epoch)) {
        lapse(&mut order);
    }
    for topic in failover.topics.iter().filter_map(|asked| image.topic(asked.name.as_str())) {
        let is_at_source = topic.mirror.as_ref().is_some_and(|of| of.source_gone.is_none());
        // After a switchover from Kafka, each record behind the fence counts as a broken promise.
        let is_switched = topic.is_failover_accepted() && image.borrowed.is_fenced(mirror, &topic.name);
        if !is_at_source || (is_switched && !order.topics.contains_key(&topic.id)) {
            continue;
        }
        let mandate = order.topics.entry(topic.id).or_insert(Mandate::Denied);
        if may(Operation::AlterConfigs, Resource::Topic(&topic.name)) {
            *mandate = Mandate::Given;
        }
    }
    let order = FenceOrder {
        version: now,
        confirmed_at: now,
        source_cluster_id: source.into(),
        generation: generation(image, mirror),
        trouble: String::new(),
        is_delivered: false,
        ..order
    };
    Some(order.record(mirror))
}

/// For the preview of a failover: what would keep the fence from being set. The last answers of the source are in
/// the metadata, so this needs no source.
pub fn warnings(
    image: &MetadataImage,
    failover: &MirrorOperation,
    may: &dyn Fn(Operation, Resource<'_>) -> bool,
) -> Vec<PreviewReason> {
    let mut causes = Vec::new();
    if failover.topics.iter().any(|topic| !may(Operation::AlterConfigs, Resource::Topic(topic.name.as_str())))
    {
        causes.push("you lack ALTER_CONFIGS on some of these topics in this cluster".to_owned());
    }
    match heard_by(image, &failover.mirror).map(|heard| &heard.answer) {
        Some(answer) if answer.kind == PeerKind::Older => {
            causes.push("at its last answer, it was too old for that".to_owned());
        }
        Some(answer) if answer.kind == PeerKind::KeepsRoles => {
            let lacked = |what: &str| format!("at its last answer, the mirror's user lacked {what} there");
            if !answer.may_alter {
                causes.push(lacked(&format!("ALTER on the mirror '{}'", answer.mirror_name.as_str())));
            }
            if answer.lacks_alter_configs {
                causes.push(lacked("ALTER_CONFIGS on some topics of the mirror"));
            }
        }
        _ => {}
    }
    // No failback takes such a topic, so nothing would lift its fence.
    let mut uncopied = if failover.is_all { skipped::stored(image, &failover.mirror) } else { Vec::new() };
    let pending = failover.topics.iter().filter(|topic| image.topic(topic.name.as_str()).is_none());
    uncopied.extend(pending.map(|topic| topic.name.to_string()));
    if !uncopied.is_empty() {
        causes.push(format!("the fence leaves out {} without a copy", count(uncopied.len(), "topic")));
    }
    let gaps = image.access.gaps(&failover.mirror);
    causes.extend(gaps.own.is_too_old_to_fence.then(|| TOO_OLD_TO_FENCE.to_owned()));
    causes.extend((!gaps.own.unfenceable_topics.is_empty()).then(|| LACKS_ALTER_CONFIGS.to_owned()));
    let warning = |cause: String| PreviewReason {
        reason: Reason::new(ReasonCode::CannotFence, cause).described(),
        may_pass: false,
    };
    causes.into_iter().map(warning).collect()
}

/// For the readiness check, while a Kagami source can still grant them. Its answer does not name the topics.
pub fn missing_permissions(image: &MetadataImage, mirror: &str) -> Vec<Reason> {
    let has_copies = !image.is_detached(mirror) && copies(image, mirror).next().is_some();
    let answer = heard_by(image, mirror).map(|heard| &heard.answer);
    let Some(answer) = answer.filter(|answer| has_copies && answer.kind == PeerKind::KeepsRoles) else {
        return Vec::new();
    };
    let code = ReasonCode::CannotFence;
    let of_mirror = (!answer.may_alter).then(|| lacking_permission(code, answer.mirror_name.as_str()));
    let of_topics = answer.lacks_alter_configs.then(|| {
        let detail = "the mirror's user lacks ALTER_CONFIGS on some topics at the source. The fence needs it on \
                      each TOPIC of the mirror";
        Reason::new(code, detail).with_argument(grant("alter-configs", "--topic", "TOPIC"))
    });
    of_mirror.into_iter().chain(of_topics).collect()
}

/// What a broker has found. A report on an older version changes nothing.
pub fn reported(image: &MetadataImage, mirror: &str, report: &SourceFenceReport) -> Option<MetadataRecord> {
    let old = image.fence_orders.get(mirror)?;
    let (mut order, now) = (FenceOrder::clone(old), image.offset.next());
    if should_vouch(image, mirror, old, BrokerEpoch(report.broker_epoch)) {
        order.confirmed_at = now;
    }
    if report.version == old.version.0 {
        order.source = report.source;
        order.trouble = report.trouble.chars().take(LONGEST_TROUBLE).collect();
        if let Some(answer) = &report.answer {
            order.is_delivered = true;
            order.has_fences = answer.fenced > 0 || answer.unlifted > 0;
            order.awaits_lifting = answer.unlifted > 0;
            for id in &answer.failed_back {
                if order.topics.remove(&TopicId(*id)).is_some() {
                    order.version = now;
                }
            }
        }
    }
    (order != **old).then(|| order.record(mirror))
}

/// Ends the order for the topics that an undo or a failback to Kafka has taken, whichever request has done that.
///
/// An order for a Kagami source stays, also without topics. So a fence that a late request has set is lifted.
pub fn settle(image: &MetadataImage) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for (mirror, old) in &image.fence_orders {
        let source = Some(&*old.source_cluster_id);
        let failbacks = image.operations.running().filter(|one| {
            let has_begun = !one.validate_only && one.progress.step != Step::Checking;
            one.mirror == *mirror && one.kind == Kind::FailbackToKafka && has_begun
        });
        let failing_back: HashSet<TopicId> =
            failbacks.flat_map(|one| &one.topics).map(|topic| TopicId(topic.topic_id)).collect();
        let is_undone = |id: &TopicId| {
            image.topic_by_id(*id).is_some_and(|topic| {
                topic
                    .mirror
                    .as_ref()
                    .is_some_and(|of| source_of(image, &of.mirror) == source && is_copy(topic, &of.mirror))
            })
        };
        // A source below level 4 answers no fence, so only its role tells of its failback.
        let has_failed_back = notifies(image, mirror)
            && present_answer(image, mirror)
                .is_some_and(|answer| answer.kind == PeerKind::Older && answer.role == Role::Standby);
        let is_over = |id: &TopicId| {
            has_failed_back || is_undone(id) || failing_back.contains(id) || image.pushes.contains_key(id)
        };
        if source_of(image, mirror) != source || (old.source == SourceKind::Kafka && old.topics.is_empty()) {
            records.push(MetadataRecord::FenceOrder { mirror: mirror.clone(), order: None });
        } else if old.topics.keys().any(is_over) {
            let mut order = FenceOrder::clone(old);
            order.topics.retain(|id, _| !is_over(id));
            (order.version, order.awaits_lifting) = (image.offset.next(), order.has_fences);
            records.push(order.record(mirror));
        }
    }
    records
}

/// After a restore or a recovery of the quorum.
pub fn lapsed(image: &MetadataImage) -> Vec<MetadataRecord> {
    let lapsed = image.fence_orders.iter().map(|(mirror, old)| {
        let mut order = FenceOrder::clone(old);
        lapse(&mut order);
        order.record(mirror)
    });
    lapsed.collect()
}

/// A clone of this cluster has not taken over from anybody.
pub fn forgotten(image: &MetadataImage) -> Vec<MetadataRecord> {
    let mirrors = image.fence_orders.keys();
    mirrors.map(|mirror| MetadataRecord::FenceOrder { mirror: mirror.clone(), order: None }).collect()
}
