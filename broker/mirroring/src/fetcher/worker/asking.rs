//! Builds a fetcher's next Fetch request: reserves memory for the answer, and chooses partitions, sizes and wait time.

use std::collections::HashMap;
use std::time::Duration;

use common::ids::TopicIdPartition;
use protocol::fetch::ask_for_stream;
use protocol::messages::FetchRequest;
use tokio::time::Instant;

use super::{Fetching, LEAST_RESPONSE, Line, SETTLING, SETTLING_WAIT_MS, Worker};
use crate::fetcher::budget::Reserved;
use crate::fetcher::session::{Limits, SourceSession, Wanted};
use crate::source::client::watch;
use crate::source::misses::after_misses;
use crate::source::replicated;

impl Worker {
    /// Waits for room for the answer. `None` at shutdown.
    pub(super) async fn next_request(
        &mut self,
        line: &mut Line<'_>,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        allowed_bytes: usize,
    ) -> Option<(FetchRequest, Reserved)> {
        let settings = self.client.settings();
        let response_max = usize::try_from(settings.fetch_response_max_bytes).unwrap_or(LEAST_RESPONSE);
        let wanted_bytes = line.size.answer_bytes(response_max.min(allowed_bytes));
        let room = match self.is_synchronous {
            true => self.budget.reserve_at_once(wanted_bytes),
            false => self.budget.reserve(wanted_bytes).await?,
        };
        let partition_max = usize::try_from(settings.fetch_max_bytes).unwrap_or(LEAST_RESPONSE);
        let max_bytes = line.size.partition_bytes(room.bytes, partition_max);
        line.asked_bytes = (room.bytes.min(allowed_bytes), max_bytes);
        self.want(partitions, &mut line.session, max_bytes);
        let (bytes, spacing) = (room.bytes.min(allowed_bytes), line.offers_stream.then_some(Duration::ZERO));
        Some((self.request(&mut line.session, line.version, bytes, self.longest_wait(), spacing), room))
    }

    pub(super) fn longest_wait(&self) -> Duration {
        let configured = self.client.settings().fetch_wait_max;
        let watched = Duration::from_millis(watch::LONGEST_WAIT_MS.unsigned_abs().into());
        if self.is_synchronous { configured.min(watched) } else { configured }
    }

    /// With a `spacing`, the request asks for a stream.
    pub(super) fn request(
        &self,
        session: &mut SourceSession,
        version: i16,
        max_bytes: usize,
        wait: Duration,
        spacing: Option<Duration>,
    ) -> FetchRequest {
        let mut max_wait_ms = i32::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(i32::MAX);
        if self.last_added.elapsed() < SETTLING || Instant::now() < *self.client.hurried_until.lock() {
            max_wait_ms = max_wait_ms.min(SETTLING_WAIT_MS);
        }
        let limits = Limits {
            max_wait_ms,
            min_bytes: if self.is_synchronous { 1 } else { self.client.settings().fetch_min_bytes },
            max_bytes: i32::try_from(max_bytes).unwrap_or(i32::MAX),
        };
        let request = session.request(limits, version);
        let request = if self.is_synchronous { replicated::fetch(request) } else { request };
        match spacing {
            Some(spacing) => ask_for_stream(request, spacing),
            None => request,
        }
    }

    /// Tells the session what has changed. A partition that waits stays touched.
    pub(super) fn want(
        &mut self,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        session: &mut SourceSession,
        max_bytes: usize,
    ) {
        let now = Instant::now();
        self.touched.retain(|id| {
            let Some(fetching) = partitions.get_mut(id) else { return false };
            fetching.resume_at.take_if(|at| *at <= now && !fetching.awaits_eviction);
            // A partition that begins again needs an answer, or its source looks silent. So it leaves the session first.
            let begins_again = fetching.asked.is_none() && session.holds_at(*id, fetching.next);
            if fetching.resume_at.is_some() || begins_again {
                fetching.begin_again();
                session.forget(*id);
                return true;
            }
            if fetching.asked.replace(fetching.next) != Some(fetching.next) {
                let (topic, source_epoch) = (fetching.slot.topic.clone(), fetching.slot.source_epoch);
                let max_bytes = i32::try_from(after_misses(max_bytes, fetching.misses)).unwrap_or(i32::MAX);
                session.want(Wanted { id: *id, topic, offset: fetching.next, source_epoch, max_bytes });
                fetching.cursor.name(session.next_number());
            }
            false
        });
    }
}
