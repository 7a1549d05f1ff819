//! The listener of a simulated voter: a state that is nothing but a digest of all payloads in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use openraft::entry::RaftEntry as _;
use parking_lot::Mutex;

use super::mutation::Mutation;
use super::oracle::{Oracle, name, position};
use crate::config::VoterId;
use crate::leadership::Leadership;
use crate::listener::{Listener, SnapshotWork};
use crate::store::{Store, crc};

/// A snapshot is a little longer than a chunk on its way.
const SNAPSHOT_BYTES: usize = 2_500;
const STATE_BYTES: usize = 16;
/// So many states before its own a snapshot tells: a listener finds out whether it goes on from the own one.
const RECENT: usize = 120;

pub struct Machine {
    pub voter: VoterId,
    pub oracle: Oracle,
    pub store: Store,
    pub state: Arc<Mutex<State>>,
    /// The newest term in which this one led.
    pub led: Mutex<u64>,
    /// The last states, oldest first.
    pub recent: Mutex<Vec<State>>,
    /// A snapshot lacked what this one has applied, and was refused as the product's listener does.
    pub refused_snapshot: AtomicBool,
}

/// The state after the last payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub index: u64,
    pub digest: u64,
}

impl State {
    fn after(self, index: u64, term: u64, crc: u32) -> State {
        let mixed =
            (self.digest ^ index ^ term.rotate_left(20) ^ u64::from(crc).rotate_left(32)).wrapping_add(1);
        State { index, digest: (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) }
    }

    fn encode(self, recent: &[State]) -> Vec<u8> {
        let states = std::iter::once(&self).chain(recent);
        let mut data: Vec<u8> = states
            .flat_map(|state| [state.index.to_be_bytes(), state.digest.to_be_bytes()].concat())
            .collect();
        // No state has the index 0.
        data.resize(SNAPSHOT_BYTES, 0);
        data
    }

    fn decode_recent(data: &[u8]) -> Vec<State> {
        let states = data.as_chunks::<STATE_BYTES>().0.iter().skip(1).map_while(|bytes| State::decode(bytes));
        states.take_while(|state| state.index > 0).collect()
    }

    fn decode(data: &[u8]) -> Option<State> {
        let (index, rest) = data.split_first_chunk()?;
        let (digest, _) = rest.split_first_chunk()?;
        Some(State { index: u64::from_be_bytes(*index), digest: u64::from_be_bytes(*digest) })
    }
}

impl Listener for Machine {
    fn commit(&self, index: u64, term: u64, payload: Bytes) {
        let mut state = self.state.lock();
        if index <= state.index {
            let detail = format!("{} applies {index} after {}", name(self.voter), state.index);
            self.oracle.violate("payloads come in order", detail);
        }
        let crc = crc(&[&payload]);
        *state = state.after(index, term, crc);
        let mut recent = self.recent.lock();
        if recent.len() == RECENT {
            recent.remove(0);
        }
        recent.push(*state);
        drop(recent);
        self.oracle.applied(self.voter, (index, term), crc, state.digest);
    }

    fn load_snapshot(&self, index: u64, _term: u64, data: &[u8]) -> Result<(), String> {
        let loaded = State::decode(data).ok_or("cut off")?;
        self.oracle.loaded(self.voter, index, loaded.index, loaded.digest);
        let mut state = self.state.lock();
        let recent = State::decode_recent(data);
        let covers = recent.first().is_some_and(|first| first.index <= state.index);
        if covers && state.index < loaded.index && !recent.contains(&state) {
            self.refused_snapshot.store(true, Ordering::Relaxed);
            return Err("another history".into());
        }
        if state.index > index {
            let detail = format!("{} goes back from {} to {index}", name(self.voter), state.index);
            self.oracle.violate("payloads come in order", detail);
        }
        *state = loaded;
        *self.recent.lock() = recent;
        self.oracle.count(|counts| counts.installed += 1);
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.oracle.count(|counts| counts.snapshots += 1);
        self.state.lock().encode(&self.recent.lock())
    }

    fn snapshot_work(&self) -> SnapshotWork {
        if self.oracle.mutation() == Some(Mutation::SnapshotOfALaterState) {
            let state = self.state.clone();
            return Box::new(move || state.lock().encode(&[]));
        }
        let data = self.snapshot();
        Box::new(move || data)
    }

    fn leader_change(&self, leadership: Leadership) {
        if leadership.is_leader
            && std::mem::replace(&mut *self.led.lock(), leadership.term) != leadership.term
        {
            match self.store.read(0, u64::MAX) {
                Ok(entries) => {
                    let log: Vec<_> = entries.iter().map(|entry| position(&entry.log_id())).collect();
                    self.oracle.leads(self.voter, leadership.term, &log, self.store.first_index());
                }
                Err(error) => {
                    self.oracle.violate("a log can be read", format!("{}: {error}", name(self.voter)))
                }
            }
        }
        if leadership.ready {
            self.oracle.ready(self.voter, leadership.term, self.state.lock().index);
        }
    }
}
