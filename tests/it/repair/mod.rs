//! A replica or a copy gets back the records that it lacks.

mod copies;
mod replicas;
mod rotten_leader;
mod secured;

use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::segments;
use protocol::record_batch::BatchBuilder;

use crate::support::{LIMIT, Side, now_ms};

const TOPIC: &str = "orders";
const DAY_MS: i64 = 86_400_000;
const SWAP: &str = "replica.refill.swap";

fn checks_retention(brokers: i32) -> ClusterSpec {
    ClusterSpec::new(1, brokers).with("log.retention.check.interval.ms", "100")
}

/// A topic on all brokers that keeps its records for 30 days. Each of its four records is older than a week, and has a
/// segment of its own. Returns the bytes of the log.
async fn old_records(side: &mut Side) -> Result<Vec<u8>> {
    let replicas = side.cluster.brokers().len();
    let configs = [("retention.ms", "2592000000"), ("segment.ms", "3600000")];
    side.client.create_topic(TOPIC, 1, replicas.try_into()?, &configs).await?;
    for days in [13, 12, 11, 10] {
        let batch = BatchBuilder::new().record(now_ms() - days * DAY_MS, None, Some(b"value")).build();
        side.write(TOPIC, 0, batch).await?;
    }
    side.equal_replicas(TOPIC, 0).await
}

async fn all_hold(side: &Side, bytes: &[u8]) -> Result<()> {
    let probe = || async {
        for broker in side.cluster.brokers() {
            segments::ensure_equal(&format!("broker {broker}"), bytes, &side.replica(broker, TOPIC, 0)?)?;
        }
        Ok(Some(()))
    };
    eventually("all replicas hold the log", LIMIT, probe).await
}

fn segment_files(side: &Side, broker: i32) -> Result<Vec<std::path::PathBuf>> {
    segments::files(&segments::partition_directory(&side.cluster.data_directory(broker), TOPIC, 0), "log")
}
