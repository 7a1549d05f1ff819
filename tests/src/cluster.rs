//! A cluster of our own daemons as processes: formatted, started, killed, paused and restarted by node.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use common::security::sealing::KEYS_VARIABLE;
use tempfile::TempDir;

use crate::fault::Faults;
use crate::ports;

pub(crate) const BROKER_PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9190;
const QUORUM_PORT: u16 = 9290;
const METRICS_PORT: u16 = 9390;
/// Listeners for brokers alone, where links are wanted.
const INTERNAL_PORT: u16 = 9590;
/// From a listener to the front of its link.
const FRONT: u16 = 1000;
/// Controllers are nodes 101, 102, ...; brokers 1, 2, ...
const FIRST_CONTROLLER: i32 = 101;
/// In place of the product's defaults, so that tests wait less.
const SHORT_TIMES: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "100"),
    ("mirror.metadata.refresh.interval.ms", "1000"),
    ("broker.heartbeat.interval.ms", "300"),
    ("broker.session.timeout.ms", "1500"),
    ("replica.lag.time.max.ms", "2000"),
];

/// What to start.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    pub controllers: i32,
    pub brokers: i32,
    /// Log directories of each broker: `data`, `data-2`...
    pub broker_directories: usize,
    /// Lines for every node's properties file; they win over the defaults below. `{id}` stands for the node's id.
    pub properties: BTreeMap<String, String>,
    /// Log directories elsewhere than in the cluster's own directory.
    pub data: BTreeMap<i32, PathBuf>,
    /// Everybody is reached through the front of a link that the test provides (`Cluster::links`).
    pub linked: bool,
    /// The same for the quorum's listeners alone.
    pub linked_quorum: bool,
    /// An address of its own unless given.
    pub host: Option<String>,
    /// Of all nodes, beside what they inherit.
    pub environment: BTreeMap<String, String>,
    /// More arguments of the controllers' `storage format`.
    pub format_arguments: Vec<String>,
    /// The folder of other programs than those of this build.
    pub programs: Option<PathBuf>,
    /// The nodes keep the product's own time-outs and intervals.
    pub default_times: bool,
    /// The fill in percent that the tier of each broker sees at first. `None`: that of the real disk.
    pub disk_fill: Option<u8>,
}

/// What goes over a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LinkKind {
    /// Clients to a broker.
    Clients,
    /// The other brokers to a broker.
    Brokers,
    /// Brokers and other controllers to a controller.
    Quorum,
}

/// One listener behind a link.
#[derive(Clone, Debug)]
pub struct LinkAddress {
    pub kind: LinkKind,
    pub node: i32,
    /// The address that others know.
    pub front: String,
    pub back: String,
}

impl ClusterSpec {
    pub fn new(controllers: i32, brokers: i32) -> ClusterSpec {
        ClusterSpec {
            controllers,
            brokers,
            broker_directories: 1,
            properties: BTreeMap::new(),
            data: BTreeMap::new(),
            linked: false,
            linked_quorum: false,
            host: None,
            environment: BTreeMap::new(),
            format_arguments: Vec::new(),
            programs: None,
            default_times: false,
            disk_fill: None,
        }
    }

    fn program(&self, name: &str) -> Result<PathBuf> {
        self.programs.as_ref().map_or_else(|| binary(name), |folder| Ok(folder.join(name)))
    }

    pub fn with_broker_directories(mut self, count: usize) -> ClusterSpec {
        self.broker_directories = count;
        self
    }

    pub fn with(mut self, key: &str, value: &str) -> ClusterSpec {
        self.properties.insert(key.to_owned(), value.to_owned());
        self
    }

    pub fn with_default_times(self) -> ClusterSpec {
        ClusterSpec { default_times: true, ..self }
    }

    /// Each broker is in the rack `rack-ID`, and sends a consumer to the replica in the consumer's rack.
    pub fn with_racks(self) -> ClusterSpec {
        self.with("broker.rack", "rack-{id}")
            .with("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector")
    }

