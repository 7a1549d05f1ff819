//! Delays the shutdown after SIGTERM until the active controller permits it or `controlled.shutdown.wait.ms` is over,
//! so that a rolling restart does not stop too many nodes at once. Meanwhile the node serves as before (ADR 99).

use std::future::Future;
use std::time::Duration;

use protocol::proto::controller::AskToStopResponse;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// An election must not end the wait: controllers and brokers are often restarted at the same time.
const CONTROLLER_PATIENCE: Duration = Duration::from_secs(5);
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// The reason may name another partition each time.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopAnswer {
    Permitted,
    /// With the reason.
    Held(String),
    /// No controller is active, or the active controller is of an older release.
    Unanswered,
}

impl From<AskToStopResponse> for StopAnswer {
    fn from(response: AskToStopResponse) -> StopAnswer {
        if response.permitted { StopAnswer::Permitted } else { StopAnswer::Held(response.reason) }
    }
}

/// Returns when the node should stop. `on_wait` gets the reason before each question.
pub async fn wait<Answer: Future<Output = StopAnswer>>(
    limit: Duration,
    ask: impl Fn() -> Answer,
    on_wait: impl Fn(&str),
) {
    if limit.is_zero() {
        return;
    }
    let mut reason = "no controller has answered yet".to_owned();
    let asking = async {
        let mut answered_at = Instant::now();
        let mut logged: Option<(Instant, String)> = None;
        loop {
            on_wait(&reason);
            match ask().await {
                StopAnswer::Permitted => return,
                StopAnswer::Held(why) => {
                    answered_at = Instant::now();
                    if logged.as_ref().is_none_or(|(at, last)| *last != why && at.elapsed() >= LOG_INTERVAL) {
                        info!(event = "daemon.stop_waits", "waiting for a safe stop: {why}");
                        logged = Some((answered_at, why.clone()));
                    }
                    reason = why;
                }
                StopAnswer::Unanswered if answered_at.elapsed() >= CONTROLLER_PATIENCE => {
                    warn!(
                        "stopping although it may not be safe: no controller is active to check that, or it runs an older release"
                    );
                    return;
                }
                StopAnswer::Unanswered => {}
            }
            sleep(ASK_INTERVAL).await;
        }
    };
    let outcome = timeout(limit, asking).await;
    if outcome.is_err() {
        warn!(
            event = "daemon.stop_unsafe",
            "stopping although it may not be safe, because controlled.shutdown.wait.ms ({} ms) has passed: {reason}",
            limit.as_millis()
        );
    }
}
