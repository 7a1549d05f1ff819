//! PURE: what the nodes need, in which order, and when a restart is safe.

use common::words::{count, some_of};
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::mirror::{Kind, MirrorStatus};
use kagami_report::status::report::{self, ClusterReport};
use kagami_report::status::{Handshake, Status};
use protocol::mirror::roles::Role as SiteRole;
use protocol::mirror::synchronous::SyncMode;
use serde::Deserialize;

use crate::standby::nodes::{Node, Role};

/// What `install.sh --check` reports.
#[derive(Clone, Default, Deserialize)]
pub struct Machine {
    /// The script has never started the node on this machine.
    pub is_new: bool,
    unit: Unit,
    /// The files that an installation would replace.
    differing: Vec<String>,
    /// What the running process has not loaded, or would lack after an installation.
    outdated: Vec<String>,
    /// The installed certificate and its chain, in PEM with commas for line breaks.
    certificate: String,
    /// The installed CAs, in the same form.
    ca: String,
    /// The node has run with a bucket, and the new files name another one, or none.
    pub moves_store: bool,
}

/// A node's certificate with its chain, and the CAs that the node trusts, in PEM.
pub struct Certificates {
    pub own: String,
    pub ca: String,
}

impl Machine {
    pub fn gets_new_properties(&self) -> bool {
        self.differing.iter().any(|file| file.ends_with(".properties"))
    }

    /// `None`: the node does not run.
    pub fn certificates_in_use(&self) -> Option<Certificates> {
        let [own, ca] = [&self.certificate, &self.ca].map(|text| text.replace(',', "\n"));
        (self.unit != Unit::Stopped).then_some(Certificates { own, ca })
    }
}

#[derive(Clone, Copy, Default, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Unit {
    Stopped,
    /// The process has never been ready, so it serves nobody.
    Starting,
    #[default]
    Running,
}

/// In the order in which they happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Lets a broker replicate from brokers that do not have it among their super users.
    Admit,
    Install,
    /// The first installation, which also starts the node.
    Format,
    Start,
    Restart,
    /// As `Format`, for a node that the cluster does not know. The others may refuse it until they have restarted.
    Add,
}

pub struct Step<'a> {
    pub node: &'a Node,
    pub action: Action,
    what: String,
}

impl Step<'_> {
    pub fn row(&self) -> [String; 3] {
        let word = match self.action {
            Action::Admit => "grant",
            Action::Install => "install",
            Action::Format | Action::Start | Action::Add => "start",
            Action::Restart => "restart",
        };
        [self.node.name().to_string(), word.to_owned(), self.what.clone()]
    }
}

fn seen<'a>(cluster: Option<&'a ClusterReport>, node: &Node) -> Option<&'a report::Node> {
    cluster?.nodes.iter().find(|seen| seen.id == i32::from(node.id))
}

fn is_unknown(cluster: Option<&ClusterReport>, node: &Node) -> bool {
    cluster.is_some_and(|cluster| cluster.quorum_error.is_none()) && seen(cluster, node).is_none()
}

/// The cluster itself does without this node, so its restart takes nothing away.
pub fn is_out(cluster: Option<&ClusterReport>, node: &Node) -> bool {
    seen(cluster, node)
        .is_some_and(|seen| seen.is_fenced || (node.role == Role::Controller && seen.trouble.is_some()))
}

/// A broker that is still starting knows no user yet. Kubernetes has no machines that could tell.
pub fn refuses_password(failed: Option<Handshake>, machines: &[(&Node, Machine)]) -> bool {
    let is_ready = machines.iter().any(|(node, it)| node.role == Role::Broker && it.unit == Unit::Running);
    failed == Some(Handshake::Authentication) && (is_ready || machines.is_empty())
}

