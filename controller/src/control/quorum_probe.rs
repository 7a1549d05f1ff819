//! PURE: each voter makes test writes to its disk. This decides whether a majority can write, so that the operator
//! learns before a disaster that the quorum could not store a failover (ADR 128).

use protocol::proto::controller::quorum_probe::Outcome;
use protocol::proto::controller::{DiskProbe, disk_probe};

/// `answers` has those voters that have answered. Silence alone is no fault here, because the quorum already detects
/// it.
pub fn join(voter_count: usize, answers: &[(i32, DiskProbe)]) -> Option<Outcome> {
    let majority = voter_count / 2 + 1;
    let (mut ages_ms, mut faults) = (Vec::new(), Vec::new());
    for (id, probe) in answers {
        match &probe.outcome {
            Some(disk_probe::Outcome::SyncedMsAgo(age_ms)) => ages_ms.push(*age_ms),
            Some(disk_probe::Outcome::Fault(why)) => faults.push(format!("controller {id}: {why}")),
            None => {}
        }
    }
    ages_ms.sort_unstable();
    if let Some(age_ms) = ages_ms.get(majority - 1) {
        Some(Outcome::SyncedMsAgo(*age_ms))
    } else {
        let is_fault = !faults.is_empty() && answers.len() - faults.len() < majority;
        is_fault.then(|| Outcome::Fault(faults.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_majority_of_the_voters_counts() {
        let told = |outcome| DiskProbe { outcome };
        let synced = |age_ms| told(Some(disk_probe::Outcome::SyncedMsAgo(age_ms)));
        let full = || told(Some(disk_probe::Outcome::Fault("full".to_owned())));
        let fault = |why: &str| Some(Outcome::Fault(why.to_owned()));
        for (probes, wanted) in [
            (vec![synced(90_000), synced(1), synced(7)], Some(Outcome::SyncedMsAgo(7))),
            (vec![synced(90_000), synced(1), full()], Some(Outcome::SyncedMsAgo(90_000))),
            (vec![synced(1), full(), full()], fault("controller 2: full; controller 3: full")),
            (vec![synced(1), full()], fault("controller 2: full")),
            (vec![synced(1), full(), told(None)], None),
            (vec![synced(1)], None),
        ] {
            let answers = Vec::from_iter((1..).zip(probes));
            assert_eq!(join(3, &answers), wanted, "{answers:?}");
        }
    }
}
