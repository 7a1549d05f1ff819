//! One producer for each partition at each broker. Each stays with its broker, as a client with old metadata does. So
//! the time of the first write holds no time-out of a client, and each broker that could refuse a write is asked.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common::client::Dialer;
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{LIMIT, PARTITIONS, TOPIC};
use crate::client::{Client, error_name};

/// Also the resolution of the measured time.
const PAUSE: Duration = Duration::from_millis(100);

/// Partition, offset and value.
pub type Record = (i32, i64, String);

#[derive(Default)]
struct Progress {
    is_done: AtomicBool,
    first_write: [OnceLock<Instant>; PARTITIONS as usize],
    has_write_after_done: [AtomicBool; PARTITIONS as usize],
}

pub struct Producers {
    progress: Arc<Progress>,
    tasks: JoinSet<Result<Vec<Record>>>,
}

pub fn batch(value: &str) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.push(1_700_000_000_000, None, Some(value.as_bytes()), &[]);
    builder.build()
}

impl Producers {
    pub fn start(addresses: &[String]) -> Producers {
        let (progress, mut tasks) = (Arc::new(Progress::default()), JoinSet::new());
        for address in addresses {
            for partition in 0..PARTITIONS {
                tasks.spawn(produce(progress.clone(), address.clone(), partition));
            }
        }
        Producers { progress, tasks }
    }

    /// Call it when the failover is done. Returns when the last partition took its first write, and all that was
    /// acknowledged.
    pub async fn finish(mut self) -> Result<(Instant, BTreeSet<Record>)> {
        self.progress.is_done.store(true, Ordering::SeqCst);
        let mut acknowledged = BTreeSet::new();
        loop {
            match timeout(LIMIT, self.tasks.join_next()).await {
                Ok(Some(ended)) => acknowledged.extend(ended??),
                Ok(None) => break,
                Err(_) => {
                    let written = &self.progress.has_write_after_done;
                    let stuck = (0..written.len()).filter(|index| !written[*index].load(Ordering::SeqCst));
                    let stuck = Vec::from_iter(stuck);
                    ensure!(
                        stuck.is_empty(),
                        "partitions {stuck:?} take no write {LIMIT:?} after the failover"
                    );
                    bail!("a broker answers no producer {LIMIT:?} after the failover");
                }
            }
        }
        let last = self.progress.first_write.iter().filter_map(OnceLock::get).max();
        Ok((*last.context("no partition took a write")?, acknowledged))
    }
}

/// Ends when, after the failover, some broker has taken a write for the partition and this broker has answered.
async fn produce(progress: Arc<Progress>, address: String, partition: i32) -> Result<Vec<Record>> {
    // Brokers treat Kagami's own programs differently.
    let dialer = Dialer { software: "apache-kafka-java", ..Dialer::new("billing") };
    let mut client = Client::with_dialer(&address, dialer);
    client.assume_leader(TOPIC, partition, &address);
    let has_write = &progress.has_write_after_done[partition as usize];
    let (mut acknowledged, mut number) = (Vec::new(), 0_u64);
    loop {
        number += 1;
        let value = format!("{address}/{number}");
        // A write that was sent earlier may rightly be refused.
        let is_after_done = progress.is_done.load(Ordering::SeqCst);
        if let Ok(produced) = client.produce(TOPIC, partition, batch(&value)).await {
            let code = produced.error_code;
            if code == 0 {
                progress.first_write[partition as usize].get_or_init(Instant::now);
                has_write.fetch_or(is_after_done, Ordering::SeqCst);
                acknowledged.push((partition, produced.base_offset, value));
            } else if is_after_done && !ErrorCode::from_code(code).is_some_and(ErrorCode::retriable) {
                bail!("after the failover, {address} refuses {TOPIC}-{partition} with {}", error_name(code));
            }
            if is_after_done && has_write.load(Ordering::SeqCst) {
                return Ok(acknowledged);
            }
        }
        sleep(PAUSE).await;
    }
}
