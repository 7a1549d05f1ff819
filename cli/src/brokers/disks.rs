//! Asks the brokers for their disks, and for the replicas on them.

use std::collections::BTreeMap;
use std::time::Duration;

use cli_support::session::Session;
use common::disks::left_by_moves_bytes;
use protocol::messages::describe_log_dirs_response::{INCLUDE_MOVES_TAG, MoveObstacle};
use protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::survey::Key;

const PATIENCE: Duration = Duration::from_secs(10);

/// One file system.
pub struct Disk {
    /// At least one.
    pub directories: Vec<String>,
    size_bytes: u64,
    free_bytes: Option<u64>,
    /// What running moves will still bring.
    awaited_bytes: u64,
}

pub struct Replica {
    pub bytes: u64,
    /// The place among the broker's disks.
    pub disk: usize,
    pub obstacle: Option<MoveObstacle>,
}

/// Of one broker.
#[derive(Default)]
pub struct Disks {
    pub online: Vec<Disk>,
    pub replicas: BTreeMap<Key, Replica>,
}

impl Disks {
    pub fn size_of(&self, key: &Key) -> Option<u64> {
        self.replicas.get(key).map(|replica| replica.bytes)
    }

    pub fn free_bytes(&self) -> Option<u64> {
        self.online.iter().filter_map(|disk| disk.free_bytes).reduce(u64::saturating_add)
    }

    /// A running move brings a replica of this size. Until the broker has created it, it can end up on any disk.
    pub fn await_replica(&mut self, key: &Key, bytes: u64) {
        let missing = bytes.saturating_sub(self.size_of(key).unwrap_or(0));
        let own = self.replicas.get(key).map(|replica| replica.disk);
        for (place, disk) in self.online.iter_mut().enumerate() {
            if own.is_none_or(|own| own == place) {
                disk.awaited_bytes = disk.awaited_bytes.saturating_add(missing);
            }
        }
    }

    /// What further moves may bring to each disk. Empty: not known.
    pub fn room_bytes(&self) -> Vec<u64> {
        let room = |disk: &Disk| {
            let taken = disk.awaited_bytes.saturating_add(left_by_moves_bytes(disk.size_bytes));
            let free = disk.free_bytes.unwrap_or(0).saturating_sub(taken);
            // The logs grow while they move.
            free - free / 10
        };
        if self.free_bytes().is_some() { self.online.iter().map(room).collect() } else { Vec::new() }
    }
}

/// Leaves out a broker that does not answer.
pub async fn ask(session: &Session, addresses: &BTreeMap<i32, String>) -> BTreeMap<i32, Disks> {
    let request = DescribeLogDirsRequest::default()
        .with_topics(None)
        .with_unknown_tagged_field(INCLUDE_MOVES_TAG, Default::default());
    let list: Vec<String> = addresses.values().cloned().collect();
    let answers = session.call_each(&list, &request, PATIENCE).await;
    addresses.keys().zip(answers).filter_map(|(id, answer)| Some((*id, read(&answer.ok()?.0)?))).collect()
}

fn read(response: &DescribeLogDirsResponse) -> Option<Disks> {
    if response.error_code != 0 {
        return None;
    }
    let (mut disks, mut places) = (Disks::default(), BTreeMap::new());
    for directory in response.results.iter().filter(|directory| directory.error_code == 0) {
        let next = disks.online.len();
        // An older broker does not report which directories share a disk.
        let disk: usize =
            if directory.disk < 0 { next } else { *places.entry(directory.disk).or_insert(next) };
        if disk == next {
            disks.online.push(Disk {
                directories: Vec::new(),
                size_bytes: u64::try_from(directory.total_bytes).unwrap_or(0),
                free_bytes: u64::try_from(directory.usable_bytes).ok(),
                awaited_bytes: 0,
            });
        }
        disks.online[disk].directories.push(directory.log_dir.to_string());
        for topic in &directory.topics {
            for one in topic.partitions.iter().filter(|one| !one.is_future_key) {
                let bytes = u64::try_from(one.partition_size).unwrap_or(0);
                let replica = Replica { bytes, disk, obstacle: MoveObstacle::from_code(one.move_obstacle) };
                disks.replicas.insert((topic.name.0.to_string(), one.partition_index), replica);
            }
        }
    }
    Some(disks)
}
