//! Builds and uploads the objects of one bucket repair. Only the first object has the controller open the run, so a
//! repair without a donor writes no metadata.

use broker_log::ProducerState;
use broker_log::refill::{RefillError, STEP_BYTES};
use broker_tier::format::{BuiltObject, ObjectBuilder};
use broker_tier::marks::mark_of;
use broker_tier::memory::Reservation;
use bytes::Bytes;
use common::ids::*;
use common::metadata::tier::{Mark, Run, TierChange};
use protocol::record_batch::batches;

use super::{BucketRepair, failure};

/// A failed upload loses all earlier objects of the repair.
const TRIES: usize = 3;

pub(super) struct RepairRun<'a> {
    repair: &'a BucketRepair<'a>,
    /// Behind the uploaded objects.
    producers: ProducerState,
    building: Option<(ObjectBuilder, Reservation)>,
    /// The epochs of the batches below the log start, which the log does not know.
    older_epochs: Vec<(LeaderEpoch, Offset)>,
    uploaded: Option<Uploaded>,
}

pub(super) struct Uploaded {
    pub run: Run,
    pub end: Offset,
    pub mark: Mark,
}

impl<'a> RepairRun<'a> {
    /// The run begins at the `end_offset` of `producers`.
    pub(super) fn new(repair: &'a BucketRepair<'a>, producers: ProducerState) -> RepairRun<'a> {
        RepairRun { repair, producers, building: None, older_epochs: Vec::new(), uploaded: None }
    }

    pub(super) fn end(&self) -> Offset {
        self.building.as_ref().map_or(self.producers.end_offset, |(builder, _)| builder.end())
    }

    pub(super) fn first_open_offset(&self) -> Option<Offset> {
        self.building.as_ref().map_or(&self.producers, |(builder, _)| builder.producers()).first_open_offset()
    }

    pub(super) fn push(&mut self, records: Bytes) -> Result<(), RefillError> {
        self.note_older_epochs(&records)?;
        let object_bytes = self.repair.attempt.partition.tiering().object_bytes;
        let (mut builder, memory) = match self.building.take() {
            Some(building) => building,
            None => {
                let reserving = self.repair.objects.upload_memory().reserve(object_bytes + STEP_BYTES as u64);
                (
                    ObjectBuilder::new(self.end(), self.producers.clone()),
                    self.repair.attempt.wait_for(reserving)?,
                )
            }
        };
        builder.push(records).map_err(failure)?;
        let is_full = builder.batch_bytes() >= object_bytes;
        self.building = Some((builder, memory));
        if is_full { self.flush() } else { Ok(()) }
    }

    fn note_older_epochs(&mut self, records: &[u8]) -> Result<(), RefillError> {
        let (log, first) = (self.repair.attempt.log.read(), self.end());
        for header in batches(records).map_while(Result::ok).map(|batch| batch.header) {
            let (epoch, start) = (LeaderEpoch(header.leader_epoch), Offset(header.base_offset).max(first));
            if start >= log.log_start_offset() {
                break;
            }
            let last = self.older_epochs.last().map(|(last, _)| *last);
            if last > Some(epoch) || log.epoch_at(log.log_start_offset()).is_some_and(|later| later < epoch) {
                return Err(RefillError::Differs(start));
            }
            self.older_epochs.extend((last != Some(epoch) && epoch.0 >= 0).then_some((epoch, start)));
        }
        Ok(())
    }

    /// Uploads the batches that wait, and gives their memory back.
    pub(super) fn flush(&mut self) -> Result<(), RefillError> {
        let Some((builder, _memory)) = self.building.take() else { return Ok(()) };
        let attempt = &self.repair.attempt;
        let (mut epochs, newest_older) =
            (self.older_epochs.clone(), self.older_epochs.last().map(|last| last.0));
        let expiration_ms = {
            let log = attempt.log.read();
            epochs.extend(
                log.newest_epochs(usize::MAX).iter().filter(|(epoch, _)| Some(*epoch) > newest_older),
            );
            log.config().producer_id_expiration_ms
        };
        let end = builder.end();
        let built =
            attempt.partition.object_form()(builder).finish(attempt.under, &epochs).map_err(failure)?;
        let run = match &self.uploaded {
            Some(uploaded) => uploaded.run.clone(),
            None => self.open()?,
        };
        self.upload(&run, &built)?;
        self.uploaded = Some(Uploaded { run, end, mark: mark_of(built.last_batch) });
        self.producers = built.producers;
        self.producers.expire(attempt.now_ms(), expiration_ms);
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Uploaded, RefillError> {
        self.flush()?;
        self.uploaded.ok_or(RefillError::Changed)
    }

    fn open(&self) -> Result<Run, RefillError> {
        self.repair.propose(TierChange::OpenMend)?;
        self.repair.tier()?.mend_run_of(self.repair.attempt.under).cloned().ok_or(RefillError::Changed)
    }

    fn upload(&self, run: &Run, built: &BuiltObject) -> Result<(), RefillError> {
        let BucketRepair { attempt, objects, .. } = self.repair;
        let (mut pauses, mut tries) = (objects.store().pauses(), 0);
        loop {
            // After the batches were read, so that a deposed leader puts no newer records into the run.
            self.repair.tier()?;
            attempt.manager.tiering().ownership.check(&attempt.manager.image()).map_err(failure)?;
            tries += 1;
            match attempt.wait_for(objects.upload(run, built))? {
                Err(error) if error.is_passing() && tries < TRIES => {
                    attempt.wait_for(async { tokio::time::sleep(pauses.after_failure()).await })?;
                }
                other => return other.map_err(failure),
            }
        }
    }
}
