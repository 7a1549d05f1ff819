//! Which terms have written to the metadata log, and from which offset on.
//!
//! Offsets and the numbers of terms come again after the controllers were restored to an older copy. The drawn
//! part of a term does not ([`Term`]). So an offset together with its term names one history, and two nodes can
//! find out whether they have the same one.

use std::sync::Arc;

use crate::ids::{MetadataOffset, Term};

use super::fields::{Field, FieldError, Reader, Writer};
use super::first_release::in_lineage;
use super::image::MetadataImage;

/// Terms that are remembered. A node that comes back after more elections than that cannot be compared any more.
const KEPT: usize = 4096;

/// The first offset of each term, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage(Arc<Vec<(MetadataOffset, Term)>>);

/// How a position of another node relates to the metadata log that gave this image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    /// The log has this batch: the other node has replayed a part of the same log.
    Shared,
    /// The log ends before this offset.
    Ahead,
    /// The log has another batch there. `None`: it is older than all terms that are remembered.
    Other(Option<Term>),
}

impl Lineage {
    /// A batch of this term was replayed.
    pub(super) fn written(&mut self, offset: MetadataOffset, term: Term) {
        let term = in_lineage(term);
        if self.0.last().is_some_and(|(_, last)| *last == term) {
            return;
        }
        let terms = Arc::make_mut(&mut self.0);
        if terms.len() >= KEPT {
            terms.remove(0);
        }
        terms.push((offset, term));
    }

    fn term_at(&self, offset: MetadataOffset) -> Option<Term> {
        let after = self.0.partition_point(|(first, _)| *first <= offset);
        after.checked_sub(1).map(|index| self.0[index].1)
    }
}

impl Field for Lineage {
    fn put(&self, out: &mut Writer) {
        self.0.put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<Lineage, FieldError> {
        input.field().map(|terms| Lineage(Arc::new(terms)))
    }
}

impl MetadataImage {
    /// Leaves out offsets, as if a leader of this term had written empty batches. A node that has replayed one of
    /// these offsets has another history.
    pub fn skip_offsets(&mut self, count: i64, term: Term) {
        self.lineage.written(self.offset.next(), term);
        self.offset = MetadataOffset(self.offset.0.saturating_add(count));
        self.term = term;
    }

    /// Whether this term has written to the log that gave this image. A term from before all remembered ones counts.
    pub fn has_term(&self, term: Term) -> bool {
        let terms = &self.lineage.0;
        terms.iter().any(|(_, known)| *known == in_lineage(term))
            || (terms.len() >= KEPT && term < terms[0].1)
    }

    /// Whether the batch (`offset`, `term`) is part of the log that gave this image.
    pub fn history(&self, offset: MetadataOffset, term: Term) -> History {
        if offset <= MetadataOffset::ZERO {
            return History::Shared;
        }
        if offset > self.offset {
            return History::Ahead;
        }
        let (here, term) = if offset == self.offset {
            (Some(self.term), term)
        } else {
            (self.lineage.term_at(offset), in_lineage(term))
        };
        if here == Some(term) { History::Shared } else { History::Other(here) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(terms: &[(i64, u64)], end: i64) -> MetadataImage {
        let mut image = MetadataImage { offset: MetadataOffset(end), ..MetadataImage::default() };
        for (first, term) in terms {
            image.lineage.written(MetadataOffset(*first), Term(*term));
            image.term = Term(*term);
        }
        image
    }

    #[test]
    fn a_position_of_a_log_that_was_taken_back_is_recognised_once_the_log_has_outgrown_it() {
        let (before, lost, after) = (1_000_000_111, 2_000_000_222, 2_000_000_333);
        // The controllers went back to offset 20, and have written up to 90 since.
        let restored = image(&[(1, before), (21, after)], 90);
        for (offset, term, expected) in [
            (0, 0, History::Shared),
            (20, before, History::Shared),
            (21, before, History::Other(Some(Term(after)))),
            (50, lost, History::Other(Some(Term(after)))),
            (50, after, History::Shared),
            (90, after, History::Shared),
            (90, lost, History::Other(Some(Term(after)))),
            (91, after, History::Ahead),
        ] {
            assert_eq!(restored.history(MetadataOffset(offset), Term(term)), expected, "{offset} {term}");
        }
    }

    #[test]
    fn what_is_forgotten_is_not_taken_for_shared() {
        let mut long = MetadataImage::default();
        for number in 1..=KEPT as i64 + 10 {
            long.lineage.written(MetadataOffset(number), Term(number as u64));
        }
        long.offset = MetadataOffset(9_999);
        assert_eq!(long.lineage.0.len(), KEPT);
        assert_eq!(long.history(MetadataOffset(3), Term(3)), History::Other(None));
        assert_eq!(long.history(MetadataOffset(11), Term(11)), History::Shared);
    }
}
