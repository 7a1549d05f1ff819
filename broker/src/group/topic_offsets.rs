//! PURE: the offsets that one group has for one topic. A sorted row needs half the memory of a tree.

use std::collections::VecDeque;

use super::shard::Committed;

/// Offsets are deleted from the lowest partition on, and a `VecDeque` moves nothing for that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicOffsets(VecDeque<(i32, Committed)>);

impl TopicOffsets {
    /// `Err`: where the partition belongs.
    fn place(&self, partition: i32) -> Result<usize, usize> {
        match usize::try_from(partition) {
            // Most groups have an offset for each partition.
            Ok(place) if self.0.get(place).is_some_and(|(found, _)| *found == partition) => Ok(place),
            _ => self.0.binary_search_by_key(&partition, |(found, _)| *found),
        }
    }

    pub fn get(&self, partition: i32) -> Option<&Committed> {
        self.place(partition).ok().map(|place| &self.0[place].1)
    }

    pub fn insert(&mut self, partition: i32, committed: Committed) {
        match self.place(partition) {
            Ok(place) => self.0[place].1 = committed,
            Err(place) => {
                // Doubling could leave half of the memory unused.
                if self.0.len() == self.0.capacity() {
                    self.0.reserve_exact(self.0.len() / 8 + 1);
                }
                self.0.insert(place, (partition, committed));
            }
        }
    }

    pub fn remove(&mut self, partition: i32) {
        if let Ok(place) = self.place(partition) {
            self.0.remove(place);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&i32, &Committed)> {
        self.0.iter().map(|(partition, committed)| (partition, committed))
    }

    pub fn partitions(&self) -> impl Iterator<Item = i32> {
        self.0.iter().map(|(partition, _)| *partition)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use protocol::consumer_offsets::OffsetValue;

    use super::*;

    proptest! {
        #[test]
        fn the_row_behaves_as_a_map(steps in prop::collection::vec((-2..12, any::<Option<i64>>()), 0..80)) {
            let (mut row, mut map) = (TopicOffsets::default(), BTreeMap::new());
            for (partition, offset) in steps {
                if let Some(offset) = offset {
                    let committed = Committed::from((OffsetValue { offset, ..OffsetValue::default() }, None));
                    row.insert(partition, committed.clone());
                    map.insert(partition, committed);
                } else {
                    row.remove(partition);
                    map.remove(&partition);
                }
                prop_assert!(row.iter().eq(&map));
                prop_assert!((-2..12).all(|partition| row.get(partition) == map.get(&partition)));
            }
        }
    }
}
