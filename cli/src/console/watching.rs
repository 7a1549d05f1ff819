//! One task for each cluster looks once a second. Pages read the newest look, so a dead cluster delays no page.

use std::sync::Arc;
use std::time::Duration;

use cli_support::admin::history::{is_release, read_if_kept};
use cli_support::admin::metadata::cluster_id;
use cli_support::admin::observe::Observer;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::target::Addresses;
use common::client::QUICK;
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::Status;
use kagami_report::status::finding::{Finding, Severity};
use kagami_report::status::mirror::MirrorStatus;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::mirror_commands::HistoryEntry;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::seen::{Contact, Seen, Takeover, answering_brokers, failed_over};
use super::surveys::Surveys;
use super::view::View;
use crate::mirror::clients;
use crate::mirror::history_order::history;
use crate::status::known_source;

pub const CLIENT_ID: &str = "kagami-console";
pub const INTERVAL: Duration = Duration::from_secs(1);
pub const LIMIT: Duration = Duration::from_secs(2);
/// No status shows a forced `unfence`, so the console reads the history of an old source again after this time.
const HISTORY_INTERVAL: Duration = Duration::from_secs(10);
/// Controllers that are away, or that refuse the credentials, are asked again after this time.
const CONTROLLER_PAUSE: Duration = Duration::from_secs(5);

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

    /// Forgets all that the cluster has reported, because it refuses the visitor.
    pub fn shut_out(&self) {
        let problem = format!("{} refuses your user or password", self.site.name());
        let finding =
            Finding { severity: Severity::Attention, problem, ..Finding::of(ReasonCode::ClusterUnreachable) }
                .fix("sign in again, with credentials that this cluster accepts.");
        let unknown = Status::unreachable(self.site.access(), self.seen().status.at_ms, "");
        let seen = Seen::new(Status { of_cluster: vec![finding], ..unknown });
        self.seen.send_replace(Arc::new(Seen { contact: Contact::Refused, ..seen }));
    }

    /// Those that answered a moment ago come first.
    pub fn brokers(&self) -> Vec<String> {
        let seen = self.seen();
        // A controller names the first listener of each broker, which may not be ours.
        let alive = answering_brokers(&seen.status).filter(|_| seen.contact == Contact::Brokers);
        let alive = Vec::from_iter(alive.map(|node| node.address.clone()));
        let others = self.site.addresses().addresses.iter().filter(|address| !alive.contains(address));
        alive.iter().chain(others).cloned().collect()
    }

    fn through_controllers(&self) -> Site {
        self.site
            .clone()
            .through(Addresses { addresses: self.seen().controllers.clone(), are_controllers: true })
    }

    /// With the brokers, unless only the controllers answer.
    pub fn session(&self, timeout: Duration) -> Result<Session, Failure> {
        let site = match self.seen().contact {
            Contact::Refused => return Err(Failure::refused("the cluster refuses your user or password")),
            Contact::Controllers => self.through_controllers(),
            Contact::Brokers | Contact::Nobody => {
                self.site.clone().through(Addresses { addresses: self.brokers(), are_controllers: false })
            }
        };
        Session::new(&site, timeout, CLIENT_ID)
    }

    /// As `session`, but also turns to the controllers if the brokers have stopped only a moment ago.
    pub async fn answering_session(&self, timeout: Duration) -> Result<Session, Failure> {
        let (mut session, mut looks) = (self.session(timeout)?, self.seen.subscribe());
        if session.are_controllers() {
            return Ok(session);
        }
        let only_controllers =
            async { looks.wait_for(|seen| seen.contact == Contact::Controllers).await.is_ok() };
        tokio::select! {
            answer = Box::pin(cluster_id(&mut session)) => answer?,
            true = only_controllers => return self.session(timeout),
        };
        session.renew();
        Ok(session)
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
        let entries = match Box::pin(read_if_kept(&mut session, Some(&name))).await {
            Err(Failure::TimedOut(_)) => return,
            told => told.unwrap_or_default(),
        };
        // Each look copies the entry, so it loses its long list of topics.
        let entry = entries
            .iter()
            .rfind(|entry| is_release(entry))
            .map(|last| HistoryEntry { released: None, ..last.told.clone() });
        session.renew();
        let bootstrap = Box::pin(clients::bootstrap_servers(&mut session)).await;
        if bootstrap.is_none() && session.time_left().is_zero() {
            return;
        }
        self.seen.send_modify(|seen| {
            let seen = Arc::make_mut(seen);
            seen.takeovers.insert(name.clone(), Takeover { entry, bootstrap });
            seen.released_ms.insert(name, history::last_change_of_sides_ms(entries));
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
    fn is_old_source(&self, view: &View) -> bool {
        let seen = self.seen();
        view.clusters.iter().map(Watched::seen).any(|other| {
            failed_over(&other.status).any(|mirror| mirror.source_name() == seen.status.access.name)
        })
    }

    /// If the cluster does not answer, the last answer stays.
    async fn date_reopenings(&self) {
        let Ok(mut session) = self.session(LIMIT) else { return };
        let Ok(reopened_ms) = Box::pin(history::last_reopenings_ms(&mut session)).await else { return };
        self.seen.send_modify(|seen| Arc::make_mut(seen).reopened_ms = reopened_ms);
    }

    /// For a page that needs brokers, which must not wait for those that are known to be silent.
    pub fn reader(&self, timeout: Duration) -> Result<Session, Failure> {
        let seen = self.seen();
        match (seen.contact, &seen.status.report) {
            (Contact::Controllers, _) | (Contact::Nobody, None) => Err(Failure::refused("no broker answers")),
            _ => self.session(timeout),
        }
    }
}

/// Looks through the controllers while no broker answers. It has its own turns, because the active controller waits for
/// brokers that hang, and that must not delay the news of their return.
pub async fn ask_controllers(view: &View, watched: &Watched) {
    let source_of = |mirror: &DescribedMirror| view.source_of(mirror);
    let is_needed = |seen: &Seen| seen.contact != Contact::Brokers && !seen.controllers.is_empty();
    let mut looks = watched.seen.subscribe();
    while looks.wait_for(|seen| is_needed(seen)).await.is_ok() {
        let Ok(mut observer) = Observer::new(&watched.through_controllers(), QUICK) else {
            sleep(CONTROLLER_PAUSE).await;
            continue;
        };
        while is_needed(&watched.seen()) {
            let mut status = observer.look(&source_of).await;
            // A cluster without a file is called by its first address, which links and forms rely on.
            watched.site.name().clone_into(&mut status.access.name);
            let pause = if status.report.is_some() { INTERVAL } else { CONTROLLER_PAUSE };
            watched.seen.send_modify(|seen| Arc::make_mut(seen).take_from_controllers(status));
            sleep(pause).await;
        }
    }
}

pub async fn keep_looking(view: &View, watched: &Watched, mut observer: Observer) {
    let source_of = |mirror: &DescribedMirror| view.source_of(mirror);
    let mut turns = interval(INTERVAL);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut history_due, mut labelled) = (Instant::now(), -1);
    loop {
        turns.tick().await;
        let status = observer.look(&source_of).await;
        watched.seen.send_modify(|seen| Arc::make_mut(seen).take_from_brokers(status));
        watched.date_failovers().await;
        labelled = watched.label_charts(labelled).await;
        if history_due <= Instant::now() && watched.seen().has_quorum() && watched.is_old_source(view) {
            watched.date_reopenings().await;
            history_due = Instant::now() + HISTORY_INTERVAL;
        }
    }
}
