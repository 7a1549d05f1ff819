//! Clients that know nothing of the dance. They try to write at both sites all the time, and note each acknowledgement.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use common::client::Dialer;
use common::process::clock::{Clock as _, SystemClock};
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, RwLockReadGuard};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::LIMIT;
use super::check::{Moment, Record, Site, Write, lowest_offset};
use super::logs::Partition;
use crate::client::{Client, error_name};
use crate::eventually::eventually;
use crate::random::Random;
use crate::transactional::{Producer, Version, batch_of};

pub const RECORDS_PER_BATCH: u64 = 3;
pub const PAUSE: Duration = Duration::from_millis(10);
/// A kill can leave a transaction open. The copy then waits for this time-out.
pub const TRANSACTION_TIMEOUT_MS: i32 = 1_500;
/// Of a fence at Kagami, and at Apache Kafka.
const FENCE_ERRORS: [ErrorCode; 2] = [ErrorCode::NotEnoughReplicas, ErrorCode::MessageTooLarge];

struct Shared {
    began: Instant,
    is_over: AtomicBool,
    next_number: AtomicU64,
    acknowledged: Mutex<Vec<Write>>,
    /// The first record of each write in a transaction.
    transactional: Mutex<Vec<Record>>,
    /// The first record of each transaction whose commit was acknowledged.
    committed: Mutex<Vec<Record>>,
    /// The newest write of the client that follows the bootstrap listeners: its site, and when it began.
    followed: Mutex<Option<(Site, Moment)>>,
    /// For each site and partition: when the newest write began that got the error of a fence.
    fenced: Mutex<HashMap<(Site, usize), Moment>>,
    /// A client holds the lock of its site for reading while it writes there.
    gates: [Arc<RwLock<()>>; 2],
}

pub struct Load {
    shared: Arc<Shared>,
    bootstraps: [String; 2],
    /// The partitions that have writers.
    busy: Vec<usize>,
    tasks: JoinSet<()>,
}

/// While this value lives, no client writes at its site.
pub type Hold = OwnedRwLockWriteGuard<()>;

impl Load {
    /// Without a client yet.
    pub fn new(bootstraps: [String; 2]) -> Load {
        let shared = Arc::new(Shared {
            began: Instant::now(),
            is_over: AtomicBool::new(false),
            next_number: AtomicU64::new(0),
            acknowledged: Mutex::default(),
            transactional: Mutex::default(),
            committed: Mutex::default(),
            followed: Mutex::default(),
            fenced: Mutex::default(),
            gates: Default::default(),
        });
        Load { shared, bootstraps, busy: Vec::new(), tasks: JoinSet::new() }
    }

    pub fn add_writers(&mut self, partition: Partition, pause: Duration) {
        self.busy.push(partition.place);
        for (site, bootstrap) in self.bootstraps.iter().enumerate() {
            self.tasks.spawn(self.shared.clone().write(Client::new(bootstrap), site, partition, pause));
        }
    }

    pub fn add_transactions(&mut self, partition: Partition, pause: Duration, seed: u64) {
        for (site, bootstrap) in self.bootstraps.iter().enumerate() {
            // Only transactions that overlap leave an open transaction in a copy.
            for version in [Version::One, Version::Two] {
                let (client, random) = (Client::new(bootstrap), Random::new(seed ^ version as u64));
                self.tasks
                    .spawn(self.shared.clone().transact(client, site, partition, version, pause, random));
            }
        }
    }

    /// One application that lists the bootstrap listeners of both sites.
    pub fn add_follower(&mut self, partition: Partition, listeners: &str, paris_host: &str) {
        // A broker never sends Kagami's own software away.
        let dialer = Dialer { software: "dance", ..Dialer::new("follower") };
        let client = Client::with_dialer(listeners, dialer);
        self.tasks.spawn(self.shared.clone().follow(client, partition, format!("{paris_host}:")));
    }

