//! PURE: which role the cluster has for each mirror, whether its bootstrap listeners are open, and what is wrong with
//! that (ADR 89).

use std::collections::BTreeMap;

use protocol::mirror::alter_fence::ListedFence;
use protocol::mirror::roles::{DescribedListener, DescribedRole, DescribedSite, ListenerState, Role};
use serde_json::{Value, json};

use super::command::{Access, Command};
use super::fences;
use super::finding::Finding;
use super::report::ClusterReport;
use crate::mirror::reason::{Reason, ReasonCode};
use crate::words::some_of;

fn not_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn has_name(role: &DescribedRole, mirror: &str) -> bool {
    role.mirror_name.as_str() == mirror || role.reverse_name.as_deref() == Some(mirror)
}

impl ClusterReport {
    fn sites(&self) -> impl Iterator<Item = (i32, &DescribedSite)> {
        self.nodes.iter().filter_map(|node| Some((node.id, node.site.as_ref()?)))
    }

    /// A broker may be a moment behind, so the highest generation counts.
    pub fn roles(&self) -> Vec<&DescribedRole> {
        let mut newest: BTreeMap<&str, &DescribedRole> = BTreeMap::new();
        for role in self.sites().flat_map(|(_, site)| &site.roles) {
            let known = newest.entry(role.mirror_name.as_str()).or_insert(role);
            if role.generation > known.generation {
                *known = role;
            }
        }
        newest.into_values().collect()
    }

    /// Whether the old source of this mirror is known to be the standby now.
    pub fn has_failed_back(&self, mirror: &str) -> bool {
        self.roles().into_iter().any(|role| {
            role.has_failed_back
                && (role.mirror_name.as_str() == mirror || role.reverse_name.as_deref() == Some(mirror))
        })
    }

    /// Each with its broker.
    pub fn listeners(&self) -> Vec<(i32, &DescribedListener)> {
        self.sites().flat_map(|(id, site)| site.listeners.iter().map(move |one| (id, one))).collect()
    }

    /// The ids of the other clusters that the findings name.
    pub fn other_production_sites(&self) -> Vec<&str> {
        let ids = self.roles().into_iter().flat_map(|role| {
            let sender = (role.role == Role::Superseded).then_some(role.peer_cluster_id.as_str());
            sender.into_iter().chain(not_empty(&role.rival_cluster_id))
        });
        let fences = self.fences.iter().filter(|listed| fences::is_of_failover(listed));
        ids.chain(fences.map(|listed| listed.fence.peer_cluster_id.as_str())).collect()
    }

    /// The other site of `role` has fenced this cluster. The finding of that fence then tells of the failover.
    pub(super) fn is_told_by_fence(&self, role: &DescribedRole) -> bool {
        let is_of_role = |listed: &ListedFence| {
            let mirror = listed.fence.mirror_name.as_str();
            fences::is_of_failover(listed)
                && listed.fence.peer_cluster_id == role.peer_cluster_id
                && has_name(role, mirror)
        };
        self.fences.iter().any(is_of_role)
    }

    /// A finding of the cluster tells that `source`, the source of `mirror`, claims production.
    pub(super) fn is_claimed_by(&self, mirror: &str, source: &str) -> bool {
        self.roles().into_iter().filter(|role| has_name(role, mirror)).any(|role| {
            (role.role == Role::Superseded && role.peer_cluster_id.as_str() == source)
                || not_empty(&role.rival_cluster_id) == Some(source)
        })
    }

    fn name_of(&self, cluster_id: &str) -> String {
        self.known_clusters.get(cluster_id).cloned().unwrap_or_else(|| format!("cluster {cluster_id}"))
    }

    /// One sentence for each role, and one for each listener in each of its states.
    pub fn role_lines(&self) -> Vec<String> {
        let roles = self.roles().into_iter().map(|role| {
            let what = match role.role {
                Role::Superseded => format!("SUPERSEDED by {}", self.name_of(&role.peer_cluster_id)),
                other => other.name().to_owned(),
            };
            format!("Role for mirror {}: {what}.", role.mirror_name.as_str())
        });
        let (all, mut alike) = (self.listeners(), BTreeMap::<_, Vec<String>>::new());
        for (broker, one) in &all {
            let state = match one.state {
                ListenerState::Open => "open",
                ListenerState::Closed => "closed",
                ListenerState::Waiting => "closed until a copy confirms the role after this start",
                ListenerState::SendsAway => "closed, and its clients are sent away",
            };
            alike
                .entry((one.name.as_str(), one.mirror_name.as_str(), state))
                .or_default()
                .push(broker.to_string());
        }
        let listeners = alike.into_iter().map(|((name, mirror, state), brokers)| {
            let are_all = brokers.len() == all.iter().filter(|(_, one)| one.name.as_str() == name).count();
            let at = if are_all { String::new() } else { format!(" at broker {}", some_of(&brokers)) };
            format!("Bootstrap listener {name} of mirror {mirror}{at}: {state}.")
        });
        roles.chain(listeners).collect()
    }

    /// `None`: no broker has told them.
    pub fn roles_value(&self) -> Option<Vec<Value>> {
        self.sites().next()?;
        Some(self.roles().into_iter().map(role_value).collect())
    }

    pub fn listeners_value(&self) -> Option<Vec<Value>> {
        self.sites().next()?;
        let value = |(broker, one): (i32, &DescribedListener)| {
            json!({
                "node": broker, "listener": one.name.as_str(), "mirror": one.mirror_name.as_str(),
                "open": one.state == ListenerState::Open, "state": one.state.name(),
            })
        };
        Some(self.listeners().into_iter().map(value).collect())
    }

