//! What each broker does: it follows the metadata, asks the other site, probes the witness and claims.

use common::metadata::witness::{Agreement, Mode, QUESTION_INTERVAL_MS, Term};
use kagami_mirror::synchronous::witness::claims::{Creation, Reading, Side, Step, WitnessView};

use super::controller::Proposal;
use super::network::{Answer, Call, Target};
use super::oracle::Event;
use super::site::{Duty, Node, Role, State};
use super::{Mutation, TICK_MS, World};

const BETWEEN_ATTEMPTS_MS: i64 = 500;

impl World {
    pub(super) fn leader(&self, site: usize) -> Node {
        Node { site, index: self.sites[site].image.leader }
    }

    /// A deposed leader may not know it, but its followers no longer fetch from it.
    pub(super) fn leads(&self, node: Node) -> bool {
        let site = &self.sites[node.site];
        site.image.leader == node.index && site.image.epoch == self[node].image.epoch && !site.needs_election
    }

    pub(super) fn advance_clock(&mut self, node: Node) {
        let counts_frozen_time = self.is(Mutation::FrozenTimeIsSilence);
        let broker = &mut self[node];
        if broker.state != State::Suspended {
            broker.clock_ms += TICK_MS + broker.drift_ms;
        }
        if broker.state == State::Running || counts_frozen_time {
            broker.silence.tick(broker.clock_ms);
        }
    }

    pub(super) fn tick_broker(&mut self, node: Node) {
        if self[node].state != State::Running {
            return;
        }
        self.follow_metadata(node);
        self.repeat_outstanding_claim(node);
        if let Some(&present) = self[node].image.agreement().filter(|it| it.settings.mode != Mode::Off) {
            self.ask_and_probe(node, present);
        }
        if self[node].image.leader == node.index {
            self.lead(node);
            self.coordinate(node);
            self.contend(node);
        }
    }

    fn follow_metadata(&mut self, node: Node) {
        let is_behind = self[node].image.offset != self.sites[node.site].image.offset;
        if !is_behind || !self.has_session(node) || (self.is_stormy && self.random.chance(600)) {
            return;
        }
        let image = self.sites[node.site].image;
        let broker = &mut self[node];
        if broker.image.epoch != image.epoch {
            broker.duty = Duty::default();
        }
        broker.image = image;
    }

    fn repeat_outstanding_claim(&mut self, node: Node) {
        let (offered, now_ms) = (self[node].image.request.offer.agreement, self[node].clock_ms);
        if self[node].image.is_claim_outstanding
            && offered.uses_witness()
            && !self.is(Mutation::ConsentEndsClaim)
            && self[node].repeated_claim.fires(offered.settings.probe_interval_ms(), now_ms)
        {
            self.claim(node, offered, Side::Standby);
        }
    }

    fn ask_and_probe(&mut self, node: Node, present: Agreement) {
        let now_ms = self[node].clock_ms;
        if self[node].probe.fires(present.settings.probe_interval_ms(), now_ms) {
            self.call(node, Target::Store, Call::ReadClaim(present));
        }
        let is_copy = self[node].image.is_copy();
        if !is_copy || self.is(Mutation::SilenceOutlivesTerm) {
            let mut witness = self[node].witness;
            if self.is(Mutation::IsolatedBrokerServes) {
                witness.note(
                    &present,
                    Reading { term: present.term, began_ms: now_ms, owner: None, has_anchor: true },
                );
            }
            let term = if self.is(Mutation::SilenceOutlivesTerm) { Term::default() } else { present.term };
            self[node].watch.tick(&Agreement { term, ..present }, &witness, now_ms);
        }
        if is_copy && self[node].question.fires(QUESTION_INTERVAL_MS, now_ms) {
            self.keep_handover(node);
            let unanswered_ms = self[node].silence.unanswered_ms();
            for asked in Node::of(1 - node.site) {
                if !self.is(Mutation::OnlyLeadersAreAsked) || self.leads(asked) {
                    self.call(node, Target::Broker(asked), Call::Question { unanswered_ms });
                }
            }
        }
    }

    pub(super) fn winner(&self, node: Node) -> Option<Side> {
        self[node].witness.winner(self[node].image.agreement()?.term)
    }

    fn step(&self, node: Node) -> (Side, Step) {
        if self[node].image.is_copy() {
            (Side::Standby, self.step_of_standby(node))
        } else {
            (Side::Source, self.step_of_source(node))
        }
    }

