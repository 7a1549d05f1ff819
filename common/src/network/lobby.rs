//! The connections of one listener that have not logged in yet. Strangers can open such connections, so their number
//! and their time have limits.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

const BUSY_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
pub struct LoginLimits {
    pub connections: usize,
    /// For TLS and SASL together.
    pub timeout: Duration,
    /// If the lobby is full, a connection that was silent for this time loses its place to a new connection.
    pub silence: Duration,
}

impl Default for LoginLimits {
    fn default() -> LoginLimits {
        LoginLimits { connections: 1_000, timeout: Duration::from_secs(30), silence: Duration::from_secs(3) }
    }
}

pub(super) struct Lobby {
    limits: LoginLimits,
    /// By the id of the connection.
    guests: Mutex<HashMap<u64, Guest>>,
    left: Notify,
}

struct Guest {
    heard: Instant,
    evicted: CancellationToken,
}

impl Lobby {
    pub fn new(limits: LoginLimits) -> Arc<Lobby> {
        Arc::new(Lobby { limits, guests: Mutex::default(), left: Notify::new() })
    }

    /// Waits while the lobby is full of active connections. Further clients then wait in the system's queue.
    pub async fn enter(self: &Arc<Self>, id: u64, node_is_busy: impl Fn() -> bool) -> Place {
        while let Err(again) = self.make_room(Instant::now(), node_is_busy()) {
            timeout_at(again, self.left.notified()).await.unwrap_or_default();
        }
        let (arrived, evicted) = (Instant::now(), CancellationToken::new());
        self.guests.lock().insert(id, Guest { heard: arrived, evicted: evicted.clone() });
        Place { lobby: self.clone(), id, arrived, evicted }
    }

    /// The error says when another try can succeed.
    fn make_room(&self, now: Instant, node_is_busy: bool) -> Result<(), Instant> {
        let mut guests = self.guests.lock();
        if guests.len() >= self.limits.connections
            && let Some((&id, guest)) = guests.iter().min_by_key(|(_, guest)| guest.heard)
        {
            if now < guest.heard + self.limits.silence {
                return Err(guest.heard + self.limits.silence);
            }
            // The guest may be waiting for this node. If the node closed such guests, no handshake would ever end.
            if node_is_busy {
                return Err(now + BUSY_PAUSE);
            }
            guest.evicted.cancel();
            guests.remove(&id);
        }
        Ok(())
    }
}

/// A connection holds its place until it has logged in.
pub(super) struct Place {
    lobby: Arc<Lobby>,
    id: u64,
    arrived: Instant,
    evicted: CancellationToken,
}

impl Place {
    /// Runs a step of the login. `None`: the time is over, or the connection has lost its place.
    pub async fn limit<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        let mut step = pin!(step);
        let watched = poll_fn(|context| {
            self.note_activity();
            step.as_mut().poll(context)
        });
        timeout_at(self.arrived + self.lobby.limits.timeout, self.evicted.run_until_cancelled(watched))
            .await
            .ok()?
    }

    /// Only early activity counts. Else a client that sends a byte every second would keep its place to the end.
    fn note_activity(&self) {
        if let Some(guest) = self.lobby.guests.lock().get_mut(&self.id) {
            guest.heard = Instant::now().min(self.arrived + self.lobby.limits.silence);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.lobby.guests.lock().remove(&self.id);
        self.lobby.left.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_busy_node_closes_no_guest() {
        let lobby = Lobby::new(LoginLimits { connections: 1, ..LoginLimits::default() });
        let place = lobby.enter(1, || true).await;
        let later = place.arrived + lobby.limits.silence;
        assert!(lobby.make_room(later, true).is_err() && !place.evicted.is_cancelled());
        assert!(lobby.make_room(later, false).is_ok() && place.evicted.is_cancelled());
    }
}