/// `refused`: the brokers that another broker does not have among its super users. The `failing` nodes restart
/// first among those of their role, because their new files may be the repair.
pub fn steps<'a>(
    machines: &[(&'a Node, Machine)],
    cluster: Option<&ClusterReport>,
    refused: &[u16],
    failing: &[u16],
) -> Result<Vec<Step<'a>>, String> {
    let mut steps = Vec::new();
    for (node, machine) in machines {
        let (node, host) = (*node, &node.host);
        let mut step = |action, what| steps.push(Step { node, action, what });
        if machine.is_new && machine.unit == Unit::Stopped {
            if let Some(old) = seen(cluster, node).filter(|old| old.trouble.is_none()) {
                let (name, address) = (node.name(), &old.address);
                return Err(format!(
                    "{name} is not installed at {host}, but runs at {address}. Stop that node first"
                ));
            }
            let action = if is_unknown(cluster, node) { Action::Add } else { Action::Format };
            step(action, format!("a new, empty node at {host}"));
            continue;
        }
        if !machine.differing.is_empty() {
            step(Action::Install, format!("{} at {host}", machine.differing.join(", ")));
        }
        let why = format!("to load the new {}", machine.outdated.join(", "));
        match machine.unit {
            Unit::Stopped => step(Action::Start, format!("the stopped node at {host}")),
            _ if machine.outdated.is_empty() => {}
            Unit::Starting => step(Action::Start, format!("again, {why}")),
            Unit::Running => step(Action::Restart, why),
        }
    }
    let number = |action, role| steps.iter().filter(|it| it.action == action && it.node.role == role).count();
    let voters =
        machines.iter().filter(|(node, _)| node.role == Role::Controller && !is_unknown(cluster, node));
    let has_run = machines.iter().any(|(_, machine)| machine.unit == Unit::Running);
    if has_run && 2 * number(Action::Format, Role::Controller) > voters.count() {
        let runbook = ReasonCode::NoQuorum.row().runbook;
        return Err(format!(
            "most controllers would start without the metadata. See: kagami runbook {runbook}"
        ));
    }
    // The safe stop of the other brokers would wait for a broker that they refuse.
    if number(Action::Restart, Role::Broker) > 0 {
        let refused = machines.iter().map(|(node, _)| *node).filter(|node| refused.contains(&node.id));
        let what = "CLUSTER_ACTION on the cluster, so that the other brokers accept it";
        steps.extend(refused.map(|node| Step { node, action: Action::Admit, what: what.to_owned() }));
    }
    steps.sort_by_key(|step| {
        let is_active =
            seen(cluster, step.node).is_some_and(|seen| seen.role == report::Role::ActiveController);
        let is_broker = step.node.role == Role::Broker;
        (step.action, !is_out(cluster, step.node), is_broker, !failing.contains(&step.node.id), is_active)
    });
    Ok(steps)
}

/// Which of these nodes is down. A controller that is no voter yet does not count.
pub fn missing<'a>(
    cluster: Option<&ClusterReport>,
    nodes: impl IntoIterator<Item = &'a Node>,
) -> Option<String> {
    let Some(report) = cluster else { return Some("no broker answers".to_owned()) };
    let of_node = |node: &Node| match seen(cluster, node) {
        Some(seen) => Some(format!("{} is down: {}", node.name(), seen.trouble.as_ref()?)),
        None => (node.role == Role::Broker).then(|| format!("{} has not registered", node.name())),
    };
    let of_quorum =
        report.quorum_error.as_ref().map(|error| format!("the quorum does not answer: {}", error.why));
    of_quorum.or_else(|| nodes.into_iter().find_map(of_node))
}

/// Where to look for the first node that is missing. It is empty, or ends so that a sentence can follow.
pub fn advice(cluster: Option<&ClusterReport>, machines: &[(&Node, Machine)]) -> String {
    let late = machines.iter().map(|(node, _)| *node).find(|node| missing(cluster, [*node]).is_some());
    let Some(node) = late else { return String::new() };
    let mut advice = format!("At {}, read `journalctl -u kagami-{}`. ", node.host, node.role.name());
    if is_unknown(cluster, node) {
        advice += "A broker that was unregistered before needs a new key, so add --renew. ";
    }
    advice
}

