//! Asks all nodes of a cluster at once, with one time limit, so that a node that hangs hides nothing but itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::client::{ClientError, Connection, Dialer, Staggered, find_current};
use common::config::HostPort;
use common::metadata::features::METADATA_FEATURE;
use common::network::resolver::Deadline;
use common::process::clock::{Clock, SystemClock};
use common::process::concurrent::join_all;
use common::service::api_versions::{PROGRAM_VERSION_TAG, STATUS_SOFTWARE};
use kagami_report::status::report::{
    self, ClusterReport, Disk, Node, Partitions, Program, QuorumError, Role,
};
use kagami_report::status::{Handshake, Status};
use protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse, ListPartitionReassignmentsRequest, MetadataRequest, MetadataResponse,
};
use protocol::mirror::alter_fence::ListedFence;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::list_mirrors::ListMirrorsRequest;
use protocol::mirror::{DescribeMirrorsRequest, cluster_report};
use protocol::{ApiKey, ApiRequest};
use tokio::sync::Mutex;

use crate::admin::metadata::cluster_id;
use crate::failure::Failure;
use crate::session::Session;
use crate::site::{CLIENT_ID, Site};

/// An address gets this lead before the next address is asked too.
const LEAD: Duration = Duration::from_millis(100);
/// A firewall may keep operators from the controllers. Then only their versions stay unknown.
const CONTROLLER_PATIENCE: Duration = Duration::from_millis(500);
const OTHER_SITE_PATIENCE: Duration = Duration::from_secs(1);
const FIRST_VERSION_WITH_FENCED_BROKERS: i16 = 2;

pub fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}

/// `Err`: why the node could not be asked.
type Asked<T> = Result<T, String>;
/// The brokers that each running reassignment adds, by `topic-index`.
type Adding = BTreeMap<String, Vec<i32>>;

/// Keeps its connections from one look to the next.
pub struct Observer {
    site: Site,
    dialer: Dialer,
    limit: Duration,
    deadline: Deadline,
    /// The address that answered last stands first.
    addresses: Vec<String>,
    idle: Mutex<BTreeMap<String, Vec<Connection>>>,
    /// These addresses have refused TLS or the login.
    distrusting: Mutex<BTreeSet<String>>,
    /// The first refusal of this look. It explains more than the silence of another address.
    failed_handshake: Mutex<Option<(Handshake, String)>>,
    /// Since the credentials were read.
    was_refused: AtomicBool,
    /// The names of the cluster files that have answered, by cluster id.
    known_clusters: BTreeMap<String, String>,
}

impl Observer {
    pub fn new(site: &Site, limit: Duration) -> Result<Observer, Failure> {
        Ok(Observer {
            site: site.clone(),
            dialer: Dialer { security: site.security()?, ..Dialer::new("kagami") },
            limit,
            deadline: Deadline::after(limit),
            addresses: site.addresses().addresses.clone(),
            idle: Mutex::default(),
            distrusting: Mutex::default(),
            failed_handshake: Mutex::default(),
            was_refused: AtomicBool::new(false),
            known_clusters: BTreeMap::new(),
        })
    }