    /// Each reason with its finding, unless another finding tells of it.
    pub(super) fn role_findings(&self, here: &Access) -> Vec<(Reason, Option<Finding>)> {
        let mut all = Vec::new();
        for role in self.roles() {
            if role.role == Role::Superseded {
                let (reason, finding) = self.superseded(role, here);
                all.push((reason, (!self.is_told_by_fence(role)).then_some(finding)));
            }
            if let Some(rival) = not_empty(&role.rival_cluster_id) {
                let (reason, finding) = self.two_sites(role, rival, here);
                all.push((reason, Some(finding)));
            }
        }
        let listeners = self.listeners();
        let unopened = listeners
            .iter()
            .filter(|(_, one)| one.state == ListenerState::Closed && one.follows_nothing && one.has_copy);
        all.extend(unopened.map(|(broker, one)| {
            let detail = format!("{} of mirror {}", one.name.as_str(), one.mirror_name.as_str());
            let reason = Reason::new(ReasonCode::SourceListenerClosed, detail);
            let finding = Finding::from(&reason).of_nodes([*broker]);
            (reason, Some(finding))
        }));
        all
    }

    fn superseded(&self, role: &DescribedRole, here: &Access) -> (Reason, Finding) {
        let (mirror, other) = (role.mirror_name.as_str(), self.name_of(&role.peer_cluster_id));
        let reason = Reason::new(ReasonCode::Superseded, format!("{other}, for mirror {mirror}"));
        let (from, doubt) = match self.known_clusters.get(role.peer_cluster_id.as_str()) {
            Some(name) => (name.as_str(), ""),
            // Each client that may alter the mirror can choose this address.
            None => (
                not_empty(&role.peer_address).unwrap_or("HOST:PORT"),
                ". First make sure that this address is yours",
            ),
        };
        let failback = Command::kagami("mirror failback").option("--from", from).with("--dry-run");
        let unfence = Command::kagami("mirror unfence").option("--mirror", mirror).with("--force --dry-run");
        let explained = Finding::from(&Reason::new(ReasonCode::Superseded, ""));
        let finding = Finding { problem: format!("{other} has taken over mirror {mirror}"), ..explained }
            .so(format!(
                "Production runs at {other}. Clients that are connected to {} can still write, but production never \
                 sees their records.",
                here.name
            ))
            .run(failback.to(format!("shows what the failback would truncate in this cluster{doubt}")))
            .run(unfence.to(format!("only if {other} is lost")))
            .run(Command::runbook("failback"));
        (reason, finding)
    }

    fn two_sites(&self, role: &DescribedRole, rival: &str, here: &Access) -> (Reason, Finding) {
        let mirror = role.mirror_name.as_str();
        let first = if role.role == Role::Superseded {
            self.name_of(&role.peer_cluster_id)
        } else {
            here.name.clone()
        };
        let detail = format!("{first} and {}, for mirror {mirror}", self.name_of(rival));
        let reason = Reason::new(ReasonCode::TwoProductionSites, detail);
        let mut finding = Finding::from(&reason);
        // The finding of a superseded site has its own commands.
        if role.role != Role::Superseded {
            finding.remedy = self.choices(role, rival, here);
        }
        (reason, finding)
    }

    /// Only the operator knows where production shall run, so both ways are shown.
    fn choices(&self, role: &DescribedRole, rival: &str, here: &Access) -> Vec<Command> {
        let (mirror, other) = (role.mirror_name.as_str(), self.name_of(rival));
        let known = self.known_clusters.get(rival);
        let at_rival =
            |verb: &str| Some(Command::parse(&format!("kagami {verb}")).option("--cluster", known?));
        let undo = |failover: Command| failover.option("--mirror", mirror).with("--all --undo --dry-run");
        let failback = |failback: Command, from: &str| failback.option("--from", from).with("--dry-run");
        let copies_rival = self
            .mirrors
            .get(mirror)
            .into_iter()
            .flatten()
            .any(|told| told.mirror.source_cluster_id.as_deref() == Some(rival));
        let (name, is_peer) = (here.name.as_str(), role.peer_cluster_id.as_str() == rival);
        let keep_here = match is_peer && !copies_rival {
            true => at_rival("mirror failover").map(undo),
            false => at_rival("mirror failback").map(|command| failback(command, name)),
        };
        let keep_rival = match copies_rival {
            true => undo(Command::kagami("mirror failover")),
            false => failback(Command::kagami("mirror failback"), known.map_or("HOST:PORT", String::as_str)),
        };
        let unfence = Command::kagami("mirror unfence").option("--mirror", mirror).with("--force --dry-run");
        let mut all =
            Vec::from_iter(keep_here.map(|command| command.to(format!("if production shall run at {name}"))));
        all.push(keep_rival.to(format!("if production shall run at {other}")));
        all.push(unfence.to(format!("only if {other} is lost")));
        all
    }
}

pub fn role_value(role: &DescribedRole) -> Value {
    json!({
        "mirror": role.mirror_name.as_str(), "reverse_mirror": role.reverse_name.as_deref(), "role": role.role.name(),
        "generation": (role.generation >= 0).then_some(role.generation),
        "peer_cluster_id": not_empty(&role.peer_cluster_id), "rival_cluster_id": not_empty(&role.rival_cluster_id),
    })
}
