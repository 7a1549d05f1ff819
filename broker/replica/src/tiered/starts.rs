//! The leader asks the controller to commit a higher log start, after retention, DeleteRecords or a deletion at a
//! mirror's source. The log start of a tiered log moves only by such a commit, which works while the bucket is down.

use broker_log::Retention;
use broker_tier::points::wipes::is_repartition_topic;
use common::ids::Offset;
use common::metadata::tier::TierChange;
use common::process::fault;
use tokio::time::sleep;
use tracing::debug;

use super::lead::Lead;
use super::own_start;
use crate::partition::{Inner, Partition};

impl Inner {
    /// For DeleteRecords, retention and a copy that follows its source. The wish ends with the leader epoch.
    pub(crate) fn want_log_start(&mut self, start: Offset) {
        let log_start = self.log.read().log_start_offset();
        if let Some(leading) = &mut self.tiered.leading
            && start > log_start
            && Some(start) > leading.wanted_start
        {
            leading.wanted_start = Some(start);
            leading.wake();
        }
    }

    pub(crate) fn awaits_retention(&self) -> bool {
        self.tiered.leading.as_ref().is_some_and(|it| it.is_retention_due || it.applies_retention)
    }

    pub(crate) fn start_to_commit(&mut self) -> Option<Offset> {
        let own = self.tier.as_ref().and_then(|tier| own_start(&self.log.read(), tier));
        let committed = self.tier.as_ref().map(|tier| tier.log_start);
        let wanted = &mut self.tiered.leading.as_mut()?.wanted_start;
        // A bucket repair may lower the start later, and the wish must not undo that.
        wanted.take_if(|wanted| Some(*wanted) <= committed);
        own.max(*wanted)
    }
}

impl Partition {
    /// The time by which the retention counts.
    pub(crate) fn retention_time_ms(&self) -> i64 {
        self.tiering().backup.as_ref().map_or_else(|| self.context.clock.now_ms(), |it| it.believed_ms())
    }

    /// A backup never drops a record that its source still serves.
    pub(crate) fn bound_retention(&self, inner: &Inner, start: Offset) -> Offset {
        let log_start = inner.log.read().log_start_offset();
        match self.tiering().backup {
            Some(_) => start.min(inner.repair.end_of_own_records(log_start).unwrap_or(log_start)),
            None => start,
        }
    }

    /// Blocks. For a log of a backup that is not tiered, in place of the log's own retention.
    pub(crate) fn apply_bound_retention(&self) {
        let runs = self.runs_retention();
        let inner = self.lock();
        let (log, high_watermark) = (inner.log.clone(), inner.state.high_watermark());
        if runs && !log.read().is_tiered() && Retention::of(log.read().config()) != Retention::default() {
            let start = log.read().retention_start(&[], high_watermark, self.retention_time_ms());
            if let Ok(start) = start.map(|start| self.bound_retention(&inner, start)) {
                log.write().increase_log_start_offset(start);
            }
        }
    }
}

impl Lead {
    pub(super) async fn commit_starts(&self) {
        let (mut news, mut pauses) = (self.news.subscribe(), Lead::pauses());
        loop {
            news.mark_unchanged();
            let Some(change) = self.when_serving(|inner| self.due_change(inner)).await else {
                let _ = news.changed().await;
                continue;
            };
            fault::point("tier.start.commit", self.partition.id).await;
            match self.propose_start(change).await {
                Ok(()) => pauses.reset(),
                Err(error) => {
                    debug!(partition = %self.partition, %error, "the log start is not committed yet");
                    sleep(pauses.after_failure()).await;
                }
            }
        }
    }

    async fn propose_start(&self, change: TierChange) -> Result<(), String> {
        let (Some(backup), TierChange::MoveLogStart { log_start }) = (&self.tiering().backup, &change) else {
            return self.partition.propose_tier(self.epoch, change).await.map_err(|it| it.to_string());
        };
        let (status, noted) = self
            .when_serving(|inner| {
                let (log, leading) = (inner.log.read(), inner.tiered.leading.as_ref());
                (log.log_start_offset()..log.log_end_offset(), leading.and_then(|it| it.for_points.wish))
            })
            .await;
        let is_emptied = log_start.0 > status.start.0.midpoint(status.end.0)
            && !is_repartition_topic(self.partition.topic());
        let drops_unsaved = noted.is_some_and(|noted| noted.end < status.end.min(*log_start));
        let _allowed = backup.may_move_start(is_emptied && drops_unsaved).await;
        self.partition.propose_tier(self.epoch, change).await.map_err(|it| it.to_string())?;
        if is_emptied {
            backup.want_report();
        }
        Ok(())
    }

    fn due_change(&self, inner: &mut Inner) -> Option<TierChange> {
        if let Some(log_start) = inner.start_to_commit() {
            return Some(TierChange::MoveLogStart { log_start });
        }
        let is_asked =
            self.partition.context.image.load().tiers.cleaned_below.get(&self.partition.id) == Some(&None);
        // A pass of the cleaner that still runs was planned for older segments.
        is_asked.then(|| TierChange::CleanedBelow { log_end: inner.state.log_end_offset() })
    }
}
