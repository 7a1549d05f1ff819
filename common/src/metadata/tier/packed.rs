//! PURE: the short form of a list of ranges, in which each range stores how it differs from the one before (ADR 139).
//!
//! So a partition's ranges have the same bytes in any list that holds them. The compression of restore points needs that.

use crate::ids::*;
use crate::metadata::fields::{Field, FieldError, Reader, Writer};
use crate::metadata::floor::PACKED_LEVEL;

use super::{Owner, RemoteRange, Run};

#[derive(Default)]
pub(super) struct Packed(pub Vec<RemoteRange>);

impl Field for Packed {
    fn put(&self, out: &mut Writer) {
        put_ranges(&self.0, out);
    }

    fn take(input: &mut Reader<'_>) -> Result<Packed, FieldError> {
        // The list grows only with the ranges that are really there.
        let mut ranges: Vec<RemoteRange> = Vec::new();
        for _ in 0..input.number()? {
            let before = ranges.last();
            let owner = input.field::<Option<Owner>>()?.or_else(|| before.map(|it| it.run.owner.clone()));
            let owner = owner.ok_or(FieldError::Malformed("the first range has no owner"))?;
            let (number, term, end) = origins(before);
            let number = RunId(number.wrapping_add(input.field()?));
            let term = Term(term.wrapping_add_signed(input.field()?));
            let from = Offset(end.wrapping_add(input.field()?));
            let end = Offset(from.0.wrapping_add_unsigned(input.number()?));
            ranges.push(RemoteRange { run: Run { owner, number, term }, from, end });
        }
        Ok(Packed(ranges))
    }
}

/// What the number, the term and the first offset of the next range are counted from.
fn origins(before: Option<&RemoteRange>) -> (i64, u64, i64) {
    before.map_or((0, 0, 0), |range| (range.run.number.0, range.run.term.0, range.end.0))
}

fn put_ranges(ranges: &[RemoteRange], out: &mut Writer) {
    out.number(ranges.len() as u64);
    let mut before: Option<&RemoteRange> = None;
    for range in ranges {
        let has_new_owner = before.is_none_or(|before| before.run.owner != range.run.owner);
        has_new_owner.then(|| range.run.owner.clone()).put(out);
        let (number, term, end) = origins(before);
        range.run.number.0.wrapping_sub(number).put(out);
        (range.run.term.0.wrapping_sub(term) as i64).put(out);
        range.from.0.wrapping_sub(end).put(out);
        out.number(range.end.0.wrapping_sub(range.from.0) as u64);
        before = Some(range);
    }
}

impl RemoteRange {
    pub fn pack(ranges: &[RemoteRange]) -> Vec<u8> {
        let mut out = Writer::new(PACKED_LEVEL);
        put_ranges(ranges, &mut out);
        out.into_bytes()
    }

    pub fn unpack(bytes: &[u8]) -> Option<Vec<RemoteRange>> {
        let mut input = Reader::new(bytes);
        Packed::take(&mut input).ok().filter(|_| input.is_empty()).map(|packed| packed.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_ranges_come_back_unless_their_bytes_are_cut_off(values: Vec<(bool, i64, u64, i64, i64)>) {
            let ranges = Vec::from_iter(values.into_iter().map(|(owner, number, term, from, end)| {
                let owner = Owner { cluster_id: owner.to_string().into(), id: OwnerId::ZERO };
                let run = Run { owner, number: RunId(number), term: Term(term) };
                RemoteRange { run, from: Offset(from), end: Offset(end) }
            }));
            let bytes = RemoteRange::pack(&ranges);
            prop_assert_eq!(RemoteRange::unpack(&bytes), Some(ranges));
            prop_assert_eq!(RemoteRange::unpack(&bytes[..bytes.len() - 1]), None);
        }
    }
}
