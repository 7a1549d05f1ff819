//! PURE: stores that `failover --fence-source` has ordered the old source to refuse writes, and how far that has come.
//! The source may be down, so the order lasts until an undo or a failback (ADR 90).
//! `kagami_mirror::sides::source_fence` decides what to send.

use std::collections::BTreeMap;
use std::sync::Arc;

pub use protocol::mirror::source_fence::SourceKind;

use super::fields::{codes, fields};
use super::record::MetadataRecord;
use crate::ids::{MetadataOffset, TopicId};

/// By mirror. An entry ends with its mirror.
pub type FenceOrders = imbl::OrdMap<Arc<str>, Arc<FenceOrder>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mandate {
    Given,
    /// This cluster was lost for a while. Apache Kafka gets no fence until the order is repeated.
    Lapsed,
    /// The client of the failover lacked a permission on the topic.
    Denied,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct FenceOrder {
    /// The batch that last gave the order, or changed its topics.
    pub version: MetadataOffset,
    pub topics: BTreeMap<TopicId, Mandate>,
    pub source_cluster_id: Arc<str>,
    pub generation: i64,
    /// A broker that registered before this batch has run since the order, or beside a broker that has.
    pub confirmed_at: MetadataOffset,
    pub source: SourceKind,
    /// Why a topic is not fenced. Empty: no attempt has failed.
    pub trouble: String,
    /// This field and the next two belong to a Kagami source. It has answered since the order.
    pub is_delivered: bool,
    pub has_fences: bool,
    /// An undo has taken topics out of the order, and the source has not lifted their fence yet.
    pub awaits_lifting: bool,
}

fields!(FenceOrder {
    version,
    topics,
    source_cluster_id,
    generation,
    confirmed_at,
    source,
    trouble,
    is_delivered,
    has_fences,
    awaits_lifting
});
codes!(Mandate { 0 Given, 1 Lapsed, 2 Denied });
codes!(SourceKind { 0 Unknown, 1 Kagami, 2 Kafka });

impl FenceOrder {
    pub fn record(self, mirror: &str) -> MetadataRecord {
        MetadataRecord::FenceOrder { mirror: mirror.into(), order: Some(Arc::new(self)) }
    }
}

pub(super) fn set(orders: &mut FenceOrders, mirror: &Arc<str>, order: Option<&Arc<FenceOrder>>) {
    match order {
        Some(order) => orders.insert(mirror.clone(), order.clone()),
        None => orders.remove(mirror),
    };
}

pub(super) fn restate(orders: &FenceOrders, out: &mut impl Extend<MetadataRecord>) {
    out.extend(orders.iter().map(|(mirror, order)| MetadataRecord::FenceOrder {
        mirror: mirror.clone(),
        order: Some(order.clone()),
    }));
}