    /// Writes one batch with timestamps of that age. Returns the offset behind the batch.
    pub async fn write_old(&self, site: Site, partition: Partition, age_ms: i64) -> Result<i64> {
        self.write_batch(site, partition, age_ms, None).await
    }

    /// The same with a key in each record.
    pub async fn write_batch(
        &self,
        site: Site,
        partition: Partition,
        age_ms: i64,
        key: Option<&[u8]>,
    ) -> Result<i64> {
        eventually(&format!("{partition} takes a batch"), LIMIT, || async {
            let (attempt, time_ms) = (self.shared.attempt(), SystemClock::new().now_ms() - age_ms);
            let values = attempt.values.iter().map(String::as_bytes);
            let batch = values.fold(BatchBuilder::new(), |batch, it| batch.record(time_ms, key, Some(it)));
            let mut client = Client::new(&self.bootstraps[site]);
            let produced = client.produce(partition.topic, partition.index, batch.build()).await?;
            ensure!(produced.error_code == 0, "{}", error_name(produced.error_code));
            self.shared.note(&attempt, site, partition.place, produced.base_offset);
            Ok(Some(produced.base_offset + RECORDS_PER_BATCH as i64))
        })
        .await
    }

    /// Returns when the last write and the last transaction at the site have ended.
    pub async fn hold(&self, site: Site) -> Hold {
        self.shared.gates[site].clone().write_owned().await
    }

    pub fn now(&self) -> Moment {
        self.shared.began.elapsed()
    }

    /// Waits until each busy partition of a site has taken a new write.
    pub async fn await_writes(&self, site: Site) -> Result<()> {
        let (since, known) = (self.now(), self.shared.acknowledged().len());
        eventually(&format!("each partition of site {site} takes a write"), LIMIT, || async {
            let writes = self.shared.acknowledged();
            let new =
                || writes[known..].iter().filter(|write| write.site == site && write.during.start >= since);
            let all = self.busy.iter().all(|place| new().any(|write| write.record.partition == *place));
            Ok(all.then_some(()))
        })
        .await
    }

    /// Waits until each busy partition of a site has refused a new write as a fence does.
    pub async fn await_fence(&self, site: Site) -> Result<()> {
        let since = self.now();
        eventually(&format!("each partition of site {site} is fenced"), LIMIT, || async {
            let fenced = lock(&self.shared.fenced);
            let is_fenced = |place: &usize| fenced.get(&(site, *place)).is_some_and(|began| *began >= since);
            Ok(self.busy.iter().all(is_fenced).then_some(()))
        })
        .await
    }

    /// Waits until the site has taken a new write of the client that follows the bootstrap listeners.
    pub async fn await_follower(&self, site: Site) -> Result<()> {
        let since = self.now();
        eventually(&format!("a running client moves to site {site}"), LIMIT, || async {
            Ok(lock(&self.shared.followed).filter(|(at, began)| *at == site && *began >= since).map(drop))
        })
        .await
    }

    /// For each partition: see `lowest_offset`.
    pub fn lowest_offsets(&self, site: Site, partitions: usize, since: Moment) -> Vec<i64> {
        let writes = self.shared.acknowledged();
        (0..partitions).map(|partition| lowest_offset(&writes, site, partition, since)).collect()
    }

    /// A write that the site has acknowledged at or above the offset of its partition, of those that began from `since` on.
    pub fn write_beyond(&self, site: Site, since: Moment, offsets: &[i64]) -> Option<Write> {
        let writes = self.shared.acknowledged();
        let mut recent = writes.iter().filter(|write| write.site == site && write.during.start >= since);
        recent.find(|write| write.record.offset >= offsets[write.record.partition]).cloned()
    }

    pub fn committed(&self) -> Vec<Record> {
        lock(&self.shared.committed).clone()
    }

    pub fn acknowledged(&self) -> Vec<Write> {
        self.shared.acknowledged().clone()
    }

