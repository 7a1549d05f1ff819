//! A model of the mirror's coordinator, after `synchronous/step.rs` and `driver/role.rs`.

use common::metadata::witness::{Agreement, Folder, Term};
use kagami_mirror::synchronous::witness::claims::{Reading, Side, Step};
use kagami_mirror::synchronous::witness::new_topics::{NewTopic, needs_offset_sync};
use kagami_mirror::synchronous::witness::standby::{Finding, Silence, Unarmed};

use super::controller::{Proposal, SyncReport};
use super::network::{Call, Target};
use super::site::{Hold, Node, Partition, Request, Role};
use super::{Mutation, World};

const BETWEEN_ROUNDS_MS: i64 = 1_000;
const BETWEEN_JOINING_ROUNDS_MS: i64 = 400;
const CLOSE_BEHIND_MS: i64 = 2_000;

impl World {
    pub(super) fn coordinate(&mut self, node: Node) {
        let broker = &mut self[node];
        let image = &broker.image;
        broker.duty.rejoining.tick(&image.settings, &broker.silence, broker.clock_ms);
        let is_joining = image.is_copy() && image.proof.is_none_or(|it| it.request_id != image.request.id);
        let pause_ms = if is_joining { BETWEEN_JOINING_ROUNDS_MS } else { BETWEEN_ROUNDS_MS };
        if image.request.id == 0 || !broker.duty.round.fires(pause_ms, broker.clock_ms) {
            return;
        }
        let (image, generation) = (*image, image.generation);
        if image.is_copy() {
            self.call_other_controller(node, Call::Confirm { generation });
        } else if image.role == Role::Production {
            self.call_other_controller(node, Call::Notice { generation, orders_fence: image.orders_fence });
        }
        if image.partition != Partition::Writable || !image.request.is_accepted {
            self.call_other_controller(node, Call::Look(image.request));
        }
    }

    pub(super) fn take_sign_of_life(&mut self, node: Node, folder: Option<Folder>) {
        self.oracle.of(node).answered_ms = self.now_ms;
        let broker = &mut self[node];
        broker.silence = Silence::new(broker.clock_ms);
        if folder == Some(broker.image.settings.folder) {
            broker.duty.arming.shared_folder = folder;
        }
        if broker.image.leader != node.index && !self.is(Mutation::CoordinatorListensAlone) {
            self.call(node, Target::Broker(node.neighbour()), Call::SourceHasAnswered);
        }
    }

    pub(super) fn take_hold(&mut self, node: Node, request: Request, hold: Option<Hold>) {
        let Some(hold) = hold else { return self.send_request(node, request, false) };
        let (term, lift) = (hold.held.agreement.term, hold.lift.map(|lift| lift.id));
        let (now_ms, is_copy) = (self[node].clock_ms, self[node].image.is_copy());
        if lift.is_some() && hold.has_topics {
            let recent_lifts = if self.is(Mutation::RestartForgetsLifts) { 0 } else { request.recent_lifts };
            self[node].duty.rejoining.note_lift(term, recent_lifts, now_ms);
        }
        let is_own = hold.id == request.id && term == request.offer.agreement.term;
        let is_lost = if is_own {
            lift.is_some() || (is_copy && !hold.has_topics)
        } else {
            request.is_accepted
                || hold.id >= request.id
                || (lift.is_some() && lift != request.lift_seen)
                || (is_copy && !request.offer.follows(term))
        };
        let report = match (is_lost, is_own) {
            (true, _) => Some(SyncReport::HoldLost { hold_id: hold.id, term, lift }),
            (false, true) => self.judge_own_hold(node, &request, term),
            (false, false) => return self.send_request(node, request, hold.has_topics && lift.is_none()),
        };
        if let Some(report) = report {
            self.propose(node, Proposal::Report { request_id: request.id, report });
        }
    }

