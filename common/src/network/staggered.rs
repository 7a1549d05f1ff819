//! Tries a list of addresses so that a node that hangs does not use up the time of the other nodes.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, timeout_at};

/// Tries that begin in their order. A slow try goes on beside the later tries, until the owner drops them all.
pub struct Staggered<'a, T> {
    waiting: VecDeque<BoxFuture<'a, T>>,
    running: FuturesUnordered<BoxFuture<'a, T>>,
    lead: Duration,
    all_at: Instant,
}

impl<'a, T> Staggered<'a, T> {
    /// Each try gets `lead` before the next try begins. After `latest` all tries run, however long the list is.
    pub fn new(lead: Duration, latest: Duration) -> Self {
        let all_at = Instant::now() + latest;
        Staggered { waiting: VecDeque::new(), running: FuturesUnordered::new(), lead, all_at }
    }

    pub fn push(&mut self, one: impl Future<Output = T> + Send + 'a) {
        self.waiting.push_back(Box::pin(one));
    }

    /// The outcome of the try that ends next. `None`: all tries have ended. Each call begins a try at once, because
    /// the owner asks again only if the last outcome was of no use.
    pub async fn next_ended(&mut self) -> Option<T> {
        while let Some(one) = self.waiting.pop_front() {
            self.running.push(one);
            let now = Instant::now();
            if now < self.all_at
                && let Ok(ended) = timeout_at(self.all_at.min(now + self.lead), self.running.next()).await
            {
                return ended;
            }
        }
        self.running.next().await
    }
}

impl<T, E> Staggered<'_, Result<T, E>> {
    /// If all tries fail, the last failure. `None`: there was no try.
    pub async fn first_success(mut self) -> Option<Result<T, E>> {
        let mut last = None;
        while let Some(ended) = self.next_ended().await {
            if ended.is_ok() {
                return Some(ended);
            }
            last = Some(ended);
        }
        last
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::timeout;

    use super::*;

    const SHORT: Duration = Duration::from_millis(5);
    const NEVER: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn a_try_begins_after_a_failure_after_the_lead_or_at_the_latest_time() {
        // `None` hangs.
        let rows = [
            (NEVER, NEVER, [Some(Err(1)), Some(Ok(2)), Some(Ok(3))], Ok(2)),
            (NEVER, NEVER, [Some(Err(1)), Some(Err(2)), Some(Err(3))], Err(3)),
            (SHORT, NEVER, [None, None, Some(Ok(3))], Ok(3)),
            (NEVER, SHORT, [None, None, Some(Ok(3))], Ok(3)),
        ];
        for (lead, latest, outcomes, expected) in rows {
            let mut tries: Staggered<'_, Result<u8, u8>> = Staggered::new(lead, latest);
            for outcome in outcomes {
                match outcome {
                    Some(outcome) => tries.push(ready(outcome)),
                    None => tries.push(pending()),
                }
            }
            let found = timeout(Duration::from_secs(30), tries.first_success()).await;
            assert_eq!(found.ok().flatten(), Some(expected), "{outcomes:?}");
        }
    }

    #[tokio::test]
    async fn a_slow_try_is_alone_during_its_lead() {
        let mut tries = Staggered::new(NEVER, NEVER);
        tries.push(async {
            tokio::task::yield_now().await;
            1
        });
        tries.push(ready(2));
        assert_eq!(tries.next_ended().await, Some(1));
    }
}
