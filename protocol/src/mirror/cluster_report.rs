//! The brokers' answers to DescribeMirrors, gathered by a controller, so one request gives the whole status (ADR 61).

use kafka_protocol::protocol::StrBytes;

use super::describe_mirrors::DescribedMirror;
use super::reason::DescribedReason;
use crate::wire::structure;

structure! {
    /// A standby tells only `active_address`.
    pub struct ClusterReport {
        /// Where the active controller serves Kafka's protocol. Null: here, or not known.
        active_address: Option<StrBytes>,
        cluster_id: StrBytes,
        controller_id: i32 = -1,
        metadata_level: i16 = -1,
        /// The mirrors of the request that the client may see.
        mirror_names: Vec<StrBytes>,
        /// This field and the next three are only for a request that names no mirror.
        hidden_mirrors: i32,
        /// Of the topics that the client may see.
        partitions: i32,
        /// As `topic-index`.
        without_leader: Vec<StrBytes>,
        small_isr: Vec<StrBytes>,
        brokers: Vec<BrokerReport>,
    }

    pub struct BrokerReport {
        broker_id: i32,
        address: StrBytes,
        is_fenced: bool,
        highest_metadata_level: i16 = -1,
        /// Why the fields below are not known.
        trouble: Option<StrBytes>,
        version: Option<StrBytes>,
        /// This field and the next four are the broker's answer to DescribeMirrors.
        mirrors: Vec<DescribedMirror>,
        failing_coordinator_partitions: Option<Vec<StrBytes>>,
        log_damage: Vec<DescribedReason>,
        login_trouble: Option<StrBytes>,
        holds: Vec<super::synchronous::DescribedHold>,
        /// Empty: the client lacks DESCRIBE on the cluster.
        disks: Vec<DiskReport>,
    }
    tagged {
        /// Both as in the broker's answer to DescribeMirrors.
        0 => certificate_ends_ms: i64 = -1,
        1 => refused_commits: Option<super::transactions::RefusedCommits>,
        89 => site: Option<super::roles::DescribedSite>,
        120 => tier: Option<Box<super::tier::DescribedTier>>,
        122 => not_tiered: Option<Box<super::failover_report::Names>>,
        128 => evidence: Option<Vec<super::evidence::DescribedEvidence>>,
    }

    pub struct DiskReport {
        path: StrBytes,
        is_online: bool,
        total_bytes: i64 = -1,
        usable_bytes: i64 = -1,
    }
}
