//! A copy with its own retention, whose source expires and erases records while the copy is away (ADR 138). The source's
//! record of the requests and the copy's choice of its log start are real.

use std::collections::BTreeSet;
use std::ops::Range;

use common::ids::Offset;
use common::metadata::deletions::{Deletions, SourceStarts};
use common::metadata::record::OffsetRange;

use super::{ERASURE_IS_SEEN, HISTORY_STAYS, Mutation};
use crate::simulation::random::Random;
use crate::simulation::world::Violation;

const STEPS: usize = 500;

#[derive(Debug, Default)]
struct Sites {
    is_kafka: bool,
    source: Range<i64>,
    recorded: Deletions,
    /// What clients have really deleted at the source.
    erased: BTreeSet<i64>,
    copy: Range<i64>,
}

pub fn run(seed: u64, mutation: Option<Mutation>) -> Option<Violation> {
    let mut random = Random::new(seed);
    [false, true].into_iter().find_map(|is_kafka| {
        let mut sites = Sites { is_kafka, ..Sites::default() };
        let rule = (0..STEPS).find_map(|_| sites.step(&mut random, mutation))?;
        Some(Violation { rule, detail: format!("{sites:?}") })
    })
}

impl Sites {
    /// Returns the rule that is broken.
    fn step(&mut self, random: &mut Random, mutation: Option<Mutation>) -> Option<&'static str> {
        match random.below(10) {
            0..3 => self.source.end += random.between(1, 5),
            3 => self.source.start = random.between(self.source.start, self.source.end),
            4 => self.erase(random.between(self.source.start, self.source.end), mutation),
            5 => self.copy.start = random.between(self.copy.start, self.copy.end),
            _ => return self.fetch(mutation),
        }
        None
    }

    fn erase(&mut self, end: i64, mutation: Option<Mutation>) {
        let from = std::mem::replace(&mut self.source.start, end);
        self.erased.extend(from..end);
        if from < end && !self.is_kafka && mutation != Some(Mutation::OnlyFormerCopiesRecordErasures) {
            self.recorded = self.recorded.with_request(OffsetRange { from: Offset(from), end: Offset(end) });
        }
    }

    fn fetch(&mut self, mutation: Option<Mutation>) -> Option<&'static str> {
        let starts = SourceStarts {
            has_own_retention: mutation != Some(Mutation::OwnRetentionFollowsExpiry),
            requested: self.recorded.requested,
            records_requests: !self.is_kafka,
            ..SourceStarts::default()
        };
        let source_start = Offset(self.source.start);
        let mut start = starts.followed(source_start, Offset(self.copy.start)).0.max(self.copy.start);
        if self.source.start > self.copy.end {
            if start < self.copy.end {
                // The partition is FAILED until its own retention has removed the older records.
                return None;
            }
            start = self.source.start;
        }
        if (self.copy.start..start.min(self.copy.end)).any(|offset| !self.erased.contains(&offset)) {
            return Some(HISTORY_STAYS);
        }
        self.copy = start..self.source.end;
        let after_advice = starts.waiting(source_start, Offset(start)).map_or(start, |it| it.offsets.end.0);
        let keeps_erased = self.erased.range(after_advice..).next().is_some();
        (keeps_erased && !starts.misses_deletions()).then_some(ERASURE_IS_SEEN)
    }
}