    fn judge_own_hold(&mut self, node: Node, request: &Request, term: Term) -> Option<SyncReport> {
        self[node].duty.arming.unlifted = Some(term);
        let broker = &self[node];
        if !request.is_accepted {
            return Some(SyncReport::Accepted);
        }
        if broker.witness.winner(term).is_some() && !self.is(Mutation::SpentTermStays) {
            return Some(SyncReport::Spent);
        }
        let is_proven = broker.image.proof.is_some_and(|proof| proof.request_id == request.id);
        let has_caught_up = broker.duty.caught_up.is_some_and(|(id, _)| id == Some(request.id))
            && broker.duty.arming.caught_up == Some(term);
        if !has_caught_up || is_proven {
            return None;
        }
        let was_empty = (!self.oracle.lacks_offsets || self.is(Mutation::BacklogSkipsOffsets))
            && !self.is(Mutation::EmptyTopicAwaitsOffsets);
        if needs_offset_sync(broker.image.proof.is_some(), [NewTopic { was_empty, was_always_held: false }]) {
            if self.has_open_transaction {
                return None;
            }
            self.oracle.lacks_offsets = false;
        }
        Some(SyncReport::InSync)
    }

    fn send_request(&mut self, node: Node, request: Request, source_waits: bool) {
        let broker = &self[node];
        let is_close = broker.duty.caught_up.is_some_and(|(_, ms)| broker.clock_ms - ms < CLOSE_BEHIND_MS);
        let is_due = broker.duty.rejoining.is_due(&broker.image.settings, broker.clock_ms)
            || self.is(Mutation::AlwaysRejoinsAtOnce);
        let has_failed_over = !broker.image.is_copy();
        if source_waits || has_failed_over || (is_close && is_due) {
            if self.is(Mutation::FirstLiftDelaysRejoining) {
                // After this invented lift, the first real one counts as the second.
                let now_ms = broker.clock_ms;
                self[node].duty.rejoining.note_lift(Term::default(), 0, now_ms);
            }
            self.call_other_controller(node, Call::Hold { request, has_failed_over });
        }
    }

    pub(super) fn status(&self, node: Node) -> Result<Agreement, Unarmed> {
        let broker = &self[node];
        let (present, now_ms) = (&broker.image.request.offer.agreement, broker.clock_ms);
        let mut arming = self.inherited(node).unwrap_or(broker.duty.arming);
        let (mut witness, mut silence) = (broker.witness, broker.silence);
        let mut stored = self.known_finding(node);
        let mut passing = (silence.unanswered_ms() > 1_000).then_some(Finding::ExplainedBySilence);
        match self.mutation {
            Some(Mutation::ArmsWithoutCatchingUp) => arming.caught_up = Some(present.term),
            Some(Mutation::ArmsWithoutSeeingHold) => arming.unlifted = Some(present.term),
            Some(Mutation::StandbyProbesAlone) => arming.shared_folder = Some(present.settings.folder),
            Some(Mutation::WindowNeverEnds) => silence = Silence::new(now_ms),
            Some(Mutation::FindingsAreIgnored) => stored = None,
            Some(Mutation::SilenceDisarms) => passing = passing.and(Some(Finding::MayLoseRecords)),
            Some(Mutation::StatusIgnoresWitness) => {
                witness.note(
                    present,
                    Reading { term: present.term, began_ms: now_ms, owner: None, has_anchor: true },
                );
            }
            _ => {}
        }
        let standby = self.as_standby(node.site, &broker.image);
        arming.armed(&standby, passing.into_iter().chain(stored), &witness, &silence, now_ms)
    }

    pub(super) fn step_of_standby(&self, node: Node) -> Step {
        let Ok(mut armed) = self.status(node) else { return Step::Wait };
        let mut winner = self.winner(node);
        match self.mutation {
            Some(Mutation::FailoverNeedsNoWin) => winner = Some(Side::Standby),
            Some(Mutation::WinnerIgnoresAnswer) if winner == Some(Side::Standby) => return Step::Act,
            Some(Mutation::NoHeadStart) => {
                armed.settings.timeout_ms -= armed.settings.standby_wait_ms() - armed.settings.timeout_ms;
            }
            _ => {}
        }
        self[node].silence.step(&armed, winner)
    }
}
