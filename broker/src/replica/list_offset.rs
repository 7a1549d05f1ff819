//! The offsets that ListOffsets asks for: nothing above what the reader may see.

use std::sync::Arc;

use common::ids::*;
use common::network::TIME_SLICE;
use tokio::time::Instant;

use super::error::ReadFailure;
use super::partition::Partition;
use super::read::Isolation;
use super::state::LeaderState;
use crate::log::{Effort, READ_PATIENCE, SearchBudget, TimeSearch, TimeStep, TimestampedOffset};
use crate::unpacking::aside;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    Earliest,
    EarliestLocal,
    Latest,
    MaxTimestamp,
    Timestamp(i64),
}

/// What one request may cost, for all its partitions together.
pub struct ListLimits {
    budget: SearchBudget,
    busy_since: Instant,
    /// So long the searches wait for the remote tier.
    waits_until: Instant,
}

impl Default for ListLimits {
    fn default() -> ListLimits {
        let now = Instant::now();
        ListLimits { budget: SearchBudget::default(), busy_since: now, waits_until: now + READ_PATIENCE }
    }
}

#[derive(Clone, Copy)]
struct Listing {
    current_leader_epoch: Option<LeaderEpoch>,
    query: OffsetQuery,
    isolation: Isolation,
    /// Only the queries by time use it.
    search: TimeSearch,
    budget: SearchBudget,
}

impl Partition {
    pub async fn list_offset(
        self: &Arc<Self>,
        current_leader_epoch: Option<LeaderEpoch>,
        query: OffsetQuery,
        isolation: Isolation,
        limits: &mut ListLimits,
    ) -> Result<Option<TimestampedOffset>, ReadFailure> {
        let search = match query {
            OffsetQuery::Timestamp(timestamp_ms) => TimeSearch::at_or_after(timestamp_ms),
            _ => TimeSearch::greatest(),
        };
        let mut listing = Listing { current_leader_epoch, query, isolation, search, budget: limits.budget };
        let mut effort = Effort::Light;
        loop {
            // After much work, other clients and the broker's heartbeat get the thread.
            if limits.busy_since.elapsed() >= TIME_SLICE {
                tokio::task::yield_now().await;
                limits.busy_since = Instant::now();
            }
            let step;
            (step, listing) = match effort {
                Effort::Light => (self.list_step(&mut listing, effort), listing),
                Effort::Heavy => {
                    let partition = self.clone();
                    aside(move || (partition.list_step(&mut listing, effort), listing)).await
                }
            };
            limits.budget = listing.budget;
            match step {
                Ok(TimeStep::Done(found)) => return Ok(found),
                Ok(TimeStep::Again(next)) => effort = next,
                Ok(TimeStep::OverBudget) => return Err(ReadFailure::OverBudget),
                Err(ReadFailure::NotNow(not_now)) if Instant::now() < limits.waits_until => {
                    not_now.passed().await;
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Each step checks the leadership again. It reads its batch and the high watermark at the same moment.
    fn list_step(&self, listing: &mut Listing, effort: Effort) -> Result<TimeStep, ReadFailure> {
        let inner = self.lock();
        Partition::check_leader(&inner, listing.current_leader_epoch)?;
        let shared = inner.log.clone();
        let log = shared.read();
        let high_watermark = match listing.isolation {
            Isolation::Replicated | Isolation::Confirmed => inner.state.replicated_mark(),
            Isolation::ReadUncommitted | Isolation::ReadCommitted => inner.state.high_watermark(),
        };
        let last_fetchable = match listing.isolation {
            Isolation::ReadUncommitted | Isolation::Replicated | Isolation::Confirmed => high_watermark,
            Isolation::ReadCommitted => log.last_stable_offset(high_watermark),
        };
        // A new leader's high watermark may be behind what an earlier one showed to consumers; until it
        // has passed the start of its epoch, offsets could seem to go back (KIP-207).
        let epoch_start = inner.state.leader().map_or(Offset::ZERO, LeaderState::epoch_start_offset);
        let is_known = epoch_start <= high_watermark;
        drop(inner);
        let untimed = |offset, leader_epoch: Option<LeaderEpoch>| {
            let leader_epoch = leader_epoch.unwrap_or(LeaderEpoch::UNKNOWN);
            Ok(TimeStep::Done(Some(TimestampedOffset { timestamp_ms: -1, offset, leader_epoch })))
        };
        match listing.query {
            OffsetQuery::Earliest => untimed(log.log_start_offset(), log.epoch_at(log.log_start_offset())),
            OffsetQuery::EarliestLocal => {
                untimed(log.local_start_offset(), log.epoch_at(log.local_start_offset()))
            }
            OffsetQuery::Latest if is_known => untimed(last_fetchable, log.latest_epoch()),
            OffsetQuery::Latest => Err(ReadFailure::OffsetNotAvailable),
            OffsetQuery::MaxTimestamp | OffsetQuery::Timestamp(_) => {
                let step = listing.search.step(log, effort, &mut listing.budget).map_err(ReadFailure::from);
                let step = step.inspect_err(|failure| self.read_failed(&shared, failure))?;
                let TimeStep::Done(found) = step else { return Ok(step) };
                match found.filter(|found| found.offset < last_fetchable) {
                    None if !is_known && listing.query != OffsetQuery::MaxTimestamp => {
                        Err(ReadFailure::OffsetNotAvailable)
                    }
                    found => Ok(TimeStep::Done(found)),
                }
            }
        }
    }
}
