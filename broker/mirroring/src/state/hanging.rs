//! While a fetch hangs, the leader stores what the source reported last (`Heard`), so that a later leader can still
//! tell how far the copy is behind. The fetch stays open, and does not wait for that write (ADR 57).

use crate::record::{Heard, StateEpoch, StateRecord};

use super::effect::MirrorEffect;
use super::event::StoreError;
use super::{Action, Effects, MirrorPartition, Phase};

impl MirrorPartition {
    /// Whether `Hearing` would cause a write now. The manager asks each second, so a failed write is repeated.
    pub fn wants_hearing(&self, is_silent: bool) -> bool {
        let is_free = matches!(self.phase, Phase::Fetching { writing: None, .. });
        is_free && (self.heard_is_doubtful || self.heard().is_some() != is_silent)
    }

    pub(super) fn write_beside_fetch(&mut self, heard: Option<Heard>, out: &mut Effects) {
        let Some(own) = self.own_record() else { return };
        let (leader_epoch, expected) = (self.facts.leader_epoch, own.state_epoch);
        let record = StateRecord { heard, leader_epoch, state_epoch: expected.next(), ..own.clone() };
        // With the token of the fetch, the answer is late as soon as that fetch has ended.
        let token = self.token();
        if let Phase::Fetching { writing, .. } = &mut self.phase {
            *writing = Some(Box::new(record.clone()));
            self.heard_is_doubtful = true;
            out.push(MirrorEffect::SaveState { token, record, expected });
        }
    }

    pub(super) fn written_beside_fetch(
        &mut self,
        record: StateRecord,
        result: Result<StateEpoch, StoreError>,
        out: &mut Effects,
    ) {
        if let Phase::Fetching { writing, .. } = &mut self.phase {
            *writing = None;
        }
        match result {
            Ok(state_epoch) => {
                self.heard_is_doubtful = false;
                self.record = Some(StateRecord { state_epoch, ..record });
            }
            Err(StoreError::Unavailable(_)) => {}
            // An earlier try has arrived, or another leader has written. The coordinator answers, so the wait is short.
            Err(_) => {
                self.drop_fetcher(out);
                self.begin(Action::Read, out);
            }
        }
    }
}
