//! PURE: the state that replaying the metadata log gives. A clone shares structure, so taking one per batch
//! is cheap.

use std::sync::Arc;

use crate::ids::*;
use crate::security::acl::Acls;

use super::access::MirroredAccess;
use super::borrowed::Borrowed;
use super::broker_keys::BrokerKeys;
use super::brokers::Brokers;
use super::commands::Commands;
pub use super::configs::ConfigMap;
use super::configs::Configs;
use super::deleted_here::DeletedHere;
use super::failover_reports::FailoverReports;
use super::features::FeatureLevels;
use super::fence_orders::FenceOrders;
use super::fences::Fences;
use super::impairments::Impairments;
use super::lineage::Lineage;
use super::min_isr::LoweredMinIsr;
use super::mirror_mode::DeletedTopics;
pub use super::mirrors::MirrorImage;
use super::mirrors::{Mirrors, PendingMirrorTopics};
use super::operations::Operations;
use super::orphans::OrphanAges;
use super::pushes::Pushes;
use super::quotas::QuotaLimits;
use super::rebuilt::Rebuilt;
use super::roles::Roles;
use super::scram::ScramUsers;
use super::settlements::Settlements;
use super::synchronous::Synchronous;
use super::tier::Tiers;
pub use super::topics::{PartitionImage, TopicImage, TopicsImage};
use super::uncopied::AllUncopiedSettings;
use super::writer_epochs::WriterChains;

/// Everything the metadata log says up to `offset`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataImage {
    /// The last batch replayed.
    pub offset: MetadataOffset,
    /// Its term.
    pub term: Term,
    /// The terms that wrote the log up to here.
    pub lineage: Lineage,
    /// `None` before the first controller was active.
    pub cluster_id: Option<Arc<str>>,
    pub features: FeatureLevels,
    pub brokers: Brokers,
    pub broker_keys: BrokerKeys,
    pub impairments: Impairments,
    pub silent_brokers: super::silent_brokers::SilentBrokers,
    pub topics: TopicsImage,
    pub tiers: Tiers,
    pub rebuilt: Option<Arc<Rebuilt>>,
    pub configs: Configs,
    pub lowered_min_isr: LoweredMinIsr,
    pub quotas: QuotaLimits,
    pub access: MirroredAccess,
    pub acls: Acls,
    pub scram: ScramUsers,
    pub writer_chains: WriterChains,
    pub mirrors: Mirrors,
    pub pending_mirror_topics: PendingMirrorTopics,
    pub fences: Fences,
    pub roles: Roles,
    pub fence_orders: FenceOrders,
    pub borrowed: Borrowed,
    pub pushes: Pushes,
    pub deleted_here: DeletedHere,
    pub orphan_ages: OrphanAges,
    pub uncopied: AllUncopiedSettings,
    pub synchronous: Synchronous,
    pub settlements: Settlements,
    pub commands: Commands,
    pub failover_reports: FailoverReports,
    pub operations: Operations,
    pub deleted_topics: DeletedTopics,
    /// `None` until the first block was handed out.
    pub next_producer_id: Option<ProducerId>,
}
