//! PURE: offsets wait until the records that were written before them are here (applications.md#group-offsets).

use std::collections::BTreeMap;

use common::ids::*;

/// A MIRRORING partition, as its leader here told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyBounds {
    pub log_start: Offset,
    /// A failover keeps all records below this offset (rules.md#stopping-cut).
    pub last_stable: Offset,
}

impl CopyBounds {
    /// Of a partition whose records never come (`ReasonCode::never_catches_up`). No offset waits for them, and the
    /// partition gets no offset.
    pub const NEVER_COPIED: CopyBounds =
        CopyBounds { log_start: Offset(i64::MAX), last_stable: Offset(i64::MAX) };
}

pub type Copies = BTreeMap<TopicIdPartition, CopyBounds>;

/// The high watermarks of the source, read after its offsets. `None`: the source did not tell.
pub type Ends = BTreeMap<TopicIdPartition, Option<Offset>>;

#[derive(Debug, Default)]
pub struct Barrier {
    copies: Copies,
    behind: BTreeMap<TopicIdPartition, Behind>,
}

/// The oldest end of the source that a copy has not reached.
#[derive(Clone, Copy, Debug)]
struct Behind {
    end: Offset,
    since_ms: i64,
    /// Stays until the copy reaches an end in time. Otherwise a copy that always lags would stop the offsets again and
    /// again.
    is_given_up: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    WaitsFor(TopicIdPartition),
    /// Waiting is of no use: the source has to be asked again.
    EndUnknown(TopicIdPartition),
    /// The wait is over, perhaps because the source has died meanwhile. Only offsets that are read later may pass.
    GaveUp(TopicIdPartition),
}

impl Barrier {
    pub fn look(&mut self, ends: &Ends, copies: Copies, now_ms: i64, wait_max_ms: i64) -> Verdict {
        self.copies = copies;
        let earlier = std::mem::take(&mut self.behind);
        let is_late = |behind: &Behind| now_ms - behind.since_ms >= wait_max_ms;
        let mut ending = None;
        for (&id, &end) in ends {
            let Some(end) = end else {
                // The partition may belong to another topic of the same name, so it gets no offset.
                self.copies.remove(&id);
                // A lost leader is no lag: its last records may never come. No time ends this wait.
                ending = ending.or((wait_max_ms > 0).then_some(Verdict::EndUnknown(id)));
                continue;
            };
            let copied = self.copies.get(&id).map(|copy| copy.last_stable);
            if copied >= Some(end) {
                continue;
            }
            let fresh = |is_given_up| Behind { end, since_ms: now_ms, is_given_up };
            let mut behind = match earlier.get(&id) {
                None => fresh(wait_max_ms == 0),
                Some(old) if copied >= Some(old.end) => fresh(old.is_given_up && is_late(old)),
                Some(old) => *old,
            };
            if !behind.is_given_up && is_late(&behind) {
                behind.is_given_up = true;
                ending = ending.or(Some(Verdict::GaveUp(id)));
            }
            self.behind.insert(id, behind);
        }
        let awaited = self.behind.iter().find(|(_, behind)| !behind.is_given_up);
        ending.unwrap_or(awaited.map_or(Verdict::Passed, |(id, _)| Verdict::WaitsFor(*id)))
    }

    /// Only a look finds that a given-up copy has caught up. Without that look, the first offsets after an idle time
    /// would not wait for the copy.
    pub fn needs_look(&self, offsets_differ: bool) -> bool {
        offsets_differ || self.given_up().next().is_some()
    }

    /// The time in which the source is away does not count as lag.
    pub fn source_lost(&mut self) {
        self.behind.clear();
    }

    /// As the last look found them.
    pub fn copies(&self) -> &Copies {
        &self.copies
    }

    pub fn given_up(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.behind.iter().filter(|(_, behind)| behind.is_given_up).map(|(id, _)| *id)
    }
}
