//! Bootstrap listeners for the mirror `dr`, as docs/outage/applications.md sets them up.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::net::TcpStream;

use crate::cluster::Cluster;
use crate::eventually::eventually;
use crate::ports;

/// The broker's id is added to both ports.
const APPS_PORT: i32 = 9900;
const BOOT_PORT: i32 = 9920;
const LIMIT: Duration = Duration::from_secs(90);

/// For a cluster that does not run yet. Without a first cluster, the source is Apache Kafka.
pub fn add(cluster: &Cluster, first: Option<&Cluster>) -> Result<()> {
    bind(cluster, "", 0)?;
    configure(cluster, "BOOT:APPS:dr", first)
}

/// Adds the listeners `BOOT` and `APPS` with this suffix. Each `place` has ports of its own.
pub fn bind(cluster: &Cluster, suffix: &str, place: i32) -> Result<()> {
    for id in cluster.brokers() {
        let [apps, boot] = [APPS_PORT, BOOT_PORT].map(|port| address(cluster, port, place, id));
        let file = fs::read_to_string(cluster.properties(id))?;
        for (key, more) in [
            ("listeners", format!("APPS{suffix}://{apps},BOOT{suffix}://{boot}")),
            ("advertised.listeners", format!("APPS{suffix}://{apps}")),
            ("listener.security.protocol.map", format!("APPS{suffix}:PLAINTEXT,BOOT{suffix}:PLAINTEXT")),
        ] {
            if let Some(old) = file.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')) {
                cluster.set_properties(id, &[(key, &format!("{old},{more}"))])?;
            }
        }
    }
    Ok(())
}

pub fn configure(cluster: &Cluster, listeners: &str, first: Option<&Cluster>) -> Result<()> {
    for id in cluster.brokers() {
        cluster.set_properties(id, &[("mirror.bootstrap.listeners", listeners)])?;
        if let Some(first) = first {
            cluster.set_properties(id, &[("mirror.bootstrap.first.cluster.id", first.cluster_id())])?;
        }
    }
    Ok(())
}

fn address(cluster: &Cluster, port: i32, place: i32, broker: i32) -> String {
    ports::address(cluster.host(), (port + 5 * place + broker) as u16)
}

/// At broker 1.
pub async fn is_open_at(cluster: &Cluster, place: i32) -> bool {
    is_open(&address(cluster, BOOT_PORT, place, 1)).await
}

pub fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.brokers().into_iter().map(|id| address(cluster, BOOT_PORT, 0, id)).collect()
}

async fn is_open(address: &str) -> bool {
    TcpStream::connect(address).await.is_ok()
}

/// Waits until each bootstrap listener of production is open, and each of the other site is closed.
pub async fn await_open_at(production: &Cluster, other: Option<&Cluster>) -> Result<()> {
    await_only_open(&addresses(production), &other.map(addresses).unwrap_or_default()).await
}

pub async fn await_only_open(open: &[String], closed: &[String]) -> Result<()> {
    eventually("only production has open bootstrap listeners", LIMIT, || async {
        for address in open {
            ensure!(is_open(address).await, "{address} is closed");
        }
        for address in closed {
            ensure!(!is_open(address).await, "{address} is open");
        }
        Ok(Some(()))
    })
    .await
}

pub async fn await_closed_at(cluster: &Cluster) -> Result<()> {
    eventually("the bootstrap listeners are closed", LIMIT, || async {
        for address in addresses(cluster) {
            ensure!(!is_open(&address).await, "{address} is open");
        }
        Ok(Some(()))
    })
    .await
}
