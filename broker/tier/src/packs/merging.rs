//! PURE: joins neighbouring objects of a run, and cuts an earlier object out of such a result again.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::Offset;
use protocol::record_batch::batches;

use super::format::Member;
use crate::chains::CHAIN_EPOCH;
use crate::format::{BLOCK_BYTES, ObjectBuilder, Trailer, unpack};
use crate::objects::own_trailer;
use crate::paths::ObjectName;
use crate::serving::RemoteObject;

/// A merge takes no further member once it has a block, and a member has less than a block.
pub const MOST_MERGED_BYTES: u64 = 4 * BLOCK_BYTES;

/// An object whose trailer and blocks have passed their checks.
pub struct Whole {
    pub trailer: Arc<Trailer>,
    pub batches: Bytes,
}

impl Whole {
    fn of(object: RemoteObject, bytes: &Bytes) -> Option<Whole> {
        let trailer = own_trailer(object, bytes).ok()?;
        Some(Whole { batches: unpack(bytes, &trailer.blocks).ok()?, trailer })
    }

    /// The object of this name, which was merged into this one. Its blocks are those that it had.
    pub fn part(self, name: &ObjectName) -> Option<Whole> {
        if self.trailer.offsets == name.offsets() {
            return Some(self);
        }
        let mut producers = self.trailer.before.state().ok()?;
        producers.replay(&self.batches, name.first).ok()?;
        let all = batches(&self.batches).map_while(Result::ok);
        let own = Vec::from_iter(all.filter(|it| name.offsets().contains(&Offset(it.header.last_offset()))));
        let own =
            self.batches.slice(own.first()?.position..own.last().map(|it| it.position + it.bytes.len())?);
        let mut builder = ObjectBuilder::new(name.first, producers).compressing(name.batch_bytes.is_some());
        builder.push(own.clone()).ok()?;
        let built = builder.finish(name.epoch, &self.trailer.leader_epochs).ok()?;
        let (_, trailer) = Trailer::parse(built.parts.last()?).ok()?;
        (trailer.offsets == name.offsets()).then(|| Whole { trailer: Arc::new(trailer), batches: own })
    }
}

pub struct Source {
    pub member: Member,
    pub bytes: Bytes,
    /// The present metadata needs it, and not only an older point or a held topic.
    pub is_live: bool,
}

/// Takes members in their order. Returns objects with all their offsets, and the places of the damaged members.
pub fn merge(sources: Vec<Source>, compresses: bool) -> (Vec<(Member, Bytes)>, Vec<usize>) {
    let (mut merged, mut damaged, mut row) = (Vec::new(), Vec::new(), Vec::<(Source, Whole)>::new());
    let mut finish = |row: Vec<(Source, Whole)>| match joined(&row, compresses) {
        Some(one) => merged.push(one),
        None => merged.extend(row.into_iter().map(|(source, _)| (source.member, source.bytes))),
    };
    let mut row_bytes = 0;
    for (place, next) in sources.into_iter().enumerate() {
        let last = row.last().map(|(last, _)| last).filter(|last| last.member.run == next.member.run);
        let (name, last_name) = (next.member.object.name, last.map(|last| last.member.object.name));
        // A repeated upload, or a sweep that was broken off, has left these batches twice.
        if last_name.is_some_and(|last| last.epoch == name.epoch && name.end <= last.end) {
            continue;
        }
        let Some(whole) = Whole::of(next.member.object, &next.bytes) else {
            damaged.push(place);
            continue;
        };
        let follows = last_name.is_some_and(|last| (last.epoch, last.end) == (name.epoch, name.first));
        if !follows || last.is_some_and(|last| last.is_live != next.is_live) || row_bytes >= BLOCK_BYTES {
            finish(std::mem::take(&mut row));
            row_bytes = 0;
        }
        row_bytes += name.batch_bytes.unwrap_or(next.member.object.size_bytes);
        row.push((next, whole));
    }
    finish(row);
    (merged, damaged)
}

/// `None`: the objects stay as they are.
fn joined(row: &[(Source, Whole)], compresses: bool) -> Option<(Member, Bytes)> {
    let [(first, oldest), .., (_, newest)] = row else { return None };
    let builder = ObjectBuilder::new(oldest.trailer.offsets.start, oldest.trailer.before.state().ok()?);
    let mut builder = builder.compressing(compresses).naming_size(true);
    row.iter().try_for_each(|(_, whole)| builder.push(whole.batches.clone())).ok()?;
    let built = builder.finish(newest.trailer.epoch, &newest.trailer.leader_epochs).ok()?;
    let bytes = Bytes::from(built.parts.concat());
    let Whole { trailer, .. } = Whole::of(built.object, &bytes)?;
    // The parts of a chain know no earlier transactions, and no reader asks them.
    let aborts = |it: &Trailer| Vec::from_iter(it.aborted.iter().map(|it| (it.first_offset, it.last_offset)));
    let has_same_outcomes = trailer.epoch == CHAIN_EPOCH
        || (trailer.after.open_transactions() == newest.trailer.after.open_transactions()
            && row.iter().flat_map(|(_, whole)| aborts(&whole.trailer)).eq(aborts(&trailer)));
    let since_ms = row.iter().map(|(source, _)| source.member.since_ms).min()?;
    (has_same_outcomes && trailer.offsets.end == newest.trailer.offsets.end)
        .then(|| (Member { object: built.object, since_ms, ..first.member.clone() }, bytes))
}
