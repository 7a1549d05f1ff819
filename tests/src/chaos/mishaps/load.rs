//! What the applications do at production, and what production has acknowledged to them.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use common::process::clock::{Clock, SystemClock};
use futures::future::join_all;
use protocol::record_batch::BatchBuilder;
use tokio::time::{Instant, timeout};

use crate::client::{Client, error_name};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;

pub const ORDERS: &str = "shop-orders";
pub const MAILS: &str = "shop-mails";
/// Compacted. Only the mishaps that need it create it.
pub const PRICES: &str = "shop-prices";
pub const BILLING: GroupOffset<'static> = GroupOffset { group: "shop-billing", topic: ORDERS };
/// ListOffsets' timestamp of the log start.
pub const EARLIEST: i64 = -2;
const BATCH_RECORDS: i64 = 5;
/// A mishap may block the writes, for example those at a strict source.
const PATIENCE: Duration = Duration::from_millis(1500);

pub type Partition = (&'static str, i32);

#[derive(Clone)]
pub struct Load {
    client: Rc<Client>,
    /// Those that get writes.
    pub partitions: Vec<Partition>,
    /// The acknowledged values by their offsets.
    pub records: BTreeMap<Partition, BTreeMap<i64, String>>,
    /// The last acknowledged offset of `BILLING`, and the later ones whose result is not known.
    pub group_offsets: Vec<i64>,
    pub last_write: Instant,
    rounds: usize,
    batch_records: i64,
}

impl Load {
    pub fn new(client: Client) -> Load {
        Load {
            client: Rc::new(client),
            partitions: Vec::new(),
            records: BTreeMap::new(),
            group_offsets: Vec::new(),
            last_write: Instant::now(),
            rounds: 0,
            batch_records: BATCH_RECORDS,
        }
    }

    /// Writes a batch to each partition, and commits an offset. Production must acknowledge all of it.
    pub async fn work(&mut self) -> Result<()> {
        let deadline = Instant::now() + Duration::from_secs(45);
        loop {
            let outcome = self.try_work().await;
            if outcome.is_ok() || Instant::now() > deadline {
                return outcome;
            }
        }
    }

    /// As `work`, with larger batches.
    pub async fn burst(&mut self, batch_records: i64) -> Result<()> {
        self.batch_records = batch_records;
        let outcome = self.work().await;
        self.batch_records = BATCH_RECORDS;
        outcome
    }

    /// Also after an error, all that was acknowledged is noted.
    pub async fn try_work(&mut self) -> Result<()> {
        self.rounds += 1;
        let writes = join_all(self.partitions.iter().map(|partition| self.write(*partition))).await;
        self.last_write = Instant::now();
        for (partition, written) in self.partitions.iter().zip(&writes) {
            self.records.entry(*partition).or_default().extend(written.iter().flatten().cloned());
        }
        writes.into_iter().try_for_each(|written| written.map(drop))?;
        // The group stays one record behind, so that it has something to read after a failover.
        let offset = self.records[&(ORDERS, 0)].keys().next_back().copied().unwrap_or(0);
        self.group_offsets.push(offset);
        timeout(2 * PATIENCE, BILLING.commit(self.client.another(), offset, -1)).await??;
        (self.group_offsets, self.last_write) = (vec![offset], Instant::now());
        Ok(())
    }

    async fn write(&self, (topic, index): Partition) -> Result<Vec<(i64, String)>> {
        let values =
            Vec::from_iter((0..self.batch_records).map(|n| format!("{topic}/{index}/{}/{n}", self.rounds)));
        let (mut batch, now_ms) = (BatchBuilder::new(), SystemClock::new().now_ms());
        for value in values.iter().map(String::as_bytes) {
            batch.push(now_ms, (topic == PRICES).then_some(value), Some(value), &[]);
        }
        let batch = batch.build();
        let base_offset = eventually(&format!("a write to {topic}-{index}"), PATIENCE, || async {
            let (mut client, timeout_ms) = (self.client.another(), PATIENCE.as_millis().try_into()?);
            let produced = client.produce_with(topic, index, batch.clone(), -1, timeout_ms).await?;
            ensure!(produced.error_code == 0, "{}", error_name(produced.error_code));
            Ok(Some(produced.base_offset))
        })
        .await?;
        Ok((base_offset..).zip(values).collect())
    }
}
