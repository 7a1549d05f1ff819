//! Applies the `rule` to the keys of one partition, or to a part of their hashes if it has too many for the memory.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use cli_support::failure::Failure;
use common::words::some_of;

use super::Revert;
use super::live::{Partition, Writer};
use super::rule::{Author, Fate, Hit, KeyHash, Table};
use super::window::Window;
use crate::committed::{Log, OwnedRow, Row};
use crate::record_lines::text_of;
use crate::restore::backup::Gaps;
use crate::restore::timeline::Reader;

/// A table of that size takes 120 MB.
const MOST_KEYS: usize = 1_800_000;
/// So many of the last records of the window are compared with Kafka's.
const COMPARED: i64 = 1_000;

/// The keys whose hash leaves this remainder.
#[derive(Clone, Copy)]
pub struct Share {
    pub remainder: u64,
    pub divisor: u64,
}

pub struct Part<'a> {
    revert: &'a Revert<'a>,
    pub window: &'a Window,
    pub hits: HashMap<KeyHash, Hit>,
    /// Records of the window without a key.
    pub keyless: u64,
    /// The backup lacks these offsets outside the window, and they may have changed a key.
    pub missing: Gaps,
    /// Their corrections come before all others.
    first: HashSet<KeyHash>,
    live: Partition<'a>,
    /// Up to here Kafka was read.
    seen: i64,
    /// Behind the window: what Kafka has cleaned away, and what the backup lacks.
    cleaned: Vec<Range<i64>>,
    unsaved: Gaps,
}

impl Share {
    pub const ALL: Share = Share { remainder: 0, divisor: 1 };

    /// As many parts as the rest of the log will need, if `read` of it has filled a table.
    fn split(self, read: f64) -> Vec<Share> {
        let parts = (1.1 / read).ceil().clamp(2.0, 64.0) as u64;
        let part =
            |index| Share { remainder: self.remainder + index * self.divisor, divisor: self.divisor * parts };
        (0..parts).map(part).collect()
    }
}

pub fn require_undamaged(reader: &Reader<'_>, live: Partition<'_>) -> Result<(), Failure> {
    match reader.damage() {
        lost if lost.is_empty() => Ok(()),
        lost => Err(Failure::refused(format!(
            "{}: {}. See `kagami backup check --read-data`",
            live.name(),
            lost.as_loss()
        ))),
    }
}

