//! Transactions of version 2 (KIP-890) with one record. All producers write to the same partition.

use anyhow::Result;
use common::process::clock::{Clock, SystemClock};
use futures::future::try_join_all;
use protocol::messages::{EndTxnRequest, InitProducerIdRequest, TransactionalId};
use protocol::record_batch::BatchBuilder;
use serde_json::Value;

use crate::Run;
use crate::meter::Meter;
use crate::wire::{self, TRANSACTION, call, coordinators, produce, unique};

pub async fn commits(run: &Run, producers: i32) -> Result<Value> {
    let topic = &wire::topic(run, 1).await?;
    let connections = coordinators(run, TRANSACTION, producers).await?;
    let starting = connections.into_iter().enumerate().map(|(number, mut connection)| async move {
        let id = TransactionalId(unique(&format!("producer-{number}-of-{producers}")));
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(60_000);
        let given = call(&mut connection, &init, 5).await?;
        let end = EndTxnRequest::default()
            .with_transactional_id(id)
            .with_producer_id(given.producer_id)
            .with_producer_epoch(given.producer_epoch)
            .with_committed(true);
        anyhow::Ok((connection, end))
    });
    let producers = try_join_all(starting).await?;
    let (meter, now_ms) = (&Meter::start(run), SystemClock::new().now_ms());
    let workers = producers.into_iter().map(|(mut connection, mut end)| async move {
        while let Some(started) = meter.turn() {
            // Each transaction has a new epoch, so each sequence is 0.
            let batch =
                BatchBuilder::new().producer(end.producer_id.0, end.producer_epoch, 0).transactional();
            let request = produce(topic, batch.record(now_ms, None, Some(&[0; 100])).build());
            call(&mut connection, &request.with_transactional_id(Some(end.transactional_id.clone())), 12)
                .await?;
            let ended = call(&mut connection, &end, 5).await?;
            (end.producer_id, end.producer_epoch) = (ended.producer_id, ended.producer_epoch);
            meter.done(started);
        }
        Ok(())
    });
    meter.measure(run, 1, workers).await
}
