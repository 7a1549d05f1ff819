//! The source as the donor of a refill. It is read only beside a fetch that works, and under that fetch's epoch. So the
//! source's identity, its cuts and our last batch are checked, and a pause or a failover ends the reads.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use common::ids::*;
use common::process::clock::Clock;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use protocol::{ErrorCode, Request, Response};
use tokio::time::sleep;

use super::answer::{Outcome, interpret};
use super::named::NamedSource;
use super::size::after_misses;
use super::slot::FetchSlot;
use super::throttle::{SharedRate, Turn};
use crate::log::refill::MissedCleaning;
use crate::mirror::source::SourceClient;
use crate::mirror::source::client::unexpected;
use crate::mirror::source::comparing::fetch_request;
use crate::mirror::source::lineage::At;
use crate::mirror::state::FetchStop;
use crate::replica::repair::donor::{Donation, Donor};

const LONGEST_WAIT_MS: u64 = 1_000;

pub(super) struct SourceDonor {
    /// The partition owns this donor, and must keep neither its slot nor a deleted mirror's connections alive.
    pub slot: Weak<FetchSlot>,
    pub client: Weak<SourceClient>,
    pub address: String,
    pub rate: Option<Arc<Mutex<SharedRate>>>,
    pub clock: Arc<dyn Clock>,
}

impl SourceDonor {
    fn fetching(&self) -> Result<(Arc<FetchSlot>, Arc<SourceClient>), String> {
        let slot = self.slot.upgrade().filter(|slot| slot.is_fetching());
        slot.zip(self.client.upgrade()).ok_or_else(|| "the mirror does not fetch now".to_owned())
    }

    /// How many bytes the mirror's throttle allows.
    async fn await_turn(&self) -> Result<usize, String> {
        let Some(rate) = &self.rate else { return Ok(usize::MAX) };
        let ticket = rate.lock().ticket();
        loop {
            self.fetching()?;
            let turn = rate.lock().turn(ticket, self.clock.monotonic_ms());
            match turn {
                Turn::Ask { most_bytes } => return Ok(most_bytes),
                Turn::Wait { ms } => sleep(Duration::from_millis(ms.min(LONGEST_WAIT_MS))).await,
            }
        }
    }

    async fn fetch(&self, from: Offset, max_bytes: usize) -> Result<Donation, String> {
        let max_bytes = i32::try_from(max_bytes.min(self.await_turn().await?)).unwrap_or(i32::MAX);
        let answer = loop {
            let (slot, client) = self.fetching()?;
            let at = At { topic: slot.topic.clone(), partition: slot.id.partition, epoch: slot.source_epoch };
            let request = fetch_request(&at, slot.id.topic_id, from, max_bytes).with_max_wait_ms(0);
            let request = client.as_far_as_copied(&slot.topic, request);
            let answered = client.call_at(&self.address, Request::Fetch(request)).await;
            let (Response::Fetch(response), _) = answered.map_err(|failure| failure.to_string())? else {
                return Err(unexpected("Fetch").to_string());
            };
            match response.responses.into_iter().flat_map(|topic| topic.partitions).next() {
                Some(answer) => break answer,
                // A quota at the source withholds the answer.
                None if response.throttle_time_ms > 0 => sleep(Duration::from_millis(LONGEST_WAIT_MS)).await,
                None => return Err(unexpected("Fetch").to_string()),
            }
        };
        let (records, source) = match interpret(&answer, from) {
            Outcome::Data { records, source, .. } => (records, source),
            Outcome::Empty { source } => (Bytes::new(), source),
            Outcome::Stop(FetchStop::Failed(reason)) => return Err(reason.to_string()),
            Outcome::Retry(_) | Outcome::Stop(_) => {
                let code = ErrorCode::from_code(answer.error_code).unwrap_or(ErrorCode::UnknownServerError);
                return Err(format!("{} at offset {from}", code.name()));
            }
        };
        if self.slot.upgrade().is_none_or(|slot| slot.stands_in()) {
            let (slot, client) = self.fetching()?;
            let source = NamedSource { client, address: self.address.clone() };
            Box::pin(source.confirm_read(slot)).await;
            self.fetching()?;
        }
        if let Some(rate) = &self.rate {
            rate.lock().fetched(records.len(), self.clock.monotonic_ms());
        }
        Ok(Donation { records, end: source.last_stable, missed: MissedCleaning::told_in(&answer) })
    }
}

impl Donor for SourceDonor {
    fn read(&self, from: Offset, max_bytes: usize) -> BoxFuture<'_, Result<Donation, String>> {
        Box::pin(async move {
            let mut bytes = max_bytes;
            loop {
                let donation = self.fetch(from, bytes).await?;
                // Kafka gives up a read that its remote storage does not deliver in time.
                let (is_withheld, fewer) =
                    (donation.records.is_empty() && from < donation.end, after_misses(bytes, 1));
                if !is_withheld || fewer == bytes {
                    return Ok(donation);
                }
                bytes = fewer;
            }
        })
    }
}

impl fmt::Display for SourceDonor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the source")
    }
}