    fn contend(&mut self, node: Node) {
        let ((side, step), now_ms) = (self.step(node), self[node].clock_ms);
        if step == Step::Wait || !self[node].duty.attempt.fires(BETWEEN_ATTEMPTS_MS, now_ms) {
            return;
        }
        let Some(&present) = self[node].image.agreement() else { return };
        let has_claimed = self[node].duty.claimed == Some(present.term);
        let skips_intent =
            self.is(Mutation::ClaimNeedsNoIntent) || (has_claimed && self.is(Mutation::IntentLastsForTerm));
        match (step, side) {
            (Step::Observe, _) if self.is(Mutation::ObserverClaims) => self.claim(node, present, side),
            (Step::Claim, Side::Source) if skips_intent => self.claim(node, present, side),
            (Step::Claim, _) if has_claimed && self.is(Mutation::TimeoutIsWin) => {
                self.forge_reading(node, present.term, side);
            }
            (Step::Wait, _) => {}
            (Step::Observe, _) => self.note(Event::Observation),
            (Step::Claim, _) => self.propose(node, Proposal::Intent(present.term)),
            (Step::Act, Side::Source) => self.propose(node, Proposal::Lift(present.term)),
            (Step::Act, Side::Standby) => {
                self.check_silence(node);
                self.propose(node, Proposal::FailOver(present.term));
            }
        }
    }

    pub(super) fn claim(&mut self, node: Node, agreement: Agreement, side: Side) {
        self[node].duty.claimed = Some(agreement.term);
        self.call(node, Target::Store, Call::Create(agreement, side));
    }

    pub(super) fn serve_at_broker(&mut self, node: Node, call: Call) -> Option<Answer> {
        let now_ms = self[node].clock_ms;
        match call {
            Call::Question { unanswered_ms } => {
                let unanswered_ms = if self.is(Mutation::AnyQuestionIsContact) { 0 } else { unanswered_ms };
                self[node].watch.note_question(unanswered_ms, now_ms);
                self.oracle.of(node).excused_ms = self.now_ms;
                if self.is(Mutation::ConfirmationEndsLoss) && self.winner(node) == Some(Side::Standby) {
                    self[node].witness = WitnessView::default();
                }
                Some(Answer::Alive(self[node].witness.anchored_folder()))
            }
            Call::SourceHasAnswered => {
                self[node].silence.shorten(0, now_ms);
                None
            }
            Call::Handover(isr) => Some(Answer::Handover(self.tell_handover(node)?, isr)),
            Call::Fetch { request_id, end, last } => self.serve_fetch(node, request_id, end, last),
            _ => unreachable!("a broker serves no other call"),
        }
    }

    pub(super) fn take_answer(&mut self, node: Node, began_ms: i64, answer: Answer) {
        match answer {
            Answer::Alive(folder) => self.take_sign_of_life(node, folder),
            Answer::Handover(told, isr) => self.take_handover(node, began_ms, told, isr),
            Answer::Records { from, records, hold } => self.take_records(node, from, &records, hold),
            Answer::Hold(seen) => self.take_hold(node, seen.0, seen.1),
            Answer::IntentCommitted(term) => {
                if let (Some(present), (side, Step::Claim)) = (self.agreement_in(node, term), self.step(node))
                {
                    self.claim(node, present, side);
                }
            }
            Answer::Creation(term, Creation::Refused) if self.is(Mutation::RefusalIsLoss) => {
                let other = if self[node].image.is_copy() { Side::Source } else { Side::Standby };
                self.forge_reading(node, term, other);
            }
            Answer::Creation(term, _) => {
                if let Some(present) = self.agreement_in(node, term) {
                    self.call(node, Target::Store, Call::ReadClaim(present));
                }
            }
            Answer::Claim(agreement, owner) => {
                let reading = Reading { term: agreement.term, began_ms, owner, has_anchor: false };
                self.call(node, Target::Store, Call::ReadAnchor(agreement.settings.folder, reading));
            }
            Answer::Anchor(reading) => self.take_reading(node, reading),
        }
    }

    fn agreement_in(&self, node: Node, term: Term) -> Option<Agreement> {
        self[node].image.agreement().filter(|present| present.term == term).copied()
    }

    fn forge_reading(&mut self, node: Node, term: Term, owner: Side) {
        let began_ms = self[node].clock_ms;
        self.take_reading(node, Reading { term, began_ms, owner: Some(owner), has_anchor: true });
    }

    fn take_reading(&mut self, node: Node, mut reading: Reading) {
        let Some(&present) = self[node].image.agreement() else { return };
        let is_source = !self[node].image.is_copy();
        if self.is(Mutation::OnlyClaimantsLearnOfLoss) && is_source {
            let brokers = &self.sites[node.site].brokers;
            reading.owner.take_if(|_| brokers.iter().all(|it| it.duty.claimed != Some(present.term)));
        }
        self[node].witness.note(&present, reading);
        if is_source && self.winner(node) == Some(Side::Standby) {
            self.oracle.of(node).known_loss = Some((self[node].incarnation, present.term));
            if self.is(Mutation::LossSupersedes) && self.sites[node.site].image.role == Role::Production {
                self.commit(node.site, |image| image.role = Role::Superseded);
            }
        }
    }
}
