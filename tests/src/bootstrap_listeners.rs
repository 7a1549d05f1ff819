//! Bootstrap listeners for the mirror `dr`, as docs/run/moving-clients.md sets them up.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::net::TcpStream;

use crate::cluster::Cluster;
use crate::eventually::eventually;

/// The broker's id is added to both ports.
const APPS_PORT: i32 = 9900;
const BOOT_PORT: i32 = 9920;
const LIMIT: Duration = Duration::from_secs(90);

/// For a cluster that does not run yet. Without a first cluster, the source is Apache Kafka.
pub fn add(cluster: &Cluster, first: Option<&Cluster>) -> Result<()> {
    for id in cluster.brokers() {
        let [apps, boot] = [APPS_PORT, BOOT_PORT].map(|port| format!("{}:{}", cluster.host(), port + id));
        let file = fs::read_to_string(cluster.properties(id))?;
        for (key, more) in [
            ("listeners", format!("APPS://{apps},BOOT://{boot}")),
            ("advertised.listeners", format!("APPS://{apps}")),
            ("listener.security.protocol.map", "APPS:PLAINTEXT,BOOT:PLAINTEXT".to_owned()),
        ] {
            if let Some(old) = file.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')) {
                cluster.set_properties(id, &[(key, &format!("{old},{more}"))])?;
            }
        }
        cluster.set_properties(id, &[("mirror.bootstrap.listeners", "BOOT:APPS:dr")])?;
        if let Some(first) = first {
            cluster.set_properties(id, &[("mirror.bootstrap.first.cluster.id", first.cluster_id())])?;
        }
    }
    Ok(())
}

pub fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.brokers().into_iter().map(|id| format!("{}:{}", cluster.host(), BOOT_PORT + id)).collect()
}

async fn is_open(address: &str) -> bool {
    TcpStream::connect(address).await.is_ok()
}

/// Waits until each bootstrap listener of production is open, and each of the other site is closed.
pub async fn await_open_at(production: &Cluster, other: Option<&Cluster>) -> Result<()> {
    eventually("only production has open bootstrap listeners", LIMIT, || async {
        for address in addresses(production) {
            ensure!(is_open(&address).await, "{address} is closed");
        }
        for address in other.map(addresses).unwrap_or_default() {
            ensure!(!is_open(&address).await, "{address} is open");
        }
        Ok(Some(()))
    })
    .await
}
