//! The records that retention deletes because of a failover, a rebuild or a new config.

use kagami_mirror::status::past_retention::{self, Share};

use super::shape::shapes;

shapes! {
    /// An estimate of the records that are past their retention, and that the planned step would therefore delete.
    PastRetention(estimate: &past_retention::PastRetention) {
        /// Of all topics. Null: not known for some partition.
        offsets: Option<i64> = estimate.offsets(),
        /// Those that lose records, or of which that is not known.
        topics: Vec<TopicPastRetention> =
            estimate.affected().map(|(topic, share)| TopicPastRetention::of(topic, share)).collect(),
    }
    TopicPastRetention(topic: &str, share: Share) {
        topic: String = topic.to_owned(),
        /// Null: not known.
        offsets: Option<i64> = share.past,
        /// Of the partitions whose leaders have answered.
        all_offsets: i64 = share.all,
    }
}
