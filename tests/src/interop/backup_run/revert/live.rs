//! Reverts at three brokers, while writers and the cleaner go on, and while the command and a broker are killed.
//!
//! The writers log each acknowledged record. A new consumer's table must equal that log without the window, apart from
//! the keys that the window has created. `KAGAMI_SEED` draws other histories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::{COMPACT, Table, advice_in, line, machine_for, revert, table};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::interop::backup_run::cases::DATA;
use crate::interop::backup_run::{LIMIT, Machine, stop};
use crate::interop::note;
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::random::Random;
use crate::transactional::{Producer, Version};

const TOPIC: &str = "accounts";
const PARTITIONS: usize = 3;
const KEYS: usize = 3_000;
/// The transactional writer has these to itself.
const BOOKED: [&str; 6] = ["t0", "t1", "t2", "t3", "t4", "t5"];

/// By partition and offset.
type Log = BTreeMap<(usize, i64), (String, Option<String>)>;

struct History {
    kafka: Side,
    log: Mutex<Log>,
    is_writing: AtomicBool,
    seed: u64,
}

pub async fn run() -> Result<()> {
    let seed = std::env::var("KAGAMI_SEED").map_or(Ok(1), |seed| seed.parse())?;
    for version in ["3.9.1", "4.4.0"] {
        Box::pin(with_kafka(version, seed)).await.with_context(|| format!("Kafka {version}, seed {seed}"))?;
    }
    Ok(())
}

async fn with_kafka(version: &str, seed: u64) -> Result<()> {
    let spec = ClusterSpec::new(0, 3)
        .with("broker.session.timeout.ms", "9000")
        .with("transaction.state.log.replication.factor", "3")
        .with("log.cleaner.backoff.ms", "200");
    let servers = RealKafka::start_as(version, &spec).await?;
    let kafka = Side::new(&servers.bootstrap());
    // Small batches give the kills many places.
    let configs = [
        COMPACT,
        ("segment.ms", "500"),
        ("min.cleanable.dirty.ratio", "0"),
        ("min.compaction.lag.ms", "20000"),
        ("max.message.bytes", "16000"),
    ];
    kafka.client().create_topic(TOPIC, PARTITIONS as i32, 3, &configs).await?;
    let machine = machine_for(&kafka, TOPIC)?;
    let history = History { kafka, log: Mutex::default(), is_writing: AtomicBool::new(true), seed };
    history.write_all(0..KEYS, |_| Some("first".to_owned())).await?;
    let backup = machine.start(DATA, "").await?;

    let acting = async {
        let outcome = Box::pin(history.break_and_revert(&servers, &machine)).await;
        history.is_writing.store(false, Relaxed);
        outcome
    };
    let ((window, flags), (), ()) = tokio::try_join!(
        acting,
        Box::pin(history.write_plainly()),
        Box::pin(history.write_in_transactions())
    )?;
    history.await_markers().await?;
    history.ensure_table(&window).await?;
    let told = revert(&machine, &format!("{flags} --yes")).await?;
    ensure!(told["revert"]["records"] == 0, "a second run has appended records: {told}");

    let (since, good) = (history.ends().await?, table(&history.kafka, TOPIC).await?);
    history.write_all(0..KEYS, |key| (key % 2 == 0).then(|| "worse".to_owned())).await?;
    let (flags, bad) = (flags_of(&since, &history.ends().await?), table(&history.kafka, TOPIC).await?);
    let result = machine.sites.kagami(&line(&format!("{flags} --delete-created --yes"))).await?;
    ensure!(table(&history.kafka, TOPIC).await? == good, "the second accident has stayed");
    machine.sites.kagami(&format!("{} --yes", advice_in(&result)?)).await?;
    ensure!(table(&history.kafka, TOPIC).await? == bad, "the revert of the revert has given another table");
    stop(backup, "TERM").await.map(drop)
}

type Ends = [i64; PARTITIONS];

fn flags_of(since: &Ends, until: &Ends) -> String {
    let text = |ends: &Ends| Vec::from_iter((0..).zip(ends).map(|(at, end)| format!("{at}:{end}"))).join(",");
    format!("--topic {TOPIC} --since {} --until {}", text(since), text(until))
}

