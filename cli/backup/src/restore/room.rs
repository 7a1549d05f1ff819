//! PURE: whether the restore fits on the target's disks. A replica lies in one log directory, so free space cannot be
//! added up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use common::disks::left_by_moves_bytes;
use common::words::bytes;

#[derive(Clone, Debug, Default)]
pub struct LogDirectory {
    /// Its address.
    pub broker: String,
    pub path: String,
    pub free_bytes: u64,
    pub size_bytes: u64,
    pub partitions: HashSet<(String, i32)>,
}

impl LogDirectory {
    /// A full disk stops a broker, so the restore leaves a reserve.
    pub fn room_bytes(&self) -> u64 {
        self.free_bytes.saturating_sub(left_by_moves_bytes(self.size_bytes))
    }

    pub fn shortage(&self, needed_bytes: u64) -> String {
        format!(
            "about {} must go to one log directory, and {} of {} has room for {} besides its reserve",
            bytes(needed_bytes),
            self.path,
            self.broker,
            bytes(self.room_bytes())
        )
    }
}

/// `partitions` has the bytes of one replica of each, and their number. Kafka places them by number, and not by size.
/// So this finds only what cannot fit however they are placed, and the restore watches the disks too.
pub fn shortage(directories: &[LogDirectory], partitions: &[(u64, usize)]) -> Option<String> {
    let mut replicas =
        Vec::from_iter(partitions.iter().flat_map(|(size, count)| std::iter::repeat_n(*size, *count)));
    replicas.sort_unstable();
    let sum = |sizes: &[u64]| sizes.iter().copied().fold(0, u64::saturating_add);
    let tightest = directories.iter().min_by_key(|it| it.room_bytes())?;
    let room = sum(&Vec::from_iter(directories.iter().map(LogDirectory::room_bytes)));
    if sum(&replicas) > room {
        return Some(format!(
            "they need about {}, and the brokers have room for {}",
            bytes(sum(&replicas)),
            bytes(room)
        ));
    }
    let mut best_of_broker = BTreeMap::<&str, &LogDirectory>::new();
    for directory in directories {
        let best = best_of_broker.entry(&directory.broker).or_insert(directory);
        *best = std::cmp::max_by_key(*best, directory, |it| it.room_bytes());
    }
    let mut best = Vec::from_iter(best_of_broker.into_values());
    best.sort_by_key(|it| Reverse(it.room_bytes()));
    let largest =
        partitions.iter().filter_map(|(size, count)| Some((*best.get(count.checked_sub(1)?)?, *size)));
    let least_share = (tightest, sum(&replicas[..replicas.len() / directories.len()]));
    let (directory, size) =
        largest.chain([least_share]).find(|(directory, size)| *size > directory.room_bytes())?;
    Some(directory.shortage(size))
}

/// Of the directories that have this partition. Right after its creation, none may show it.
pub fn tightest<'a>(directories: &'a [LogDirectory], partition: &(String, i32)) -> Option<&'a LogDirectory> {
    let holding = directories.iter().filter(|it| it.partitions.contains(partition));
    holding.min_by_key(|it| it.room_bytes()).or_else(|| directories.iter().max_by_key(|it| it.room_bytes()))
}
