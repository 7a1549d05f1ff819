//! What clients and operators see after each step, and what must hold of it.

use common::metadata::MetadataRecord;
use common::metadata::roles::{Cause, Role};
use controller::control::mirror::sides::role::{follow, noted};
use kagami_mirror::sides::role::{findings, inference, listener};
use protocol::mirror::ControlMirrorRequest;
use protocol::mirror::roles::ListenerState;

use super::network::Link;
use super::site::{Decided, MIRROR, NAMES};
use super::{Checked, Mutation, World};
use crate::simulation::world::Violation;

pub const AT_MOST_ONE: &str = "at most one bootstrap listener is open, or a failing status names both sites";
pub const AT_LEAST_ONE: &str = "the bootstrap listener of the production site is open";
pub const STATUS_IS_TRUE: &str = "a status fails if its site is superseded or has a rival, and only then";
pub const NEEDS_NO_SOURCE: &str = "a failover needs no source, and its listener opens with the first release";
pub const IS_ACCEPTED: &str = "the controller accepts each step of an episode";

/// A question, its answer, and one more question for what a third site has changed meanwhile.
const ROUNDS_TO_SETTLE: usize = 3;

impl World {
    /// As the controller's writer does it.
    pub(super) fn commit(&mut self, site: usize, mut records: Vec<MetadataRecord>) {
        if records.is_empty() {
            return;
        }
        records.extend(follow(&self.sites[site].image, &records));
        let records = records.into_iter().filter_map(|record| self.forged_record(site, record)).collect();
        self.sites[site].apply(records);
    }

    pub(super) fn act(&mut self, site: usize, what: &str, decided: Decided) -> Checked {
        let refused = |error| self.violation(IS_ACCEPTED, &format!("{} {what}: {error}", NAMES[site]));
        let records = decided.map_err(refused)?;
        self.commit(site, records);
        self.step(|| format!("{} {what}", NAMES[site]))
    }

    pub(super) fn note(&mut self, line: impl FnOnce() -> String) {
        self.outcome.trace.extend(self.traces.then(line));
    }

    /// Each broker looks at its listener after a change.
    pub(super) fn step(&mut self, line: impl FnOnce() -> String) -> Checked {
        for index in 0..self.sites.len() {
            let (site, facts) = (&self.sites[index], self.sites[index].listener.clone());
            let report = ControlMirrorRequest { listener: Some(facts), ..Default::default() };
            self.commit(index, noted(&site.image, report));
            let (skips_wait, is_open) = (self.is(Mutation::StartDoesNotWait), self.is_open(index));
            let site = &mut self.sites[index];
            let is_over = listener::is_wait_over(&site.image, &site.listener, site.epoch);
            site.listener.has_waited = is_over || skips_wait;
            site.listener.was_open |= is_open;
        }
        self.outcome.steps += 1;
        if self.traces {
            let line = format!("  {:<62} {}", line(), self.described());
            self.outcome.trace.push(line);
        }
        self.require(
            !self.is_exclusive || self.open_sites().len() < 2,
            AT_MOST_ONE,
            "two listeners are open",
        )?;
        self.stays_open.map_or(Ok(()), |site| self.require_open(site))
    }

    fn state(&self, site: usize) -> ListenerState {
        let site = &self.sites[site];
        match self.mutation {
            Some(Mutation::ListenerInfersRole)
                if site.image.mirrors.contains_key(MIRROR) && site.listener.has_waited =>
            {
                inference::state(&site.image, &site.listener)
            }
            Some(Mutation::OpensBeforeRelease)
                if site.role().is_some_and(|role| role.cause == Cause::TakeOver) =>
            {
                ListenerState::Open
            }
            _ => listener::state(&site.image, &site.listener, site.epoch),
        }
    }

    pub(super) fn is_open(&self, site: usize) -> bool {
        self.state(site) == ListenerState::Open
    }

    pub(super) fn open_sites(&self) -> Vec<usize> {
        (0..self.sites.len()).filter(|site| self.is_open(*site)).collect()
    }

    /// The other sites for whose sake the status fails here.
    pub(super) fn named_by(&self, site: usize) -> Vec<String> {
        let (site, mut named) = (&self.sites[site], Vec::new());
        let is_silent =
            self.is(Mutation::SecondClaimIsSilent) && site.role().is_some_and(|role| role.rival.is_none());
        for told in findings::described(&site.image) {
            if told.role == Role::Superseded {
                named.push(told.peer_cluster_id.to_string());
            }
            if !told.rival_cluster_id.is_empty() && !is_silent {
                named.push(told.rival_cluster_id.to_string());
            }
        }
        named
    }

    pub(super) fn names(&self, site: usize, other: usize) -> bool {
        self.named_by(site).iter().any(|name| name == NAMES[other])
    }

    fn described(&self) -> String {
        let sites = self.sites.iter().enumerate().map(|(index, site)| {
            let role =
                site.role().map(|role| format!("{:?} by {:?} {}", role.role, role.cause, role.generation));
            let named = self.named_by(index).join(", ");
            let status = if named.is_empty() { named } else { format!(", status names {named}") };
            format!(
                "{}: {}, {:?}{status}",
                site.name,
                role.as_deref().unwrap_or("no record"),
                self.state(index)
            )
        });
        Vec::from_iter(sites).join(" | ")
    }

    pub(super) fn violation(&self, rule: &'static str, what: &str) -> Violation {
        Violation { rule, detail: format!("{what} ({})", self.described()) }
    }

    pub(super) fn require(&self, holds: bool, rule: &'static str, what: &str) -> Checked {
        if holds { Ok(()) } else { Err(self.violation(rule, what)) }
    }

    pub(super) fn require_open(&self, site: usize) -> Checked {
        if self.is_open(site) {
            return Ok(());
        }
        Err(self.violation(AT_LEAST_ONE, &format!("{} is not open", NAMES[site])))
    }

    /// `mirror.bootstrap.wait.ms` passes.
    pub(super) fn end_waits(&mut self) -> Checked {
        for site in &mut self.sites {
            site.listener.has_waited = true;
        }
        self.step(|| "the time of each wait is over".to_owned())
    }

    /// The link works for some seconds. `check` must hold then, and also when no site waits any more.
    pub(super) fn settle(&mut self, check: impl Fn(&World) -> Checked) -> Checked {
        self.set_link(Link::Up);
        (0..ROUNDS_TO_SETTLE).try_for_each(|_| self.round())?;
        check(self)?;
        self.end_waits()?;
        check(self)
    }

    /// The status at `site` is healthy, and only its listener is open.
    pub(super) fn require_only(&self, site: usize) -> Checked {
        self.require_open(site)?;
        self.require(self.open_sites().len() == 1, AT_MOST_ONE, "the other site has not given way")?;
        self.require(
            self.named_by(site).is_empty(),
            STATUS_IS_TRUE,
            "the status of the production site fails",
        )
    }

    /// For sites that may all claim production.
    pub(super) fn require_claims_are_named(&self) -> Checked {
        let open = self.open_sites();
        self.require(!open.is_empty(), AT_LEAST_ONE, "no listener is open")?;
        let is_seen =
            |one: usize, other: usize| one == other || self.names(one, other) || self.names(other, one);
        let are_seen = open.iter().all(|one| open.iter().all(|other| is_seen(*one, *other)));
        self.require(are_seen, AT_MOST_ONE, "two listeners are open, and no status tells")
    }
}
