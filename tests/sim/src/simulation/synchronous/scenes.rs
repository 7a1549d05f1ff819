//! Some rules matter only when several rare things meet. So each fourth seed plays a scene: one row of faults, again
//! and again, in a world whose slow parts fit that row. The search for such a mutation runs only its scene.

use protocol::mirror::synchronous::HoldAction;

use super::faults::{Fault, Pace, Row, Side};
use super::shards::Shard;
use super::{Mutation, Transfer};

const SEEDS_FOR_ONE_SCENE: u64 = 4;
const SEEDS_FOR_ONE_WITH_SWITCHOVERS: u64 = 6;
const FIRST: Shard = Shard::Transactions(0);
const UNCLEAN_COPY: Row = &[(1, Fault::CutOff(Side::Copy)), (900, Fault::UncleanElection(Side::Copy))];
const BUSY: Pace = Pace {
    begins: 200,
    ends: 1_000,
    offers: 600,
    markers: 900,
    copied_markers: 1_000,
    rounds: 10,
    sweeps: 20,
    settles: 600,
};

pub struct Scene {
    pub row: Row,
    pub pace: Pace,
    pub topics: usize,
    pub has_groups: bool,
    pub pause_ms: i64,
    shows: &'static [Mutation],
}

const SCENES: [Scene; 14] = [
    Scene {
        row: &[(1, Fault::Stalls(FIRST)), (20, Fault::Moves(Side::Source, FIRST))],
        pace: Pace { ends: 30, ..BUSY },
        topics: 1,
        has_groups: false,
        pause_ms: 1_500,
        shows: &[Mutation::GatherIsNotFenced],
    },
    Scene {
        row: &[
            (1, Fault::NewPartition),
            (1, Fault::Splits),
            (900, Fault::DeafLeader(Side::Source, FIRST)),
            (1, Fault::Blind),
            (20, Fault::Unsync(HoldAction::Lift)),
        ],
        pace: Pace { copied_markers: 30, ..BUSY },
        topics: 1,
        has_groups: true,
        pause_ms: 3_000,
        shows: &[Mutation::GatherIgnoresView, Mutation::LiftSkipsGroups, Mutation::OffsetsWithoutProof],
    },
    Scene {
        row: &[(1, Fault::Blind), (20, Fault::Unsync(HoldAction::Lift))],
        pace: Pace { markers: 40, copied_markers: 60, ..BUSY },
        topics: 2,
        has_groups: false,
        pause_ms: 3_000,
        shows: &[Mutation::CommitMarkerAtReplicatedMark, Mutation::OlderCommitsAreNotAwaited],
    },
    Scene {
        row: &[(1, Fault::Failover)],
        pace: Pace { offers: 50, markers: 60, settles: 30, ..BUSY },
        topics: 2,
        has_groups: true,
        pause_ms: 3_000,
        shows: &[
            Mutation::CommitSucceedsAfterFailback,
            Mutation::StoresAfterFailover,
            Mutation::OffsetsBeforeCommits,
            Mutation::ReleasedBeforeSettling,
            Mutation::HoldEndsBeforeCut,
        ],
    },
    Scene {
        row: &[(1, Fault::Loses(Side::Copy, Shard::Journal))],
        pace: Pace { offers: 100, markers: 300, ..BUSY },
        topics: 1,
        has_groups: true,
        pause_ms: 1_500,
        shows: &[
            Mutation::JournalNamesNewRequest,
            Mutation::OldRequestStores,
            Mutation::JournalLossKeepsProof,
        ],
    },
    Scene {
        row: &[(1, Fault::Loses(Side::Copy, Shard::Groups))],
        pace: Pace { begins: 1, rounds: 100, sweeps: 200, ..BUSY },
        topics: 1,
        has_groups: true,
        pause_ms: 2_000,
        shows: &[Mutation::OffsetLossKeepsProof],
    },
    Scene {
        row: UNCLEAN_COPY,
        pace: Pace { copied_markers: 100, sweeps: 400, ..BUSY },
        topics: 2,
        has_groups: false,
        pause_ms: 1_500,
        shows: &[Mutation::SweepTrustsDeposedLeader],
    },
    of_records(
        UNCLEAN_COPY,
        &[
            Mutation::OldRequestConfirms,
            Mutation::ConfirmationOutlivesHold,
            Mutation::AnyConfirmationCatchesUp,
            Mutation::DeposedLeaderNamesNewRequest,
            Mutation::UncleanElectionKeepsProof,
        ],
    ),
    of_records(
        &[
            (1, Fault::CutOff(Side::Copy)),
            (900, Fault::UncleanElection(Side::Copy)),
            (100, Fault::Restore(Side::Copy)),
        ],
        &[Mutation::RecoveryKeepsProof],
    ),
    of_records(
        &[(1, Fault::Timeout), (120, Fault::Unsync(HoldAction::Lift))],
        &[Mutation::RequestIgnoresLift],
    ),
    of_records(
        &[(1, Fault::ModeBecomes("fallback")), (900, Fault::LineDown), (2_000, Fault::ModeBecomes("strict"))],
        &[Mutation::LateLiftCounts, Mutation::LateRequestCounts, Mutation::FallbackClaims],
    ),
    of_records(
        &[(1, Fault::Unsync(HoldAction::Lift)), (20, Fault::Failover)],
        &[Mutation::FailedOverTopicsRejoin],
    ),
    of_records(&[(1, Fault::Election(Side::Copy)), (10, Fault::Failover)], &[Mutation::StopsAtHighWatermark]),
    of_records(
        &[
            (1, Fault::CutOff(Side::Source)),
            (200, Fault::Restart(Side::Source)),
            (900, Fault::UncleanElection(Side::Source)),
        ],
        &[Mutation::LeaderLearnsHoldLate, Mutation::ConfirmsUncheckedLog],
    ),
];

const fn of_records(row: Row, shows: &'static [Mutation]) -> Scene {
    Scene { row, pace: Pace { begins: 0, ..BUSY }, topics: 1, has_groups: false, pause_ms: 1_500, shows }
}

pub fn of_seed(seed: u64) -> Option<&'static Scene> {
    seed.is_multiple_of(SEEDS_FOR_ONE_SCENE)
        .then(|| &SCENES[(seed / SEEDS_FOR_ONE_SCENE) as usize % SCENES.len()])
}

/// These seeds are odd, so none plays a scene.
pub fn switches(seed: u64) -> bool {
    seed % SEEDS_FOR_ONE_WITH_SWITCHOVERS == 1
}

impl Mutation {
    pub fn transfer(self) -> Transfer {
        match self {
            Mutation::StreamHearsOldAnswers | Mutation::StreamGoesOnAfterDrop => Transfer::Stream,
            _ => Transfer::Fetch,
        }
    }

    /// The seed for one attempt to find the mutation.
    pub fn seed(self, attempt: u64) -> u64 {
        if self == Mutation::TakesOverWithoutRound {
            return attempt * SEEDS_FOR_ONE_WITH_SWITCHOVERS + 1;
        }
        let scene = SCENES.iter().position(|scene| scene.shows.contains(&self));
        scene.map_or(attempt, |scene| (attempt * SCENES.len() as u64 + scene as u64) * SEEDS_FOR_ONE_SCENE)
    }
}
