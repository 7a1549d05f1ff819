//! A producer commits an offset in a transaction, and a second producer fences the first.

use anyhow::Result;
use protocol::ErrorCode::{ConcurrentTransactions, ProducerFenced, UnstableOffsetCommit};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::*;
use protocol::{ApiKey, Request};

use super::{OK, Script, typed};
use crate::client::{text, topic_name};
use crate::interop::compare::cases::groups::fetch;

/// The version of EndTxn and TxnOffsetCommit tells the broker the transaction version.
const TRANSACTION_VERSION_1: i16 = 4;
const TRANSACTION_VERSION_2: i16 = 5;

struct Producer {
    /// The transactional id, and also the id of the producer's group.
    name: String,
    id: ProducerId,
    epoch: i16,
}

impl Producer {
    fn end(&self) -> Request {
        EndTxnRequest::default()
            .with_transactional_id(TransactionalId(text(&self.name)))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(true)
            .into()
    }

    /// Opens a transaction. The coordinator may still be busy with the former transaction.
    async fn send_offset(&self, script: &mut Script<'_>, offset: i64) -> Result<()> {
        if script.round == TRANSACTION_VERSION_1 {
            let add = AddOffsetsToTxnRequest::default()
                .with_transactional_id(TransactionalId(text(&self.name)))
                .with_producer_id(self.id)
                .with_producer_epoch(self.epoch)
                .with_group_id(GroupId(text(&self.name)));
            script.until("a transaction begins", add.into(), OK).await?;
        }
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default().with_name(topic_name("t"));
        let request = TxnOffsetCommitRequest {
            transactional_id: text(&self.name),
            group_id: GroupId(text(&self.name)),
            producer_id: self.id.0,
            producer_epoch: self.epoch,
            topics: vec![topic.with_partitions(vec![partition])],
            ..TxnOffsetCommitRequest::default()
        };
        script.until("an offset in a transaction", request.into(), OK).await.map(drop)
    }
}

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    for round in [TRANSACTION_VERSION_1, TRANSACTION_VERSION_2] {
        script.round = round;
        life_of_a_producer(script).await?;
    }
    Ok(())
}

async fn life_of_a_producer(script: &mut Script<'_>) -> Result<()> {
    let name = format!("producer-{}", script.round);
    let id = TransactionalId(text(&name));
    let init: Request = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(60_000)
        .into();
    let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![id]);
    let any_offset = fetch(script.server, script.version(ApiKey::OffsetFetch), &name);
    let stable_offset: Request = any_offset.clone().with_require_stable(true).into();

    let given = typed::<InitProducerIdRequest>(script.until("a new producer", init.clone(), OK).await?)?;
    let mut producer = Producer { name, id: given.producer_id, epoch: given.producer_epoch };
    producer.send_offset(script, 1).await?;
    script.ask("an open transaction", describe.into(), OK).await?;
    script.ask("case 51: a stable offset", stable_offset.clone(), UnstableOffsetCommit).await?;
    script.ask("case 51: any offset", any_offset.into(), OK).await?;
    script.ask("a commit", producer.end(), OK).await?;
    let ended = typed::<EndTxnRequest>(script.until("case 45: the commit again", producer.end(), OK).await?)?;
    script.until("after the commit", stable_offset.clone(), OK).await?;
    if script.round == TRANSACTION_VERSION_2 {
        producer.epoch = ended.producer_epoch;
    }

    producer.send_offset(script, 2).await?;
    script.ask("case 44: a second producer", init.clone(), ConcurrentTransactions).await?;
    script.until("case 44: after the abort", init, OK).await?;
    script.ask("case 44: the first producer", producer.end(), ProducerFenced).await?;
    script.until("after the abort", stable_offset, OK).await.map(drop)
}