    /// `source_of` finds the cluster that a mirror copies from.
    pub async fn look(&mut self, source_of: &(dyn Fn(&DescribedMirror) -> Option<Site> + Sync)) -> Status {
        // The console outlives certificates and passwords, so its files may have newer ones.
        if self.was_refused.swap(false, Ordering::Relaxed)
            && let Ok(security) = self.site.security()
        {
            self.dialer.security = security;
        }
        self.deadline = Deadline::after(self.limit);
        let are_controllers = self.site.addresses().are_controllers;
        let seen = match are_controllers {
            true => Box::pin(self.see_through_controllers()).await,
            false => Box::pin(self.see_brokers()).await,
        };
        let mut access = self.site.access();
        let (entry, mut report) = match (seen, self.failed_handshake.get_mut().take()) {
            (Ok(seen), _) => seen,
            (Err(_), Some((failed, why))) => return Status::refused(access, now_ms(), failed, &why),
            (Err(why), None) => return Status::unreachable(access, now_ms(), &why),
        };
        #[cfg(debug_assertions)]
        super::ignored_reasons::drop_from(&mut report);
        self.remember(entry, &report.nodes);
        if report.other_production_sites().iter().any(|id| !self.known_clusters.contains_key(*id)) {
            self.known_clusters.extend(Box::pin(names_of_clusters()).await);
        }
        report.known_clusters.clone_from(&self.known_clusters);
        let broker = report.nodes.iter().find(|node| node.role == Role::Broker && node.trouble.is_none());
        if let Some(broker) = broker.filter(|_| are_controllers) {
            access.bootstrap.clone_from(&broker.address);
        }
        let mut status =
            Status::of(report, access, now_ms(), &|mirror| source_of(mirror).map(|site| site.access()));
        for mirror in &mut status.mirrors {
            if !mirror.verdict.name_successor(&mirror.name, &self.known_clusters) {
                self.known_clusters.extend(Box::pin(names_of_clusters()).await);
                mirror.verdict.name_successor(&mirror.name, &self.known_clusters);
            }
        }
        status
    }

    /// Also gives the node that has answered for the whole cluster.
    async fn see_brokers(&self) -> Asked<(String, ClusterReport)> {
        let (entry, cluster) = self.find_entry().await?;
        let brokers = cluster.brokers.iter().map(|broker| {
            let node = Node::new(broker.broker_id.0, Role::Broker, address(&broker.host, broker.port));
            self.broker(Node { is_fenced: broker.is_fenced, ..node })
        });
        let (brokers, voters, metadata, fences) = tokio::join!(
            join_all(brokers),
            self.voters(&entry),
            self.ask(&entry, MetadataRequest::default().with_topics(None)),
            self.fences(&entry),
        );
        let mut partitions = metadata.ok().flatten().map(|answer| partitions(&answer, &Adding::new()));
        if voters.is_ok() && partitions.as_ref().is_some_and(|counted| !counted.small_isr.is_empty()) {
            partitions = Box::pin(self.partitions_with_moves(&entry)).await.or(partitions);
        }
        let mut report =
            ClusterReport { id: cluster.cluster_id.to_string(), partitions, ..Default::default() };
        brokers.into_iter().for_each(|(node, mirrors, at_ms)| report.add_broker(node, mirrors, at_ms));
        Ok((entry, completed(report, voters, fences)))
    }

    /// The metadata is read after the moves, so that a move that ends in between does not look like a fault.
    async fn partitions_with_moves(&self, entry: &str) -> Option<Partitions> {
        let moves = self.ask(entry, ListPartitionReassignmentsRequest::default()).await.ok().flatten()?;
        let mut adding = Adding::new();
        for topic in &moves.topics {
            for one in &topic.partitions {
                let name = format!("{}-{}", topic.name.0.as_str(), one.partition_index);
                adding.insert(name, one.adding_replicas.iter().map(|id| id.0).collect());
            }
        }
        let metadata = self.ask(entry, MetadataRequest::default().with_topics(None)).await.ok().flatten()?;
        Some(partitions(&metadata, &adding))
    }

    /// `--bootstrap-controller`: the active controller asks the brokers, so the command needs no way to them.
    async fn see_through_controllers(&self) -> Asked<(String, ClusterReport)> {
        let mut tries = Staggered::new(LEAD, self.limit / 4);
        for address in &self.addresses {
            tries.push(self.follow_to_active(address.clone()));
        }
        let (entry, gathered) = tries.first_success().await.ok_or("no address is known")??;
        let report = ClusterReport::of_controller(gathered, now_ms());
        let (voters, fences) = tokio::join!(self.voters(&entry), self.fences(&entry));
        Ok((entry, completed(report, voters, fences)))
    }

