//! PURE: a failover fences its old source as soon as that source answers (ADR 90).
//!
//! A source that returns after a failover would accept writes that the new site never gets. Unless the source's
//! leaders answer, the failover stores an *order*: the topics, the source's cluster id and a generation. The mirror's
//! coordinator then keeps trying to *fence* these topics at the source, so that they refuse writes. An undo lifts it.
//!
//! - `order` keeps the record of the order, at the controller of the new site.
//! - [`request`] and [`due_at_kafka`] say what the coordinator asks of a Kagami source, or of Apache Kafka.
//! - `receiving` decides which fences a Kagami source sets and lifts.
//! - [`reasons`] tells the readiness check what is not fenced, and why.
//!
//! Invariant: a failover never waits for its fence, and a late order does not fence a source that has taken over again.

pub mod order;
pub mod receiving;

use common::ids::{BrokerEpoch, TopicId};
use common::metadata::MetadataImage;
use common::metadata::borrowed::BorrowStage;
use common::metadata::fence_orders::{FenceOrder, Mandate, SourceKind};
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation};
use common::metadata::roles::PeerKind;
use common::words::count;
use protocol::mirror::roles::{AlterSiteRoleRequest, RoleAction};
use protocol::mirror::source_fence::{SourceFenceAnswer, SourceFenceRequest, TopicToStop};

use crate::reason::sentences::{FENCE_DENIED, denied_fences};
use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode};
use crate::sides::role::asking::{self, Asker};
use crate::sides::role::findings::{grant, lacking_permission};
use crate::sides::role::{copies, heard_by, role_of, taken_over};

pub fn is_ordered(image: &MetadataImage, mirror: &str, topic: TopicId) -> bool {
    image.fence_orders.get(mirror).is_some_and(|order| order.topics.contains_key(&topic))
}

/// By its own order, or by that of an earlier failover.
pub fn is_fenced_after(image: &MetadataImage, failover: &MirrorOperation) -> bool {
    let mut ids = failover.topics.iter().map(|topic| TopicId(topic.topic_id));
    let is_stored = failover.kind == Kind::Failover && !failover.validate_only && !failover.topics.is_empty();
    failover.options.fence_source || (is_stored && ids.all(|id| is_ordered(image, &failover.mirror, id)))
}

/// The broker with this registration knows that the site has not been down since the order.
pub fn is_witness(order: &FenceOrder, epoch: BrokerEpoch) -> bool {
    (0..order.confirmed_at.0).contains(&epoch.0)
}

/// Production may have gone back to Kafka while this cluster was lost.
fn has_lapsed(order: &FenceOrder, mandate: Mandate, epoch: BrokerEpoch) -> bool {
    mandate == Mandate::Lapsed || !is_witness(order, epoch)
}

/// The topics of the order whose fence Apache Kafka has never shown.
fn unfenced<'a>(
    image: &'a MetadataImage,
    mirror: &'a str,
    order: &'a FenceOrder,
) -> impl Iterator<Item = (&'a TopicImage, Mandate)> {
    let allowed = order.topics.iter().filter(|(_, mandate)| **mandate != Mandate::Denied);
    allowed.filter_map(move |(id, mandate)| {
        let topic: &TopicImage = image.topic_by_id(*id)?;
        let borrowed = image.borrowed.get(mirror, &topic.name);
        let is_shown = borrowed.is_some_and(|one| one.is_fence() && one.stage != BorrowStage::Changing);
        (topic.is_failover_accepted() && !is_shown).then_some((topic, *mandate))
    })
}

/// The topics whose configs the broker with this registration may borrow now, if the source is Apache Kafka.
pub fn due_at_kafka<'a>(
    image: &'a MetadataImage,
    mirror: &'a str,
    order: &'a FenceOrder,
    epoch: BrokerEpoch,
) -> impl Iterator<Item = &'a TopicImage> {
    unfenced(image, mirror, order).filter_map(move |(topic, mandate)| {
        (!has_lapsed(order, mandate, epoch) && !image.borrowed.is_fenced(mirror, &topic.name))
            .then_some(topic)
    })
}

/// The fence is recorded, but the broker with this registration must not write it to Kafka.
pub fn is_withheld(image: &MetadataImage, mirror: &str, topic: &str, epoch: BrokerEpoch) -> bool {
    let lapsed = || {
        let order = image.fence_orders.get(mirror)?;
        Some(has_lapsed(order, *order.topics.get(&image.topic(topic)?.id)?, epoch))
    };
    lapsed() == Some(true) && image.borrowed.is_fenced(mirror, topic)
}

/// The witness tells the controller, so that a rolling restart lets no order lapse.
pub fn should_vouch(image: &MetadataImage, mirror: &str, order: &FenceOrder, epoch: BrokerEpoch) -> bool {
    order.source != SourceKind::Kagami
        && is_witness(order, epoch)
        && image.brokers.values().any(|broker| !is_witness(order, broker.broker_epoch))
        && unfenced(image, mirror, order).next().is_some()
}