    /// The numbers of the records in transactions whose commit was not acknowledged.
    pub fn uncommitted(&self) -> HashSet<u64> {
        let committed: HashSet<Record> = lock(&self.shared.committed).iter().copied().collect();
        let firsts = lock(&self.shared.transactional);
        let others = firsts.iter().filter(|first| !committed.contains(first));
        others.flat_map(|first| first.number..first.number + RECORDS_PER_BATCH).collect()
    }

    pub async fn finish(&mut self, hold: Option<Hold>) -> Result<()> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        drop(hold);
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A batch on its way.
struct Attempt {
    first: u64,
    values: Vec<String>,
    sent: Moment,
}

impl Shared {
    fn acknowledged(&self) -> MutexGuard<'_, Vec<Write>> {
        lock(&self.acknowledged)
    }

    fn goes_on(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }

    /// `None`: the dance is over.
    async fn pass_gate(&self, site: Site) -> Option<RwLockReadGuard<'_, ()>> {
        let passed = self.gates[site].read().await;
        self.goes_on().then_some(passed)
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

    /// Never sends a batch twice, so the time of each write is known closely. Returns when an acknowledged write began.
    async fn write_once(&self, client: &mut Client, site: Site, partition: Partition) -> Option<Moment> {
        let _gate = self.pass_gate(site).await?;
        let attempt = self.attempt();
        let batch = batch_of(BatchBuilder::new(), &attempt.values);
        match client.produce(partition.topic, partition.index, batch).await {
            Ok(produced) if produced.error_code == 0 => {
                self.note(&attempt, site, partition.place, produced.base_offset);
                return Some(attempt.sent);
            }
            Ok(produced) if produced.error_code == ErrorCode::ReadOnlyTopic.code() => {}
            Ok(produced) if FENCE_ERRORS.iter().any(|error| error.code() == produced.error_code) => {
                lock(&self.fenced).insert((site, partition.place), attempt.sent);
                client.forget_leaders();
            }
            _ => client.forget_leaders(),
        }
        None
    }

    async fn write(self: Arc<Self>, mut client: Client, site: Site, partition: Partition, pause: Duration) {
        while self.goes_on() {
            self.write_once(&mut client, site, partition).await;
            sleep(pause).await;
        }
    }

    /// `paris` begins the address of each broker there.
    async fn follow(self: Arc<Self>, mut client: Client, partition: Partition, paris: String) {
        while self.goes_on() {
            if let Ok(leader) = client.leader(partition.topic, partition.index).await {
                let site = Site::from(!leader.starts_with(&paris));
                if let Some(began) = self.write_once(&mut client, site, partition).await {
                    *lock(&self.followed) = Some((site, began));
                }
            }
            sleep(3 * PAUSE).await;
        }
    }

    /// After each error a new producer takes the place of the old producer, as in a real application.
    async fn transact(
        self: Arc<Self>,
        client: Client,
        site: Site,
        partition: Partition,
        version: Version,
        pause: Duration,
        mut random: Random,
    ) {
        let name = format!("dancer-{version:?}");
        // The start of a producer would make a site that is held create its coordinators.
        while self.pass_gate(site).await.is_some() {
            let life = async {
                let mut producer =
                    Producer::start(client.another(), &name, version, TRANSACTION_TIMEOUT_MS).await?;
                while let Some(gate) = self.pass_gate(site).await {
                    let attempt = self.attempt();
                    let offset = producer.append(partition.topic, partition.index, &attempt.values).await?;
                    let first = Record { partition: partition.place, offset, number: attempt.first };
                    lock(&self.transactional).push(first);
                    self.note(&attempt, site, partition.place, offset);
                    sleep(pause * random.below(8) as u32).await;
                    let commits = random.chance(800);
                    producer.end(commits).await?;
                    lock(&self.committed).extend(commits.then_some(first));
                    drop(gate);
                    sleep(pause * random.below(8) as u32).await;
                }
                anyhow::Ok(())
            };
            if life.await.is_err() {
                sleep(20 * PAUSE).await;
            }
        }
    }
}
