//! The cluster under test with everything that can break it: links before its listeners, disks that can be
//! filled, signals to its processes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec, LinkKind};
use crate::eventually::eventually;
use crate::interop::mirroring::{active_controller, http_get};
use crate::moving_leader::{MovingLeader, await_fenced};
use crate::proxy::{Link, Proxy};
use crate::small_disk::SmallDisk;

use super::copy::Copy;
use super::fault::{Action, Fault, Node, Nodes};
use super::load::{PARTITIONS, TOPIC};

const DISK_BYTES: usize = 192 << 20;
const READY_LIMIT: Duration = Duration::from_secs(40);
const RETRY: Duration = Duration::from_millis(20);

pub struct Stage {
    // Dropped in this order: processes before their disks.
    pub cluster: Cluster,
    links: BTreeMap<(LinkKind, i32), Proxy>,
    disks: BTreeMap<i32, SmallDisk>,
    _directory: TempDir,
    pub client: Client,
    copy: Option<Copy>,
}

impl Stage {
    pub async fn start(controllers: i32, brokers: i32, small_disks: bool) -> Result<Stage> {
        Stage::start_as(ClusterSpec::new(controllers, brokers), small_disks).await
    }

    pub async fn start_as(spec: ClusterSpec, small_disks: bool) -> Result<Stage> {
        let brokers = spec.brokers;
        let directory = TempDir::with_prefix("kagami-disks-")?;
        // The records of the load have old timestamps, and the checks need every record.
        let mut spec = spec.with("log.retention.ms", "-1");
        spec.linked = true;
        let mut disks = BTreeMap::new();
        for broker in (1..=brokers).filter(|_| small_disks) {
            if let Some(disk) =
                SmallDisk::mount(directory.path().join(format!("broker-{broker}")), DISK_BYTES)?
            {
                spec.data.insert(broker, disk.path.join("data"));
                disks.insert(broker, disk);
            }
        }
        let mut cluster = Cluster::format(spec)?;
        let mut links = BTreeMap::new();
        for link in cluster.links() {
            let proxy = Proxy::start(&link.front, &link.back).await?;
            links.insert((link.kind, link.node), proxy);
        }
        for node in [cluster.controllers(), cluster.brokers()].concat() {
            cluster.start_node(node)?;
        }
        let mut client = Client::new(&cluster.bootstrap());
        client.await_brokers(brokers as usize, READY_LIMIT).await?;
        Ok(Stage { cluster, links, disks, _directory: directory, client, copy: None })
    }

    /// Another cluster copies the load's topic and the ledger from now on.
    pub async fn start_copy(&mut self) -> Result<()> {
        self.copy = Some(Copy::start(&self.cluster.bootstrap()).await?);
        Ok(())
    }

    fn copy(&mut self) -> Result<&mut Copy> {
        self.copy.as_mut().context("nothing copies from here")
    }

    /// The copy, if there is one, has the bytes of the replicas here.
    pub async fn ensure_copy_equals(&mut self, topic: &str, logs: &[Vec<u8>]) -> Result<()> {
        match &mut self.copy {
            Some(copy) => copy.ensure_equal(&mut self.client, topic, logs).await,
            None => Ok(()),
        }
    }

    pub fn nodes(&self) -> Nodes {
        Nodes {
            brokers: self.cluster.brokers(),
            controllers: self.cluster.controllers(),
            has_small_disks: self.disks.len() == self.cluster.brokers().len(),
            has_copy: self.copy.is_some(),
        }
    }

    /// The leader of each partition. Waits until all replicas of the topic are in sync.
    pub async fn leaders(&mut self, topic: &str) -> Result<Vec<i32>> {
        self.client.await_isr(topic, self.cluster.brokers().len(), READY_LIMIT).await?;
        let partitions = self.client.topic(topic).await?.partitions;
        let leaders: Vec<i32> =
            partitions.iter().map(|partition| partition.leader_id.0).filter(|id| *id >= 0).collect();
        ensure!(!leaders.is_empty(), "{topic} has no leader");
        Ok(leaders)
    }

    async fn resolve(&self, node: Node) -> Result<i32> {
        match node {
            Node::Broker(id) | Node::Controller(id) => Ok(id),
            Node::ActiveController => {
                let active = || async { active_controller(&self.cluster).await.map(Some) };
                eventually("an active controller", READY_LIMIT, active).await
            }
        }
    }

    /// Names the nodes that a round strikes before anything breaks.
    pub async fn settle_targets(&self, faults: &mut [Fault]) -> Result<()> {
        for fault in faults {
            let (Action::Kill(node)
            | Action::Pause(node)
            | Action::Restart(node)
            | Action::Break(node, _, _)) = &mut fault.action
            else {
                continue;
            };
            if *node == Node::ActiveController {
                *node = Node::Controller(self.resolve(*node).await?);
            }
        }
        Ok(())
    }

    fn link(&self, node: i32, kind: LinkKind) -> Result<&Proxy> {
        self.links.get(&(kind, node)).with_context(|| format!("no link of node {node}"))
    }

    fn disk(&self, broker: i32) -> Result<&SmallDisk> {
        self.disks.get(&broker).with_context(|| format!("broker {broker} has no small disk"))
    }

