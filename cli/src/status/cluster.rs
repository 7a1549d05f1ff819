//! PURE: nodes, disks and partitions of a cluster, and what is wrong with them.

use std::collections::BTreeSet;

use common::mirror::synchronous::status::{HoldStatus, join_holds};
use protocol::ErrorCode;
use protocol::mirror::synchronous::DescribedHold;
use protocol::mirror::transactions::RefusedCommits;

use super::model::{Finding, Names, Next, Tone};
use super::{refused_commits, synchronous};
use crate::words::{bytes, clock, count, number, some_of};

const FILLING_PERCENT: u64 = 85;
const FULL_PERCENT: u64 = 98;
const CERTIFICATE_WARNING_MS: i64 = 14 * 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Broker,
    Controller,
    ActiveController,
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Role::Broker => "broker",
            Role::Controller => "controller",
            Role::ActiveController => "active controller",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Program {
    pub version: Option<String>,
    /// The cluster's metadata level, as this node knows the level.
    pub level: Option<i16>,
    pub highest_level: Option<i16>,
    /// Of the listener that the command is connected to.
    pub certificate_ends_ms: Option<i64>,
}

#[derive(Clone, Debug)]
pub struct Disk {
    pub path: String,
    pub is_online: bool,
    pub size_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
}

impl Disk {
    pub fn used_percent(&self) -> Option<u64> {
        let size = self.size_bytes?;
        size.saturating_sub(self.free_bytes?).saturating_mul(100).checked_div(size)
    }
}

#[derive(Clone, Debug)]
pub struct Node {
    pub id: i32,
    pub role: Role,
    pub address: String,
    /// Why the node does not count as answering.
    pub trouble: Option<String>,
    pub program: Program,
    /// Empty: not known.
    pub disks: Vec<Disk>,
    /// The partitions that the broker's coordinators cannot load. `None`: not known.
    pub failing_coordinator_partitions: Option<Vec<String>>,
    /// Of the topics that belong to no mirror.
    pub log_damage: Vec<String>,
    pub login_trouble: Option<String>,
    pub refused_commits: Option<RefusedCommits>,
    /// The synchronous copies for which the broker waits.
    pub holds: Vec<DescribedHold>,
    pub is_fenced: bool,
}

impl Node {
    pub fn new(id: i32, role: Role, address: String) -> Node {
        Node {
            id,
            role,
            address,
            trouble: None,
            program: Program::default(),
            disks: Vec::new(),
            failing_coordinator_partitions: None,
            log_damage: Vec::new(),
            login_trouble: None,
            refused_commits: None,
            holds: Vec::new(),
            is_fenced: false,
        }
    }

    fn findings(&self, now_ms: i64) -> Vec<Finding> {
        let node = format!("{} {}", self.role.name(), self.id);
        let mut found = Vec::new();
        if let Some(why) = &self.trouble {
            found.push(
                Finding::new(Tone::Bad, format!("NO ANSWER from {node}: {why}."))
                    .then(Next::runbook("node-down")),
            );
        }
        if let Some(failing) = self.failing_coordinator_partitions.as_ref().filter(|list| !list.is_empty()) {
            let text = format!(
                "A coordinator on {node} CANNOT LOAD {}. Groups, transactions or mirrors with their state there \
                 cannot work. The broker's log tells why.",
                some_of(failing)
            );
            found.push(Finding::new(Tone::Bad, text).then(Next::runbook("disk-full")));
        }
        if let Some(why) = &self.login_trouble {
            found.push(Finding::new(Tone::Bad, format!("NO LOGINS at {node}: {why}. Its log tells why.")));
        }
        found.extend(self.refused_commits.as_ref().and_then(|told| refused_commits::finding(told, &node)));
        for damage in &self.log_damage {
            found.push(
                Finding::new(Tone::Bad, format!("DAMAGE in {damage}.")).then(Next::runbook("not-ready")),
            );
        }
        for disk in &self.disks {
            let path = &disk.path;
            if !disk.is_online {
                found.push(Finding::new(Tone::Bad, format!("Log directory {path} of {node} is OFFLINE.")));
            } else if let (Some(used @ FILLING_PERCENT..), Some(free)) =
                (disk.used_percent(), disk.free_bytes)
            {
                let tone = if used >= FULL_PERCENT { Tone::Bad } else { Tone::Note };
                let text =
                    format!("The disk of {path} on {node} is {used} % full, with {} free.", bytes(free));
                found.push(Finding::new(tone, text).then(Next::runbook("disk-full")));
            }
        }
        if let Some(ends_ms) =
            self.program.certificate_ends_ms.filter(|at| *at < now_ms + CERTIFICATE_WARNING_MS)
        {
            let text = format!("The certificate of {node} ends at {}.", clock(ends_ms, now_ms));
            found.push(Finding::new(Tone::Warning, text).then(Next::runbook("certificate-expired")));
        }
        found
    }
}

