//! One broker of a site is away, and the others go on.

use super::*;

#[tokio::test]
async fn new_topics_and_partitions_take_writes_while_a_standby_broker_is_stopped() -> Result<()> {
    let mut stage = Stage::start(small(), ClusterSpec::new(1, 3)).await?;
    synchronise(&mut stage, &[(ORDERS, 1)], &format!("{PATIENT} --config mirror.topics.include='.*'"))
        .await?;
    let Stage { paris, berlin, .. } = &mut stage;
    berlin.stop(3)?;
    berlin.client.await_brokers(2, LIMIT).await?;
    paris.client.create_topic(PAYMENTS, 1, 1, &[]).await?;
    paris.add_second_partition(ORDERS).await?;
    let new = [(PAYMENTS, 0), (ORDERS, 1)];
    for (topic, partition) in new {
        let offset = paris.write(topic, partition, batch(&["first"])).await?;
        ensure!(berlin.end(topic, partition).await? > offset, "the copy lacks a record of {topic}");
    }
    berlin.restart(3)?;
    for (topic, partition) in new {
        berlin.await_isr_of(topic, partition, &[1, 2, 3]).await?;
        berlin.equal_replicas(topic, partition).await?;
    }
    Ok(())
}
