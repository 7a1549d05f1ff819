//! PURE: what is wrong with the nodes, disks and partitions of a cluster.

use common::words::{bytes, clock, count, number, quoted, some_of};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::ErrorCode;
use protocol::mirror::transactions::RefusedCommits;

use super::command::{Access, Command};
use super::finding::{Finding, Severity, merged};
use super::report::{ClusterReport, Disk, Node, QuorumError, Role};
use super::verdict::Verdict;
use super::{fences, synchronous};

const FILLING_PERCENT: u64 = 85;
const FULL_PERCENT: u64 = 98;
const CERTIFICATE_WARNING_MS: i64 = 14 * 86_400_000;

impl ClusterReport {
    /// Why production could not move here, apart from the mirrors. Lost redundancy is no such reason.
    pub fn verdict(&self) -> Verdict {
        let unknown = |what: String| Reason::new(ReasonCode::NotKnown, what);
        let mut reasons = Vec::from_iter(self.fences.iter().filter_map(fences::reason));
        let here = Access { name: "this cluster".to_owned(), ..Access::default() };
        reasons.extend(self.role_findings(&here).into_iter().map(|(reason, _)| reason));
        reasons.extend(self.closed_by_rebuild());
        reasons.extend(self.without_leader());
        reasons.extend(
            (self.hidden_mirrors > 0).then(|| unknown("the client lacks DESCRIBE on a mirror".into())),
        );
        let mut told = Vec::from_iter(self.holds().into_iter().filter_map(|hold| hold.reason));
        for node in &self.nodes {
            told.extend(node.log_damage.iter().cloned());
            told.extend(node.tier.iter().flat_map(|tier| &tier.reasons).cloned());
            reasons.extend(node.full_disks());
            reasons
                .extend(node.login_trouble.iter().map(|why| unknown(format!("broker {}: {why}", node.id))));
            let failing = node.failing_coordinator_partitions.iter().flatten();
            reasons
                .extend(failing.map(|partition| unknown(format!("a coordinator cannot load {partition}"))));
        }
        told.extend(reasons.iter().map(Reason::described));
        let mut verdict = Verdict::default();
        verdict.add(Some(told));
        self.missing_parts(|node| node.trouble.is_none())
            .into_iter()
            .for_each(|what| verdict.add_unknown(what));
        for broker in self.nodes.iter().filter(|node| node.role == Role::Broker && !node.is_fenced) {
            verdict.add_evidence(broker.evidence.as_deref());
        }
        verdict.conclude();
        verdict
    }

    fn without_leader(&self) -> Option<Reason> {
        let names = &self.partitions.as_ref()?.without_leader;
        (!names.is_empty() && !self.awaits_placement())
            .then(|| Reason::new(ReasonCode::NoLeader, some_of(names)))
    }
}

impl Node {
    pub fn full_disks(&self) -> impl Iterator<Item = Reason> {
        self.disks.iter().filter_map(|disk| full(self, disk))
    }
}

fn usage(node: &Node, disk: &Disk, from_percent: u64) -> Option<String> {
    let used = disk.used_percent().filter(|used| disk.is_online && *used >= from_percent)?;
    Some(format!("{} on {} is {used} % full, with {} free", disk.path, node.name(), bytes(disk.free_bytes?)))
}

fn full(node: &Node, disk: &Disk) -> Option<Reason> {
    usage(node, disk, FULL_PERCENT).map(|detail| Reason::new(ReasonCode::DiskFull, detail))
}

fn not_known(severity: Severity, problem: &str) -> Finding {
    Finding::new(ReasonCode::NotKnown.name(), severity, problem)
}

pub fn findings(report: &ClusterReport, here: &Access, now_ms: i64) -> Vec<Finding> {
    let mut found =
        Vec::from_iter(report.fences.iter().map(|listed| report.fence_finding(listed, here, now_ms)));
    found.extend(report.role_findings(here).into_iter().filter_map(|(_, finding)| finding));
    found.extend(report.unaffirmed_roles());
    found.extend(synchronous::of_holds(&report.holds(), &here.name, report.is_rebuilt()));
    found.extend(report.quorum_error.as_ref().map(of_quorum));
    for node in &report.nodes {
        found.extend(of_node(node, now_ms).into_iter().map(|finding| finding.of_nodes([node.id])));
    }
    of_partitions(report, &mut found);
    found.extend(report.verdict().missing_evidence());
    found.extend(report.not_tiered());
    found.extend(report.fences_error.iter().map(|why| {
        not_known(Severity::Attention, "it is not known whether a switchover holds back writes").detail(why)
    }));
    if report.hidden_mirrors > 0 {
        let problem =
            format!("you lack the DESCRIBE permission on {}", count(report.hidden_mirrors, "mirror"));
        found.push(not_known(Severity::Warning, &problem).so("This status says nothing of them."));
    }
    let known_to_all = report.nodes.iter().map(|node| node.program.highest_level).min().flatten();
    if let Some(level) =
        known_to_all.filter(|level| Some(*level) > report.level() && report.quorum_error.is_none())
    {
        found.push(
            Finding::new(
                "upgrade_possible",
                Severity::Note,
                format!("all nodes can work at metadata level {level}"),
            )
            .so("The features of that level stay off until you raise it.")
            .run(Command::kagami("quorum upgrade").with("--dry-run").to("shows what the new level means")),
        );
    }
    merged(found)
}