/// Of the topics that the user may see.
#[derive(Clone, Debug, Default)]
pub struct Partitions {
    pub all: usize,
    pub without_leader: Vec<String>,
    pub small_isr: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct QuorumError {
    pub why: String,
    /// `None`: no answer came, or the answer has no known error code.
    pub code: Option<ErrorCode>,
}

impl From<String> for QuorumError {
    fn from(why: String) -> QuorumError {
        QuorumError { why, code: None }
    }
}

#[derive(Clone, Debug)]
pub struct ClusterFacts {
    pub id: String,
    pub nodes: Vec<Node>,
    /// Why the controllers are not among the nodes.
    pub quorum_error: Option<QuorumError>,
    pub partitions: Option<Partitions>,
}

impl ClusterFacts {
    pub fn level(&self) -> Option<i16> {
        self.nodes.iter().filter_map(|node| node.program.level).max()
    }

    fn answering(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.trouble.is_none())
    }

    pub fn holds(&self) -> Vec<HoldStatus> {
        // A fenced broker leads nothing.
        let brokers = self.nodes.iter().filter(|node| node.role == Role::Broker && !node.is_fenced);
        let (answering, silent): (Vec<_>, Vec<_>) = brokers.partition(|node| node.trouble.is_none());
        join_holds(&Vec::from_iter(answering.iter().map(|node| node.holds.as_slice())), silent.is_empty())
    }

    pub fn summary(&self) -> Vec<String> {
        let kind = if self.quorum_error.is_some() { "brokers" } else { "nodes" };
        let nodes = format!("{} of {} {kind} answer", self.answering().count(), self.nodes.len());
        let partitions = self.partitions.as_ref().map_or("partitions not known".to_owned(), |partitions| {
            let online = partitions.all - partitions.without_leader.len();
            format!("{} of {} online", number(online), count(partitions.all, "partition"))
        });
        let fullest = self.nodes.iter().flat_map(|node| &node.disks).filter_map(Disk::used_percent).max();
        let disks = fullest.map_or("disks not known".to_owned(), |used| format!("fullest disk {used} %"));
        let level = self.level().map(|level| format!(", level {level}")).unwrap_or_default();
        vec![nodes, partitions, disks, format!("version {}{level}", self.versions())]
    }

    fn versions(&self) -> String {
        let known: BTreeSet<&str> =
            self.answering().filter_map(|node| node.program.version.as_deref()).collect();
        let known = Vec::from_iter(known).join(" and ");
        match self.answering().filter(|node| node.program.version.is_none()).count() {
            _ if known.is_empty() => "not known".to_owned(),
            0 => known,
            others => format!("{known} (not known of {})", count(others, "node")),
        }
    }

    /// Only a note: an older broker cannot tell, and a rolling upgrade waits for exit code 0 after each restart.
    fn untold_coordinators(&self) -> Option<Finding> {
        let brokers = self.answering().filter(|node| node.role == Role::Broker);
        let untold = brokers.filter(|node| node.failing_coordinator_partitions.is_none());
        let untold: Vec<String> = untold.map(|node| format!("broker {}", node.id)).collect();
        let text = format!("It is not known whether the coordinators work on {}.", some_of(&untold));
        (!untold.is_empty()).then(|| Finding::new(Tone::Note, text))
    }

    pub fn findings(&self, names: &Names, now_ms: i64) -> Vec<Finding> {
        let mut found = synchronous::findings(&self.holds(), names);
        if let Some(QuorumError { why, code }) = &self.quorum_error {
            let text = format!("The QUORUM could not be asked: {why}.");
            // A missing right tells nothing of the quorum's health.
            found.push(if *code == Some(ErrorCode::ClusterAuthorizationFailed) {
                Finding::new(Tone::Bad, format!("{text} The user needs DESCRIBE on the cluster."))
            } else {
                let look = Next::new(format!("quorum describe {}", names.flags), "asks for longer");
                let text = format!("{text} A failover needs an active controller.");
                Finding::new(Tone::Bad, text).then(look).then(Next::runbook("quorum-lost"))
            });
        }
        found.extend(self.nodes.iter().flat_map(|node| node.findings(now_ms)));
        let untold = self.answering().filter(|node| node.role == Role::Broker && node.disks.is_empty());
        found.extend(untold.map(|node| {
            Finding::new(Tone::Warning, format!("The disks of broker {} are not known.", node.id))
        }));
        found.extend(self.untold_coordinators());
        match &self.partitions {
            None => found.push(Finding::new(Tone::Warning, "The partitions are not known.".to_owned())),
            Some(Partitions { without_leader, small_isr, .. }) => {
                let kinds = [
                    (Tone::Bad, without_leader, "WITHOUT LEADER"),
                    (Tone::Warning, small_isr, "with a SMALL ISR"),
                ];
                for (tone, list, what) in kinds.into_iter().filter(|(_, list, _)| !list.is_empty()) {
                    let text = format!("{} {what}: {}.", count(list.len(), "partition"), some_of(list));
                    found.push(Finding::new(tone, text));
                }
            }
        }
        let known_to_all = self.nodes.iter().map(|node| node.program.highest_level).min().flatten();
        if let Some(level) =
            known_to_all.filter(|level| Some(*level) > self.level() && self.quorum_error.is_none())
        {
            let next =
                Next::new(format!("quorum upgrade {} --dry-run", names.flags), "what the new level means");
            found.push(Finding::new(Tone::Note, format!("All nodes can work at level {level}.")).then(next));
        }
        found
    }
}
