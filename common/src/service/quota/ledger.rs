//! PURE: what the clients of one node have used of their quotas.

use std::collections::HashMap;

use crate::metadata::quotas::{Entity, Limit, Quota};
use crate::rate::Bucket;

/// A pause of the whole process looks like work for a client. So the time of requests never causes a longer wait.
const LONGEST_WAIT_FOR_REQUEST_TIME_MS: u64 = 1_000;
const FEWEST_ACCOUNTS_TO_SWEEP: usize = 1_024;

/// Public for the simulation, which brings its own clock. A node uses `Quotas`.
#[derive(Debug, Default)]
pub struct Ledger {
    burst_ms: u64,
    accounts: HashMap<(Quota, Entity), Bucket>,
    /// How many accounts the last sweep has kept.
    kept: usize,
}

impl Ledger {
    pub fn new(burst_ms: u64) -> Ledger {
        Ledger { burst_ms, ..Ledger::default() }
    }

    /// Returns the milliseconds that the client must wait.
    pub fn charge(&mut self, limit: Limit, amount: f64, now_ms: u64) -> u64 {
        let quota = limit.quota;
        let account = self.account(limit, now_ms);
        account.take(amount);
        if quota != Quota::RequestTime {
            return account.debt_ms();
        }
        account.limit_debt();
        account.debt_ms().min(LONGEST_WAIT_FOR_REQUEST_TIME_MS)
    }

    /// Takes one unit, but makes no debt.
    pub(super) fn admit(&mut self, limit: Limit, now_ms: u64) -> bool {
        let account = self.account(limit, now_ms);
        let admitted = account.credit() >= 1.0;
        if admitted {
            account.take(1.0);
        }
        admitted
    }

    /// The credit, and the bytes of one more second. A throttled consumer thus gets small answers and short waits.
    pub(super) fn fetch_allowance(&mut self, limit: Limit, now_ms: u64) -> FetchAllowance {
        let burst_ms = self.burst_ms;
        let account = self.account(limit, now_ms);
        let bytes = account.credit().max(0.0) + account.per_second();
        FetchAllowance { bytes: bytes as usize, overdrawn: account.debt_ms() > burst_ms }
    }

    fn account(&mut self, limit: Limit, now_ms: u64) -> &mut Bucket {
        // Clients choose their ids, so accounts must not stay for ever. A full account is the same as a new account.
        if self.accounts.len() >= FEWEST_ACCOUNTS_TO_SWEEP.max(2 * self.kept) {
            self.accounts.retain(|_, account| {
                account.refill(now_ms);
                !account.is_full()
            });
            self.kept = self.accounts.len();
        }
        let new = Bucket::full(limit.per_second, self.burst_ms, now_ms);
        let account = self.accounts.entry((limit.quota, limit.shared_by)).or_insert_with(|| new.clone());
        if account.per_second() != limit.per_second {
            *account = new;
        }
        account.refill(now_ms);
        account
    }
}

/// What a consumer with a quota may fetch now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchAllowance {
    /// If the first batch is larger, the consumer still gets that batch.
    pub bytes: usize,
    /// The debt is larger than a whole burst.
    pub overdrawn: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::quotas::Name;

    const BURST_MS: u64 = 10_000;

    fn limit(quota: Quota, client_id: &str, per_second: f64) -> Limit {
        let shared_by = Entity { client_id: Some(Name::Given(client_id.into())), ..Entity::default() };
        Limit { quota, per_second, shared_by }
    }

    #[test]
    fn time_pays_a_debt_once_even_if_a_caller_brings_an_older_time() {
        let mut ledger = Ledger::new(BURST_MS);
        let mut charge =
            |bytes, now_ms| ledger.charge(limit(Quota::ProducedBytes, "c", 100.0), bytes, now_ms);
        assert_eq!(charge(1_100.0, 0), 1_000);
        assert_eq!(charge(0.0, 400), 600);
        assert_eq!(charge(0.0, 300), 600);
        assert_eq!(charge(0.0, 500), 500);
    }

    #[test]
    fn a_wait_is_the_excess_over_the_burst_and_a_new_limit_forgets_it() {
        let mut ledger = Ledger::new(BURST_MS);
        let of = |client_id, rate| limit(Quota::FetchedBytes, client_id, rate);
        assert_eq!(ledger.charge(of("a", 100.0), 1_000.0, 0), 0);
        assert_eq!(ledger.charge(of("a", 100.0), 1_500.0, 0), 15_000);
        assert_eq!(ledger.fetch_allowance(of("a", 100.0), 0), FetchAllowance { bytes: 100, overdrawn: true });
        assert_eq!(
            ledger.fetch_allowance(of("b", 100.0), 0),
            FetchAllowance { bytes: 1_100, overdrawn: false }
        );
        assert_eq!(ledger.charge(of("a", 101.0), 1.0, 0), 0);
    }

    #[test]
    fn a_pause_of_the_process_costs_a_client_short_waits_for_one_burst() {
        let mut ledger = Ledger::new(BURST_MS);
        assert_eq!(ledger.charge(limit(Quota::RequestTime, "c", 1.0), 6_000.0, 0), 1_000);
        assert_eq!(ledger.charge(limit(Quota::RequestTime, "c", 1.0), 0.0, BURST_MS), 0);
    }

    #[test]
    fn idle_accounts_go_and_debts_stay() {
        let mut ledger = Ledger::new(BURST_MS);
        ledger.charge(limit(Quota::ProducedBytes, "debtor", 1.0), 110.0, 0);
        for now_ms in 0..20_000 {
            ledger.charge(limit(Quota::ProducedBytes, &format!("c{now_ms}"), 100.0), 1.0, now_ms);
        }
        assert!(ledger.accounts.len() <= FEWEST_ACCOUNTS_TO_SWEEP);
        assert_eq!(ledger.charge(limit(Quota::ProducedBytes, "debtor", 1.0), 0.0, 20_000), 80_000);
    }
}
