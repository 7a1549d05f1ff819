//! The steps of one upload: read the batches into an object, PUT it into the bucket, and have the controller commit it.

use std::time::Duration;

use broker_log::{ProducerState, UploadError, UploadSource};
use broker_tier::Tiering;
use broker_tier::format::{BuildError, BuiltObject, ObjectBuilder};
use broker_tier::marks::mark_of;
use broker_tier::memory::Reservation;
use broker_tier::ownership::{OwnerCheck, OwnerProblem};
use broker_tier::serving::RemoteObject;
use broker_tier::store::StoreError;
use common::config::mirror::purpose;
use common::ids::{Offset, ProducerId};
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::metadata::tier::HELD_LEVEL;
use common::metadata::tier::{Mark, Run, TierChange};
use common::pauses::Pauses;
use common::process::concurrent::spawn_blocking;
use common::process::fault;
use tokio::time::sleep;

use super::facts::Stall;
use super::lead::Lead;
use crate::partition::Partition;

pub(super) enum Failure {
    /// The leadership or the log is no longer the one that the objects were read from.
    Changed,
    Stalled(Stall),
}

impl From<UploadError> for Failure {
    fn from(error: UploadError) -> Failure {
        Failure::Stalled(match error {
            UploadError::Changed | UploadError::NotOnDisk(_) => return Failure::Changed,
            UploadError::Missing(offset) => Stall::Missing(offset),
            UploadError::Compacted(end) => Stall::WasCompacted(Some(end)),
            other => Stall::Unreadable(other.to_string()),
        })
    }
}

impl From<BuildError> for Failure {
    fn from(error: BuildError) -> Failure {
        Failure::Stalled(Stall::Unreadable(error.to_string()))
    }
}

impl From<Stall> for Failure {
    fn from(stall: Stall) -> Failure {
        Failure::Stalled(stall)
    }
}

/// In memory, until the bucket has it.
pub(super) struct Object {
    pub built: BuiltObject,
    pub pauses: Pauses,
    source: UploadSource,
    _memory: Reservation,
}

#[derive(Clone)]
pub(super) struct Stored {
    pub object: RemoteObject,
    pub mark: Mark,
    /// The transactions that are open at its end.
    pub open: Vec<(Offset, ProducerId)>,
    source: UploadSource,
}

/// What the next object can begin with, unless the log has changed since.
pub(super) struct Predecessor {
    source: UploadSource,
    producers: ProducerState,
}

impl Object {
    pub fn into_stored(self) -> Stored {
        let open = self.built.producers.open_transactions().collect();
        Stored { object: self.built.object, mark: mark_of(self.built.last_batch), open, source: self.source }
    }
}

/// Thousands of partitions can be due at once, so they take turns.
pub(super) async fn on_disk<T: Send + 'static>(
    tiering: &Tiering,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Stall> {
    let turn = tiering.disk_turns.clone().acquire_owned().await;
    let done = spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    done.await.map_err(|error| Stall::Unreadable(error.to_string()))
}

impl Partition {
    pub(crate) fn is_in_backup(&self, image: &MetadataImage) -> bool {
        let mirror = image.topic_by_id(self.id.topic_id).and_then(|topic| topic.mirror.as_ref());
        let configs = mirror.and_then(|of| image.config(ConfigResourceType::Mirror, &of.mirror));
        configs.is_some_and(|it| purpose::is_backup(it))
    }

    /// Gives a builder the form of this log's next object.
    pub(crate) fn object_form(&self) -> impl FnOnce(ObjectBuilder) -> ObjectBuilder + Send + use<> {
        let image = self.context.image.load();
        let (level, is_backup) = (image.metadata_level(), self.is_in_backup(&image));
        let compresses = self.tiering().compression.applies(is_backup);
        move |builder| builder.compressing(compresses).naming_size(is_backup && level >= HELD_LEVEL)
    }
}

impl Lead {
    /// `None`: no whole batch is decided. The partitions get their memory in the order in which they ask.
    pub(super) async fn read_object(
        self,
        from: Offset,
        waiting_bytes: Option<u64>,
        predecessor: Option<Predecessor>,
    ) -> Result<Option<(Object, Predecessor)>, Failure> {
        let tiering = self.tiering();
        let objects = tiering.objects.as_ref().ok_or(Stall::Owner(OwnerProblem::NoStore))?;
        let waiting_bytes = waiting_bytes.unwrap_or(u64::MAX);
        let most_bytes = waiting_bytes.min(tiering.object_bytes);
        let batch_bytes = self.if_serving(|inner| inner.log.read().config().max_message_bytes);
        // An object has at least one batch, however large that is.
        let needed_bytes = waiting_bytes.min(most_bytes.max(batch_bytes.map_or(0, u64::from)));
        let mut memory = objects.upload_memory().reserve(needed_bytes).await;
        let source =
            self.if_serving(|inner| UploadSource::begin(&inner.log, from)).ok_or(Failure::Changed)??;
        let (epoch, pauses) = (self.epoch, objects.store().pauses());
        let (now_ms, form) = (self.partition.context.clock.now_ms(), self.partition.object_form());
        let read = move || -> Result<Option<(Object, Predecessor)>, Failure> {
            let known = predecessor.filter(|it| it.source.check().is_ok()).map(|it| it.producers);
            let Some(upload) = source.read(most_bytes as usize, known, now_ms)? else { return Ok(None) };
            let mut builder = form(ObjectBuilder::new(from, upload.producers_before));
            builder.push(upload.batches)?;
            let built = builder.finish(epoch, &upload.epochs)?;
            memory.shrink_to(built.object.size_bytes);
            let predecessor = Predecessor { source: source.clone(), producers: upload.producers_after };
            Ok(Some((Object { built, pauses, source, _memory: memory }, predecessor)))
        };
        let read = on_disk(tiering, read).await??;
        if let Some((object, _)) = &read {
            // Otherwise a deposed leader could put newer records into a run that a restore point still uses.
            self.if_serving(|_| object.source.check()).ok_or(Failure::Changed)??;
        }
        Ok(read)
    }

    /// One try, after the pause and with a valid owner.
    pub(super) async fn put(
        self,
        run: Run,
        object: Object,
        pause: Duration,
    ) -> (Object, Result<(), StoreError>) {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        fault::point("tier.upload.put", self.partition.id).await;
        let Some(objects) = &self.tiering().objects else { return std::future::pending().await };
        let mut owner = self.tiering().ownership.watch();
        let _ =
            owner.wait_for(|it| matches!(&it.check, OwnerCheck::Valid(owner) if *owner == run.owner)).await;
        let result = self.tiering().upload(objects, &run, &object.built).await;
        (object, result)
    }

    /// Moves the remote end from `from` to the end of `last`.
    pub(super) async fn commit(self, run: Run, from: Offset, last: Stored) -> Result<(), Failure> {
        let Stored { object, mark, source, .. } = last;
        fault::point("tier.upload.flush", self.partition.id).await;
        // After a power cut some replica must still have the markers of the uploaded transactions.
        on_disk(self.tiering(), move || source.flush()).await??;
        fault::point("tier.upload.commit", self.partition.id).await;
        let commit = TierChange::Commit { run: run.number, from, end: object.name.end, mark };
        let committed = self.partition.propose_tier(self.epoch, commit).await;
        committed.map_err(|error| Stall::Controller(error).into())
    }
}
