//! DescribeLogDirs: 3 adds the error of the whole, 4 the volume's size, 5 whether it is cordoned.

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;

use crate::wire::{setters, structure};

/// An empty tagged field of the request. It asks for `disk` and `move_obstacle`. Kafka's clients get neither.
pub const INCLUDE_MOVES_TAG: i32 = 126;
/// The same for `set_aside`, for which the broker lists folders.
pub const INCLUDE_SET_ASIDE_TAG: i32 = 127;

/// Why a replica holds up the reassignment of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveObstacle {
    NoRoom = 1,
    LostObject = 2,
    AwaitsStore = 3,
    LogOffline = 4,
}

impl MoveObstacle {
    pub fn from_code(code: i8) -> Option<MoveObstacle> {
        let all = [Self::NoRoom, Self::LostObject, Self::AwaitsStore, Self::LogOffline];
        all.into_iter().find(|obstacle| *obstacle as i8 == code)
    }
}

structure! {
    pub struct DescribeLogDirsResponse {
        throttle_time_ms: i32,
        error_code: i16 [since 3],
        results: Vec<DescribeLogDirsResult>,
    } tagged {
        /// Null: the broker has not looked.
        127 => set_aside: Option<Vec<SetAsideFiles>>,
    }

    /// Files with records that belong to no replica, so that no reassignment moves them.
    pub struct SetAsideFiles {
        /// A folder of salvage files, or `LOG-DIRECTORY/*-stray`.
        path: StrBytes,
        /// -1: the broker cannot read the folder.
        files: i64,
        bytes: i64,
    }

    pub struct DescribeLogDirsResult {
        error_code: i16,
        log_dir: StrBytes,
        topics: Vec<DescribeLogDirsTopic>,
        /// -1: not known.
        total_bytes: i64 [since 4] = -1,
        /// -1: not known.
        usable_bytes: i64 [since 4] = -1,
        is_cordoned: bool [since 5],
    } tagged {
        /// Directories with the same number share a file system. -1: not known.
        126 => disk: i32 = -1,
    }

    pub struct DescribeLogDirsTopic {
        name: TopicName,
        partitions: Vec<DescribeLogDirsPartition>,
    }

    pub struct DescribeLogDirsPartition {
        partition_index: i32,
        partition_size: i64,
        offset_lag: i64,
        is_future_key: bool,
    } tagged {
        /// A `MoveObstacle`, or 0.
        126 => move_obstacle: i8,
    }
}

setters! {
    DescribeLogDirsResponse {
        with_throttle_time_ms, throttle_time_ms: i32;
        with_error_code, error_code: i16;
        with_results, results: Vec<DescribeLogDirsResult>;
    }
    DescribeLogDirsResult {
        with_error_code, error_code: i16;
        with_log_dir, log_dir: StrBytes;
        with_topics, topics: Vec<DescribeLogDirsTopic>;
        with_total_bytes, total_bytes: i64;
        with_usable_bytes, usable_bytes: i64;
        with_is_cordoned, is_cordoned: bool;
    }
    DescribeLogDirsTopic {
        with_name, name: TopicName;
        with_partitions, partitions: Vec<DescribeLogDirsPartition>;
    }
    DescribeLogDirsPartition {
        with_partition_index, partition_index: i32;
        with_partition_size, partition_size: i64;
        with_offset_lag, offset_lag: i64;
        with_is_future_key, is_future_key: bool;
    }
}
