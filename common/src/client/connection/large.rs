//! Bounds the memory of Fetch answers beyond a connection's usual limit. A broker sends a first batch whatever its
//! size, so such an answer must be read. A connection first needs a *turn*, the permit of a semaphore that it shares
//! with other connections. Until then the answer waits in the socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Of one connection.
pub struct LargeAnswers {
    pub(super) most_bytes: usize,
    turns: Arc<Semaphore>,
    is_waiting: AtomicBool,
    turn: Mutex<Option<OwnedSemaphorePermit>>,
}

impl LargeAnswers {
    pub fn new(most_bytes: usize, turns: Arc<Semaphore>) -> LargeAnswers {
        LargeAnswers { most_bytes, turns, is_waiting: AtomicBool::new(false), turn: Mutex::new(None) }
    }

    /// The node has begun to answer, and the connection does not read yet.
    pub fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Relaxed)
    }

    /// Must be called after each answer. The caller keeps the turn for as long as it keeps the answer.
    pub fn take_turn(&self) -> Option<OwnedSemaphorePermit> {
        self.turn.lock().take()
    }

    pub(super) async fn await_turn(&self) {
        self.is_waiting.store(true, Ordering::Relaxed);
        let turn = self.turns.clone().acquire_owned().await.ok();
        *self.turn.lock() = turn;
        self.is_waiting.store(false, Ordering::Relaxed);
    }
}
