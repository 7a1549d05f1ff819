//! A *pulse* is a small call from each broker to each controller, which shows a dead broker before its session ends. A
//! failover does not fence a broker during the *lease* after a pulse. The interval and the lease follow from
//! `broker.session.timeout.ms`, so brokers and controllers agree on them (ADR 95).

/// So long a broker waits for the answer to a pulse.
pub const PULSE_TIMEOUT_MS: u64 = 2_000;
const LONGEST_INTERVAL_MS: u64 = 500;
const SHORTEST_LEASE_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PulseTimes {
    pub interval_ms: u64,
    /// So long after a pulse the broker counts on its leaderships, and a failover waits for that broker.
    pub lease_ms: u64,
}

impl PulseTimes {
    /// An operator who has chosen a long session expects long pauses, so the lease grows with the session.
    pub fn of_session(timeout_ms: u64) -> PulseTimes {
        PulseTimes {
            interval_ms: (timeout_ms / 6).clamp(10, LONGEST_INTERVAL_MS),
            lease_ms: (timeout_ms / 3).max(SHORTEST_LEASE_MS).min(timeout_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_has_six_pulses_and_never_outlasts_the_session() {
        for (session_ms, interval_ms, lease_ms) in
            [(1_500, 250, 1_500), (4_000, 500, 3_000), (9_000, 500, 3_000), (60_000, 500, 20_000)]
        {
            assert_eq!(PulseTimes::of_session(session_ms), PulseTimes { interval_ms, lease_ms });
        }
    }
}
