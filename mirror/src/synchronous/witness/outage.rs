//! PURE: when the source has been without the witness for so long that both sites need attention (W13, ADR 161).
//!
//! Such a source stops serving if it loses its standby too. This never disarms the standby, because a source that is
//! dying loses the witness as well.

use std::collections::BTreeMap;

use common::metadata::witness::Settings;

const LASTING_MS: i64 = 30_000;
/// A broker that no longer answers may have been removed.
const FORGOTTEN_MS: i64 = 10_000;

/// With a long timeout, probes are so rare that the result of one stands for 30 s.
pub fn lasting_ms(settings: &Settings) -> i64 {
    LASTING_MS.max(settings.timeout_ms)
}

/// What the source's brokers have reported to one broker of the standby. The standby measures the time itself.
#[derive(Clone, Debug, Default)]
pub struct SourceOutage {
    /// By address: the first and the last of an unbroken row of answers that report trouble with the witness.
    troubled_ms: BTreeMap<String, (i64, i64)>,
}

impl SourceOutage {
    pub fn note_answer(&mut self, address: &str, has_trouble: bool, now_ms: i64) {
        self.troubled_ms.retain(|_, (_, last_ms)| now_ms - *last_ms < FORGOTTEN_MS);
        if has_trouble {
            self.troubled_ms.entry(address.to_owned()).or_insert((now_ms, now_ms)).1 = now_ms;
        } else {
            self.troubled_ms.remove(address);
        }
    }

    /// One broker is enough, because it may lead all partitions that wait for the standby.
    pub fn is_lasting(&self, settings: &Settings, now_ms: i64) -> bool {
        self.troubled_ms.values().any(|(first_ms, last_ms)| {
            last_ms - first_ms >= lasting_ms(settings) && now_ms - last_ms < FORGOTTEN_MS
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unbroken_trouble_of_one_broker_that_still_answers_lasts() {
        let (mut outage, settings) = (SourceOutage::default(), Settings::default());
        for second in 0..=50 {
            outage.note_answer("a", second != 19, second * 1_000);
            outage.note_answer("b", second < 25, second * 1_000);
            assert_eq!(outage.is_lasting(&settings, second * 1_000), second == 50, "{second}");
        }
        assert!(!outage.is_lasting(&Settings { timeout_ms: 120_000, ..settings }, 50_000));
        assert!(!outage.is_lasting(&settings, 50_000 + FORGOTTEN_MS));
    }
}
