//! PURE: maps each cause for which a standby would not fail over by itself to the state that the status shows (W13).

use protocol::mirror::arming::ArmingState;

use super::standby::{Finding, Unarmed};

impl From<Unarmed> for ArmingState {
    fn from(unarmed: Unarmed) -> ArmingState {
        match unarmed {
            // Only a mirror whose key is set has such a status.
            Unarmed::Off => ArmingState::NotSetUp,
            Unarmed::FailedOver => ArmingState::FailedOver,
            Unarmed::OperationRuns => ArmingState::OperationRuns,
            Unarmed::NotInSync => ArmingState::NotInSync,
            Unarmed::NotReady(Finding::AsynchronousTopic) => ArmingState::AsynchronousTopic,
            Unarmed::NotReady(Finding::MayLoseRecords) => ArmingState::MayLoseRecords,
            Unarmed::NotReady(Finding::PatternsNotCovered) => ArmingState::PatternsNotCovered,
            Unarmed::NotReady(Finding::CannotFence) => ArmingState::CannotFence,
            Unarmed::NotReady(Finding::Reported(_)) => ArmingState::NotReady,
            Unarmed::NotReady(Finding::ExplainedBySilence) => ArmingState::NotKnown,
            Unarmed::NewCoordinator => ArmingState::NewCoordinator,
            Unarmed::SourceLacksWitness => ArmingState::SourceLacksWitness,
            Unarmed::WitnessUnreachable => ArmingState::WitnessUnreachable,
            Unarmed::SourceHasWon => ArmingState::SourceHasWon,
            Unarmed::WindowEnded => ArmingState::WindowEnded,
        }
    }
}
