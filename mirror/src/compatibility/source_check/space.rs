//! PURE: whether new partitions fit on the disks of this cluster. It is an estimate: each broker gets an equal number
//! of replicas, and it is known how many of them a disk gets, but not which.

use common::disks::{Room, spread};
use common::words;
use protocol::mirror::CheckMirrorSourceResponse;
use protocol::mirror::check_mirror_source::{BrokerDisk, SurveyedTopic};

use super::{Finding, Grade};

const LITTLE_SPACE_PERCENT: f64 = 15.0;
/// No answer of a source lists more. The estimate takes one step for each replica.
const MOST_PARTITIONS: u64 = 1 << 20;

struct Partitions {
    count: u64,
    bytes: f64,
    largest_bytes: f64,
}

impl Partitions {
    fn of(topics: &[&SurveyedTopic]) -> Partitions {
        let count = |topic: &SurveyedTopic| u64::from(topic.partitions.max(1).unsigned_abs());
        // An older broker does not tell the largest.
        let largest = |topic: &SurveyedTopic| {
            (topic.largest_partition_bytes as f64).max(topic.size_bytes as f64 / count(topic) as f64)
        };
        Partitions {
            count: topics.iter().map(|topic| count(topic)).sum::<u64>().min(MOST_PARTITIONS),
            bytes: topics.iter().map(|topic| topic.size_bytes as f64).sum(),
            largest_bytes: topics.iter().map(|topic| largest(topic)).fold(0.0, f64::max),
        }
    }

    fn average_bytes(&self, logs: u64) -> f64 {
        self.bytes * logs as f64 / self.count as f64
    }

    fn bytes_with_largest(&self, logs: u64) -> f64 {
        let others = (self.bytes - self.largest_bytes) / self.count.saturating_sub(1).max(1) as f64;
        self.largest_bytes + others * logs.saturating_sub(1) as f64
    }
}

/// What the disks keep of a tiered copy. `None`: the copy would not upload.
pub(super) fn local_part(topic: &SurveyedTopic) -> Option<SurveyedTopic> {
    let most = Some(topic.tiered_partition_bytes).filter(|most| *most > 0)?;
    Some(SurveyedTopic {
        size_bytes: topic.size_bytes.min(most.saturating_mul(topic.partitions.max(1).into())),
        largest_partition_bytes: topic.largest_partition_bytes.min(most),
        ..topic.clone()
    })
}

/// `None`: the broker does not tell the size of each disk.
fn disks_of(told: &CheckMirrorSourceResponse) -> Option<Vec<BrokerDisk>> {
    // An older broker tells only the sum.
    let sum = BrokerDisk { size_bytes: told.disk_bytes, free_bytes: told.free_bytes, ..Default::default() };
    let disks = if told.disks.is_empty() { vec![sum] } else { told.disks.clone() };
    disks.iter().all(|disk| disk.size_bytes > 0).then_some(disks)
}

fn name(disk: &BrokerDisk, broker: i32) -> String {
    match disk.path.as_str() {
        "" => format!("broker {broker}"),
        path => format!("the disk of {path} on broker {broker}"),
    }
}

/// `None`: a broker does not tell its free space.
pub(super) fn judge(
    topics: &[&SurveyedTopic],
    replicas: i16,
    brokers: &[(i32, &CheckMirrorSourceResponse)],
) -> Option<Finding> {
    let brokers: Vec<(i32, Vec<BrokerDisk>)> =
        brokers.iter().map(|(id, told)| Some((*id, disks_of(told)?))).collect::<Option<_>>()?;
    let partitions = Partitions::of(topics);
    let replicas = usize::from(replicas.max(1).unsigned_abs()).min(brokers.len());
    let logs = (partitions.count * replicas as u64).div_ceil(brokers.len().max(1) as u64);
    let (mut left, mut fullest, mut brokers_for_largest) = (f64::INFINITY, None, 0);
    for (id, disks) in &brokers {
        let room = |disk: &BrokerDisk| Room {
            free_bytes: u64::try_from(disk.free_bytes).unwrap_or(0),
            new_logs: u64::try_from(disk.new_logs).unwrap_or(0),
        };
        let counts = spread(&Vec::from_iter(disks.iter().map(room)), logs);
        let mut takes_largest = false;
        for (disk, logs) in disks.iter().zip(counts).filter(|(_, logs)| *logs > 0) {
            let (free, needed) = (disk.free_bytes as f64, partitions.average_bytes(logs));
            if needed > free {
                let (needed, free) = (words::bytes(needed as u64), words::bytes(free as u64));
                let why =
                    format!("{} has too little space: it needs {needed}, and has {free}", name(disk, *id));
                return Some((Grade::Failed, why));
            }
            let percent = 100.0 * (free - partitions.bytes_with_largest(logs)) / disk.size_bytes as f64;
            takes_largest |= percent >= 0.0;
            if percent < left {
                (left, fullest) = (percent, Some(name(disk, *id)));
            }
        }
        brokers_for_largest += usize::from(takes_largest);
    }
    let (fullest, largest) = (fullest?, words::bytes(partitions.largest_bytes as u64));
    Some(if brokers_for_largest < replicas {
        (Grade::Failed, format!("the disks have too little space for the largest partition ({largest})"))
    } else if left < 0.0 {
        (Grade::Warn, format!("{fullest} runs out of space if it gets the largest partition ({largest})"))
    } else if left < LITTLE_SPACE_PERCENT {
        (Grade::Warn, format!("{fullest} would have {left:.0} % left"))
    } else {
        (Grade::Ok, format!("the fullest disk would have {left:.0} % left"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One broker with disks of 1,000 bytes.
    fn judged(free: &[i64], partitions: i32, size_bytes: i64, largest_partition_bytes: i64) -> Finding {
        let disk = |(index, &free_bytes): (usize, &i64)| BrokerDisk {
            path: format!("/{index}").into(),
            size_bytes: 1_000,
            free_bytes,
            new_logs: 0,
        };
        let disks = free.iter().enumerate().map(disk).collect();
        let told = CheckMirrorSourceResponse { disks, ..Default::default() };
        let topic = SurveyedTopic { partitions, size_bytes, largest_partition_bytes, ..Default::default() };
        judge(&[&topic], 1, &[(7, &told)]).unwrap()
    }

    #[test]
    fn each_disk_has_to_hold_its_own_partitions() {
        // The sum of the free bytes is enough in each case.
        for ((grade, detail), expected, says) in [
            (judged(&[900, 900], 1, 1_000, 1_000), Grade::Failed, "/0 on broker 7 has too little"),
            (judged(&[900, 900], 3, 1_500, 500), Grade::Failed, "/0 on broker 7 has too little"),
            (judged(&[900, 900], 10, 1_000, 950), Grade::Failed, "for the largest partition"),
            (judged(&[900, 300], 8, 570, 500), Grade::Warn, "/1 on broker 7 runs out"),
            (judged(&[900, 300], 8, 800, 100), Grade::Warn, "/1 on broker 7 would have 10 % left"),
            (judged(&[900, 10], 8, 400, 50), Grade::Ok, "50 % left"),
        ] {
            assert!(grade == expected && detail.contains(says), "{says}: {grade:?}, {detail}");
        }
    }
}
