//! PURE: a cache of a limited size. The value that was used longest ago leaves first.

use std::hash::Hash;

use lru::LruCache;

/// For the key, and for the places of the map.
const ENTRY_BYTES: usize = 512;

/// The library counts entries, and this counts their bytes.
pub(super) struct Lru<K: Eq + Hash, V> {
    entries: LruCache<K, (V, usize)>,
    bytes: usize,
    capacity_bytes: usize,
}

impl<K: Eq + Hash, V: Clone> Lru<K, V> {
    pub fn new(capacity_bytes: usize) -> Lru<K, V> {
        Lru { entries: LruCache::unbounded(), bytes: 0, capacity_bytes }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn get(&mut self, key: &K) -> Option<V> {
        self.entries.get(key).map(|(value, _)| value.clone())
    }

    /// The newest value stays even if it is too large alone. Its reader would otherwise fetch it again for each step.
    pub fn insert(&mut self, key: K, value: V, value_bytes: usize) {
        self.remove(&key);
        self.bytes += ENTRY_BYTES + value_bytes;
        while self.bytes > self.capacity_bytes
            && let Some((_, (_, bytes))) = self.entries.pop_lru()
        {
            self.bytes -= bytes;
        }
        self.entries.put(key, (value, ENTRY_BYTES + value_bytes));
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (value, bytes) = self.entries.pop(key)?;
        self.bytes -= bytes;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_that_was_used_longest_ago_leaves() {
        let mut cache = Lru::new(2 * (ENTRY_BYTES + 10));
        cache.insert('a', 1, 10);
        cache.insert('b', 2, 10);
        assert_eq!(cache.get(&'a'), Some(1));
        cache.insert('c', 3, 10);
        assert_eq!(['a', 'b', 'c'].map(|key| cache.get(&key)), [Some(1), None, Some(3)]);
        cache.insert('d', 4, 10_000);
        assert_eq!((cache.get(&'c'), cache.get(&'d'), cache.bytes()), (None, Some(4), ENTRY_BYTES + 10_000));
    }
}