/// For a Kagami source. Without `names_topics` it only asks for the number of fences.
pub fn request(
    image: &MetadataImage,
    mirror: &str,
    order: &FenceOrder,
    address: &str,
    names_topics: bool,
) -> AlterSiteRoleRequest {
    let to_stop = |id: &TopicId| {
        let chain = image.topic_by_id(*id).map(|topic| image.writer_chain(topic)).unwrap_or_default();
        let known = chain.iter().find(|epoch| epoch.cluster_id == order.source_cluster_id);
        TopicToStop { topic_id: id.0, known_epoch: known.map_or(-1, |epoch| epoch.id.0) }
    };
    let allowed = order.topics.iter().filter(|(_, mandate)| **mandate != Mandate::Denied);
    let topics = names_topics.then(|| allowed.map(|(id, _)| to_stop(id)).collect());
    AlterSiteRoleRequest {
        action: RoleAction::Look,
        cluster_id: order.source_cluster_id.to_string().into(),
        generation: role_of(image, mirror).map_or(0, |role| role.generation).max(order.generation),
        taken_topics: None,
        fence: Some(SourceFenceRequest { topics }),
        ..asking::request(image, mirror, Asker { address, ..Asker::default() })
    }
}

/// The source only counts the topics that it has denied. Its answer about the role tells which permission is missing.
fn of_trouble(
    image: &MetadataImage,
    mirror: &str,
    trouble: &str,
    due: &[(&TopicImage, Mandate)],
) -> Vec<Reason> {
    let code = ReasonCode::SourceNotFenced;
    match (denied_fences(trouble), heard_by(image, mirror)) {
        (Some(how_many), Some(heard)) if heard.answer.may_alter => {
            let detail = format!("the mirror's user lacks ALTER_CONFIGS at the source{how_many}");
            let of_topic = |(topic, _): &(&TopicImage, Mandate)| {
                Reason::new(code, detail.as_str()).of_topic(topic.name.clone()).with_argument(grant(
                    "alter-configs",
                    "--topic",
                    &topic.name,
                ))
            };
            due.iter().map(of_topic).collect()
        }
        (Some(_), Some(heard)) => vec![lacking_permission(code, heard.answer.mirror_name.as_str())],
        _ => vec![Reason::new(code, trouble)],
    }
}

/// Empty: each topic is fenced, or needs no fence.
pub fn trouble_in(answer: &SourceFenceAnswer) -> String {
    let causes = [
        (answer.denied, FENCE_DENIED),
        (answer.outranked, "the source has taken the writes back, or another cluster has taken over"),
        (answer.held_by_switchover, "a switchover has not ended at the source"),
    ];
    let found = causes.into_iter().find(|(topics, _)| *topics > 0);
    found.map(|(topics, why)| format!("{why} ({})", count(topics, "topic"))).unwrap_or_default()
}

/// An undo is done only when the source takes writes again. At Kafka, `borrowing::unreturned` tells that.
pub fn unlifted(operation: &MirrorOperation, image: &MetadataImage) -> Option<Reason> {
    let order = image.fence_orders.get(&operation.mirror).filter(|_| operation.kind == Kind::Undo)?;
    let is_named =
        || operation.topics.iter().any(|topic| order.topics.contains_key(&TopicId(topic.topic_id)));
    (order.awaits_lifting || (order.has_fences && is_named()))
        .then(|| Reason::new(ReasonCode::WaitsForPeer, NOT_LIFTED))
}

const NOT_LIFTED: &str = "the source has not lifted the fence of the failover. The mirror's user needs ALTER on the \
                          mirror and ALTER_CONFIGS on the topics there";

/// For the readiness check, at the mirror's coordinator with this registration.
pub fn reasons(image: &MetadataImage, mirror: &str, epoch: BrokerEpoch) -> Vec<Reason> {
    let Some(order) = image.fence_orders.get(mirror) else { return Vec::new() };
    let repeat = |choice: &str| {
        format!("kagami mirror failover {CLUSTER_FLAGS} --mirror {mirror} {choice} --fence-source")
    };
    let of_topic = |reason: Reason, topic: &TopicImage| {
        reason.of_topic(topic.name.clone()).mended_by(repeat(&format!("--topic {}", topic.name)))
    };
    let mut reasons =
        Vec::from_iter(order.awaits_lifting.then(|| Reason::new(ReasonCode::ReadOnlySource, NOT_LIFTED)));
    let denied = order.topics.iter().filter(|(_, mandate)| **mandate == Mandate::Denied);
    reasons.extend(denied.filter_map(|(id, _)| image.topic_by_id(*id)).map(|topic| {
        of_topic(
            Reason::new(ReasonCode::SourceNotFenced, "the user of the failover lacked ALTER_CONFIGS"),
            topic,
        )
    }));
    let is_kagami = match order.source {
        SourceKind::Unknown => {
            heard_by(image, mirror).is_some_and(|heard| heard.answer.kind != PeerKind::Kafka)
        }
        known => known == SourceKind::Kagami,
    };
    let (lapsed, due): (Vec<_>, Vec<_>) = unfenced(image, mirror, order)
        .partition(|(_, mandate)| !is_kagami && has_lapsed(order, *mandate, epoch));
    let awaits_order = Reason::new(ReasonCode::FenceAwaitsOrder, "");
    // With --all, the command must not fail over or fence any further topic.
    if !lapsed.is_empty()
        && copies(image, mirror).next().is_none()
        && taken_over(image, mirror).all(|topic| order.topics.contains_key(&topic.id))
    {
        reasons.push(awaits_order.mended_by(repeat("--all")));
    } else {
        reasons.extend(lapsed.iter().map(|(topic, _)| of_topic(awaits_order.clone(), topic)));
    }
    if !due.is_empty() && !order.trouble.is_empty() {
        reasons.extend(of_trouble(image, mirror, order.trouble.as_str(), &due));
    } else if !due.is_empty() && !order.is_delivered {
        reasons.push(Reason::new(ReasonCode::FenceDue, count(due.len(), "topic")));
    }
    reasons
}