    async fn follow_to_active(&self, mut address: String) -> Asked<(String, cluster_report::ClusterReport)> {
        let request = DescribeMirrorsRequest { ask_brokers: true, summary_only: true, ..Default::default() };
        let mut answer = self.ask(&address, request.clone()).await?.unwrap_or_default();
        if let Some(active) = answer.cluster.as_ref().and_then(|report| report.active_address.as_deref()) {
            address = active.to_owned();
            answer = self.ask(&address, request).await?.unwrap_or_default();
        }
        if let Some(refusal) = answer.mirrors.first() {
            check(&address, refusal.error_code, refusal.error_message.as_deref())?;
        }
        let not_told = || format!("{address} is a broker, so use --bootstrap-server");
        let report = answer.cluster.ok_or_else(not_told)?;
        Ok((address, report))
    }

    fn remember(&mut self, entry: String, nodes: &[Node]) {
        let are_controllers = self.site.addresses().are_controllers;
        let alike = nodes
            .iter()
            .filter(|node| (node.role != Role::Broker) == are_controllers && !node.address.is_empty());
        let known = alike.map(|node| &node.address).chain(&self.site.addresses().addresses);
        let others: BTreeSet<String> = known.filter(|address| **address != entry).cloned().collect();
        self.addresses = std::iter::once(entry).chain(others).collect();
    }

    async fn find_entry(&self) -> Asked<(String, DescribeClusterResponse)> {
        let mut tries = Staggered::new(LEAD, self.limit / 4);
        for address in &self.addresses {
            tries.push(self.try_entry(address.clone()));
        }
        tries.first_success().await.unwrap_or_else(|| Err("no address is known".to_owned()))
    }

    async fn try_entry(&self, address: String) -> Asked<(String, DescribeClusterResponse)> {
        let first = self.connect(&address).await?;
        let search = Box::pin(find_current(&self.dialer, first, &self.addresses, self.limit / 4));
        // Without a quorum any broker will do, and the page tells of the quorum.
        let connection = match self.in_time(&address, search).await? {
            Some(current) => current,
            None => self.connect(&address).await?,
        };
        let address = connection.address().to_owned();
        let knows_fenced =
            connection.version_of(ApiKey::DescribeCluster) >= Some(FIRST_VERSION_WITH_FENCED_BROKERS);
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(knows_fenced);
        let answer = self.ask_on(connection, request).await?;
        let answer = answer.ok_or_else(|| format!("{address} does not serve DescribeCluster"))?;
        check(&address, answer.error_code, answer.error_message.as_deref())?;
        Ok((address, answer))
    }

    async fn in_time<T>(
        &self,
        address: &str,
        work: impl Future<Output = Result<T, ClientError>>,
    ) -> Asked<T> {
        let ended = self.deadline.limit(work).await.ok_or_else(|| format!("{address}: timed out"))?;
        let refusal = match &ended {
            Err(error @ ClientError::Tls { .. }) => Some((Handshake::Tls, error.to_string())),
            Err(error @ ClientError::Login { .. }) => Some((Handshake::Authentication, error.to_string())),
            _ => None,
        };
        if let Some(refusal) = refusal {
            self.failed_handshake.lock().await.get_or_insert(refusal);
            self.was_refused.store(true, Ordering::Relaxed);
            self.distrusting.lock().await.insert(address.to_owned());
        }
        ended.map_err(|error| error.to_string())
    }

    async fn connect(&self, address: &str) -> Asked<Connection> {
        let idle = self.idle.lock().await.get_mut(address).and_then(Vec::pop);
        match idle.filter(Connection::is_usable) {
            Some(connection) => Ok(connection),
            None => self.in_time(address, self.dialer.connect(address)).await,
        }
    }

