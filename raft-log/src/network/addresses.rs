//! PURE: where each controller may be. A recorded address and a configured one can both be out of date, so all are
//! tried in turn, for as long as the process lives, and the one that works is kept.

use std::collections::BTreeMap;

use crate::config::VoterId;

#[derive(Debug, Default)]
pub struct Addresses {
    /// From `controller.quorum.voters`, by node id. Where all controllers have moved, only this one is right.
    configured: BTreeMap<u64, String>,
    /// From the membership in the log.
    members: BTreeMap<VoterId, String>,
    /// Where a controller has proved that it is there.
    proved: BTreeMap<VoterId, String>,
    /// How many addresses have failed.
    failures: BTreeMap<VoterId, usize>,
}

impl Addresses {
    pub fn new(configured: &[(u64, String)]) -> Addresses {
        Addresses { configured: configured.iter().cloned().collect(), ..Addresses::default() }
    }

    pub fn set_members(&mut self, members: BTreeMap<VoterId, String>) {
        // Only the addresses of members are kept, because anybody may announce itself.
        self.proved.retain(|voter, _| members.contains_key(voter));
        self.failures.retain(|voter, _| members.contains_key(voter));
        self.members = members;
    }

    pub fn prove(&mut self, voter: VoterId, address: &str) {
        if self.members.contains_key(&voter) {
            self.proved.insert(voter, address.to_owned());
        }
    }

    /// Each address once, the recorded one first.
    pub fn of(&self, voter: VoterId) -> Vec<&str> {
        let all = [self.members.get(&voter), self.configured.get(&voter.node_id), self.proved.get(&voter)];
        let mut addresses: Vec<&str> = Vec::new();
        for address in all.into_iter().flatten() {
            if !addresses.contains(&address.as_str()) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Where to call it now; `None`: nothing is known of it.
    pub fn next(&self, voter: VoterId) -> Option<&str> {
        let addresses = self.of(voter);
        let failures = self.failures.get(&voter).copied().unwrap_or_default();
        addresses.get(failures % addresses.len().max(1)).copied()
    }

    /// A call to that address failed: the next one goes to another.
    pub fn failed(&mut self, voter: VoterId, address: &str) {
        // If several calls fail together, only the first one counts.
        if self.next(voter) == Some(address) {
            let failures = self.failures.entry(voter).or_default();
            *failures = failures.wrapping_add(1);
        }
    }

    pub fn all(&self) -> Vec<String> {
        let all = self.members.values().chain(self.configured.values()).chain(self.proved.values());
        let mut addresses: Vec<String> = all.cloned().collect();
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn voter(node_id: u64) -> VoterId {
        VoterId { node_id, directory_id: Uuid::nil() }
    }

    fn moved() -> Addresses {
        let mut addresses = Addresses::new(&[(1, "new-1:1".into()), (2, "new-2:1".into())]);
        addresses.set_members([1, 2].map(|id| (voter(id), format!("old-{id}:1"))).into());
        addresses
    }

    #[test]
    fn every_address_is_tried_for_ever_and_the_one_that_works_is_kept() {
        let mut addresses = moved();
        let tried: Vec<String> = (0..5)
            .map(|_| {
                let address = addresses.next(voter(1)).unwrap().to_owned();
                addresses.failed(voter(1), &address);
                address
            })
            .collect();
        assert_eq!(tried, ["old-1:1", "new-1:1", "old-1:1", "new-1:1", "old-1:1"]);
        assert_eq!(addresses.next(voter(1)), Some("new-1:1"), "no failure, no change");
        addresses.failed(voter(1), "old-1:1");
        assert_eq!(addresses.next(voter(1)), Some("new-1:1"), "a late failure of another address");
        assert_eq!(addresses.next(voter(2)), Some("old-2:1"), "each controller has its own turn");
    }

    #[test]
    fn a_proved_address_counts_for_members_only() {
        let mut addresses = moved();
        addresses.prove(voter(1), "third-1:1");
        addresses.prove(voter(9), "stranger:1");
        assert_eq!(addresses.of(voter(1)), ["old-1:1", "new-1:1", "third-1:1"]);
        assert_eq!(addresses.next(voter(9)), None);
        assert_eq!(addresses.all().len(), 5);
    }
}
