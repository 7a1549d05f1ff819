//! The connections of one listener that have not logged in yet. Strangers can open such connections, so their number,
//! their memory and their time have limits.
//!
//! A client on an overloaded machine is as silent as a stranger. So the lobby has room for all clients that come at
//! once after a failover. That costs little, because a login has few bytes.

use std::cell::Cell;
use std::collections::{BTreeSet, HashMap};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::process::descriptors;

const BUSY_PAUSE: Duration = Duration::from_millis(10);
const FEWEST_PLACES: usize = 1_000;
/// A full lobby evicts one guest for this many places at once. On a loaded machine a close takes milliseconds, so
/// clients would wait long behind a flood if the listener waited for each close in turn.
const PLACES_PER_EVICTION: usize = 100;
/// TLS with a client certificate and SCRAM together take less. A guest that has brought more is large.
const USUAL_LOGIN_BYTES: usize = 8 << 10;

tokio::task_local! {
    /// What a guest has brought during one poll.
    static BROUGHT: Cell<usize>;
}

/// Called wherever bytes of a peer take memory. They count only if the connection is in a lobby.
pub(super) fn note_bytes(bytes: usize) {
    BROUGHT.try_with(|brought| brought.set(brought.get().saturating_add(bytes))).unwrap_or_default();
}

#[derive(Clone, Copy, Debug)]
pub struct LoginLimits {
    pub connections: usize,
    /// For TLS and SASL together.
    pub timeout: Duration,
    /// If the lobby is full, a connection that was silent for this time loses its place to a new connection.
    pub silence: Duration,
    /// For the large guests together. Beyond it, the oldest of them loses its place.
    pub large_bytes: usize,
}

impl Default for LoginLimits {
    fn default() -> LoginLimits {
        LoginLimits {
            connections: 10_000,
            timeout: Duration::from_secs(30),
            silence: Duration::from_secs(3),
            large_bytes: 64 << 20,
        }
    }
}

impl LoginLimits {
    /// Strangers must leave most of the listener's connections and of the node's descriptors to others.
    pub(super) fn within(self, most_connections: usize) -> LoginLimits {
        let share = most_connections.min(descriptors::limit()) / 4;
        LoginLimits { connections: self.connections.min(share.max(FEWEST_PLACES)), ..self }
    }
}

pub(super) struct Lobby {
    limits: LoginLimits,
    guests: Mutex<Guests>,
    left: Notify,
}

/// An older connection has a lower id.
#[derive(Default)]
struct Guests {
    /// An evicted guest still counts, because its socket stays open until its task has run.
    places_taken: usize,
    by_id: HashMap<u64, Guest>,
    by_silence: BTreeSet<(Instant, u64)>,
    large: BTreeSet<u64>,
    large_bytes: usize,
}

struct Guest {
    heard: Instant,
    bytes: usize,
    evicted: CancellationToken,
}

impl Guests {
    fn insert(&mut self, id: u64, guest: Guest) {
        self.by_silence.insert((guest.heard, id));
        if guest.bytes > USUAL_LOGIN_BYTES {
            self.large.insert(id);
            self.large_bytes += guest.bytes;
        }
        self.by_id.insert(id, guest);
    }

    fn remove(&mut self, id: u64) -> Option<Guest> {
        let guest = self.by_id.remove(&id)?;
        self.by_silence.remove(&(guest.heard, id));
        if self.large.remove(&id) {
            self.large_bytes -= guest.bytes;
        }
        Some(guest)
    }

    fn evict(&mut self, id: u64) {
        if let Some(guest) = self.remove(id) {
            guest.evicted.cancel();
        }
    }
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
        let mut guests = self.guests.lock();
        guests.places_taken += 1;
        guests.insert(id, Guest { heard: arrived, bytes: 0, evicted: evicted.clone() });
        Place { lobby: self.clone(), id, arrived, evicted }
    }

    /// The error says when another try can succeed.
    fn make_room(&self, now: Instant, node_is_busy: bool) -> Result<(), Instant> {
        let LoginLimits { connections, silence, .. } = self.limits;
        let mut guests = self.guests.lock();
        if guests.places_taken < connections {
            return Ok(());
        }
        // If evicted guests are leaving, their places are enough.
        if guests.by_id.len() == guests.places_taken
            && let Some(&(heard, _)) = guests.by_silence.first()
        {
            if now < heard + silence {
                return Err(heard + silence);
            }
            // The guest may be waiting for this node. If the node closed such guests, no handshake would ever end.
            if !node_is_busy {
                let silent = guests.by_silence.iter().take_while(|(heard, _)| now >= *heard + silence);
                let leaving = Vec::from_iter(silent.take(connections.div_ceil(PLACES_PER_EVICTION)).copied());
                for (_, id) in leaving {
                    guests.evict(id);
                }
            }
        }
        Err(now + BUSY_PAUSE)
    }
}

