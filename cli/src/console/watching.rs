//! One task for each cluster looks once a second. Pages read the newest look, so a dead cluster delays no page.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kagami_report::status::Status;
use kagami_report::status::finding::are_calm;
use kagami_report::status::mirror::{Condition, MirrorStatus};
use kagami_report::status::report::Role;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::operations::DescribedOperation;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Console;
use super::chart::Series;
use super::surveys::Surveys;
use crate::admin::history::read_if_kept;
use crate::failure::Failure;
use crate::mirror::history_order::history;
use crate::session::Session;
use crate::site::Site;
use crate::status::known_source;
use crate::status::observe::Observer;
use crate::target::Addresses;

pub const INTERVAL: Duration = Duration::from_secs(1);
pub const LIMIT: Duration = Duration::from_secs(2);
/// No status shows a forced `unfence`, so the console reads the history of an old source again after this time.
const HISTORY_INTERVAL: Duration = Duration::from_secs(10);

/// What a source runs. Apache Kafka cannot become a copy, so a failback pushes to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    Kafka,
    Kagami,
}

#[derive(Clone)]
pub struct Seen {
    pub status: Status,
    /// Stays when the cluster falls silent.
    pub cluster_id: Option<String>,
    pub series: BTreeMap<String, Series>,
    /// When each failed-over mirror made its topics writable. `None`: the history does not tell.
    pub released_ms: BTreeMap<String, Option<i64>>,
    /// When `unfence` last opened this cluster by force, for each name of a mirror at another cluster.
    pub reopened_ms: BTreeMap<String, i64>,
    /// By the cluster id of each source that has answered the console.
    pub products: BTreeMap<String, Product>,
    /// The operations that run, or why they are not known.
    pub operations: Result<Vec<DescribedOperation>, String>,
}

impl Seen {
    pub fn new(status: Status) -> Seen {
        let mut seen = Seen {
            status: status.clone(),
            cluster_id: None,
            series: BTreeMap::new(),
            released_ms: BTreeMap::new(),
            reopened_ms: BTreeMap::new(),
            products: BTreeMap::new(),
            operations: Ok(Vec::new()),
        };
        seen.take(status);
        seen
    }

    pub fn product_of(&self, mirror: &MirrorStatus) -> Option<Product> {
        self.products.get(mirror.described.source_cluster_id.as_deref()?).copied()
    }

    fn has_quorum(&self) -> bool {
        self.status.report.as_ref().is_some_and(|facts| facts.quorum_error.is_none())
    }

    fn take(&mut self, status: Status) {
        if let Some(facts) = &status.report {
            self.cluster_id = Some(facts.id.clone());
        }
        // A cluster in trouble may not have told of all its mirrors.
        if are_calm(&status.of_cluster) {
            self.series.retain(|name, _| status.mirrors.iter().any(|mirror| mirror.name == *name));
        }
        for mirror in &status.mirrors {
            self.series.entry(mirror.name.clone()).or_default().push(status.at_ms, mirror.behind_ms());
        }
        self.released_ms.retain(|name, _| failed_over(&status).any(|mirror| mirror.name == *name));
        self.status = status;
    }
}

pub fn failed_over(status: &Status) -> impl Iterator<Item = &MirrorStatus> {
    status.mirrors.iter().filter(|mirror| mirror.condition() == Condition::FailedOver)
}

pub struct Watched {
    pub site: Site,
    pub surveys: Surveys,
    seen: watch::Sender<Arc<Seen>>,
}

impl Watched {
    /// Takes the first look.
    pub async fn begin(site: Site) -> Result<(Watched, Observer), Failure> {
        let mut observer = Observer::new(&site, LIMIT)?;
        let seen = watch::Sender::new(Arc::new(Seen::new(observer.look(&known_source).await)));
        Ok((Watched { site, surveys: Surveys::default(), seen }, observer))
    }

    pub fn seen(&self) -> Arc<Seen> {
        self.seen.borrow().clone()
    }

    /// Adds something that is no look, so `next_look` does not count it.
    pub fn note(&self, change: impl FnOnce(&mut Seen)) {
        self.seen.send_if_modified(|seen| {
            change(Arc::make_mut(seen));
            false
        });
    }

