//! PURE: which object of a run serves which offsets. An upload that seemed to fail can still arrive, so objects
//! overlap. One leader writes a run under one epoch, so their batches are equal, and the object that reaches farthest
//! serves. An object of an older epoch never serves in place of a newer one.

use std::collections::BinaryHeap;
use std::ops::Range;

use common::ids::Offset;

use super::paths::ObjectName;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RemoteObject {
    pub name: ObjectName,
    /// With the trailer.
    pub size_bytes: u64,
}

impl RemoteObject {
    /// What the object adds to the size of its log, whether or not it is compressed.
    pub fn log_bytes(&self) -> u64 {
        self.name.batch_bytes.unwrap_or(self.size_bytes)
    }
}

/// A reader takes only these offsets from the object, even if the object has more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub offsets: Range<Offset>,
    /// `None`: a gap. The bucket has no object for these offsets.
    pub object: Option<RemoteObject>,
}

impl Piece {
    /// `None`: the piece has none of these offsets.
    pub fn within(&self, offsets: &Range<Offset>) -> Option<Piece> {
        let offsets = self.offsets.start.max(offsets.start)..self.offsets.end.min(offsets.end);
        (!offsets.is_empty()).then_some(Piece { offsets, object: self.object })
    }

    /// A part of an object counts by its share of the offsets.
    pub fn size_bytes(&self) -> u64 {
        let count = |offsets: &Range<Offset>| u128::from(offsets.end.0.abs_diff(offsets.start.0));
        self.object.map_or(0, |object| {
            (u128::from(object.log_bytes()) * count(&self.offsets) / count(&object.name.offsets()).max(1))
                as u64
        })
    }
}

/// Pieces that follow each other, and cover exactly `offsets`. The objects are in the order of a listing.
pub fn pieces(objects: &[RemoteObject], offsets: Range<Offset>) -> Vec<Piece> {
    let (mut pieces, mut begun, mut next, mut at) = (Vec::new(), BinaryHeap::new(), 0, offsets.start);
    while at < offsets.end {
        while let Some(object) = objects.get(next).filter(|object| object.name.first <= at) {
            begun.push((object.name.epoch, object.name.end, next));
            next += 1;
        }
        while begun.peek().is_some_and(|(_, end, _)| *end <= at) {
            begun.pop();
        }
        let object = begun.peek().map(|(_, _, index)| objects[*index]);
        let changes = [object.map(|object| object.name.end), objects.get(next).map(|next| next.name.first)];
        let end = changes.into_iter().flatten().fold(offsets.end, Offset::min);
        append(&mut pieces, Piece { offsets: at..end, object });
        at = end;
    }
    pieces
}

/// `piece` begins where the last one ends.
pub(super) fn append(pieces: &mut Vec<Piece>, piece: Piece) {
    match pieces.last_mut() {
        Some(last) if last.object == piece.object => last.offsets.end = piece.offsets.end,
        _ => pieces.push(piece),
    }
}

#[cfg(test)]
pub(super) fn object(first: i64, end: i64, epoch: i32) -> RemoteObject {
    let (epoch, newest_timestamp_ms) = (common::ids::LeaderEpoch(epoch), end);
    let name = ObjectName {
        first: Offset(first),
        end: Offset(end),
        epoch,
        newest_timestamp_ms,
        crc: 0,
        batch_bytes: None,
        size_bytes: None,
    };
    RemoteObject { name, size_bytes: 100 * first.abs_diff(end) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_deposed_leader_serves_nothing_that_its_successor_has_uploaded() {
        let objects =
            [object(0, 10, 1), object(10, 15, 2), object(10, 30, 1), object(15, 20, 2), object(40, 60, 2)];
        let found = pieces(&objects, Offset(5)..Offset(50));
        let told =
            found.iter().map(|piece| (piece.offsets.end.0, piece.object.map(|object| object.name.epoch.0)));
        assert_eq!(
            Vec::from_iter(told),
            [(10, Some(1)), (15, Some(2)), (20, Some(2)), (30, Some(1)), (40, None), (50, Some(2))]
        );
        assert_eq!(found.iter().map(Piece::size_bytes).sum::<u64>(), 100 * 35);
    }

    proptest! {
        #[test]
        fn each_offset_has_the_highest_epoch(mut drawn in prop::collection::vec((0..40_i64, 1..15_i64, 0..4), 0..12)) {
            drawn.sort_unstable();
            let objects = drawn.iter().map(|(first, count, epoch)| object(*first, first + count, *epoch));
            let objects = Vec::from_iter(objects);
            let found = pieces(&objects, Offset(3)..Offset(50));
            let served = found.iter().flat_map(|piece| {
                let epoch = piece.object.map(|object| object.name.epoch);
                (piece.offsets.start.0..piece.offsets.end.0).map(move |offset| (offset, epoch))
            });
            let highest = (3..50).map(|offset| {
                let holders = objects.iter().filter(|object| object.name.offsets().contains(&Offset(offset)));
                (offset, holders.map(|object| object.name.epoch).max())
            });
            prop_assert!(served.eq(highest));
        }
    }
}
