//! A time limit for asking again while an answer may still change, as when a partition is between two leaders.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::session::Session;

const LOOK_AGAIN: Duration = Duration::from_millis(200);

pub struct Settling {
    until: Instant,
}

impl Settling {
    /// Half of the command's time stays for the change itself.
    pub fn begin(session: &Session, longest: Duration) -> Settling {
        Settling { until: Instant::now() + longest.min(session.time_left() / 2) }
    }

    /// Waits before the next question. `false`: the time is over, and the last answer counts.
    pub async fn wait(&self) -> bool {
        let has_time = Instant::now() < self.until;
        if has_time {
            sleep(LOOK_AGAIN).await;
        }
        has_time
    }
}
