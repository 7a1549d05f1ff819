//! What a repair does differently in a tiered log (ADR 110).

use std::sync::Arc;

use common::metadata::tier::TierChange;
use tokio::sync::broadcast::error::RecvError;
use tokio_util::sync::CancellationToken;

use super::Lacks;
use super::attempt::Attempt;
use super::donor::NoDonor;
use super::mend::Mend;
use crate::log::refill::{Mending, Refill, RefillError, RefillPlan};
use crate::log::{LocalBase, Standing};
use crate::replica::{Partition, ReplicaManager};
use crate::tier::marks::batch_mark;
use crate::tier::reader::history::{History, Unread};

impl ReplicaManager {
    pub(super) fn hear_readers(self: &Arc<Self>) {
        let Some(mut reports) = self.tiering().reader.as_ref().map(|reader| reader.damage()) else { return };
        let (manager, token) = (Arc::downgrade(self), self.tasks.shutdown_token());
        self.tasks.spawn("remote-damage", async move {
            while let Some(report) = token.run_until_cancelled(reports.recv()).await {
                match (report, manager.upgrade()) {
                    (Ok(damage), Some(manager)) => {
                        if let Some(partition) = manager.partition(damage.id) {
                            partition.suspect_remote(damage.offsets);
                        }
                    }
                    // A reader that insists reports again.
                    (Err(RecvError::Lagged(_)), _) => {}
                    _ => return,
                }
            }
        });
    }

    /// Blocks. Uploads what the bucket has lost, or else the source's older records.
    pub(super) fn mend_bucket(&self, partition: &Partition, stop: &CancellationToken) -> Result<(), String> {
        let inner = partition.lock();
        let (log, under) = (inner.log.clone(), inner.state.leader_epoch());
        let lacks = partition.lacks(&inner, self.context.steady_ms());
        if !log.read().has_ranges() || !(lacks.has_remote_losses || lacks.older.is_some()) {
            return Ok(());
        }
        let missed = inner.missed_cleaning(&log.read());
        let differs = missed.is_some_and(|missed| missed.is_stale) || log.read().difference().is_some();
        let source = inner.repair.source.as_ref().filter(|_| !differs).map(|source| source.donor.clone());
        let others = inner.state.isr().iter().filter(|member| **member != self.context.local);
        let replicas = others.map(|member| self.fetchers.donor(*member, partition.id(), under)).collect();
        drop(inner);
        self.tiering().ownership.check(&self.image()).map_err(|problem| problem.to_string())?;
        let objects = self.tiering().objects.as_deref().ok_or("the broker has no object store")?;
        let has_source = source.is_some();
        let donor = source.unwrap_or_else(|| Arc::new(NoDonor));
        let attempt = Attempt {
            manager: self,
            partition,
            log: &log,
            under,
            missed,
            lacks: Lacks::default(),
            donor: &*donor,
            stop,
        };
        let mend = Mend { attempt, has_source, replicas, objects };
        let mended = match lacks.older.filter(|_| !lacks.has_remote_losses) {
            Some(older) => mend.add_older_records(older),
            None => mend.replace_losses(),
        };
        mended.map_err(|error| error.to_string())
    }
}

impl Attempt<'_> {
    /// Replaces a log with a hole by a log that begins at the remote end. That copies only what waits for its upload.
    /// False: the bucket does not have all that this log would give up.
    pub(super) fn leave_to_bucket(&self) -> Result<bool, RefillError> {
        let (Some(tier), Some(hole)) = (self.partition.tier(), &self.lacks.missing) else { return Ok(false) };
        let Some(objects) = self.manager.tiering().objects.as_deref() else { return Ok(false) };
        let (end, mark) = (tier.remote_end, tier.mark.map(batch_mark));
        let log_start = {
            let log = self.log.read();
            let is_donor = log.remote_losses().last().is_some_and(|lost| lost.end > log.local_start_offset());
            // If the hole has the marked batch, the epochs have shown that this replica has its leader's history.
            if hole.end > end
                || is_donor
                || !matches!(log.standing(end, mark)?, Standing::Holds | Standing::Unknown)
            {
                return Ok(false);
            }
            log.log_start_offset()
        };
        let checked = self.manager.tiering().ownership.check(&self.manager.image());
        checked.map_err(|problem| RefillError::Donor(problem.to_string()))?;
        let history = History { objects, tier: &tier };
        let base = LocalBase { log_start, ..self.read_history(history.base_at(end))? };
        let plan = RefillPlan {
            start: log_start,
            donated_end: log_start,
            added_bytes: 0,
            mending: Mending::Committed,
        };
        let refill = Refill::begin_at(self.log, plan, Some(base), self.now_ms())?;
        self.complete(refill, plan, log_start, false).map(|()| true)
    }

    pub(super) fn read_history<T>(
        &self,
        read: impl Future<Output = Result<T, Unread>>,
    ) -> Result<T, RefillError> {
        self.wait_for(read)?.map_err(|unread| {
            self.partition.suspect_unread(&unread);
            RefillError::Donor(unread.to_string())
        })
    }

    /// After a refill of a log that has a tier, but no range. The metadata has the last word on its log start.
    pub(super) fn commit_lower_start(&self) -> Result<(), RefillError> {
        let (Some(tier), status) = (self.partition.tier(), self.partition.status()) else { return Ok(()) };
        let mut result = Ok(());
        if status.is_leader() && status.log_start_offset < tier.log_start {
            let change = TierChange::LowerLogStart {
                old_log_start: tier.log_start,
                log_start: status.log_start_offset,
            };
            result = self.wait_for(self.partition.propose_tier(self.under, change))?;
        }
        self.partition.tell_tier(&mut self.partition.lock());
        result.map_err(|error| RefillError::Donor(error.to_string()))
    }
}