impl History {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().expect("a writer has panicked")
    }

    async fn ends(&self) -> Result<Ends> {
        let mut ends = [0; PARTITIONS];
        for (partition, end) in (0..).zip(&mut ends) {
            *end = self.kafka.end(TOPIC, partition).await?;
        }
        Ok(ends)
    }

    /// Kafka answers a commit before it writes the marker, and until then a consumer stops at that transaction.
    async fn await_markers(&self) -> Result<()> {
        for (partition, end) in (0..).zip(self.ends().await?) {
            eventually("the marker of the last transaction", LIMIT, || async {
                Ok((self.kafka.client().end_offset(TOPIC, partition, true).await? >= end).then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// A repeated batch has the same values, so it changes no table.
    async fn write(&self, partition: usize, pairs: &[(String, Option<String>)]) -> Result<()> {
        let batch = Vec::from_iter(pairs.iter().map(|(key, value)| (key.as_str(), value.as_deref())));
        let writing = || async { self.kafka.write_keys(TOPIC, partition as i32, &batch).await.map(Some) };
        let first = eventually("a write", LIMIT, writing).await?;
        self.log().extend((first..).map(|offset| (partition, offset)).zip(pairs.iter().cloned()));
        Ok(())
    }

    async fn write_all(
        &self,
        keys: std::ops::Range<usize>,
        value: impl Fn(usize) -> Option<String>,
    ) -> Result<()> {
        for partition in 0..PARTITIONS {
            let own = keys.clone().filter(|key| key % PARTITIONS == partition);
            for pairs in Vec::from_iter(own.map(|key| (key.to_string(), value(key)))).chunks(300) {
                self.write(partition, pairs).await?;
            }
        }
        Ok(())
    }

    async fn write_plainly(&self) -> Result<()> {
        let mut random = Random::new(self.seed);
        while self.is_writing.load(Relaxed) {
            let key = random.below(KEYS);
            let value = random.chance(900).then(|| format!("good-{}", random.number()));
            self.write(key % PARTITIONS, &[(key.to_string(), value)]).await?;
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    async fn write_in_transactions(&self) -> Result<()> {
        let mut producer = Producer::start(self.kafka.client(), "booking", Version::One, 300_000).await?;
        let mut random = Random::new(self.seed + 1);
        while self.is_writing.load(Relaxed) {
            let (index, value) = (random.below(BOOKED.len()), format!("booked-{}", random.number()));
            let (partition, commits) = (index % PARTITIONS, random.chance(600));
            producer.key = Some(BOOKED[index]);
            let offset = producer.append(TOPIC, partition as i32, std::slice::from_ref(&value)).await?;
            sleep(Duration::from_millis(100)).await;
            producer.end(commits).await?;
            let record = ((partition, offset), (BOOKED[index].to_owned(), Some(value)));
            self.log().extend(commits.then_some(record));
        }
        Ok(())
    }

    async fn break_and_revert(&self, servers: &RealKafka, machine: &Machine) -> Result<([Ends; 2], String)> {
        let mut random = Random::new(self.seed + 2);
        eventually("good writes", LIMIT, || async { Ok((self.log().len() > KEYS + 100).then_some(())) })
            .await?;
        let since = self.ends().await?;
        self.write_all(KEYS / 10..KEYS + 50, |key| (key % 4 > 0).then(|| "bad".to_owned())).await?;
        let until = self.ends().await?;
        eventually("the cleaner has removed good values", LIMIT, || async {
            let records = self.kafka.records(TOPIC, 0, 0).await?;
            Ok((records.iter().filter(|it| it.value.as_deref() == Some("first")).count() < KEYS / 10)
                .then_some(()))
        })
        .await?;

        let (flags, faults) = (flags_of(&since, &until), machine.sites.faults());
        let command = line(&format!("{flags} --yes"));
        for round in 0..4 {
            faults.hold("revert.append")?;
            let running = machine.sites.spawn(&command)?;
            eventually("a batch", LIMIT, || async { Ok(faults.is_reached("revert.append").then_some(())) })
                .await
                .with_context(|| running.errors())?;
            // The writers get ahead of the batch.
            sleep(Duration::from_millis(1_000)).await;
            if round == 3 {
                servers.kill_broker(random.between(1, 3) as i32)?;
                faults.release("revert.append")?;
                let told = running.finish().await?;
                ensure!(told.code == 0, "{told:?}");
            } else {
                faults.release("revert.append")?;
                sleep(Duration::from_millis(random.below(150) as u64)).await;
                stop(running, "KILL").await?;
            }
        }
        servers.start_again().await?;
        note(&format!("the writers have logged {} records", self.log().len()));
        Ok(([since, until], flags))
    }

    async fn ensure_table(&self, [since, until]: &[Ends; 2]) -> Result<()> {
        let (mut wanted, mut created) = (Table::new(), BTreeSet::new());
        for ((partition, offset), (key, value)) in self.log().iter() {
            if (since[*partition]..until[*partition]).contains(offset) {
                created.extend((!wanted.contains_key(key)).then(|| key.clone()));
                continue;
            }
            created.remove(key);
            match value {
                Some(value) => wanted.insert(key.clone(), value.clone()),
                None => wanted.remove(key),
            };
        }
        let found = table(&self.kafka, TOPIC).await?;
        let keys =
            BTreeSet::from_iter(found.keys().chain(wanted.keys()).filter(|key| !created.contains(*key)));
        let states = keys.into_iter().map(|key| (key, found.get(key), wanted.get(key)));
        let wrong = Vec::from_iter(states.filter(|(_, found, wanted)| found != wanted).take(10));
        ensure!(wrong.is_empty(), "key, found and wanted: {wrong:?}");
        Ok(())
    }
}