fn of_quorum(QuorumError { why, code }: &QuorumError) -> Finding {
    // A missing permission tells nothing of the quorum's health.
    if *code == Some(ErrorCode::ClusterAuthorizationFailed) {
        return not_known(Severity::Attention, "you may not ask for the state of the controller quorum")
            .detail(why)
            .fix("give your user DESCRIBE on the cluster.");
    }
    Finding::new("no_quorum", Severity::NotReady, "the controller quorum does not answer")
        .detail(why)
        .so("Without an active controller, no partition can elect a leader, and a failover cannot run.")
        .fix("bring back a majority of the controllers.")
        .run(Command::kagami("quorum describe").to("asks the controllers for longer"))
        .run(Command::runbook("quorum-lost"))
}

fn of_node(node: &Node, now_ms: i64) -> Vec<Finding> {
    let name = node.name();
    let mut found = Vec::from_iter(node.trouble.as_deref().map(|why| down(node, why)));
    if let Some(failing) = node.failing_coordinator_partitions.as_ref().filter(|list| !list.is_empty()) {
        found.push(
            Finding::new(
                "coordinator_fails",
                Severity::NotReady,
                format!("{name} cannot load {}", some_of(failing)),
            )
            .so("The groups, transactions or mirrors whose state is stored there do not work.")
            .fix("read the broker's log, which names the cause.")
            .run(Command::runbook("disk-full")),
        );
    }
    found.extend(node.login_trouble.iter().map(|why| {
        Finding::new("logins_fail", Severity::NotReady, format!("clients cannot authenticate at {name}"))
            .detail(why)
            .so("The broker refuses new connections on that listener.")
            .fix("remove the cause named above. The broker's log has the details.")
    }));
    found.extend(node.refused_commits.as_ref().and_then(|told| refused_commits(told, now_ms)));
    found.extend(node.log_damage.iter().map(|damage| Finding::from(damage).with_runbook()));
    found.extend(node.tier.iter().flat_map(|tier| &tier.reasons).map(|it| Finding::from(it).with_runbook()));
    found.extend(node.disks.iter().filter_map(|disk| of_disk(node, disk)));
    if let Some(ends_ms) = node.program.certificate_ends_ms.filter(|at| *at < now_ms + CERTIFICATE_WARNING_MS)
    {
        found.push(
            Finding::new("certificate_expires", Severity::Attention, "a certificate expires within 14 days")
                .detail(format!("{name}: valid until {}", clock(ends_ms, now_ms)))
                .so("After that time, clients refuse to connect to this node.")
                .fix("renew the certificate.")
                .run(Command::runbook("certificate-expired")),
        );
    }
    if node.role == Role::Broker && node.trouble.is_none() {
        if node.disks.is_empty() {
            let unknown =
                not_known(Severity::Attention, "the state of some disks is not known").detail(&name);
            found.push(
                unknown.fix("give your user DESCRIBE on the cluster. If it has that, read the broker's log."),
            );
        }
        // Only a note: an older broker cannot tell, and a rolling upgrade waits for exit code 0 after each restart.
        if node.failing_coordinator_partitions.is_none() {
            found.push(
                not_known(Severity::Note, "it is not known whether the coordinators work").detail(&name),
            );
        }
    }
    found
}

fn down(node: &Node, why: &str) -> Finding {
    let (severity, consequence) = match node.role {
        Role::Broker if node.is_fenced => (
            Severity::Attention,
            "Other replicas lead its partitions where possible, so the cluster has less redundancy.",
        ),
        Role::Broker => (
            Severity::NotReady,
            "Nothing is known of the partitions that it leads, and clients may not reach them.",
        ),
        _ => (Severity::Attention, "The quorum works only while a majority of the controllers runs."),
    };
    Finding::new("node_down", severity, format!("{} does not answer", node.name()))
        .detail(why)
        .so(consequence)
        .fix("start the node, or restore the network link to it.")
        .run(Command::runbook("node-down"))
}