    /// Ends after a look that began later than this call.
    pub async fn next_look(&self) {
        let mut looks = self.seen.subscribe();
        for _ in 0..2 {
            // The sender lives as long as `self`.
            let _ = looks.changed().await;
        }
    }

    /// The session begins with the brokers that answered a moment ago.
    pub fn session(&self, timeout: Duration) -> Result<Session, Failure> {
        let seen = self.seen();
        let nodes = seen.status.report.iter().flat_map(|facts| &facts.nodes);
        let alive = nodes.filter(|node| node.role == Role::Broker && node.trouble.is_none());
        let addresses =
            alive.map(|node| &node.address).chain(&self.site.addresses().addresses).cloned().collect();
        let site = self.site.clone().through(Addresses { addresses, are_controllers: false });
        Session::new(&site, timeout, "kagami-console")
    }

    /// Reads the history once for each failover. Without a quorum the question would only delay the next look.
    async fn date_failovers(&self) {
        let seen = self.seen();
        let has_quorum = seen.has_quorum();
        let is_new = |mirror: &&MirrorStatus| has_quorum && !seen.released_ms.contains_key(&mirror.name);
        let Some(name) = failed_over(&seen.status).find(is_new).map(|mirror| mirror.name.clone()) else {
            return;
        };
        let Ok(mut session) = self.session(LIMIT) else { return };
        let released_ms = match Box::pin(history::last_release_ms(&mut session, &name)).await {
            Err(Failure::TimedOut(_)) => return,
            told => told.ok().flatten(),
        };
        self.seen.send_modify(|seen| {
            Arc::make_mut(seen).released_ms.insert(name, released_ms);
        });
    }

    /// Reads the history whenever it has a newer entry than `read`. Gives the newest entry that was read.
    async fn label_charts(&self, read: i64) -> i64 {
        let seen = self.seen();
        let newest = seen.status.mirrors.iter().map(|mirror| mirror.described.newest_number).max();
        let Some(newest) = newest.filter(|newest| *newest != read && seen.has_quorum()) else { return read };
        let Ok(mut session) = self.session(LIMIT) else { return read };
        let entries = match Box::pin(read_if_kept(&mut session, None)).await {
            Err(Failure::TimedOut(_)) => return read,
            told => told.unwrap_or_default(),
        };
        self.note(|seen| {
            for (name, series) in &mut seen.series {
                let all = entries.iter().map(|entry| &entry.told);
                series.take_history(all.filter(|told| told.mirror_name.as_str() == name));
            }
        });
        newest
    }

    /// Whether another cluster has a failed-over mirror of this cluster.
    fn is_old_source(&self, console: &Console) -> bool {
        let seen = self.seen();
        console.clusters.iter().map(Watched::seen).any(|other| {
            failed_over(&other.status).any(|mirror| mirror.source_name() == seen.status.access.name)
        })
    }

    /// If the cluster does not answer, the last answer stays.
    async fn date_reopenings(&self) {
        let Ok(mut session) = self.session(LIMIT) else { return };
        let Ok(reopened_ms) = Box::pin(history::last_reopenings_ms(&mut session)).await else { return };
        self.seen.send_modify(|seen| Arc::make_mut(seen).reopened_ms = reopened_ms);
    }

    /// For a page, which must not wait for a cluster that is known to be silent.
    pub fn reader(&self, timeout: Duration) -> Result<Session, Failure> {
        match self.seen().status.report {
            Some(_) => self.session(timeout),
            None => Err(Failure::refused("no broker answers")),
        }
    }
}

pub async fn keep_looking(console: &Console, watched: &Watched, mut observer: Observer) {
    let source_of = |mirror: &DescribedMirror| console.source_of(mirror);
    let mut turns = interval(INTERVAL);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut history_due, mut labelled) = (Instant::now(), -1);
    loop {
        turns.tick().await;
        let status = observer.look(&source_of).await;
        watched.seen.send_modify(|seen| Arc::make_mut(seen).take(status));
        watched.date_failovers().await;
        labelled = watched.label_charts(labelled).await;
        if history_due <= Instant::now() && watched.seen().has_quorum() && watched.is_old_source(console) {
            watched.date_reopenings().await;
            history_due = Instant::now() + HISTORY_INTERVAL;
        }
    }
}
