//! One partition at its leader, and the leader's answers to the writer of the points.

use std::collections::VecDeque;

use broker_tier::moment::{InSnapshot, Note, Saved};
use common::ids::{CutId, LeaderEpoch, MetadataOffset, Offset};

use super::super::{Mutation, Play};

/// Transactions have numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Of(usize),
    Marker(usize, bool),
}

#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub kind: Kind,
    pub at_ms: i64,
}

#[derive(Debug, Default)]
pub struct Log {
    pub is_copy: bool,
    pub entries: Vec<Entry>,
    pub high_watermark: usize,
    pub remote_end: usize,
    pub epoch: i32,
    cuts: i64,
    /// What only the source of a copy has.
    uncopied: VecDeque<Entry>,
    /// The copy knows that it is complete up to this time.
    copied_ms: Option<i64>,
}

impl Log {
    /// Only plain records do not wait for the followers.
    pub fn write(&mut self, entry: Entry) {
        if self.is_copy {
            self.uncopied.push_back(entry);
            return;
        }
        self.entries.push(entry);
        if entry.kind != Kind::Plain {
            self.high_watermark = self.entries.len();
        }
    }

    pub fn replicate(&mut self, now_ms: i64, play: &mut Play) {
        let fetched = self.uncopied.len().min(1 + play.random.below(2));
        self.entries.extend(self.uncopied.drain(..fetched));
        self.high_watermark = self.entries.len();
        if self.uncopied.is_empty() {
            self.copied_ms = Some(now_ms);
        }
    }

    pub fn elect(&mut self) {
        self.entries.truncate(self.high_watermark);
        self.epoch += 1;
    }

    /// The new source has other records from this offset on, and more of them.
    pub fn cut(&mut self, offset: usize, now_ms: i64) {
        let at_ms = self.oldest_ms_from(offset).unwrap_or(now_ms);
        self.uncopied = vec![Entry { kind: Kind::Plain, at_ms }; self.entries.len() - offset + 1].into();
        (self.high_watermark, self.remote_end) = (offset, self.remote_end.min(offset));
        (self.cuts, self.copied_ms) = (self.cuts + 1, None);
        self.elect();
    }

    pub fn oldest_ms_from(&self, offset: usize) -> Option<i64> {
        self.entries[offset..].iter().chain(&self.uncopied).map(|entry| entry.at_ms).min()
    }

    /// The first offset and the number of each, the oldest first.
    pub fn open_at(&self, end: usize) -> Vec<(usize, usize)> {
        let mut open: Vec<(usize, usize)> = Vec::new();
        for (offset, entry) in self.entries[..end].iter().enumerate() {
            match entry.kind {
                Kind::Of(number) if open.iter().all(|it| it.1 != number) => open.push((offset, number)),
                Kind::Marker(number, _) => open.retain(|it| it.1 != number),
                _ => {}
            }
        }
        open
    }

    pub fn last_stable(&self) -> usize {
        self.open_at(self.high_watermark).first().map_or(self.high_watermark, |(first, _)| *first)
    }

    pub fn records_of(&self, transactions: &[usize]) -> Vec<usize> {
        let belongs =
            |at: &usize| matches!(self.entries[*at].kind, Kind::Of(number) if transactions.contains(&number));
        (0..self.entries.len()).filter(belongs).collect()
    }

    fn commits_below(&self, end: usize) -> Vec<usize> {
        let commit =
            |entry: &Entry| if let Kind::Marker(number, true) = entry.kind { Some(number) } else { None };
        self.entries.iter().take(end).filter_map(commit).collect()
    }

    /// The committed transactional records of a log that ends here, and then gets these COMMITs.
    pub fn read_committed(&self, end: usize, committed: &[Offset]) -> Vec<usize> {
        let mut commits = self.commits_below(end);
        let late =
            self.open_at(end).into_iter().filter(|(first, _)| committed.contains(&Offset(*first as i64)));
        commits.extend(late.map(|(_, number)| number));
        self.records_of(&commits).into_iter().filter(|at| *at < end).collect()
    }

    fn told_epoch(&self, play: &Play) -> LeaderEpoch {
        LeaderEpoch(if play.has(Mutation::NoteOutlivesItsLeader) { 0 } else { self.epoch })
    }

    pub fn note(&self, now_ms: i64, play: &Play) -> Note {
        let (log_end, last_stable) = (Offset(self.entries.len() as i64), Offset(self.last_stable() as i64));
        Note {
            leader_epoch: self.told_epoch(play),
            log_end: if play.has(Mutation::TimeIgnoresTransactions) { last_stable } else { log_end },
            last_stable: if play.has(Mutation::ResultsNeedNoMarker) { log_end } else { last_stable },
            complete_ms: if self.is_copy && !play.has(Mutation::TimeIgnoresLag) {
                self.copied_ms
            } else {
                Some(now_ms)
            },
        }
    }

    pub fn save(&self, noted: Note, play: &Play) -> Option<Saved> {
        let wanted = noted.log_end.0 as usize;
        let (end, commits) = (self.remote_end.min(wanted), self.commits_below(wanted));
        let committed = self.open_at(end).into_iter().filter(|(_, number)| match play.mutation {
            Some(Mutation::RestoreAbortsAllOpen) => false,
            Some(Mutation::RestoreCommitsAllOpen) => true,
            _ => commits.contains(number),
        });
        (noted.leader_epoch == self.told_epoch(play)).then(|| Saved {
            end: Offset(end as i64),
            is_reached: end == wanted || play.has(Mutation::LateUploadIsNotNamed),
            mark: None,
            committed: committed.map(|(first, _)| Offset(first as i64)).collect(),
        })
    }

    pub fn in_snapshot(&self, play: &Play) -> InSnapshot {
        InSnapshot {
            history: (MetadataOffset(0), (!play.has(Mutation::TimeOutlivesCut)).then_some(CutId(self.cuts))),
            leader_epoch: self.told_epoch(play),
            uploaded_end: Some(Offset(self.remote_end as i64)),
        }
    }
}
