//! A bound on log lines that clients can cause, so that strangers cannot fill the disk.

use std::time::Instant;

use parking_lot::Mutex;

use crate::rate::Bucket;

/// Lets 100 lines pass at once, and then one line a second.
#[derive(Debug)]
pub struct LineLimit {
    began: Instant,
    /// With the number of lines that were left out since the last line.
    state: Mutex<(Bucket, u64)>,
}

impl Default for LineLimit {
    fn default() -> LineLimit {
        LineLimit { began: Instant::now(), state: Mutex::new((Bucket::full(1.0, 100_000, 0), 0)) }
    }
}

impl LineLimit {
    /// `None`: leave this line out. Else the number of lines that were left out before this line.
    pub fn pass(&self) -> Option<u64> {
        self.pass_at(self.began.elapsed().as_millis() as u64)
    }

    fn pass_at(&self, now_ms: u64) -> Option<u64> {
        let mut state = self.state.lock();
        let (bucket, left_out) = &mut *state;
        bucket.refill(now_ms);
        if bucket.credit() < 1.0 {
            *left_out += 1;
            return None;
        }
        bucket.take(1.0);
        Some(std::mem::take(left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::LineLimit;

    #[test]
    fn threat_a_flood_gets_one_line_a_second_and_that_line_counts_the_rest() {
        let limit = LineLimit::default();
        assert_eq!((0..1_000).filter_map(|_| limit.pass_at(0)).count(), 100);
        assert_eq!([1_000, 1_000, 2_000].map(|ms| limit.pass_at(ms)), [Some(900), None, Some(1)]);
    }
}
