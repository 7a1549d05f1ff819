//! What one Produce may cost. A batch of two kilobytes can unpack to many megabytes, or hold a hundred bad records.

use std::cell::RefCell;

use common::ids::{TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::network::TIME_SLICE;
use protocol::produce::ProduceTopic;
use tokio::time::Instant;

/// Refused records that one answer names. Beyond them, the answer names the first one of each batch.
const MOST_RECORD_ERRORS: usize = 10_000;
/// Between two requests, a thread keeps room for so many partitions.
const KEPT_PARTITIONS: usize = 4_096;

pub(super) struct ProduceLimits {
    /// Sorted.
    repeated: Vec<TopicIdPartition>,
    record_errors_left: usize,
    busy_since: Instant,
}

impl ProduceLimits {
    pub fn new(image: &MetadataImage, topics: &[ProduceTopic]) -> ProduceLimits {
        ProduceLimits {
            repeated: repeated(image, topics),
            record_errors_left: MOST_RECORD_ERRORS,
            busy_since: Instant::now(),
        }
    }

    /// Kafka writes the last batch of such a partition, and drops the others without a word. The one answer could be
    /// taken for an answer to all batches, so Kagami refuses them all.
    pub fn is_repeated(&self, id: TopicIdPartition) -> bool {
        self.repeated.binary_search(&id).is_ok()
    }

    /// How many of a batch's refused records the answer names.
    pub fn take_record_errors(&mut self, refused: usize) -> usize {
        let named = refused.min(self.record_errors_left.max(1));
        self.record_errors_left = self.record_errors_left.saturating_sub(named);
        named
    }

    /// After much work, other clients and the broker's heartbeat get the thread.
    pub async fn pause_if_due(&mut self) {
        if self.busy_since.elapsed() >= TIME_SLICE {
            tokio::task::yield_now().await;
            self.busy_since = Instant::now();
        }
    }
}

/// Allocates nothing for the requests of real clients.
fn repeated(image: &MetadataImage, topics: &[ProduceTopic]) -> Vec<TopicIdPartition> {
    thread_local! {
        static NAMED: RefCell<Vec<TopicIdPartition>> = const { RefCell::new(Vec::new()) };
    }
    if matches!(topics, [only] if only.partitions.len() == 1) {
        return Vec::new();
    }
    NAMED.with_borrow_mut(|named| {
        for topic in topics {
            let id = match &topic.name {
                Some(name) => image.topic(name).map(|known| known.id),
                None => Some(TopicId(topic.topic_id)),
            };
            let Some(id) = id else { continue };
            named.extend(topic.partitions.iter().map(|partition| TopicIdPartition::new(id, partition.index)));
        }
        named.sort_unstable();
        let repeated = named.chunk_by(PartialEq::eq).filter_map(|equal| equal.get(1).copied()).collect();
        named.clear();
        named.shrink_to(KEPT_PARTITIONS);
        repeated
    })
}