    /// `None`: the node does not serve the API. Apache Kafka has no mirrors, and with ZooKeeper no quorum.
    async fn ask<R: ApiRequest>(&self, address: &str, request: R) -> Asked<Option<R::Response>> {
        let connection = self.connect(address).await?;
        self.ask_on(connection, request).await
    }

    async fn ask_on<R: ApiRequest>(
        &self,
        mut connection: Connection,
        request: R,
    ) -> Asked<Option<R::Response>> {
        let address = connection.address().to_owned();
        let answer = match connection.version_of(R::KEY) {
            Some(_) => Some(self.in_time(&address, Box::pin(connection.ask(request))).await?),
            None => None,
        };
        self.idle.lock().await.entry(address).or_default().push(connection);
        Ok(answer)
    }

    async fn program(&self, address: &str) -> Asked<Program> {
        let connection = self.connect(address).await?;
        let certificate_ends_ms =
            connection.peer_certificate().map(|found| found.not_after.saturating_mul(1_000));
        let request = ApiVersionsRequest {
            client_software_name: STATUS_SOFTWARE.into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let answer = self.ask_on(connection, request).await?.unwrap_or_default();
        let version = answer.unknown_tagged_fields.get(&PROGRAM_VERSION_TAG);
        let level = answer.finalized_features.iter().find(|feature| *feature.name == *METADATA_FEATURE);
        let highest = answer.supported_features.iter().find(|feature| *feature.name == *METADATA_FEATURE);
        Ok(Program {
            version: version.map(|version| String::from_utf8_lossy(version).into_owned()),
            level: level.map(|feature| feature.max_version_level),
            highest_level: highest.map(|feature| feature.max_version),
            certificate_ends_ms,
        })
    }

    async fn broker(&self, mut node: Node) -> (Node, Vec<DescribedMirror>, i64) {
        let told = match node.is_fenced {
            true => Err("the controllers have fenced this broker".to_owned()),
            false => self.ask_broker(&mut node).await,
        };
        node.trouble = told.as_ref().err().cloned();
        let (mirrors, at_ms) = told.unwrap_or_default();
        (node, mirrors, at_ms)
    }

    /// Also gives the time of the answer.
    async fn ask_broker(&self, node: &mut Node) -> Asked<(Vec<DescribedMirror>, i64)> {
        node.program = self.program(&node.address).await?;
        let request = DescribeMirrorsRequest {
            include_led_elsewhere: true,
            summary_only: true,
            include_readiness: true,
            include_refused_commits: true,
            include_tier: true,
            ..Default::default()
        };
        let answer = self.ask(&node.address, request).await?.unwrap_or_default();
        node.failing_coordinator_partitions = answer
            .failing_coordinator_partitions
            .map(|names| names.iter().map(|name| name.to_string()).collect());
        node.login_trouble = answer.login_trouble.as_deref().map(str::to_owned);
        node.log_damage = answer.log_damage;
        if answer.certificate_ends_ms >= 0 {
            let seen = node.program.certificate_ends_ms.unwrap_or(i64::MAX);
            node.program.certificate_ends_ms = Some(seen.min(answer.certificate_ends_ms));
        }
        node.refused_commits = answer.refused_commits;
        node.holds = answer.holds;
        node.site = answer.site;
        node.evidence = answer.evidence;
        node.tier = answer.tier;
        node.not_tiered = answer.not_tiered;
        let at_ms = now_ms();
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        node.disks = self.ask(&node.address, request).await.ok().flatten().map(disks).unwrap_or_default();
        Ok((answer.mirrors, at_ms))
    }

    async fn voters(&self, entry: &str) -> Result<Vec<Node>, QuorumError> {
        let Some(answer) = self.ask(entry, crate::admin::quorum::request()).await? else {
            return Ok(Vec::new());
        };
        Ok(join_all(report::voters(&answer)?.into_iter().map(|node| self.with_program(node))).await)
    }

    async fn with_program(&self, mut node: Node) -> Node {
        // Controllers may have other logins than brokers. A refused login each second would fill their log.
        let distrusts = self.distrusting.lock().await.contains(&node.address);
        if node.trouble.is_none() && !distrusts {
            let asked = tokio::time::timeout(CONTROLLER_PATIENCE, self.program(&node.address)).await;
            let own = asked.ok().and_then(Result::ok).unwrap_or_default();
            // The quorum's word comes first, because the HTTP API has no other.
            let certificate_ends_ms = node.program.certificate_ends_ms.or(own.certificate_ends_ms);
            node.program = Program { certificate_ends_ms, ..own };
        }
        node
    }

    async fn fences(&self, entry: &str) -> Asked<Vec<ListedFence>> {
        let answer = self.ask(entry, ListMirrorsRequest::default()).await?.unwrap_or_default();
        check(entry, answer.error_code, answer.error_message.as_deref()).map(|()| answer.fences)
    }
}

/// A cluster knows another site only by its id. The operator knows it by the name of a file.
async fn identify(site: Site) -> Option<(String, String)> {
    let mut session = Session::new(&site, OTHER_SITE_PATIENCE, CLIENT_ID).ok()?;
    let id =
        tokio::time::timeout(OTHER_SITE_PATIENCE, Box::pin(cluster_id(&mut session))).await.ok()?.ok()?;
    Some((id.to_string(), site.name().to_owned()))
}

/// The names of the cluster files whose clusters answer, by cluster id.
pub async fn names_of_clusters() -> BTreeMap<String, String> {
    let sites = Vec::from_iter(Site::all_known());
    let identified = Box::pin(join_all(sites.into_iter().map(identify))).await;
    identified.into_iter().flatten().rev().collect()
}

fn completed(
    mut report: ClusterReport,
    voters: Result<Vec<Node>, QuorumError>,
    fences: Asked<Vec<ListedFence>>,
) -> ClusterReport {
    report.add_voters(voters);
    match fences {
        Ok(fences) => ClusterReport { fences, ..report },
        Err(why) => ClusterReport { fences_error: Some(why), ..report },
    }
}

fn check(what: &str, code: i16, message: Option<&str>) -> Asked<()> {
    if code == 0 { Ok(()) } else { Err(Failure::words(what, code, message)) }
}

fn address(host: &str, port: i32) -> String {
    HostPort { host: host.to_owned(), port: u16::try_from(port).unwrap_or(0) }.to_string()
}

fn disks(answer: DescribeLogDirsResponse) -> Vec<Disk> {
    let disks = answer.results.into_iter().map(|result| Disk {
        path: result.log_dir.to_string(),
        is_online: result.error_code == 0,
        size_bytes: u64::try_from(result.total_bytes).ok(),
        free_bytes: u64::try_from(result.usable_bytes).ok(),
    });
    disks.collect()
}

fn partitions(answer: &MetadataResponse, adding: &Adding) -> Partitions {
    let mut counted = Partitions { moving: adding.len(), ..Partitions::default() };
    for topic in &answer.topics {
        for partition in &topic.partitions {
            let topic = topic.name.as_ref().map_or("", |name| name.as_str());
            let name = || format!("{topic}-{}", partition.partition_index);
            let is_added = |id: i32| adding.get(&name()).is_some_and(|added| added.contains(&id));
            let replicas = &partition.replica_nodes;
            counted.all += 1;
            counted.brokers_with_replicas.extend(replicas.iter().map(|id| id.0));
            let lagging = replicas.iter().filter(|id| !partition.isr_nodes.contains(id) && !is_added(id.0));
            let lagging = Vec::from_iter(lagging.map(|id| id.0));
            if partition.leader_id.0 < 0 {
                counted.without_leader.push(name());
            } else if !lagging.is_empty() {
                counted.small_isr.push(name());
                counted.lagging_brokers.extend(lagging);
            }
        }
    }
    counted
}
