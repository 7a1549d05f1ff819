//! Reads the free space of the target's log directories, and stops a partition before it would fill one.

use std::cell::Cell;
use std::time::Duration;

use cli_support::failure::Failure;
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::backup::Backup;
use super::kafka::{Kafka, Place, topic_name};
use super::room::{self, LogDirectory};

/// Other producers fill the disks too.
const LOOK_HOLDS: Duration = Duration::from_secs(5);
/// All writes wait for a look, so a broker that hangs is left out.
const LOOK_TIME: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Default)]
pub struct Disks {
    /// Only those whose free space Kafka tells.
    pub directories: Vec<LogDirectory>,
    /// No broker and no directory is left out.
    pub is_complete: bool,
    /// The topics on all disks, also those that this user may not describe.
    pub topics: Vec<String>,
}

/// `None` asks for all topics.
pub async fn look(kafka: &Kafka, brokers: &[String], topics: Option<Vec<DescribableLogDirTopic>>) -> Disks {
    let request = DescribeLogDirsRequest::default().with_topics(topics);
    let asking = brokers.iter().map(|broker| timeout(LOOK_TIME, kafka.ask_at(broker, request.clone(), 4)));
    let mut disks = Disks { is_complete: true, ..Disks::default() };
    for (broker, answer) in brokers.iter().zip(futures::future::join_all(asking).await) {
        let results = answer.ok().and_then(Result::ok).map(|answer| answer.results).unwrap_or_default();
        disks.is_complete &= !results.is_empty();
        for told in results {
            let topics = told.topics.iter().filter(|topic| !topic.partitions.is_empty());
            disks.topics.extend(topics.clone().map(|topic| topic.name.to_string()));
            let Ok(free_bytes) = u64::try_from(told.usable_bytes) else {
                disks.is_complete = false;
                continue;
            };
            let partitions = topics.flat_map(|topic| {
                topic.partitions.iter().map(|it| (topic.name.to_string(), it.partition_index))
            });
            disks.directories.push(LogDirectory {
                broker: broker.clone(),
                path: told.log_dir.to_string(),
                free_bytes,
                size_bytes: u64::try_from(told.total_bytes).unwrap_or(free_bytes),
                partitions: partitions.collect(),
            });
        }
    }
    disks
}

/// Several directories may share a disk, so each write counts against all of them until the next look.
pub struct Watch<'a> {
    kafka: &'a Kafka,
    topics: Vec<DescribableLogDirTopic>,
    last_look: Mutex<Option<(Instant, Vec<LogDirectory>)>>,
    /// The bytes that the last look may not have seen.
    unseen_bytes: Cell<u64>,
    bytes_under_way: Cell<u64>,
}

/// A write that is under way.
pub struct Admitted<'a> {
    bytes: u64,
    bytes_under_way: &'a Cell<u64>,
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.bytes_under_way.set(self.bytes_under_way.get() - self.bytes);
    }
}

impl<'a> Watch<'a> {
    pub fn new(kafka: &'a Kafka, backup: &Backup) -> Watch<'a> {
        let topics = backup.topics.iter().map(|saved| {
            let partitions = (0..).take(saved.partitions.len()).collect();
            DescribableLogDirTopic::default()
                .with_topic(topic_name(&saved.new_name))
                .with_partitions(partitions)
        });
        let (unseen_bytes, bytes_under_way) = Default::default();
        Watch { kafka, topics: topics.collect(), last_look: Mutex::default(), unseen_bytes, bytes_under_way }
    }

    /// `bytes` counts all replicas of a write. Each directory of the partition must have room for `needed_bytes`. The
    /// inner error says where the room is missing.
    pub async fn admit(
        &self,
        place: Place<'_>,
        bytes: u64,
        needed_bytes: u64,
    ) -> Result<Result<Admitted<'_>, String>, Failure> {
        let (mut last, partition) = (self.last_look.lock().await, (place.topic.to_owned(), place.partition));
        let mut must_look = last.as_ref().is_none_or(|(at, _)| at.elapsed() > LOOK_HOLDS);
        loop {
            if must_look {
                let brokers = self.kafka.brokers().await?;
                let under_way = self.bytes_under_way.get();
                let written = self.unseen_bytes.replace(under_way).saturating_sub(under_way);
                let mut disks = Box::pin(look(self.kafka, &brokers, Some(self.topics.clone()))).await;
                // A broker that is slow to answer still takes writes.
                let mut silent = last.take().map(|(_, all)| all).unwrap_or_default();
                silent.retain(|old| {
                    brokers.contains(&old.broker)
                        && !disks.directories.iter().any(|it| it.broker == old.broker)
                });
                silent.iter_mut().for_each(|old| old.free_bytes = old.free_bytes.saturating_sub(written));
                disks.directories.extend(silent);
                *last = Some((Instant::now(), disks.directories));
            }
            let (unseen, directories) =
                (self.unseen_bytes.get(), last.as_ref().map_or(&[][..], |(_, all)| all));
            match room::tightest(directories, &partition)
                .filter(|it| it.room_bytes() < unseen.saturating_add(needed_bytes))
            {
                None => break,
                Some(full) if must_look && unseen == 0 => return Ok(Err(full.shortage(needed_bytes))),
                // The writes that are under way may go to other disks.
                Some(_) if must_look => sleep(PAUSE).await,
                Some(_) => must_look = true,
            }
        }
        self.unseen_bytes.set(self.unseen_bytes.get().saturating_add(bytes));
        self.bytes_under_way.set(self.bytes_under_way.get() + bytes);
        Ok(Ok(Admitted { bytes, bytes_under_way: &self.bytes_under_way }))
    }
}
