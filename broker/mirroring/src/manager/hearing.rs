//! When the source becomes unreachable, stores its last reported offsets from `Lag` in the state record, and restores
//! them for the next leader. So an operator can still see what a failover would lose. It also logs such outages.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::Offset;
use common::mirror_state::MirrorState;
use tracing::{info, warn};

use crate::lag::{Lag, Silence};
use crate::state::{MirrorEffect, MirrorEvent, MirrorPartition, Moment, StoreError};
use crate::view::{MirrorView, Now, Seen};

/// A leader change at the source takes less time, and should cost no write.
const RECORD_AFTER_MS: i64 = 1_000;

/// One step of the machine, and a second step if the source's last answer is to be recorded.
pub(super) fn step(
    machine: &mut MirrorPartition,
    event: MirrorEvent,
    at: Moment,
    lag: &Lag,
    log_end: impl FnOnce() -> Option<Offset>,
) -> Vec<MirrorEffect> {
    if let MirrorEvent::SourceAnswered { token, result: Ok(position) } = &event
        && *token == machine.current_token()
    {
        lag.source_was_seen_at(position.log_end);
    }
    if let MirrorEvent::SourceChecked { token, result: Ok(check) } = &event
        && *token == machine.current_token()
        && let Some(log_end) = check.leader_log_end
    {
        lag.source_log_first_ends_at(log_end, at.steady_ms);
    }
    if matches!(event, MirrorEvent::StateWritten { result: Err(StoreError::FencedStateEpoch), .. }) {
        lag.mark_unrecorded();
    }
    let was_paused = machine.facts().paused;
    let mut effects = Vec::new();
    machine.apply(event, at, &mut effects);
    if was_paused && !machine.facts().paused {
        lag.begins(at.steady_ms);
    }
    let now = Now { wall_ms: at.now_ms, steady_ms: at.steady_ms };
    if let Some(heard) = machine.heard()
        && let Some(log_end) = log_end()
    {
        lag.restore(heard, log_end, now);
    }
    if machine.shown().state == MirrorState::Stopping {
        machine.note_last_heard(lag.heard(now));
    }
    // A partition without a timer may get no further event.
    let is_last_chance = machine.shown().state == MirrorState::Failed || machine.facts().paused;
    let least_age_ms = if is_last_chance { 0 } else { RECORD_AFTER_MS };
    let heard = machine.can_record_heard().then(|| lag.take_unrecorded(least_age_ms, now));
    if let Some(heard) = heard.flatten() {
        machine.apply(MirrorEvent::FellSilent(heard), at, &mut effects);
    }
    effects
}

/// The event, if the record of a partition that is being fetched does not fit what the partition hears.
pub(super) fn beside_fetch(
    machine: &MirrorPartition,
    seen: &Seen,
    lag: &Lag,
    now: Now,
) -> Option<MirrorEvent> {
    let is_silent = seen.silence == Some(Silence::Source);
    if !(is_silent || seen.lag.is_some()) || !machine.wants_hearing(is_silent) {
        return None;
    }
    Some(MirrorEvent::Hearing(if is_silent { Some(lag.heard(now)?) } else { None }))
}

/// The mirrors of which the log says that their source is silent.
#[derive(Default)]
pub(super) struct SilentSources(BTreeSet<Arc<str>>);

impl SilentSources {
    /// Logs each change once. `is_suspected`: a partition is silent. While all is well, nothing is looked at.
    pub fn look(&mut self, is_suspected: bool, view: &MirrorView, now: Now) {
        if !is_suspected && self.0.is_empty() {
            return;
        }
        let lags = view.lags(now);
        self.0.retain(|mirror| lags.contains_key(mirror));
        for (mirror, lag) in lags {
            let partitions = lag.silent_partitions;
            if partitions > 0 && self.0.insert(mirror.clone()) {
                warn!(event = "mirror.source_silent", %mirror, partitions, "the mirror's source does not answer");
            } else if partitions == 0 && lag.heard_partitions > 0 && self.0.remove(&mirror) {
                info!(event = "mirror.source_back", %mirror, "the mirror's source answers again");
            }
        }
    }
}
