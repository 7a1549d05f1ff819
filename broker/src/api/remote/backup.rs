//! The calls of `kagami backup run` to the broker that it embeds (ADR 176). That process orders restore points, tells
//! what they should say, and decides what the store keeps.

use std::time::Duration;

use common::ids::TopicIdPartition;
use common::metadata::tier::{RemoteRange, TierProposal};
use common::process::clock::{Clock, SystemClock};
use kagami_mirror::reason::Reason;
use kagami_mirror::reason::bearing::Mark;
use kagami_mirror::reason::evidence::ms;
use tokio::time::{Instant, timeout};

use super::keeper::note_sweep;
use super::{METADATA_PATIENCE, objects, propose};
use crate::api::BrokerContext;
use broker_tier::moment::saved_partitions;
use broker_tier::points::account::Account;
use broker_tier::points::keeping::Keeping;
use broker_tier::points::sweeping::{Deleted, MOST_REQUESTS, Sweeper};

/// Time for a sync of the offsets, and for the point that follows.
const HURRY: Duration = Duration::from_secs(2);
const RETENTION_PATIENCE: Duration = Duration::from_secs(1);
/// The commit of a wipe's log start can first wait for a restore point.
const LOG_START_PATIENCE: Duration = Duration::from_secs(20);

/// What the next restore points take from the process.
#[derive(Clone, Default)]
pub struct Told {
    /// No point is written before that, because the directory may be out of date.
    pub has_begun: bool,
    /// The mirror's marks are added to it.
    pub account: Account,
    /// Those of the mirror in the previous point.
    pub earlier_marks: Vec<Mark>,
    /// The operator has given up the records that a longer `--keep` had saved.
    pub has_shortened: bool,
    /// The process is about to stop, so a point waits for no copy.
    pub is_hasty: bool,
    /// For the status and the metrics: those that nobody has accepted.
    pub incidents: Vec<Reason>,
}

#[derive(Clone, Copy)]
pub struct Backup<'a>(pub(crate) &'a BrokerContext);

impl Backup<'_> {
    pub fn tell(self, change: impl FnOnce(&mut Told)) {
        self.0.points.told.send_modify(change);
    }

    /// The time by which the retention counts.
    pub fn believe(self, now_ms: i64) {
        self.0.replicas.tiering().backup.iter().for_each(|rules| rules.believe(now_ms));
    }

    /// Once the copies are current: begins a sync of the offsets, and keeps the idle fetchers asking for the point.
    /// Returns a time before that sync.
    pub fn hurry(self, mirror: &str) -> Instant {
        let (manager, now) = (&self.0.mirroring.manager, Instant::now());
        if let Some(client) = manager.source(mirror, &self.0.metadata.image()) {
            *client.hurried_until.lock() = now + HURRY;
        }
        manager.mirrors().hurry_group_offsets(mirror);
        now
    }

    /// Ends when the copies have all that Kafka had at `since`, and a full sync of the offsets has begun after
    /// `current_since`, if that is known. Returns whether it had to wait. The caller's next look decides what is complete.
    pub async fn catch_up(self, mirror: &str, since: Instant, current_since: Option<Instant>) -> bool {
        let (manager, image) = (&self.0.mirroring.manager, self.0.metadata.image());
        let Some(client) = manager.source(mirror, &image) else { return false };
        let is_after = |ago_ms: i64, at: Instant| (0..=ms(at.elapsed())).contains(&ago_ms);
        let is_current = |id: &mut TopicIdPartition| {
            let ago_ms = manager.view().get(*id).and_then(|it| it.seen(manager.now()).complete_ms_ago);
            ago_ms.is_some_and(|ago_ms| is_after(ago_ms, since))
                || image
                    .topic_by_id(id.topic_id)
                    .is_none_or(|it| !it.is_copy_in(mirror) || it.is_orphan_in(mirror))
        };
        let (mut behind, mut has_waited) = (Vec::from_iter(saved_partitions(&image)), false);
        loop {
            let progress = client.progress.notified();
            while behind.pop_if(is_current).is_some() {}
            let sync = || manager.mirrors().group_offsets(mirror).map_or(-1, |it| it.full_round_began_ms_ago);
            if behind.is_empty() && current_since.is_none_or(|at| is_after(sync(), at)) {
                return has_waited;
            }
            progress.await;
            has_waited = true;
        }
    }

    /// A short run ends before the first regular pass of the retention. That pass reads the store, and may end after the
    /// point. A deletion at Kafka may not, because only a point with the new log start reports a wipe.
    pub async fn apply_retention(self) {
        let (replicas, mirroring) = (&self.0.replicas, &self.0.mirroring);
        // The logs must first have the configs of a longer `--keep`.
        if mirroring.applied.wait_for(mirroring.cache.image().offset, METADATA_PATIENCE).await {
            let _ = timeout(RETENTION_PATIENCE, replicas.clone().apply_retention_now()).await;
        }
        let _ = timeout(LOG_START_PATIENCE, replicas.await_log_starts()).await;
    }

    /// Only a point that begins after this call answers it.
    pub async fn write_point(self) -> Result<(), String> {
        self.0.points.orders.place().await
    }

    /// Asks for a point soon, which is granted once in an interval.
    pub fn want_report(self) {
        self.0.replicas.tiering().backup.iter().for_each(|rules| rules.want_report());
    }

    pub async fn propose(self, proposal: TierProposal) -> Result<(), String> {
        Box::pin(propose(self.0, proposal)).await.map_err(|refusal| refusal.why)
    }

    pub async fn sweep(self, keeping: &Keeping) -> Result<(), String> {
        let (objects, mut deleted) = (objects(self.0).map_err(|it| it.why)?, Deleted::default());
        let mut sweeper = Sweeper::new(MOST_REQUESTS);
        let merging = (SystemClock::new().now_ms(), self.0.replicas.tiering().compression.applies(true));
        let swept =
            Box::pin(sweeper.sweep_backup(&objects, &self.0.metadata, keeping, merging, &mut deleted)).await;
        note_sweep(self.0, swept, deleted)
    }

    /// What the leaders have found unreadable in the store.
    pub fn known_damage(self) -> Vec<RemoteRange> {
        let (image, mut damage) = (self.0.metadata.image(), Vec::new());
        for partition in self.0.replicas.partitions() {
            let (lost, tier) = (partition.shared_log().read().remote_losses(), image.tier(partition.id()));
            damage.extend(lost.iter().filter_map(|it| Some(tier?.ranges_within(it.start, it.end))).flatten());
        }
        damage
    }

    pub fn upload_again(self, id: TopicIdPartition, lost: RemoteRange) {
        if let Some(partition) = self.0.replicas.partition(id) {
            partition.upload_again(lost);
        }
    }
}
