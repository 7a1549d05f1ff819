//! PURE: when the source goes on alone, and when its brokers send clients away (W3, W10, W12).

use common::metadata::witness::{Agreement, Held, Term};

use super::claims::{Side, Step, WitnessView, contend};

/// What the metadata says of a source whose hold has topics.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    pub held: Held,
    pub is_lifted: bool,
    pub is_production: bool,
    pub is_fenced: bool,
    pub has_operation: bool,
}

impl Source {
    /// W3: the controller checks this for the intent, and again for the lift.
    pub fn may_lift(&self, period: Term) -> bool {
        self.is_free() && self.held.agreement.is_on() && self.held.agreement.term == period
    }

    fn is_free(&self) -> bool {
        self.is_production
            && !(self.is_lifted || self.is_fenced || self.has_operation || self.held.is_restored)
    }
}

/// What one broker of the source knows of the standby. It is not stored.
#[derive(Clone, Copy, Debug, Default)]
pub struct StandbyWatch {
    period: Option<Term>,
    contact_ms: i64,
    is_isolated: bool,
}

impl StandbyWatch {
    /// W3: a standby that asks and gets no answers is about to claim, so that time does not count as contact.
    pub fn note_question(&mut self, unanswered_ms: i64, now_ms: i64) {
        self.contact_ms = self.contact_ms.max(now_ms.saturating_sub(unanswered_ms.max(0)));
    }

    /// It comes before `step` and `stands_back`, and after each change of the hold.
    pub fn tick(&mut self, present: &Agreement, witness: &WitnessView, now_ms: i64) {
        // W3: before this sync period, the standby may have had no reason to ask.
        if self.period.replace(present.term) != Some(present.term) {
            self.contact_ms = now_ms;
        }
        // W10: the return of the witness alone does not end an isolation, because the standby may yet win.
        self.is_isolated =
            self.is_silent(present, now_ms) && (self.is_isolated || !witness.is_reachable(present, now_ms));
    }

    /// W3, for a broker that leads a held partition.
    pub fn step(&self, source: &Source, winner: Option<Side>, is_overdue: bool, now_ms: i64) -> Step {
        let present = &source.held.agreement;
        if source.is_free() && (is_overdue || self.is_silent(present, now_ms)) {
            contend(Side::Source, present.settings.mode, winner)
        } else {
            Step::Wait
        }
    }

    /// W10: the broker closes its bootstrap listener, sends clients away, and refuses each write to the held topics.
    pub fn stands_back(&self, source: &Source, winner: Option<Side>) -> bool {
        let may_be_replaced = winner == Some(Side::Standby) || self.is_isolated || source.held.is_restored;
        source.held.agreement.is_on() && !source.is_lifted && may_be_replaced
    }

    fn is_silent(&self, present: &Agreement, now_ms: i64) -> bool {
        now_ms - self.contact_ms >= present.settings.timeout_ms
    }
}
