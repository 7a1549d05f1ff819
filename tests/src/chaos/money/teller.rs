//! A teller reads orders, writes their bookings, and commits its position in the same transaction.
//!
//! The teller remembers nothing: before each transaction it asks the group coordinator for its position. So an offset
//! that is too old makes a booking twice, and an offset that is too new loses a booking.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use anyhow::Result;
use protocol::ErrorCode;
use tokio::time::sleep;

use super::books::{Booking, VOID};
use super::{LEDGER, ORDERS, PARTITIONS, Shared, TELLERS};
use crate::raw::Sequence;
use crate::transactional::{Producer, Refused, Version, read_committed};

const TIMEOUT_MS: i32 = 20_000;
/// What a producer hears after a time-out, or after a late copy of its own InitProducerId.
const FENCED: [ErrorCode; 4] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];

pub struct Teller {
    pub shared: Arc<Shared>,
    /// The teller books those orders whose offset leaves this rest.
    pub number: usize,
    pub version: Version,
    pub random: Sequence,
}

impl Teller {
    /// Ends when the bank is closed and no order waits for this teller.
    pub async fn run(mut self) -> Result<()> {
        let mut producer = self.producer().await?;
        let mut finished_partitions = 0;
        for partition in (0..PARTITIONS).cycle() {
            if finished_partitions == PARTITIONS {
                break;
            }
            let is_closed = self.shared.is_closed.load(SeqCst);
            let had_work = self.transact(&mut producer, partition).await;
            let is_finished = is_closed && matches!(had_work, Ok(false));
            finished_partitions = if is_finished { finished_partitions + 1 } else { 0 };
            match had_work {
                Err(error) if error.downcast_ref().is_some_and(|Refused(_, code)| FENCED.contains(code)) => {
                    self.shared.fenced.fetch_add(1, SeqCst);
                    producer = self.producer().await?;
                }
                other => other.map(drop)?,
            }
        }
        Ok(())
    }

    async fn producer(&self) -> Result<Producer> {
        Producer::start(&self.shared.bootstrap, &format!("teller-{}", self.number), self.version, TIMEOUT_MS)
            .await
    }

    /// `false`: the partition has no new order.
    async fn transact(&mut self, producer: &mut Producer, partition: i32) -> Result<bool> {
        let position = producer.stable_offset(ORDERS, partition).await?.unwrap_or(0);
        let read = read_committed(&mut producer.client, ORDERS, partition, position).await?;
        let mut bookings = Vec::new();
        for (offset, order) in &read.values {
            if *offset as usize % TELLERS == self.number {
                bookings.extend(Booking::of_order(partition, *offset, order)?);
            }
        }
        if bookings.is_empty() {
            sleep(self.shared.pause).await;
            return Ok(false);
        }
        let commits = !self.random.number().is_multiple_of(8);
        for target in 0..PARTITIONS {
            let values: Vec<String> = bookings
                .iter()
                .filter(|booking| booking.account as i32 % PARTITIONS == target)
                .map(|booking| if commits { booking.text() } else { VOID.to_owned() })
                .collect();
            if !values.is_empty() {
                producer.send(LEDGER, target, &values).await?;
            }
        }
        producer.send_offset(ORDERS, partition, read.next_offset).await?;
        if !commits && self.random.number().is_multiple_of(3) {
            // As after a crash of the application: the next producer has to abort the transaction.
            *producer = self.producer().await?;
        } else {
            producer.end(commits).await?;
        }
        let count = if commits { &self.shared.committed[self.number] } else { &self.shared.aborted };
        count.fetch_add(1, SeqCst);
        if commits {
            self.shared.acknowledged.send_modify(|all| all.push(bookings));
        }
        Ok(true)
    }
}
