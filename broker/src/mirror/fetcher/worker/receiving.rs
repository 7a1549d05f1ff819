//! A fetcher waits for an answer. Over a slow line one answer can take minutes. The same question on a new connection
//! would take as long again, so the time-out counts only the time in which nothing arrives.

use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol::{Request, Response};
use tokio::time::{Instant, timeout};

use super::Worker;
use crate::mirror::deps::{SourceCallError, SourceConnection};

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A source that sends fewer bytes than this in one time-out only pretends to answer.
const LEAST_PROGRESS_BYTES: usize = 4096;
const LONGEST_ANSWER: Duration = Duration::from_secs(3_600);

impl Worker {
    pub(super) async fn receive(
        &self,
        connection: &mut dyn SourceConnection,
        request: Request,
        version: i16,
        patience: Duration,
    ) -> Result<Response, SourceCallError> {
        let received = connection.received_bytes();
        let (mut bytes_before, mut moved_at) = (received.load(Ordering::Relaxed), Instant::now());
        let mut answer = connection.call(request, version, LONGEST_ANSWER);
        loop {
            if let Ok(answer) = timeout(LOOK_INTERVAL.min(patience), &mut answer).await {
                return answer;
            }
            let bytes = received.load(Ordering::Relaxed);
            if bytes.wrapping_sub(bytes_before) >= LEAST_PROGRESS_BYTES {
                (bytes_before, moved_at) = (bytes, Instant::now());
                self.contact.receiving(self.clock.steady_ms());
            } else if moved_at.elapsed() >= patience {
                return Err(SourceCallError(format!(
                    "Fetch at {} timed out after {patience:?}",
                    self.address
                )));
            }
        }
    }
}
