//! PURE: what two sites store for automatic failover (ADR 149, rules W1, W5, W9 and W12). The *witness*, a bucket at a
//! third place, grants once in each *sync period* (a time of being in sync) either a failover or that the source
//! continues alone. The standby proposes a period in an `Offer`, and the source stores it as `Held`.

use std::fmt;

pub use protocol::mirror::synchronous::AutomaticFailover as Mode;
use protocol::mirror::synchronous::WitnessTerm;
use uuid::Uuid;

use super::fields::{Field, FieldError, Reader, Writer, codes, fields};

const SHORTEST_HEAD_START_MS: i64 = 2_000;

/// Each broker of the standby asks each broker of the source this often, also one that leads nothing.
pub const QUESTION_INTERVAL_MS: i64 = 500;

/// The id of a sync period, and no term of Raft. It is random, because a restored quorum would repeat a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term(pub u128);

/// The random folder in the bucket that has the anchor and the claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Folder(pub u128);

macro_rules! random_names {
    ($($name:ident),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, "{:032x}", self.0)
            }
        }

        impl Field for $name {
            fn put(&self, out: &mut Writer) {
                out.raw(&self.0.to_be_bytes());
            }

            fn take(input: &mut Reader<'_>) -> Result<$name, FieldError> {
                input.array().map(u128::from_be_bytes).map($name)
            }
        }
    )*};
}
random_names!(Term, Folder);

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

/// Requests, holds and proofs carry it. The settings of a sync period never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Agreement {
    pub term: Term,
    pub settings: Settings,
}

impl Agreement {
    pub fn is_on(&self) -> bool {
        self.settings.mode == Mode::On
    }

    /// Whether the sites probe the witness and each other.
    pub fn uses_witness(&self) -> bool {
        self.settings.mode != Mode::Off
    }

    pub fn of_wire(wire: &WitnessTerm) -> Agreement {
        let (folder, timeout_ms) = (Folder(wire.folder.as_u128()), wire.timeout_ms.into());
        Agreement {
            term: Term(wire.term.as_u128()),
            settings: Settings { mode: wire.mode, folder, timeout_ms },
        }
    }

    pub fn to_wire(self) -> WitnessTerm {
        WitnessTerm {
            term: Uuid::from_u128(self.term.0),
            mode: self.settings.mode,
            folder: Uuid::from_u128(self.settings.folder.0),
            timeout_ms: i32::try_from(self.settings.timeout_ms).unwrap_or(i32::MAX),
            ..Default::default()
        }
    }
}

/// The witness's part of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    pub agreement: Agreement,
    /// The sync period that the source was last known to hold.
    pub replaces: Option<Term>,
    /// The source may still hold an earlier sync period with the mode `on`.
    pub was_on: bool,
}

/// The circumstances in which a request gets a new id.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    pub settings: Settings,
    pub ends_proof: bool,
    /// It is false in the batch of an undo or a failback.
    pub has_failed_over: bool,
    /// The source has just shown a hold with this sync period.
    pub held: Option<Term>,
}

impl Offer {
    /// W1, W5. If the sync period changes, the proof must end in the same batch.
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

    /// W1: whether a source in this sync period may accept the request. After a restore, a higher id may be older.
    pub fn follows(&self, held: Term) -> bool {
        held == self.agreement.term || Some(held) == self.replaces
    }

    pub fn source_may_lift(&self) -> bool {
        self.was_on || self.agreement.is_on()
    }

    /// The source does not need `was_on`, so that is not sent.
    pub fn of_wire(wire: &WitnessTerm) -> Offer {
        let replaces = (!wire.replaces.is_nil()).then_some(Term(wire.replaces.as_u128()));
        Offer { agreement: Agreement::of_wire(wire), replaces, was_on: false }
    }

    pub fn to_wire(self) -> WitnessTerm {
        let replaces = Uuid::from_u128(self.replaces.unwrap_or_default().0);
        WitnessTerm { replaces, ..self.agreement.to_wire() }
    }
}

/// The witness's part of a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    pub agreement: Agreement,
    /// The quorum was restored, recovered, rebuilt or separated, and has accepted no request since.
    pub is_restored: bool,
}

impl Held {
    /// W12: the standby may be in a later sync period. No request from before the restore follows the fresh one.
    pub fn restored(self, fresh: Term) -> Held {
        Held { agreement: Agreement { term: fresh, ..self.agreement }, is_restored: true }
    }

    /// W12: the standby may have rejoined since the lift, and be armed again.
    pub fn lift_survives_restore(&self) -> bool {
        !self.agreement.is_on()
    }

    pub fn of_wire(wire: &WitnessTerm) -> Held {
        Held { agreement: Agreement::of_wire(wire), is_restored: wire.is_restored }
    }

    pub fn to_wire(self) -> WitnessTerm {
        WitnessTerm { is_restored: self.is_restored, ..self.agreement.to_wire() }
    }
}

codes!(Mode { 0 Off, 1 Observe, 2 On });
fields!(Settings { mode, folder, timeout_ms });
fields!(Agreement { term, settings });
fields!(Offer { agreement, replaces, was_on });
fields!(Held { agreement, is_restored });
