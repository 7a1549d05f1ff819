//! Asks all nodes of a cluster at once, with one time limit, so that a node that hangs hides nothing but itself.

mod controllers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::client::{ClientError, Connection, Dialer, Staggered, find_current};
use common::config::HostPort;
use common::metadata::features::METADATA_FEATURE;
use common::process::clock::{Clock, SystemClock};
use common::service::api_versions::{PROGRAM_VERSION_TAG, STATUS_SOFTWARE};
use futures::future::join_all;
use protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse, DescribeQuorumResponse, MetadataRequest, MetadataResponse,
};
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::list_mirrors::ListMirrorsRequest;
use protocol::{ApiKey, ApiRequest, ErrorCode};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::cluster::{ClusterFacts, Disk, Node, Partitions, Program, QuorumError, Role};
use super::mirror::{MirrorStatus, Told};
use super::model::{Finding, Names, Next, Status, Tone};
use super::notice::notice;
use crate::failure::Failure;
use crate::site::Site;

/// An address gets this lead before the next address is asked too.
const LEAD: Duration = Duration::from_millis(100);
/// A firewall may keep operators from the controllers. Then only their versions stay unknown.
const CONTROLLER_PATIENCE: Duration = Duration::from_millis(500);
/// A voter is away if the active controller has not heard of the voter for so long.
const VOTER_AWAY_MS: i64 = 3_000;
const FIRST_VERSION_WITH_FENCED_BROKERS: i16 = 2;

pub fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}

/// `Err`: why the node could not be asked.
type Asked<T> = Result<T, String>;

/// What the nodes have told in one look.
struct Seen {
    /// The node that has answered for the whole cluster.
    entry: String,
    cluster_id: String,
    brokers: Vec<(Node, Vec<Told>)>,
    voters: Result<Vec<Node>, QuorumError>,
    partitions: Option<Partitions>,
    fences: Vec<Finding>,
}

/// Keeps its connections from one look to the next.
pub struct Observer {
    site: Site,
    dialer: Dialer,
    limit: Duration,
    deadline: Instant,
    /// The address that answered last stands first.
    addresses: Vec<String>,
    idle: Mutex<BTreeMap<String, Vec<Connection>>>,
    /// These addresses have refused TLS or the login.
    distrusting: Mutex<BTreeSet<String>>,
}

impl Observer {
    pub fn new(site: &Site, limit: Duration) -> Result<Observer, Failure> {
        Ok(Observer {
            site: site.clone(),
            dialer: Dialer { security: site.security()?, ..Dialer::new("kagami") },
            limit,
            deadline: Instant::now(),
            addresses: site.addresses().addresses.clone(),
            idle: Mutex::default(),
            distrusting: Mutex::default(),
        })
    }

    /// `source_of` finds the cluster that a mirror copies from.
    pub async fn look(&mut self, source_of: &(dyn Fn(&DescribedMirror) -> Option<Site> + Sync)) -> Status {
        self.deadline = Instant::now() + self.limit;
        let names = Names { name: self.site.name().to_owned(), flags: self.site.flags() };
        let seen = match self.site.addresses().are_controllers {
            true => Box::pin(self.see_through_controllers()).await,
            false => Box::pin(self.see_brokers()).await,
        };
        let Seen { entry, cluster_id, brokers, voters, partitions, fences } = match seen {
            Ok(seen) => seen,
            Err(why) if self.site.addresses().are_controllers => {
                return Status {
                    without_facts: "NO CONTROLLER GIVES THE STATUS",
                    ..Status::unreachable(names, now_ms(), &why)
                };
            }
            Err(why) => return Status::unreachable(names, now_ms(), &why),
        };
        let (mut nodes, told): (Vec<Node>, Vec<Vec<Told>>) = brokers.into_iter().unzip();
        let bootstrap = self.broker_bootstrap(&nodes);
        let quorum_error = voters.map(|voters| nodes.extend(voters)).err();
        self.remember(entry, &nodes);
        let facts = ClusterFacts { id: cluster_id, nodes, quorum_error, partitions };
        let mut by_mirror: BTreeMap<String, Vec<Told>> = BTreeMap::new();
        for told in told.into_iter().flatten() {
            by_mirror.entry(told.mirror.mirror_name.to_string()).or_default().push(told);
        }
        let now_ms = now_ms();
        let mirrors = by_mirror.values().filter_map(|told| {
            let source = source_of(&told.first()?.mirror);
            let source = source.map(|site| Names { name: site.name().to_owned(), flags: site.flags() });
            let mut mirror = MirrorStatus::of(told, source, now_ms)?;
            // A fenced broker leads nothing, so the verdict needs no part of it.
            for node in facts.nodes.iter().filter(|node| node.role == Role::Broker && !node.is_fenced) {
                if told.iter().all(|told| told.broker != node.id) {
                    mirror.verdict.add_unknown(format!("broker {} has not told of this mirror", node.id));
                    mirror.join_sync(told, false);
                }
            }
            mirror.verdict.address_commands(&names.flags, &bootstrap);
            Some(mirror)
        });
        let mirrors = mirrors.collect();
        Status::of(names, now_ms, facts, mirrors, fences)
    }

    async fn see_brokers(&self) -> Asked<Seen> {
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
        let partitions = metadata.ok().flatten().as_ref().map(partitions);
        Ok(Seen { entry, cluster_id: cluster.cluster_id.to_string(), brokers, voters, partitions, fences })
    }

