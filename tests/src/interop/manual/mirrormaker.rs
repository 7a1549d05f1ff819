//! docs/standby/change-and-upgrade.md, with MirrorMaker 2 between two Kafka clusters.

use anyhow::Result;

use super::Page;
use crate::cluster::ClusterSpec;
use crate::foreign::script;
use crate::interop::mirroring;
use crate::kafka::RealKafka;

const SETUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/interop/manual/mirrormaker.sh");

pub async fn run() -> Result<()> {
    let (paris, madrid) = (RealKafka::start("4.4.0", 1).await?, RealKafka::start("4.4.0", 1).await?);
    // The start of a JVM must not cost the broker its session.
    let (berlin, _) =
        mirroring::start(ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000")).await?;
    let tool = script("kafka/kafka-tool.sh");
    let setup = format!(
        "PARIS=paris:9092 MADRID=madrid:9092 BERLIN=berlin:9092 KAFKA_TOOL='{}'\n. '{SETUP}'",
        tool.display()
    );
    let sites =
        [("paris", paris.bootstrap()), ("madrid", madrid.bootstrap()), ("berlin", berlin.bootstrap())];
    let addresses = sites.map(|(name, address)| (format!("{name}:9092"), address)).into();
    Page { path: "standby/change-and-upgrade.md", setup, addresses }.run().await
}
