//! PURE: what Kafka's topics hold, and the disks that follow from it. `None` always means "not known".

/// As in docs/start/install.md: the rest is for growth, compaction and salvage files.
const USED_PERCENT: u64 = 70;
pub const HOUR_SECONDS: u64 = 3_600;

/// The log of one partition, at its leader.
#[derive(Clone, Copy, Default)]
pub struct Log {
    pub bytes: Option<u64>,
    pub start: Option<i64>,
    pub end: Option<i64>,
    /// The first offset with a timestamp of the last hour. -1: there is none.
    pub hour_start: Option<i64>,
    pub day_start: Option<i64>,
}

impl Log {
    fn offsets_from(&self, first: Option<i64>) -> Option<u64> {
        match first? {
            ..0 => Some(0),
            first => u64::try_from(self.end?.checked_sub(first)?).ok(),
        }
    }

    /// Assumes that all records have the same size.
    fn bytes_from(&self, first: Option<i64>) -> Option<u64> {
        let (part, whole) = (self.offsets_from(first)?, self.offsets_from(self.start)?);
        u64::try_from(u128::from(self.bytes?) * u128::from(part.min(whole)) / u128::from(whole.max(1))).ok()
    }
}

pub struct Topic {
    pub name: String,
    /// Empty if Kafka has answered with an error.
    pub logs: Vec<Log>,
    pub is_compacted: Option<bool>,
}

impl Topic {
    fn sum(&self, of: impl Fn(&Log) -> Option<u64>) -> Option<u64> {
        self.logs.first()?;
        self.logs.iter().try_fold(0_u64, |sum, log| Some(sum.saturating_add(of(log)?)))
    }

    pub fn bytes(&self) -> Option<u64> {
        self.sum(|log| log.bytes)
    }

    pub fn records_of_last_hour(&self) -> Option<u64> {
        self.sum(|log| log.offsets_from(log.hour_start))
    }

    /// The offsets of a compacted log do not tell how many records share its bytes.
    pub fn bytes_of_last_hour(&self) -> Option<u64> {
        self.sum(|log| log.bytes_from(log.hour_start)).filter(|_| self.is_compacted == Some(false))
    }

    /// With a bucket, the disks hold a day's records, and each compacted topic as a whole.
    pub fn bytes_beside_bucket(&self) -> Option<u64> {
        if self.is_compacted? { self.bytes() } else { self.sum(|log| log.bytes_from(log.day_start)) }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Total {
    known_bytes: u64,
    has_unknown: bool,
}

impl Total {
    pub fn of(topics: &[Topic], part: fn(&Topic) -> Option<u64>) -> Total {
        let known_bytes = topics.iter().filter_map(part).fold(0, u64::saturating_add);
        Total { known_bytes, has_unknown: topics.iter().any(|topic| part(topic).is_none()) }
    }

    /// A standby has three replicas, as far as it has brokers.
    pub fn disk_of_each(self, brokers: usize) -> Total {
        let brokers = brokers.max(1) as u64;
        let known_bytes =
            self.known_bytes.saturating_mul(100 * brokers.min(3)).div_ceil(USED_PERCENT * brokers);
        Total { known_bytes, ..self }
    }

    pub fn bytes(self) -> Option<u64> {
        (!self.has_unknown).then_some(self.known_bytes)
    }

    pub fn text(self) -> String {
        match (self.has_unknown, self.known_bytes) {
            (true, 0) => "unknown".to_owned(),
            (true, bytes) => format!("at least {}", common::words::bytes(bytes)),
            (false, bytes) => common::words::bytes(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: Log = Log {
        bytes: Some(700),
        start: Some(100),
        end: Some(200),
        hour_start: Some(190),
        day_start: Some(150),
    };

    fn topic(logs: &[Log], is_compacted: bool) -> Topic {
        Topic { name: String::new(), logs: logs.to_vec(), is_compacted: Some(is_compacted) }
    }

    #[test]
    fn a_bucket_leaves_a_day_and_the_compacted_topics_on_the_disks() {
        let topics = [topic(&[LOG, Log { hour_start: Some(-1), ..LOG }], false), topic(&[LOG], true)];
        assert_eq!(topics.each_ref().map(Topic::bytes_of_last_hour), [Some(70), None]);
        let whole = Total::of(&topics, Topic::bytes);
        assert_eq!(
            [1, 3, 6].map(|brokers| whole.disk_of_each(brokers).bytes()),
            [3_000, 3_000, 1_500].map(Some)
        );
        assert_eq!(Total::of(&topics, Topic::bytes_beside_bucket).disk_of_each(1).bytes(), Some(2_000));
    }

    #[test]
    fn an_unknown_size_is_never_zero() {
        let topics = [topic(&[], false), topic(&[LOG, Log::default()], false), topic(&[LOG], false)];
        assert_eq!(topics.each_ref().map(Topic::records_of_last_hour), [None, None, Some(10)]);
        assert_eq!(Total::of(&topics[..2], Topic::bytes).disk_of_each(3).text(), "unknown");
        let total = Total::of(&topics, Topic::bytes);
        assert_eq!((total.bytes(), total.text().as_str()), (None, "at least 700 bytes"));
    }
}