impl<'a> Part<'a> {
    /// The inner error has smaller shares to take in its place.
    pub async fn read(
        revert: &'a Revert<'a>,
        window: &'a Window,
        share: Share,
    ) -> Result<Result<Part<'a>, Vec<Share>>, Failure> {
        let (bucket, offsets, live) = (&revert.job.bucket, &window.offsets, revert.live(window));
        let event_of = |row: &Row<'_>| {
            revert.event(row, window).filter(|it| it.key[0] % share.divisor == share.remainder)
        };
        let (mut table, mut first, mut missing) = (Table::default(), HashSet::new(), Vec::new());
        let (mut full_at, mut keyless, mut is_whole, mut last) = (None, 0, true, HashMap::new());

        let mut reader = Reader::new(bucket, &window.before);
        let note_gap = |gap: Range<i64>| missing.extend((gap.end > window.point_end).then_some(gap));
        let reached = Box::pin(reader.scan(0..offsets.start, note_gap, |row| match event_of(row) {
            Some(_) if table.keys() >= MOST_KEYS => full_at = full_at.or(Some(row.offset())),
            Some(event) => {
                table.note_before(event, revert.is_expired(row, window));
                first.extend(
                    revert.application.comes_first(row.record.key.unwrap_or_default()).then_some(event.key),
                );
            }
            None => {}
        }))
        .await?;
        require_undamaged(&reader, live)?;
        missing.push(reached..offsets.start);

        let mut reader = Reader::new(bucket, &window.after);
        let range = if full_at.is_none() { 0..offsets.end } else { 0..0 };
        let mut last_gap = None;
        let note_gap = |gap: Range<i64>| {
            is_whole &= gap.end <= offsets.start;
            last_gap = Some(gap);
        };
        Box::pin(reader.scan(range, note_gap, |row| match event_of(row) {
            Some(_) if table.keys() >= MOST_KEYS => full_at = full_at.or(Some(row.offset())),
            Some(event) => {
                let is_foreign = offsets.contains(&event.offset) && event.author == Author::Application;
                table.note_after(event, is_foreign && revert.job.arguments.only_corrections);
                last.extend((event.offset >= offsets.end - COMPARED).then_some((event.offset, event)));
            }
            None => {
                keyless += u64::from(
                    row.record.key.is_none() && offsets.contains(&row.offset()) && share.remainder == 0,
                )
            }
        }))
        .await?;
        require_undamaged(&reader, live)?;
        if let Some(offset) = full_at {
            let start = window.log_starts[0];
            return Ok(Err(share.split((offset - start) as f64 / (offsets.end - start) as f64)));
        }

        let mut hits = table.hits(offsets, window.log_starts[1], is_whole);
        let (mut reader, mut unsaved) = (Reader::new(bucket, &window.later), Vec::new());
        let later = if hits.is_empty() { 0..0 } else { offsets.end..i64::MAX };
        let saved_end = Box::pin(reader.scan(
            later,
            |gap| unsaved.push(gap),
            |row| {
                if let Some((event, hit)) = event_of(row).and_then(|it| Some((it, hits.get_mut(&it.key)?))) {
                    hit.note_later(event);
                }
            },
        ))
        .await?;
        require_undamaged(&reader, live)?;

        let from = hits.values().map(|hit| hit.after_offset().unwrap_or(0)).min().unwrap_or(offsets.end);
        let (mut differs_at, mut kafka) = (None, live);
        Box::pin(kafka.scan(from.min(offsets.end - COMPARED).max(0)..offsets.end, drop, |row| {
            let Some(event) = event_of(row) else { return };
            let agrees = hits.get_mut(&event.key).is_none_or(|hit| hit.note_now(event));
            if !agrees || last.get(&event.offset).is_some_and(|saved| *saved != event) {
                differs_at = Some(event.offset);
            }
        }))
        .await?;
        if let Some(offset) = differs_at {
            return Err(Failure::refused(format!(
                "Kafka and the backup have different records at offset {offset} of {}, as after an unclean election",
                live.name()
            )));
        }
        let mut missing = Vec::from_iter(Gaps::of(missing).within(window.point_end..offsets.start).iter());
        // The cleaner has removed a tombstone, which may have come inside the window or after it.
        if offsets.end < window.covered_end
            && hits
                .values()
                .any(|hit| hit.has_vanished_from(window.log_starts[1]) && hit.fate() == Fate::Returns)
        {
            missing.extend(last_gap.filter(|gap| gap.end == offsets.end));
            missing.extend(unsaved.iter().filter(|gap| gap.start < window.covered_end).cloned());
        }
        let mut part = Part {
            revert,
            window,
            hits,
            keyless,
            missing: Gaps::of(missing),
            first,
            live,
            seen: offsets.end,
            cleaned: Vec::new(),
            unsaved: Gaps::of(unsaved.into_iter().chain(std::iter::once(saved_end..i64::MAX))),
        };
        Box::pin(part.catch_up()).await.map(|_| Ok(part))
    }

    /// Returns the keys that may be hidden now.
    async fn catch_up(&mut self) -> Result<Vec<KeyHash>, Failure> {
        let (Part { revert, window, hits, cleaned, live, seen, .. }, mut hidden) = (self, Vec::new());
        let end = if hits.is_empty() { 0 } else { Box::pin(live.stable_offsets()).await?.end };
        *seen = Box::pin(live.scan(
            *seen..end,
            |gap| cleaned.push(gap),
            |row| {
                if let Some((event, hit)) =
                    revert.event(row, window).and_then(|it| Some((it, hits.get_mut(&it.key)?)))
                {
                    hit.note_later(event);
                    hidden.extend(matches!(hit.fate(), Fate::Hidden(_)).then_some(event.key));
                }
            },
        ))
        .await?;
        Ok(hidden)
    }

    pub fn is_due(&self, key: &KeyHash, fate: Fate) -> bool {
        match fate {
            Fate::Returns | Fate::Hidden(_) => true,
            Fate::Created => self.revert.job.arguments.delete_created && !self.revert.lives_elsewhere(key),
            Fate::Kept | Fate::Expired | Fate::Corrected => false,
        }
    }

    pub async fn correct(&mut self, writer: &Writer<'_>) -> Result<(), Failure> {
        let (bucket, window) = (&self.revert.job.bucket, self.window);
        Box::pin(self.repair(writer, self.hits.keys().copied().collect())).await?;
        for (fate, is_first) in [(Fate::Returns, true), (Fate::Returns, false), (Fate::Created, false)] {
            let is_chosen = |key: &KeyHash, hit: &Hit| {
                hit.fate() == fate
                    && self.is_due(key, fate)
                    && (fate == Fate::Created || self.first.contains(key) == is_first)
            };
            let (stretches, offset_of): (_, fn(&Hit) -> _) = match fate {
                Fate::Returns => (&window.before, Hit::before_offset),
                _ => (&window.after, Hit::after_offset),
            };
            let chosen = self.hits.iter().filter(|(key, hit)| is_chosen(key, hit));
            let mut offsets = Vec::from_iter(chosen.filter_map(|(_, hit)| offset_of(hit)));
            offsets.sort_unstable();
            let (mut reader, mut left, mut rows) = (Reader::new(bucket, stretches), &offsets[..], Vec::new());
            while !left.is_empty() {
                let picked = Box::pin(reader.pick(&mut left)).await?.into_iter();
                rows.extend(picked.map(|row| if fate == Fate::Created { row.into_tombstone() } else { row }));
                while writer.fitting(&rows) < rows.len() || (left.is_empty() && !rows.is_empty()) {
                    let batch = Vec::from_iter(rows.drain(..writer.fitting(&rows)));
                    let hidden = Box::pin(self.send(writer, &batch, |_| fate)).await?;
                    Box::pin(self.repair(writer, hidden)).await?;
                }
            }
        }
        let left = self.hits.iter().filter(|(key, hit)| self.is_due(key, hit.fate())).count();
        match left {
            0 => Ok(()),
            _ => Err(Failure::refused(format!(
                "{}: Kafka does not show the corrections of {left} keys",
                self.live.name()
            ))),
        }
    }

    /// Appends the rows whose keys still have the expected fate, and reads them back.
    async fn send(
        &mut self,
        writer: &Writer<'_>,
        rows: &[OwnedRow],
        fate: impl Fn(&OwnedRow) -> Fate,
    ) -> Result<Vec<KeyHash>, Failure> {
        let mut hidden = Box::pin(self.catch_up()).await?;
        let fate_of = |row: &OwnedRow| self.hits.get(&self.revert.hashing.key(&row.key)).map(Hit::fate);
        let due = Vec::from_iter(rows.iter().filter(|row| fate_of(row) == Some(fate(row))));
        if !due.is_empty() {
            common::process::fault::point("revert.append", "").await;
            let offsets = Box::pin(writer.append(&due, self.seen)).await?;
            self.revert.note_written(self.window.partition, &offsets);
            common::process::fault::point("revert.appended", "").await;
            // A new leader may not yet know how far the log is committed.
            while self.seen < offsets.end {
                hidden.extend(Box::pin(self.catch_up()).await?);
            }
        }
        Ok(hidden)
    }

    /// Appends the hidden records of these keys again, until no correction hides another.
    async fn repair(&mut self, writer: &Writer<'_>, mut keys: Vec<KeyHash>) -> Result<(), Failure> {
        loop {
            let mut offsets =
                Vec::from_iter(keys.drain(..).filter_map(|key| match self.hits.get(&key)?.fate() {
                    Fate::Hidden(offset) => Some(offset),
                    _ => None,
                }));
            if offsets.is_empty() {
                return Ok(());
            }
            let mut rows = Box::pin(self.live.pick_all(offsets.clone())).await?;
            offsets.retain(|offset| rows.binary_search_by_key(offset, |row| row.offset).is_err());
            rows.extend(
                Box::pin(Reader::new(&self.revert.job.bucket, &self.window.later).pick_all(offsets)).await?,
            );
            while !rows.is_empty() {
                let batch = Vec::from_iter(rows.drain(..writer.fitting(&rows)));
                keys.extend(Box::pin(self.send(writer, &batch, |row| Fate::Hidden(row.offset))).await?);
            }
        }
    }

    /// The keys whose correction may hide a good write that the cleaner has removed before anybody read it.
    pub async fn doubts(&mut self) -> Result<Option<String>, Failure> {
        let cleaned = Gaps::of(self.cleaned.iter().flat_map(|gap| {
            let next = |unsaved: &Range<i64>| self.unsaved.next_from(unsaved.end);
            let unsaved = std::iter::successors(self.unsaved.next_from(gap.start), next);
            unsaved.take_while(|it| it.start < gap.end).map(|it| it.start.max(gap.start)..it.end.min(gap.end))
        }));
        let is_in_doubt = |unseen: &Range<i64>| {
            !unseen.is_empty() && cleaned.next_from(unseen.start).is_some_and(|gap| gap.start < unseen.end)
        };
        let offsets =
            Vec::from_iter(self.hits.values().filter_map(Hit::unseen).filter(is_in_doubt).map(|it| it.end));
        if offsets.is_empty() {
            return Ok(None);
        }
        let rows = Box::pin(self.live.pick_all(offsets)).await?;
        Ok(Some(format!("{} in {}", some_of(rows.iter().map(|row| text_of(&row.key))), self.live.name())))
    }
}