    /// For Kafka's tools in a mending command.
    fn broker_bootstrap(&self, brokers: &[Node]) -> String {
        match brokers.iter().find(|node| node.trouble.is_none()) {
            Some(broker) if self.site.addresses().are_controllers => broker.address.clone(),
            _ => self.site.bootstrap(),
        }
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
        let ended = timeout_at(self.deadline, work).await.map_err(|_| format!("{address}: timed out"))?;
        if ended.as_ref().is_err_and(ClientError::is_distrust) {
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

    async fn broker(&self, mut node: Node) -> (Node, Vec<Told>) {
        let told = match node.is_fenced {
            true => Err("the controllers have fenced this broker".to_owned()),
            false => self.ask_broker(&mut node).await,
        };
        node.trouble = told.as_ref().err().cloned();
        (node, told.unwrap_or_default())
    }

    async fn ask_broker(&self, node: &mut Node) -> Asked<Vec<Told>> {
        node.program = self.program(&node.address).await?;
        let request = DescribeMirrorsRequest {
            include_led_elsewhere: true,
            summary_only: true,
            include_readiness: true,
            include_refused_commits: true,
            ..Default::default()
        };
        let answer = self.ask(&node.address, request).await?.unwrap_or_default();
        node.failing_coordinator_partitions = answer
            .failing_coordinator_partitions
            .map(|names| names.iter().map(|name| name.to_string()).collect());
        node.login_trouble = answer.login_trouble.as_deref().map(str::to_owned);
        node.log_damage = answer.log_damage.iter().map(crate::verdict::sentence).collect();
        node.refused_commits = answer.refused_commits;
        node.holds = answer.holds;
        let (broker, at_ms) = (node.id, now_ms());
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        node.disks = self.ask(&node.address, request).await.ok().flatten().map(disks).unwrap_or_default();
        Ok(answer.mirrors.into_iter().map(|mirror| Told { broker, at_ms, mirror }).collect())
    }

    async fn voters(&self, entry: &str) -> Result<Vec<Node>, QuorumError> {
        let Some(answer) = self.ask(entry, crate::quorum::describe::request()).await? else {
            return Ok(Vec::new());
        };
        Ok(join_all(voters(&answer)?.into_iter().map(|node| self.with_program(node))).await)
    }

    async fn with_program(&self, mut node: Node) -> Node {
        // Controllers may have other logins than brokers. A refused login each second would fill their log.
        let distrusts = self.distrusting.lock().await.contains(&node.address);
        if node.trouble.is_none() && !distrusts {
            let asked = tokio::time::timeout(CONTROLLER_PATIENCE, self.program(&node.address)).await;
            node.program = asked.ok().and_then(Result::ok).unwrap_or_default();
        }
        node
    }

    async fn fences(&self, entry: &str) -> Vec<Finding> {
        let listed = self.ask(entry, ListMirrorsRequest::default()).await.and_then(|answer| {
            let answer = answer.unwrap_or_default();
            check(entry, answer.error_code, answer.error_message.as_deref()).map(|()| answer.fences)
        });
        let fences = match listed {
            Ok(fences) => fences,
            Err(why) => {
                return vec![Finding::new(Tone::Warning, format!("The fences are not known: {why}."))];
            }
        };
        let findings = fences.iter().map(|fence| {
            let notice = notice(fence, self.site.name());
            let next = notice.next.into_iter().map(|(command, why)| Next { command, why }).collect();
            Finding {
                tone: if notice.needs_person { Tone::Bad } else { Tone::Note },
                text: notice.text,
                next,
            }
        });
        findings.collect()
    }
}

fn check(what: &str, code: i16, message: Option<&str>) -> Asked<()> {
    if code == 0 { Ok(()) } else { Err(Failure::words(what, code, message)) }
}

fn check_quorum(code: i16, message: Option<&str>) -> Result<(), QuorumError> {
    check("DescribeQuorum", code, message)
        .map_err(|why| QuorumError { why, code: ErrorCode::from_code(code) })
}

fn address(host: &str, port: i32) -> String {
    HostPort { host: host.to_owned(), port: u16::try_from(port).unwrap_or(0) }.to_string()
}

fn voters(answer: &DescribeQuorumResponse) -> Result<Vec<Node>, QuorumError> {
    check_quorum(answer.error_code, answer.error_message.as_deref())?;
    let quorum = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
    let quorum = quorum.ok_or_else(|| "the answer is empty".to_owned())?;
    check_quorum(quorum.error_code, quorum.error_message.as_deref())?;
    // All these times are of the active controller's clock.
    let heard = quorum.current_voters.iter().chain(&quorum.observers).map(|node| node.last_fetch_timestamp);
    let newest_ms = heard.max().unwrap_or(-1);
    let voters = quorum.current_voters.iter().map(|voter| {
        let known = answer.nodes.iter().find(|node| node.node_id == voter.replica_id);
        let listener = known.and_then(|node| node.listeners.first());
        let at = listener.map(|listener| address(&listener.host, listener.port.into())).unwrap_or_default();
        let leads = voter.replica_id == quorum.leader_id;
        let is_away = !leads && newest_ms.saturating_sub(voter.last_fetch_timestamp) > VOTER_AWAY_MS;
        Node {
            trouble: is_away.then(|| "the active controller does not hear this voter".to_owned()),
            ..Node::new(voter.replica_id.0, if leads { Role::ActiveController } else { Role::Controller }, at)
        }
    });
    Ok(voters.collect())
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

fn partitions(answer: &MetadataResponse) -> Partitions {
    let mut counted = Partitions::default();
    for topic in &answer.topics {
        for partition in &topic.partitions {
            let topic = topic.name.as_ref().map_or("", |name| name.as_str());
            let name = || format!("{topic}-{}", partition.partition_index);
            counted.all += 1;
            if partition.leader_id.0 < 0 {
                counted.without_leader.push(name());
            } else if partition.isr_nodes.len() < partition.replica_nodes.len() {
                counted.small_isr.push(name());
            }
        }
    }
    counted
}
