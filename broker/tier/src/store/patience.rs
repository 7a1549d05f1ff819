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
        // A full share has answered, and it may be up to the caller to make room.
        let Some(error) =
            error.filter(|error| error.is_passing() && !matches!(error, StoreError::DirectoryFull(_)))
        else {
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
