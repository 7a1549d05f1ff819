//! Clients that know nothing of the dance. They try to write at both sites all the time, and note each acknowledgement.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::check::{Moment, Record, Site, Write, lowest_offset};
use crate::client::Client;
use crate::eventually::eventually;
use crate::random::Random;
use crate::transactional::{Producer, Version, batch_of};

pub const TOPICS: [(&str, i32); 2] = [("orders", 3), ("payments", 1)];
/// The checker names a partition by its place here. The last partition also gets transactions.
pub const PARTITIONS: [(&str, i32); 4] = [("orders", 0), ("orders", 1), ("orders", 2), ("payments", 0)];
pub const TRANSACTIONAL: usize = 3;
const RECORDS_PER_BATCH: u64 = 3;
const PAUSE: Duration = Duration::from_millis(10);
/// A kill can leave a transaction open. The copy then waits for this time-out.
const TRANSACTION_TIMEOUT_MS: i32 = 1_500;

struct Shared {
    began: Instant,
    is_over: AtomicBool,
    next_number: AtomicU64,
    acknowledged: Mutex<Vec<Write>>,
    /// The first record of each transaction whose commit was acknowledged.
    committed: Mutex<Vec<Record>>,
}

pub struct Load {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

impl Load {
    pub fn start(bootstraps: [String; 2], seed: u64) -> Load {
        let shared = Arc::new(Shared {
            began: Instant::now(),
            is_over: AtomicBool::new(false),
            next_number: AtomicU64::new(0),
            acknowledged: Mutex::default(),
            committed: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        for (site, bootstrap) in bootstraps.iter().enumerate() {
            for partition in 0..PARTITIONS.len() {
                tasks.spawn(shared.clone().write(Client::new(bootstrap), site, partition));
            }
            // Only transactions that overlap leave an open transaction in a copy.
            for version in [Version::One, Version::Two] {
                let random = Random::new(seed ^ version as u64);
                tasks.spawn(shared.clone().transact(Client::new(bootstrap), site, version, random));
            }
        }
        Load { shared, tasks }
    }

    pub fn now(&self) -> Moment {
        self.shared.began.elapsed()
    }

    /// Waits until each partition of a site has taken a new write.
    pub async fn await_writes(&self, site: Site) -> Result<()> {
        let (since, known) = (self.now(), self.shared.acknowledged().len());
        eventually(&format!("each partition of site {site} takes a write"), super::LIMIT, || async {
            let writes = self.shared.acknowledged();
            let new =
                || writes[known..].iter().filter(|write| write.site == site && write.during.start >= since);
            let all =
                (0..PARTITIONS.len()).all(|partition| new().any(|write| write.record.partition == partition));
            Ok(all.then_some(()))
        })
        .await
    }

    /// For each partition: see `lowest_offset`.
    pub fn lowest_offsets(&self, site: Site, since: Moment) -> Vec<i64> {
        let writes = self.shared.acknowledged();
        (0..PARTITIONS.len()).map(|partition| lowest_offset(&writes, site, partition, since)).collect()
    }

    /// A write that the site has acknowledged at or above the offset of its partition, of those that began from `since` on.
    pub fn write_beyond(&self, site: Site, since: Moment, offsets: &[i64]) -> Option<Write> {
        let writes = self.shared.acknowledged();
        let mut recent = writes.iter().filter(|write| write.site == site && write.during.start >= since);
        recent.find(|write| write.record.offset >= offsets[write.record.partition]).cloned()
    }

    pub fn committed(&self) -> Vec<Record> {
        self.shared.committed().clone()
    }

    pub async fn finish(&mut self) -> Result<Vec<Write>> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        Ok(std::mem::take(&mut self.shared.acknowledged()))
    }
}

/// A batch on its way.
struct Attempt {
    first: u64,
    values: Vec<String>,
    sent: Moment,
}

impl Shared {
    fn acknowledged(&self) -> MutexGuard<'_, Vec<Write>> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn committed(&self) -> MutexGuard<'_, Vec<Record>> {
        self.committed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn goes_on(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }

    fn attempt(&self) -> Attempt {
        let first = self.next_number.fetch_add(RECORDS_PER_BATCH, Ordering::Relaxed);
        let values = (first..first + RECORDS_PER_BATCH).map(|number| number.to_string()).collect();
        Attempt { first, values, sent: self.began.elapsed() }
    }

    fn note(&self, attempt: &Attempt, site: Site, partition: usize, base_offset: i64) {
        let during = attempt.sent..self.began.elapsed();
        self.acknowledged().extend((0..RECORDS_PER_BATCH).map(|index| {
            let record =
                Record { partition, offset: base_offset + index as i64, number: attempt.first + index };
            Write { site, record, during: during.clone() }
        }));
    }

    /// Never sends a batch twice, so the time of each write is known closely.
    async fn write(self: Arc<Self>, mut client: Client, site: Site, partition: usize) {
        let (topic, index) = PARTITIONS[partition];
        while self.goes_on() {
            let attempt = self.attempt();
            match client.produce(topic, index, batch_of(BatchBuilder::new(), &attempt.values)).await {
                Ok(produced) if produced.error_code == 0 => {
                    self.note(&attempt, site, partition, produced.base_offset)
                }
                Ok(produced) if produced.error_code == ErrorCode::ReadOnlyTopic.code() => {}
                _ => client.forget_leaders(),
            }
            sleep(PAUSE).await;
        }
    }

    /// After each error a new producer takes the place of the old producer, as in a real application.
    async fn transact(self: Arc<Self>, client: Client, site: Site, version: Version, mut random: Random) {
        let (name, (topic, index)) = (format!("dancer-{version:?}"), PARTITIONS[TRANSACTIONAL]);
        while self.goes_on() {
            let life = async {
                let mut producer =
                    Producer::start(client.another(), &name, version, TRANSACTION_TIMEOUT_MS).await?;
                while self.goes_on() {
                    let attempt = self.attempt();
                    let offset = producer.append(topic, index, &attempt.values).await?;
                    self.note(&attempt, site, TRANSACTIONAL, offset);
                    sleep(PAUSE * random.below(8) as u32).await;
                    let commits = random.chance(800);
                    producer.end(commits).await?;
                    if commits {
                        self.committed().push(Record {
                            partition: TRANSACTIONAL,
                            offset,
                            number: attempt.first,
                        });
                    }
                    sleep(PAUSE * random.below(8) as u32).await;
                }
                anyhow::Ok(())
            };
            if life.await.is_err() {
                sleep(20 * PAUSE).await;
            }
        }
    }
}
