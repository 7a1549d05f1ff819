//! PURE: what the console knows of one cluster, and what it remembers while the cluster does not answer.

use std::collections::BTreeMap;

use kagami_report::status::Status;
use kagami_report::status::mirror::{Condition, MirrorStatus};
use kagami_report::status::report::{Node, Role};
use protocol::mirror::mirror_commands::HistoryEntry;
use protocol::mirror::operations::DescribedOperation;

use super::chart::Series;

/// What a source runs. Apache Kafka cannot become a copy, so a failback pushes to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    Kafka,
    Kagami,
}

/// Who answers the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contact {
    Brokers,
    Controllers,
    Nobody,
    /// The cluster refuses the visitor's credentials, and is not asked any more.
    Refused,
}

/// How the topics of a mirror have become writable. `None`: the cluster has not told that.
#[derive(Clone)]
pub struct Takeover {
    pub entry: Option<HistoryEntry>,
    /// For the applications.
    pub bootstrap: Option<String>,
}

#[derive(Clone)]
pub struct Seen {
    /// Only of the newest look.
    pub status: Status,
    pub contact: Contact,
    /// Why the console reaches no broker, which the controllers' status cannot tell.
    pub broker_errors: Vec<String>,
    /// Each mirror as a broker last reported it, or else as the controllers have listed it.
    pub last_known: BTreeMap<String, MirrorStatus>,
    /// Stays when the cluster falls silent.
    pub cluster_id: Option<String>,
    /// Their addresses, which stay too.
    pub controllers: Vec<String>,
    pub series: BTreeMap<String, Series>,
    /// When each failed-over mirror made its topics writable. `None`: the history does not tell.
    pub released_ms: BTreeMap<String, Option<i64>>,
    pub takeovers: BTreeMap<String, Takeover>,
    /// When `unfence` last opened this cluster by force, for each name of a mirror at another cluster.
    pub reopened_ms: BTreeMap<String, i64>,
    /// By the cluster id of each source that has answered the console.
    pub products: BTreeMap<String, Product>,
    /// By the cluster id of each source that the console has just asked: whether it has answered.
    pub source_answers: BTreeMap<String, bool>,
    /// The operations that run, or why they are not known.
    pub operations: Result<Vec<DescribedOperation>, String>,
}

impl Seen {
    pub fn new(status: Status) -> Seen {
        let mut seen = Seen {
            status: status.clone(),
            contact: Contact::Nobody,
            broker_errors: Vec::new(),
            last_known: BTreeMap::new(),
            cluster_id: None,
            controllers: Vec::new(),
            series: BTreeMap::new(),
            released_ms: BTreeMap::new(),
            takeovers: BTreeMap::new(),
            reopened_ms: BTreeMap::new(),
            products: BTreeMap::new(),
            source_answers: BTreeMap::new(),
            operations: Ok(Vec::new()),
        };
        seen.take_from_brokers(status);
        seen
    }

    pub fn product_of(&self, mirror: &MirrorStatus) -> Option<Product> {
        self.products.get(mirror.described.source_cluster_id.as_deref()?).copied()
    }

    /// For a paused mirror. `None`: the console has not asked its source.
    pub fn hears_source_of(&self, mirror: &MirrorStatus) -> Option<bool> {
        self.source_answers.get(mirror.described.source_cluster_id.as_deref()?).copied()
    }

    pub fn has_lost_source_of(&self, mirror: &MirrorStatus) -> bool {
        match mirror.condition() {
            // A source that has never answered the console may only be out of its reach.
            Condition::Paused => {
                self.hears_source_of(mirror) == Some(false) && self.product_of(mirror).is_some()
            }
            other => other == Condition::SourceSilent,
        }
    }

    pub fn has_quorum(&self) -> bool {
        self.status.report.as_ref().is_some_and(|facts| facts.quorum_error.is_none())
    }

