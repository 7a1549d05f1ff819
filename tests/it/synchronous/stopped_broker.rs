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

#[tokio::test]
async fn one_silent_broker_of_the_source_impairs_no_standby_broker() -> Result<()> {
    /// The controller waits for 6 s once some broker hears the source again, which can take two probes of 3 s.
    const MARKED_WITHIN: Duration = Duration::from_secs(20);
    let mut stage = Stage::start(ClusterSpec::new(1, 2), ClusterSpec::new(1, 3)).await?;
    synchronise(&mut stage, &[(ORDERS, 1)], PATIENT).await?;
    stage.paris.reassign(ORDERS, &[2]).await?;
    stage.paris.await_replicas(ORDERS, &[2]).await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await?;
    // Each broker of berlin asks the first configured address, and at least one has no other work at paris.
    for broker in stage.berlin.cluster.brokers() {
        let pid = stage.berlin.cluster.pid(broker)?;
        let first = stage.sites.far_address(PARIS).split(',').next().context("no address")?.parse()?;
        eventually("a connection to broker 1 of paris", LIMIT, || async {
            Ok(kagami_tests::proxy::connections(pid, first).filter(|open| !open.is_empty()))
        })
        .await?;
    }
    stage.sites.set_link_to(PARIS, 1, Link::Silent);
    let marked =
        tokio::time::timeout(MARKED_WITHIN, stage.berlin.await_told("cannot reach the source")).await;
    ensure!(marked.is_err(), "{}", stage.berlin.cluster.log(101));
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await
}
