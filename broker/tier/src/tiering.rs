//! Holds what all tiered logs of a broker share, such as the bucket's client, and starts the tier's background tasks.

use std::sync::Arc;
use std::time::Duration;

use broker_metadata::store::SyncedImage;
use broker_metadata::{ControllerChannel, MetadataCache};
use common::config::BrokerConfig;
use common::config::tiering::ObjectCompression;
use common::metadata::tier::Run;
use common::process::clock::{Clock, SystemClock};
use common::process::task::TaskGroup;
use tokio::sync::Semaphore;

use super::backup::BackupRules;
use super::chains::turns::Turns;
use super::format::BuiltObject;
use super::objects::Objects;
use super::ownership::{OwnerCheck, Ownership};
use super::proposer::Proposer;
use super::reader::Reader;
use super::rollback::RollbackWatch;
use super::sampler::{Sampler, sample_interval};
use super::store::StoreError;

const DISK_TURNS: usize = 8;
const LISTING_TURNS: usize = 16;
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

pub struct Tiering {
    /// `None`: the broker has no store settings, and so behaves as if the store were down.
    pub objects: Option<Arc<Objects>>,
    /// `None` as for `objects`.
    pub reader: Option<Arc<Reader>>,
    pub proposer: Proposer,
    pub ownership: Ownership,
    pub rollbacks: RollbackWatch,
    pub sampler: Sampler,
    /// `remote.log.object.bytes`, or less if the memory for uploads is smaller.
    pub object_bytes: u64,
    pub compression: ObjectCompression,
    pub synced: Arc<SyncedImage>,
    /// For the reads and flushes of uploads.
    pub disk_turns: Arc<Semaphore>,
    /// For the leaders' listings, so that the readers' calls do not wait behind thousands of them.
    pub listing_turns: Semaphore,
    pub chain_turns: Turns,
    /// Only in `kagami backup run`.
    pub backup: Option<BackupRules>,
}

impl Tiering {
    /// `applied` has the images that all parts of the broker have acted on.
    pub fn new(objects: Option<Arc<Objects>>, applied: Arc<MetadataCache>, object_bytes: u64) -> Tiering {
        let memory_bytes = objects.as_ref().map_or(u64::MAX, |it| it.upload_memory().capacity_bytes());
        let is_read_only = objects.as_ref().is_some_and(|it| it.store().config().is_read_only);
        if let Some(objects) = &objects {
            let applied = applied.clone();
            objects.store().expect_backup_if(move || applied.image().tiers.store.is_some());
        }
        let ownership = Ownership::new(applied.clone(), is_read_only);
        let owner = ownership.watch();
        let is_right_bucket = move || matches!(owner.borrow().check, OwnerCheck::Valid(_));
        Tiering {
            reader: objects.clone().map(|objects| Reader::new(objects, is_right_bucket)),
            objects,
            rollbacks: RollbackWatch::new(applied.clone()),
            sampler: Sampler::new(applied.clone()),
            proposer: Proposer::new(applied),
            ownership,
            object_bytes: object_bytes.min(memory_bytes),
            compression: ObjectCompression::default(),
            synced: Arc::default(),
            disk_turns: Arc::new(Semaphore::new(DISK_TURNS)),
            listing_turns: Semaphore::new(LISTING_TURNS),
            chain_turns: Turns::default(),
            backup: None,
        }
    }

    /// One try. Only `kagami backup run` merges packs, and a log with much to upload must not wait for others.
    pub async fn upload(&self, objects: &Objects, run: &Run, built: &BuiltObject) -> Result<(), StoreError> {
        match self.backup.is_some() && built.object.log_bytes() < self.object_bytes / 2 {
            true => objects.upload_shared(run, built, SystemClock::new().now_ms()).await,
            false => objects.upload(run, built).await,
        }
    }

    pub fn start(
        self: &Arc<Self>,
        config: &BrokerConfig,
        channel: Arc<ControllerChannel>,
        tasks: &TaskGroup,
    ) {
        let (this, shutdown) = (self.clone(), tasks.shutdown_token());
        tasks.spawn("tier-proposals", async move {
            shutdown.run_until_cancelled(this.proposer.run(&channel)).await;
        });
        let (this, shutdown, interval) = (self.clone(), tasks.shutdown_token(), upkeep_interval(config));
        tasks.spawn("tier-owner", async move {
            let store = this.objects.as_deref().map(Objects::store);
            shutdown.run_until_cancelled(this.ownership.run(store, &this.proposer, interval)).await;
        });
        let Some(objects) = self.objects.clone() else { return };
        let (this, shutdown) = (self.clone(), tasks.shutdown_token());
        tasks.spawn("tier-rollbacks", async move {
            shutdown.run_until_cancelled(this.rollbacks.run(objects.store(), interval)).await;
        });
        let Some(reader) = self.reader.clone() else { return };
        let (this, shutdown) = (self.clone(), tasks.shutdown_token());
        // The process of a backup lists all objects itself, with fewer requests.
        let (broker, interval, lists) = (config.node_id, sample_interval(config), self.backup.is_none());
        tasks.spawn("tier-test-reads", async move {
            let sampling = this.sampler.run(&reader, &this.ownership, broker, (interval, lists));
            shutdown.run_until_cancelled(Box::pin(sampling)).await;
        });
    }
}

/// Between two reads of `owner`, and between two metadata snapshots for commits alone. An eviction needs both, so the
/// interval follows a short `log.remote.upload.deadline.ms`.
pub fn upkeep_interval(config: &BrokerConfig) -> Duration {
    let deadline_ms = u64::try_from(config.topic_defaults.remote_upload_deadline_ms).unwrap_or(0);
    Duration::from_millis(deadline_ms).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}