    /// Whether a broker has reported the mirror in the newest look.
    pub fn is_current(&self, mirror: &str) -> bool {
        self.status.mirrors.iter().any(|found| found.name == mirror && found.is_known)
    }

    /// `None`: the cluster is not asked any more.
    pub fn updated_ms(&self) -> Option<i64> {
        (self.contact != Contact::Refused).then_some(self.status.at_ms)
    }

    pub fn take_from_brokers(&mut self, status: Status) {
        let unreachable = status.of_cluster.iter().filter(|_| status.report.is_none());
        self.broker_errors = unreachable.flat_map(|found| found.detail_lines()).collect();
        if answering_brokers(&status).next().is_some() {
            self.take(status, Contact::Brokers);
        } else if self.contact != Contact::Controllers {
            self.take(status, Contact::Nobody);
        }
    }

    pub fn take_from_controllers(&mut self, status: Status) {
        let is_own = status.report.as_ref().map(|facts| Some(&facts.id) == self.cluster_id.as_ref());
        match (self.contact, is_own) {
            (Contact::Controllers | Contact::Nobody, Some(true)) => self.take(status, Contact::Controllers),
            (Contact::Controllers, None) => self.take(status, Contact::Nobody),
            (Contact::Controllers, Some(false)) => {
                let why = "another cluster answers at the addresses of its controllers";
                self.take(Status::unreachable(status.access, status.at_ms, why), Contact::Nobody);
            }
            _ => {}
        }
    }

    fn take(&mut self, status: Status, contact: Contact) {
        if let Some(facts) = &status.report {
            self.cluster_id = Some(facts.id.clone());
            let voters =
                facts.nodes.iter().filter(|node| node.role != Role::Broker && !node.address.is_empty());
            // Apache Kafka has no level, and its controllers could tell nothing.
            if facts.quorum_error.is_none() && facts.level().is_some() {
                self.controllers = voters.map(|node| node.address.clone()).collect();
            }
        }
        // Each node that answers lists all mirrors that exist and that the user may see.
        if contact != Contact::Nobody {
            self.last_known.retain(|name, _| status.mirrors.iter().any(|mirror| mirror.name == *name));
            self.series.retain(|name, _| self.last_known.contains_key(name));
        }
        for mirror in &status.mirrors {
            self.series.entry(mirror.name.clone()).or_default().push(status.at_ms, mirror.behind_ms());
            if mirror.is_known || !self.last_known.contains_key(&mirror.name) {
                self.last_known.insert(mirror.name.clone(), mirror.clone());
            }
        }
        self.released_ms.retain(|name, _| failed_over(&status).any(|mirror| mirror.name == *name));
        self.takeovers.retain(|name, _| self.released_ms.contains_key(name));
        (self.status, self.contact) = (status, contact);
    }

    /// A visitor who signs in during an outage has no broker to learn these from.
    pub fn inherit_places(&mut self, own: &Seen) {
        if self.controllers.is_empty() && !own.controllers.is_empty() {
            self.controllers.clone_from(&own.controllers);
            self.cluster_id.clone_from(&own.cluster_id);
        }
        self.products.clone_from(&own.products);
        self.source_answers.clone_from(&own.source_answers);
    }

    /// A chart covers all topics of its mirror, so only a visitor who sees them all gets its past.
    pub fn inherit_charts(&mut self, own: &Seen) {
        for mirror in self.status.mirrors.iter().filter(|it| it.is_known && it.described.hidden_topics == 0) {
            self.series.extend(own.series.get(&mirror.name).map(|past| (mirror.name.clone(), past.clone())));
        }
    }
}

pub fn answering_brokers(status: &Status) -> impl Iterator<Item = &Node> {
    let nodes = status.report.iter().flat_map(|facts| &facts.nodes);
    nodes.filter(|node| node.role == Role::Broker && node.trouble.is_none())
}

pub fn failed_over(status: &Status) -> impl Iterator<Item = &MirrorStatus> {
    status.mirrors.iter().filter(|mirror| mirror.condition() == Condition::FailedOver)
}
