//! PURE: whether a copy deletes the records below its source's log start (ADR 76). Usually it does. After a failback,
//! however, the source may lack records only because it never copied them or has a shorter retention. So the image
//! records why a log starts where it does, and the copy then follows only what clients have deleted.

use crate::ids::Offset;

use super::fields::fields;
use super::mirrors::OffsetRange;
use super::start_points::ChosenStarts;

/// The stored form of [`OwnRetention`] depends on this order.
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];

/// The topic configs of the retention that a mirror does not copy, with one bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnRetention {
    pub bits: i32,
}

fields!(OwnRetention { bits });

impl OwnRetention {
    pub fn of(is_excluded: impl Fn(&str) -> bool) -> OwnRetention {
        let bits = (0..).zip(RETENTION_KEYS).map(|(place, key)| i32::from(is_excluded(key)) << place);
        OwnRetention { bits: bits.sum() }
    }

    pub fn has(self, key: &str) -> bool {
        self.bits & OwnRetention::of(|one| one == key).bits != 0
    }

    pub fn is_any(self) -> bool {
        self.bits != 0
    }

    pub fn or(self, other: OwnRetention) -> OwnRetention {
        OwnRetention { bits: self.bits | other.bits }
    }
}

/// Why a partition can lack records that a copy of it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deletions {
    /// As the mirror had it at the release. It outlives that mirror, and a later mirror from a third cluster.
    pub own_retention: OwnRetention,
    /// Likewise. 0: none.
    pub start_point: Offset,
    /// The newest offsets that clients have deleted with DeleteRecords.
    pub requested: Option<OffsetRange>,
}

fields!(Deletions { own_retention, start_point, requested });

impl Default for Deletions {
    fn default() -> Deletions {
        Deletions { own_retention: OwnRetention::default(), start_point: Offset::ZERO, requested: None }
    }
}

impl Deletions {
    /// If retention has deleted offsets between two requests, only the later request stays.
    pub fn with_request(self, new: OffsetRange) -> Deletions {
        let joined = self.requested.filter(|old| new.from <= old.end && old.from <= new.end);
        let joined =
            joined.map(|old| OffsetRange { from: old.from.min(new.from), end: old.end.max(new.end) });
        Deletions { requested: joined.or(Some(new)), ..self }
    }
}

/// What a copy knows about the records below its source's log start. By default the copy deletes them all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceStarts {
    /// The source never had the records below these offsets.
    pub chosen: ChosenStarts,
    /// Each of the two sites has its own retention, so the retention of the source deletes nothing here.
    pub has_separate_retention: bool,
    /// `mirror.own.retention.topics` names the copy. That has the same effect with any source (ADR 138).
    pub has_own_retention: bool,
    /// Clients have deleted these offsets at the source.
    pub requested: Option<OffsetRange>,
    /// Otherwise `requested` tells nothing.
    pub records_requests: bool,
}

/// Offsets that both sites had, and that only the copy still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingDeletion {
    pub offsets: OffsetRange,
    /// A client has deleted them. Otherwise the source's retention can be the cause too.
    pub is_requested: bool,
}

impl SourceStarts {
    /// The log start for a copy that now starts at `own`, if the source's log starts at `source`. A log can only lose
    /// its beginning, so a deletion waits while older records that only the copy has lie below it.
    pub fn followed(&self, source: Offset, own: Offset) -> Offset {
        let reaching = self.requested.filter(|deleted| deleted.from <= own);
        let start = reaching.map_or(own, |deleted| deleted.end.max(own));
        let keeps =
            self.has_separate_retention || self.has_own_retention || self.chosen.any_within(start, source);
        if keeps { start.min(source) } else { source }
    }

    /// The deletion that [`SourceStarts::followed`] leaves to an operator.
    pub fn waiting(&self, source: Offset, own: Offset) -> Option<WaitingDeletion> {
        // The operator wants the history of such a copy, so a mere expiry must not bring the advice to delete it.
        let is_requested = self.records_requests || self.has_own_retention;
        let deleted = match is_requested {
            true => self.requested?,
            false => OffsetRange { from: self.chosen.highest(), end: source },
        };
        let (from, end) = (deleted.from.max(own).max(self.followed(source, own)), deleted.end.min(source));
        let offsets = OffsetRange { from, end };
        (from < end).then_some(WaitingDeletion { offsets, is_requested })
    }

