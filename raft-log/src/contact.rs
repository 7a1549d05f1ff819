//! When the leader was last heard. The consensus names a leader until the next one is elected, even if that leader is
//! gone, and without a majority there is no next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::term::Term;

#[derive(Clone)]
pub(crate) struct Contact(Arc<Inner>);

struct Inner {
    begin: Instant,
    /// Since the beginning; 0: never.
    last_ms: AtomicU64,
    /// The term of each open stream of appends. The stream of an earlier leader may stay open for long.
    streams: Mutex<Vec<Term>>,
}

/// Lives as long as one stream of appends.
pub(crate) struct OpenStream {
    contact: Contact,
    term: Term,
}

impl OpenStream {
    /// A message of the leader was accepted.
    pub(crate) fn heard(&self) {
        self.contact.0.last_ms.store(self.contact.now_ms(), Ordering::Relaxed);
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        let mut streams = self.contact.0.streams.lock();
        if let Some(position) = streams.iter().position(|term| *term == self.term) {
            streams.swap_remove(position);
        }
    }
}

impl Contact {
    pub(crate) fn new() -> Contact {
        Contact(Arc::new(Inner {
            begin: Instant::now(),
            last_ms: AtomicU64::new(0),
            streams: Mutex::default(),
        }))
    }

    pub(crate) fn open_stream(&self, term: Term) -> OpenStream {
        self.0.streams.lock().push(term);
        OpenStream { contact: self.clone(), term }
    }

    /// A leader that is only slow keeps its stream open.
    pub(crate) fn has_stream_of(&self, term: Term) -> bool {
        self.0.streams.lock().contains(&term)
    }

    pub(crate) fn within(&self, limit: Duration) -> bool {
        let last_ms = self.0.last_ms.load(Ordering::Relaxed);
        last_ms > 0 && u128::from(self.now_ms() - last_ms) <= limit.as_millis()
    }

    /// Never 0.
    fn now_ms(&self) -> u64 {
        u64::try_from(self.0.begin.elapsed().as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_is_lost_with_time() {
        let contact = Contact::new();
        assert!(!contact.within(Duration::from_secs(9)), "never heard");
        contact.open_stream(Term(1)).heard();
        assert!(contact.within(Duration::from_secs(9)));
        std::thread::sleep(Duration::from_millis(3));
        assert!(!contact.within(Duration::ZERO));
    }

    #[test]
    fn a_leader_is_connected_until_its_last_stream_ends() {
        let contact = Contact::new();
        let [_earlier, entries, heartbeat] = [1, 2, 2].map(|term| contact.open_stream(Term(term)));
        drop(heartbeat);
        assert!(contact.has_stream_of(Term(2)));
        drop(entries);
        assert!(!contact.has_stream_of(Term(2)));
    }
}
