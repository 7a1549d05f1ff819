//! A second small cluster that copies the load's topic while the first one is broken, and is itself killed now
//! and then. What it holds in the end is what the first one holds.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::interop::mirroring::{caught_up, equal_replicas, mirror, start};
use crate::segments;

use super::load::TOPIC;
use super::money::LEDGER;

/// From the end of the load until everything is copied.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(60);

pub struct Copy {
    cluster: Cluster,
    client: Client,
}

impl Copy {
    pub async fn start(source: &str) -> Result<Copy> {
        // A mirror copies the configs of topics, but not the defaults of brokers.
        let spec = ClusterSpec::new(1, 1).with("log.retention.ms", "-1");
        let (cluster, client) = start(spec).await.context("the copy's cluster")?;
        mirror(&cluster, source, &format!("{TOPIC}|{LEDGER}")).await?;
        Ok(Copy { cluster, client })
    }

    fn nodes(&self) -> Vec<i32> {
        [self.cluster.controllers(), self.cluster.brokers()].concat()
    }

    pub fn kill(&mut self) -> Result<()> {
        self.nodes().into_iter().try_for_each(|node| self.cluster.kill(node))
    }

    pub fn restart(&mut self) -> Result<()> {
        self.nodes().into_iter().try_for_each(|node| self.cluster.start_node(node))
    }

    /// No node ended by itself, and nothing panicked.
    pub fn ensure_well(&mut self) -> Result<()> {
        for node in self.nodes() {
            let log = self.cluster.log(node);
            let is_well = self.cluster.is_running(node) && !log.contains("panicked");
            ensure!(is_well, "node {node} of the copy: {}", crate::process::last_lines(&log));
        }
        Ok(())
    }

    /// Once nobody writes any more: every partition here has the bytes that the source's replicas have.
    pub async fn ensure_equal(
        &mut self,
        source: &mut Client,
        topic: &str,
        expected: &[Vec<u8>],
    ) -> Result<()> {
        let partitions = expected.len() as i32;
        self.client.forget_leaders();
        let caught_up = caught_up(source, &mut self.client, topic, partitions, CATCH_UP_LIMIT).await;
        caught_up.context("the copy")?;
        let found = equal_replicas(&self.cluster, topic, partitions).await?;
        for (partition, (expected, found)) in expected.iter().zip(&found).enumerate() {
            segments::ensure_equal(&format!("{topic}-{partition} of the copy"), expected, found)?;
        }
        self.ensure_well()
    }
}