fn of_disk(node: &Node, disk: &Disk) -> Option<Finding> {
    if !disk.is_online {
        let offline = Finding::new("disk_offline", Severity::Attention, "a log directory is offline")
            .detail(format!("{} on {}", disk.path, node.name()))
            .so("The broker serves no replica from it, so their partitions depend on other brokers.")
            .fix("repair or replace the disk, and restart the broker.");
        return Some(offline);
    }
    let finding = match full(node, disk) {
        Some(reason) => Finding::from(&reason),
        None => Finding::new("disk_filling", Severity::Warning, "a disk is filling up")
            .detail(usage(node, disk, FILLING_PERCENT)?)
            .so("When it is full, the broker refuses writes and mirrors stop copying to it.")
            .fix("add disk space, or shorten the retention of large topics."),
    };
    let finding = if node.role == Role::Broker { finding } else { at_controller(finding) };
    Some(finding.run(Command::runbook(ReasonCode::DiskFull.row().runbook)))
}

/// The problem has its own words, so that the finding is not merged with that of a broker's disk.
fn at_controller(finding: Finding) -> Finding {
    let state = if finding.is(ReasonCode::DiskFull) { "full" } else { "filling up" };
    Finding { problem: format!("a controller's disk is {state}"), ..finding }
        .so("On a full disk a controller has only a small reserve, and then exits. A failover needs a majority of them.")
        .fix("add disk space, or remove other programs' files from that disk. Remove none of the controller's files.")
}

/// Only a warning, because no command ends it. Flink only logs such a refusal.
fn refused_commits(told: &RefusedCommits, now_ms: i64) -> Option<Finding> {
    let named = told.named.iter().map(|commit| {
        let (id, at) = (quoted(&commit.transactional_id), clock(commit.at_ms, now_ms));
        format!("{id} (producer {}, epoch {}, at {at})", commit.producer_id, commit.producer_epoch)
    });
    let more = (told.more > 0).then(|| format!("{} not named", number(told.more)));
    let all = Vec::from_iter(named.chain(more));
    (!all.is_empty()).then(|| {
        let problem = "this cluster has refused commits of transactions that began before a change of sides";
        Finding::new("refused_commits", Severity::Warning, problem)
            .detail(all.join(", "))
            .so("Each of these transactions may be complete, partly written or missing.")
            .fix("check the output of these applications. A Flink job may need an earlier checkpoint.")
    })
}

fn unregistered(id: i32) -> Finding {
    let problem = format!("broker {id} is unregistered, but still has replicas");
    Finding::new("unregistered_broker", Severity::Attention, problem)
        .of_nodes([id])
        .so("These replicas cannot catch up, so their partitions survive fewer broker failures.")
        .fix("move the replicas to other brokers, or start the broker again. If it has a node certificate, first \
             give it one with a new key, because the cluster has barred the old key.")
        .run(Command::kagami("broker drain").option("--node-id", &id.to_string()).to("moves the replicas"))
}

fn of_partitions(report: &ClusterReport, found: &mut Vec<Finding>) {
    let Some(partitions) = &report.partitions else {
        return found.push(not_known(
            Severity::Attention,
            "the leaders and replicas of the partitions are not known",
        ));
    };
    let topics = |names: &[String]| {
        Vec::from_iter(names.iter().filter_map(|name| Some(name.rsplit_once('-')?.0.to_owned())))
    };
    found.extend(
        report.without_leader().map(|reason| {
            Finding::from(&reason).of_topics(topics(&partitions.without_leader)).with_runbook()
        }),
    );
    if partitions.moving > 0 {
        found.push(
            Finding::new("partitions_moving", Severity::Note, "partitions are moving to other brokers")
                .detail(count(partitions.moving, "partition"))
                .so("Their new replicas join the ISR when they have copied the records."),
        );
    }
    // An older Apache Kafka, which has no metadata level, does not list its stopped brokers either.
    if report.level().is_some() {
        let is_registered = |id: i32| report.nodes.iter().any(|node| node.id == id);
        let gone = partitions.brokers_with_replicas.iter().copied().filter(|id| !is_registered(*id));
        found.extend(gone.map(unregistered));
    }
    let names = &partitions.small_isr;
    if names.is_empty() {
        return;
    }
    let detail = format!("{} under-replicated: {}", count(names.len(), "partition"), some_of(names));
    let down = report.nodes.iter().find(|node| node.role == Role::Broker && node.trouble.is_some());
    let is_cause = |finding: &Finding| {
        finding.code == "unregistered_broker"
            || (finding.code == "node_down" && down.is_some_and(|node| finding.nodes.contains(&node.id)))
    };
    let fix = if found.iter().any(|finding| finding.is(ReasonCode::RemoteUnreachable)) {
        "first let the brokers use the object store again. A follower of a tiered topic may need it to catch up."
    } else {
        "wait if a broker has just started. Otherwise check the disks and the network of the followers."
    };
    match found.iter().position(is_cause) {
        Some(place) => found[place] = found[place].clone().detail(detail).of_topics(topics(names)),
        None => found.push(
            Finding::new("under_replicated", Severity::Attention, "some replicas are not in sync")
                .detail(detail)
                .of_topics(topics(names))
                .so("These partitions survive fewer broker failures, and can refuse writes with acks=all.")
                .fix(fix),
        ),
    }
}
