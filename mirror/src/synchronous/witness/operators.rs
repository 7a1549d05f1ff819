//! PURE: whether an operator's failover, or `unsync --force` at the source, risks two writers (W8). Each claims the
//! sync period first, as an automatic step does. Without a win, the operator must accept that risk explicitly.

use common::metadata::witness::{Agreement, Held, Offer, Term};

use super::claims::Side;

/// A command waits this long for the result of its claim.
pub const CLAIM_PATIENCE_MS: i64 = 2_000;

/// Without a proof a win would mean nothing, because the source may hold another sync period.
pub fn claim_of_failover(proof: Option<Agreement>) -> Option<Agreement> {
    proof.filter(Agreement::is_on)
}

/// A failover with this risk needs a consent to two writers, and does not report `nothing_lost`.
pub fn risks_two_writers(offer: &Offer, proof: Option<Agreement>, won: Option<Term>) -> bool {
    offer.source_may_lift() && claim_of_failover(proof).is_none_or(|proof| Some(proof.term) != won)
}

/// The standby never contends for the sync period of a restored hold, so a win would mean nothing.
pub fn claim_of_unsync(held: &Held) -> Option<Agreement> {
    Some(held.agreement).filter(|agreement| agreement.is_on() && !held.is_restored)
}

/// What the operator of `unsync --force` states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assurance {
    Nothing,
    /// The standby has not failed over. It has stored the mode `off`, or none of its processes exists.
    StandbyIsDisarmed,
    DespiteFailover,
}

/// `winner` is that of the hold's present sync period.
pub fn may_unsync(held: &Held, winner: Option<Side>, assurance: Assurance) -> bool {
    match claim_of_unsync(held).and(winner) {
        Some(Side::Source) => true,
        Some(Side::Standby) => assurance == Assurance::DespiteFailover,
        None => !held.agreement.is_on() || assurance != Assurance::Nothing,
    }
}
