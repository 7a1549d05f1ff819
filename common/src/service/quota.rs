//! Client quotas at work: a node counts what a call uses, and mutes the connection of a client that uses too much.
//!
//! No answer is held back (KIP-219), because a client that waits too long would send its request again. The answer
//! tells the time that the connection stays muted.

mod ledger;

use std::future::{Future, poll_fn};
use std::net::IpAddr;
use std::pin::Pin;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

pub use self::ledger::{FetchAllowance, Ledger};
use super::Call;
use crate::metadata::MetadataImage;
use crate::metadata::quotas::{Limit, Quota};
use crate::process::clock::{Clock, SystemClock};
use crate::process::telemetry::Metrics;

/// The accounts of all clients of one node.
#[derive(Debug, Default)]
pub struct Quotas {
    clock: SystemClock,
    ledger: Mutex<Ledger>,
    exceeded: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Quotas {
    /// A client may use its quota for the time `burst` at once.
    pub fn new(burst: Duration, metrics: &Metrics) -> Quotas {
        let ledger = Mutex::new(Ledger::new(u64::try_from(burst.as_millis()).unwrap_or(u64::MAX)));
        let quotas = Quotas { ledger, ..Quotas::default() };
        let help = "Requests and connections that were over a client quota";
        metrics.register("quota_exceeded", help, &quotas.exceeded);
        quotas
    }

    /// Counts `amount`. If the client is then over its quota, its connection is muted, and the result is `true`.
    pub fn charge(&self, call: &Call, quota: Quota, amount: usize) -> bool {
        limit(call, quota).is_some_and(|limit| self.charge_under(limit, call, amount as f64))
    }

    /// Counts `amount`, and leaves the consequences to the client's next request.
    pub fn count(&self, call: &Call, quota: Quota, amount: usize) {
        if let Some(limit) = limit(call, quota) {
            self.ledger.lock().charge(limit, amount as f64, self.clock.monotonic_ms());
        }
    }

    /// `None`: no quota limits the client.
    pub fn fetch_allowance(&self, call: &Call) -> Option<FetchAllowance> {
        let limit = limit(call, Quota::FetchedBytes)?;
        Some(self.ledger.lock().fetch_allowance(limit, self.clock.monotonic_ms()))
    }

    pub(super) fn admits(&self, image: &MetadataImage, address: IpAddr) -> bool {
        let Some(limit) = image.connection_limit(address) else { return true };
        let admitted = self.ledger.lock().admit(limit, self.clock.monotonic_ms());
        if !admitted {
            self.note_exceeded(Quota::Connections);
        }
        admitted
    }

    /// Runs a handler, and charges the time that the handler works. The time that it waits is free.
    /// Returns the time of the work too.
    pub(super) async fn timed<F: Future>(
        &self,
        call: &Call,
        mut handler: Pin<&mut F>,
    ) -> (F::Output, Duration) {
        let mut worked = Duration::ZERO;
        let answer = poll_fn(|context| {
            let started = Instant::now();
            let polled = handler.as_mut().poll(context);
            worked += started.elapsed();
            polled
        })
        .await;
        if let Some(limit) = limit(call, Quota::RequestTime) {
            self.charge_under(limit, call, worked.as_secs_f64() * 100.0);
        }
        (answer, worked)
    }

    fn charge_under(&self, limit: Limit, call: &Call, amount: f64) -> bool {
        let quota = limit.quota;
        let wait_ms = self.ledger.lock().charge(limit, amount, self.clock.monotonic_ms());
        if wait_ms > 0 {
            self.note_exceeded(quota);
            call.session.mute(i32::try_from(wait_ms).unwrap_or(i32::MAX));
        }
        wait_ms > 0
    }

    fn note_exceeded(&self, quota: Quota) {
        self.exceeded.get_or_create(&[("quota", quota.key())]).inc();
    }
}

fn limit(call: &Call, quota: Quota) -> Option<Limit> {
    if call.image.quotas.is_empty() {
        return None;
    }
    let client_id = call.header.client_id.as_deref().unwrap_or_default();
    // Else a default quota would slow down replication and the coordinators.
    if call.is_from_a_broker() {
        return None;
    }
    call.image.client_limit(quota, call.session.caller.principal.name(), client_id)
}