    pub fn with_environment(mut self, name: &str, value: &str) -> ClusterSpec {
        self.environment.insert(name.to_owned(), value.to_owned());
        self
    }

    /// All nodes get the same new master key through their environment.
    pub fn with_master_key(self) -> ClusterSpec {
        let key = [uuid::Uuid::new_v4().into_bytes(), uuid::Uuid::new_v4().into_bytes()].concat();
        self.with_environment(KEYS_VARIABLE, &BASE64_STANDARD.encode(key))
    }

    /// On the address of another cluster, which must not run any more.
    pub fn at(mut self, host: &str) -> ClusterSpec {
        self.host = Some(host.to_owned());
        self
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeKind {
    Controller,
    Broker,
}

struct Node {
    kind: NodeKind,
    properties: PathBuf,
    log: PathBuf,
    faults: Faults,
    child: Option<Child>,
}

pub fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else if target.extension().is_none_or(|extension| extension != "tmp") {
            // A running broker renames its temporary files at any time.
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Stopped and removed when dropped.
pub struct Cluster {
    host: String,
    cluster_id: String,
    spec: ClusterSpec,
    directory: TempDir,
    nodes: BTreeMap<i32, Node>,
}

impl Cluster {
    /// Formats and starts all nodes; does not wait until they serve.
    pub fn start(spec: ClusterSpec) -> Result<Cluster> {
        let mut cluster = Cluster::format(spec)?;
        let ids: Vec<i32> = cluster.nodes.keys().copied().collect();
        for id in ids {
            cluster.start_node(id)?;
        }
        Ok(cluster)
    }

    /// Writes the properties files and formats the directories.
    pub fn format(spec: ClusterSpec) -> Result<Cluster> {
        let directory = TempDir::with_prefix("kagami-")?;
        let mut cluster = Cluster {
            host: spec.host.clone().unwrap_or_else(ports::cluster_host),
            cluster_id: random_uuid()?,
            spec,
            directory,
            nodes: BTreeMap::new(),
        };
        for index in 0..cluster.spec.controllers {
            cluster.add_node(FIRST_CONTROLLER + index, NodeKind::Controller)?;
        }
        for index in 0..cluster.spec.brokers {
            cluster.add_node(1 + index, NodeKind::Broker)?;
        }
        Ok(cluster)
    }

    /// The same nodes on copies of their directories, at another address: all ids and the whole history are the same.
    /// None of them runs. Copy stopped nodes.
    pub fn copy(&self) -> Result<Cluster> {
        let (directory, host) = (TempDir::with_prefix("kagami-")?, ports::cluster_host());
        copy_directory(self.directory.path(), directory.path())?;
        let paths = |path: &Path| {
            path.strip_prefix(self.directory.path()).map(|inside| directory.path().join(inside))
        };
        let mut nodes = BTreeMap::new();
        for (id, node) in &self.nodes {
            let (properties, log) = (paths(&node.properties)?, paths(&node.log)?);
            let text = fs::read_to_string(&properties)?.replace(&self.host, &host);
            let here = self.directory.path().display().to_string();
            fs::write(&properties, text.replace(&here, &directory.path().display().to_string()))?;
            fs::write(&log, "")?;
            let faults = Faults::new(log.parent().context("a log's directory")?);
            nodes.insert(*id, Node { kind: node.kind, properties, log, faults, child: None });
        }
        let (cluster_id, spec) = (self.cluster_id.clone(), self.spec.clone());
        Ok(Cluster { host, cluster_id, spec, directory, nodes })
    }

    fn add_node(&mut self, id: i32, kind: NodeKind) -> Result<()> {
        let path = self.directory.path().join(match kind {
            NodeKind::Controller => format!("controller-{id}"),
            NodeKind::Broker => format!("broker-{id}"),
        });
        fs::create_dir_all(&path)?;
        let mut directories = vec![self.data_directory_of(id, &path)];
        if kind == NodeKind::Broker {
            directories.extend((2..=self.spec.broker_directories).map(|n| path.join(format!("data-{n}"))));
        }
        directories.iter().try_for_each(fs::create_dir_all)?;
        let directories: Vec<String> = directories.iter().map(|path| path.display().to_string()).collect();
        let mut lines: BTreeMap<String, String> = BTreeMap::new();
        let mut set = |key: &str, value: String| lines.insert(key.to_owned(), value);
        set("node.id", id.to_string());
        set("log.dirs", directories.join(","));
        set("controller.quorum.voters", self.voters());
        let replicas = self.spec.brokers.clamp(1, 3);
        set("default.replication.factor", replicas.to_string());
        set("min.insync.replicas", (replicas - 1).max(1).to_string());
        set("num.partitions", "1".to_owned());
        for topic in ["mirror.state.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            set(&format!("{topic}.num.partitions"), "3".to_owned());
            set(&format!("{topic}.replication.factor"), replicas.to_string());
            set(&format!("{topic}.min.isr"), (replicas - 1).max(1).to_string());
        }
        set("offsets.topic.num.partitions", "3".to_owned());
        set("offsets.topic.replication.factor", replicas.to_string());
        for (key, value) in SHORT_TIMES.into_iter().filter(|_| !self.spec.default_times) {
            set(key, value.to_owned());
        }
        let at = |port: u16| ports::address(&self.host, port);
        match kind {
            NodeKind::Controller => {
                let index = (id - FIRST_CONTROLLER) as u16;
                set("listeners", format!("CONTROLLER://{}", at(CONTROLLER_PORT + index)));
                set("quorum.listener", at(QUORUM_PORT + index));
                set("metrics.listener", at(METRICS_PORT + 50 + index));
            }
            NodeKind::Broker => {
                let (clients, internal) = (BROKER_PORT + id as u16 - 1, INTERNAL_PORT + id as u16);
                let listeners = |front: u16| match self.spec.linked {
                    false => format!("PLAINTEXT://{}", at(clients)),
                    true => {
                        format!("PLAINTEXT://{},INTERNAL://{}", at(clients + front), at(internal + front))
                    }
                };
                set("listeners", listeners(0));
                if self.spec.linked {
                    set("advertised.listeners", listeners(FRONT));
                    set("inter.broker.listener.name", "INTERNAL".to_owned());
                    set(
                        "listener.security.protocol.map",
                        "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT".to_owned(),
                    );
                }
                set("metrics.listener", at(METRICS_PORT + id as u16));
            }
        }
        let own = |value: &String| value.replace("{id}", &id.to_string());
        lines.extend(self.spec.properties.iter().map(|(key, value)| (key.clone(), own(value))));
        let text: String = lines.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        let properties = path.join("node.properties");
        fs::write(&properties, text)?;
        self.format_storage(&properties, kind)?;
        let log = path.join("server.log");
        let faults = Faults::new(&path);
        if let Some(percent) = self.spec.disk_fill.filter(|_| kind == NodeKind::Broker) {
            faults.set_disk_fill(percent)?;
        }
        self.nodes.insert(id, Node { kind, properties, log, faults, child: None });
        Ok(())
    }

    fn format_storage(&self, properties: &Path, kind: NodeKind) -> Result<()> {
        let output = Command::new(self.spec.program("kagami")?)
            .args(["storage", "format", "--config"])
            .arg(properties)
            .args(["--cluster-id", &self.cluster_id])
            .args(self.spec.format_arguments.iter().filter(|_| kind == NodeKind::Controller))
            .output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "storage format with {}: {errors}", properties.display());
        Ok(())
    }

    /// One more controller, formatted and not started; `controller.quorum.voters` does not list it.
    pub fn add_controller(&mut self) -> Result<i32> {
        let id = self.controllers().last().map_or(FIRST_CONTROLLER, |last| last + 1);
        self.add_node(id, NodeKind::Controller)?;
        Ok(id)
    }

    /// A stopped node loses its disk: the directory is formatted anew.
    pub fn wipe(&mut self, id: i32) -> Result<()> {
        let data = self.data_directory(id);
        fs::remove_dir_all(&data)?;
        fs::create_dir_all(&data)?;
        self.format_storage(self.properties(id), self.nodes[&id].kind)
    }

    /// For the directories that are formatted from now on.
    pub fn set_cluster_id(&mut self, cluster_id: &str) {
        cluster_id.clone_into(&mut self.cluster_id);
    }

    pub fn spec(&self) -> &ClusterSpec {
        &self.spec
    }

    fn voters(&self) -> String {
        let port = QUORUM_PORT + if self.spec.linked || self.spec.linked_quorum { FRONT } else { 0 };
        let voter = |index: i32| {
            format!("{}@{}", FIRST_CONTROLLER + index, ports::address(&self.host, port + index as u16))
        };
        (0..self.spec.controllers).map(voter).collect::<Vec<_>>().join(",")
    }

    /// For the next starts of nodes. `None`: the programs of this build.
    pub fn set_programs(&mut self, folder: Option<&Path>) {
        self.spec.programs = folder.map(Path::to_owned);
    }

    /// Starts a node that does not run.
    pub fn start_node(&mut self, id: i32) -> Result<()> {
        let node = self.nodes.get_mut(&id).with_context(|| format!("no node {id}"))?;
        ensure!(node.child.is_none(), "node {id} runs");
        let program = match node.kind {
            NodeKind::Controller => "kagami-controller",
            NodeKind::Broker => "kagami-broker",
        };
        let log = File::options().create(true).append(true).open(&node.log)?;
        let mut command = Command::new(self.spec.program(program)?);
        // What a test's own output shows is another matter than what daemons log.
        match std::env::var("KAGAMI_TEST_LOG") {
            Ok(filter) => command.env("RUST_LOG", filter),
            Err(_) => command.env_remove("RUST_LOG"),
        };
        // No node may find an AWS identity of this machine, or ask a cloud for one.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
            command.env_remove(name);
        }
        let child = command
            .envs([("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"), ("AWS_CONFIG_FILE", "/dev/null")])
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .envs(&self.spec.environment)
            .env("KAGAMI_FAULTS", node.faults.directory())
            .arg("--config")
            .arg(&node.properties)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .with_context(|| format!("start {program}"))?;
        node.child = Some(child);
        Ok(())
    }

    /// `kill -9`, and waits until the process is gone.
    pub fn kill(&mut self, id: i32) -> Result<()> {
        let mut child = self.take_child(id)?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// SIGTERM, and waits for exit 0 within ten seconds.
    pub fn stop(&mut self, id: i32) -> Result<()> {
        let mut child = self.take_child(id)?;
        signal(child.id(), "TERM")?;
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            if let Some(status) = child.try_wait()? {
                ensure!(status.success(), "node {id} ended with {status} after SIGTERM");
                return Ok(());
            }
            if Instant::now() > deadline {
                child.kill()?;
                child.wait()?;
                bail!("node {id} did not end within 10 s of SIGTERM");
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Sends a signal such as `TERM`, and waits for nothing.
    pub fn signal(&self, id: i32, name: &str) -> Result<()> {
        signal(self.pid(id)?, name)
    }

    /// SIGSTOP: the process keeps its sockets and does nothing.
    pub fn pause(&self, id: i32) -> Result<()> {
        let pid = self.pid(id)?;
        signal(pid, "STOP")?;
        // The signal goes to one thread. Until that thread gets a processor, the other threads still answer requests.
        let deadline = Instant::now() + Duration::from_secs(30);
        while has_running_thread(pid) {
            ensure!(Instant::now() < deadline, "node {id} does not stop");
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    pub fn resume(&self, id: i32) -> Result<()> {
        signal(self.pid(id)?, "CONT")
    }

    pub fn pid(&self, id: i32) -> Result<u32> {
        let node = self.nodes.get(&id).with_context(|| format!("no node {id}"))?;
        node.child.as_ref().map(Child::id).with_context(|| format!("node {id} does not run"))
    }

    /// Whether the process runs; notices one that ended by itself.
    pub fn is_running(&mut self, id: i32) -> bool {
        let Some(node) = self.nodes.get_mut(&id) else { return false };
        let Some(child) = &mut node.child else { return false };
        match child.try_wait() {
            Ok(None) => true,
            _ => {
                node.child = None;
                false
            }
        }
    }

    fn take_child(&mut self, id: i32) -> Result<Child> {
        let node = self.nodes.get_mut(&id).with_context(|| format!("no node {id}"))?;
        node.child.take().with_context(|| format!("node {id} does not run"))
    }

    /// Waits until a process that is to end by itself has ended.
    pub async fn await_exit(&mut self, id: i32) -> Result<()> {
        let deadline = Instant::now() + Duration::from_secs(30);
        while self.is_running(id) {
            ensure!(Instant::now() < deadline, "node {id} still runs");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Where to place faults in a node.
    pub fn faults(&self, id: i32) -> &Faults {
        &self.nodes[&id].faults
    }

    /// At all nodes. It shows only in a cluster at a `ports::named_cluster_host`.
    pub fn delay_look_ups(&self, by_ms: i64) -> Result<()> {
        self.nodes.values().try_for_each(|node| node.faults.delay_look_ups(by_ms))
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn controllers(&self) -> Vec<i32> {
        self.of_kind(NodeKind::Controller)
    }

    pub fn brokers(&self) -> Vec<i32> {
        self.of_kind(NodeKind::Broker)
    }

    fn of_kind(&self, kind: NodeKind) -> Vec<i32> {
        self.nodes.iter().filter(|(_, node)| node.kind == kind).map(|(id, _)| *id).collect()
    }

    pub fn broker_address(&self, id: i32) -> String {
        ports::address(&self.host, BROKER_PORT + id as u16 - 1)
    }

    pub fn controller_address(&self, id: i32) -> String {
        ports::address(&self.host, CONTROLLER_PORT + (id - FIRST_CONTROLLER) as u16)
    }

    /// Where a node serves /metrics, /livez and /readyz.
    pub fn metrics_address(&self, id: i32) -> String {
        let port = if id >= FIRST_CONTROLLER {
            METRICS_PORT + 50 + (id - FIRST_CONTROLLER) as u16
        } else {
            METRICS_PORT + id as u16
        };
        ports::address(&self.host, port)
    }

    /// Where a controller serves the quorum and the brokers.
    pub fn quorum_address(&self, id: i32) -> String {
        ports::address(&self.host, QUORUM_PORT + (id - FIRST_CONTROLLER) as u16)
    }

    /// The Kafka addresses of all brokers, as clients know them.
    pub fn bootstrap(&self) -> String {
        let fronts = self.links().into_iter().filter(|link| link.kind == LinkKind::Clients);
        let addresses: Vec<_> = match self.spec.linked {
            true => fronts.map(|link| link.front).collect(),
            false => self.brokers().into_iter().map(|id| self.broker_address(id)).collect(),
        };
        addresses.join(",")
    }

    /// Every listener that links stand before, whether or not they do.
    pub fn links(&self) -> Vec<LinkAddress> {
        let link = |kind, node, port: u16| LinkAddress {
            kind,
            node,
            front: ports::address(&self.host, port + FRONT),
            back: ports::address(&self.host, port),
        };
        let mut links = Vec::new();
        for id in self.brokers() {
            links.push(link(LinkKind::Clients, id, BROKER_PORT + id as u16 - 1));
            links.push(link(LinkKind::Brokers, id, INTERNAL_PORT + id as u16));
        }
        for id in self.controllers() {
            links.push(link(LinkKind::Quorum, id, QUORUM_PORT + (id - FIRST_CONTROLLER) as u16));
        }
        links
    }

    /// The Kafka addresses of all controllers.
    pub fn bootstrap_controller(&self) -> String {
        let addresses: Vec<_> =
            self.controllers().into_iter().map(|id| self.controller_address(id)).collect();
        addresses.join(",")
    }

    /// A node's log directory.
    pub fn data_directory(&self, id: i32) -> PathBuf {
        let node = &self.nodes[&id];
        self.data_directory_of(id, node.properties.parent().unwrap_or(Path::new("/")))
    }

    fn data_directory_of(&self, id: i32, node: &Path) -> PathBuf {
        self.spec.data.get(&id).cloned().unwrap_or_else(|| node.join("data"))
    }

    /// One of a broker's further log directories, from 2 on.
    pub fn further_directory(&self, id: i32, number: usize) -> PathBuf {
        self.data_directory(id).with_file_name(format!("data-{number}"))
    }

    /// A node's properties file.
    pub fn properties(&self, id: i32) -> &Path {
        &self.nodes[&id].properties
    }

    /// Changes a node's properties file for the next start. The value `-` removes the key.
    pub fn set_properties(&self, id: i32, changes: &[(&str, &str)]) -> Result<()> {
        let old = fs::read_to_string(self.properties(id))?;
        let is_kept = |line: &&str| changes.iter().all(|(key, _)| line.split('=').next() != Some(key));
        let kept = old.lines().filter(is_kept).map(|line| format!("{line}\n"));
        let new =
            changes.iter().filter(|(_, value)| *value != "-").map(|(key, value)| format!("{key}={value}\n"));
        Ok(fs::write(self.properties(id), kept.chain(new).collect::<String>())?)
    }

    /// What a node has logged so far.
    pub fn log(&self, id: i32) -> String {
        self.nodes.get(&id).and_then(|node| fs::read_to_string(&node.log).ok()).unwrap_or_default()
    }

    /// Runs the operator's command against this cluster; gives exit code, output, error output.
    pub fn kagami(&self, arguments: &[&str]) -> Result<(i32, String, String)> {
        let output = Command::new(binary("kagami")?).args(arguments).stdin(Stdio::null()).output()?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok((output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr)))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.values_mut() {
            if let Some(child) = &mut node.child {
                let _ = child.kill();
                let _ = child.wait();
            }
        }
        // A failed test's logs are worth more than a tidy disk, when asked for.
        if std::env::var_os("KAGAMI_KEEP").is_some() {
            self.directory.disable_cleanup(true);
        }
        // So each test also shows that the checks of the brokers raise no false alarm.
        for (id, node) in self.nodes.iter().filter(|_| !std::thread::panicking()) {
            assert_eq!(node.faults.unexpected_violation(&self.log(*id)), None, "node {id}");
        }
    }
}

fn has_running_thread(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let mut stats = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    stats.any(|stat| stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with(['R', 'S', 'D'])))
}

pub(crate) fn signal(pid: u32, name: &str) -> Result<()> {
    let status = crate::process::kill(name, pid.into()).status()?;
    ensure!(status.success(), "kill -{name} {pid}: {status}");
    Ok(())
}

/// A program of this workspace: in `KAGAMI_BIN`, or else beside the running test or program.
pub fn binary(name: &str) -> Result<PathBuf> {
    if let Some(directory) = std::env::var_os("KAGAMI_BIN") {
        return Ok(PathBuf::from(directory).join(name));
    }
    let own = std::env::current_exe()?;
    // Cargo keeps a test in `build/PACKAGE/HASH/out`, below the folder of the programs.
    for directory in own.ancestors().skip(1).take(5) {
        let candidate = directory.join(name);
        if candidate.is_file() {
            return Ok(candidate);
        }
    }
    bail!("{name} is not beside {}; build the workspace first", own.display())
}

fn random_uuid() -> Result<String> {
    let output = Command::new(binary("kagami")?).args(["storage", "random-uuid"]).output()?;
    ensure!(output.status.success(), "storage random-uuid failed");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
