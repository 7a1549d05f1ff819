//! PURE: remembers the last result of the controllers' regular test writes, also through an election. The status uses
//! it to tell operators whether the quorum could store a failover now (ADR 128).

use kagami_reason::evidence::Observation;
use protocol::proto::controller::QuorumProbe;
use protocol::proto::controller::quorum_probe::Outcome;

/// Six test writes. An election is much shorter.
const LIMIT_MS: i64 = 30_000;

/// Times count from the start of the broker.
#[derive(Default)]
pub(super) enum HeardProbe {
    #[default]
    Nothing,
    Synced {
        at_ms: i64,
    },
    Failed {
        at_ms: i64,
        why: String,
    },
}

impl HeardProbe {
    pub(super) fn note(&mut self, told: Option<QuorumProbe>, now_ms: i64) {
        *self = match told.and_then(|probe| probe.outcome) {
            Some(Outcome::SyncedMsAgo(age_ms)) => {
                HeardProbe::Synced { at_ms: now_ms.saturating_sub_unsigned(age_ms) }
            }
            Some(Outcome::Fault(why)) => HeardProbe::Failed { at_ms: now_ms, why },
            Some(Outcome::HasOlderVoters(_)) | None => return,
        };
    }

    /// With the fault, if there is one.
    pub(super) fn observation(&self, now_ms: i64) -> (Observation, Option<String>) {
        let seen =
            |at_ms: i64| Observation::Seen { age_ms: now_ms.saturating_sub(at_ms), limit_ms: LIMIT_MS };
        match self {
            HeardProbe::Nothing => (Observation::Awaited { age_ms: now_ms, limit_ms: LIMIT_MS }, None),
            HeardProbe::Synced { at_ms } => (seen(*at_ms), None),
            HeardProbe::Failed { at_ms, why } => (seen(*at_ms), Some(why.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_write_outlasts_an_election_but_not_its_limit() {
        let mut heard = HeardProbe::default();
        assert!(heard.observation(60_000).0.is_overdue());
        heard.note(Some(QuorumProbe { outcome: Some(Outcome::SyncedMsAgo(3_000)) }), 1_000);
        heard.note(Some(QuorumProbe { outcome: None }), 8_000);
        assert_eq!(
            heard.observation(8_000),
            (Observation::Seen { age_ms: 10_000, limit_ms: LIMIT_MS }, None)
        );
        assert!(heard.observation(28_001).0.is_overdue());
    }
}
