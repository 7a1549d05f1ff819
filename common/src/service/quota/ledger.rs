//! PURE: what the clients of one node have used of their quotas.

use std::collections::HashMap;

use crate::metadata::quotas::{Entity, Limit, Quota};
use crate::rate::Bucket;

/// A pause of the whole process looks like work for a client. So the time of requests never causes a longer wait.
const LONGEST_WAIT_FOR_REQUEST_TIME_MS: u64 = 1_000;
const FEWEST_ACCOUNTS_TO_SWEEP: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    burst_ms: u64,
    accounts: HashMap<(Quota, Entity), Bucket>,
    /// How many accounts the last sweep has kept.
    kept: usize,
}

impl Ledger {
    pub(super) fn new(burst_ms: u64) -> Ledger {
        Ledger { burst_ms, ..Ledger::default() }
    }

    /// Returns the milliseconds that the client must wait.
    pub(super) fn charge(&mut self, limit: Limit, amount: f64, now_ms: u64) -> u64 {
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
    fn c17_a_throttled_client_gets_its_quota_and_waits_no_longer_than_needed() {
        throttle(Ledger::charge);
    }

    #[test]
    #[should_panic(expected = "a second")]
    fn c17_finds_a_ledger_that_does_not_count_all_bytes() {
        throttle(|ledger, limit, bytes, now_ms| ledger.charge(limit, bytes * 0.8, now_ms));
    }

    #[test]
    #[should_panic(expected = " ms")]
    fn c17_finds_a_ledger_that_mutes_for_a_whole_window() {
        throttle(|ledger, limit, bytes, now_ms| {
            ledger.charge(limit, bytes, now_ms).next_multiple_of(BURST_MS)
        });
    }

    /// Connections that share one quota send as fast as they may. Threads reach the ledger with clocks that differ.
    fn throttle(charge: fn(&mut Ledger, Limit, f64, u64) -> u64) {
        for seed in 0..200_u64 {
            let mut state = seed;
            let mut below = |bound: u64| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (state >> 33) % bound
            };
            let rate = 10_000 + below(100_000_000);
            let largest = rate / (3 + below(30));
            let mut free_at = vec![10; 1 + below(8) as usize];
            let longest_wait = free_at.len() as u64 * largest * 1_000 / rate + 10;
            let mut ledger = Ledger::new(BURST_MS);
            let (mut throttled_since, mut passed) = (None, 0);
            loop {
                let now = free_at.iter_mut().min().unwrap();
                match throttled_since {
                    Some(since) if *now >= since + 30_000 => break,
                    _ => assert!(*now < 100_000, "seed {seed}: never throttled"),
                }
                let bytes = below(largest);
                let wait = charge(
                    &mut ledger,
                    limit(Quota::ProducedBytes, "c", rate as f64),
                    bytes as f64,
                    *now - below(3),
                );
                assert!(wait <= longest_wait, "seed {seed}: {wait} ms");
                if wait > 0 || throttled_since.is_some() {
                    throttled_since.get_or_insert(*now);
                    passed += bytes;
                }
                *now += wait + below(5);
            }
            assert!(passed.abs_diff(30 * rate) <= 3 * rate, "seed {seed}: {passed} bytes at {rate} a second");
        }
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
