//! The committed records of one partition. Each record is a segment of its own.

use std::fmt;

use broker_log::Retention;
use common::config::topic::TopicConfig;

pub const RECORD_BYTES: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub offset: i64,
    pub key: usize,
    pub timestamp_ms: i64,
}

#[derive(Clone, Default)]
pub struct Log {
    pub start: i64,
    pub end: i64,
    pub records: Vec<Record>,
}

pub fn retention(config: &TopicConfig) -> Retention {
    Retention::new(config.delete, config.retention_ms, config.retention_bytes)
}

impl Log {
    pub fn push(&mut self, record: Record) {
        self.records.push(record);
        self.end = record.offset + 1;
    }

    pub fn since(&self, offset: i64) -> &[Record] {
        &self.records[self.records.partition_point(|record| record.offset < offset)..]
    }

    pub fn bytes_since(&self, offset: i64) -> u64 {
        self.since(offset).len() as u64 * RECORD_BYTES
    }

    pub fn delete_below(&mut self, offset: i64) {
        self.records.retain(|record| record.offset >= offset);
        (self.start, self.end) = (self.start.max(offset), self.end.max(offset));
    }

    /// One pass of the cleaner and, if the log `runs_retention`, of retention.
    pub fn clean_up(&mut self, config: &TopicConfig, runs_retention: bool, now_ms: i64) {
        if config.compact {
            let is_newest =
                |record: &Record| self.since(record.offset + 1).iter().all(|it| it.key != record.key);
            self.records = self.records.iter().copied().filter(is_newest).collect();
        }
        let goes = |record: &&Record| {
            !retention(config).keeps(record.timestamp_ms, self.bytes_since(record.offset + 1), now_ms)
        };
        if runs_retention && let Some(last) = self.records.iter().take_while(goes).last().copied() {
            self.delete_below(last.offset + 1);
        }
    }
}

impl fmt::Display for Log {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} records in {}..{}", self.records.len(), self.start, self.end)
    }
}
