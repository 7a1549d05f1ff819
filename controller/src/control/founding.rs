//! PURE: whether empty controllers may start a new quorum (ADR 98). All brokers of `controller.quorum.founding.brokers`
//! must have reported, and no broker may have the metadata of an earlier quorum, whose topics would be forgotten.

use std::collections::BTreeSet;

use common::ids::BrokerId;

/// Without TLS a caller can claim any node id, and one broker with metadata is enough.
const MOST_WITH_METADATA: usize = 100;

#[derive(Debug)]
pub struct FoundingReports {
    /// `controller.quorum.founding.brokers`. Without any, no report counts.
    listed: BTreeSet<BrokerId>,
    /// Listed brokers whose newest report, if there is one, does not say that they are empty.
    awaited: BTreeSet<BrokerId>,
    with_metadata: BTreeSet<BrokerId>,
}

impl FoundingReports {
    pub fn new(listed: &[BrokerId]) -> FoundingReports {
        let listed: BTreeSet<BrokerId> = listed.iter().copied().collect();
        FoundingReports { awaited: listed.clone(), listed, with_metadata: BTreeSet::new() }
    }

    pub fn note(&mut self, broker: BrokerId, has_metadata: bool) {
        if !has_metadata {
            self.awaited.remove(&broker);
            self.with_metadata.remove(&broker);
            return;
        }
        if self.listed.contains(&broker) {
            self.awaited.insert(broker);
        }
        if !self.listed.is_empty() && self.with_metadata.len() < MOST_WITH_METADATA {
            self.with_metadata.insert(broker);
        }
    }

    /// Why no quorum may be founded now.
    pub fn obstacle(&self) -> Option<String> {
        self.lost_quorum().or_else(|| {
            (!self.awaited.is_empty()).then(|| {
                format!(
                    "these brokers of controller.quorum.founding.brokers have not reported yet: {}. Start them, and \
                     check their controller.quorum.voters",
                    list(&self.awaited)
                )
            })
        })
    }

    /// The obstacle that only an operator can remove.
    pub fn lost_quorum(&self) -> Option<String> {
        (!self.with_metadata.is_empty()).then(|| {
            format!(
                "this controller is empty, but these brokers have the metadata of an earlier quorum: {}. A new \
                 quorum would not know their topics. Leave the brokers running, and follow \
                 `kagami runbook quorum-lost`",
                list(&self.with_metadata)
            )
        })
    }
}

fn list(brokers: &BTreeSet<BrokerId>) -> String {
    brokers.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_listed_brokers_must_be_empty_and_no_other_may_have_metadata() {
        let mut reports = FoundingReports::new(&[BrokerId(1), BrokerId(2)]);
        reports.note(BrokerId(1), false);
        assert!(reports.obstacle().unwrap().contains("not reported yet: 2."));
        reports.note(BrokerId(2), false);
        assert_eq!(reports.obstacle(), None);
        for broker in [BrokerId(2), BrokerId(9)] {
            reports.note(broker, true);
            assert!(reports.obstacle().unwrap().contains("quorum-lost"));
            reports.note(broker, false);
            assert_eq!(reports.obstacle(), None);
        }
    }

    #[test]
    fn without_the_key_no_report_counts() {
        let mut reports = FoundingReports::new(&[]);
        reports.note(BrokerId(1), true);
        assert_eq!(reports.obstacle(), None);
    }
}
