//! PURE: a token bucket, which limits an amount per second for client quotas and replication throttles.

/// Credit that grows with time, up to a limit. The user of a bucket may take more than the credit, because a batch
/// passes whole. The user then waits until time has paid the debt.
#[derive(Clone, Debug, PartialEq)]
pub struct Bucket {
    per_second: f64,
    /// Both in thousandths, so that a whole rate gives a whole number for each millisecond.
    capacity: f64,
    credit: f64,
    refilled_ms: u64,
}

impl Bucket {
    /// A bucket that holds the credit of `burst_ms`, and never more.
    pub fn full(per_second: f64, burst_ms: u64, now_ms: u64) -> Bucket {
        let capacity = per_second * burst_ms as f64;
        Bucket { per_second, capacity, credit: capacity, refilled_ms: now_ms }
    }

    pub fn per_second(&self) -> f64 {
        self.per_second
    }

    pub fn refill(&mut self, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.refilled_ms);
        self.credit = (self.credit + self.per_second * elapsed_ms as f64).min(self.capacity);
        self.refilled_ms += elapsed_ms;
    }

    pub fn take(&mut self, amount: f64) {
        self.credit -= amount * 1_000.0;
    }

    /// Negative for a debt.
    pub fn credit(&self) -> f64 {
        self.credit / 1_000.0
    }

    pub fn is_full(&self) -> bool {
        self.credit >= self.capacity
    }

    /// The whole milliseconds until the debt is paid. The rest of a millisecond stays a debt.
    pub fn debt_ms(&self) -> u64 {
        // The cast makes 0 of a negative number.
        (-self.credit / self.per_second) as u64
    }

    /// Forgives the part of the debt that is larger than a full bucket.
    pub fn limit_debt(&mut self) {
        self.credit = self.credit.max(-self.capacity);
    }
}
