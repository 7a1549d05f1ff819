//! For the oracle: the records that production has uploaded, and that nobody has given up. Unlike the metadata and the
//! store, this never goes back in time.

use std::ops::RangeBounds;
use std::rc::Rc;

use super::super::ranges::{BatchId, Range};
use super::super::{Checked, LAST_COPY_STAYS, require};
use super::image::{Bucket, Image, Object, Topic};

#[derive(Debug)]
struct Promise {
    topic: usize,
    offset: i64,
    batch: BatchId,
}

#[derive(Default)]
pub struct Promises(Vec<Promise>);

impl Promises {
    pub fn add(&mut self, topic: &Topic, range: Range) {
        let promise =
            |offset: i64| Promise { topic: topic.id, offset, batch: topic.batches[offset as usize].0 };
        self.0.extend((range.from..range.to).map(promise));
    }

    /// A retention, a cut or a deletion means these offsets of the topic, also in a history that is forgotten. A
    /// restored topic has the batches of its original.
    pub fn give_up(&mut self, topic: &Topic, offsets: impl RangeBounds<i64>) {
        self.0.retain(|it| {
            let is_held = topic.batches.get(it.offset as usize).is_some_and(|(batch, _)| *batch == it.batch);
            !(offsets.contains(&it.offset) && (it.topic == topic.id || is_held))
        });
    }

    /// An operator accepts only the loss that the command names.
    pub fn give_up_named(&mut self, records: &[Range], bucket: &Bucket) {
        let named = Vec::from_iter(records.iter().filter_map(|record| bucket.read(record.run, record.from)));
        self.0.retain(|promise| !named.contains(&promise.batch));
    }

    /// The store has lost the object itself.
    pub fn lose(&mut self, object: &Object) {
        self.0.retain(|promise| !object.batches.contains(&promise.batch));
    }

    /// Ends the promises that neither this metadata nor one of these points leads to.
    pub fn keep_named(&mut self, production: &Image, points: &[(Rc<Image>, i64)], bucket: &Bucket) {
        let images = points.iter().map(|(point, _)| &**point).chain([production]);
        let ranges =
            Vec::from_iter(images.flat_map(|image| &image.topics).flat_map(|topic| &topic.tier.ranges));
        self.0.retain(|it| {
            ranges
                .iter()
                .any(|range| range.holds(it.offset) && bucket.read(range.run, it.offset) == Some(it.batch))
        });
    }

    pub fn check_deletion(&self, deleted: &Object, bucket: &Bucket) -> Checked {
        let is_left = |batch: &BatchId| bucket.objects.iter().any(|object| object.batches.contains(batch));
        let broken = self.0.iter().find(|it| deleted.batches.contains(&it.batch) && !is_left(&it.batch));
        require(broken.is_none(), LAST_COPY_STAYS, || format!("a sweep deletes {deleted:?} with {broken:?}"))
    }
}
