//! A leader lists its objects to learn the log's size in the bucket, and to notice missing ones. It lists the newest
//! run at once. The older runs of all the broker's leaders take turns, so a restart does not flood the store (ADR 140).

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use common::ids::Offset;
use common::metadata::tier::{PartitionTier, RemoteRange, Run};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::objects::Objects;
use super::store::StoreError;

const BETWEEN_TURNS: Duration = Duration::from_millis(50);
/// The unused turns of this time are saved, so that a small cluster need not wait.
const SAVED_TURNS: Duration = Duration::from_secs(5);

/// Holds the time of the last turn that it has given out.
#[derive(Default)]
pub(super) struct Pace(Mutex<Option<Instant>>);

impl Pace {
    fn next_turn(&self, now: Instant) -> Instant {
        let (mut last, earliest) = (self.0.lock(), now.checked_sub(SAVED_TURNS).unwrap_or(now));
        let turn = last.map_or(earliest, |last| last.max(earliest)) + BETWEEN_TURNS;
        *last.insert(turn)
    }
}

#[derive(Default)]
pub struct Inventory {
    /// The sizes of the listed ranges. A bucket repair can split the range of a run.
    sizes: HashMap<Run, Vec<(Range<Offset>, u64)>>,
    turn: Option<Instant>,
    /// The newest range at the last update, with the sum of its run's index.
    newest: Option<(RemoteRange, (u64, u64))>,
}

impl Inventory {
    /// Lists the ranges that have changed, and one older run if its turn has come. Returns the gaps of that one.
    pub async fn update(
        &mut self,
        objects: &Objects,
        tier: &PartitionTier,
        now: Instant,
    ) -> Result<Vec<Range<Offset>>, StoreError> {
        let newest = tier.ranges.last().map(|range| &range.run);
        let waits = |run: &Run| Some(run) != newest && !self.sizes.contains_key(run);
        // A lifecycle rule takes the oldest objects first.
        let oldest = tier.ranges.iter().map(|range| &range.run).find(|run| waits(run));
        let due = oldest.filter(|_| self.turn.is_some_and(|turn| turn <= now));
        let (mut sizes, mut gaps, mut is_complete) = (HashMap::<Run, Vec<_>>::new(), Vec::new(), true);
        for range in &tier.ranges {
            let (run, offsets) = (&range.run, range.from..range.end);
            if due == Some(run) {
                gaps.extend(objects.gaps(run, offsets.clone()).await?);
            } else if waits(run) {
                is_complete = false;
                continue;
            }
            let known = self.sizes.get(run).and_then(|all| all.iter().find(|(known, _)| *known == offsets));
            let bytes = match known.map(|(_, bytes)| *bytes).or_else(|| self.grown(objects, range)) {
                Some(bytes) => bytes,
                None => objects.size_bytes(run, offsets.clone()).await?,
            };
            sizes.entry(run.clone()).or_insert_with(|| Vec::with_capacity(1)).push((offsets, bytes));
        }
        let unused = self.turn.filter(|_| due.is_none());
        self.turn = (!is_complete).then(|| unused.unwrap_or_else(|| objects.older_runs.next_turn(now)));
        self.sizes = sizes;
        self.newest =
            tier.ranges.last().and_then(|it| Some((it.clone(), objects.indexed_bytes(&it.run, it.end)?)));
        Ok(gaps)
    }

    /// The cache cannot keep the pieces of thousands of logs, and a commit must not cost a listing.
    fn grown(&self, objects: &Objects, range: &RemoteRange) -> Option<u64> {
        let (before, (index, sum)) =
            self.newest.as_ref().filter(|(it, _)| it.run == range.run && it.from == range.from)?;
        let (_, bytes) =
            self.sizes.get(&range.run)?.iter().find(|(known, _)| *known == (before.from..before.end))?;
        let (_, now) = objects.indexed_bytes(&range.run, range.end).filter(|(same, _)| same == index)?;
        bytes.checked_add(now.checked_sub(*sum)?)
    }

    /// When `update` lists the next older run. `None`: all are listed.
    pub fn next_turn(&self) -> Option<Instant> {
        self.turn
    }

    /// The ranges have at least this size.
    pub fn listed_bytes(&self) -> u64 {
        self.sizes.values().flatten().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
    }

    /// `None`: some runs are not listed yet.
    pub fn size_bytes(&self) -> Option<u64> {
        self.turn.is_none().then(|| self.listed_bytes())
    }
}
