//! P14: a node runs out of file descriptors.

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

const OPEN_FILES: usize = 200;

/// Opens silent connections, and waits until the node has closed one of them.
async fn fill(address: &str, connections: usize) -> Result<Vec<TcpStream>> {
    let mut crowd = Vec::new();
    for _ in 0..connections {
        crowd.push(TcpStream::connect(address).await?);
    }
    let reads = crowd.iter_mut().map(|connection| Box::pin(connection.read_u8()));
    let closed = tokio::time::timeout(LIMIT, futures::future::select_all(reads)).await?.0;
    ensure!(closed.is_err(), "the node has answered a peer that asked nothing");
    Ok(crowd)
}

/// Counts sockets only, because a node can inherit other descriptors with any number.
fn highest_descriptor(pid: u32) -> Result<usize> {
    let number_of_socket = |entry: std::fs::DirEntry| {
        let is_socket = std::fs::read_link(entry.path()).ok()?.to_str()?.starts_with("socket:");
        entry.file_name().to_str()?.parse().ok().filter(|number| is_socket && *number < OPEN_FILES)
    };
    Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?
        .flatten()
        .filter_map(number_of_socket)
        .max()
        .unwrap_or(0))
}

/// Fills a listener for clients. The last eighth of the descriptors stays free.
async fn fill_with_clients(side: &Side, node: i32, address: &str) -> Result<Vec<TcpStream>> {
    let pid = side.cluster.pid(node)?;
    limit_descriptors(pid, OPEN_FILES).await?;
    let crowd = fill(address, OPEN_FILES).await?;
    let highest = highest_descriptor(pid)?;
    ensure!(highest < 180, "clients have taken descriptor {highest}");
    eventually("a warning", LIMIT, || async {
        Ok(side.lines(node, &["WARN", "connection refused", "limit of open files"]).pop())
    })
    .await?;
    Ok(crowd)
}

#[tokio::test]
async fn threat_connections_take_the_descriptors_that_files_need() -> Result<()> {
    let side = Side::start(ClusterSpec::new(1, 1)).await?;
    fill_with_clients(&side, 1, &side.cluster.broker_address(1)).await.map(drop)
}

#[tokio::test]
async fn threat_connections_take_the_descriptors_of_a_controller() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1)).await?;
    let controller = side.cluster.controllers()[0];
    let _clients = fill_with_clients(&side, controller, &side.cluster.controller_address(controller)).await?;
    // Nodes get one half of what the clients have left, and files get the other half.
    let _nodes = fill(&side.cluster.quorum_address(controller), 30).await?;
    let highest = highest_descriptor(side.cluster.pid(controller)?)?;
    ensure!((180..192).contains(&highest), "the highest descriptor is {highest}");
    side.await_gauge(controller, "quorum_refusals_total", 1.0..).await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    Ok(())
}
