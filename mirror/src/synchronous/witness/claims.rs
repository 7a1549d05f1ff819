//! PURE: what the objects in the bucket mean: whether the witness is reachable, and who has won (W2, W6, W13).

use common::metadata::witness::{Agreement, Folder, Mode, Term};

/// The content of a claim. Each sync period has one source and one standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source,
    Standby,
}

/// The store's answer to a PUT with `If-None-Match: *`. It never decides a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Creation {
    Created,
    Refused,
}

/// W13: judges two creations of one new object, which is not the anchor.
pub fn creates_only_once(first: Creation, second: Creation) -> bool {
    (first, second) == (Creation::Created, Creation::Refused)
}

/// The result of a probe. It reads the object of the sync period, and after that answer the anchor.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    pub term: Term,
    pub began_ms: i64,
    pub owner: Option<Side>,
    pub has_anchor: bool,
}

/// What one broker knows of the witness. It is not stored.
#[derive(Clone, Copy, Debug, Default)]
pub struct WitnessView {
    anchor_read: Option<(Folder, i64)>,
    decided: Option<(Term, Side)>,
}

impl WitnessView {
    pub fn note(&mut self, present: &Agreement, reading: Reading) {
        if reading.term != present.term || !reading.has_anchor {
            return;
        }
        let read_ms = self.read_ms(present).map_or(reading.began_ms, |ms| ms.max(reading.began_ms));
        self.anchor_read = Some((present.settings.folder, read_ms));
        self.decided = self.winner(present.term).or(reading.owner).map(|side| (present.term, side));
    }

    pub fn winner(&self, period: Term) -> Option<Side> {
        self.decided.filter(|(decided, _)| *decided == period).map(|(_, side)| side)
    }

    pub fn is_reachable(&self, present: &Agreement, now_ms: i64) -> bool {
        self.read_ms(present).is_some_and(|ms| now_ms - ms < present.settings.timeout_ms)
    }

    /// The source reports it, so the standby knows that both use one store.
    pub fn anchored_folder(&self) -> Option<Folder> {
        self.anchor_read.map(|(folder, _)| folder)
    }

    fn read_ms(&self, present: &Agreement) -> Option<i64> {
        self.anchor_read.filter(|(folder, _)| *folder == present.settings.folder).map(|(_, ms)| ms)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// The history says what the site would have tried.
    Observe,
    /// The broker asks its controller to commit the intent. Each such commit allows one PUT.
    Claim,
    /// The broker asks its controller for the lift or the failover.
    Act,
}

/// The next step of a site that has waited long enough for the other site.
pub(super) fn contend(side: Side, mode: Mode, winner: Option<Side>) -> Step {
    match (mode, winner) {
        (Mode::Observe, _) => Step::Observe,
        (Mode::On, None) => Step::Claim,
        (Mode::On, Some(winner)) if winner == side => Step::Act,
        (Mode::On, Some(_)) | (Mode::Off, _) => Step::Wait,
    }
}