/// As `missing`, without the nodes that have yet to join.
pub fn down(cluster: Option<&ClusterReport>, nodes: &[Node]) -> Option<String> {
    missing(cluster, nodes.iter().filter(|node| !is_unknown(cluster, node)))
}

/// Why the cluster cannot spare a node now.
pub fn out_of_sync(cluster: Option<&ClusterReport>, nodes: &[Node]) -> Option<String> {
    down(cluster, nodes).or_else(|| match cluster.and_then(|cluster| cluster.partitions.as_ref()) {
        None => Some("the replicas of the partitions are not known".to_owned()),
        Some(partitions) if partitions.small_isr.is_empty() => None,
        Some(partitions) => {
            let names = &partitions.small_isr;
            Some(format!("{} under-replicated: {}", count(names.len(), "partition"), some_of(names)))
        }
    })
}

/// The broker is the only node that is not in sync, so its restart takes no replica away.
pub fn lags_alone(cluster: Option<&ClusterReport>, nodes: &[Node], node: &Node) -> bool {
    let partitions = cluster.and_then(|cluster| cluster.partitions.as_ref());
    down(cluster, nodes).is_none()
        && partitions.is_some_and(|it| it.lagging_brokers.iter().eq(&[i32::from(node.id)]))
}

/// The node is the only broker, and applications write here, or their source waits for this copy.
pub fn stops_applications(status: &Status, node: &Node) -> bool {
    let Some(cluster) = &status.report else { return false };
    let is_needed = |mirror: &MirrorStatus| {
        !mirror.is_known
            || mirror.sync.mode == SyncMode::Strict
            || mirror.count(Kind::Writable) + mirror.count(Kind::Pushing) > 0
    };
    let brokers = cluster.nodes.iter().filter(|seen| seen.role == report::Role::Broker && !seen.is_fenced);
    brokers.map(|seen| seen.id).eq([i32::from(node.id)])
        && (status.mirrors.iter().any(is_needed)
            || cluster.roles().iter().any(|it| it.role == SiteRole::Production))
}

/// The controllers of the file that the quorum has not admitted.
pub fn without_vote<'a>(cluster: Option<&ClusterReport>, nodes: &'a [Node]) -> Vec<&'a Node> {
    nodes.iter().filter(|node| node.role == Role::Controller && is_unknown(cluster, node)).collect()
}

