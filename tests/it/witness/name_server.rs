//! The outage also takes a name server of berlin, so each look-up of a host name there is slow, or finds no such name.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::ports::{named_cluster_host, other_name_of};
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_status, roles};
use kagami_tests::witness::{await_armed, is_armed};

use super::fixture::{ORDERS, TIMEOUT_MS, alter_line, start};
use crate::recovery::{DR, Stage};
use crate::support::{Wanted, batch};
use crate::synchronous::lose;

fn named() -> ClusterSpec {
    ClusterSpec::new(1, 1).at(&named_cluster_host())
}

#[tokio::test]
async fn the_standby_takes_over_without_its_first_name_server() -> Result<()> {
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), named()).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("on", TIMEOUT_MS)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    // On a busy machine, paris could otherwise win the term just before it is lost.
    witness.links.set(PARIS, Link::Refused);
    await_armed(&stage.sites, BERLIN).await?;

    // No look-up ends during the test, so the claim's new connection needs the witness's last address.
    stage.berlin.cluster.delay_look_ups(600_000)?;
    lose(&mut stage.paris)?;
    await_status(&stage.sites, BERLIN, |status| roles(status) == ["production"]).await?;
    stage.berlin.await_partitions(DR, ORDERS, 1, Wanted::Writable).await?;
    stage.berlin.write(ORDERS, 0, batch(&["after"])).await?;
    // A look-up that hangs does not keep the process.
    stage.berlin.stop(1)
}

#[tokio::test]
async fn the_standby_takes_over_although_a_lost_name_server_reads_as_no_such_name() -> Result<()> {
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), named()).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("on", TIMEOUT_MS)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    // On a busy machine, paris could otherwise win the term just before it is lost.
    witness.links.set(PARIS, Link::Refused);

    for node in [1, 101] {
        stage.berlin.cluster.faults(node).lose_names()?;
    }
    let names_it = |status: &serde_json::Value| status["findings"].to_string().contains("name_not_found");
    await_status(&stage.sites, BERLIN, |status| names_it(status) && is_armed(status)).await?;
    // That ends the open connections, so the claim needs the witness's last address.
    witness.links.set(BERLIN, Link::Refused);
    await_status(&stage.sites, BERLIN, |status| !is_armed(status)).await?;
    witness.links.set(BERLIN, Link::Open);
    await_armed(&stage.sites, BERLIN).await?;
    lose(&mut stage.paris)?;
    await_status(&stage.sites, BERLIN, |status| roles(status) == ["production"]).await?;
    stage.berlin.await_partitions(DR, ORDERS, 1, Wanted::Writable).await?;
    ensure!(stage.berlin.cluster.log(1).contains("its last address is used"), "no look-up has failed");
    stage.berlin.write(ORDERS, 0, batch(&["after"])).await.map(drop)
}

#[tokio::test]
async fn a_command_waits_for_the_first_look_up_of_each_name() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), named()).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    // The command learns the broker's advertised name only after the first look-up.
    let (host, bootstrap) = (stage.berlin.cluster.host(), stage.berlin.bootstrap());
    stage.sites.write_cluster_file(BERLIN, BERLIN, &bootstrap.replace(host, &other_name_of(host)?))?;
    stage.sites.faults().delay_look_ups(5_000)?;
    stage.berlin.cluster.delay_look_ups(5_000)?;
    lose(&mut stage.paris)?;

    let (status, failover) = tokio::join!(
        stage.sites.run("status --cluster berlin"),
        stage.sites.kagami("mirror failover --cluster berlin --mirror dr --all"),
    );
    failover?;
    let status = status?;
    ensure!(status.output.contains("2 of 2 nodes answer"), "{status:?}");
    stage.berlin.write(ORDERS, 0, batch(&["after"])).await.map(drop)
}
