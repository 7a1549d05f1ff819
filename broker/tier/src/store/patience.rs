//! For a command, which has no loop that comes back later: each call survives passing errors.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::StoreError;

/// For one call that fails while others work.
const MOST_TRIES: usize = 12;
/// After this time of an outage, the command says what it waits for.
const SILENCE: Duration = Duration::from_secs(10);

pub struct Patience {
    /// Callers that repeat a call themselves do not prolong an outage beyond this time.
    longest_outage: Duration,
    tell: fn(&StoreError),
    /// Since when no call has had an answer, and whether that was told.
    outage: Mutex<Option<(Instant, bool)>>,
}

impl Patience {
    pub fn new(longest_outage: Duration, tell: fn(&StoreError)) -> Patience {
        Patience { longest_outage, tell, outage: Mutex::default() }
    }

    pub(super) fn tries_again(&self, error: Option<&StoreError>, tries: usize, began: Instant) -> bool {
        let mut outage = self.outage.lock();
        let Some(error) = error.filter(|error| error.is_passing() && !error.is_full()) else {
            *outage = None;
            return false;
        };
        let (since, is_told) = outage.get_or_insert((Instant::now(), false));
        if since.elapsed() > SILENCE && !std::mem::replace(is_told, true) {
            (self.tell)(error);
        }
        tries < MOST_TRIES && began.min(*since).elapsed() < self.longest_outage
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Call, Refusal};

    #[test]
    fn a_full_bucket_is_reported_at_once() {
        let patience = Patience::new(Duration::from_secs(3_600), |_| ());
        let [full, busy] = [507, 503].map(|status| {
            StoreError::of(&Refusal { call: Call::Put, path: "/tier/a", status, region: None, body: "" })
        });
        assert!(full.to_string().contains("is full") && !full.needs_operator(), "{full}");
        assert!(!patience.tries_again(Some(&full), 1, Instant::now()));
        assert!(patience.tries_again(Some(&busy), 1, Instant::now()));
    }
}
