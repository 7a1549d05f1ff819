//! The status of automatic failover, at a standby and at a source. It rests on the *witness*, a bucket that lets only
//! one of the two go on when they lose contact.

use kagami_mirror::synchronous::arming::{ArmingStatus, WatchStatus, mode_name};
use protocol::mirror::arming::StandBack;

use super::shape::{one_of, shapes};

one_of!(WitnessMode: "observe, on");
one_of!(StandBackCause: "isolated, restored, standby_has_won");

shapes! {
    /// Whether this standby would take over by itself. Absent if `mirror.automatic.failover` is `off`.
    AutomaticFailover(arming: &ArmingStatus) {
        mode: WitnessMode = WitnessMode(mode_name(arming.only_observes).into()),
        /// With `observe`: whether it would be armed with `on`. Null: the mirror's coordinator has not reported.
        armed: Option<bool> = arming.is_armed(),
        /// Why `armed` is false, such as `not_in_sync`. The others are `not_set_up`, `new_coordinator`,
        /// `operation_runs`, `asynchronous_topic`, `patterns_not_covered`, `may_lose_records`, `cannot_fence`,
        /// `not_ready`, `witness_unreachable`, `source_lacks_witness`, `source_has_won`, `window_ended` and
        /// `failed_over`.
        cause: Option<String> = (arming.is_armed() == Some(false)).then(|| arming.state.name().to_owned()),
        /// Of the brokers that have answered.
        brokers_without_witness: Vec<i32> = arming.without_witness.keys().copied().collect(),
    }
    /// The source's part in automatic failover, by the brokers that have answered. Absent if the mode is `off`.
    SourceWatch(watch: &WatchStatus) {
        mode: WitnessMode = WitnessMode(mode_name(watch.only_observes).into()),
        /// Why brokers send their clients away. Null: none does.
        stands_back: Option<StandBackCause> =
            (watch.stand_back != StandBack::No).then(|| StandBackCause(watch.stand_back.name().into())),
        brokers_standing_back: Vec<i32> = watch.standing_back.iter().copied().collect(),
        brokers_without_witness: Vec<i32> = watch.without_witness.keys().copied().collect(),
    }
}
