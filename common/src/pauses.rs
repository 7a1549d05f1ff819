//! The pauses between the tries of a call, which double up to a limit.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

#[derive(Debug)]
pub struct Pauses {
    rule: ExponentialBuilder,
    coming: ExponentialBackoff,
    has_jitter: bool,
}

impl Pauses {
    pub fn between(first: Duration, longest: Duration) -> Pauses {
        let rule =
            ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest).without_max_times();
        Pauses { rule, coming: rule.build(), has_jitter: false }
    }

    /// Each pause is drawn from its upper half, so that many callers do not try in step, and the limit holds.
    pub fn with_jitter(self) -> Pauses {
        Pauses { has_jitter: true, ..self }
    }

    pub fn after_failure(&mut self) -> Duration {
        let pause = self.coming.next().unwrap_or_default();
        if self.has_jitter { pause.mul_f64(0.5 + fastrand::f64() / 2.0) } else { pause }
    }

    pub async fn wait(&mut self) {
        tokio::time::sleep(self.after_failure()).await;
    }

    pub fn reset(&mut self) {
        self.coming = self.rule.build();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_limit_without_an_end() {
        let mut pauses = Pauses::between(Duration::from_secs(1), Duration::from_secs(5));
        let seconds = Vec::from_iter((0..100).map(|_| pauses.after_failure().as_secs()));
        assert_eq!((&seconds[..4], seconds[99]), (&[1, 2, 4, 5][..], 5));
        pauses.reset();
        assert_eq!(pauses.after_failure().as_secs(), 1);
    }
}
