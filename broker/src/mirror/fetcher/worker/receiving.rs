//! A fetcher waits for an answer. Over a slow line one answer can take minutes. The same question on a new connection
//! would take as long again, so the time-out counts only the time in which nothing arrives.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use protocol::Response;
use protocol::messages::FetchResponse;
use tokio::time::{Instant, timeout};

use super::{Line, Worker};
use crate::mirror::deps::SourceCallError;
use crate::mirror::source::client::unexpected;
use crate::mirror::state::SourceFailure;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A source that sends fewer bytes than this in one time-out only pretends to answer.
const LEAST_PROGRESS_BYTES: usize = 4096;
pub(super) const LONGEST_ANSWER: Duration = Duration::from_secs(3_600);

impl Worker {
    pub(super) fn patience(&self, line: &Line<'_>) -> Duration {
        let settings = self.client.settings();
        settings.request_timeout + settings.fetch_wait_max + line.still_muted
    }

    /// `received` grows while the answer arrives.
    pub(super) async fn receive(
        &self,
        mut answer: BoxFuture<'_, Result<Response, SourceCallError>>,
        received: &AtomicUsize,
        patience: Duration,
    ) -> Result<FetchResponse, SourceFailure> {
        let (mut bytes_before, mut moved_at) = (received.load(Ordering::Relaxed), Instant::now());
        loop {
            match timeout(LOOK_INTERVAL.min(patience), &mut answer).await {
                Ok(Ok(Response::Fetch(response))) => return Ok(response),
                Ok(Ok(_)) => return Err(unexpected("Fetch")),
                Ok(Err(error)) => return Err(SourceFailure::CouldNotAsk(error.0)),
                Err(_) => {}
            }
            let bytes = received.load(Ordering::Relaxed);
            if bytes.wrapping_sub(bytes_before) >= LEAST_PROGRESS_BYTES {
                (bytes_before, moved_at) = (bytes, Instant::now());
                self.contact.receiving(self.clock.steady_ms());
            } else if moved_at.elapsed() >= patience {
                return Err(SourceFailure::CouldNotAsk(format!(
                    "Fetch at {} timed out after {patience:?}",
                    self.address
                )));
            }
        }
    }
}
