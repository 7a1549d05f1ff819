//! The coordinator of a transaction is killed in each phase. The next coordinator ends the transaction as decided.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::transactional::{Producer, Target, Version, read_to_end};

use crate::support::Side;

const TOPIC: &str = "paid";

#[tokio::test]
async fn case_52_a_commit_outlives_its_coordinator_in_every_phase() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 3)).await?;
    side.client.create_topic(TOPIC, 3, 3, &[]).await?;
    let mut producer = Producer::start(&side.bootstrap(), "pay", Version::Two, 120_000).await?;
    let mut expected = Vec::new();
    // Without a point, the coordinator dies while the transaction is open.
    for (offset, point) in (1..).zip([Some("transaction.prepared"), Some("transaction.marked"), None]) {
        let values = [format!("{point:?}")];
        for partition in 0..3 {
            producer.send(TOPIC, partition, &values).await?;
        }
        producer.send_offset(TOPIC, 0, offset).await?;
        expected.extend(values);
        let open = producer.await_state("Ongoing").await?;
        ensure!(open.topics.iter().map(|topic| topic.partitions.len()).eq([1, 3]), "{open:?}");

        let address = producer.address(Target::TransactionCoordinator).await?;
        let coordinator =
            side.cluster.brokers().into_iter().find(|id| side.cluster.broker_address(*id) == address);
        let coordinator = coordinator.context("the coordinator is no broker")?;
        let faults = side.cluster.faults(coordinator).clone();
        if let Some(point) = point {
            faults.hold(point)?;
            producer.end(true).await?;
            faults.reached(point).await?;
        }
        side.kill(coordinator)?;
        match point {
            Some(point) => faults.release(point)?,
            None => producer.end(true).await?,
        }

        producer.await_state("CompleteCommit").await?;
        ensure!(producer.stable_offset(TOPIC, 0).await? == Some(offset), "{point:?}: the offset is lost");
        for partition in 0..3 {
            let read = read_to_end(&mut side.client, TOPIC, partition).await?;
            ensure!(read.iter().map(|(_, value)| value).eq(&expected), "{point:?}: {read:?}");
        }
        side.restart(coordinator)?;
        for topic in [TOPIC, common::names::OFFSETS_TOPIC, common::names::TRANSACTION_TOPIC] {
            side.client.await_isr(topic, 3, crate::support::LIMIT).await?;
        }
    }
    Ok(())
}