    /// The copy keeps what a client deletes at the source, and cannot name it.
    pub fn misses_deletions(&self) -> bool {
        self.has_own_retention && !self.records_requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(from: i64, end: i64) -> OffsetRange {
        OffsetRange { from: Offset(from), end: Offset(end) }
    }

    #[test]
    fn a_copy_deletes_only_records_that_both_sites_had_and_that_no_separate_retention_keeps() {
        // The source's start points, separate retention, DeleteRecords, its log start, the log start here -> the new one
        let table: [(&[i64], _, _, _, _, _); 13] = [
            (&[], false, None, 50, 0, 50),
            (&[100], false, None, 100, 0, 0),
            (&[100], false, Some(range(100, 101)), 101, 0, 0),
            (&[100], false, None, 150, 99, 99),
            (&[100], false, None, 150, 100, 150),
            (&[0, 100], false, None, 150, 0, 0),
            (&[0, 100], false, None, 50, 0, 50),
            (&[0, 100], false, Some(range(0, 150)), 150, 0, 150),
            (&[], true, None, 100, 0, 0),
            (&[], true, Some(range(0, 40)), 100, 0, 40),
            (&[], true, Some(range(0, 40)), 30, 0, 30),
            (&[], true, Some(range(100, 101)), 101, 0, 0),
            (&[], true, Some(range(0, 40)), 100, 60, 60),
        ];
        for (chosen, has_separate_retention, requested, source, own, followed) in table {
            let chosen = ChosenStarts::of_wire(chosen);
            let starts = SourceStarts {
                chosen,
                has_separate_retention,
                requested,
                records_requests: true,
                ..Default::default()
            };
            assert_eq!(
                starts.followed(Offset(source), Offset(own)),
                Offset(followed),
                "{starts:?} {source} {own}"
            );
        }
    }

    #[test]
    fn a_deletion_that_the_copy_does_not_follow_is_named() {
        // The source records requests, DeleteRecords, its log start, the log start here -> the offsets that wait
        for (records_requests, requested, source, own, waiting) in [
            (true, None, 150, 0, None),
            (true, Some(range(120, 130)), 150, 0, Some(range(120, 130))),
            (true, Some(range(120, 130)), 125, 0, Some(range(120, 125))),
            (true, Some(range(120, 130)), 150, 120, None),
            (true, Some(range(120, 130)), 150, 140, None),
            (false, None, 100, 0, None),
            (false, None, 150, 0, Some(range(100, 150))),
            (false, None, 150, 120, Some(range(120, 150))),
        ] {
            let chosen = ChosenStarts::of_wire(&[100]);
            let starts = SourceStarts {
                chosen,
                has_separate_retention: true,
                requested,
                records_requests,
                ..Default::default()
            };
            let expected = waiting.map(|offsets| WaitingDeletion { offsets, is_requested: records_requests });
            assert_eq!(starts.waiting(Offset(source), Offset(own)), expected, "{starts:?} {source} {own}");
        }
        assert_eq!(SourceStarts::default().waiting(Offset(150), Offset::ZERO), None, "the copy follows");
    }

    #[test]
    fn a_copy_with_its_own_retention_follows_or_names_only_what_a_client_has_deleted() {
        // DeleteRecords at a source that starts at 100 -> the log start here, the offsets that wait
        for (requested, followed, waiting) in
            [(None, 0, None), (Some(range(0, 40)), 40, None), (Some(range(90, 100)), 0, Some(range(90, 100)))]
        {
            let records_requests = requested.is_some();
            let starts =
                SourceStarts { has_own_retention: true, requested, records_requests, ..Default::default() };
            assert_eq!(starts.followed(Offset(100), Offset::ZERO), Offset(followed), "{starts:?}");
            assert_eq!(starts.waiting(Offset(100), Offset::ZERO).map(|it| it.offsets), waiting, "{starts:?}");
        }
    }

    #[test]
    fn requests_join_unless_retention_has_deleted_between_them() {
        let first = Deletions::default().with_request(range(10, 20));
        assert_eq!(first.with_request(range(20, 30)).requested, Some(range(10, 30)));
        assert_eq!(first.with_request(range(10, 15)).requested, Some(range(10, 20)));
        assert_eq!(first.with_request(range(21, 30)).requested, Some(range(21, 30)));
    }
}
