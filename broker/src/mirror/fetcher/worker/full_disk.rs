//! A fetcher pauses a tiered partition while its disk is nearly full, so that a copy passes through small disks.

use std::collections::HashMap;
use std::time::Duration;

use common::ids::TopicIdPartition;
use tokio::time::Instant;

use super::{Fetching, Worker};

const LOOK_EVERY: Duration = Duration::from_millis(250);

impl Worker {
    /// A partition is touched after each of its answers, and for as long as it waits.
    pub(super) fn mind_disks(&self, partitions: &mut HashMap<TopicIdPartition, Fetching>) {
        // A pause would stop the producers at the source.
        if self.is_synchronous {
            return;
        }
        let now = Instant::now();
        for id in &self.touched {
            let Some(fetching) = partitions.get_mut(id) else { continue };
            // Without a first answer the logs are not compared, and the source is no donor.
            if fetching.resume_at.is_some_and(|at| at > now) || !fetching.slot.is_fetching() {
                continue;
            }
            let awaits = fetching.slot.log().awaits_eviction();
            if awaits {
                fetching.resume_at = Some(now + LOOK_EVERY);
            }
            if std::mem::replace(&mut fetching.awaits_eviction, awaits) != awaits {
                fetching.begin_again();
                let slot = &fetching.slot;
                slot.lag().set_awaits_eviction(slot.token.step, awaits, self.clock.steady_ms());
            }
        }
    }
}
