//! docs/backup/backup.md, with a directory as the store, and two clusters of Kafka.

use anyhow::Result;
use common::network::ports::unused_ports;

use super::Page;
use crate::cluster::ClusterSpec;
use crate::kafka::RealKafka;

const SETUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/interop/manual/backup.sh");

pub async fn run() -> Result<()> {
    let spec = || ClusterSpec::new(0, 1).with("broker.session.timeout.ms", "20000");
    let paris = RealKafka::start_as("4.4.0", &spec()).await?;
    let lyon = RealKafka::start_as("4.4.0", &spec()).await?;
    let port = unused_ports(3)?;
    let addresses = vec![
        ("--port 29092".to_owned(), format!("--port {port}")),
        ("localhost:29092".to_owned(), format!("127.0.0.1:{port}")),
        ("lyon.example.com:9092".to_owned(), lyon.bootstrap()),
        ("/mnt/backup/paris".to_owned(), "$PWD/first-backup".to_owned()),
    ];
    let setup = format!("KAFKA={} NEW_KAFKA={}\n. '{SETUP}'", paris.bootstrap(), lyon.bootstrap());
    Page { path: "backup/backup.md", setup, addresses }.run().await
}
