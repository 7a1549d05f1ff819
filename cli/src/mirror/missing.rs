//! What a failover leaves behind at the source: the last known lag of each partition, and how old that knowledge
//! is. What the source took after its last answer is known to nobody here, and is never shown as 0.

use common::words;
use kagami_mirror::topics::partitions::DescribedPartition;

/// Younger than this, an answer tells of now.
pub const FRESH_MS: i64 = 2_000;

#[derive(Debug, PartialEq)]
struct Behind {
    /// Records that the source had and that are not here. `None`: not known.
    records: Option<i64>,
    /// Since the source's last answer. `None`: not known.
    age_ms: Option<i64>,
    source_answers: bool,
}

pub struct Missing {
    partitions: Vec<Behind>,
    at_ms: i64,
}

impl Missing {
    /// From what was described before the failover. Partitions that were writable already are left out: their
    /// failover was another one.
    pub fn of(partitions: &[DescribedPartition], at_ms: i64) -> Missing {
        let copies = partitions.iter().filter(|partition| !partition.writable && partition.partition >= 0);
        let behind = copies.map(|partition| Behind {
            records: partition.last_known_lag(),
            age_ms: partition.source_answered_ms_ago,
            source_answers: partition.lag >= 0
                && partition.source_answered_ms_ago.is_some_and(|age| age <= FRESH_MS),
        });
        Missing { partitions: behind.collect(), at_ms }
    }

    /// Of the records that the source has told of. `None`: not known for some partition.
    pub fn records_at_most(&self) -> Option<i64> {
        self.partitions.first()?;
        words::total_if_known(self.partitions.iter().map(|behind| behind.records))
    }

    /// The time of the oldest among the source's last answers.
    pub fn unknown_since_ms(&self) -> Option<i64> {
        self.partitions.iter().map(|behind| Some(self.at_ms - behind.age_ms?)).min()?
    }

    /// Each partition has a fresh answer. The source may have died since.
    fn source_answers(&self) -> bool {
        self.partitions.iter().all(|behind| behind.source_answers)
    }

    pub fn switchover_hint(&self, source: &str) -> Option<String> {
        let age = words::duration_ms(self.at_ms - self.unknown_since_ms()?);
        self.source_answers().then(|| {
            let advice = "If it still runs, use `kagami mirror switchover` instead, which loses nothing";
            format!("{source} answered {age} ago. {advice}.")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(index: i32, lag: i64, age_ms: Option<i64>) -> DescribedPartition {
        DescribedPartition {
            topic: "t".to_owned(),
            partition: index,
            source_offset: if lag < 0 { -1 } else { 100 + lag },
            destination_offset: 100,
            lag,
            source_answered_ms_ago: age_ms,
            ..DescribedPartition::default()
        }
    }

    #[test]
    fn the_hint_tells_the_age_of_the_oldest_answer() {
        let hint = |age_ms| {
            Missing::of(&[partition(0, 0, Some(100)), partition(1, 0, age_ms)], 0).switchover_hint("paris")
        };
        assert!(hint(Some(1_500)).is_some_and(|text| text.starts_with("paris answered 1.5 s ago.")));
        assert_eq!((hint(Some(3_000)), hint(None)), (None, None));
    }

    #[test]
    fn huge_log_ends_give_no_negative_sum() {
        let missing = Missing::of(&[0, 1].map(|index| partition(index, i64::MAX - 100, Some(1))), 0);
        assert_eq!(missing.records_at_most(), Some(i64::MAX));
    }

    #[test]
    fn what_is_not_known_is_never_nothing() {
        let missing = Missing::of(&[partition(0, 0, Some(31_000)), partition(1, -1, None)], 0);
        assert_eq!((missing.records_at_most(), missing.unknown_since_ms()), (None, None));
    }
}
