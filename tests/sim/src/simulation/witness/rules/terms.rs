//! PURE: what both sites agree on, and when that changes (W1, W5, W9).

const SHORTEST_HEAD_START_MS: i64 = 2_000;

/// Each broker of the standby asks each broker of the source this often, also one that leads nothing.
pub const QUESTION_INTERVAL_MS: i64 = 500;

/// It is random, because a restored quorum would repeat a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term(pub u128);

/// The random folder in the bucket that has the anchor and the claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Folder(pub u128);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    Off,
    Observe,
    On,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub mode: Mode,
    pub folder: Folder,
    pub timeout_ms: i64,
}

impl Settings {
    /// W9: the source has a head start, so a broken link leaves production where it is.
    pub fn standby_wait_ms(&self) -> i64 {
        self.timeout_ms + (self.timeout_ms / 2).max(SHORTEST_HEAD_START_MS)
    }

    /// W13: one lost probe must not look like a lost witness.
    pub fn probe_interval_ms(&self) -> i64 {
        self.timeout_ms / 4
    }
}

/// Requests, holds and proofs carry it. The settings of a term never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Agreement {
    pub term: Term,
    pub settings: Settings,
}

impl Agreement {
    pub fn is_on(&self) -> bool {
        self.settings.mode == Mode::On
    }
}

/// The witness's part of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    pub agreement: Agreement,
    /// The term that the source was last known to hold.
    pub replaces: Option<Term>,
    /// The source may still hold an earlier term with the mode `on`.
    pub was_on: bool,
}

/// The circumstances in which a request gets a new id.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    pub settings: Settings,
    pub ends_proof: bool,
    /// It is false in the batch of an undo or a failback.
    pub has_failed_over: bool,
    /// The source has just shown a hold with this term.
    pub held: Option<Term>,
}

impl Offer {
    /// W1, W5. If the term changes, the proof must end in the same batch.
    pub fn renewed(self, renewal: Renewal, fresh: Term) -> Offer {
        let needs_term = renewal.ends_proof || renewal.settings != self.agreement.settings;
        if renewal.has_failed_over || !needs_term {
            return self;
        }
        Offer {
            agreement: Agreement { term: fresh, settings: renewal.settings },
            replaces: renewal.held.or(self.replaces),
            was_on: self.source_may_lift(),
        }
    }

    pub fn accepted(self) -> Offer {
        Offer { replaces: Some(self.agreement.term), was_on: false, ..self }
    }

    /// W1: whether a source with this term may accept the request. After a restore, a higher id is not always newer.
    pub fn follows(&self, held: Term) -> bool {
        held == self.agreement.term || Some(held) == self.replaces
    }

    pub fn source_may_lift(&self) -> bool {
        self.was_on || self.agreement.is_on()
    }
}
