//! PURE: judges by test connections whether a bootstrap listener is open or closed as it should be (ADR 128).

use common::network::probe::Reception;
use kagami_mirror::reason::evidence::Observation;

const LIMIT_MS: i64 = 30_000;
const PAUSE_MS: u64 = 5_000;
const PAUSE_IN_DOUBT_MS: u64 = 1_000;
/// A listener that opens again first gives its old connections two seconds to end.
const MISMATCHES_FOR_FAULT: u32 = 4;

/// Times count from the start of the broker.
#[derive(Default)]
pub(super) struct Probes {
    seen_at_ms: Option<i64>,
    mismatches: u32,
    fault: Option<&'static str>,
}

impl Probes {
    /// Returns the pause before the next test connection.
    pub(super) fn note(&mut self, should_be_open: bool, reception: Option<Reception>, now_ms: i64) -> u64 {
        use Reception::*;
        let mismatch = match (should_be_open, reception) {
            // A busy listener looks like this too, so only the age of the evidence can fail the check.
            (_, None) | (true, Some(Dropped)) => return PAUSE_IN_DOUBT_MS,
            (true, Some(Admitted)) | (false, Some(Refused | Dropped)) => None,
            (_, Some(Stranger)) => Some("another program listens on its port"),
            (true, Some(Refused)) => Some("it should be open, but refuses connections"),
            (true, Some(NoRoom)) => Some("it has reached max.connections or the limit of open files"),
            (false, Some(Admitted | NoRoom)) => Some("it should be closed, but accepts connections"),
        };
        self.mismatches = mismatch.map_or(0, |_| self.mismatches.saturating_add(1));
        if (1..MISMATCHES_FOR_FAULT).contains(&self.mismatches) {
            return PAUSE_IN_DOUBT_MS;
        }
        (self.seen_at_ms, self.fault) = (Some(now_ms), mismatch);
        PAUSE_MS
    }

    /// With the fault, if there is one.
    pub(super) fn observation(&self, now_ms: i64) -> (Observation, Option<&'static str>) {
        let observation = match self.seen_at_ms {
            Some(at_ms) => Observation::Seen { age_ms: now_ms - at_ms, limit_ms: LIMIT_MS },
            None => Observation::Awaited { age_ms: now_ms, limit_ms: LIMIT_MS },
        };
        (observation, self.fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mismatch_that_lasts_is_a_fault() {
        for (should_be_open, right, wrong) in [
            (true, Reception::Admitted, Reception::Refused),
            (false, Reception::Refused, Reception::Admitted),
        ] {
            let mut probes = Probes::default();
            let faults = [wrong, right, wrong, wrong, wrong, wrong, right].map(|reception| {
                probes.note(should_be_open, Some(reception), 0);
                probes.observation(0).1.is_some()
            });
            assert_eq!(faults, [false, false, false, false, false, true, false]);
        }
    }

    #[test]
    fn a_listener_that_no_longer_accepts_becomes_overdue() {
        let mut probes = Probes::default();
        probes.note(true, Some(Reception::Admitted), 1_000);
        probes.note(true, None, 20_000);
        probes.note(true, Some(Reception::Dropped), 30_000);
        assert!(!probes.observation(31_000).0.is_overdue());
        assert!(probes.observation(31_001).0.is_overdue());
    }
}
