//! The task that does a leader's work for the tier, under one leader epoch. It sleeps while the partition is idle.

use std::sync::Arc;
use std::time::Duration;

use broker_tier::Tiering;
use broker_tier::store::FIRST_PAUSE;
use common::ids::{LeaderEpoch, Offset};
use common::metadata::MetadataImage;
use common::pauses::Pauses;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::DropGuard;

use super::facts::UploadFacts;
use super::point_end::ForPoints;
use super::uploader::Uploader;
use crate::manager::ReplicaManager;
use crate::partition::{Inner, Partition};

/// While the leader does not serve.
pub(super) const LOOK_AGAIN: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The partition's side of the task. The task ends with it.
pub(super) struct Leading {
    epoch: LeaderEpoch,
    news: watch::Sender<()>,
    _ends: DropGuard,
    /// Until the metadata has it.
    pub wanted_start: Option<Offset>,
    pub is_retention_due: bool,
    pub applies_retention: bool,
    pub has_proposed_run: bool,
    /// As the uploader last saw them.
    pub facts: Option<UploadFacts>,
    pub remote_bytes: Option<u64>,
    pub for_points: ForPoints,
}

impl Leading {
    pub fn wake(&self) {
        self.news.send_replace(());
    }
}

#[derive(Clone)]
pub(super) struct Lead {
    pub partition: Arc<Partition>,
    pub epoch: LeaderEpoch,
    /// Tells of each change but an append.
    pub news: watch::Sender<()>,
}

impl Lead {
    async fn run(self) {
        // The uploader comes first. It notes the committed objects, so the survey need not list them.
        futures::join!(Uploader::new(self.clone()).run(), self.commit_starts(), self.survey());
    }

    pub fn tiering(&self) -> &Tiering {
        self.partition.tiering()
    }

    pub fn pauses() -> Pauses {
        Pauses::between(FIRST_PAUSE, LONGEST_PAUSE).with_jitter()
    }

    /// `None`: the replica does not serve as the leader of this epoch.
    pub fn if_serving<T>(&self, look: impl FnOnce(&mut Inner) -> T) -> Option<T> {
        let mut inner = self.partition.lock_for_job();
        let is_own = inner.tiered.leading.as_ref().is_some_and(|it| it.news.same_channel(&self.news));
        (is_own && Partition::check_leader(&inner, Some(self.epoch)).is_ok()).then(|| look(&mut inner))
    }

    pub async fn when_serving<T>(&self, look: impl Fn(&mut Inner) -> T) -> T {
        loop {
            let changed = self.partition.changed();
            if let Some(seen) = self.if_serving(&look) {
                return seen;
            }
            let _ = timeout(LOOK_AGAIN, changed).await;
        }
    }

    pub fn update(&self, change: impl FnOnce(&mut Leading)) {
        self.if_serving(|inner| inner.tiered.leading.as_mut().map(change));
    }
}

impl ReplicaManager {
    /// Starts, wakes or ends the task, after a change of the partition, of its tier or of its configs.
    pub(crate) fn tend_tier(&self, partition: &Arc<Partition>, image: &MetadataImage) {
        self.tend_chain(partition, image);
        let mut inner = partition.lock();
        if inner.tiered.settings.uploads {
            self.tiering().ownership.want();
            // All of them, because replicas move, and the first one has the metadata snapshot.
            self.log_manager.directories().iter().for_each(|directory| directory.keep_reserve());
        }
        let registration = image.partition(partition.id).map(|known| &known.registration);
        let led = registration.filter(|it| it.leader == Some(self.broker_id()) && !inner.offline);
        let epoch = led.map(|registration| registration.leader_epoch);
        let former = inner.tiered.leading.take_if(|leading| Some(leading.epoch) != epoch);
        if former.is_some_and(|former| former.has_proposed_run) && inner.tier.is_none() {
            // The controller accepts no proposal of a former epoch, so the log stays an ordinary one.
            let _ = inner.log.write().set_tier(None);
        }
        let Some(epoch) = epoch else { return inner.note_follower_arrivals(self.context.steady_ms()) };
        let has_work = inner.tiered.settings.uploads
            || inner.log.read().is_tiered()
            || image.tiers.cleaned_below.get(&partition.id) == Some(&None);
        if !has_work {
            inner.tiered.leading = None;
        } else if let Some(leading) = &inner.tiered.leading {
            leading.wake();
        } else {
            let (news, end) = (watch::Sender::new(()), self.tasks.shutdown_token().child_token());
            inner.tiered.leading = Some(Leading {
                epoch,
                news: news.clone(),
                _ends: end.clone().drop_guard(),
                wanted_start: None,
                is_retention_due: false,
                applies_retention: false,
                has_proposed_run: false,
                facts: None,
                remote_bytes: None,
                for_points: ForPoints::default(),
            });
            let lead = Lead { partition: partition.clone(), epoch, news };
            self.tasks.spawn("tier-leader", async move {
                end.run_until_cancelled(Box::pin(lead.run())).await;
            });
        }
    }
}
