//! P14: a broker runs out of file descriptors.

use anyhow::{Result, ensure};
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::support::{LIMIT, Side, Writer, batch, values};

async fn limit_descriptors(pid: u32, count: usize) -> Result<()> {
    let limit = format!("--nofile={count}:");
    let status = Command::new("prlimit").args(["--pid", &pid.to_string(), &limit]).status().await?;
    ensure!(status.success(), "prlimit: {status}");
    Ok(())
}

#[tokio::test]
async fn p14_without_descriptors_it_serves_who_is_there_and_recovers() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1)).await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    side.write("orders", 0, batch(&["before"])).await?;
    side.client.create_topic("load", 1, 1, &[]).await?;
    let writer = Writer::start(&side.bootstrap(), "load", 0);
    writer.more(20).await?;

    let pid = side.cluster.pid(1)?;
    let open = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
    // Standard input, output and error have these three numbers, so the broker can open nothing.
    limit_descriptors(pid, 3).await?;
    let address = side.cluster.broker_address(1);
    // These clients wait in vain.
    let mut crowd = Vec::new();
    for _ in 0..20 {
        crowd.push(TcpStream::connect(&address).await?);
    }
    // The broker still serves the client that was connected before.
    writer.more(50).await?;
    ensure!(side.cluster.is_running(1), "it ended: {}", side.cluster.log(1));

    drop(crowd);
    limit_descriptors(pid, open + 1_000).await?;
    eventually("new clients are served again", LIMIT, || {
        let mut client = Client::new(&address);
        async move { Ok(client.metadata(None).await.ok()) }
    })
    .await?;
    side.client.create_topic("new", 1, 1, &[]).await?;
    assert_eq!(side.write("new", 0, batch(&values("v", 3))).await?, 0);
    assert_eq!(side.write("orders", 0, batch(&["after"])).await?, 1);
    let acknowledged = writer.finish().await?;
    Writer::check(acknowledged, &side.replica(1, "load", 0)?)?;

    // Nothing half-written: a kill and a recovery find the same.
    side.kill(1)?;
    side.restart(1)?;
    side.client.await_brokers(1, LIMIT).await?;
    assert_eq!(side.end("orders", 0).await?, 2);
    assert_eq!(side.end("new", 0).await?, 3);
    Ok(())
}

#[tokio::test]
async fn threat_connections_take_the_descriptors_that_files_need() -> Result<()> {
    const OPEN_FILES: usize = 200;
    let side = Side::start(ClusterSpec::new(1, 1)).await?;
    let pid = side.cluster.pid(1)?;
    limit_descriptors(pid, OPEN_FILES).await?;
    let mut crowd = Vec::new();
    for _ in 0..OPEN_FILES {
        crowd.push(TcpStream::connect(side.cluster.broker_address(1)).await?);
    }
    let reads = crowd.iter_mut().map(|connection| Box::pin(connection.read_u8()));
    let (closed, ..) = tokio::time::timeout(LIMIT, futures::future::select_all(reads)).await?;
    ensure!(closed.is_err(), "the broker has answered a client that asked nothing");
    let open = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
    ensure!(open < OPEN_FILES - 10, "{open} descriptors are in use");
    Ok(())
}
