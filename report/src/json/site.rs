//! The parts of a status that tell how a site is set up: its roles, its synchronous copies and its tiered logs.

use common::words::rfc3339;
use kagami_mirror::synchronous::status::{HoldStatus, SyncStatus};
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::roles::{self, DescribedListener, DescribedRole};
use protocol::mirror::synchronous::DescribedHold;

use super::shape::{known, not_empty, one_of, shapes, text, texts};
use super::witness::{AutomaticFailover, SourceWatch};
use crate::status::report::ClusterReport;
use crate::status::tier::{Figures, TierStatus};
use crate::status::verdict::sentence;

one_of!(Role: "production, standby, superseded");
one_of!(ListenerState: "open, closed, waiting, sends_away");
one_of!(SyncMode: "off, strict, fallback");
one_of!(SyncState: "off, joining, in_sync, unknown, leaving");
one_of!(HoldMode: "strict, fallback");
one_of!(HoldState: "holding, blocked, lifted");

shapes! {
    /// The role of this cluster for a mirror that the user may see. The list is null if no broker has reported it.
    SiteRole(role: &DescribedRole) {
        mirror: String = role.mirror_name.to_string(),
        /// The mirror of the other direction, if it has another name.
        reverse_mirror: Option<String> = text(&role.reverse_name),
        /// The pair's mirror in this cluster. Null: it has none, or the metadata level is below 5.
        local_mirror: Option<String> = role.pair.as_ref().and_then(|pair| text(&pair.local_mirror)),
        /// The pair's mirror at the other site. Null: none is known.
        remote_mirror: Option<String> = role.pair.as_ref().and_then(|pair| text(&pair.remote_mirror)),
        role: Role = Role(role.role.name().into()),
        /// Null: the role is not stored, and follows from the topics.
        generation: Option<i64> = known(role.generation),
        /// The other site.
        peer_cluster_id: Option<String> = not_empty(&role.peer_cluster_id),
        /// A second site that claims production.
        rival_cluster_id: Option<String> = not_empty(&role.rival_cluster_id),
    }
    /// A bootstrap listener of a broker that answers. The list is null if no broker has reported it.
    BootstrapListener(broker: i32, listener: &DescribedListener) {
        node: i32 = broker,
        listener: String = listener.name.to_string(),
        mirror: String = listener.mirror_name.to_string(),
        open: bool = listener.state == roles::ListenerState::Open,
        state: ListenerState = ListenerState(listener.state.name().into()),
    }
    /// Whether the source waits for this copy. rpo-0.md explains the modes and the states.
    Synchronous(sync: &SyncStatus) {
        mode: Option<SyncMode> = sync.told_mode().map(|mode| SyncMode(mode.name().into())),
        state: SyncState = SyncState(sync.state.name().into()),
        /// Those that the user may see.
        topics: Vec<String> = sync.topics.clone(),
        reason: Option<SyncReason> = sync.reason.as_ref().map(SyncReason::of),
    } + optional {
        automatic_failover: AutomaticFailover = sync.arming.as_ref().map(AutomaticFailover::of),
    }
    SyncReason(reason: &DescribedReason) {
        code: String = reason.code.to_string(),
        text: String = sentence(reason),
    }
    HeldCopy(hold: &DescribedHold) {
        /// The mirror at the copy.
        mirror: String = hold.mirror_name.to_string(),
        copy_cluster_id: String = hold.copy_cluster_id.to_string(),
        mode: HoldMode = HoldMode(hold.mode.name().into()),
        /// Those that the user may see.
        topics: Vec<String> = hold.topics.iter().map(|topic| topic.name.to_string()).collect(),
    }
    /// A synchronous copy for which this cluster waits.
    Hold(status: &HoldStatus) {
        #[serde(flatten)]
        copy: HeldCopy = HeldCopy::of(&status.hold),
        /// Null: a broker has not answered.
        state: Option<HoldState> = status.state.map(|state| HoldState(state.name().into())),
        /// Other topics that recent transactions have used together with `topics`. A failover can tear those.
        mixed_topics: Vec<String> = texts(&status.hold.mixed_topics),
    } + optional {
        automatic_failover: SourceWatch = status.watch.as_ref().map(SourceWatch::of),
    }
    /// The tiered logs of the cluster. Absent if no broker has reported one. A figure is null if it is not known, or if
    /// the user lacks DESCRIBE on the cluster.
    Tier(tier: TierStatus) {
        /// Those that are tiered, or still have records in the bucket.
        partitions: Option<i64> = tier.partitions,
        /// Those whose uploads are turned off. The upload lag leaves them out, and is null if no partition uploads.
        partitions_not_uploading: Option<i64> = tier.partitions.map(|_| tier.not_uploading),
        #[serde(flatten)]
        figures: TierFigures = TierFigures::of(tier.figures),
        /// When it was listed. Also null if there is none.
        newest_restore_point: Option<String> = tier.newest_point_ms.filter(|at_ms| *at_ms > 0).map(rfc3339),
    }
    TierFigures(figures: Figures) {
        /// Of all replicas on unfenced brokers.
        local_bytes: Option<i64> = figures.local_bytes,
        /// Without deleted records, which restore points still keep in the bucket.
        remote_bytes: Option<i64> = figures.remote_bytes,
        /// What waits for an upload.
        upload_lag_bytes: Option<i64> = figures.lag_bytes,
        /// How long the oldest of these records has waited.
        upload_lag_ms: Option<i64> = figures.lag_ms,
    }
}

impl SiteRole {
    pub fn all(report: &ClusterReport) -> Option<Vec<SiteRole>> {
        report.sites().next()?;
        Some(report.roles().into_iter().map(SiteRole::of).collect())
    }
}

impl BootstrapListener {
    pub fn all(report: &ClusterReport) -> Option<Vec<BootstrapListener>> {
        report.sites().next()?;
        Some(report.listeners().into_iter().map(|(broker, one)| BootstrapListener::of(broker, one)).collect())
    }
}