/// A connection holds its place until it has logged in, or has closed its socket.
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
            let poll = || (step.as_mut().poll(context), BROUGHT.with(Cell::get));
            let (polled, bytes) = BROUGHT.sync_scope(Cell::new(0), poll);
            self.note_activity(bytes);
            polled
        });
        timeout_at(self.arrived + self.lobby.limits.timeout, self.evicted.run_until_cancelled(watched))
            .await
            .ok()?
    }

    /// Only early activity counts. Else a client that sends a byte every second would keep its place to the end.
    fn note_activity(&self, bytes: usize) {
        let (limits, mut guests) = (&self.lobby.limits, self.lobby.guests.lock());
        let Some(guest) = guests.remove(self.id) else { return };
        let heard = Instant::now().min(self.arrived + limits.silence);
        guests.insert(self.id, Guest { heard, bytes: guest.bytes + bytes, ..guest });
        while guests.large_bytes > limits.large_bytes
            && let Some(&oldest) = guests.large.first()
        {
            guests.evict(oldest);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut guests = self.lobby.guests.lock();
        guests.remove(self.id);
        guests.places_taken -= 1;
        drop(guests);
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
        assert!(lobby.make_room(later, false).is_err() && place.evicted.is_cancelled());
    }

    #[tokio::test]
    async fn a_new_guest_waits_until_an_evicted_guest_has_left() {
        let lobby = Lobby::new(LoginLimits { connections: 2, silence: Duration::ZERO, ..Default::default() });
        let (oldest, other) = (lobby.enter(1, || false).await, lobby.enter(2, || false).await);
        let mut entering = pin!(lobby.enter(3, || false));
        assert!(futures::poll!(&mut entering).is_pending() && oldest.evicted.is_cancelled());
        assert!(lobby.make_room(Instant::now(), false).is_err());
        drop(oldest);
        let newest = entering.await;
        assert!(!other.evicted.is_cancelled() && !newest.evicted.is_cancelled());
    }

    #[tokio::test]
    async fn a_full_lobby_evicts_a_hundredth_of_its_guests_at_once_and_only_silent_ones() {
        for (silent, evicted) in [(1_000, 10), (3, 3)] {
            let lobby = Lobby::new(LoginLimits { connections: 1_000, ..LoginLimits::default() });
            let mut places = Vec::new();
            for id in 0..1_000 {
                if id == silent {
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
                places.push(lobby.enter(id, || false).await);
            }
            let later = places[silent as usize - 1].arrived + lobby.limits.silence;
            assert!(lobby.make_room(later, false).is_err());
            let ids = places.iter().filter(|place| place.evicted.is_cancelled()).map(|place| place.id);
            assert_eq!(Vec::from_iter(ids), Vec::from_iter(0..evicted));
        }
    }

    #[tokio::test]
    async fn thousands_of_slow_clients_keep_their_places_and_large_strangers_do_not() {
        let lobby = Lobby::new(LoginLimits::default());
        let (mut places, later) = (Vec::new(), Instant::now() + Duration::from_secs(3_600));
        // 1,024 of the largest frames fill the memory for large guests.
        for (id, bytes) in (0..).zip([vec![USUAL_LOGIN_BYTES; 3_000], vec![64 << 10; 1_026]].concat()) {
            assert!(lobby.make_room(later, false).is_ok());
            let place = lobby.enter(id, || false).await;
            place.limit(async { note_bytes(bytes) }).await;
            places.push(place);
        }
        let evicted = places.iter().filter(|place| place.evicted.is_cancelled()).map(|place| place.id);
        assert_eq!(Vec::from_iter(evicted), [3_000, 3_001]);
        drop(places);
        assert_eq!(lobby.guests.lock().large_bytes, 0);
        assert_eq!(LoginLimits::default().within(2_000).connections, FEWEST_PLACES);
    }
}
