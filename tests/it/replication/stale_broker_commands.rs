//! The command begins at a broker that has lost its controller, and that goes on answering with old metadata.
//!
//! Guards rules.md#current-broker.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::proxy::Link;

use super::links::Linked;
use crate::support::{LIMIT, MIRROR, Side, Wanted, batch};

async fn says(side: &Side, line: &str, code: i32, words: &str) -> Result<()> {
    let told = side.run_kagami(&line.split(' ').collect::<Vec<_>>()).await?;
    ensure!(told.0 == code && (told.1.contains(words) || told.2.contains(words)), "{line}: {told:?}");
    Ok(())
}

#[tokio::test]
async fn no_verb_believes_a_broker_that_has_lost_its_controller() -> Result<()> {
    let mut linked = Linked::start(3).await?;
    let mut source = Side::launch(ClusterSpec::new(1, 1))?;
    source.await_start().await?;
    source.client.create_topic("orders", 1, 1, &[]).await?;
    source.write("orders", 0, batch(&["shared"])).await?;
    let (here, paris) = (&mut linked.side, source.bootstrap());
    here.create_mirror(MIRROR, &paris).await?;
    here.add(MIRROR, "orders").await?;
    here.await_end("orders", 0, 1).await?;
    says(here, &format!("mirror failover --bootstrap-server {} --all", here.bootstrap()), 0, "1 of 1")
        .await?;
    here.client.await_isr("orders", 3, LIMIT).await?;

    let stale = here.leader("orders", 0).await?;
    let (berlin, others) = (here.cluster.broker_address(stale), linked.others(stale));
    linked.set_control(stale, Link::Silent);
    let here = &mut linked.side;
    here.ignore(stale);
    let awake = here.awake_brokers();
    here.await_isr_of("orders", 0, &awake).await?;
    says(here, &format!("mirror failover --bootstrap-server {others} --undo --yes"), 0, "copies again")
        .await?;
    here.await_partitions(MIRROR, "orders", 1, Wanted::State("MIRRORING")).await?;

    // The old metadata says that the topic is writable, and that this broker leads the partition.
    says(here, &format!("mirror describe --bootstrap-server {berlin}"), 0, "MIRRORING").await?;
    says(here, &format!("status --bootstrap-server {berlin}"), 1, "fenced").await?;
    let failover = format!("mirror failover --bootstrap-server {berlin} --all");
    says(here, &failover, 0, "1 of 1").await?;
    here.write("orders", 0, batch(&["production"])).await?;

    // Production goes home. Only the two histories tell that a second failback would cut its records.
    let failback = format!("mirror failback --bootstrap-server {paris} --from {berlin} --yes");
    says(here, &failback, 0, "MIRRORING").await?;
    says(here, &format!("mirror failover --bootstrap-server {paris} --all"), 0, "1 of 1").await?;
    says(here, &failback, 1, "the last known change of sides").await?;

    // Without a quorum the command still reads, but it decides nothing.
    here.kill(here.cluster.controllers()[0])?;
    says(here, &format!("mirror describe --bootstrap-server {others}"), 0, "may be old").await?;
    says(here, &format!("{failover} --timeout 6"), 3, "cannot tell which topics are writable").await?;
    says(here, &failback, 3, "cannot tell which cluster took over last").await
}