/// What the command leaves to the operator. `flags` name the cluster.
pub fn notes(nodes: &[Node], cluster: &ClusterReport, flags: &str) -> Vec<String> {
    let mut notes = Vec::new();
    let brokers = nodes.iter().filter(|node| node.role == Role::Broker).count();
    for surplus in cluster.nodes.iter().filter(|seen| nodes.iter().all(|node| i32::from(node.id) != seen.id))
    {
        let target = format!("{flags} --node-id {}", surplus.id);
        let steps = match surplus.role {
            report::Role::Broker => {
                format!(
                    "`kagami broker drain {target}`, stop it, and run `kagami quorum unregister-broker {target}`"
                )
            }
            _ => format!("`kagami quorum remove {target}`, and stop it"),
        };
        // The rendered replication factor is the number of brokers, and at most 3.
        let first = match surplus.role == report::Role::Broker && brokers < 3 {
            true => format!("first lower the replication factor of all topics to {brokers} or less. Then "),
            false => String::new(),
        };
        notes.push(format!(
            "The file does not name {}, which stays. To remove it, {first}run {steps}.",
            surplus.name()
        ));
    }
    for node in nodes.iter().filter(|node| is_unknown(Some(cluster), node)) {
        let (name, id) = (node.name(), node.id);
        notes.push(match node.role {
            Role::Broker => format!(
                "{name} gets only new partitions. To move others to it, run: kagami broker balance {flags}"
            ),
            Role::Controller => {
                format!("{name} is no voter. When it runs, add it: kagami quorum add {flags} --node-id {id}")
            }
        });
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standby::file::Standby;
    use crate::standby::nodes;

    /// Three controllers, and the brokers 1 to 4.
    fn nodes() -> Vec<Node> {
        let text = "name = 'b'\n[nodes]\ncontrollers = ['c1', 'c2', 'c3']\nbrokers = ['b1', 'b2', 'b3', 'b4']\n\
                    [source]\nname = 'p'\nadmin = 'a'\nallow = []\n[mirrors.dr]\nsource = 'p'";
        nodes::of(&Standby::parse(text).unwrap())
    }

    /// Controller 101 is active.
    fn cluster(brokers: i32, down: &[i32]) -> ClusterReport {
        let node = |id| {
            let role = if id > 101 { report::Role::Controller } else { report::Role::Broker };
            let role = if id == 101 { report::Role::ActiveController } else { role };
            let trouble = down.contains(&id).then(|| "fenced".to_owned());
            report::Node {
                is_fenced: trouble.is_some(),
                trouble,
                ..report::Node::new(id, role, "old:1".into())
            }
        };
        let nodes = (1..=brokers).chain(101..=103).map(node).collect();
        ClusterReport { nodes, partitions: Some(Default::default()), ..Default::default() }
    }

    /// The machines of `new` are empty, and all others are like `usual`.
    fn planned(usual: &Machine, new: &[u16], cluster: Option<&ClusterReport>, refused: &[u16]) -> String {
        let (nodes, empty) = (nodes(), Machine { is_new: true, unit: Unit::Stopped, ..Machine::default() });
        let machine = |node: &Node| if new.contains(&node.id) { empty.clone() } else { usual.clone() };
        let machines = Vec::from_iter(nodes.iter().map(|node| (node, machine(node))));
        let words = |step: &Step<'_>| format!("{:?} {}", step.action, step.node.id);
        steps(&machines, cluster, refused, &[])
            .map_or_else(|why| why, |all| Vec::from_iter(all.iter().map(words)).join(", "))
    }

    #[test]
    fn a_replaced_node_starts_before_the_restarts_and_a_new_broker_after_them() {
        let upgraded = Machine { outdated: vec!["program".into()], ..Machine::default() };
        assert_eq!(
            planned(&upgraded, &[2, 4], Some(&cluster(3, &[2])), &[]),
            "Format 2, Restart 102, Restart 103, Restart 101, Restart 1, Restart 3, Add 4"
        );
        let repair = planned(&upgraded, &[], Some(&cluster(4, &[3])), &[4]);
        assert!(repair.starts_with("Admit 4, Restart 3, Restart 102"), "{repair}");
        // A node that waits for the others would never pass the wait before a restart.
        assert!(!planned(&Machine { unit: Unit::Starting, ..upgraded }, &[], None, &[]).contains("Restart"));
        assert_eq!(planned(&Machine::default(), &[4], Some(&cluster(3, &[])), &[]), "Add 4");
    }

    #[test]
    fn a_failing_broker_restarts_first_even_if_its_own_replicas_lag() {
        let (nodes, mut lagging) = (nodes(), cluster(4, &[]));
        let outdated = Machine { outdated: vec!["program".into()], ..Machine::default() };
        let brokers = nodes.iter().filter(|node| node.role == Role::Broker);
        let machines = Vec::from_iter(brokers.map(|node| (node, outdated.clone())));
        let first = steps(&machines, Some(&lagging), &[], &[3]).unwrap()[0].node;
        assert_eq!(first.id, 3);
        for (ids, is_alone) in [(&[3][..], true), (&[2], false), (&[2, 3], false)] {
            lagging.partitions.as_mut().unwrap().lagging_brokers = ids.iter().copied().collect();
            assert_eq!(lags_alone(Some(&lagging), &nodes, first), is_alone, "{ids:?}");
        }
    }

    #[test]
    fn no_empty_node_starts_beside_the_old_one_or_in_place_of_the_quorum() {
        let running = Machine::default();
        assert!(planned(&running, &[2], Some(&cluster(4, &[])), &[]).contains("runs at old:1"));
        assert!(planned(&running, &[101, 102], None, &[]).contains("without the metadata"));
        let interrupted = planned(&Machine { unit: Unit::Starting, ..running }, &[102, 103], None, &[]);
        assert_eq!(interrupted, "Format 102, Format 103");
    }

    #[test]
    fn a_restart_waits_for_each_node_and_replica_and_no_node_is_removed() {
        let (nodes, mut healthy) = (nodes(), cluster(3, &[]));
        assert_eq!(out_of_sync(Some(&healthy), &nodes), None);
        assert_eq!(missing(Some(&healthy), &nodes).unwrap(), "broker-4 has not registered");
        assert_eq!(out_of_sync(Some(&cluster(3, &[103])), &nodes).unwrap(), "controller-103 is down: fenced");
        healthy.partitions.as_mut().unwrap().small_isr.push("orders-0".into());
        assert!(out_of_sync(Some(&healthy), &nodes).is_some() && out_of_sync(None, &nodes).is_some());
        assert!(
            notes(&nodes, &cluster(5, &[]), "--cluster b")[0]
                .contains("broker drain --cluster b --node-id 5")
        );
    }

    #[test]
    fn only_a_ready_broker_proves_that_the_password_is_wrong() {
        let (nodes, failed) = (nodes(), Some(Handshake::Authentication));
        let all =
            |unit| Vec::from_iter(nodes.iter().map(|node| (node, Machine { unit, ..Machine::default() })));
        assert!(refuses_password(failed, &all(Unit::Running)));
        assert!(
            !refuses_password(failed, &all(Unit::Starting)) && !refuses_password(None, &all(Unit::Running))
        );
    }

    #[test]
    fn the_advice_names_what_a_returning_or_leaving_broker_needs() {
        let mut nodes = nodes();
        let machines = Vec::from_iter(nodes.iter().map(|node| (node, Machine::default())));
        let told = advice(Some(&cluster(3, &[])), &machines);
        assert!(
            told.starts_with("At b4, read `journalctl -u kagami-broker`") && told.contains("--renew"),
            "{told}"
        );
        nodes.retain(|node| ![3, 4].contains(&node.id));
        assert!(notes(&nodes, &cluster(3, &[]), "")[0].contains("replication factor of all topics to 2"));
    }

    /// `apply` shows a wait if a node is missing although none is down.
    #[test]
    fn a_broker_that_runs_but_has_not_registered_needs_no_step_and_is_still_missing() {
        let (nodes, without_it) = (nodes(), cluster(3, &[]));
        assert_eq!(planned(&Machine::default(), &[], Some(&without_it), &[]), "");
        assert_eq!(down(Some(&without_it), &nodes), None);
        assert_eq!(missing(Some(&without_it), &nodes).unwrap(), "broker-4 has not registered");
        assert_eq!(missing(Some(&cluster(4, &[])), &nodes), None);
    }

    /// A dry run ends with the exit code 4 if there is any such note.
    #[test]
    fn only_a_cluster_with_other_nodes_than_its_file_gets_notes() {
        let (nodes, mut without_voter) = (nodes(), cluster(4, &[]));
        let noted = |cluster: &ClusterReport| notes(&nodes, cluster, "").join("\n");
        assert_eq!(noted(&cluster(4, &[])), "");
        assert_eq!(noted(&cluster(4, &[2, 103])), "");
        let surplus = noted(&cluster(5, &[]));
        assert!(surplus.starts_with("The file does not name"), "{surplus}");
        without_voter.nodes.retain(|seen| seen.id != 103);
        assert_eq!(
            Vec::from_iter(without_vote(Some(&without_voter), &nodes).iter().map(|node| node.id)),
            [103]
        );
        let no_voter = noted(&without_voter);
        assert!(no_voter.starts_with("controller-103 is no voter"), "{no_voter}");
    }
}
