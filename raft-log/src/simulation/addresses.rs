//! Where nodes listen. An address may change, and another node may get it.

use std::sync::atomic::Ordering;

use super::executor;
use super::node::Life;
use super::world::World;

impl World {
    pub fn address(&self, node_id: u64) -> String {
        self.inner.addresses.lock().get(&node_id).cloned().unwrap_or_default()
    }

    pub fn addresses(&self) -> Vec<(u64, String)> {
        self.inner.addresses.lock().iter().map(|(node_id, address)| (*node_id, address.clone())).collect()
    }

    pub fn at(&self, address: &str) -> Option<Life> {
        let node_id = self.addresses().into_iter().find(|(_, known)| known == address)?.0;
        self.life(node_id)
    }

    /// Gives a node an address that nobody had.
    pub fn renumber(&self, node_id: u64) -> String {
        let address = format!("host-{}:1", self.inner.next_address.fetch_add(1, Ordering::Relaxed));
        self.inner.addresses.lock().insert(node_id, address.clone());
        address
    }

    /// Each node gets the address that the next one had.
    pub fn rotate_addresses(&self) {
        let mut addresses = self.inner.addresses.lock();
        let mut all: Vec<String> = addresses.values().cloned().collect();
        if !all.is_empty() {
            all.rotate_left(1);
        }
        addresses.values_mut().zip(all).for_each(|(address, next)| *address = next);
    }

    /// Whether a question of one process comes through to the other one, and its answer back.
    pub fn is_reached(&self, from: &Life, to: &Life) -> bool {
        let (from, to_node) = (from.voter.node_id, to.voter.node_id);
        let cut = self.inner.cut.lock();
        !cut.contains(&(from, to_node)) && !cut.contains(&(to_node, from)) && !executor::is_paused(to.owner)
    }
}
