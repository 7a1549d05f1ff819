//! The commands of an operator. A command does nothing if the cluster refuses it, or cannot be reached.

use common::metadata::witness::{Agreement, Mode, Renewal, Settings};
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_mirror::synchronous::witness::operators::{
    Assurance, CLAIM_PATIENCE_MS, claim_of_failover, claim_of_unsync, may_unsync, risks_two_writers,
};

use super::network::Call;
use super::oracle::{Event, Takeover};
use super::site::{Hold, Image, Node, Partition, Role, State};
use super::{Checked, Mutation, World};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Operation {
    Failover,
    Undo,
    Switchover(Stage),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Stage {
    Begun,
    Fenced,
    Sealed,
    TakenOver,
}

impl Operation {
    pub fn runs_at_source(self) -> bool {
        matches!(self, Operation::Switchover(stage) if stage != Stage::Begun)
    }
}

impl World {
    pub(super) fn settings(&self) -> Settings {
        self.sites[self.standby()].image.settings
    }

    pub(super) fn has_failed_over(&self) -> bool {
        !self.sites[self.standby()].image.is_copy()
    }

    fn takes_commands(&self, site: usize) -> bool {
        let leader = self.leader(site);
        self.has_session(leader)
            && self.leads(leader)
            && self[leader].image.offset == self.sites[site].image.offset
    }

    fn sites_cooperate(&self) -> bool {
        self.network.cuts.to_other_site == [false; 2] && (0..2).all(|site| self.takes_commands(site))
    }

    pub(super) fn configure(&mut self, mode: Mode, timeout_ms: i64) {
        let site = self.standby();
        let folder = if mode == Mode::Off { Some(self.settings().folder) } else { self.create_folder(site) };
        if let Some(folder) = folder.filter(|_| self.sites[site].has_quorum()) {
            let settings = Settings { mode, folder, timeout_ms };
            self.renew(site, Renewal { settings, ends_proof: false, ..self.end_of_proof(site) });
        }
    }

    /// One acknowledged record in the only log stands for the backlog of the topic.
    pub(super) fn add_topic(&mut self, has_backlog: bool) {
        if self.sites_cooperate() && !self.has_failed_over() && self.operation.is_none() {
            self.trace(format_args!("a topic joins"));
            if has_backlog {
                let record = self.next_serial();
                self.sites[self.source].log.push(record);
                self.oracle.acknowledged_end = self.sites[self.source].log.len();
                self.oracle.lacks_offsets = true;
            }
            self.renew(self.standby(), Renewal { ends_proof: false, ..self.end_of_proof(self.standby()) });
        }
    }

    fn claim_and_wait(&mut self, node: Node, claim: Option<Agreement>, side: Side) -> Checked {
        let Some(claim) = claim else { return Ok(()) };
        self.claim(node, claim, side);
        self.wait(CLAIM_PATIENCE_MS, |world| world[node].witness.winner(claim.term).is_some()).map(drop)
    }

    pub(super) fn fail_over(&mut self, accepts_two_writers: bool) -> Checked {
        let (site, node) = (self.standby(), self.leader(self.standby()));
        if !self.takes_commands(site) || self.has_failed_over() || self.operation.is_some() {
            return Ok(());
        }
        let is_forged = self.is(Mutation::UnprovenWinCounts);
        let proof = |image: &Image| {
            image.proof.map(|proof| proof.agreement).or(is_forged.then_some(image.request.offer.agreement))
        };
        let claim = claim_of_failover(proof(&self.sites[site].image));
        self.operation = Some(Operation::Failover);
        self.claim_and_wait(node, claim, Side::Standby)?;
        // The result has to reach the controller.
        self.pass_up_to(500)?;
        self.operation = None;
        let won = claim.map(|claim| claim.term).filter(|term| {
            self[node].witness.winner(*term) == Some(Side::Standby)
                || self.is(Mutation::ManualFailoverNeedsNoWin)
        });
        let mut image = self.sites[site].image;
        image.request.offer.was_on &= !self.is(Mutation::OffCountsAtOnce);
        let is_risky = risks_two_writers(&image.request.offer, proof(&image), won);
        if self.sites[site].has_quorum() && (accepts_two_writers || !is_risky) {
            let takeover = match won {
                _ if is_risky => Takeover::Consented,
                Some(_) => Takeover::ManualWin,
                None => Takeover::WithoutWitness,
            };
            self.check_report(image.proof.is_some() && !is_risky);
            let orders_fence = self.random.chance(500);
            self.take_over(takeover, orders_fence);
        }
        Ok(())
    }

    pub(super) fn unsync(&mut self, mut assurance: Assurance) -> Checked {
        let (site, node) = (self.source, self.leader(self.source));
        let held = |world: &World| {
            world.sites[site].image.active_hold().filter(|_| world.takes_commands(site)).map(|hold| hold.held)
        };
        let Some(claimed) = held(self) else { return Ok(()) };
        self.claim_and_wait(node, claim_of_unsync(&claimed), Side::Source)?;
        let Some(held) = held(self).filter(|_| site == self.source) else { return Ok(()) };
        let winner = self[node].witness.winner(held.agreement.term);
        if (assurance == Assurance::StandbyIsDisarmed && !self.disarm_standby())
            || (assurance == Assurance::DespiteFailover && self.is(Mutation::LossIsFinal))
        {
            assurance = Assurance::Nothing;
        }
        let overrules = assurance == Assurance::DespiteFailover;
        let told = if self.is(Mutation::UnsyncIgnoresLoss) { winner.and(Some(Side::Source)) } else { winner };
        if may_unsync(&held, told, assurance)
            && (overrules || self.sites[site].image.role != Role::Superseded)
        {
            let is_granted = told == Some(Side::Source);
            self.oracle.is_forced |= !is_granted;
            self.oracle.is_overruled |= overrules && !is_granted;
            self.lift(site, is_granted);
        }
        Ok(())
    }

    /// Returns whether the site is still the standby.
    fn disarm_standby(&mut self) -> bool {
        if self.is(Mutation::UnsyncWaitsOutWindow) && self.oracle.has_waited_out_window {
            self.trace(format_args!("the operator relies on the window"));
        } else if self.sites[self.standby()].has_quorum() {
            self.configure(Mode::Off, self.settings().timeout_ms);
        } else {
            self.set_site(self.standby(), State::Down);
        }
        !self.has_failed_over()
    }

    fn may_end_failover(&self) -> bool {
        self.sites_cooperate() && self.sites[self.standby()].image.partition == Partition::Writable
    }

    pub(super) fn undo(&mut self) {
        if self.may_end_failover() && self.operation.is_none() {
            self.note(Event::Undo);
            let generation = self.next_serial();
            self.become_copy(self.standby(), generation);
            self.operation = Some(Operation::Undo);
        }
    }

    pub(super) fn fail_back(&mut self) {
        if self.may_end_failover() && self.operation.is_none() {
            self.note(Event::Failback);
            self.become_copy(self.source, self.sites[self.standby()].image.generation);
        }
    }

    /// The reverse mirror inherits the settings.
    fn become_copy(&mut self, site: usize, generation: u32) {
        let settings = self.settings();
        let shared = self.sites[0].log.iter().zip(&self.sites[1].log).take_while(|(a, b)| a == b).count();
        self.sites[site].log.truncate(shared);
        self.commit(site, |image| {
            (image.role, image.generation, image.partition) =
                (Role::Standby, generation, Partition::Mirroring);
            (image.is_fenced, image.orders_fence, image.is_claim_outstanding) = (false, false, false);
            image.hold = image.hold.map(|hold| Hold { has_topics: false, ..hold });
        });
        self.renew(site, Renewal { settings, ..self.end_of_proof(site) });
        self.make_leader(self.leader(site));
        // These records are one batch, so no backup lies between them.
        self.sites[site].backups.clear();
        self.source = 1 - site;
        self.oracle.end_takeover(self.sites[self.source].log.len());
    }

    pub(super) fn begin_switchover(&mut self) {
        let agree = self.sites[0].image.generation == self.sites[1].image.generation;
        if self.sites_cooperate() && agree && !self.has_failed_over() && self.operation.is_none() {
            self.enter(Stage::Begun);
        }
    }

    /// A closed fence opens without the copy. A sealed one needs the withdrawal of its ticket.
    pub(super) fn cancel_switchover(&mut self) {
        let may_cancel = match self.operation {
            Some(Operation::Switchover(Stage::Begun | Stage::Fenced)) => self.takes_commands(self.source),
            Some(Operation::Switchover(Stage::Sealed)) => self.sites_cooperate(),
            _ => false,
        };
        if may_cancel {
            self.note(Event::CancelledSwitchover);
            self.commit(self.source, |image| (image.role, image.is_fenced) = (Role::Production, false));
            self.operation = None;
        }
    }

    fn enter(&mut self, stage: Stage) {
        self.trace(format_args!("switchover: {stage:?}"));
        self.operation = Some(Operation::Switchover(stage));
    }

    pub(super) fn advance_operation(&mut self) {
        let Some(operation) = self.operation else { return };
        if !self.sites_cooperate() || !self.random.chance(200) {
            return;
        }
        match operation {
            Operation::Undo if self.sites[self.source].image.role == Role::Production => {
                self.operation = None
            }
            Operation::Switchover(Stage::Begun) => {
                self.commit(self.source, |image| image.is_fenced = true);
                self.enter(Stage::Fenced);
            }
            Operation::Switchover(Stage::Fenced) if self.sites[0].log == self.sites[1].log => {
                self.commit(self.source, |image| image.role = Role::Standby);
                self.enter(Stage::Sealed);
            }
            Operation::Switchover(Stage::Sealed) => {
                self.take_over(Takeover::Switchover, false);
                self.enter(Stage::TakenOver);
            }
            Operation::Switchover(Stage::TakenOver) if self.may_end_failover() => {
                self.operation = None;
                self.fail_back();
            }
            _ => {}
        }
    }

    /// The whole site starts again with older metadata, and keeps its records.
    pub(super) fn restore(&mut self, site: usize, mut backup: Image) {
        self.note(if site == self.source { Event::RestoredSource } else { Event::RestoredStandby });
        self.set_site(site, State::Down);
        // A proposal dies with its connection, but a proxy between the sites can keep a request.
        while self.network.intercept(|call| matches!(call, Call::Propose(_))).is_some() {}
        if let Some(hold) = &mut backup.hold {
            hold.lift.take_if(|_| !hold.held.lift_survives_restore() && !self.is(Mutation::RestoreKeepsLift));
            if !self.is(Mutation::RestoredSourceClaims) {
                hold.held = hold.held.restored(self.fresh_term());
            }
        }
        if backup.partition != self.sites[site].image.partition {
            self.sites[site].backups.clear();
        }
        self.sites[site].image = backup;
        if backup.request.id > 0 && !self.is(Mutation::RestoreKeepsProof) {
            self.renew(site, self.end_of_proof(site));
        }
        for node in Node::of(site) {
            self[node].image = self.sites[site].image;
        }
        self.set_site(site, State::Running);
    }
}
