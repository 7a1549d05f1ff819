//! The calls of `kagami backup run` to the broker that it embeds (ADR 176). That process orders restore points, tells
//! what they should say, and decides what the store keeps.

use common::ids::TopicIdPartition;
use common::metadata::tier::{RemoteRange, TierProposal};
use common::process::clock::{Clock, SystemClock};
use kagami_mirror::reason::Reason;
use kagami_mirror::reason::bearing::Mark;

use super::keeper::note_sweep;
use super::{objects, propose};
use crate::api::BrokerContext;
use broker_tier::points::account::Account;
use broker_tier::points::keeping::Keeping;
use broker_tier::points::sweeping::{Deleted, MOST_REQUESTS, Sweeper};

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