    pub async fn inject(&mut self, fault: &Fault) -> Result<()> {
        match fault.action {
            Action::Kill(node) => self.cluster.kill(self.resolve(node).await?),
            Action::Pause(node) => self.cluster.pause(self.resolve(node).await?),
            Action::Restart(node) => self.cluster.stop(self.resolve(node).await?),
            Action::Break(node, kind, link) => {
                self.link(self.resolve(node).await?, kind)?.set(link);
                Ok(())
            }
            Action::FillDisk(broker) => self.disk(broker)?.fill(),
            Action::LoseWhileLeaderMoves { broker, is_frozen } => {
                let _moving = MovingLeader::start(&self.cluster, Duration::from_secs(1)).await?;
                if is_frozen { self.cluster.pause(broker) } else { self.cluster.kill(broker) }?;
                await_fenced(&self.cluster, broker).await
            }
            Action::KillAllControllers => self.kill_all(self.cluster.controllers()),
            Action::KillAllBrokers => self.kill_all(self.cluster.brokers()),
            Action::KillCopy => self.copy()?.kill(),
        }
    }

    pub async fn mend(&mut self, fault: &Fault) -> Result<()> {
        match fault.action {
            Action::Kill(node) | Action::Restart(node) => {
                let node = self.resolve(node).await?;
                if !self.cluster.is_running(node) {
                    self.cluster.start_node(node)?;
                }
                Ok(())
            }
            Action::Pause(node) => {
                let node = self.resolve(node).await?;
                match self.cluster.is_running(node) {
                    true => self.cluster.resume(node),
                    false => Ok(()),
                }
            }
            Action::Break(node, kind, _) => {
                self.link(self.resolve(node).await?, kind)?.set(Link::Open);
                Ok(())
            }
            Action::FillDisk(broker) => self.disk(broker)?.empty(),
            Action::LoseWhileLeaderMoves { broker, is_frozen: true } => self.cluster.resume(broker),
            Action::LoseWhileLeaderMoves { broker, .. } => self.cluster.start_node(broker),
            Action::KillAllControllers => self.start_all(self.cluster.controllers()),
            Action::KillAllBrokers => self.start_all(self.cluster.brokers()),
            Action::KillCopy => self.copy()?.restart(),
        }
    }

    fn kill_all(&mut self, nodes: Vec<i32>) -> Result<()> {
        for node in nodes {
            if self.cluster.is_running(node) {
                self.cluster.kill(node)?;
            }
        }
        Ok(())
    }

    fn start_all(&mut self, nodes: Vec<i32>) -> Result<()> {
        for node in nodes {
            if !self.cluster.is_running(node) {
                self.cluster.start_node(node)?;
            }
        }
        Ok(())
    }

    /// Every process that ended by itself did something that nobody allowed it to do.
    pub fn ensure_nobody_died(&mut self) -> Result<()> {
        for node in [self.cluster.controllers(), self.cluster.brokers()].concat() {
            if !self.cluster.is_running(node) {
                let log = crate::process::last_lines(&self.cluster.log(node));
                bail!("node {node} ended by itself: {log}");
            }
        }
        if let Some(copy) = &mut self.copy {
            copy.ensure_well()?;
        }
        Ok(())
    }

    /// All nodes are ready and every replica is in sync.
    pub async fn await_whole(&mut self) -> Result<()> {
        for node in [self.cluster.controllers(), self.cluster.brokers()].concat() {
            let address = self.cluster.metrics_address(node);
            eventually(&format!("node {node} ready"), READY_LIMIT, || {
                let address = address.clone();
                async move { http_get(&address, "/readyz").await.map(Some) }
            })
            .await?;
        }
        self.client.forget_leaders();
        self.client.await_isr(TOPIC, self.cluster.brokers().len(), READY_LIMIT).await
    }

    /// All nodes have replayed to one metadata offset and have the same image there.
    pub async fn ensure_one_image(&self) -> Result<String> {
        let deadline = Instant::now() + READY_LIMIT;
        let nodes = [self.cluster.controllers(), self.cluster.brokers()].concat();
        loop {
            let mut told: BTreeMap<String, Vec<i32>> = BTreeMap::new();
            for node in &nodes {
                let line = http_get(&self.cluster.metrics_address(*node), "/metadata").await?;
                told.entry(line.trim().to_owned()).or_default().push(*node);
            }
            if told.len() == 1 {
                return Ok(told.into_keys().next().unwrap_or_default());
            }
            ensure!(Instant::now() < deadline, "metadata images differ: {told:?}");
            sleep(RETRY).await;
        }
    }

    /// Nothing panicked.
    pub fn ensure_no_panic(&self) -> Result<()> {
        for node in [self.cluster.controllers(), self.cluster.brokers()].concat() {
            let log = self.cluster.log(node);
            let panic = log.lines().find(|line| line.contains("panicked"));
            ensure!(panic.is_none(), "node {node}: {}", panic.unwrap_or_default());
        }
        Ok(())
    }

    pub async fn create_topic(&mut self) -> Result<()> {
        let replicas = self.cluster.brokers().len() as i16;
        self.client.create_topic(TOPIC, PARTITIONS, replicas, &[]).await?;
        self.client.await_isr(TOPIC, replicas as usize, READY_LIMIT).await
    }
}
