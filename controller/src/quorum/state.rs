//! PURE: the draft. It is the committed image plus the batches in flight, so that a request sees what
//! the requests before it are about to change.

use common::ids::{MetadataOffset, Term};
use common::metadata::{ApplyError, MetadataBatch, MetadataDelta, MetadataImage, MetadataRecord};

/// Present while this controller is active.
#[derive(Debug)]
pub struct Draft {
    term: Term,
    image: MetadataImage,
}

impl Draft {
    /// This controller leads in `term` and has replayed everything before it.
    pub fn new(term: Term, committed: MetadataImage) -> Draft {
        Draft { term, image: committed }
    }

    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    pub fn term(&self) -> Term {
        self.term
    }

    /// The last batch of the draft.
    pub fn offset(&self) -> MetadataOffset {
        self.image.offset
    }

    /// The batch that these records would be, computed on the draft as it is.
    pub fn batch(&self, records: Vec<MetadataRecord>, timestamp_ms: i64) -> MetadataBatch {
        MetadataBatch {
            term: self.term,
            offset: self.image.offset.next(),
            predecessor_term: self.image.term,
            timestamp_ms,
            records,
        }
    }

    /// The batch with which the log goes on at `offset`.
    pub fn skip_to(&self, offset: MetadataOffset, timestamp_ms: i64) -> MetadataBatch {
        let records = vec![MetadataRecord::SkipOffsets { after: self.offset() }];
        MetadataBatch { offset, ..self.batch(records, timestamp_ms) }
    }

    /// Replays a batch that is about to be appended. On an error the draft is as before.
    pub fn replay(&mut self, batch: &MetadataBatch) -> Result<(), ApplyError> {
        self.image.apply(batch, &mut MetadataDelta::default())
    }

    /// If all batches of the draft are committed, the two images are equal. Then the draft takes the committed image,
    /// so that the controller does not keep each partition twice.
    pub fn share(&mut self, committed: &MetadataImage) {
        if (self.image.offset, self.image.term) == (committed.offset, committed.term) {
            self.image = committed.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use common::ids::BrokerId;
    use common::metadata::History;

    use super::*;
    use crate::control::testing::*;

    #[test]
    fn batches_follow_each_other_and_name_their_predecessor() {
        let committed = with_brokers(&[1]);
        let mut draft = Draft::new(Term(7), committed.clone());
        let one = draft.batch(vec![register(2, None)], 5);
        assert_eq!((one.offset, one.predecessor_term, one.term), (MetadataOffset(3), Term(1), Term(7)));
        draft.replay(&one).unwrap();
        let two = draft.batch(vec![register(3, None)], 6);
        assert_eq!((two.offset, two.predecessor_term), (MetadataOffset(4), Term(7)));
        draft.replay(&two).unwrap();
        assert_eq!(draft.offset(), MetadataOffset(4));
        // A batch whose predecessor never became true is ignored by everybody.
        let mut other = committed;
        assert!(other.apply(&two, &mut MetadataDelta::default()).is_err());
        assert_eq!(other.offset, MetadataOffset(2));
    }

    #[test]
    fn the_draft_shares_the_committed_image_only_if_nothing_is_in_flight() {
        let mut committed = MetadataImage::default();
        let mut draft = Draft::new(Term(1), committed.clone());
        let batch = draft.batch(vec![register(1, None)], 0);
        draft.replay(&batch).unwrap();
        draft.share(&committed);
        assert_eq!(draft.offset(), batch.offset);
        committed.apply(&batch, &mut MetadataDelta::default()).unwrap();
        draft.share(&committed);
        assert!(Arc::ptr_eq(&draft.image().brokers[&BrokerId(1)], &committed.brokers[&BrokerId(1)]));
    }

    #[test]
    fn records_that_contradict_the_image_leave_the_draft_as_it_is() {
        let mut draft = Draft::new(Term(1), MetadataImage::default());
        let bad = draft.batch(vec![fence(1, 1, true)], 0);
        assert!(draft.replay(&bad).is_err());
        assert_eq!(draft.image(), &MetadataImage::default());
    }

    #[test]
    fn a_skip_follows_only_its_own_predecessor_and_disowns_the_offsets_between() {
        let kept = with_brokers(&[1]);
        let mut draft = Draft::new(Term(7), kept.clone());
        assert!(draft.replay(&draft.skip_to(kept.offset, 0)).is_err());
        let skip = draft.skip_to(MetadataOffset(500), 0);
        let mut lost = kept.clone();
        replay(&mut lost, vec![register(2, None)]);
        assert!(Draft::new(Term(7), lost.clone()).replay(&skip).is_err());
        draft.replay(&skip).unwrap();
        assert_eq!(draft.batch(Vec::new(), 0).offset, MetadataOffset(501));
        assert_eq!(draft.image().history(kept.offset, kept.term), History::Shared);
        assert_eq!(draft.image().history(lost.offset, lost.term), History::Other(Some(Term(7))));
    }
}
